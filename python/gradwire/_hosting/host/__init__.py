# SPDX-License-Identifier: MIT
"""The machine that starts a run and keeps its result."""
