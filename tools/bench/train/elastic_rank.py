# SPDX-License-Identifier: MIT
"""One machine of the elastic benchmark, in a plain loop or with Elastic."""

import copy
import itertools
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import torch
from elastic_clock import Clock
from elastic_runs import WORKLOADS, Run
from elastic_tasks import Muon, Task
from gradwire.torch import Elastic
from torch import Tensor

UNEQUAL_MICRO_BATCH = 2


class Machine:
    """Rank 0 copies the group's weights at intervals, and evaluates the copies after the run."""

    def __init__(self, run: Run, rank: int, task: Task, directory: Path) -> None:
        self.run, self.rank, self.task, self.directory = run, rank, task, directory
        self.trained: list[Tensor] = [tensor for tensor in task.model.parameters() if tensor.requires_grad]
        self.train = task.train[: run.samples]
        self.optimizers = [task.optimizer, *([Muon(task)] if run.side == "muon" else [])]
        self.schedulers = [task.warm_up(optimizer, run.batch) for optimizer in self.optimizers]
        self.details: dict[str, Any] = {}
        self.services: list[object] = []  # that other machines may need after this one's loop
        self._copies = [(0.0, 0, [tensor.detach().clone() for tensor in self.trained])]
        self._pass_ends: list[float] = []

    def warm_caches(self) -> None:
        """The first step of a forked process is slow. This one leaves the weights and the optimizer as they are."""
        self.task.model(self.train[: self.run.batch // self.run.machines]).backward()
        copy.deepcopy(self.task.optimizer).step()
        self.task.model.zero_grad()

    def start(self) -> None:
        (self.directory / f"started-{self.rank}").touch()
        self.clock = Clock(self.run.speed(self.rank), sleeps=self.run.machines > 1)

    def backward(self, batch: Tensor) -> Tensor:
        with self.clock.charging(WORKLOADS[self.run.task].pass_s(len(batch))):
            loss: Tensor = self.task.model(batch)
            loss.backward()
        self._pass_ends.append(time.perf_counter())
        return loss

    def is_copy_due(self, samples: int) -> bool:
        def point(samples: int) -> int:
            return samples * self.run.points // self.run.samples

        return self.rank == 0 and samples < self.run.samples and point(samples) > point(self._copies[-1][1])

    def copy(self, samples: int, weights: Sequence[Tensor]) -> None:
        self._copies.append((self.clock.seconds(), samples, [tensor.detach().clone() for tensor in weights]))

    def loop(self, after_step: Callable[[int], Sequence[Tensor] | None]) -> None:
        """`after_step` returns the group's weights if the step of that number has produced new ones."""
        self.start()
        for step, batch in enumerate(self.train.split(self.run.batch), 1):
            self.task.model.zero_grad()
            self.backward(batch[self.rank :: self.run.machines])
            for optimizer, scheduler in zip(self.optimizers, self.schedulers, strict=True):
                optimizer.step()
                scheduler.step()
            if (weights := after_step(step)) is None or self.rank > 0:
                continue
            samples = step * self.run.batch
            is_last = samples == self.run.samples or (self.run.is_peer and self.clock.seconds() >= self.run.limit_s)
            if is_last or self.is_copy_due(samples):
                self.copy(samples, weights)
            if is_last:
                return

    @torch.no_grad()
    def result(self) -> dict[str, Any]:
        curve = []
        for seconds, samples, weights in self._copies:
            torch._foreach_copy_(self.trained, weights)
            curve.append((round(seconds, 2), samples, round(self.task.model(self.task.held_out).item(), 4)))
        return {
            "curve": curve,
            "parameters": sum(tensor.numel() for tensor in self.trained),
            "longest_pause_s": round(max(end - start for start, end in itertools.pairwise(self._pass_ends)), 2),
            "late_s": round(max(0, -self.clock.owed_s), 2) if self.run.machines > 1 else 0,
            "other_cpu_ms": round(1000 * self.clock.other_s / len(self._pass_ends), 2),
            **self.details,
        }


def alone(machine: Machine) -> None:
    machine.loop(lambda _: machine.trained)


def agreed_weights(group: Elastic, machine: Machine) -> Sequence[Tensor]:
    """In local mode, the model also holds this member's unmerged steps. No public call leaves those out."""
    session = group._joined()
    address = session.member.progress()[1]
    return session.replica.weights.layout.at(address).parameters if address else machine.trained


def elastic(machine: Machine) -> None:
    run, task = machine.run, machine.task
    micro_batch = UNEQUAL_MICRO_BATCH if run.variant == "unequal" else run.batch // run.machines
    options: dict[str, Any] = {} if run.setting == "auto" else {"merge": run.setting}
    options |= {"mode": run.mode, "name": f"m{machine.rank}"}
    with Elastic(task.model, task.optimizer, scheduler=machine.schedulers, checkpoint=False, **options) as group:
        machine.start()
        for batch in group.batches(machine.train, batch=run.batch, micro_batch=micro_batch, shuffle=False):
            group.step(machine.backward(batch))
            if machine.rank == 0 and machine.is_copy_due(samples := group._status().samples):
                machine.copy(samples, agreed_weights(group, machine))
        machine.copy(run.samples, machine.trained)
        machine.details = {"exchanges": group._status().exchanges, "wait_s": round(group.times.wait, 2)}
