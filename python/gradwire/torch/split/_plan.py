# SPDX-License-Identifier: MIT
"""Chooses the order of the ranks, the cuts between their layers, and the micro-batches in flight. Pure arithmetic.

DESIGN: if the first layer shares a tensor with the last ones, as tied embeddings do, it becomes a stage of its own on
the last rank. That costs one more activation per micro-batch. The alternative is a second copy of the model's largest
tensor, and sending its gradient at every step.
"""
import itertools
from collections.abc import Iterator
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...errors import InputError
from ._links import Link

RESERVE_BYTES = 48 << 20  # for pieces of files, the transport and the matrix library's buffers
_OVERHEAD = 1.1  # on activations, for small allocations and the autograd graph
_OPTIMIZER_COPIES = 2  # of one parameter, which an optimizer's step holds for a moment
_WORTH_MORE_IN_FLIGHT = 1.1  # the speed-up that justifies their memory
_ALL_ORDERS_MAX = 4  # ranks; with more, pairs are swapped while that helps
_BALANCE = 8  # the sum of the stages' times to this power is nearly their maximum, but also ranks the rest

Matrix = NDArray[np.float64]  # (first layer, end layer) of a stage


class Layer(NamedTuple):
    """Sizes are in bytes."""

    state: int  # tensors that no earlier layer has, with their gradients and optimizer state
    largest: int  # trainable parameter
    kept: int  # for each micro-batch in flight
    peak: int
    message: int  # of its output, as sent
    buffers: int  # that a rank holds for each micro-batch if it sends or receives that output
    may_cut: bool  # after it


class Stage(NamedTuple):
    rank: int
    first: int
    end: int
    in_flight: int  # micro-batches between their forward and backward passes


class Plan(NamedTuple):
    stages: list[Stage]
    memory: list[int]  # the estimated peak of each rank, beyond what it uses without the model
    missing: int  # bytes, over all ranks
    seconds: float  # estimated, for one pass of the micro-batches


class Problem(NamedTuple):
    layers: list[Layer]
    is_tied: bool  # the first layer must be on the last rank
    micro_batches: int
    free: list[int]  # by rank
    seconds: list[list[float]]  # by rank and layer
    links: list[list[Link]]


def _sums(values: list[Any]) -> Matrix:
    totals = np.cumsum([0, *values], dtype=np.float64)
    return totals[None, :] - totals[:, None]


def _maxima(values: list[int]) -> Matrix:
    return np.maximum.accumulate(np.triu(np.tile(np.array([0, *values], np.float64), (len(values) + 1, 1)), 1), axis=1)


class _Planner:
    def __init__(self, problem: Problem) -> None:
        layers = problem.layers
        self._problem, self._ranks, self._end = problem, len(problem.free), len(layers)
        self._first = int(problem.is_tied and self._ranks > 1)  # of the layers that are divided
        self._state, self._kept = _sums([layer.state for layer in layers]), _sums([layer.kept for layer in layers])
        self._extra = _maxima([layer.peak - layer.kept for layer in layers])
        self._largest = _maxima([layer.largest for layer in layers])
        self._seconds = [_sums(seconds) for seconds in problem.seconds]
        self._messages = np.array([0, *(layer.message for layer in layers[:-1]), 0], np.float64)
        self._buffers = problem.micro_batches * np.array([0, *(layer.buffers for layer in layers[:-1]), 0], np.float64)
        cuts = np.array([True, *(layer.may_cut for layer in layers[:-1]), True])
        self._is_stage = np.triu(cuts[:, None] & cuts[None, :], 1)
        most = int(cuts[self._first + 1:].sum()) if cuts[self._first] else 1
        if self._ranks > max(most, 1):
            raise InputError(f"there are {self._ranks} ranks, but the model can be cut into at most {most} "
                             "parts: layers that share a tensor stay together, and one tensor must cross each cut")

    def _in_flight(self, position: int, ahead: int) -> int:
        return min(1 + ahead * (self._ranks - 1 - position), self._problem.micro_batches)

    def _memory(self, position: int, ahead: int) -> Matrix:
        fixed = RESERVE_BYTES + self._state + self._buffers[:, None] + self._buffers[None, :]
        kept, extra, largest = self._in_flight(position, ahead) * self._kept, self._extra, self._largest
        if self._first and position == self._ranks - 1:
            fixed = fixed + self._state[0, 1] + self._buffers[1]
            kept = kept + self._problem.micro_batches * self._kept[0, 1]
            extra, largest = np.maximum(extra, extra[0, 1]), np.maximum(largest, largest[0, 1])
        return fixed + _OVERHEAD * kept + np.maximum(extra, _OPTIMIZER_COPIES * largest)

    def _compute(self, order: tuple[int, ...], position: int) -> Matrix:
        seconds = self._seconds[order[position]]
        return seconds + (seconds[0, 1] if self._first and position == self._ranks - 1 else 0)

    def _link(self, order: tuple[int, ...], position: int) -> Link:
        """Into the stage."""
        return self._problem.links[order[position - 1]][order[position]] if position or self._first else Link()

    def _cuts(self, order: tuple[int, ...], memories: list[Matrix]) -> list[int]:
        """By dynamic programming. One missing byte outweighs any time."""
        times = [np.maximum(self._compute(order, position),
                            self._messages[:, None] * self._link(order, position).seconds_per_byte)
                 for position in range(self._ranks)]
        unit = max(time.max() for time in times) or 1
        best, choices = np.where(np.arange(self._end + 1) == self._first, 0, np.inf), []
        for rank, time, memory in zip(order, times, memories, strict=True):
            missing = np.ceil(np.maximum(memory - self._problem.free[rank], 0))
            totals = best[:, None] + np.where(self._is_stage, self._ranks * missing + (time / unit) ** _BALANCE, np.inf)
            best = totals.min(axis=0)
            choices.append(totals.argmin(axis=0))
        cuts = [self._end]
        for choice in reversed(choices):
            cuts.insert(0, int(choice[cuts[0]]))
        return cuts

    def _duration(self, order: tuple[int, ...], stages: list[Stage]) -> float:
        """The first micro-batch goes all the way there and back. The others follow at the pace of the slowest stage
        or link, or of a stage that must wait for a gradient before it starts the next one."""
        trip = period = 0.0
        for position, stage in reversed(list(enumerate(stages))):
            compute, link = self._compute(order, position)[stage.first, stage.end], self._link(order, position)
            sending = self._messages[stage.first] * link.seconds_per_byte
            trip += compute
            period = max(period, compute, sending, trip / stage.in_flight)
            trip += 2 * (link.latency + sending)
        return float(trip + (self._problem.micro_batches - 1) * period)

    def _plan(self, order: tuple[int, ...], ahead: int, memories: list[Matrix]) -> Plan:
        cuts = self._cuts(order, memories)
        stages = [Stage(rank, cuts[position], cuts[position + 1], self._in_flight(position, ahead))
                  for position, rank in enumerate(order)]
        memory = [0] * self._ranks
        for stage, matrix in zip(stages, memories, strict=True):
            memory[stage.rank] = int(matrix[stage.first, stage.end])
        missing = sum(max(0, need - free) for need, free in zip(memory, self._problem.free, strict=True))
        tied = [Stage(order[-1], 0, 1, self._problem.micro_batches)] if self._first else []
        return Plan(tied + stages, memory, missing, self._duration(order, stages))

    def _neighbours(self, order: tuple[int, ...]) -> Iterator[tuple[int, ...]]:
        if self._ranks <= _ALL_ORDERS_MAX:
            yield from itertools.permutations(order)
            return
        yield order
        for a, b in itertools.combinations(order, 2):
            yield tuple(b if rank == a else a if rank == b else rank for rank in order)

    def best(self, ahead: int) -> Plan:
        """Each stage has `ahead` more micro-batches in flight than the next."""
        memories = [self._memory(position, ahead) for position in range(self._ranks)]
        order, plans = tuple(range(self._ranks)), {}
        while True:
            for other in self._neighbours(order):
                if other not in plans:
                    plans[other] = self._plan(other, ahead, memories)
            found = min(plans, key=lambda other: (plans[other].missing, plans[other].seconds))
            if found == order:
                return plans[order]
            order = found


def choose_plan(problem: Problem) -> Plan:
    """If none fits, the one that lacks the least."""
    planner = _Planner(problem)
    plan = planner.best(1)
    if plan.missing:
        return planner.best(0)
    deeper = planner.best(2)
    return deeper if not deeper.missing and plan.seconds > _WORTH_MORE_IN_FLIGHT * deeper.seconds else plan
