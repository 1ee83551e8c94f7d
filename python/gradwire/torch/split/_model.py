# SPDX-License-Identifier: MIT
"""A model as a chain of layers. Tensors that this rank does not hold are on the meta device."""
import contextlib
import functools
import math
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn
from torch.utils.checkpoint import checkpoint

from ...errors import InputError
from .._common._hashing import checksum
from .._common._safetensors import DTYPES, spec_of
from .._common._samples import has_batch_norm
from .._internals import map_tensors
from ._losses import Loss, Tally, weighted_loss
from ._narrow import can_narrow, is_transposed, widen_on_use
from ._quantized import NF4, quantize, quantized_bytes, restore_on_use
from ._saving import Saver
from ._source import INDEX, WEIGHTS, Source


class Batch(NamedTuple):
    """A micro-batch."""

    inputs: Tensor
    targets: Tensor
    options: dict[str, Tensor]  # a language model's attention mask and positions


class Storage(NamedTuple):
    """Of frozen weights."""

    dtype: torch.dtype | str  # bfloat16, or NF4, which leaves embeddings and the output layer in bfloat16
    is_exact: bool = False  # whether it is only for the weights that the files hold in bfloat16


def unpack_pair(batch: Any) -> Batch:
    if not isinstance(batch, list | tuple) or len(batch) != 2 or not all(map(torch.is_tensor, batch)):
        raise InputError(f"a micro-batch is a {type(batch).__name__}; expected two tensors, inputs and targets")
    return Batch(batch[0], batch[1], {})


def moved(value: Any, device: torch.device) -> Any:
    """From the CPU. A tensor that occurs several times in `value` is copied once."""
    return value if device.type == "cpu" else map_tensors(functools.cache(lambda tensor: tensor.to(device)), value)


def tensors_of(module: nn.Module) -> list[Tensor]:
    return [*module.parameters(), *module.buffers()]


def _own_buffers(module: nn.Module) -> list[tuple[str, Tensor]]:
    return list(module.named_buffers(recurse=False, remove_duplicate=False))


def replace_tensors(module: nn.Module, by_id: dict[int, Tensor]) -> None:
    """A tensor that several modules share stays shared."""
    parameters: dict[int, nn.Parameter] = {}
    for part in module.modules():
        for name, old in list(part.named_parameters(recurse=False, remove_duplicate=False)):
            if id(old) in by_id:
                new = nn.Parameter(by_id[id(old)].detach(), old.requires_grad)
                setattr(part, name, parameters.setdefault(id(old), new))
        for name, buffer in _own_buffers(part):
            if id(buffer) in by_id:
                setattr(part, name, by_id[id(buffer)])


class _Recomputed(nn.Module):
    """Keeps only its input for the backward pass."""

    def __init__(self, layer: nn.Module) -> None:
        super().__init__()
        self.layer = layer

    @contextlib.contextmanager
    def _with_copied_buffers(self) -> Iterator[None]:
        """The second forward pass must not update a batch norm's statistics again."""
        saved = [(part, name, buffer) for part in self.modules() for name, buffer in _own_buffers(part)]
        replace_tensors(self, {id(buffer): buffer.clone() for buffer in self.buffers()})
        try:
            yield
        finally:
            for part, name, buffer in saved:
                setattr(part, name, buffer)

    def _call_on_copy(self, x: Any, context: tuple[Any, ...]) -> Any:
        """The layer may work in place."""
        return self.layer(map_tensors(Tensor.clone, x), *context)

    def forward(self, x: Any, *context: Any) -> Any:
        return checkpoint(self._call_on_copy, x, context, use_reentrant=False,
                          context_fn=lambda: (contextlib.nullcontext(), self._with_copied_buffers()))


class Model:
    """A layer takes its input and the `context`. The last takes the targets and a tally instead of that, and returns
    the micro-batch's part of the loss."""

    has_equal_layers = False  # whether layers that print alike also cost the same
    takes_tokens = False  # whether inputs are (samples, tokens), and activations (samples, tokens, width)

    def __init__(self, module: nn.Module, layers: dict[str, nn.Module], source: Source | None) -> None:
        self.module, self.source = module, source
        self.labels, self.layers = list(layers), list(layers.values())
        self._quantized: dict[str, tuple[Tensor, bool]] = {}  # as the files hold it, and whether transposed
        first_names: dict[int, str] = {}
        self.aliases = {name: first_names.setdefault(id(tensor), name) for name, tensor in self._state().items()}
        self._names = [[first_names[id(tensor)] for tensor in tensors_of(layer) if id(tensor) in first_names]
                       for layer in self.layers]
        self._stored_names = {name: self._find_stored(name, tensor) for name, tensor in self.tensors().items()
                              if tensor.is_meta}

    def _state(self) -> dict[str, Tensor]:
        return {name: value for name, value in self.module.state_dict(keep_vars=True).items()
                if isinstance(value, Tensor)}

    def tensors(self, layers: Iterable[int] | None = None) -> dict[str, Tensor]:
        """Parameters and persistent buffers, each under its first name."""
        state = self._state()
        return {name: state[name] for index in (range(len(self.layers)) if layers is None else layers)
                for name in self._names[index]}

    def names(self, layer: int) -> list[str]:
        return self._names[layer]

    def has_batch_norm(self) -> bool:
        """One that uses the statistics of its micro-batch."""
        return any(has_batch_norm(part) and (part.training or not part.track_running_stats)
                   for part in self.module.modules() if hasattr(part, "track_running_stats"))

    def _spellings(self, name: str) -> list[str]:
        """The names under which a file may hold a tensor."""
        return [name]

    def _stored_as(self, name: str) -> list[str]:
        """The files' names of a tensor: at most one for each module that shares it."""
        specs = self.source.catalog.specs if self.source else {}
        found = (next((spelling for spelling in self._spellings(alias) if spelling in specs), None)
                 for alias, first in self.aliases.items() if first == name)
        return list(filter(None, found))

    def _stored_parts(self, _name: str) -> list[str]:
        """For a tensor that the files lack under its own name: those that, one after the other, make it up."""
        return []

    def _find_stored(self, name: str, tensor: Tensor) -> list[str]:
        if not self.source:
            raise InputError(f"{name} is on the meta device; pass a safetensors file as `weights`")
        specs = self.source.catalog.specs
        parts = self._stored_as(name)[:1] or self._stored_parts(name) or self._spellings(name)[:1]
        if lacking := [part for part in parts if part not in specs]:
            raise InputError(f"the model's files lack the tensor {lacking[0]}")
        shapes = [specs[part].shape for part in parts]
        if len(parts) == 1 and shapes[0] != list(tensor.shape):
            raise InputError(f"{parts[0]} has the shape {shapes[0]} in the model's files; "
                             f"expected {list(tensor.shape)}")
        if sum(map(math.prod, shapes)) != tensor.numel() or len({tuple(shape[1:]) for shape in shapes}) > 1:
            raise InputError(f"{parts[0]} to {parts[-1]} in the model's files do not make up a tensor of the shape "
                             f"{list(tensor.shape)}")
        return parts

    def conflict(self) -> list[str]:
        """All ranks call it. The names of a tensor that the model shares, but the files hold with different values."""
        for names in map(self._stored_as, self._stored_names):
            if self.source and not self.source.catalog.are_equal(names):
                return names
        return []

    def unused(self) -> list[str]:
        """The files' tensors that the model has no place for."""
        used = {stored for name, parts in self._stored_names.items() for stored in parts + self._stored_as(name)}
        return sorted(set(self.source.catalog.specs) - used) if self.source else []

    def describe(self) -> list[str]:
        tensors = self.tensors()
        shapes = checksum([[name, spec_of(tensor), tensor.requires_grad] for name, tensor in tensors.items()])
        frozen = [tensor for tensor in self.module.parameters() if not tensor.requires_grad]
        return [self.source.fingerprint if self.source else f"frozen parameters: hash {checksum(frozen):08x}",
                f"tensors: {len(tensors)} in {len(self.layers)} layers, shapes and types {shapes:08x}"]

    def unpack(self, batch: Any) -> Batch:
        """Of a collated micro-batch."""
        return unpack_pair(batch)

    def context(self, _batch: Batch, _device: torch.device) -> tuple[Any, ...]:
        return ()

    def can_recompute(self, index: int) -> bool:
        """A layer without parts keeps little more than its input anyway."""
        layer = self.layers[index]
        return index < len(self.layers) - 1 and not isinstance(layer, _Recomputed) and bool(list(layer.children()))

    def recompute(self) -> None:
        self.layers[:] = [_Recomputed(layer) if self.can_recompute(index) else layer
                          for index, layer in enumerate(self.layers)]

    def _called_modules(self) -> Iterable[nn.Module]:
        """Those whose weights nothing else reads."""
        return self.module.children()

    def _can_quantize(self, _part: nn.Module) -> bool:
        return False

    def _stored_dtype(self, name: str) -> torch.dtype | None:
        """None if it is in no file, or in parts of different types."""
        specs = self.source.catalog.specs if self.source else {}
        dtypes = {DTYPES[specs[part].dtype] for part in self._stored_names.get(name, ())}
        return dtypes.pop() if len(dtypes) == 1 else None

    def _narrowable(self, storage: Storage) -> dict[Any, str]:
        """Modules, with the names of their weights."""
        eligible = set(filter(can_narrow, self._called_modules()))
        excluded = {id(tensor) for part in self.module.modules() if part not in eligible
                    for tensor in part.parameters(recurse=False)}
        names = {id(tensor): name for name, tensor in self.tensors().items() if id(tensor) not in excluded
                 and (not storage.is_exact or self._stored_dtype(name) == torch.bfloat16)}
        return {part: names[id(part.weight)] for part in eligible if id(part.weight) in names}

    def sizes_in(self, storage: Storage) -> dict[int, int]:
        """The bytes of the weights that would become smaller, by their `id`."""
        if storage.dtype != NF4:
            return {id(part.weight): part.weight.nbytes // 2 for part in self._narrowable(storage)}
        parts: list[Any] = list(filter(self._can_quantize, self._called_modules()))
        return self.sizes_in(Storage(torch.bfloat16)) | {id(part.weight): quantized_bytes(part.weight.numel())
                                                         for part in parts}

    def narrow(self, storage: Storage) -> None:
        parts = self._narrowable(storage)
        if not parts and not storage.is_exact:
            raise InputError("frozen_dtype is set, but the model has no frozen linear layer or embedding; use LoRA")
        narrowed = {}
        for part, name in parts.items():
            weight = part.weight
            if storage.dtype == NF4 and self._can_quantize(part):
                self._quantized[name] = weight.to(self._stored_dtype(name) or weight.dtype), is_transposed(part)
                narrowed[id(weight)] = weight.new_empty(quantized_bytes(weight.numel()), dtype=torch.uint8)
                restore_on_use(part, tuple((weight.T if is_transposed(part) else weight).shape))
            else:
                narrowed[id(weight)] = weight.to(torch.bfloat16)
                widen_on_use(part)
        replace_tensors(self.module, narrowed)

    def loading_bytes(self, layer: int) -> int:
        """Of the largest weight that exists for a moment, before it is quantized."""
        return max((self._quantized[name][0].nbytes for name in self._names[layer] if name in self._quantized),
                   default=0)

    def keep_only(self, names: Iterable[str]) -> None:
        kept = set(names)
        replace_tensors(self.module, {id(tensor): tensor.to("meta") for name, tensor in self.tensors().items()
                                      if name not in kept})

    def _read(self, source: Source, wanted: dict[str, Tensor], device: torch.device) -> dict[str, Tensor]:
        values, places = {}, dict[str, Tensor]()
        for name, like in wanted.items():
            if len(parts := self._stored_names[name]) > 1:
                values[name] = torch.empty_like(like, device=device)
                sizes = [math.prod(source.catalog.specs[part].shape) for part in parts]
                places.update(zip(parts, values[name].view(-1).split(sizes), strict=True))
        read = source.catalog.read({part: (like.dtype, device) for name, like in wanted.items()
                                    for part in self._stored_names[name]}, places)
        return {name: read[self._stored_names[name][0]] for name in wanted} | values

    def unquantized(self, layers: list[int]) -> list[str]:
        """The weights in 4 bits that are not loaded yet."""
        return [name for name, own in self.tensors(layers).items() if own.is_meta and name in self._quantized]

    def read_quantized(self, names: list[str], device: torch.device) -> dict[str, Tensor]:
        """All ranks call it equally often, each with few weights or none, because they first exist as stored."""
        assert self.source
        read = self._read(self.source, {name: self._quantized[name][0] for name in names}, torch.device("cpu"))
        return {name: quantize(own.T if self._quantized[name][1] else own, device) for name, own in read.items()}

    def load(self, layers: list[int], device: torch.device, resumed: dict[str, Tensor]) -> None:
        """All ranks call it. `resumed` takes the place of the model's own values."""
        own = self.tensors(layers)
        values = dict(resumed)
        if self.source:
            wanted = {name: like for name, like in own.items() if like.is_meta and name not in values}
            values.update(self._read(self.source, wanted, device))
        replace_tensors(self.module, {id(own[name]): value for name, value in values.items()})
        held = nn.ModuleList(self.layers[index] for index in layers)  # Module.to would untie tensors on some devices
        replace_tensors(held, {id(tensor): tensor.detach().to(device) for tensor in tensors_of(held)})

    def _affected(self, directory: Path) -> list[Path]:
        """The files that `save` would replace, or that would no longer be loaded as they are."""
        return [directory / WEIGHTS, directory / INDEX]

    def check_save(self, directory: Path) -> None:
        for path in self._affected(directory):
            if self.source and self.source.holds(path):
                raise InputError(f"saving in {directory} would change the base model, to which {path} belongs; choose "
                                 "a different directory")

    def save(self, saver: Saver, directory: Path) -> None:
        saver.write(directory / WEIGHTS, self.aliases)


class _WithLoss(nn.Module):
    def __init__(self, layer: nn.Module, loss: Loss) -> None:
        super().__init__()
        self.layer, self.loss = layer, loss

    def forward(self, x: Any, targets: Tensor, tally: Tally | None) -> Tensor:
        outputs = self.layer(x)
        if self.loss is nn.functional.cross_entropy and outputs.shape[1:2] == (1,):
            raise InputError("the model has one output, so its cross-entropy is always 0; pass another loss")
        return weighted_loss(self.loss, outputs, targets, tally)


def sequential(module: nn.Module, loss: Loss, source: Source | None) -> Model:
    # named_children would list a module that is used twice only once.
    layers = {f"layer {name}": layer for name, layer in module.named_modules(remove_duplicate=False)
              if name and "." not in name}
    if type(module).forward is not nn.Sequential.forward or not layers:
        raise InputError(f"the model is a {type(module).__name__}; expected an nn.Sequential with layers, or the name "
                         "or directory of a Hugging Face model")
    persistent = module.state_dict(keep_vars=True)
    for name, tensor in module.named_buffers():
        if tensor.is_meta and name not in persistent:
            raise InputError(f"the buffer {name} is on the meta device but not in the state dict; create it on the CPU")
    if source:
        replace_tensors(module, {id(value): value.to("meta") for value in persistent.values()
                                 if torch.is_tensor(value)})
    last = list(layers)[-1]
    layers[last] = _WithLoss(layers[last], loss)
    return Model(module, layers, source)
