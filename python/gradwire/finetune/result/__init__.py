# SPDX-License-Identifier: MIT
"""Writes the files of a result, and the lines that describe it."""
