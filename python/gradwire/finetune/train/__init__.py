# SPDX-License-Identifier: MIT
"""The training and validation that each member does."""
