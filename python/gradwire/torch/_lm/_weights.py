# SPDX-License-Identifier: MIT
"""A model's tensors: where its files have them, how they are stored, and loading them.

Those that are not loaded are on the meta device, in the type and shape in which they will be stored.
"""
import enum
import functools
import math
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._common._pieces import tensor_pieces
from .._common._safetensors import DTYPES, Spec, assemble
from ._catalog import Catalog, Wanted
from ._frozen import (
    CPU_PIECE_VALUES,
    HEAD_PIECE_VALUES,
    BlockCopies,
    Form,
    is_linear,
    is_transposed,
    piece_values_on,
    restore_on_use,
    restore_within,
)
from ._mapped import is_mapped, mapped_tensor
from ._packed import Packed
from ._quantized import (
    NF4,
    dequantized_rows,
    fills_blocks,
    join_quantized,
    quantize,
    quantized_bytes,
    repack,
    state_names,
    stored_code,
)
from ._scaled import MXFP4, mxfp4_bytes, mxfp4_names, pack_mxfp4

_CPU = torch.device("cpu")


class Storage(NamedTuple):
    """How frozen weights are stored."""

    dtype: torch.dtype  # of those that do not have 4 bits
    has_4_bits: bool = False  # for the linear layers, except the output layer
    is_exact: bool = False  # whether `dtype` is only for the weights that the files hold in it
    with_experts: bool = False  # whether `has_4_bits` includes routed experts
    keeps_mxfp4: bool = True  # for the experts that the files hold so


class Role(enum.Enum):
    LAYER = enum.auto()  # is multiplied once in a pass, so it can be streamed
    TABLE = enum.auto()  # is only looked up, which costs little on the host
    HEAD = enum.auto()  # is multiplied for each piece of the logits


class Frozen(NamedTuple):
    """A frozen weight that can be stored in a different type or place."""

    role: Role
    shape: tuple[int, ...]  # for a linear layer, (outputs, inputs)
    is_plain: bool  # whether only PyTorch's own linear layers and embeddings have it
    can_quantize: bool = False
    within: tuple[nn.Module, str] | None = None  # its block and its name there, if the model's own code reads it
    is_routed: bool = False  # whether it stacks the matrices of routed experts


def own_tensors(module: nn.Module) -> list[tuple[str, Tensor]]:
    return [*module.named_parameters(recurse=False, remove_duplicate=False),
            *module.named_buffers(recurse=False, remove_duplicate=False)]


def _like(old: Tensor, value: Tensor) -> Tensor:
    return nn.Parameter(value.detach(), old.requires_grad) if isinstance(old, nn.Parameter) else value


def replace_tensors(module: nn.Module, by_id: dict[int, Tensor]) -> None:
    """A tensor that several modules share stays shared."""
    places = [(part, name, old) for part in module.modules() for name, old in own_tensors(part) if id(old) in by_id]
    replacements = {id(old): _like(old, by_id[id(old)]) for _, _, old in places}
    for part, name, old in places:
        setattr(part, name, replacements[id(old)])


class Weights:
    """Knows each parameter and persistent buffer by its first name in the state dict."""

    def __init__(self, module: nn.Module, catalog: Catalog | None, device: torch.device) -> None:
        self.module, self.catalog, self.device = module, catalog, device
        self.scratch: Path | None = None  # the directory of streamed weights
        self.streamed: set[str] = set()
        self.transposed_stacks: set[str] = set()  # whose matrices the files hold transposed
        self.copies = BlockCopies()
        self._codes: dict[str, str] = {}  # of the weights in 4 bits
        first_names: dict[int, str] = {}
        state = {name: value for name, value in module.state_dict(keep_vars=True).items() if isinstance(value, Tensor)}
        self.aliases = {name: first_names.setdefault(id(tensor), name) for name, tensor in state.items()}
        self._all_names: dict[str, list[str]] = defaultdict(list)
        for alias, first in self.aliases.items():
            self._all_names[first].append(alias)
        self._places: dict[str, list[tuple[nn.Module, str]]] = defaultdict(list)
        for part in module.modules():
            for attribute, tensor in own_tensors(part):
                if id(tensor) in first_names:
                    self._places[first_names[id(tensor)]].append((part, attribute))
        self.stored_names = {name: self._find_stored(name, tensor) for name, tensor in self.tensors().items()
                             if tensor.is_meta}

    def tensor(self, name: str) -> Tensor:
        return getattr(*self._places[name][0])

    def tensors(self) -> dict[str, Tensor]:
        return {name: self.tensor(name) for name in self._places}

    def put(self, values: dict[str, Tensor]) -> None:
        for name, value in values.items():
            replacement = _like(self.tensor(name), value)
            for part, attribute in self._places[name]:
                setattr(part, attribute, replacement)

    def _owners(self, name: str) -> list[nn.Module]:
        return [part for part, _ in self._places[name]]

    # ---------- the files ----------

    def _specs(self) -> dict[str, Spec]:
        return self.catalog.specs if self.catalog else {}

    def _spellings(self, name: str) -> list[str]:
        """Returns the names under which a file may hold a tensor."""
        return [name]

    def _spelled(self, name: str) -> str | None:
        return next((spelling for spelling in self._spellings(name) if spelling in self._specs()), None)

    def stored_as(self, name: str) -> list[str]:
        """Returns the files' names of a tensor: at most one for each module that shares it."""
        return list(filter(None, map(self._spelled, self._all_names[name])))

    def _stored_parts(self, _name: str) -> list[str]:
        """For a tensor that the files lack under its own name, returns those that make it up, one after the other."""
        return []

    def _may_be_transposed(self, _name: str) -> bool:
        return False

    def _check_4_bits(self, name: str, parts: list[str]) -> None:
        """transformers 4 had linear layers for each expert and for the router, so bitsandbytes quantized those too."""
        if len(parts) == 1 and name in self.frozen and self.frozen[name].can_quantize:
            return
        tensor, specs = self.tensor(name), self._specs()
        is_inner_matrix = self.block_of(name) is not None and tensor.dim() >= 2 and not tensor.requires_grad
        if is_inner_matrix and tensor.numel() % (len(parts) * tensor.shape[-1]) == 0:
            shape = list(self.part_shape(name, len(parts)))
            plain = [part for part in parts if stored_code(part, specs) != NF4]
            if fills_blocks(math.prod(shape)) and all(specs[part].shape == shape for part in plain):
                return
        raise InputError(f"the model's files hold {parts[0]} in 4 bits; that is supported only for frozen linear "
                         "layers other than the output layer, and in NF4 for experts and routers whose matrices have "
                         "a multiple of 64 values. Use the 16-bit model")

    def part_shape(self, name: str, count: int) -> tuple[int, int]:
        """Returns (outputs, inputs) for each of so many equal parts of a weight."""
        *outputs, inputs = self.frozen[name].shape if name in self.frozen else self.tensor(name).shape
        return math.prod(outputs) // count, inputs

    def _find_stored(self, name: str, tensor: Tensor) -> list[str]:
        if not self.catalog:
            raise InputError(f"{name} is on the meta device; pass a safetensors file as `weights`")
        specs = self.catalog.specs
        parts = self.stored_as(name)[:1] or self._stored_parts(name) or self._spellings(name)[:1]
        if lacking := [part for part in parts if part not in specs]:
            raise InputError(f"the model's files lack the tensor {lacking[0]}")
        if any(stored_code(part, specs) for part in parts):
            self._check_4_bits(name, parts)
            return parts
        shapes = [specs[part].shape for part in parts]
        if len(parts) == 1 and shapes[0] != list(tensor.shape):
            if self._may_be_transposed(name) and shapes[0] == list(tensor.mT.shape):
                self.transposed_stacks.add(name)
                return parts
            raise InputError(f"{parts[0]} has the shape {shapes[0]} in the model's files; "
                             f"expected {list(tensor.shape)}")
        if sum(map(math.prod, shapes)) != tensor.numel() or len({tuple(shape[1:]) for shape in shapes}) > 1:
            raise InputError(f"{parts[0]} to {parts[-1]} in the model's files do not make up a tensor of the shape "
                             f"{list(tensor.shape)}")
        return parts

    def stored_dtype(self, name: str) -> torch.dtype | None:
        """Returns None if the tensor is in no file, or in parts of different types."""
        dtypes = {DTYPES[self._specs()[part].dtype] for part in self.stored_names.get(name, ())}
        return dtypes.pop() if len(dtypes) == 1 else None

    def stored_code(self, name: str) -> str:
        codes = (stored_code(part, self._specs()) for part in self.stored_names.get(name, ()))
        return next(filter(None, codes), "")

    def is_mxfp4(self, name: str) -> bool:
        """Takes the name of a frozen weight."""
        parts = self.stored_names.get(name, [])
        return self.frozen[name].is_routed and len(parts) == 1 and bool(mxfp4_names(parts[0], self._specs()))

    def conflict(self) -> list[str]:
        """Returns the names of a tensor that the model shares, but the files hold with different values."""
        for names in map(self.stored_as, self.stored_names):
            if self.catalog and not self.catalog.are_equal(names):
                return names
        return []

    def unused(self) -> list[str]:
        """Returns the files' tensors that the model has no place for."""
        used = {stored for name, parts in self.stored_names.items() for stored in parts + self.stored_as(name)}
        used |= {state for stored in used for state in state_names(stored, self._specs())}
        used |= {part for stored in used for part in mxfp4_names(stored, self._specs())}
        return sorted(set(self._specs()) - used)

    # ---------- storage ----------

    def _matrix_shape(self, name: str) -> tuple[int, ...]:
        shape = tuple(self.tensor(name).shape)
        return shape[::-1] if is_transposed(self._owners(name)[0]) else shape

    def _classify(self, name: str) -> Frozen | None:
        """In a module of the user's, only the direct children are known to be called and not read."""
        children = set(self.module.children())
        if all(part in children and (is_linear(part) or type(part) is nn.Embedding) for part in self._owners(name)):
            return Frozen(Role.LAYER, self._matrix_shape(name), is_plain=True)
        return None

    @functools.cached_property
    def frozen(self) -> dict[str, Frozen]:
        candidates = [name for name, tensor in self.tensors().items() if isinstance(tensor, nn.Parameter)
                      and not tensor.requires_grad and tensor.dtype == torch.float32 and tensor.dim() >= 2]
        return {name: frozen for name in candidates if (frozen := self._classify(name))}

    def gets_4_bits(self, name: str, *, with_experts: bool = False) -> bool:
        """Returns whether it has the 4 bits of bitsandbytes in a storage with `has_4_bits`."""
        frozen = self.frozen[name]
        if frozen.is_routed:
            is_wanted = with_experts or bool(self.stored_code(name))
            return is_wanted and fills_blocks(math.prod(frozen.shape[1:])) and not self.is_mxfp4(name)
        return frozen.can_quantize

    def _has_separable_parts(self, name: str) -> bool:
        """Returns whether the files' parts of a weight can be quantized one by one."""
        sizes = [math.prod(self._specs()[part].shape) for part in self.stored_names[name]]
        return len(sizes) == 1 or (self.frozen[name].is_routed and all(map(fills_blocks, sizes)))

    def packable(self, *, with_experts: bool) -> dict[str, bool]:
        """Returns the files' matrices that a run in 4 bits reads only to quantize, and whether each is transposed."""
        uses = Counter(part for parts in self.stored_names.values() for part in parts)
        found: dict[str, bool] = {}
        for name, parts in self.stored_names.items():
            stands_alone = all(uses[part] == 1 for part in parts) and len(self.stored_as(name)) <= 1
            gets_4_bits = name in self.frozen and self.gets_4_bits(name, with_experts=with_experts)
            if stands_alone and gets_4_bits and self._has_separable_parts(name) and not self.stored_code(name):
                found |= dict.fromkeys(parts, is_transposed(self._owners(name)[0]) or name in self.transposed_stacks)
        return found

    def block_of(self, _name: str) -> nn.Module | None:
        return None

    def _may_round(self, _name: str) -> bool:
        return True

    def narrowed(self, storage: Storage) -> dict[str, Tensor]:
        """Returns the weights that would become smaller, as they would be, on the meta device."""
        smaller = {}
        for name, frozen in self.frozen.items():
            now = self.tensor(name)
            may_round = self._may_round(name) and not storage.is_exact
            if name in self._codes:
                continue
            if storage.keeps_mxfp4 and self.is_mxfp4(name):
                smaller[name] = torch.empty(mxfp4_bytes(math.prod(frozen.shape)), dtype=torch.uint8, device="meta")
            elif storage.has_4_bits and self.gets_4_bits(name, with_experts=storage.with_experts):
                smaller[name] = torch.empty(quantized_bytes(math.prod(frozen.shape)), dtype=torch.uint8, device="meta")
            elif storage.dtype.itemsize < now.itemsize and (may_round or self.stored_dtype(name) == storage.dtype):
                smaller[name] = torch.empty(now.shape, dtype=storage.dtype, device="meta")
        return smaller

    def _restore_on_use(self, name: str) -> None:
        frozen = self.frozen[name]
        piece_values = piece_values_on(self.device)
        if frozen.role == Role.HEAD:
            piece_values = min(piece_values, HEAD_PIECE_VALUES)
        form = Form(frozen.shape, self._codes.get(name, ""), piece_values)
        if (block := self.block_of(name)) is not None:
            form = form._replace(fetch=functools.partial(self.copies.fetch, id(block)))
        if frozen.within:
            restore_within(*frozen.within, form)
            return
        for part in self._owners(name):
            restore_on_use(part, form)

    def narrow(self, storage: Storage) -> None:
        """A weight that is loaded already, and is in the files, must be read again afterwards."""
        for name, like in self.narrowed(storage).items():
            if like.dtype == torch.uint8:
                self._codes[name] = MXFP4 if self.is_mxfp4(name) else self.stored_code(name) or NF4
            self._restore_on_use(name)
            self.put({name: like if name in self.stored_names else self.tensor(name).to(like.dtype)})

    def stream(self, names: Iterable[str]) -> None:
        """Keeps these frozen weights in mapped files from now on."""
        for name in names:
            self.streamed.add(name)
            self._restore_on_use(name)
            if not (tensor := self.tensor(name)).is_meta and not is_mapped(tensor):
                self.put({name: mapped_tensor(tensor_pieces(tensor), tensor, self.scratch)})

    def stop_streaming(self, names: set[str]) -> None:
        """They must be read again afterwards."""
        self.put({name: self.tensor(name).to("meta") for name in names})
        self.streamed -= names

    def first_bytes(self, names: Iterable[str], nbytes: float) -> list[str]:
        """Returns the first of these tensors that add up to at least `nbytes`."""
        chosen = []
        for name in names:
            if nbytes <= 0:
                break
            chosen.append(name)
            nbytes -= self.tensor(name).nbytes
        return chosen

    # ---------- loading ----------

    def _is_rearranged(self, name: str) -> bool:
        """Returns whether loading does more than copy its values in their order."""
        return name in self._codes or name in self.transposed_stacks or bool(self.stored_code(name))

    def is_converted_on_host(self, name: str) -> bool:
        """Such a tensor may exist whole in the host's memory for a moment, so read only one at a time."""
        return self._is_rearranged(name) or name in self.streamed

    def loading_bytes(self, name: str) -> int:
        """Returns the size of a weight before it is quantized, and 0 for other tensors."""
        if name not in self._codes:
            return 0
        return math.prod(self.frozen[name].shape) * (self.stored_dtype(name) or torch.float32).itemsize

    def _copy_to_mapping(self, name: str) -> Tensor | None:
        """Goes from file to file if it can, because an embedding may have gigabytes."""
        assert self.catalog
        local, like, parts = self.catalog.local, self.tensor(name), self.stored_names[name]
        if name not in self.streamed or self._is_rearranged(name) or not all(part in local for part in parts):
            return None
        pieces = (piece.view(DTYPES[self._specs()[part].dtype]).to(like.dtype).view(torch.uint8)
                  for part in parts for piece in local[part].pieces())
        return mapped_tensor(pieces, like, self.scratch)

    def _quantized_part(self, part: str) -> Tensor:
        assert self.catalog
        stored = self.catalog.local[part]
        if isinstance(stored, Packed):
            return stored.quantized()
        return quantize(assemble(stored.pieces(), self._specs()[part]), self.device)

    def _from_local_parts(self, name: str) -> Tensor | None:
        """Returns a weight that this machine has received in 4 bits, or whose experts it can quantize one by one."""
        assert self.catalog
        parts, local = self.stored_names[name], self.catalog.local
        if self._codes.get(name) != NF4 or self.stored_code(name) or not all(part in local for part in parts):
            return None
        if len(parts) > 1 and self._has_separable_parts(name):
            return join_quantized(map(self._quantized_part, parts), math.prod(self.frozen[name].shape))
        return self._quantized_part(parts[0]) if len(parts) == 1 and isinstance(local[parts[0]], Packed) else None

    def _read_stored(self, names: list[str]) -> dict[str, Tensor]:
        """Returns the tensors by their names in the files. One that is joined has the name of its first part."""
        assert self.catalog
        wanted: Wanted = {}
        places: dict[str, Tensor] = {}
        joined = {}
        for name in names:
            like, parts = self.tensor(name), self.stored_names[name]
            device = _CPU if self.is_converted_on_host(name) else self.device
            dtype = None if name in self._codes else like.dtype
            if self._codes.get(name) == MXFP4:
                wanted.update(dict.fromkeys(mxfp4_names(parts[0], self._specs()), (dtype, device)))
                continue
            if self.stored_code(name):
                states = [state for part in parts for state in state_names(part, self._specs())]
                wanted.update(dict.fromkeys(parts + states, (None, device)))
                continue
            wanted.update(dict.fromkeys(parts, (dtype, device)))
            if len(parts) > 1:
                shape = self.frozen[name].shape if name in self._codes else like.shape
                joined[parts[0]] = whole = torch.empty(shape, dtype=dtype or torch.float32, device=device)
                sizes = [math.prod(self._specs()[part].shape) for part in parts]
                places.update(zip(parts, whole.view(-1).split(sizes), strict=True))
        return self.catalog.read(wanted, places) | joined

    def _repacked_part(self, name: str, part: str, stored: dict[str, Tensor]) -> Tensor:
        """A stack has one form, so an expert that the files keep in 16 bits among others in 4 is rounded too."""
        if not stored_code(part, stored):
            return quantize(stored[part], _CPU)
        return repack(part, stored, self.part_shape(name, len(self.stored_names[name])))

    def restored_part(self, name: str, part: str, stored: dict[str, Tensor]) -> Tensor:
        """Returns a part of a weight that the files hold in 4 bits, as (outputs, inputs) in float32."""
        packed, shape = self._repacked_part(name, part, stored), self.part_shape(name, len(self.stored_names[name]))
        return torch.cat(list(dequantized_rows(packed, shape, self.stored_code(name), torch.float32, CPU_PIECE_VALUES)))

    def _from_4_bits(self, name: str, stored: dict[str, Tensor]) -> Tensor:
        parts, like = self.stored_names[name], self.tensor(name)
        if name not in self._codes:
            return torch.cat([self.restored_part(name, part, stored) for part in parts]).view(like.shape).to(like.dtype)
        packed = (self._repacked_part(name, part, stored) for part in parts)
        return next(packed) if len(parts) == 1 else join_quantized(packed, math.prod(self.frozen[name].shape))

    def _converted(self, name: str, stored: dict[str, Tensor]) -> Tensor:
        first_part = self.stored_names[name][0]
        if self._codes.get(name) == MXFP4:
            return self._placed(name, pack_mxfp4(*(stored[part] for part in mxfp4_names(first_part, stored))))
        value = stored[first_part].mT.contiguous() if name in self.transposed_stacks else stored[first_part]
        if self.stored_code(name):
            value = self._from_4_bits(name, stored)
        elif name in self._codes:
            value = quantize(value.T if is_transposed(self._owners(name)[0]) else value, self.device)
        return self._placed(name, value)

    def _placed(self, name: str, value: Tensor) -> Tensor:
        if name in self.streamed:
            return mapped_tensor(tensor_pieces(value), value, self.scratch)
        return value.to(self.device)

    def load(self, names: list[str]) -> None:
        """Reads these tensors into their form and place, with exactly one call of the catalog."""
        values = {name: value for name in names if (value := self._copy_to_mapping(name)) is not None}
        values |= {name: self._placed(name, packed) for name in names
                   if (packed := self._from_local_parts(name)) is not None}
        rest = [name for name in names if name not in values]
        stored = self._read_stored(rest)
        self.put(values | {name: self._converted(name, stored) for name in rest})

    def move_to_device(self, part: nn.Module) -> None:
        """Moves what is not from the files, such as an adapter. Module.to would untie tensors on some devices."""
        staying = {id(self.tensor(name)) for name in self.streamed}
        tensors = [tensor for tensor in (*part.parameters(), *part.buffers()) if id(tensor) not in staying]
        replace_tensors(part, {id(tensor): tensor.detach().to(self.device) for tensor in tensors})
