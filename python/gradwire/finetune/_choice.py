# SPDX-License-Identifier: MIT
"""Chooses Elastic or Split, the precision and the micro-batch, with Split's `estimate`.

A member of Elastic needs what Split would need on its device alone, and what `_elastic_bytes` adds.
"""
import copy
import math
import multiprocessing
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from typing import Any, NamedTuple

import torch
from torch import nn
from transformers import AutoModelForCausalLM
from transformers.pytorch_utils import Conv1D

from .._terminal import counted, size_text
from ..cli._machine import Device
from ..errors import InputError
from ..torch._lm._files import vocabulary
from ..torch.split import Estimate, estimate
from ._progress import duration_text
from ._settings import Settings
from ._training import split_options

_USABLE = 0.85  # of a device's memory; the rest is for a GPU's context and the allocator's gaps
_COPY_BYTES = 3 * 4  # of a trainable parameter, in Elastic
_LOGIT_BYTES = 4 * 4  # logits, their log-softmax, and the gradients of both
_TOKENS = {"cpu": 256, "gpu": 4096}  # of a micro-batch, beyond which a larger one is hardly faster


class Task(NamedTuple):
    config: Any  # of the model
    mean_len: float  # of the samples, in tokens
    longest: int
    devices: Sequence[Device]  # the first is on this machine


class Choice(NamedTuple):
    settings: Settings
    reason: str
    step_s: float = math.nan  # for the longest samples
    fits: bool = True


def _trainable(config: Any, rank: int) -> int:
    with torch.device("meta"):
        model = AutoModelForCausalLM.from_config(config, trust_remote_code=False, attn_implementation=None,
                                                 experts_implementation=None)
    widths = sum(sum(layer.weight.shape) for layer in model.modules()
                 if isinstance(layer, nn.Linear | Conv1D) and layer is not model.get_output_embeddings())
    return rank * widths or sum(tensor.numel() for tensor in model.parameters())


def _elastic_bytes(settings: Settings, task: Task) -> int:
    """Split has no copies of the trainable parameters, and holds only a piece of the logits."""
    logits = settings.micro_batch * task.longest * vocabulary(task.config)
    return _COPY_BYTES * _trainable(task.config, settings.rank) + _LOGIT_BYTES * logits


def _is_fast_in_bfloat16(device: Device) -> bool:
    return device.kind != "cpu" and device.has_bfloat16


def _precision(settings: Settings, device: Device) -> str:
    if settings.precision != "auto":
        return settings.precision
    return "bfloat16" if _is_fast_in_bfloat16(device) else "float32"


def _estimate(settings: Settings, task: Task, memory: Sequence[float], kind: str) -> Estimate:
    return estimate(task.config, tokens=task.longest, batch=settings.batch, steps=settings.steps, device=kind,
                    memory=[max(0, int(size)) for size in memory], micro_batch=settings.micro_batch or None,
                    **split_options(settings))


def _micro_batches(wanted: Settings, task: Task) -> list[int]:
    """The largest comes first. It leaves one for every member, and for one that joins later."""
    if wanted.micro_batch:
        return [wanted.micro_batch]
    tokens = _TOKENS["cpu" if all(device.kind == "cpu" for device in task.devices) else "gpu"]
    most = max(1, min(wanted.batch // (len(task.devices) + 1), int(tokens / task.mean_len)))
    return [count for count in range(most, 0, -1) if wanted.batch % count == 0]


def _as_elastic(settings: Settings, task: Task) -> Choice | None:
    """With recomputation if it needs that, and None if it does not fit even so."""
    config, added = copy.deepcopy(task.config), _elastic_bytes(settings, task)
    config.dtype = torch.float32  # unlike Split, Elastic gains nothing from files in bfloat16
    needs, rate = [], 0.0
    for kind, precision in {(device.kind, _precision(settings, device)) for device in task.devices}:
        memory = [device.memory for device in task.devices
                  if (device.kind, _precision(settings, device)) == (kind, precision)]
        is_here = kind == task.devices[0].kind  # otherwise its time is unknown
        own = settings._replace(precision=precision, computes_in_bfloat16=is_here and precision == "bfloat16")
        found = _estimate(own, task._replace(config=config), [_USABLE * min(memory) - added],
                          kind if is_here else "cpu")
        if not found.fits:
            return None
        settings = settings._replace(recompute=settings.recompute or "recompute" in found.options)
        needs.append((min(memory), (found.memory[0] + added) / _USABLE))
        rate += len(memory) / found.seconds if is_here else 0
    has, needed = map(size_text, min(needs))
    return Choice(settings, f"the whole model needs about {needed}, and the smallest has {has}", 1 / rate)


def _elastic_choices(wanted: Settings, task: Task) -> Iterator[Choice]:
    """In the order of their cost in time.

    A CPU that lacks bfloat16 is tens of times slower with it. Split can store that type and compute in float32.
    """
    has_slow = not all(map(_is_fast_in_bfloat16, task.devices))
    for precision in ("auto", "bfloat16") if wanted.precision == "auto" and has_slow else (wanted.precision,):
        if precision == "bfloat16" and any(each.kind == "cpu" and not each.has_bfloat16 for each in task.devices):
            return
        recomputing = []
        for micro_batch in _micro_batches(wanted, task):
            if choice := _as_elastic(wanted._replace(precision=precision, micro_batch=micro_batch), task):
                if choice.settings.recompute:
                    recomputing.append(choice)
                else:
                    yield choice
        yield from recomputing


def _as_split(wanted: Settings, task: Task) -> Choice:
    """Split measures the memory again when it starts, and waits for a further machine if some is missing."""
    is_fast = all(map(_is_fast_in_bfloat16, task.devices)) and wanted.precision != "float32"
    automatic = ["bfloat16"] if is_fast else ["float32", "bfloat16"]
    for precision in automatic if wanted.precision == "auto" else [wanted.precision]:
        settings = wanted._replace(split=True, precision=precision, computes_in_bfloat16=is_fast)
        found = _estimate(settings, task, [device.memory for device in task.devices], task.devices[0].kind)
        if found.fits:
            break
    has = size_text(sum(device.memory for device in task.devices))
    reason = (f"the model needs about {size_text(sum(found.memory))} of their {has}" if found.fits else
              f"{size_text(found.missing)} of memory is missing. {found.advice}")
    return Choice(settings._replace(micro_batch=found.micro_batch), reason, found.seconds, found.fits)


def _choose(wanted: Settings, task: Task) -> Choice:
    if wanted.split:
        return _as_split(wanted, task)
    try:
        return next(_elastic_choices(wanted, task), None) or _as_split(wanted, task)
    except InputError as error:  # only Split needs a stack of blocks
        return Choice(wanted._replace(micro_batch=_micro_batches(wanted, task)[0]),
                      f"its memory is not estimated, because {error}")


def choose(wanted: Settings, task: Task, earlier: Settings | None = None) -> Choice:
    """A `micro_batch` of 0 in `wanted` is chosen. Elastic comes first, since it sends less and waits for no member."""
    if earlier:
        return Choice(earlier, "as before")
    wanted = wanted._replace(micro_batch=min(wanted.micro_batch, wanted.batch))
    if task.devices[0].kind == "cpu":
        return _choose(wanted, task)
    # Timing a layer makes a context on the GPU, which this process would hold for the whole run.
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        return process.submit(_choose, wanted, task).result()


def explain(choice: Choice, task: Task) -> str:
    settings = choice.settings
    precisions = " or ".join(sorted({_precision(settings, device) for device in task.devices}))
    parts = [f"LoRA of rank {settings.rank}" if settings.rank else "all weights", precisions,
             *["recomputed activations"] * settings.recompute,
             f"{counted(settings.steps, 'step')} of {settings.batch} samples", f"micro-batch {settings.micro_batch}"]
    if math.isfinite(seconds := choice.step_s * settings.steps * task.mean_len / task.longest):
        is_bound = not settings.split and len({device.kind for device in task.devices}) > 1  # some count for nothing
        parts.append(f"{'at most' if is_bound else 'about'} {duration_text(seconds)}"
                     + " at this machine's speed" * (len(task.devices) > 1))
    return (f"{'Split' if settings.split else 'Elastic'} on {counted(len(task.devices), 'device')}: {choice.reason}\n"
            f"  {', '.join(parts)}")
