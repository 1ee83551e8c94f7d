# SPDX-License-Identifier: MIT
"""Train neural networks and run collectives across ordinary machines."""
from .errors import Error, InputError, MismatchError, NumericError, PeerError, Timeout

__all__ = [
    "Error",
    "InputError",
    "MismatchError",
    "NumericError",
    "PeerError",
    "Timeout",
]
