# SPDX-License-Identifier: MIT
"""Attends within all spans of a row in one call, since a GPU would wait for the host between many short ones.

DESIGN: the spans are padded to one size, and become the samples of a batch. With a mask, a GPU's fused kernel needs as
many heads of keys as of queries. Repeating the keys would multiply their memory, so the queries that share a head of
keys are laid one after the other instead, as if the span were so many times longer.
"""

import math
from collections.abc import Callable
from typing import Any, NamedTuple

import torch
from torch import Tensor

_MASK_ALIGNMENT = 16  # of a mask's lines, without which a GPU pads a copy in every layer
_KEYS_MAX = 1024  # of a span. Longer ones keep a GPU busy by themselves, and their masks are large.
_PADDED_MAX = 1.5  # times the spans' own queries or keys, which the plan's term for repeated heads covers

Cut = tuple[int, int, list[int]]  # a span's start and end in its row, and the indices of its opening


def aligned(keys: int) -> int:
    return math.ceil(keys / _MASK_ALIGNMENT) * _MASK_ALIGNMENT


def suits_batch(cuts: list[Cut]) -> bool:
    queries = [stop - start for start, stop, _ in cuts]
    keys = [len(opening) + stop - start for start, stop, opening in cuts]
    is_even = all(len(cuts) * max(counts) <= _PADDED_MAX * sum(counts) for counts in (queries, keys))
    return len(cuts) > 1 and is_even and max(keys) <= _KEYS_MAX


class _Layout(NamedTuple):
    """Indexes vectors, each of which is one head of one token."""

    sources: Tensor  # for each vector of the batch, that of the row. Padding repeats a span's last token
    places: Tensor  # for each vector of the row, that of the batch
    padding: Tensor  # the other vectors of the batch
    mask: Tensor  # (spans, 1, queries * group, keys)


class _Reordered(torch.autograd.Function):
    """Autograd's own gradient would add atomically into zeros, because it cannot know that no vector counts twice."""

    @staticmethod
    def forward(context: Any, vectors: Tensor, indices: Tensor, inverse: Tensor, unused: Tensor | None) -> Tensor:
        context.indices = inverse, unused
        return vectors.index_select(0, indices)

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor, None, None, None]:
        inverse, unused = context.indices
        gradient = gradients[0].index_select(0, inverse)
        return gradient if unused is None else gradient.index_fill_(0, unused, 0), None, None, None


class SpanBatch:
    def __init__(
        self, cuts: list[Cut], sees: Callable[[Tensor, Tensor], Tensor], device: torch.device, dtype: torch.dtype
    ) -> None:
        """`sees` takes the indices of queries and of keys in the row, and broadcasts them."""
        starts, stops = torch.tensor([cut[:2] for cut in cuts]).T[..., None]  # each (spans, 1)
        tokens = starts + torch.arange(int((stops - starts).max()))  # (spans, queries)
        self._is_own, self._queries = tokens < stops, tokens.minimum(stops - 1)

        seen = [[*opening, *range(start, stop)] for start, stop, opening in cuts]
        line_len = aligned(max(map(len, seen)))
        # Padding repeats different keys, because additions to the gradient of one would wait for each other.
        keys = torch.tensor([(own * math.ceil(line_len / len(own)))[:line_len] for own in seen]).to(device)
        is_key = torch.arange(line_len) < torch.tensor(list(map(len, seen)))[:, None]
        self._keys = keys.flatten()
        self._is_seen = sees(self._queries.to(device)[:, :, None], keys[:, None]) & is_key.to(device)[:, None]
        self._dtype = dtype
        self._layouts: dict[tuple[int, int], _Layout] = {}

    def _layout(self, heads: int, key_heads: int) -> _Layout:
        """The batch's vectors have the order (spans, queries, group, key heads)."""
        if (heads, key_heads) not in self._layouts:
            group, device = heads // key_heads, self._keys.device
            by_group = torch.arange(heads).view(key_heads, group).T.flatten()
            sources = (self._queries[:, :, None] * heads + by_group).flatten()
            is_own = self._is_own.flatten().repeat_interleave(heads)
            own, padding = is_own.nonzero()[:, 0], (~is_own).nonzero()[:, 0]
            places = torch.empty_like(own).index_copy_(0, sources[own], own)
            spans, queries, keys = self._is_seen.shape
            mask = torch.full((spans, queries, group, keys), -math.inf, dtype=self._dtype, device=device)
            mask.masked_fill_(self._is_seen[:, :, None], 0)
            self._layouts[heads, key_heads] = _Layout(
                sources.to(device), places.to(device), padding.to(device), mask.view(spans, 1, -1, keys)
            )
        return self._layouts[heads, key_heads]

    def attend(self, attend: Callable[..., Any], query: Tensor, key: Tensor, value: Tensor) -> Tensor:
        """Takes (1, heads, tokens, width), and returns (1, tokens, heads, width). So does `attend`, with a mask."""
        (_, heads, tokens, width), key_heads, spans = query.shape, key.shape[1], len(self._queries)
        layout = self._layout(heads, key_heads)
        # The queries that pad have no gradient, since their outputs are dropped.
        queries = _Reordered.apply(query.transpose(1, 2).reshape(-1, width), layout.sources, layout.places, None)
        keys, values = (states.transpose(1, 2).squeeze(0).index_select(0, self._keys) for states in (key, value))
        by_span = (each.view(spans, -1, key_heads, each.shape[-1]).transpose(1, 2) for each in (queries, keys, values))
        outputs = attend(*by_span, layout.mask)[0].flatten(0, 2)
        in_row: Tensor = _Reordered.apply(outputs, layout.places, layout.sources, layout.padding)
        return in_row.view(1, tokens, heads, -1)
