# SPDX-License-Identifier: MIT
"""Lists the files of a job or a result, and brings them to the machine that needs them."""
