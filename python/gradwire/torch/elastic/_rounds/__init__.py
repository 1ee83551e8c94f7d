# SPDX-License-Identifier: MIT
"""Judges whether rounds of local steps suit a job, and keeps their steps like those of the plain loop."""
