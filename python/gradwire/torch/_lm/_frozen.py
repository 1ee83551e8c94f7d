# SPDX-License-Identifier: MIT
"""Modules whose frozen weights are stored in a smaller type or on the host, and are restored for each use.

DESIGN: the backward pass keeps the stored weight and restores it again. So streaming needs no schedule: a weight is
streamed if it lies on the host. Each copy to a device is a plain one into new memory, which nothing else overwrites.

A module gets its new `forward` through a subclass. A bound method would make a reference cycle, which keeps the weights
of a copy in memory.
"""
import contextlib
import functools
import math
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from .._internals import takes_chosen_experts
from ._mapped import is_mapped, release_pages
from ._products import add_product, linear, product
from ._quantized import dequantized_rows, fused_product, restore_nf4, suits_fused_product
from ._scaled import MXFP4, restore_mxfp4

# The values of a matrix that are restored at a time. A CPU is fastest if they stay in its cache. A GPU takes every
# matrix of a 70B model whole. Only an output layer that must change its type goes in parts.
CPU_PIECE_VALUES = 1 << 20
GPU_PIECE_VALUES = 1 << 28
HEAD_PIECE_VALUES = 1 << 25
EXPERT_PIECE_VALUES = 1 << 25
_FEW_TOKENS = 16  # leave most experts unused, as in generation


class BlockCopies:
    """Keeps the device's copies of one block's streamed weights, until a different block needs its own."""

    def __init__(self) -> None:
        self._is_on = False
        self._block = 0
        self._copies: dict[int, Tensor] = {}  # by the stored weight's memory, which its views share

    @contextlib.contextmanager
    def kept(self) -> Iterator[None]:
        """Outside this context, each use makes its own copy."""
        self._is_on = True
        try:
            yield
        finally:
            self._is_on, self._copies = False, {}

    def fetch(self, block: int, stored: Tensor, device: torch.device) -> Tensor:
        if not self._is_on or stored.device == device:
            return stored.to(device)
        if block != self._block:
            self._block, self._copies = block, {}
        key = id(stored.untyped_storage())
        if key not in self._copies:
            self._copies[key] = stored.to(device)
        return self._copies[key]


class Form(NamedTuple):
    """How to restore a stored weight."""

    shape: tuple[int, ...]  # for a matrix, (outputs, inputs)
    code: str  # "nf4", "fp4" or "mxfp4" if it has 4 bits, and otherwise ""
    piece_values: int
    fetch: Callable[[Tensor, torch.device], Tensor] = Tensor.to  # brings it to the device as it is


def piece_values_on(device: torch.device) -> int:
    return CPU_PIECE_VALUES if device.type == "cpu" else GPU_PIECE_VALUES


def is_transposed(module: nn.Module) -> bool:
    """Recognizes GPT-2's linear layer, whose weight is (inputs, outputs)."""
    return type(module).__name__ == "Conv1D" and type(module).__module__.startswith("transformers.")


def is_linear(module: nn.Module) -> bool:
    """Subclasses do not count, because they may compute something else."""
    return type(module) in (nn.Linear, with_forward(nn.Linear, _plain_linear)) or is_transposed(module)


def is_routed(owner: nn.Module, shape: tuple[int, ...]) -> bool:
    """Recognizes a weight that stacks the matrices of a mixture's routed experts."""
    kind = type(owner).__name__.lower()
    return len(shape) == 3 and min(shape) > 1 and ("expert" in kind or "moe" in kind)


def is_scaled_table(module: nn.Module) -> bool:
    """Recognizes embeddings such as Gemma's, which multiply their rows by a constant."""
    return type(module).__name__.endswith("ScaledWordEmbedding") and hasattr(module, "embed_scale")


def compute_dtype(x: Tensor) -> torch.dtype:
    kind = x.device.type
    return torch.get_autocast_dtype(kind) if torch.is_autocast_enabled(kind) else x.dtype


def _converted_rows(weight: Tensor, dtype: torch.dtype, piece_values: int) -> Iterator[Tensor]:
    pieces = weight.split(max(1, piece_values // weight.shape[1]))
    if not weight.is_cpu or weight.dtype == dtype:
        return (piece.to(dtype) for piece in pieces)
    scratch = torch.empty_like(pieces[0], dtype=dtype)  # new memory for each piece would cost page faults
    return (scratch[:len(piece)].copy_(piece) for piece in pieces)


def _restored_rows(stored: Tensor, form: Form, like: Tensor) -> Iterator[Tensor]:
    """Yields the matrix in pieces of rows, with the type and device of `like`. Each is valid until the next."""
    weight = form.fetch(stored, like.device)
    if form.code:
        pieces = dequantized_rows(weight, form.shape, form.code, like.dtype, form.piece_values)
    else:
        pieces = _converted_rows(weight, like.dtype, form.piece_values)
    for piece in pieces:
        yield piece
        release_pages(weight)


class Matrix(NamedTuple):
    """A frozen weight as it is stored. Its products have the type of their argument, and keep no restored weight."""

    stored: Tensor
    form: Form | None  # None for a plain weight on the device

    @staticmethod
    def of(layer: Any) -> "Matrix":
        form = getattr(layer, "weight_form", None)
        has_4_bits = form is not None and bool(form.code)
        return Matrix(layer.weight.T if is_transposed(layer) and not has_4_bits else layer.weight, form)

    def is_ready_for(self, x: Tensor) -> bool:
        return self.stored.dtype == x.dtype and self.stored.device == x.device and not is_mapped(self.stored)

    def _pieces(self, like: Tensor) -> Iterable[Tensor]:
        if self.form is None or self.is_ready_for(like):
            return [self.stored.to(like.dtype)]
        return _restored_rows(self.stored, self.form, like)

    def _fused(self, x: Tensor) -> Tensor | None:
        form = self.form
        if form is None or not form.code or not suits_fused_product(x, form.shape):
            return None
        return fused_product(x, form.fetch(self.stored, x.device), form.shape, form.code)

    def forward(self, x: Tensor) -> Tensor:
        """Takes (tokens, inputs), and returns (tokens, outputs)."""
        if (fused := self._fused(x)) is not None:
            return fused
        parts = [product(x, rows) for rows in self._pieces(x)]
        return parts[0] if len(parts) == 1 else torch.cat(parts, -1)

    def add_forward(self, x: Tensor, outputs: Tensor) -> None:
        """Adds the result of `forward` to `outputs`."""
        if (fused := self._fused(x)) is not None:
            outputs += fused
            return
        first = 0
        for rows in self._pieces(x):
            add_product(outputs[:, first:first + len(rows)], x, rows)
            first += len(rows)

    def backward(self, gradient: Tensor, total: Tensor | None = None) -> Tensor:
        """Takes (tokens, outputs), and returns (tokens, inputs). That includes `total`, which it may overwrite."""
        first = 0
        for rows in self._pieces(gradient):
            part = gradient[:, first:first + len(rows)]
            first += len(rows)
            if total is None:
                total = product(part, rows.T)
            elif rows.dtype == torch.float32 or len(rows) == gradient.shape[1]:
                add_product(total, part, rows.T)
            else:  # a sum in 16 bits would round after every piece
                total = total.float().add_(part @ rows)
        assert total is not None
        return total.to(gradient.dtype)


class _Product(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, x: Tensor, matrix: Matrix) -> Tensor:
        context.matrix = matrix
        return matrix.forward(x)

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor, None]:
        gradient = gradients[0]
        total = context.matrix.backward(gradient.reshape(-1, gradient.shape[-1]))
        return total.view(*gradient.shape[:-1], total.shape[-1]), None


def _linear(module: Any, x: Tensor) -> Tensor:
    x, matrix = x.to(compute_dtype(x)), Matrix.of(module)
    if matrix.is_ready_for(x):
        return linear(x, matrix.stored, module.bias)
    outputs = _Product.apply(x, matrix)
    return outputs if module.bias is None else outputs + module.bias.to(outputs.dtype)


def _plain_linear(module: Any, x: Tensor) -> Tensor:
    return linear(x, module.weight, module.bias)


def _lookup(module: Any, indices: Tensor) -> Tensor:
    """Only the rows travel to the device."""
    rows = nn.Embedding.forward(module, indices.to(module.weight.device)).to(indices.device).float()
    release_pages(module.weight)
    return rows * module.embed_scale if is_scaled_table(module) else rows


def _empty_stack(form: Form, hidden: Tensor) -> Tensor:
    """Has its values in the order of the stored ones."""
    experts, rows, columns = form.shape
    flat = hidden.new_empty(experts * rows * columns, dtype=compute_dtype(hidden))
    return flat.view(experts, columns, rows).mT if form.code == MXFP4 else flat.view(form.shape)


def _restore_experts(stored: Tensor, form: Form, stack: Tensor, experts: slice) -> None:
    first = experts.start * math.prod(form.shape[1:])
    if form.code == MXFP4:
        restore_mxfp4(stored, first, stack[experts].mT)
    elif form.code:
        restore_nf4(stored, first, stack[experts])
    else:
        stack[experts].copy_(stored[experts])


def _restore_chosen(stored: Tensor, form: Form, stack: Tensor, _module: nn.Module, arguments: tuple[Any, ...]) -> None:
    """Runs before the experts' module. The matrices that it will not read stay unset."""
    chosen = set(range(len(stack)))
    if len(arguments) > 1:
        chosen &= set(arguments[1].flatten().tolist())
    for expert in chosen:
        _restore_experts(stored, form, stack, slice(expert, expert + 1))
    release_pages(stored)


def _restored(stored: Tensor, form: Form, hidden: Tensor) -> Tensor:
    weight, dtype = form.fetch(stored, hidden.device), compute_dtype(hidden)
    if form.code and len(form.shape) == 3:
        restored = _empty_stack(form, hidden)
        step = max(1, min(form.piece_values, EXPERT_PIECE_VALUES) // math.prod(form.shape[1:]))
        for first in range(0, len(restored), step):
            _restore_experts(weight, form, restored, slice(first, first + step))
    elif form.code:
        restored = torch.cat(list(dequantized_rows(weight, form.shape, form.code, dtype, form.piece_values)))
    else:
        restored = weight.to(dtype, copy=is_mapped(weight))
    release_pages(weight)
    return restored


def _block(module: Any, *arguments: Any, **options: Any) -> Any:
    hidden = arguments[0] if arguments else options["hidden_states"]
    is_generating = not torch.is_grad_enabled() and math.prod(hidden.shape[:-1]) <= _FEW_TOKENS
    with contextlib.ExitStack() as undo:
        for name, form in module.weight_forms.items():
            path, _, attribute = name.rpartition(".")
            owner = module.get_submodule(path)
            stored = getattr(owner, attribute)
            is_ready = stored.dtype == compute_dtype(hidden) and stored.device == hidden.device
            if is_generating and takes_chosen_experts(owner) and not is_ready:
                restored = _empty_stack(form, hidden)
                with_adapter = module.get_submodule(path.replace(".base_layer", ""))
                restore = functools.partial(_restore_chosen, stored, form, restored)
                undo.enter_context(with_adapter.register_forward_pre_hook(restore))
            else:
                restored = _restored(stored, form, hidden)
            undo.callback(setattr, owner, attribute, stored)
            setattr(owner, attribute, nn.Parameter(restored, requires_grad=False))
        return module.__class__.__base__.forward(module, *arguments, **options)


@functools.cache
def with_forward(kind: type, forward: Callable[..., Any]) -> type:
    return type(kind.__name__, (kind,), {"forward": forward, "__module__": kind.__module__})


def restore_on_use(module: Any, form: Form) -> None:
    """Prepares a linear layer or an embedding for a weight in that form, on any device."""
    if not hasattr(module, "weight_form"):
        module.__class__ = with_forward(module.__class__, _lookup if isinstance(module, nn.Embedding) else _linear)
    module.weight_form = form


def use_fastest_library(module: Any) -> None:
    """Is for PyTorch's own linear layer, frozen or not."""
    module.__class__ = with_forward(nn.Linear, _plain_linear)


def restore_within(block: Any, name: str, form: Form) -> None:
    """Restores a weight whole while its block runs. That is for those that the model's own code reads, as of experts.

    Unless the block is recomputed, the backward pass keeps the restored weight.
    """
    if not hasattr(block, "weight_forms"):
        block.__class__, block.weight_forms = with_forward(block.__class__, _block), {}
    block.weight_forms[name] = form
