# SPDX-License-Identifier: MIT
"""The options of a machine that joins a run."""

import dataclasses
from collections.abc import Sequence

from .._kind import Consent

RETURN_S = 24 * 3600


@dataclasses.dataclass(frozen=True)
class JoinOptions:
    consent: Consent = Consent()
    max_size: int = 64 << 30  # The job's files may add up to this many bytes.
    wait_s: float = 10  # The host has this long to answer at the start.
    return_s: float = RETURN_S  # A host that was lost has this long to come back.
    addresses: Sequence[str] = ()  # These replace the ticket's addresses.
    stays: bool = False
    has_memory_limit: bool = False
