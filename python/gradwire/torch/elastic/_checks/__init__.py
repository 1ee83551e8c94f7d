# SPDX-License-Identifier: MIT
"""Checks that a script's result does not depend on its members or its micro-batches."""
