# SPDX-License-Identifier: MIT
"""The tensors that training changes: trainable parameters and buffers."""
from collections.abc import Sequence

from torch import Tensor, nn
from torch.optim import Optimizer

from ...errors import InputError
from .._common._hashing import checksum
from .._internals import COMPILED_CHILD
from ._buckets import WeightBuckets
from ._buffers import find_buffers
from ._fingerprints import are_finite, fingerprints, is_plain
from ._layout import Layout


def plain_name(name: str) -> str:
    """The name of a tensor or module, whether or not parts of the model are compiled."""
    return ".".join(part for part in name.split(".") if part != COMPILED_CHILD)


def optimized_by(optimizers: Sequence[Optimizer]) -> list[Tensor]:
    return [parameter for optimizer in optimizers for group in optimizer.param_groups for parameter in group["params"]]


class Weights:
    layout: Layout  # set by `lay_out`, as is the next
    buckets: WeightBuckets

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
        self.compared = self.frozen  # those that all members and a checkpoint must have alike
        self.outside = [parameter for key, parameter in trainable.items() if key not in own]  # of the model
        self.buffers = find_buffers(model)
        self.tables = [parameter for module in model.modules() if isinstance(module, (nn.Embedding, nn.EmbeddingBag))
                        for parameter in module.parameters()]
        self._names = {id(parameter): plain_name(name) for name, parameter in model.named_parameters()}
        for index, tensor in enumerate(self.outside):
            self._names[id(tensor)] = f"number {index + 1} outside the model"
        self._frozen_at_start = fingerprints(self.frozen)
        self.moved: list[Tensor] = []  # as `find_moved` last found them

    def _forward_order(self) -> list[int]:
        """Returns the parameters' indices in the order in which a forward pass probably uses them.

        The vector is sent from its end during the backward pass, so one late gradient there would hold back all others.
        The optimizer's order does not serve, since a group such as the biases spans all layers.
        """
        places = {key: place for place, key in enumerate(self._names)}
        places |= {id(table): -1 for table in self.tables}
        return sorted(range(len(self.parameters)), key=lambda index: places[id(self.parameters[index])])

    def lay_out(self, extras_count: int) -> None:
        buffers = [(group.count, group.device) for group in self.buffers]
        self.layout = Layout(self.parameters, buffers, extras_count, self.tables, self._forward_order())
        self.buckets = WeightBuckets(self.layout, self.layout.parameters, self.buffers)

    def leave_uncompared(self, tensors: Sequence[Tensor]) -> None:
        left_out = set(map(id, tensors))
        self.compared = [parameter for parameter in self.frozen if id(parameter) not in left_out]

    def has_new_parameters(self) -> bool:
        count = sum(len(group["params"]) for optimizer in self._optimizers for group in optimizer.param_groups)
        return count != self._optimized_count or any(parameter.requires_grad for parameter in self._idle)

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
        if self.has_new_parameters():
            raise InputError("parameters were added or unfrozen inside the Elastic block; enter it with all of them "
                             "in the optimizer and trainable, and set requires_grad inside, or start a new block")

    def are_finite(self) -> bool:
        return are_finite(self.parameters)

    def hash(self) -> int:
        tensors = self.tensors()
        others = [tensor for tensor in tensors if not is_plain(tensor)]
        return checksum([fingerprints(list(filter(is_plain, tensors))), others]) << 1  # the library ignores bit 0

    def read(self, address: int) -> None:
        """Takes all weights from a whole vector."""
        vector = self.layout.flat(address)
        for block in self.layout.blocks:
            self.buckets.set(block.first, block.within(vector))
