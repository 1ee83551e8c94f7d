# SPDX-License-Identifier: MIT
"""Writes a trained model in the layout of its base's files, one tensor at a time, since it may not fit in memory."""
import functools
import json
import math
import shutil
import tempfile
from collections.abc import Callable, Container, Iterator
from pathlib import Path
from typing import Any

import torch
from peft import LoraConfig
from peft.tuners.lora import LoraLayer
from torch import Tensor

from ...errors import InputError
from .._common._console import log
from .._common._pieces import Deferred, tensor_pieces
from .._common._safetensors import DTYPES, Stored, contents, read_header, write_from_start
from ._adapter import add_adapter, as_if_loaded, load_adapter, published_name, short_name
from ._architecture import files_dtype, is_quantized, load_with_transformers
from ._files import ADAPTER_WEIGHTS, CONFIG, INDEX, WEIGHTS, ModelFiles, read_config, read_object
from ._frozen import CPU_PIECE_VALUES, is_transposed
from ._language import LanguageModel
from ._opening import open_checkpoint, read_checkpoint
from ._quantized import dequantized_rows, repack, state_names

_TensorsOf = Callable[[Path], dict[str, Deferred]]  # returns what the result has in place of a file of the base
_Sources = dict[str, tuple[list[Stored], int]]  # for a tensor of the base: trained ones, and its first value in them


def _open(config: Any, files: dict[str, Path]) -> LanguageModel:
    return open_checkpoint(read_checkpoint(config, files), None, torch.device("cpu"), is_frozen=True)


def _stored_in(files: dict[str, Path]) -> dict[str, Stored]:
    return {name: stored for file, path in files.items() if file.endswith(".safetensors")
            for name, stored in read_header(path).items()}


def _places(model: LanguageModel, name: str) -> dict[str, int]:
    """Returns the files' tensors that hold a tensor of the model, each with the position of its first value."""
    assert model.catalog
    places, first = dict.fromkeys(model.stored_as(name), 0), 0  # a file may repeat a tied tensor
    for part in model.stored_names[name]:
        places[part] = first
        first += math.prod(model.catalog.specs[part].shape)
    return places


class _Merger:
    """Knows the tensors by their names in the files."""

    def __init__(self, model: LanguageModel) -> None:
        assert model.catalog
        self._catalog, self._dtype = model.catalog, files_dtype(model.config)
        self.model, base = model, model.base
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
                for part, first in _places(self.model, self.model.aliases[name]).items():
                    self._changes[part] = layer, first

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
        tensors = {}
        for name, stored in read_header(path).items():
            dtype, shape = DTYPES[stored.spec.dtype], torch.Size(stored.spec.shape)
            if name in self._quantized:
                dtype, shape = self._dtype, self.model.tensor(self._quantized[name]).shape
            if name not in self._scales:
                pieces = functools.partial(self._pieces, name, stored, dtype)
                tensors[name] = Deferred(dtype, shape, tuple(range(len(shape))), pieces)
        return tensors


def _sources_by_model(config: Any, files: dict[str, Path], trained_files: dict[str, Path]) -> _Sources:
    base, stored = _open(config, files), _stored_in(trained_files)
    trained = _open(config, trained_files)
    sources = {}
    for name in base.stored_names:
        parts = [stored[part] for part in trained.stored_names[trained.aliases[name]]]
        sources.update({place: (parts, first) for place, first in _places(base, name).items()})
    return sources


def _sources_by_name(files: dict[str, Path], trained_files: dict[str, Path]) -> _Sources:
    """Is for tensors that transformers converts as it loads them, and converts back as it saves them."""
    places = {(short_name(name), *stored.spec.shape): name for name, stored in _stored_in(files).items()}
    sources = {}
    for name, stored in _stored_in(trained_files).items():
        if not (place := places.get((short_name(name), *stored.spec.shape))):
            log(f"warning: the model is saved in the layout of transformers, since its base has no place for {name}")
            return {}
        sources[place] = [stored], 0
    return sources


def _trained_pieces(parts: list[Stored], first: int, like: Stored) -> Iterator[Tensor]:
    """Yields as many values as `like` has, in its type, from position `first` of the joined parts."""
    end = first + math.prod(like.spec.shape)
    for part in parts:
        dtype, count = DTYPES[part.spec.dtype], math.prod(part.spec.shape)
        start, stop = max(first, 0), min(end, count)
        if start < stop:
            section = Stored(part.spec._replace(shape=[stop - start]), part.path, part.offset + start * dtype.itemsize)
            yield from (piece.view(dtype).to(DTYPES[like.spec.dtype]).view(torch.uint8) for piece in section.pieces())
        first, end = first - count, end - count


def _replaced_tensors(sources: _Sources, path: Path, *, keeps_float32: bool) -> dict[str, Deferred]:
    tensors = {}
    for name, stored in read_header(path).items():
        parts, first = sources.get(name, ([stored], 0))
        dtype = (parts[0] if keeps_float32 else stored).spec.dtype
        like = Stored(stored.spec._replace(dtype=dtype), stored.path, stored.offset)
        pieces, shape = functools.partial(_trained_pieces, parts, first, like), torch.Size(stored.spec.shape)
        tensors[name] = Deferred(DTYPES[dtype], shape, tuple(range(len(shape))), pieces)
    return tensors


def _in_float32(config: dict[str, Any]) -> dict[str, Any]:
    """Otherwise transformers would round the weights as it loads them."""
    parts = {key: _in_float32(value) for key, value in config.items() if isinstance(value, dict)}
    return config | parts | {key: "float32" for key in ("dtype", "torch_dtype") if key in config}


def _write_partials(tensors_of: _TensorsOf, files: dict[str, Path], out: Path, *, keeps_float32: bool = False) -> None:
    partials = {name: out / f"{name}.partial" for name in files}
    weight_map, total_size = {}, 0
    for name, path in files.items():
        if not name.endswith(".safetensors"):
            shutil.copyfile(path, partials[name])
            continue
        tensors = tensors_of(path)
        with partials[name].open("wb") as file:
            write_from_start(file.fileno(), contents(tensors)[1])
        weight_map.update(dict.fromkeys(tensors, name))
        total_size += sum(tensor.nbytes for tensor in tensors.values())
    if keeps_float32 or read_object(files[CONFIG]).get("quantization_config"):
        config = {key: value for key, value in read_object(files[CONFIG]).items() if key != "quantization_config"}
        if keeps_float32:
            config = _in_float32(config) | {"dtype": "float32"}
        partials[CONFIG].write_text(json.dumps(config, indent=2) + "\n")
        if INDEX in files:
            index = {"metadata": {"total_size": total_size}, "weight_map": weight_map}
            partials[INDEX].write_text(json.dumps(index, indent=2) + "\n")


def _remove_weights(directory: Path, kept: Container[str] = ()) -> None:
    """Those of an earlier result could be loaded in place of the new ones."""
    for path in (directory / WEIGHTS, directory / INDEX, *directory.glob("model*-of-*.safetensors")):
        if path.name not in kept:
            path.unlink(missing_ok=True)


def _rename_partials(files: dict[str, Path], out: Path) -> None:
    """It can be repeated after an interruption."""
    _remove_weights(out, kept=files)
    for name in files:
        if (partial := out / f"{name}.partial").exists():
            partial.replace(out / name)


def restore_layout(files: dict[str, Path], out: Path, marker: Path, *, keeps_float32: bool = False) -> None:
    """Gives the model in `out` the config, names, types and shards of its base, and the tensors that it lacks.

    It can be repeated after an interruption: it creates `marker` before it replaces the first trained file.
    """
    if not marker.exists():
        trained_files = ModelFiles(str(out)).find_weights()
        try:
            sources = _sources_by_model(read_config(str(files[CONFIG].parent)), files, trained_files)
        except InputError:
            sources = _sources_by_name(files, trained_files)
        if not sources:
            return
        tensors_of = functools.partial(_replaced_tensors, sources, keeps_float32=keeps_float32)
        _write_partials(tensors_of, files, out, keeps_float32=keeps_float32)
        marker.touch()
    _rename_partials(files, out)


def _with_adapter(base: Any, adapter: Path) -> Any:
    lora = LoraConfig.from_pretrained(str(adapter))
    lora.inference_mode, lora.init_lora_weights = False, True
    lora.base_model_name_or_path = lora.megatron_config = None  # with the latter, PEFT would import a module
    adapted = add_adapter(base, lora, 0)
    ends = base.get_input_embeddings(), base.get_output_embeddings()
    if any(isinstance(part, LoraLayer) for part in ends) and ends[0].weight is ends[1].weight:
        raise InputError(f"{adapter} adapts the embedding or the output layer, which share their weights in the base "
                         "model, so it cannot be merged")
    load_adapter(adapted, adapter / ADAPTER_WEIGHTS)
    return adapted


def _merge_in_memory(config: Any, files: dict[str, Path], adapter: Path, out: Path) -> None:
    base = load_with_transformers(files[CONFIG].parent, config, dtype="auto", use_safetensors=True)
    merged = _with_adapter(base, adapter).merge_and_unload()
    _remove_weights(out)
    merged.save_pretrained(out)
    with tempfile.TemporaryDirectory() as scratch:
        restore_layout(files, out, Path(scratch, "marker"))


@torch.no_grad()
def merge(files: dict[str, Path], adapter: Path, out: Path) -> None:
    """The result has the base model's names, types and files. Weights in 4 bits are restored to the config's type."""
    config = read_config(str(files[CONFIG].parent))
    out.mkdir(parents=True, exist_ok=True)
    try:
        merger = _Merger(_open(config, files))
    except InputError:  # for a few families, transformers transposes or cuts the stored tensors
        if is_quantized(config):
            raise
        _merge_in_memory(config, files, adapter, out)
        return
    with as_if_loaded(merger.model.base):
        merger.add(_with_adapter(merger.model.base, adapter))
        _remove_weights(out)
        _write_partials(merger.tensors_of, files, out)
    _rename_partials(files, out)
