# SPDX-License-Identifier: MIT
"""Trains a model whose layers are divided among the ranks."""
from ._estimate import Estimate, estimate, free_bytes
from ._run import Split

__all__ = ["Estimate", "Split", "estimate", "free_bytes"]
