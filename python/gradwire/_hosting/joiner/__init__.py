# SPDX-License-Identifier: MIT
"""A machine that joins a run with its ticket."""
