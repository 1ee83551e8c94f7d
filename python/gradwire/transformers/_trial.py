# SPDX-License-Identifier: MIT
"""Puts a trainer's loss through a `Trial`, to find out whether a device batch can be divided.

One part is a single sample, as a slow member's share may be.
"""

import copy
from typing import Any

from torch import Tensor

from .._elastic._trial import FLOAT32_EPSILON, SAMPLES, Body, Trial
from ..torch._common._randomness import Generators
from ..torch._common._samples import Collate
from ..torch._trial import Conditions, take_gradient
from ..torch.elastic._interface import optimized_by
from ._couplings import CouplingCalls, coupling_in_settings
from ._isolation import isolated
from ._training_step import TrainingStep
from ._weighting import Weighting, count_labels

_ATTEMPTS = 2  # The samples have been chosen to differ, and each attempt takes as long as two device batches.
_COUNT = "the trainer's count"
_BY_LABELS = (Weighting.LABELS, Weighting.SHIFTED_LABELS)
_BFLOAT16_EPSILON = 2.0**-7


def _epsilon(trainer: Any) -> float:
    arguments = trainer.args
    has_narrow_weights = any(parameter.element_size() < 4 for parameter in trainer.model.parameters())
    is_narrow = arguments.bf16 or arguments.fp16 or arguments.tf32 or has_narrow_weights
    return _BFLOAT16_EPSILON if is_narrow else FLOAT32_EPSILON


def _fitting(
    trainer: Any, samples: list[Any], collate: Collate, parameters: list[Tensor], calls: CouplingCalls
) -> list[Weighting]:
    """Returns the weightings that the trial has shown to be right, with the closest first."""
    trial, step = Trial((1, len(samples) - 1), len(samples), _ATTEMPTS), TrainingStep(trainer)
    generators = Generators({parameter.device for parameter in parameters})
    try:
        for run in trial.runs():
            generators.seed(run.seed)
            with Conditions((), run.attempt, trial.parts) as conditions:
                batch = collate([copy.deepcopy(samples[row]) for row in run.rows])
                divisors: dict[str, float] = {kind: count_labels(batch, kind) for kind in _BY_LABELS}
                (inputs,), count = step.prepare([batch])
                with calls:
                    step.backward(inputs, count, in_step=1)
            calls.found = "batch norm" if conditions.has_batch_norm else calls.found
            trial.add(
                Body(
                    take_gradient(parameters),
                    {_COUNT: float(count)} if step.uses_count else divisors,
                    epsilon=_epsilon(trainer),
                )
            )
            if calls.found:
                return []
    finally:
        generators.restore()
    if step.uses_count:
        return [Weighting.SAMPLES] * (_COUNT in trial.fitting)
    return [Weighting(each) for each in trial.fitting if each in (SAMPLES, *_BY_LABELS)]


def find_weighting(trainer: Any, samples: list[Any], collate: Collate) -> tuple[Weighting, str]:
    """Takes at least two samples. If the result is UNDIVIDED, the text gives the reason."""
    if coupling := coupling_in_settings(trainer):
        return Weighting.UNDIVIDED, f"{coupling} couples their samples"
    calls, fitting = CouplingCalls(), []
    parameters = [parameter for parameter in optimized_by([trainer.optimizer]) if parameter.requires_grad]
    try:
        with isolated(trainer):
            fitting = _fitting(trainer, samples, collate, parameters, calls)
    except Exception as error:  # noqa: BLE001 (if a whole batch fails too, training raises that again)
        if not calls.found:
            return Weighting.UNDIVIDED, f"a trial with pieces of one raised {error!r}"
    finally:
        for parameter in parameters:
            parameter.grad = None
    if calls.found:
        return Weighting.UNDIVIDED, f"{calls.found} couples their samples"
    if not fitting:
        return Weighting.UNDIVIDED, "in a trial the pieces of one gave a different gradient, as with in-batch negatives"
    return fitting[0], ""
