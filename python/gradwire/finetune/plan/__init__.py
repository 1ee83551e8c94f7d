# SPDX-License-Identifier: MIT
"""Prepares a run, and chooses its settings for the devices at hand."""
