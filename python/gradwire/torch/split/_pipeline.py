# SPDX-License-Identifier: MIT
"""Gives a plan to torch.distributed.pipelining, as stages and an order of actions.

The order is one forward, one backward (1F1B). Unlike Schedule1F1B, it posts all receives first and never waits for a
send, allows any order of ranks and any number of micro-batches, and can keep more of them in flight.
"""
from collections.abc import Callable
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn
from torch.distributed.pipelining import PipelineStage
from torch.distributed.pipelining.schedules import _Action, _ComputationType, _PipelineScheduleRuntime

from .._console import muted
from .._randomness import Generators
from ._model import Model
from ._plan import Stage
from ._profile import Trace
from ._wire import Receive, Send, Wire

_Kind = _ComputationType
_RECEIVES = {_Kind.SEND_F: (1, _Kind.RECV_F), _Kind.SEND_B: (-1, _Kind.RECV_B)}  # by which stage, and how


class MicroBatch(NamedTuple):
    fetch: Callable[[], Any]
    seed: int
    weight: float  # of its mean loss in the step's


def _actions(stages: list[Stage], count: int) -> dict[int, list[Any]]:
    """By rank."""
    def forward(stage: int, number: int) -> list[_Action]:
        sends = [_Action(stage, _Kind.SEND_F, number)] if stage < len(stages) - 1 else []
        return [_Action(stage, _Kind.FORWARD, number), *sends] if number < count else []

    def backward(stage: int, number: int) -> list[_Action]:
        sends = [_Action(stage, _Kind.SEND_B, number)] if stage else []
        return [_Action(stage, _Kind.FULL_BACKWARD, number), *sends] if 0 <= number < count else []

    is_tied = len(stages) > 1 and stages[0].rank == stages[-1].rank
    work: dict[int, list[_Action]] = {stage.rank: [] for stage in stages}
    for index, stage in enumerate(stages):
        for number in range(stage.in_flight):
            work[stage.rank] += forward(index, number)
        if is_tied and index == 0:
            continue
        for number in range(count + stages[1].in_flight if is_tied else count):
            work[stage.rank] += backward(index, number)
            if is_tied and index == len(stages) - 1:  # stage 1 sent this gradient before that micro-batch
                work[stage.rank] += backward(0, number - stages[1].in_flight)
            work[stage.rank] += forward(index, number + stage.in_flight)
    # Messages from one rank match the receives in the order in which they were sent.
    receives: dict[int, list[_Action]] = {rank: [] for rank in work}
    for action in (action for actions in work.values() for action in actions):
        if action.computation_type in _RECEIVES:
            offset, kind = _RECEIVES[action.computation_type]
            receiver = action.stage_index + offset
            receives[stages[receiver].rank].append(_Action(receiver, kind, action.microbatch_index))
    return {rank: receives[rank] + work[rank] for rank in work}


class _StageModule(nn.Module):
    """Its `number` selects one of `micro_batches`, which the first and last stages fetch themselves."""

    def __init__(self, model: Model, stage: Stage, wires: tuple[Wire | None, Wire | None], device: torch.device,
                 generators: Generators) -> None:
        super().__init__()
        self._model, self._stage, self._device, self._generators = model, stage, device, generators
        self.incoming, self.outgoing = wires
        self.micro_batches: list[MicroBatch] = []

    def forward(self, message: Tensor, *, number: Tensor) -> Tensor:
        micro_batch = self.micro_batches[int(number)]
        if not self.incoming or not self.outgoing:
            self._generators.seed(micro_batch.seed)  # fetching may augment the samples
            inputs, targets = self._model.unpack(micro_batch.fetch())
        if self.incoming:
            self._generators.seed((micro_batch.seed + self._stage.first) % 2**64)  # for those whose state stays here
            x = Receive.apply(message, self.incoming, self._device)
        else:
            x = inputs.to(self._device)
        *layers, last = self._model.layers[self._stage.first:self._stage.end]
        for layer in layers:
            x = layer(x)
        if self.outgoing:
            return Send.apply(last(x), self.outgoing)
        return last(x, targets.to(self._device), micro_batch.weight)


class Pipeline:
    def __init__(self, model: Model, stages: list[Stage], traces: list[Trace], rank: int, device: torch.device) -> None:
        self._model, self._stages, self._traces, self._rank, self._device = model, stages, traces, rank, device
        self._generators = Generators([device])
        self._built: tuple[object, Any, list[_StageModule]] | None = None

    def _build(self, codec: str, count: int) -> tuple[Any, list[_StageModule]]:
        wires = [None, *(Wire(codec, self._traces[stage.end - 1].outputs) for stage in self._stages[:-1]), None]
        modules, own = [], []
        for index, stage in enumerate(self._stages):
            if stage.rank == self._rank:
                ends = wires[index], wires[index + 1]
                modules.append(_StageModule(self._model, stage, ends, self._device, self._generators))
                inputs, outputs = (wire.empty() if wire else torch.zeros(()) for wire in ends)
                own.append(PipelineStage(modules[-1], index, len(self._stages), torch.device("cpu"), inputs, outputs))
        schedule = _PipelineScheduleRuntime(own, count, loss_fn=lambda loss, _: loss, scale_grads=False)
        schedule._prepare_schedule_with_comms(_actions(self._stages, count), format="compute_comms")
        return schedule, modules

    def run(self, micro_batches: list[MicroBatch], codec: str) -> float:
        """One pass, which adds to the gradients if they are enabled. Only the last stage's rank gets the loss."""
        key = len(micro_batches), codec, torch.is_grad_enabled()
        if not self._built or self._built[0] != key:
            self._built = None  # frees its buffers first
            self._built = key, *self._build(codec, len(micro_batches))
        _, schedule, modules = self._built
        for module in modules:
            module.micro_batches = micro_batches
        numbers, losses = torch.arange(len(micro_batches)), list[Tensor]()
        try:
            with muted("torch.distributed.pipelining.schedules"):
                (schedule.step if torch.is_grad_enabled() else schedule.eval)(
                    numbers, number=numbers, target=numbers, losses=losses, return_outputs=False)
        except RuntimeError as error:
            raise (error.__cause__ or error) from None  # PyTorch wraps a layer's exception in a list of its arguments
        finally:
            self._generators.restore()
        return sum(loss.item() for loss in losses)
