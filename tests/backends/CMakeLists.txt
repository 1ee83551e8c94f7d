# SPDX-License-Identifier: MIT
#
# Every back end against the scalar reference.
