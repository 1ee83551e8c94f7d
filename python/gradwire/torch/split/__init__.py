# SPDX-License-Identifier: MIT
"""Trains a model whose layers are divided among the ranks, on top of torch.distributed.pipelining."""
from ._run import Split

__all__ = ["Split"]
