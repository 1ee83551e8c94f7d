# SPDX-License-Identifier: MIT
"""Adds an adapter to a copy of the base model's files, one tensor at a time, since the model may not fit in memory."""
import functools
import json
import math
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import torch
from peft import PeftModel
from peft.tuners.lora import LoraLayer
from torch import Tensor

from ...errors import InputError
from .._common._pieces import Deferred, tensor_pieces
from .._common._safetensors import DTYPES, Stored, contents, read_header, write_from_start
from ._adapter import as_if_loaded, published_name
from ._architecture import build, files_dtype, is_quantized, load_with_transformers
from ._files import CONFIG, INDEX, WEIGHTS, read_config, read_object
from ._frozen import CPU_PIECE_VALUES, is_transposed
from ._language import Checkpoint, LanguageModel
from ._opening import read_checkpoint
from ._quantized import dequantized_rows, repack, state_names


def _remove_weights(directory: Path) -> None:
    """Those of an earlier result could be loaded in place of the new ones."""
    for path in (directory / WEIGHTS, directory / INDEX, *directory.glob("model-*-of-*.safetensors")):
        path.unlink(missing_ok=True)


class _Merger:
    """Knows the tensors by their names in the files."""

    def __init__(self, checkpoint: Checkpoint) -> None:
        assert checkpoint.catalog
        self._catalog, self._dtype = checkpoint.catalog, files_dtype(checkpoint.config)
        base = build(checkpoint.config).requires_grad_(False)
        self.model = model = LanguageModel(base, checkpoint, None, torch.device("cpu"))
        self._quantized = {parts[0]: name for name, parts in model.stored_names.items() if model.stored_code(name)}
        self._transposed = {f"{name}.weight" for name, part in base.named_modules() if is_transposed(part)}
        self._scales = {state for name in self._quantized for state in state_names(name, self._catalog.specs)}
        self._changes: dict[str, tuple[Any, int]] = {}  # the adapter's layer, and the tensor's first value in its delta
        # The experts of a block share one delta.
        self._delta_of: Callable[[Any], Tensor] = functools.lru_cache(2)(
            lambda layer: layer.get_delta_weight("default").flatten())

    def add(self, adapted: Any) -> None:
        for path, layer in adapted.named_modules():
            if isinstance(layer, LoraLayer):
                name = published_name(f"{path}.{getattr(layer, 'parameter_name', 'weight')}")
                first = 0
                for part in self.model.stored_names[self.model.aliases[name]]:
                    self._changes[part] = layer, first
                    first += math.prod(self._catalog.specs[part].shape)

    def _base_values(self, name: str) -> Tensor:
        stored = self._catalog.read(dict.fromkeys([name, *state_names(name, self._catalog.specs)], (None, None)))
        if not (own_name := self._quantized.get(name)):
            return stored[name].float()
        shape, code = self.model.frozen[own_name].shape, self.model.stored_code(own_name)
        rows = dequantized_rows(repack(name, stored, shape), shape, code, torch.float32, CPU_PIECE_VALUES)
        matrix = torch.cat(list(rows))
        return matrix.T if own_name in self._transposed else matrix

    def _pieces(self, name: str, stored: Stored, dtype: torch.dtype) -> Iterator[Tensor]:
        if name not in self._changes and name not in self._quantized:
            return stored.pieces()
        values = self._base_values(name).flatten()
        if name in self._changes:
            layer, first = self._changes[name]
            values += self._delta_of(layer)[first:first + len(values)]
        return tensor_pieces(values, dtype)

    def tensors_of(self, path: Path) -> dict[str, Deferred]:
        """Returns what the result has in place of this file of the base."""
        tensors = {}
        for name, stored in read_header(path).items():
            dtype, shape = DTYPES[stored.spec.dtype], torch.Size(stored.spec.shape)
            if name in self._quantized:
                dtype, shape = self._dtype, self.model.tensor(self._quantized[name]).shape
            if name not in self._scales:
                pieces = functools.partial(self._pieces, name, stored, dtype)
                tensors[name] = Deferred(dtype, shape, tuple(range(len(shape))), pieces)
        return tensors


def _write_merged(merger: _Merger, files: dict[str, Path], out: Path) -> None:
    partials = {name: out / f"{name}.partial" for name in files}
    weight_map, total_size = {}, 0
    for name, path in files.items():
        if not name.endswith(".safetensors"):
            shutil.copyfile(path, partials[name])
            continue
        tensors = merger.tensors_of(path)
        with partials[name].open("wb") as file:
            write_from_start(file.fileno(), contents(tensors)[1])
        weight_map.update(dict.fromkeys(tensors, name))
        total_size += sum(tensor.nbytes for tensor in tensors.values())
    if is_quantized(merger.model.config):
        config = {key: value for key, value in read_object(files[CONFIG]).items() if key != "quantization_config"}
        partials[CONFIG].write_text(json.dumps(config, indent=2) + "\n")
        if INDEX in files:
            index = {"metadata": {"total_size": total_size}, "weight_map": weight_map}
            partials[INDEX].write_text(json.dumps(index, indent=2) + "\n")
    for name, partial in partials.items():
        partial.replace(out / name)


@torch.no_grad()
def merge(files: dict[str, Path], adapter: Path, out: Path) -> None:
    """The result has the base model's names, types and files. Weights in 4 bits are restored to the config's type."""
    directory = files[CONFIG].parent
    config = read_config(str(directory))
    out.mkdir(parents=True, exist_ok=True)
    _remove_weights(out)
    try:
        merger = _Merger(read_checkpoint(config, files))
    except InputError:  # for a few families, transformers transposes or cuts the stored tensors
        base = load_with_transformers(directory, config, dtype="auto", use_safetensors=True)
        PeftModel.from_pretrained(base, adapter, torch_device="cpu").merge_and_unload().save_pretrained(out)
        return
    with as_if_loaded(merger.model.base):
        merger.add(PeftModel.from_pretrained(merger.model.base, adapter, torch_device="cpu"))
        _write_merged(merger, files, out)
