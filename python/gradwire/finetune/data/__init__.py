# SPDX-License-Identifier: MIT
"""Reads the data, applies the chat template, and writes the token files."""
