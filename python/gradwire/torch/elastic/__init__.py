# SPDX-License-Identifier: MIT
"""Elastic training. libgradwire decides what a member does next; this package does it with PyTorch."""
from ._run import Elastic
from ._signals import Stopped

__all__ = ["Elastic", "Stopped"]
