# SPDX-License-Identifier: MIT
"""Measures the model, the machines and the links, has a plan chosen from that, and explains it."""
from typing import NamedTuple

import torch

from ...errors import InputError
from .._console import log, size_text
from ._group import Group
from ._links import Link
from ._memory import Limit, free_memory, tune_allocator
from ._model import Model, tensors_of
from ._plan import RESERVE_BYTES, Layer, Plan, Problem, Stage, choose_plan
from ._profile import Profiler, Trace
from ._wire import Wire, can_send


class Workload(NamedTuple):
    codec: str
    micro_batches: int  # of one pass through the pipeline
    passes: float  # of one step
    state_ratio: float  # of the optimizer's state to the trainable parameters
    steps: int  # that remain


class NoFitError(InputError):
    """The ranks have too little memory for the model."""

    missing = 0  # bytes, over all ranks


def _ties(model: Model) -> tuple[bool, set[int]]:
    """Whether the first layer shares a tensor with a later one, and the layers after which no cut is allowed."""
    users: dict[str, list[int]] = {}
    for index in range(len(model.layers)):
        for name in model.names(index):
            users.setdefault(name, []).append(index)
    is_tied, joined = False, set[int]()
    for layers in users.values():
        if layers[0] == 0 and len(layers) > 1 and layers[1] > len(model.layers) // 2:
            is_tied = True
            joined.update(range(layers[1], len(model.layers)))
        else:
            joined.update(range(layers[0], layers[-1]))
    return is_tied, joined


def _layers(model: Model, traces: list[Trace], workload: Workload, joined: set[int]) -> list[Layer]:
    layers, seen = [], set[int]()
    for index, (layer, trace) in enumerate(zip(model.layers, traces, strict=True)):
        new = [tensor for tensor in tensors_of(layer) if id(tensor) not in seen]
        seen.update(map(id, new))
        trainable = [tensor.nbytes for tensor in new if tensor.requires_grad]
        state = sum(tensor.nbytes for tensor in new) + int((1 + workload.state_ratio) * sum(trainable))
        may_cut = can_send(trace.outputs) and index not in joined
        message = Wire(workload.codec, trace.outputs).nbytes if may_cut else 0
        # The pipeline keeps every message until the pass ends. Evaluation sends none back, but does not compress.
        buffers = max(2 * message, Wire("f32", trace.outputs).nbytes) if may_cut else 0
        layers.append(Layer(state, max(trainable, default=0), trace.kept, trace.peak, message, buffers, may_cut))
    return layers


def _span(model: Model, stage: Stage) -> str:
    first, last = model.labels[stage.first], model.labels[stage.end - 1]
    return first if first == last else f"{first} to {last}"


def _check_fit(plan: Plan, limits: list[Limit]) -> None:
    if plan.missing:
        ranks = "; ".join(f"rank {rank} needs {size_text(need)} and has {size_text(limit.free)} ({limit.name})"
                          for rank, (need, limit) in enumerate(zip(plan.memory, limits, strict=True)))
        error = NoFitError(f"the model does not fit: {size_text(plan.missing)} of memory is missing ({ranks}). Add a "
                           "machine, or use smaller micro-batches, recomputation, or LoRA with bfloat16 frozen weights")
        error.missing = plan.missing
        raise error


def _show(model: Model, plan: Plan, problem: Problem, limits: list[Limit]) -> None:
    log(f"the plan for {len(limits)} rank{'s' * (len(limits) > 1)}, about {plan.seconds:.2f} s a step:")
    for stage, following in zip(plan.stages, [*plan.stages[1:], None], strict=True):
        parts = [f"{1000 * sum(problem.seconds[stage.rank][stage.first:stage.end]):.0f} ms a micro-batch"]
        if following is None or stage.rank != plan.stages[-1].rank:
            limit = limits[stage.rank]
            parts.append(f"{stage.in_flight} in flight, {size_text(plan.memory[stage.rank])} of "
                         f"{size_text(limit.free)} free ({limit.name})")
        if following:
            link, message = problem.links[stage.rank][following.rank], problem.layers[stage.end - 1].message
            parts.append(f"sends {message / 1024:.0f} KiB in "
                         f"{1000 * (link.latency + message * link.seconds_per_byte):.1f} ms")
        log(f"  rank {stage.rank}: {_span(model, stage)}; {', '.join(parts)}")


def survey(group: Group, model: Model, profiler: Profiler, workload: Workload, links: list[list[Link]],
           own: tuple[torch.device, int | None]) -> Plan:
    """All ranks call it, each with its device and memory setting. Nothing large is allocated unless the model fits."""
    device, memory = own
    held = sum(tensor.nbytes for tensor in model.tensors().values() if tensor.device.type == device.type)
    is_tied, joined = _ties(model)
    layers = _layers(model, profiler.traces, workload, joined)

    def fit(seconds: list[list[float]], links: list[list[Link]]) -> tuple[Plan, Problem, list[Limit]]:
        limits = free_memory(group, memory, device, held)
        problem = Problem(layers, is_tied, workload.micro_batches, [limit.free for limit in limits], seconds, links)
        stages, *rest = group.decide(lambda: choose_plan(problem))
        plan = Plan([Stage(*stage) for stage in stages], *rest)
        _check_fit(plan, limits)
        if device.type == "cpu":
            tune_allocator(plan.memory[group.rank], limits[group.rank].free)
        return plan, problem, limits

    _, _, limits = fit([[1.0] * len(layers)] * group.size, [[Link()] * group.size] * group.size)
    seconds = group.gather(profiler.seconds(device, limits[group.rank].free - RESERVE_BYTES))
    plan, problem, limits = fit(seconds, links)  # the libraries have now made their own buffers
    plan = plan._replace(seconds=plan.seconds * workload.passes)
    if group.rank == 0:
        _show(model, plan, problem, limits)
    return plan
