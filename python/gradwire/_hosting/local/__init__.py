# SPDX-License-Identifier: MIT
"""This machine's devices, processes and output."""
