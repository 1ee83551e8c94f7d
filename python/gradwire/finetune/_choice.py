# SPDX-License-Identifier: MIT
"""Chooses Elastic or Split, the precision and the micro-batch, from an estimate of the memory of a whole model."""
import math
from collections.abc import Sequence
from typing import Any, NamedTuple

import torch
from torch import nn
from transformers import AutoModelForCausalLM
from transformers.pytorch_utils import Conv1D

from ..cli._machine import Device, Machine
from ..cli._terminal import counted, size_text
from ._settings import Settings

_PROCESS_BYTES = 1 << 30  # of Python and PyTorch, or of a GPU's context and workspaces
_USABLE = 0.9  # of a device's memory
# For each trainable parameter: itself, its gradient, AdamW's two moments, and the copies of Elastic.
_TRAINABLE_BYTES = 4 * (4 + 3)
_FROZEN_BYTES = {"float32": 4, "bfloat16": 2, "nf4": 0.6}
_LOGIT_BYTES = 4 * 4  # logits, their log-softmax, and the gradients of both
# The backward pass keeps about this many values for each input and output of a linear layer.
_KEPT_PER_VALUE = 1.5
_TOKENS = {"cpu": 256, "gpu": 4096}  # of a micro-batch, beyond which a larger one is hardly faster


class Size(NamedTuple):
    """Of a model."""

    parameters: int
    widths: int  # the inputs and outputs of all linear layers but the last
    blocks: int
    hidden: int
    vocabulary: int


class Lengths(NamedTuple):
    """Of the samples, in tokens."""

    mean: float
    longest: int


def size_of(config: Any) -> Size:
    with torch.device("meta"):
        model = AutoModelForCausalLM.from_config(config, trust_remote_code=False, attn_implementation=None,
                                                 experts_implementation=None)
    head, text = model.get_output_embeddings(), config.get_text_config()
    widths = sum(sum(layer.weight.shape) for layer in model.modules()
                 if isinstance(layer, nn.Linear | Conv1D) and layer is not head)
    return Size(sum(tensor.numel() for tensor in model.parameters()), widths, getattr(text, "num_hidden_layers", 1),
                model.get_input_embeddings().weight.shape[-1], text.vocab_size)


def _precision(settings: Settings, device: Device) -> str:
    if settings.precision != "auto":
        return settings.precision
    return "bfloat16" if device.kind != "cpu" and device.has_bfloat16 and not settings.split else "float32"


def needed_bytes(size: Size, settings: Settings, device: Device, longest: int) -> int:
    frozen = size.parameters * _FROZEN_BYTES[_precision(settings, device)] if settings.rank else 0
    trainable = settings.rank * size.widths or size.parameters
    kept = _KEPT_PER_VALUE * size.widths  # in float32, in which an adapter computes
    if settings.recompute:
        kept = kept / size.blocks + size.blocks * size.hidden
    activations = settings.micro_batch * longest * (4 * kept + _LOGIT_BYTES * size.vocabulary)
    return math.ceil((_PROCESS_BYTES + frozen + _TRAINABLE_BYTES * trainable + activations) / _USABLE)


def _efficient_micro_batch(batch: int, devices: Sequence[Device], lengths: Lengths) -> int:
    """It leaves one for every member, and for one that joins later."""
    tokens = _TOKENS["cpu" if all(device.kind == "cpu" for device in devices) else "gpu"]
    most = max(1, min(batch // (len(devices) + 1), int(tokens / lengths.mean)))
    return max(count for count in range(1, most + 1) if batch % count == 0)


def choose(wanted: Settings, size: Size, lengths: Lengths, machines: Sequence[Machine]) -> Settings:
    """A `micro_batch` of 0 in `wanted` is chosen. Elastic comes first, since its members may come and go."""
    devices = [device for machine in machines for device in machine.devices]
    largest = min(wanted.micro_batch, wanted.batch) or _efficient_micro_batch(wanted.batch, devices, lengths)
    sizes = [largest] if wanted.micro_batch else [count for count in range(largest, 0, -1) if wanted.batch % count == 0]
    # In the order of their cost in time: most devices that lack bfloat16 are several times slower with it.
    precisions = ["auto", "bfloat16"] if wanted.precision == "auto" else [wanted.precision]
    for precision in () if wanted.split else precisions:
        for recompute in (False, True):
            for micro_batch in sizes:
                settings = wanted._replace(precision=precision, recompute=recompute, micro_batch=micro_batch)
                if all(needed_bytes(size, settings, device, lengths.longest) <= device.memory for device in devices):
                    return settings
    # Split measures the memory itself, and names what is missing.
    return wanted._replace(split=True, micro_batch=sizes[-1])


def explain(settings: Settings, size: Size, lengths: Lengths, machines: Sequence[Machine]) -> str:
    devices = [device for machine in machines for device in machine.devices]
    smallest = min(devices, key=lambda device: device.memory)
    needed = needed_bytes(size, settings._replace(split=False), smallest, lengths.longest)
    precisions = " or ".join(sorted({_precision(settings, device) for device in devices}))
    parts = [f"LoRA of rank {settings.rank}" if settings.rank else "all weights", precisions,
             *["recomputed activations"] * settings.recompute,
             f"{counted(settings.steps, 'step')} of {settings.batch} samples", f"micro-batch {settings.micro_batch}"]
    return (f"{'Split' if settings.split else 'Elastic'} on {counted(len(devices), 'device')}: the whole model needs "
            f"about {size_text(needed)}, and the smallest has {size_text(smallest.memory)}\n  {', '.join(parts)}")
