# SPDX-License-Identifier: MIT
"""Finds the tensors that transformers renames or joins when it loads them, such as the weights of experts.

DESIGN: `save_pretrained` undoes those changes. It is given small tensors of consecutive numbers, and the file that it
writes shows where each number went.
"""
import contextlib
import io
import math
import tempfile
from pathlib import Path
from typing import Any

import torch

from .._common._safetensors import assemble, read_header
from ._files import WEIGHTS

_SIDE = 6  # can be cut into two or three


def stored_parts(base: Any) -> dict[str, list[str]]:
    """For each tensor that a published file holds under other names: those, in the order of its values.

    Those that transformers rearranges in a different way are left out. `base` has its weights on the meta device.
    Call it on rank 0, because transformers writes on no other.
    """
    probes, end = {}, 0
    for name, tensor in base.state_dict().items():
        shape = [len(tensor), _SIDE, _SIDE] if tensor.dim() == 3 else [_SIDE] * tensor.dim()  # keeps each expert
        probes[name] = torch.arange(end, end + math.prod(shape), dtype=torch.float64).view(shape)
        end += math.prod(shape)
    with tempfile.TemporaryDirectory() as directory, contextlib.redirect_stderr(io.StringIO()):  # a progress bar
        try:
            base.save_pretrained(directory, state_dict=dict(probes))
        except (RuntimeError, ValueError):  # a conversion that needs the real shapes
            return {}
        written = {name: assemble(stored.pieces(), stored.spec).flatten().long().tolist()
                   for name, stored in read_header(Path(directory, WEIGHTS)).items()}
    runs = {values[0]: (name, len(values)) for name, values in written.items()
            if values and values == list(range(values[0], values[0] + len(values)))}
    parts = {}
    for name, probe in probes.items():
        position, names = int(probe.min()), []
        end = position + probe.numel()
        while position < end and position in runs:
            names.append(runs[position][0])
            position += runs[position][1]
        if position == end and names != [name]:
            parts[name] = names
    return parts
