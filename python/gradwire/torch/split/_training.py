# SPDX-License-Identifier: MIT
"""This rank's part of the model in each view: plans, loads or goes back, and takes the steps."""
import functools
import gc
import math
import secrets
import time
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from ..._elastic._randomness import micro_batch_seed, task_seed
from ..._elastic._settings import first_difference
from ..._devices import is_out_of_memory
from ...errors import Error, InputError, MismatchError, NumericError
from .._common._allocations import claim_memory
from ..._terminal import log
from .._common._hashing import checksum
from .._common._samples import Samples
from .._lm._rows import Pass
from ._batches import Loop
from ._checkpoints import Checkpoints
from ._group import Group
from ._lengths import arranged, as_costly_row, largest_batch, with_shapes
from ._links import measure_links
from ._losses import Tally
from ._member import Changed
from ._membership import Membership
from ._model import Model
from ._optimizer import Part, Recipe
from ._pipeline import MicroBatch, Outcome, Pipeline
from ._placement import Placement, changes, seeded
from ._plan import Plan, Stage
from ._profile import has_samples_first
from ._rows import Rows
from ._survey import NoFitError, Workload
from ._migration import averaged_sums_error
from ._whole_loss import Loss, WholeLoss

_PASS_MIN, _PASS_PER_RANK = 32, 8  # micro-batches of one pass through the pipeline, which keeps a message for each
_SLOWEST = 10  # times the longest step so far, after which a rank is overdue


class RanOut(BaseException):
    """Of memory, on some rank, or its optional kernels have failed. All ranks raise it, and plan again."""


class Work(NamedTuple):
    """What `train` was given."""

    dataset: Any
    samples: Samples
    loop: Loop
    recipe: Recipe
    description: str
    shuffle_seed: list[int] | None
    is_table: bool  # all samples have the same shape
    codec: str
    seed: int
    device: torch.device


class Sums(NamedTuple):
    """Of a step, over the ranks."""

    step: int  # counts from 1
    loss: float
    share: float
    squares: float
    is_due: float  # a checkpoint
    is_stopping: float
    is_halting: float


class _Holding(NamedTuple):
    """What a rank brings into a view."""

    token: list[int]  # of its plan; a later one is greater
    rank: int  # in that plan
    steps: int  # that its tensors have taken; -1: they are of no use
    plan: Any


def admit(group: Group, description: str, are_admitted: list[bool]) -> None:
    """Raises MismatchError on all ranks, unless all agree with the first that has been admitted."""
    if not any(are_admitted):
        group.check_same(description)
        return
    texts = group.gather(description)
    for rank, text in enumerate(texts):
        if difference := first_difference(text, texts[are_admitted.index(True)]):
            raise MismatchError(f"rank {rank} has '{difference[0]}', but the run has '{difference[1]}'; all ranks need "
                                "the same model, data and settings")


def turn_away(group: Group, error: Error) -> Changed:
    """For the ranks that stay after an error that a newcomer has brought."""
    if group.rank == 0:
        log(f"a new rank cannot join: {error}")
    return Changed()


class Training:
    """All ranks make the same calls. Those that communicate may raise Changed, after which `arrange` comes first."""

    def __init__(self, membership: Membership, model: Model, placement: Placement, work: Work,
                 checkpoints: Checkpoints | None) -> None:
        self._membership, self._group, self._model, self._placement = membership, membership.group, model, placement
        self.work, self.checkpoints = work, checkpoints
        self.plan: Plan | None = None
        self.layers: list[int] = []
        self.steps = 0  # that this rank's tensors have taken
        self.is_admitted = False
        self.allowed_ms = 0  # for this rank's part of a step; 0: no limit yet
        self._view, self._token, self._rank, self._run = 0, [0, 0], 0, 0
        self._pass_len = 0
        self._part: Part | None = None
        self._pipeline: Pipeline | None = None
        self._joinable_loss: Loss | None = None  # if it can get the outputs of several micro-batches
        self._begun = self._computed = 0  # steps whose gradient is partly, or wholly, in the tensors

    # ---------- a new view ----------

    def _compare(self, are_admitted: list[bool]) -> None:
        group, work, model = self._group, self.work, self._model
        admit(group, work.description, are_admitted)
        own = self.checkpoints.newest_run() if self.checkpoints and not self.is_admitted else 0
        run = max(group.gather(self._run))
        with group.together():
            if run and self.checkpoints and not self.is_admitted:
                self.checkpoints.check_own()
            if run and own and own != run:
                raise MismatchError(f"its checkpoint is of run {own:016x}, but this is run {run:016x}; check the "
                                    "address, or join with a different checkpoint directory")
        self._rows = Rows(group, work.dataset, work.shuffle_seed, work.device)
        count = max(work.loop.micro_batch_sizes())
        with seeded(work.device):
            may_vary = model.takes_tokens and not all(group.gather(work.is_table))
            largest = largest_batch(group, model, work.samples, count) if may_vary else None
        with group.together(), seeded(work.device):
            if not self.is_admitted:
                largest = largest or model.unpack(work.samples.fetch(list(range(count))))
                if model.arrangement and model.arrangement.row_tokens:
                    self._placement.profile(as_costly_row(largest, model.arrangement.width))
                else:
                    self._placement.profile(largest)
                can_join = not model.own_loss or has_samples_first(model, work.samples, count)
                self._joinable_loss = model.loss if can_join else None
        if model.arrangement:  # all ranks must be able to compute it, within the memory that each has planned for
            row_tokens = min(group.gather(model.arrangement.row_tokens))
            tokens_max = min(group.gather(self._placement.traces[0].inputs.numel()))
            model.arrangement = model.arrangement._replace(row_tokens=row_tokens, tokens_max=tokens_max)
        self.is_admitted = True

    def _adopt(self, plan: Plan) -> None:
        group, labels = self._group, self._model.labels
        self.plan, self._rank = plan, group.rank
        self._holders = sorted({stage.rank for stage in plan.stages})
        self._pipeline = Pipeline(self._model, plan.stages, self._placement.traces, group, self.work.device)
        own = [(number, stage) for number, stage in enumerate(plan.stages, 1) if stage.rank == group.rank]
        spans = [" to ".join(dict.fromkeys([labels[stage.first], labels[stage.end - 1]])) for _, stage in own]
        reason = "the plan is no faster with it" if self.checkpoints else "without checkpoints no layers can move"
        self._membership.update(stage=own[0][0] if own else 0, is_planned=True, missing_bytes=0, run=self._run,
                                text=", ".join(spans) or reason, data=checksum(self.work.description) + 1)

    def has_all_stages(self) -> bool:
        """Whether the ranks of this view hold all layers of the latest plan."""
        held = self._group.gather([self._token, self._rank, self._holders if self.plan else []])
        token, _, holders = max(held)
        return set(holders) <= {rank for own, rank, _ in held if own == token}

    def _keep_plan(self, holdings: list[_Holding]) -> bool:
        """If every stage is still there, at the same step."""
        token = max(holding.token for holding in holdings)
        ranks = {holding.rank: rank for rank, holding in enumerate(holdings) if holding.token == token}
        if not (given := holdings[min(ranks.values())].plan):
            return False
        plan = Plan([Stage(*stage) for stage in given[0]], *given[1:])
        steps = {holdings[ranks[stage.rank]].steps if stage.rank in ranks else -1 for stage in plan.stages}
        if len(steps) > 1 or -1 in steps:
            return False
        if self._token != token:
            self._part, self.layers = None, []
        self._token, self.steps = token, steps.pop()
        self._run, self._pass_len = self._group.gather([self._run, self._pass_len])[min(ranks.values())]
        memory = [plan.memory[holding.rank] if holding.token == token else 0 for holding in holdings]
        self._adopt(plan._replace(stages=[stage._replace(rank=ranks[stage.rank]) for stage in plan.stages],
                                  memory=memory))
        return True

    def _load(self, token: list[int], find_files: Any) -> None:
        group, work, loop = self._group, self.work, self.work.loop
        self._part = self._pipeline = None
        self._token, self.steps = [0, 0], -1
        if kernels := self._model.kernels:  # planning runs copies of the layers on the CPU
            kernels.turn_off()
        find_files()
        run = max(group.gather(self._run))
        saved = self.checkpoints.find(run, is_quiet=bool(run)) if self.checkpoints else None
        step, count = saved.step if saved else 0, loop.micro_batch.count(len(loop.numbers(0)))
        self._pass_len = min(count, max(_PASS_MIN, _PASS_PER_RANK * group.size))
        workload = Workload(work.codec, self._pass_len, count / self._pass_len, work.recipe.state_ratio,
                            loop.epochs * loop.epoch_steps - step)
        try:
            plan = self._placement.plan(group, workload, measure_links(group))
        except InputError as error:
            if saved and self.checkpoints and not run:
                error.args = (f"{error}. To resume after step {step}, only add machines or recomputation, and give "
                              f"{self.checkpoints.directory} as the checkpoint directory",)
            raise
        state = self._placement.load(group, plan, saved.read if saved else None)
        if kernels:
            kernels.turn_on()
        self.layers = self._placement.layers
        self._part = Part(work.recipe, {name: own for name, own in self.tensors().items() if own.requires_grad})
        self._part.restore(state, step)
        self._run = group.gather(run or (saved and saved.run) or self._membership.run)[0]
        self._token, self.steps = token, step
        self._adopt(plan)

    def _load_or_wait(self, holdings: list[_Holding], find_files: Any) -> None:
        """Ranks that have trained wait for what a lost one has taken with it: memory, files or a checkpoint."""
        membership, has_begun = self._membership, any(self._group.gather(self.plan is not None))
        generation = max(holding.token[0] for holding in holdings) + 1
        try:
            self._load([generation, self._group.gather(secrets.randbits(32))[0]], find_files)
        except InputError as error:
            expects_more = isinstance(error, NoFitError) and not membership.is_launched
            if membership.is_alone or not (has_begun or expects_more):
                raise
            log(f"waiting for a further machine: {error}")
            membership.update(stage=0, is_planned=False, text="", missing_bytes=getattr(error, "missing", 0))
            raise Changed from None

    def arrange(self, step: int, find_files: Any) -> None:
        """Gives every rank of this view its layers, with the values that they had after `step` or a later one."""
        group = self._group
        if self._view == group.view:
            return
        are_admitted = group.gather(self.is_admitted)
        if not all(are_admitted):
            try:
                self._compare(are_admitted)
            except Error as error:
                if not are_admitted[group.rank]:
                    raise
                raise turn_away(group, error) from None
        if self._begun > self.steps and self._model.has_batch_norm():  # its statistics have moved
            self.steps = -1
        self._begun = self._computed = 0
        for tensor in self.tensors().values():
            tensor.grad = None
        own = _Holding(self._token, self._rank, self.steps, self.plan if any(self._token) else None)
        holdings = [_Holding(*holding) for holding in group.gather(own)]
        is_kept = self._keep_plan(holdings)
        has_newcomers = any(holding.token != self._token for holding in holdings)
        if not is_kept or (has_newcomers and self.checkpoint()):
            self._load_or_wait(holdings, find_files)
        self._replay(step)
        self._view = group.view

    def _replay(self, step: int) -> None:
        if self.steps < step and self._group.rank == 0:
            log(f"going back from step {step} to step {self.steps}, and repeating the steps in between")
        self._membership.update(is_replaying=self.steps < step, checkpoint_step=self.steps)
        while self.steps < step:
            self.apply(self.step(is_due=False, is_stopping=False)[0])
        self._membership.update(is_replaying=False, allowed_ms=0)

    def forget_plan(self) -> None:
        """All ranks call it. The next `arrange` plans again in the same view, and goes back to the checkpoint."""
        self._view, self.steps = 0, -1

    # ---------- steps ----------

    def tensors(self) -> dict[str, Tensor]:
        return self._model.tensors(self.layers)

    def run(self, samples: Samples, parts: list[range], codec: str, where: str | None = None, *,
            predicts: bool = False, whole: WholeLoss | None = None) -> tuple[Outcome, Tally]:
        """A rank without layers has no part in it. With `where`, the samples are compared first. `whole` is from the
        tally of a run that is to be repeated."""
        tally, is_last = Tally(sum(map(len, parts)), predicts, whole), len(self._model.layers) - 1 in self.layers
        if is_last and self._joinable_loss and len(parts) > 1 and not whole:
            tally.whole = WholeLoss(self._joinable_loss, tally.samples)
        if not self.layers or not self._pipeline:
            return Outcome(), tally
        holders = self._group.among(self._holders)
        work = [MicroBatch(functools.partial(samples.fetch, list(part)), len(part),
                           micro_batch_seed(task_seed(part[0]), self.work.seed), tally) for part in parts]
        try:
            if self._model.arrangement and not predicts:
                numbers = range(parts[0].start, parts[-1].stop)
                passes = arranged(self._model, self._model.arrangement, samples, numbers, holders.size)
                work = [MicroBatch(functools.partial(Pass, *each), each.samples,
                                   micro_batch_seed(task_seed(number), self.work.seed), tally)
                        for number, each in zip(numbers, passes, strict=False)]
            if where:
                self._rows.compare(range(parts[0].start, parts[-1].stop), where, holders)
            if self._model.takes_tokens and holders.size > 1:
                work = with_shapes(holders, self._model, work)
        except Exception as error:  # noqa: BLE001
            return Outcome(error=error), tally
        outcome = self._pipeline.run(work, codec, self._pass_len)
        if tally.whole and not (whole or outcome.is_cancelled):
            try:
                with seeded(self.work.device):
                    tally.whole.compare()
            except InputError as error:
                outcome.error = error
            if tally.whole.value is not None:
                outcome.loss, tally.is_sum = tally.whole.value, True
        return outcome, tally

    def raise_failure(self, outcome: Outcome, where: str, *, is_step: bool = False) -> None:
        """All ranks call it. Outside a step, running out of memory is the script's error, unless ranks may stream."""
        has_run_out = is_out_of_memory(outcome.error) and (is_step or self._placement.may_stream)
        if has_run_out:
            log(f"out of memory in {where}; planning again with less")
            self._placement.ran_out()
        kernels = self._model.kernels
        repeats = has_run_out or bool(outcome.error and kernels and kernels.give_up(outcome.error))
        if any(self._group.gather(repeats)):
            outcome.error = None  # its traceback holds the pass's tensors
            gc.collect()
            raise RanOut
        self._group.raise_any(outcome.error)

    def back_off(self, loss: float) -> bool:
        """All ranks call it after a result that is not finite. Returns whether float16 may be the cause."""
        self._model.module.zero_grad()
        return any(self._group.gather(self._model.arithmetic.back_off(is_loss_finite=math.isfinite(loss))))

    def _complete_gradient(self, outcome: Outcome) -> float:
        """Returns its norm. The optimizer's step cannot be repeated, so this also makes sure of its memory."""
        if not self._part or outcome.error:
            return 0
        trainable = [tensor for tensor in self.tensors().values() if tensor.requires_grad]
        try:
            self._model.arithmetic.unscale(trainable)
            if self._placement.may_stream:
                copies = 1 + (0 if self.steps else self.work.recipe.state_ratio)
                claim_memory(int(copies * sum(tensor.nbytes for tensor in trainable)), self.work.device)
            return self._part.gradient_norm()
        except (RuntimeError, MemoryError) as error:
            outcome.error = error
            return 0

    @torch.no_grad()
    def _undo_pass(self, buffers: dict[str, Tensor]) -> None:
        for name, tensor in self.tensors().items():
            tensor.grad = None
            if name in buffers:
                tensor.copy_(buffers[name])

    def step(self, *, is_due: bool, is_stopping: bool, whole: WholeLoss | None = None) -> tuple[Sums, list[str]]:
        """Computes the next step's gradient. Also returns the warnings of all ranks."""
        work, start, number = self.work, time.monotonic(), self.steps + 1
        self._membership.update(allowed_ms=self.allowed_ms)
        self._begun = number
        tensors = self.tensors() if self._joinable_loss else {}
        buffers = {name: tensor.clone() for name, tensor in tensors.items() if not isinstance(tensor, nn.Parameter)}
        parts = work.loop.micro_batch.parts(work.loop.numbers(self.steps))
        with torch.enable_grad():
            outcome, tally = self.run(work.samples, parts, work.codec, f"a sample of step {number}", whole=whole)
        adds_sums = tally.is_sum and len(parts) > 1 and not (tally.whole and tally.whole.value is not None)
        if adds_sums and self.checkpoints and self.checkpoints.may_average_sums:
            outcome.error = outcome.error or averaged_sums_error(self.checkpoints.directory)
        norm = self._complete_gradient(outcome)
        own = [outcome.loss, tally.share, norm**2, is_due, is_stopping, self._membership.status().is_halting,
               outcome.error is not None, bool(tally.whole and tally.whole.value is not None and not whole)]
        self._computed = number
        results = self._group.gather([list(map(float, own)), tally.warnings()])
        *values, failed, needs_whole = map(sum, zip(*(numbers for numbers, _ in results), strict=True))
        self.allowed_ms = max(self.allowed_ms, math.ceil(1000 * _SLOWEST * (time.monotonic() - start)))
        if failed:
            self.raise_failure(outcome, f"step {number}", is_step=True)
        if needs_whole:
            self._undo_pass(buffers)
            return self.step(is_due=is_due, is_stopping=is_stopping, whole=tally.whole)
        sums = Sums(number, *values)
        if not math.isfinite(sums.loss + sums.squares):
            if self.back_off(sums.loss):
                return self.step(is_due=is_due, is_stopping=is_stopping)
            raise NumericError(f"the loss or gradient of step {number} is NaN or infinity; lower the learning "
                               "rate, or check the data and hardware")
        return sums, [warning for _, warnings in results for warning in warnings]

    def apply(self, sums: Sums) -> None:
        """Does nothing unless this rank has computed that step."""
        if self._computed == sums.step == self.steps + 1:
            if self._part:
                self._part.step(self.steps, math.sqrt(sums.squares), sums.share or 1)
            self.steps += 1

    def checkpoint(self) -> bool:
        """Returns whether the ranks can load this step again."""
        if not self.checkpoints:
            return self.steps == 0
        if self.steps > min(self._group.gather(self.checkpoints.step)):
            changing = {name: tensor for name, tensor in self.tensors().items() if changes(tensor)}
            self.checkpoints.save(self.steps, self._run, changing, self._part.state() if self._part else {})
        return all(self._group.gather(self.checkpoints.step == self.steps))
