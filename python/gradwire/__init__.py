# SPDX-License-Identifier: MIT
"""Train neural networks, multiply and search matrices, and run collectives across ordinary machines."""
import typing as _typing

from . import _native, layers, rdt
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

if _typing.TYPE_CHECKING:  # With a visible __getattr__, a type checker would accept any misspelt name.
    __version__: str
else:

    def __getattr__(name: str) -> str:
        """The version comes from libgradwire, which importing the package must not load."""
        if name != "__version__":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        try:
            return _native.version()
        except Error as error:  # Tools that list the versions of all modules expect no other exception.
            raise AttributeError(f"gradwire.__version__ is unknown: {error}") from None
