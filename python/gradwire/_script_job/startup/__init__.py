# SPDX-License-Identifier: MIT
"""This directory is on the PYTHONPATH of a script's members, so that Python runs its sitecustomize.py."""
