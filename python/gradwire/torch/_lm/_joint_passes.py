# SPDX-License-Identifier: MIT
"""Takes several passes through each block before the next, so that they share one copy of its streamed weights.

DESIGN: the model's own forward pass runs twice with its blocks skipped: to record their arguments, and to finish from
the last one's result. Autograd takes the newest operation first, so one backward pass also goes block by block.

That is exact only if the model merely hands each block's result to the next. A skipped block therefore returns tensors
on the meta device, and any other use of those shows.
"""

from collections.abc import Callable
from typing import Any

from torch import Tensor, nn

from ... import _devices
from .._internals import map_tensors, tensors_in, version_of
from ._forward import wrapped


class NotAChainError(Exception):
    """The model computes with a block's result outside the next block."""


def _hidden_of(result: Any) -> Tensor:
    return result if isinstance(result, Tensor) else result[0]


def _is_same(first: Tensor, second: Tensor) -> bool:
    """A slice of all tokens, as Gemma 4 takes it, is a different object."""
    has_same_layout = first.shape == second.shape and first.stride() == second.stride()
    return has_same_layout and first.untyped_storage() is second.untyped_storage()


class SteppedPass:
    """A forward pass that advances by one block at a time."""

    def __init__(self, blocks: list[nn.Module], body: Callable[[], Tensor]) -> None:
        """Runs the first block. `body` is the whole forward pass."""
        self._blocks, self._body = blocks, body
        self._calls: list[tuple[tuple[Any, ...], dict[str, Any]]] = []  # without the hidden state
        self._skipped: Any = None  # what a skipped block returns
        try:
            with wrapped(blocks, self._record):
                output = body()
        except Exception as error:
            if self._skipped is None or _devices.is_out_of_memory(error):
                raise
            raise NotAChainError from error
        if len(self._calls) != len(blocks) or output.is_meta or version_of(_hidden_of(self._skipped)):
            raise NotAChainError

    def _record(self, forward: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        hidden = arguments[0] if arguments else options.pop("hidden_states")
        call = arguments[1:], options
        if not self._calls:
            result = forward(hidden, *arguments[1:], **options)
            self.hidden = _hidden_of(result)
            self._skipped = map_tensors(lambda tensor: tensor.new_empty(tensor.shape, device="meta"), result)
        elif not _is_same(hidden, _hidden_of(self._skipped)) or any(tensor.is_meta for tensor in tensors_in(call)):
            raise NotAChainError
        self._calls.append(call)
        is_last = len(self._calls) == len(self._blocks)
        return self._as_result(self.hidden.detach()) if is_last else self._skipped

    def _as_result(self, hidden: Tensor) -> Any:
        copy = hidden.clone()  # The model may change it in place.
        return copy if isinstance(self._skipped, Tensor) else (copy, *self._skipped[1:])

    def run_block(self, index: int) -> None:
        arguments, options = self._calls[index]
        self.hidden = _hidden_of(self._blocks[index](self.hidden, *arguments, **options))

    def finish(self, hidden: Tensor) -> Tensor:
        """Returns what `body` makes of this result of the last block."""
        with (
            wrapped(self._blocks[:-1], lambda *_, **__: self._skipped),
            wrapped(self._blocks[-1:], lambda *_, **__: self._as_result(hidden)),
        ):
            return self._body()
