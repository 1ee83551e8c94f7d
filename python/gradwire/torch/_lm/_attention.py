# SPDX-License-Identifier: MIT
"""What "sdpa" means to transformers in this process: attention within rows, and linear memory on older GPUs.

DESIGN: one mask over a whole row would make attention quadratic in the row's length. So a row is cut into *spans* of
whole samples, and each span attends to its opening and itself in a call of its own. The model builds its masks as
always, and gets the spans in their place. Its own rule, such as a sliding window, is applied to the positions. A model
that reads its mask itself fails on the spans, so it cannot be wrong unnoticed. A GPU takes short spans of similar
sizes in one call; see _span_batch.py.
"""
import contextlib
import functools
import itertools
import math
import types
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, NamedTuple

import torch
from torch import Tensor
from torch.nn import functional

from ._recurrence import Layout, layout_of
from ._short_attention import attend_short, is_short
from ._span_batch import SpanBatch, aligned, suits_batch
from ._unfused_attention import attend_in_pieces, has_fused_attention

_CPU_SPAN_TOKENS, _GPU_SPAN_TOKENS = 64, 512  # up to which samples go into one span, since each call has a fixed cost


class _Span(NamedTuple):
    length: int
    opening: Tensor | None  # the indices of the earlier tokens of the row that it sees
    mask: Tensor | None  # (1, 1, length, keys and padding), which is added to the scores; None for causal attention


class _Spans(NamedTuple):
    spans: list[_Span]
    batch: SpanBatch | None = None  # in place of those

    def __getitem__(self, key: Any) -> Any:
        """Gemma 4 selects the lines of its masks for which logits are wanted, which here are all."""
        if isinstance(key, tuple) and all(part in (slice(None), slice(0, None)) for part in key):
            return self
        return tuple.__getitem__(self, key)


class Row:
    """Knows which tokens of a row see each other."""

    def __init__(self, positions: Tensor, device: torch.device, dtype: torch.dtype) -> None:
        """`positions` are on the host. Attention will run on `device`, in `dtype`."""
        self._positions, self._dtype = positions[0].tolist(), dtype
        self.is_used = False  # whether the model has asked for its spans
        length = len(self._positions)
        self._ends = [length] * length  # for each token, the first later one that does not see it
        openings: dict[int, list[int]] = {0: []}  # by the index at which a sample starts
        visible: list[int] = []
        for index, position in enumerate(self._positions):
            if position < len(visible):
                for hidden in visible[position:]:
                    self._ends[hidden] = index
                del visible[position:]
                openings[index] = visible.copy()
            visible.append(index)
        self._openings = openings
        self.has_several_samples = len(openings) > 1
        self._span_tokens = _CPU_SPAN_TOKENS if device.type == "cpu" else _GPU_SPAN_TOKENS
        self._layouts: dict[tuple[int, torch.device], Layout] = {}

    def _cuts(self, span_tokens: int) -> list[tuple[int, int, list[int]]]:
        """Returns the start, the end and the opening of each span."""
        openings, length = self._openings, len(self._positions)
        starts = [0]
        for start, stop in itertools.pairwise([*openings, length]):
            # A span copies the keys of its opening, so one with a long opening is long too.
            if start and stop - starts[-1] > max(span_tokens, len(openings[starts[-1]])):
                starts.append(start)
        return [(start, stop, openings[start]) for start, stop in itertools.pairwise([*starts, length])]

    def layout(self, reach: int, device: torch.device) -> Layout:
        if (reach, device) not in self._layouts:
            self._layouts[reach, device] = layout_of(self._positions, reach, device)
        return self._layouts[reach, device]

    @contextlib.contextmanager
    def entered(self, device: torch.device) -> Iterator[dict[str, Tensor]]:
        """Yields the arguments of the forward pass. The mask keeps transformers from separating the samples itself."""
        register_attention()
        positions = torch.tensor([self._positions]).to(device)
        self.pass_device = device
        token = _current_row.set(self)
        try:
            yield {"position_ids": positions, "attention_mask": torch.ones_like(positions)}
        finally:
            _current_row.reset(token)

    def spans(self, rule: Callable[..., Tensor], causal_len: float, device: torch.device, *, is_eager: bool) -> _Spans:
        """`rule` is a mask function of transformers. For fewer than `causal_len` tokens, it is merely causal."""
        positions, ends = torch.tensor([self._positions, self._ends]).to(device)
        self.is_used = True
        zero, spans = positions.new_zeros(1, 1), []

        def sees(queries: Tensor, keys: Tensor) -> Tensor:
            is_in_sample = (keys <= queries) & (queries < ends[keys])
            return is_in_sample & rule(zero, zero, positions[queries], positions[keys])

        # Eager attention keeps its scores, so its spans are short on any device.
        cuts = self._cuts(_CPU_SPAN_TOKENS if is_eager else self._span_tokens)
        if device.type != "cpu" and not is_eager and suits_batch(cuts):
            return _Spans([], SpanBatch(cuts, sees, device, self._dtype))
        for start, stop, opening in cuts:
            length = stop - start
            is_one_sample = not opening and self._positions[stop - 1] == length - 1
            if is_one_sample and length < causal_len and not is_eager:
                spans.append(_Span(length, None, None))
                continue
            keys = torch.tensor([*opening, *range(start, stop)]).to(device)
            line_len = aligned(len(keys))
            mask = torch.zeros(1, 1, length, line_len, dtype=self._dtype, device=device)
            mask[..., :len(keys)].masked_fill_(~sees(keys[len(opening):, None], keys[None]), -math.inf)
            spans.append(_Span(length, keys[:len(opening)] if opening else None, mask))
        return _Spans(spans)


_current_row: ContextVar[Row | None] = ContextVar("row", default=None)


def current_row() -> Row | None:
    return _current_row.get()


def _mask(plain: Callable[..., Any], *arguments: Any, is_eager: bool, **options: Any) -> Any:
    if not (row := _current_row.get()):
        return plain(*arguments, **options)
    if not row.has_several_samples:  # on fake tensors, transformers cannot see that its mask hides nothing
        return plain(*arguments, **{**options, "attention_mask": None})
    causal_len = (options.get("local_size") or math.inf) if options.get("allow_is_causal_skip") else 0
    return row.spans(options["mask_function"], causal_len, options["attention_mask"].device, is_eager=is_eager)


def _without_groups(module: Any) -> Any:
    """Stands for the attention module once there are as many keys as queries, so that transformers repeats none."""
    return types.SimpleNamespace(is_causal=getattr(module, "is_causal", True), training=module.training)


def _with_repeated_heads(plain: Callable[..., Any], module: Any, query: Tensor, key: Tensor, value: Tensor,
                         *arguments: Any, **options: Any) -> Any:
    """Of a GPU's fused kernels, only flash attention is sure to take keys with fewer heads than the queries.

    Without it, as on a T4 or in float32, all scores would exist at once. With repeated heads, a fused kernel can run.
    """
    kind, groups = query.device.type, query.shape[1] // key.shape[1]
    has_flash = torch.is_autocast_enabled(kind) and torch.get_autocast_dtype(kind) == torch.bfloat16
    if kind != "cpu" and groups > 1 and not has_flash:
        key, value = key.repeat_interleave(groups, 1), value.repeat_interleave(groups, 1)
        module = _without_groups(module)
    return plain(module, query, key, value, *arguments, **options)


def _in_linear_memory(plain: Callable[..., Any], module: Any, query: Tensor, key: Tensor, value: Tensor,
                      mask: Tensor | None, *arguments: Any, **options: Any) -> Any:
    def attend(*tensors: Tensor | None) -> Any:
        return plain(module, *tensors, *arguments, **options)

    kind = query.device.type
    dtype = torch.get_autocast_dtype(kind) if torch.is_autocast_enabled(kind) else query.dtype
    is_causal = getattr(module, "is_causal", True) and options.get("is_causal") is not False
    has_line_per_query = is_causal if mask is None else mask.shape[2] == query.shape[2]
    is_plain = not arguments and not options.get("dropout") and options.get("position_bias") is None
    if is_plain and is_causal and mask is None and query.shape[2] == key.shape[2] and is_short(query, key):
        return attend_short(query, key, value, None, options.get("scaling")).contiguous(), None
    can_be_cut = kind != "cpu" and query.shape[2] > 1 and has_line_per_query and options.get("position_bias") is None
    if can_be_cut and not has_fused_attention(query.device, dtype, query.shape[3], is_masked=mask is not None):
        return attend_in_pieces(attend, query, key, value, mask), None
    return attend(query, key, value, mask)


def _seen_by(spans: list[_Span], states: Tensor) -> list[Tensor]:
    """Takes a row's keys or values, (1, heads, tokens, width), and returns those of each span."""
    parts = states.split([span.length for span in spans], 2)
    return [own if span.opening is None else torch.cat([states.index_select(2, span.opening), own], 2)
            for span, own in zip(spans, parts, strict=True)]


def attend_by_spans(plain: Callable[..., Any], module: Any, query: Tensor, key: Tensor, value: Tensor,
                    attention_mask: Any, *arguments: Any, is_sdpa: bool = False, **options: Any) -> Any:
    """`plain` is an attention function of transformers."""
    if not isinstance(attention_mask, _Spans):
        return plain(module, query, key, value, attention_mask, *arguments, **options)
    if batch := attention_mask.batch:
        ungrouped = _without_groups(module)
        return batch.attend(lambda *tensors: plain(ungrouped, *tensors, *arguments, **options), query, key, value), None
    spans, outputs = attention_mask.spans, []
    queries = query.split([span.length for span in spans], 2)
    keys, values = _seen_by(spans, key), _seen_by(spans, value)
    for span, own_query, own_key, own_value in zip(spans, queries, keys, values, strict=True):
        mask = None if span.mask is None else span.mask[..., :own_key.shape[2]]
        if is_sdpa and mask is not None and is_short(own_query, own_key) and not options.get("dropout"):
            outputs.append(attend_short(own_query, own_key, own_value, mask, options.get("scaling")))
        elif is_sdpa and query.is_cpu and mask is not None:  # transformers would repeat the heads needlessly
            output = functional.scaled_dot_product_attention(
                own_query, own_key, own_value, mask, options.get("dropout", 0.0), scale=options.get("scaling"),
                enable_gqa=True)
            outputs.append(output.transpose(1, 2))
        else:
            outputs.append(plain(module, own_query, own_key, own_value, mask, *arguments, **options)[0])
    return (torch.cat(outputs, 1) if len(outputs) > 1 else outputs[0].contiguous()), None


@functools.cache
def register_attention() -> None:
    """Outside rows, nothing changes on a CPU in float32."""
    from transformers import AttentionInterface, AttentionMaskInterface

    # cuDNN, which is the first choice on an H100, plans anew for each shape, and nearly every span has a new one.
    torch.backends.cuda.enable_cudnn_sdp(False)
    repeating = functools.partial(_with_repeated_heads, AttentionInterface()["sdpa"])
    whole = functools.partial(_in_linear_memory, repeating)
    AttentionInterface.register("sdpa", functools.partial(attend_by_spans, whole, is_sdpa=True))
    for name in ("sdpa", "eager"):
        masking = functools.partial(_mask, AttentionMaskInterface()[name], is_eager=name == "eager")
        AttentionMaskInterface.register(name, masking)
