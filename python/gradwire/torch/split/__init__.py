# SPDX-License-Identifier: MIT
"""Trains a model whose layers are divided among the ranks."""
from ._run import Split

__all__ = ["Split"]
