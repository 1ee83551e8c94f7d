# SPDX-License-Identifier: MIT
"""The calls of `gradwire.Group` between two processes on one host, against Gloo. The time of both ranks counts."""

import multiprocessing
import os
from collections.abc import Callable
from functools import partial
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

import numpy as np
import torch
import torch.distributed as dist
from racing import Array, Case, Race, Setup, are_close, coordinator

import gradwire

_RENDEZVOUS = "127.0.0.1:9360"
_CALLS = 8  # for each request to rank 1, so that the request itself costs little


class Operation(NamedTuple):
    """Both calls take an output and an input. Gloo's gets tensors. The output starts as a copy of the input."""

    ours: Callable[[gradwire.Group, Array, Array], object]
    gloo: Callable[[torch.Tensor, torch.Tensor], object]


def _half(values: Any) -> Any:
    return values[: len(values) // 2]


_OPERATIONS = {
    "all-reduce": Operation(lambda group, out, _: group.all_reduce(out), lambda out, _: dist.all_reduce(out)),
    # Gloo overwrites the other rank's input, which would change a repeated sum.
    "reduce": Operation(
        lambda group, out, _: group.reduce(out, 0, "max"), lambda out, _: dist.reduce(out, 0, dist.ReduceOp.MAX)
    ),
    "broadcast": Operation(lambda group, out, _: group.broadcast(out, 1), lambda out, _: dist.broadcast(out, 1)),
    "reduce-scatter": Operation(
        lambda group, out, x: group.reduce_scatter(_half(out), x),
        lambda out, x: dist.reduce_scatter_tensor(_half(out), x),
    ),
    "all-gather": Operation(
        lambda group, out, x: group.all_gather(out, _half(x)), lambda out, x: dist.all_gather_into_tensor(out, _half(x))
    ),
    "all-to-all": Operation(gradwire.Group.all_to_all, dist.all_to_all_single),
    "send": Operation(
        lambda group, out, x: group.send(x, 0) if group.rank else group.receive(out, 1),
        lambda out, x: dist.send(x, 0) if dist.get_rank() else dist.recv(out, 1),
    ),
}
_BARRIER = Operation(lambda group, *_: group.barrier(), lambda *_: dist.barrier())

Sides = tuple[Callable[[], Array], Callable[[], Array]]  # ours and Gloo's, on one rank


def _operation_sides(operation: Operation, values: Array, group: gradwire.Group) -> Sides:
    x = values[group.rank]

    def repeat(call: Callable[[Any, Any], object], wrap: Callable[[Array], Any]) -> Array:
        out = x.copy()
        arguments = wrap(out), wrap(x)
        for _ in range(_CALLS):
            call(*arguments)
        return np.asarray(out)

    return partial(repeat, partial(operation.ours, group), np.asarray), partial(
        repeat, operation.gloo, torch.from_numpy
    )


def _average_sides(values: Array, group: gradwire.Group) -> Sides:
    model = list(values[group.rank])

    def with_gloo() -> list[Array]:
        joined = np.concatenate(model)
        dist.all_reduce(torch.from_numpy(joined))
        joined /= 2
        return np.split(joined, len(model))

    def repeat(mean: Callable[[], list[Array]]) -> Array:
        for _ in range(_CALLS):
            last = mean()[-1]
        return last

    return partial(repeat, lambda: group.average(model)), partial(repeat, with_gloo)


def _join(rank: int) -> gradwire.Group:
    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    dist.init_process_group("gloo", f"file://{os.getcwd()}/gloo", rank=rank, world_size=2)
    return gradwire.Group(rank, 2, _RENDEZVOUS, key_file="key")


def _follow(sides_of: Callable[[gradwire.Group], Sides], requests: Connection) -> None:
    with _join(1) as group:
        sides = sides_of(group)
        while (side := requests.recv()) is not None:
            sides[side]()
    dist.destroy_process_group()


def _race(setup: Setup, size: str, sides_of: Callable[[gradwire.Group], Sides]) -> Race:
    coordinator("keygen key")
    requests, sending = multiprocessing.Pipe(duplex=False)
    follower = multiprocessing.get_context("fork").Process(target=_follow, args=(sides_of, requests), daemon=True)
    follower.start()
    setup.callback(follower.join)
    setup.callback(dist.destroy_process_group)
    sides = sides_of(setup.enter_context(_join(0)))
    setup.callback(sending.send, None)

    def on_both(side: int) -> Array:
        sending.send(side)
        return sides[side]()

    return Race(size, partial(on_both, 0), {"Gloo": partial(on_both, 1)}, are_close, calls=_CALLS)


def collective(setup: Setup, operation: Operation, count: int) -> Race:
    values = setup.normal(2, 2 * setup.size(count // 2))
    return _race(setup, f"{values.shape[1]:,} values", partial(_operation_sides, operation, values))


def average(setup: Setup, entries: int, count: int) -> Race:
    values = setup.normal(2, entries, setup.size(count))
    return _race(setup, f"{entries} x {values.shape[2]:,} values", partial(_average_sides, values))


CASES: dict[str, dict[str, Case]] = {
    "group": {
        **{
            f"{name}-{size}": partial(collective, operation=operation, count=count)
            for name, operation in _OPERATIONS.items()
            for size, count in (("small", 1000), ("large", 2_000_000))
        },
        "barrier": partial(collective, operation=_BARRIER, count=2),
        "average-small": partial(average, entries=1, count=1000),
        "average-many": partial(average, entries=160, count=2000),
        "average-large": partial(average, entries=20, count=200_000),
    },
}
