# SPDX-License-Identifier: MIT
"""Estimates the steps of all loops together, so that a loop for each epoch does not look like a short run."""

import functools
from collections.abc import Sequence

from torch.optim.lr_scheduler import CosineAnnealingLR, LambdaLR, OneCycleLR, PolynomialLR, SequentialLR

from ..._internals import scheduler_milestones, scheduler_parts
from ...._elastic._loops import STEPS_MAX, Loops, steps_of


def _stated_length(scheduler: object) -> object:
    """Returns the steps after which the schedule ends, or None. A script can put anything into these attributes."""
    match scheduler:
        case OneCycleLR():
            return scheduler.total_steps
        case CosineAnnealingLR():
            return scheduler.T_max
        case PolynomialLR():
            return scheduler.total_iters
        case LambdaLR(lr_lambdas=[functools.partial(keywords=keywords), *_]):  # as transformers makes them
            return keywords.get("num_training_steps")
        case SequentialLR() if isinstance(last := _stated_length(scheduler_parts(scheduler)[-1]), int):
            return max(scheduler_milestones(scheduler), default=0) + last
    return None


def _scheduled_steps(loops: Loops, schedulers: Sequence[object]) -> int:
    """A trial may use only the start of its schedule, so that counts only if loops of one epoch would fill it."""
    current = loops.begun_passes()[-1]
    if current.get("steps") or current["epochs"] > 1:
        return 0
    lengths = [length for length in map(_stated_length, schedulers) if isinstance(length, int) and length > 0]
    return max((length for length in lengths if length % steps_of(current) == 0), default=0)


def planned_steps(loops: Loops, schedulers: Sequence[object]) -> int:
    """Call it once a loop has been described. Returns 0 if nothing is known about later loops."""
    steps = loops.steps_of_epochs() if loops.is_in_epochs() else _scheduled_steps(loops, schedulers)
    return min(steps, STEPS_MAX)
