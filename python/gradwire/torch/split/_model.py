# SPDX-License-Identifier: MIT
"""A model as a chain of layers. Tensors that this rank does not hold are on the meta device."""
import contextlib
import functools
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn
from torch.utils.checkpoint import checkpoint

from ...errors import InputError
from .._common._hashing import checksum
from .._common._safetensors import Spec, spec_of
from .._common._samples import has_batch_norm
from .._internals import map_tensors
from .._lm._arithmetic import Arithmetic
from .._lm._kernels import Kernels
from .._lm._rows import Arrangement
from .._lm._weights import Weights, replace_tensors
from ._copies import to_device
from ._losses import Criterion, Tally
from ._saving import Saver
from ._source import INDEX, WEIGHTS, Source
from ._whole_loss import Loss

_PYTORCH_LOSSES = ("torch.nn.functional", "torch.nn.modules.loss")  # modules


class Batch(NamedTuple):
    """A micro-batch."""

    inputs: Tensor
    targets: Tensor
    options: dict[str, Tensor]  # a language model's attention mask and positions
    row_positions: Tensor | None = None  # instead of those, for a row of several samples


def unpack_pair(batch: Any) -> Batch:
    if not isinstance(batch, list | tuple) or len(batch) != 2 or not all(map(torch.is_tensor, batch)):
        raise InputError(f"a micro-batch is a {type(batch).__name__}; expected two tensors, inputs and targets")
    return Batch(batch[0], batch[1], {})


def moved(value: Any, device: torch.device) -> Any:
    """From the CPU. A tensor that occurs several times in `value` is copied once."""
    if device.type == "cpu":
        return value
    return map_tensors(functools.cache(lambda tensor: to_device(tensor, device)), value)


def tensors_of(module: nn.Module) -> list[Tensor]:
    return [*module.parameters(), *module.buffers()]


def _own_buffers(module: nn.Module) -> list[tuple[str, Tensor]]:
    return list(module.named_buffers(recurse=False, remove_duplicate=False))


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
    arrangement: Arrangement | None = None  # if it has one, a step is divided by its tokens instead of its samples
    kernels: Kernels | None = None
    loss: Loss | None = None  # of an nn.Sequential
    own_loss: Loss | None = None  # the same if the script has written it, so that it may depend on the batch in any way

    def __init__(self, weights: Weights, layers: dict[str, nn.Module], source: Source | None,
                 arithmetic: Arithmetic | None = None) -> None:
        self.weights, self.module, self.source = weights, weights.module, source
        self.arithmetic = arithmetic or Arithmetic()
        self.labels, self.layers = list(layers), list(layers.values())
        names = {id(tensor): name for name, tensor in weights.tensors().items()}
        self._names = [[names[id(tensor)] for tensor in tensors_of(layer) if id(tensor) in names]
                       for layer in self.layers]

    def use_source(self, source: Source | None) -> None:
        self.source = source
        self.weights.catalog = source.catalog if source else None

    def tensors(self, layers: Iterable[int] | None = None) -> dict[str, Tensor]:
        """Parameters and persistent buffers, each under its first name."""
        indices = range(len(self.layers)) if layers is None else layers
        return {name: self.weights.tensor(name) for index in indices for name in self._names[index]}

    def names(self, layer: int) -> list[str]:
        return self._names[layer]

    def has_batch_norm(self) -> bool:
        """One that uses the statistics of its micro-batch."""
        return any(has_batch_norm(part) and (part.training or not part.track_running_stats)
                   for part in self.module.modules() if hasattr(part, "track_running_stats"))

    def _described_spec(self, name: str) -> Spec:
        return spec_of(self.weights.tensor(name))

    def describe(self) -> list[str]:
        tensors = self.tensors()
        shapes = checksum([[name, self._described_spec(name), own.requires_grad] for name, own in tensors.items()])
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

    def keep_only(self, names: Iterable[str]) -> None:
        kept = set(names)
        self.weights.put({name: tensor.to("meta") for name, tensor in self.tensors().items() if name not in kept})

    def _affected(self, directory: Path) -> list[Path]:
        """The files that `save` would replace, or that would no longer be loaded as they are."""
        return [directory / WEIGHTS, directory / INDEX]

    def check_save(self, directory: Path) -> None:
        for path in self._affected(directory):
            if self.source and self.source.holds(path):
                raise InputError(f"saving in {directory} would change the base model, to which {path} belongs; choose "
                                 "a different directory")

    def save(self, saver: Saver, directory: Path) -> None:
        saver.write(directory / WEIGHTS, self.weights.aliases)


class _WithLoss(nn.Module):
    def __init__(self, layer: nn.Module, loss: Loss, *, is_own: bool) -> None:
        super().__init__()
        self.layer, self.loss, self._criterion = layer, loss, Criterion(loss, is_own=is_own)

    def forward(self, x: Any, targets: Tensor, tally: Tally | None) -> Any:
        outputs = self.layer(x)
        if targets.shape == (0,):  # A profile without targets shows the outputs.
            return outputs
        if self.loss is nn.functional.cross_entropy and outputs.shape[1:2] == (1,):
            raise InputError("the model has one output, so its cross-entropy is always 0; pass another loss")
        return self._criterion.weighted(outputs, targets, tally)


def sequential(module: nn.Module, loss: Loss, source: Source | None, device: torch.device) -> Model:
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
    is_own = getattr(loss, "__module__", None) not in _PYTORCH_LOSSES
    layers[last] = _WithLoss(layers[last], loss, is_own=is_own)
    model = Model(Weights(module, source.catalog if source else None, device), layers, source)
    model.loss, model.own_loss = loss, loss if is_own else None
    return model
