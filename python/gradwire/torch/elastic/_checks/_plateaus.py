# SPDX-License-Identifier: MIT
"""Notices that members' ReduceLROnPlateau schedulers have chosen different rates, which rounds would never align."""

import math

from torch.optim.lr_scheduler import ReduceLROnPlateau

from ._findings import Findings, Rates
from .._script_state import ScriptState

_TOLERANCE = 0.04  # A second scheduler may follow each member's estimate of the step.


def plateau_schedulers(script: ScriptState) -> list[ReduceLROnPlateau]:
    candidates = sorted([*script.objects.items(), *script.schedulers.items()], key=lambda item: item[0])
    return [each for _, each in candidates if isinstance(each, ReduceLROnPlateau)]


def compare_rates(script: ScriptState, findings: Findings) -> str | None:
    """Tells the others of new rates. Returns an objection if a member has different ones after as many decisions."""
    states = [each.state_dict() for each in plateau_schedulers(script)]
    decisions = int(sum(state["last_epoch"] for state in states))
    if not decisions:
        return None
    rates = [float(rate) for state in states for rate in state.get("_last_lr", ())]
    findings.share_rates(Rates(decisions, rates))
    if findings.received_rates.decisions != decisions:
        return None
    for own, theirs in zip(rates, findings.received_rates.values, strict=False):
        if not math.isclose(own, theirs, rel_tol=_TOLERANCE):
            return f"ReduceLROnPlateau chose the rate {own:.3g} on one member and {theirs:.3g} on another"
    return None
