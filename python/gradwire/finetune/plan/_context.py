# SPDX-License-Identifier: MIT
"""Chooses the default --context: that of the longest conversation, as far as the devices allow."""
from collections.abc import Callable, Sequence

from ..._devices import Device
from ..data._prepare import RECORD_CONTEXT
from ..train._training import planner_of
from ._choice import Choice


def _concessions(choice: Choice, devices: Sequence[Device]) -> set[str]:
    """Returns what the whole run gives up in order to fit. A few long conversations must not add to that."""
    found = {"4 bits"} if choice.why_4_bits else set()
    if choice.settings.split:
        return found | {"a pipeline"}
    for index, device in enumerate(devices):
        method = planner_of(choice.settings, device).choose()
        if not method:
            found.add(f"device {index}")
        if not method or method.streamed_bytes:
            found.add(f"resident layers on device {index}")
    return found


def fitting_context(longest: int, choose: Callable[[int], Choice], devices: Sequence[Device]) -> int:
    """`choose` plans a run whose longest sample has that many tokens. A shorter context is a power of two."""
    context = longest
    while context > RECORD_CONTEXT:
        choice = choose(context)
        if choice.fits:
            concessions = _concessions(choice, devices)
            if not concessions or concessions <= _concessions(choose(RECORD_CONTEXT), devices):
                break
        context = 1 << ((context - 1).bit_length() - 1)
    return context
