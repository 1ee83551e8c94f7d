# SPDX-License-Identifier: MIT
"""Finds the lines of a plain loop that go wrong once a step is divided into micro-batches."""
import contextlib
import itertools
import threading
import weakref
from collections.abc import Callable
from typing import Any, NamedTuple

import torch
from torch import Tensor
from torch.optim import Optimizer
from torch.optim.lr_scheduler import ReduceLROnPlateau
from torch.optim.optimizer import register_optimizer_step_pre_hook

from ....errors import InputError
from ..._internals import has_gradient_hooks, version_of
from ..._update import Update, with_parts
from ._findings import Findings
from .._fingerprints import Sampler, is_plain, on_host
from ._graphs import EarlierGraphs
from .._script_state import ScriptState
from ._spot_checks import CHANGED_GRADIENT, SpotChecks, is_inexact
from .._weights import Weights, optimized_by

_WATCHED_MICRO_BATCHES = 8  # later ones are not worth a hook on every parameter, or waiting for a device
_SAMPLED_MAX = 4096  # elements of a gradient, roughly
_SAME_WEIGHT = 1e-5  # the relative difference that normalizing again can make
_CHANCE_TIES = 2  # so many values of a gradient may have the same size, as with two classes


def _identity(gradient: Tensor | None) -> tuple[int, int]:
    return id(gradient), 0 if gradient is None else version_of(gradient)


class _Measure(NamedTuple):
    identity: tuple[int, int]
    positions: Tensor  # evenly spaced, and then that of the greatest element between each two, for a sparse gradient
    values: Tensor

    @classmethod
    def of(cls, gradient: Tensor) -> "_Measure":
        """In one pass over the whole gradient, without waiting for its device."""
        values = gradient.detach().to_dense().resolve_conj().real.reshape(-1)
        stride = len(values) // _SAMPLED_MAX | 1
        positions = torch.arange(len(values) // stride, device=values.device) * stride
        peaks = positions + values[:len(positions) * stride].view(-1, stride).argmax(1)
        positions = torch.cat([positions, peaks])
        return cls(_identity(gradient), positions, values[positions])

    def values_in(self, tensor: Tensor) -> Tensor:
        return tensor.detach().to_dense().resolve_conj().real.reshape(-1)[self.positions]

    def limit(self) -> float | None:
        """Returns the largest size if many values have it, as after clipping by value."""
        sizes = self.values[:len(self.values) // 2].cpu().abs()
        largest = float(sizes.max())
        is_limit = _CHANCE_TIES < (sizes == largest).sum() < sizes.count_nonzero() and largest < torch.inf
        return largest if is_limit else None


class Leftovers:
    def __init__(self, weights: Weights, update: Update, script: ScriptState, warnings: Findings,
                 unshared: Callable[[str, str], None]) -> None:
        self._weights, self._update, self._script = weights, update, script
        self._warnings, self._unshared = warnings, unshared
        self._schedulers = with_parts(update.schedulers)
        self._thread = threading.get_ident()
        self._micro_batches = self._watched = 0
        self._after_backward: dict[int, _Measure] = {}  # by the id of the parameter
        self._gradient_hooks = contextlib.ExitStack()
        self._others: weakref.WeakKeyDictionary[Optimizer, int] = weakref.WeakKeyDictionary()  # when each first ran
        self._own_positions: dict[str, Any] | None = None  # of the script's schedulers, within a step
        self._spot_checks = SpotChecks(weights)
        tables = set(map(id, weights.tables))  # With max_norm, a forward pass changes the rows that it reads.
        self._sampler = Sampler([each for each in weights.parameters if id(each) not in tables])
        self._before_repeat: list[Tensor] = []  # of the weights, in a micro-batch that is not its step's first
        self._may_rescale = False
        self._limits: dict[int, float] = {}  # a largest value that many have had, by the id of a parameter with hooks
        # These matrices have hooks of the script. A bias has equal gradients by itself, as under an absolute error.
        self._hooked: list[Tensor] = []
        self._uses_opacus = any(base.__module__.startswith("opacus.")
                                for optimizer in update.optimizers for base in type(optimizer).__mro__)
        self.graphs = EarlierGraphs(weights.parameters)
        self.is_in_loop = False
        self.note_schedule()

    def install(self, cleanup: contextlib.ExitStack) -> None:
        cleanup.enter_context(register_optimizer_step_pre_hook(self._on_optimizer_step))
        cleanup.enter_context(self._gradient_hooks)
        self.graphs.install(cleanup)

    # ---------- optimizers ----------

    def _on_optimizer_step(self, optimizer: Optimizer, *_: object) -> None:
        if self._update.is_stepping:
            return
        optimized = optimized_by([optimizer])
        own = set(map(id, optimized_by(self._update.optimizers)))
        if optimizer in self._update.optimizers or (self.is_in_loop and own.issuperset(map(id, optimized))):
            raise InputError("optimizer.step() was called inside the Elastic block; run.step() does that")
        if not self.is_in_loop or threading.get_ident() != self._thread:
            return
        kind, cure = type(optimizer).__name__, "give Elastic a list of all optimizers, and leave their steps to it"
        if name := next(filter(None, map(self._weights.name_of, optimized)), None):
            raise InputError(f"a second optimizer, {kind}, was stepped on parameter {name}; {cure}")
        is_lasting = self._others.setdefault(optimizer, self._micro_batches) != self._micro_batches
        if is_lasting and id(optimizer) not in self._script.parts():
            self._unshared("optimizer", f"a second optimizer, {kind}, trains parameters that are neither shared nor "
                                        f"saved; {cure}, or if it has its own data, give it and its model in state=")

    def check_opacus(self, *, is_in_group: bool) -> None:
        """Call it before joining a group. Members may take turns, so that none ever sees a second active one."""
        if not self._uses_opacus:
            return
        if is_in_group:
            raise InputError("Opacus rebuilds .grad from this member's own samples, and its accountant misses the "
                             "other members' steps, so its epsilon would not hold; train alone")
        for optimizer in self._update.optimizers:
            if getattr(optimizer, "noise_multiplier", 0) and getattr(optimizer, "generator", None) is None:
                raise InputError("Opacus draws its noise from the global generator, which Elastic seeds predictably "
                                 "from 32 bits, so the result would not be private; give make_private a "
                                 "noise_generator with a secret seed, or use PrivacyEngine(secure_mode=True)")

    def _check_expected_batch(self, samples: int) -> None:
        for optimizer in self._update.optimizers:
            expected = getattr(optimizer, "expected_batch_size", None) or 0
            if samples < expected and getattr(optimizer, "loss_reduction", "mean") == "mean":
                raise InputError(f"Opacus takes each micro-batch of {samples} samples for a batch of {expected}, so "
                                 "the step's gradient would be too small; leave out micro_batch")

    def check_accumulation(self) -> None:
        """Call it after each micro-batch of a step but the first. Opacus keeps those of several passes in a list."""
        if not self._uses_opacus:
            return
        with_gradients = [parameter for parameter in self._weights.parameters if parameter.grad is not None]
        kept = [passes for each in with_gradients if isinstance(passes := getattr(each, "grad_sample", None), list)]
        if kept:
            self._check_expected_batch(max(map(len, kept[0])))
        elif with_gradients:
            raise InputError("Opacus rebuilds .grad, and has not kept the gradients of this step's earlier "
                             "micro-batches, so the step would not be that of its batch; leave out micro_batch")

    # ---------- schedulers ----------

    def _positions(self) -> list[Any]:
        return [getattr(scheduler, "last_epoch", None) for scheduler in self._schedulers]

    def note_schedule(self) -> None:
        """After anything but the script has changed it."""
        self._schedule, self._own_positions = self._positions(), None

    def is_schedule_intact(self) -> bool:
        return self._positions() == self._schedule

    def _script_positions(self) -> dict[str, Any]:
        schedulers = with_parts([*self._script.schedulers.values(), *self._script.objects.values()])
        return {f"{index} {type(each).__name__}": getattr(each, "last_epoch", None)
                for index, each in enumerate(schedulers) if not isinstance(each, ReduceLROnPlateau)}

    def check_schedule(self) -> None:
        if not self.is_schedule_intact():
            raise InputError("scheduler.step() was called inside the Elastic block; run.step() does that. To step it "
                             "once per epoch instead, give it in state= and not as scheduler=")

    def _check_script_schedulers(self) -> None:
        """Between two micro-batches of one step."""
        positions, before = self._script_positions(), self._own_positions
        for name, position in (before or {}).items():
            if type(position) is int and positions.get(name) == position + 1:
                raise InputError(f"{name.partition(' ')[2]}.step() is called for every micro-batch, not once for each "
                                 "step; give it to Elastic as scheduler=, and remove the call")
        self._own_positions = positions

    def end_loop(self) -> None:
        self._after_backward, self._before_repeat = {}, []
        self.is_in_loop, self._own_positions = False, None
        self._gradient_hooks.close()
        self._sampler.release()
        if problem := self._spot_checks.finish():
            self._warnings.refuse(problem)

    # ---------- micro-batches ----------

    def allow_rescaling(self) -> None:
        """Is for a loop that removes its own loss scale from each micro-batch's gradient."""
        self._may_rescale = True

    def _on_gradient(self, parameter: Tensor) -> None:
        if parameter.grad is not None and parameter.numel():
            self._after_backward[id(parameter)] = _Measure.of(parameter.grad)

    def start_micro_batch(self, share: float, *, is_repeat: bool = False, is_compared: bool = False) -> None:
        """What a script does to the gradient of a whole step is right as it is.

        `is_repeat` after this member's first micro-batch of a step, and `is_compared` if members check that step.
        """
        self.is_in_loop = True
        self._micro_batches += 1
        if share >= 1 or self._may_rescale:
            return
        is_watched = self._watched < _WATCHED_MICRO_BATCHES
        self._before_repeat = self._sampler.take() if is_repeat and (is_watched or is_compared) else []
        if is_watched:
            self._watched += 1
            self._hooked = [each for each in self._weights.parameters if each.dim() > 1 and has_gradient_hooks(each)]
            self._after_backward = {}
            for parameter in self._weights.parameters:
                if parameter.requires_grad and parameter.is_leaf:
                    self._gradient_hooks.enter_context(parameter.register_post_accumulate_grad_hook(self._on_gradient))
        self._spot_checks.start_micro_batch()

    def _check_hooks(self) -> None:
        """The script's hooks run before ours, but clipping by value leaves the same limit in each micro-batch."""
        for parameter in self._hooked:
            measure = self._after_backward.get(id(parameter))
            if measure and (limit := measure.limit()):
                if self._limits.get(id(parameter)) == limit:
                    raise InputError(CHANGED_GRADIENT.format(self._weights.name_of(parameter)))
                self._limits[id(parameter)] = limit

    def _check_gradients(self, *, may_decay: bool) -> None:
        self._gradient_hooks.close()
        measured, self._after_backward = self._after_backward, {}
        found = [(parameter, before, before.values_in(parameter.grad)) for parameter in self._weights.parameters
                 if (before := measured.get(id(parameter))) and parameter.grad is not None]
        differences = on_host([(now != before.values).any().view(1) for _, before, now in found])
        for parameter, before, now in itertools.compress(found, differences):
            weights = before.values_in(parameter) if may_decay and is_plain(parameter) else None
            if is_inexact(before.values.cpu(), now.cpu(), None if weights is None else weights.cpu()):
                raise InputError(CHANGED_GRADIENT.format(self._weights.name_of(parameter)))
        # Clipping by a norm that has not been reached multiplies all gradients by 1.
        rewritten = [each for each, before, _ in found if before.identity != _identity(each.grad)]
        if len(rewritten) == len(measured) > 1 and not any(differences):
            raise InputError(CHANGED_GRADIENT.format(self._weights.name_of(rewritten[0])))

    def forget_micro_batch(self) -> None:
        """It will be repeated, and then have the same largest values."""
        self._limits.clear()

    def watch_weights(self) -> None:
        """For a body that is not the first of its step. Call `check_weights` at its end."""
        self._before_repeat = self._sampler.take()

    def check_weights(self) -> None:
        """A constraint changes them in a step's first micro-batch, but in the others only by rounding."""
        earlier, self._before_repeat = self._before_repeat, []
        for before, now in zip(earlier, self._sampler.take(), strict=False):
            tolerance = max(_SAME_WEIGHT, 2 * torch.finfo(now.dtype).eps)
            if not torch.allclose(before.cpu(), now.cpu(), rtol=tolerance, equal_nan=True):
                raise InputError("the forward pass or the script changes the weights in each micro-batch, so the "
                                 "result would depend on how a step is divided; make the change under "
                                 "`if run.step():` instead")

    def check_micro_batch(self, *, is_sum: bool) -> None:
        """If the gradients are added up, a decay in each would count several times."""
        self.check_schedule()
        if self._script.schedulers or self._script.objects:
            self._check_script_schedulers()
        if self._after_backward:
            self._check_hooks()
            self._check_gradients(may_decay=not is_sum)
        if problem := self._spot_checks.end_micro_batch(may_decay=not is_sum):
            raise InputError(problem)
        if self._before_repeat:
            self.check_weights()
        self._gradient_hooks.close()
        for parameter in self._weights.frozen if self._micro_batches == 1 else ():
            if parameter.grad is not None:
                self._warnings.once("unused", f"parameter {self._weights.name_of(parameter)} has a gradient, but is in "
                                    "none of Elastic's optimizers, so it is not trained; add its optimizer to the "
                                    "list, or set requires_grad to False")
