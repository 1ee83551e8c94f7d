# SPDX-License-Identifier: MIT
"""Plays all members of a group in one process, in synchronous steps or in rounds."""

import copy
import ctypes
import dataclasses
import functools
import os
from pathlib import Path
from typing import Any

import merge_rules_runs
import records
import torch
from merge_rules_math import CODEC_BLOCK, orthogonalise
from merge_rules_rounds import Rounds
from quality_runs import COLD, RECIPES, Run
from quality_tasks import Task
from torch import Tensor, nn

BUILD = Path(os.environ.get("GRADWIRE_BUILD", records.ROOT / "build"))
CODEC_LIBRARY = BUILD / "tools/bench/codec/libcodec-round-trip.so"
WARM_UP_SHARE = 0.05
FULL_RATE_SHARE = 0.8  # of a run without warm-up
BUCKETS = 4
NARROWEST_STRIP = 16
MUON_MOMENTUM, MUON_ITERATIONS = 0.95, 5


class Muon(torch.optim.Optimizer):
    """The update of torch.optim.Muon in float32, because its bfloat16 products are slow on many CPUs."""

    def __init__(self, matrices: list[Tensor], rate: float) -> None:
        super().__init__(matrices, {"lr": rate})
        for matrix in matrices:
            self.state[matrix]["momentum"] = torch.zeros_like(matrix)

    @torch.no_grad()
    def step(self, closure: Any = None) -> Any:
        (group,) = self.param_groups
        for matrix in group["params"]:
            momentum = self.state[matrix]["momentum"].lerp_(matrix.grad, 1 - MUON_MOMENTUM)
            direction = orthogonalise(matrix.grad.lerp(momentum, MUON_MOMENTUM)[None], MUON_ITERATIONS)[0]
            rows, columns = matrix.shape
            matrix.sub_(direction, alpha=group["lr"] * max(1, rows / columns) ** 0.5)


class Learner:
    """One copy of the model with its optimizers and their schedule."""

    def __init__(self, model: nn.Module, run: Run) -> None:
        self.model, self.recipe = model, RECIPES[run.task]
        self.parameters: list[Tensor] = [tensor for tensor in model.parameters() if tensor.requires_grad]
        self.optimizers = self._make_optimizers(run.optimizer.removesuffix(COLD))

        def rate_factor(step: int) -> float:
            if run.optimizer.endswith(COLD):
                return 1 if step < FULL_RATE_SHARE * run.steps else 0.1
            return min((step + 1) / (WARM_UP_SHARE * run.steps), 1 - step / run.steps)

        self.schedulers = [torch.optim.lr_scheduler.LambdaLR(each, rate_factor) for each in self.optimizers]

    def _make_optimizers(self, kind: str) -> list[torch.optim.Optimizer]:
        rates, betas = self.recipe.rates, (0.9, self.recipe.second_moment_decay)
        if kind == "sgd":
            return [torch.optim.SGD(self.parameters, rates["sgd"], momentum=0.9, fused=True)]
        if kind == "adam":
            return [torch.optim.AdamW(self.parameters, rates["adam"], betas, fused=True)]
        matrices: list[Tensor] = [layer.weight for layer in self.model.modules() if isinstance(layer, nn.Linear)]
        hidden = matrices[1:-1]
        others = [tensor for tensor in self.parameters if all(tensor is not matrix for matrix in hidden)]
        return [Muon(hidden, rates["muon"]), torch.optim.AdamW(others, rates["adam"], betas, fused=True)]

    def step(self) -> None:
        if self.recipe.clips:
            nn.utils.clip_grad_norm_(self.parameters, 1, foreach=True)
        for optimizer, scheduler in zip(self.optimizers, self.schedulers, strict=True):
            optimizer.step()
            scheduler.step()


@functools.cache
def codec_library() -> ctypes.CDLL:
    library = ctypes.CDLL(str(CODEC_LIBRARY))
    library.round_trip.argtypes = [ctypes.c_char_p, ctypes.c_uint64, ctypes.c_void_p, ctypes.c_size_t]
    library.round_trip.restype = ctypes.c_bool
    return library


def round_in_place(values: Tensor, codec: str) -> None:
    seed = int(torch.randint(2**62, ()))
    if codec != "f32" and not codec_library().round_trip(codec.encode(), seed, values.data_ptr(), len(values)):
        raise ValueError(f"{CODEC_LIBRARY} has no codec {codec}")


def share_of(run: Run, step: int, member: int) -> slice:
    size = RECIPES[run.task].batch // run.members
    first = (step * run.members + member) * size
    return slice(first, first + size)


def train_in_steps(task: Task, run: Run) -> None:
    """As in the library, each tensor starts a block of the codec, and the total of two members has 8 bits."""
    learner = Learner(task.model, run)
    padded_sizes = [tensor.numel() + -tensor.numel() % CODEC_BLOCK for tensor in learner.parameters]
    gradient = torch.zeros(sum(padded_sizes))
    for tensor, part in zip(learner.parameters, gradient.split(padded_sizes), strict=True):
        tensor.grad = part[: tensor.numel()].view_as(tensor)
    total_codec = "rot8" if run.members == 2 and run.exchange != "f32" else run.exchange
    for step in range(run.steps):
        total = torch.zeros_like(gradient)
        for member in range(run.members):
            gradient.zero_()
            task.loss(task.model, share_of(run, step, member)).backward()
            round_in_place(gradient, run.exchange)
            total += gradient
        round_in_place(total, total_codec)
        gradient.copy_(total / run.members)
        learner.step()


def train_in_rounds(task: Task, run: Run) -> None:
    """The link is always busy: each bucket's total arrives as the next bucket leaves."""
    _, steps, *variants = run.exchange.split(":")
    period, buckets = int(steps), 1 if "late" in variants else BUCKETS
    bits = 4 if "int4" in variants else 8
    group = merge_rules_runs.Group((1,) * run.members, period, max(1, period // buckets), buckets, bits)
    rule = merge_rules_runs.MEAN if "mean" in variants else merge_rules_runs.default(group)
    if "narrow" in variants:
        rule = dataclasses.replace(rule, strip_rows=NARROWEST_STRIP)
    models = [task.model, *(copy.deepcopy(task.model) for _ in range(run.members - 1))]
    rounds = Rounds(models, group, rule)
    learners = [Learner(model, run) for model in models]
    for step in range(run.steps):
        for member, learner in enumerate(learners):
            for optimizer in learner.optimizers:
                optimizer.zero_grad()
            task.loss(learner.model, share_of(run, step, member)).backward()
            learner.step()
        rounds.after_step(step, is_last=step + 1 == run.steps)


def make_task(run: Run) -> Task:
    torch.manual_seed(run.seed)
    recipe = RECIPES[run.task]
    return recipe.make(run.steps * recipe.batch)


def simulate(run: Run) -> float:
    """Returns the held-out loss at the end."""
    task = make_task(run)
    train = train_in_rounds if run.exchange.startswith("rounds") else train_in_steps
    train(task, run)
    with torch.no_grad():
        return task.held_out(task.model)
