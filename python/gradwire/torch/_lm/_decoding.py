# SPDX-License-Identifier: MIT
"""A model's cache for a batch of sequences that are all at the same position.

Such a batch has no padding and needs no mask, so sliding windows and recurrent layers see what they would see alone.
"""

import copy
from collections.abc import Sequence
from typing import Any, NamedTuple, Self

import torch
from torch import Tensor

from ._forward import Forward

_TOLERANCES = {torch.float32: 1e-3, torch.float16: 1e-2, torch.bfloat16: 6e-2}  # of a hidden state's norm
PROBE_TOKENS = 11


class Decoder:
    """A pass that fails leaves the cache half updated, so the decoder must then be discarded."""

    def __init__(self, forward: Forward, device: torch.device, *, keeps_cache: bool = True) -> None:
        self._forward, self._device = forward, device
        self._cache: dict[str, Any] | None = {} if keeps_cache else None
        self.cached_len = 0  # of each sequence. It stays 0 without a cache, so that each pass starts anew

    def advance(self, sequences: Sequence[list[int]], length: int) -> Tensor:
        """Computes the first `length` tokens of each sequence, and returns (sequences, width) for the last of them."""
        inputs = torch.tensor([tokens[self.cached_len : length] for tokens in sequences])
        hidden = self._forward.body(inputs.to(self._device), self._cache)
        self.cached_len = length if self._cache else 0
        return hidden[:, -1]

    def select(self, indices: list[int]) -> None:
        """Keeps these sequences. An index that is repeated copies its sequence."""
        for cache in (self._cache or {}).values():
            cache.reorder_cache(torch.tensor(indices).to(self._device))

    def copy(self) -> Self:
        other = copy.copy(self)
        other._cache = copy.deepcopy(self._cache)
        return other


class CacheSupport(NamedTuple):
    selects: bool = False  # sequences can leave a batch
    shares_prefix: bool = False  # one sequence can become a batch, which continues with several tokens in one pass


def probe_cache(forward: Forward, device: torch.device, dtype: torch.dtype, tokens: list[int]) -> CacheSupport:
    """Compares the model with itself without a cache, on `PROBE_TOKENS` different tokens.

    Depending on the version of transformers, recurrent layers keep state outside the cache, or silently start anew in
    a pass of several tokens.
    """
    prefix = tokens[:5]
    first, second = prefix + tokens[5:8], prefix + tokens[8:]

    def is_exact(*, shares_prefix: bool) -> bool:
        try:
            expected = forward.body(torch.tensor([second]).to(device))[0, -2:].float()
            decoder = Decoder(forward, device)
            if shares_prefix:
                decoder.advance([prefix], len(prefix))
                decoder = decoder.copy()
                decoder.select([0, 0])
            in_batch = decoder.advance([first, second], len(second) - 1)[1:]
            decoder.select([1])
            found = torch.cat([in_batch, decoder.advance([second], len(second))]).float()
        except Exception:  # noqa: BLE001  (a model's own cache may fail in any way)
            return False
        return bool((found - expected).norm() <= _TOLERANCES[dtype] * expected.norm())

    shares_prefix = is_exact(shares_prefix=True)
    return CacheSupport(shares_prefix or is_exact(shares_prefix=False), shares_prefix)
