# SPDX-License-Identifier: MIT
"""The job of `gradwire run`: the user's own script, and the project that travels with it."""
