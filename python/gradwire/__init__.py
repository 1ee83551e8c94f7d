# SPDX-License-Identifier: MIT
"""Train neural networks, multiply and search matrices, and run collectives across ordinary machines."""
from . import layers, rdt
from ._communicator import Request
from ._default_cluster import matmul, nearest
from .cluster import Cached, Cluster, Neighbours
from .errors import Error, InputError, MismatchError, NumericError, PeerError, Timeout
from .group import Group
from .model import Model
from .run import Nodes, Run

__all__ = [
    "Cached",
    "Cluster",
    "Error",
    "Group",
    "InputError",
    "MismatchError",
    "Model",
    "Neighbours",
    "Nodes",
    "NumericError",
    "PeerError",
    "Request",
    "Run",
    "Timeout",
    "layers",
    "matmul",
    "nearest",
    "rdt",
]
