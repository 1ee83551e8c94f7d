# SPDX-License-Identifier: MIT
"""DiLoCo's flat float32 vectors on the host, and the parameters that they stand for."""
import math
import zlib
from collections.abc import Callable, Iterable, Iterator

import numpy as np
import torch
from torch import Tensor

_PIECE = 1 << 18  # elements of a temporary copy


def _pieces(tensor: Tensor) -> Iterator[Tensor]:
    """Small views that cover the tensor in the order of flatten()."""
    if tensor.numel() <= _PIECE:
        yield tensor
    elif len(tensor) == 1:
        yield from _pieces(tensor[0])
    else:
        for rows in tensor.split(math.ceil(_PIECE / tensor[0].numel()) // 2 or 1):
            yield from _pieces(rows)


def zeros(count: int) -> Tensor:
    """Takes no memory until it is written, unlike torch.zeros."""
    return torch.from_numpy(np.zeros(count, np.float32))


def checksum(tensors: Iterable[Tensor]) -> int:
    total = 0
    for tensor in tensors:
        for piece in _pieces(tensor.detach()):
            total = zlib.crc32(piece.cpu().contiguous().view(-1).view(torch.uint8).numpy().data, total)
    return total


class OuterState:
    def __init__(self, has_residual: bool) -> None:
        self.parameters: list[Tensor] = []
        self.vectors = {name: zeros(0) for name in ("weights", "momentum", "residual")[:2 + has_residual]}

    def parts(self, vector: Tensor) -> tuple[Tensor, ...]:
        """One for each parameter."""
        return vector.split([parameter.numel() for parameter in self.parameters])

    def pieces(self, *vectors: Tensor) -> Iterator[tuple[Tensor, ...]]:
        """Each piece of the parameters, with its part of each vector in the same shape."""
        start = 0
        for parameter in self.parameters:
            for piece in _pieces(parameter.detach()):
                yield piece, *(vector[start:start + piece.numel()].view(piece.shape) for vector in vectors)
                start += piece.numel()

    def read_parameters(self, vector: Tensor) -> None:
        for piece, part in self.pieces(vector):
            part.copy_(piece)

    def write_parameters(self, vector: Tensor) -> None:
        for piece, part in self.pieces(vector):
            piece.copy_(part)

    def track(self, parameters: list[Tensor]) -> None:
        """Known parameters keep their state. New ones start from their present values."""
        known, self.parameters = self.parameters, parameters
        sizes = [parameter.numel() for parameter in known]
        for name in self.vectors:
            old = dict(zip(map(id, known), self.vectors[name].split(sizes), strict=True))
            self.vectors[name] = zeros(sum(parameter.numel() for parameter in parameters))
            for parameter, part in zip(parameters, self.parts(self.vectors[name]), strict=True):
                if id(parameter) in old:
                    part.copy_(old[id(parameter)])
                elif name == "weights":
                    part.view(parameter.shape).copy_(parameter.detach())

    def step(self, average: Callable[[Tensor], object], rate: float, momentum: float) -> None:
        """Ends a round. If `average` fails, the parameters return to the start of the round.

        The bits of a codec depend on the vector's length, so all deltas must be in one vector. To save a fourth
        copy they take the place of the weights, which meanwhile wait in the parameters if those can hold them.
        """
        vector, parked = self.vectors["weights"], []
        for piece, weights in self.pieces(vector):
            delta = piece.to("cpu", torch.float32) - weights
            piece.copy_(weights)
            parked.append(piece if piece.itemsize >= weights.itemsize else weights.clone())
            weights.copy_(delta)
        try:
            average(vector)
        except BaseException:
            self.vectors["weights"] = zeros(len(vector))  # an interrupted call still writes to the old one
            for (_, weights), start in zip(self.pieces(self.vectors["weights"]), parked, strict=True):
                weights.copy_(start)
            raise
        for (piece, delta, velocity), start in zip(self.pieces(vector, self.vectors["momentum"]), parked, strict=True):
            # No `alpha=`: only some CPUs fuse that multiply and add, and the ranks' bits would differ.
            velocity.mul_(momentum).add_(delta)
            piece.copy_(delta.add_(velocity * momentum).mul_(rate).add_(start.to("cpu", torch.float32)))
