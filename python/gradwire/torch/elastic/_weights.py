# SPDX-License-Identifier: MIT
"""The tensors that training changes: trainable parameters and buffers."""
from collections.abc import Sequence

import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from ...errors import InputError
from .._hashing import checksum
from .._internals import COMPILED_CHILD, copy_all
from ._buffers import find_buffers
from ._fingerprints import fingerprints
from ._layout import Layout, as_real


def plain_name(name: str) -> str:
    """The name of a tensor or module, whether or not parts of the model are compiled."""
    return ".".join(part for part in name.split(".") if part != COMPILED_CHILD)


def optimized_by(optimizers: Sequence[Optimizer]) -> list[Tensor]:
    return [parameter for optimizer in optimizers for group in optimizer.param_groups for parameter in group["params"]]


class Weights:
    layout: Layout  # set by `lay_out`

    def __init__(self, model: nn.Module, optimizers: Sequence[Optimizer]) -> None:
        if any(isinstance(module, nn.parallel.DistributedDataParallel) for module in model.modules()):
            raise InputError("the model is wrapped in DistributedDataParallel; give Elastic the plain model")
        if any(map(nn.parameter.is_lazy, [*model.parameters(), *model.buffers()])):
            raise InputError("the model has uninitialized lazy modules; run one forward pass before Elastic")
        self._optimizers = optimizers
        optimized = optimized_by(optimizers)
        self._optimized_count = len(optimized)
        self._idle = [parameter for parameter in optimized if not parameter.requires_grad]
        trainable = {id(parameter): parameter for parameter in optimized if parameter.requires_grad}
        if not trainable:
            raise InputError("none of the optimizer's parameters requires a gradient")
        own = {id(parameter): parameter for parameter in model.parameters()}
        self.parameters = list(trainable.values())
        self.frozen = [parameter for key, parameter in own.items() if key not in trainable]
        self.outside = [parameter for key, parameter in trainable.items() if key not in own]  # of the model
        self.buffers = find_buffers(model)
        self._names = {id(parameter): plain_name(name) for name, parameter in model.named_parameters()}
        for index, tensor in enumerate(self.outside):
            self._names[id(tensor)] = f"number {index + 1} outside the model"
        self._frozen_at_start = fingerprints(self.frozen)
        self.moved: list[Tensor] = []  # as `find_moved` last found them

    def lay_out(self, extra_counts: Sequence[int]) -> None:
        self.layout = Layout(self.parameters, [group.count for group in self.buffers], extra_counts)

    def name_of(self, parameter: Tensor) -> str | None:
        """None if it belongs to neither the model nor the optimizers."""
        return self._names.get(id(parameter))

    def names(self) -> list[str]:
        return [self._names[id(parameter)] for parameter in self.parameters]

    def find_moved(self) -> list[Tensor]:
        """The frozen parameters that no longer have their first values."""
        triples = zip(self.frozen, fingerprints(self.frozen), self._frozen_at_start, strict=True)
        self.moved = [parameter for parameter, now, first in triples if now != first]
        return self.moved

    def tensors(self) -> list[Tensor]:
        return [*self.parameters, *(tensor for group in self.buffers for tensor in group.tensors())]

    def check_unchanged(self) -> None:
        count = sum(len(group["params"]) for optimizer in self._optimizers for group in optimizer.param_groups)
        if count != self._optimized_count or any(parameter.requires_grad for parameter in self._idle):
            raise InputError("parameters were added or unfrozen inside the Elastic block; enter it with all of them "
                             "in the optimizer and trainable, and set requires_grad inside, or start a new block")

    def are_finite(self) -> bool:
        return all(bool(parameter.isfinite().all()) for parameter in self.parameters)

    def hash(self) -> int:
        return checksum(self.tensors()) << 1  # the library ignores the lowest bit

    @torch.no_grad()
    def write(self, address: int) -> None:
        with self.layout.write(address) as vector:
            copy_all(vector.parameters, as_real(self.parameters))
            for group, out in zip(self.buffers, vector.buffers, strict=True):
                group.write_values(out)

    @torch.no_grad()
    def read(self, address: int) -> None:
        vector = self.layout.read(address)
        copy_all(as_real(self.parameters), vector.parameters)
        for group, encoded in zip(self.buffers, vector.buffers, strict=True):
            group.set_values(encoded)

    @torch.no_grad()
    def copies(self, address: int) -> dict[int, Tensor]:
        """What `read` would store, by the id of each tensor."""
        vector, tensors = self.layout.at(address), self.tensors()
        values = list(vector.parameters)
        for group, encoded in zip(self.buffers, vector.buffers, strict=True):
            values += group.decoded(encoded)
        copies = [torch.empty_like(tensor, device="cpu") for tensor in tensors]
        copy_all(as_real(copies), values)
        return dict(zip(map(id, tensors), copies, strict=True))
