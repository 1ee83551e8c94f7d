# SPDX-License-Identifier: MIT
"""gradwire/stages.h through ctypes: the order of the ranks, their layers, and the micro-batches in flight."""
import ctypes
from collections.abc import Sequence
from ctypes import c_double, c_int32, c_void_p
from typing import Any, NamedTuple

from ..._binding import api, check
from ._links import Link

_RANKS_MAX = 256
_TIED, _STAND_BY = 1, 2


class Layer(NamedTuple):
    """Sizes are in bytes."""

    state: int  # tensors that no earlier layer has, with their gradients and optimizer state
    trainable: int  # parameters among those
    largest: int  # trainable parameter
    kept: int  # for each micro-batch in flight
    peak: int
    message: int  # of its output, as sent
    buffers: int  # that a rank holds for each micro-batch if it sends or receives that output
    may_cut: bool  # after it


class Capacity(NamedTuple):
    """Of a rank's memory."""

    free: int
    reserve: int  # needed for any stage
    overhead: float  # a factor on activations
    copies: float  # of all trainable parameters, which the optimizer's step holds for a moment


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
    ranks: list[Capacity]
    seconds: list[list[float]]  # by rank and layer
    links: list[list[Link]]
    stands_by: bool = False  # whether a rank that would slow the run gets no stage


class _Layer(ctypes.Structure):
    _fields_ = [*((name, c_double) for name in Layer._fields[:-1]), ("may_cut", ctypes.c_int64)]


class _Problem(ctypes.Structure):
    _fields_ = [("size", ctypes.c_size_t), ("layer_count", c_int32), ("rank_count", c_int32),
                ("micro_batches", c_int32), ("flags", ctypes.c_uint32), ("layers", c_void_p), ("ranks", c_void_p),
                ("seconds", c_void_p), ("links", c_void_p)]


class _Plan(ctypes.Structure):
    _fields_ = [("stage_count", c_int32), ("stages", c_int32 * len(Stage._fields) * (_RANKS_MAX + 1)),
                ("memory", c_double * _RANKS_MAX), ("missing", c_double), ("seconds", c_double)]


def _doubles(rows: Sequence[Sequence[float]]) -> Any:
    values = [value for row in rows for value in row]
    return (c_double * len(values))(*values)


def choose_plan(problem: Problem) -> Plan:
    """If none fits, the one that lacks the least."""
    arrays = [(_Layer * len(problem.layers))(*(_Layer(*layer) for layer in problem.layers)), _doubles(problem.ranks),
              _doubles(problem.seconds),
              _doubles([(link.latency, link.seconds_per_byte) for row in problem.links for link in row])]
    given = _Problem(ctypes.sizeof(_Problem), len(problem.layers), len(problem.ranks), problem.micro_batches,
                     _TIED * problem.is_tied | _STAND_BY * problem.stands_by, *map(ctypes.addressof, arrays))
    plan = _Plan()
    check(api().gradwire_plan_stages(ctypes.byref(given), ctypes.byref(plan)))
    return Plan([Stage(*stage) for stage in plan.stages[:plan.stage_count]],
                list(map(int, plan.memory[:len(problem.ranks)])), int(plan.missing), plan.seconds)
