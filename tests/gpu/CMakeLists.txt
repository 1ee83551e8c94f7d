# SPDX-License-Identifier: MIT
#
# The stand-in for the CUDA driver, and the tests of the drivers.
