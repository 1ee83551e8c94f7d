# SPDX-License-Identifier: MIT
"""A language model's micro-batches differ in length. The plan needs the largest, and each message its own size.

All ranks read the same samples equally often, so that a collator with a generator of its own stays alike on them.
"""
import functools
import time
from typing import Any

import torch

from ...errors import MismatchError
from .._common._hashing import checksum
from .._common._randomness import Generators, HostStates, host_states, set_host_states
from .._common._samples import Samples
from .._lm._rows import Arrangement, Pass, costly_positions
from ._group import Group
from ._model import Batch, Model
from ._pipeline import MicroBatch

SEARCH_S = 10.0  # after which the longest samples so far must do
_BLOCK = 256  # samples that are read between two exchanges


def largest_batch(group: Group, model: Model, samples: Samples, count: int) -> Batch:
    """All ranks call it. The `count` longest samples, whether padded or packed."""
    lengths, deadline = list[tuple[int, int]](), time.monotonic() + SEARCH_S
    while len(lengths) < samples.count:
        block = range(samples.count)[len(lengths):][:max(count, min(len(lengths), _BLOCK))]
        with group.together():
            lengths += [(model.unpack(samples.load([index])).inputs.numel(), index) for index in block]
        if any(group.gather(time.monotonic() >= deadline)):
            break
    longest = group.gather(sorted(lengths)[-count:])[0]
    with group.together():
        batch = model.unpack(samples.load([index for _, index in longest]))
    if not batch.options:
        return batch
    mask = torch.ones_like(batch.inputs)  # these samples may need none, but others do, and it takes memory
    mask[:, -1] = 0
    return batch._replace(options={**batch.options, "attention_mask": mask})


def as_costly_row(batch: Batch, width: int) -> Batch:
    """Returns a row with as many tokens as this padded micro-batch, for the plan."""
    positions = costly_positions(batch.inputs.numel(), batch.inputs.shape[1], width)
    if positions is None:
        return batch
    return Batch(batch.inputs.reshape(1, -1), batch.targets.reshape(1, -1), {}, positions)


def arranged(model: Model, arrangement: Arrangement, samples: Samples, numbers: range, stages: int) -> list[Pass]:
    """Returns the micro-batches of these samples. All ranks get the same."""
    passes = []
    for first in range(0, len(numbers), _BLOCK):
        batch = model.unpack(samples.fetch(list(numbers[first:first + _BLOCK])))
        passes += arrangement.pipeline_passes((batch.inputs, batch.targets), stages)
    return passes


def _as_read(collated: Any, states: HostStates) -> Any:
    set_host_states(states)
    return collated


def _read(model: Model, micro_batch: MicroBatch) -> tuple[MicroBatch, int]:
    """With its checksum."""
    generators = Generators(())
    try:
        generators.seed(micro_batch.seed)  # as in the pipeline, because a collator may crop at random
        collated = micro_batch.fetch()
        fetch = functools.partial(_as_read, collated, host_states())
    finally:
        generators.restore()
    batch = model.unpack(collated)
    return micro_batch._replace(fetch=fetch, shape=list(batch.inputs.shape)), checksum(list(batch))


def with_shapes(group: Group, model: Model, micro_batches: list[MicroBatch]) -> list[MicroBatch]:
    """All ranks call it, and each reads every micro-batch once. That takes one exchange unless a rank fails."""
    read, failure = list[tuple[MicroBatch, int]](), None
    try:
        read = [_read(model, each) for each in micro_batches]
    except Exception as error:  # noqa: BLE001
        failure = error
    sums = group.gather(-1 if failure else checksum([crc for _, crc in read]))
    if -1 in sums:
        group.raise_any(failure)
    if rank := next((rank for rank, other in enumerate(sums) if other != sums[0]), 0):
        raise MismatchError(f"the micro-batches of rank {rank} differ from those of rank 0; a data set or collate_fn "
                            "that draws random numbers must use the global generators, or seed its own alike")
    return [each for each, _ in read]
