# SPDX-License-Identifier: MIT
"""Short convolutions and the gated delta rule within a row, as in Qwen's hybrids and LFM2.

DESIGN: these *mixers* take no mask, and their arithmetic is not written again here. A convolution sees only a few
tokens back, so the mixer gets a *spaced* row, in which each sample follows copies of its true predecessors, or zeros.
For the delta rule, the row is cut into *segments* wherever a sample starts or branches off. Each segment starts from
the final state of its parent, and segments of similar length share a call. So an opening is computed only once.
"""

import inspect
import itertools
import math
from collections.abc import Callable
from typing import Any, NamedTuple

import torch
from torch import Tensor

_NONE = -1  # the predecessor of a sample's first token
_PADDING_TOKENS, _PADDING_SHARE = 16, 1 / 8  # a segment may be padded by the larger of these
_CHUNK_SIZES = (64, 32, 16)


class _Segment(NamedTuple):
    tokens: range
    predecessor: int


class _Group(NamedTuple):
    """Segments that go through the delta rule together. A state is named by the index of the last token in it."""

    length: int  # with padding
    initial_states: list[int]
    final_states: list[int]


class Layout(NamedTuple):
    """Its tensors are indices, unless their name starts with "is"."""

    spaced_from_row: Tensor
    is_zero: Tensor  # for each token of the spaced row
    row_from_spaced: Tensor
    grouped_from_spaced: Tensor
    is_padding: Tensor  # for each token of the groups
    spaced_from_grouped: Tensor
    groups: list[_Group]


def _predecessors(positions: list[int]) -> list[int]:
    latest = {-1: _NONE}  # the index of the latest token at each position
    predecessors = []
    for index, position in enumerate(positions):
        predecessors.append(latest[position - 1])
        latest[position] = index
    return predecessors


def _grouped_segments(predecessors: list[int]) -> list[list[_Segment]]:
    """Parents come before their children, and each group starts with its longest segment."""
    cuts = {0, len(predecessors)}
    for index, predecessor in enumerate(predecessors):
        if predecessor != index - 1:
            cuts |= {index, predecessor + 1}
    segments = [_Segment(range(start, stop), predecessors[start]) for start, stop in itertools.pairwise(sorted(cuts))]
    heights = [0] * len(predecessors)  # at a segment's last token, the generations that descend from it
    for tokens, predecessor in reversed(segments):
        if predecessor != _NONE:
            heights[predecessor] = max(heights[predecessor], heights[tokens[-1]] + 1)

    def can_join(segment: _Segment, longest: _Segment) -> bool:
        padding = len(longest.tokens) - len(segment.tokens)
        has_same_height = heights[segment.tokens[-1]] == heights[longest.tokens[-1]]
        return has_same_height and padding <= max(_PADDING_TOKENS, _PADDING_SHARE * len(longest.tokens))

    groups: list[list[_Segment]] = []
    for segment in sorted(segments, key=lambda each: (heights[each.tokens[-1]], len(each.tokens)), reverse=True):
        if groups and can_join(segment, groups[-1][0]):
            groups[-1].append(segment)
        else:
            groups.append([segment])
    return groups


def layout_of(positions: list[int], reach: int, device: torch.device) -> Layout:
    """`positions` describe a row. `reach` is the number of earlier tokens that a convolution sees."""
    predecessors = _predecessors(positions)
    spaced: list[int] = []
    places = []  # of the row's tokens in the spaced row
    for index, predecessor in enumerate(predecessors):
        lineage = [index]
        while predecessor != index - 1 and len(lineage) <= reach:
            lineage.append(_NONE if lineage[-1] == _NONE else predecessors[lineage[-1]])
        spaced += reversed(lineage)
        places.append(len(spaced) - 1)

    grouped: list[int] = []
    groups = []
    for segments in _grouped_segments(predecessors):
        length = len(segments[0].tokens)
        groups.append(_Group(length, [each.predecessor for each in segments], [each.tokens[-1] for each in segments]))
        for tokens, _ in segments:
            grouped += places[tokens.start : tokens.stop] + [_NONE] * (length - len(tokens))
    in_groups = {place: index for index, place in enumerate(grouped)}

    spaced_indices, grouped_indices = torch.tensor(spaced).to(device), torch.tensor(grouped).to(device)
    return Layout(
        spaced_from_row=spaced_indices.clamp(min=0),
        is_zero=spaced_indices == _NONE,
        row_from_spaced=torch.tensor(places).to(device),
        grouped_from_spaced=grouped_indices.clamp(min=0),
        is_padding=grouped_indices == _NONE,
        spaced_from_grouped=torch.tensor([in_groups.get(place, 0) for place in range(len(spaced))]).to(device),
        groups=groups,
    )


def mix_spaced(layout: Layout, forward: Callable[..., Tensor], *arguments: Any, **options: Any) -> Tensor:
    """Runs a mixer's `forward` on the spaced row, and returns the results of the row's own tokens."""
    hidden = arguments[0] if arguments else options.pop("hidden_states")
    spaced = hidden.index_select(1, layout.spaced_from_row).masked_fill(layout.is_zero[:, None], 0)
    options["attention_mask"] = None  # a row has no padding
    return forward(spaced, *arguments[1:], **options).index_select(1, layout.row_from_spaced)


def _chunk_size(length: int) -> int:
    """The rule pads to whole chunks, but each chunk also costs a state."""
    padding_max = max(_CHUNK_SIZES[-1], length // 4)
    return next(size for size in _CHUNK_SIZES if math.ceil(length / size) * size - length < padding_max)


def delta_rule_by_segments(
    layout: Layout, rule: Callable[..., Any], *vectors: Tensor, g: Tensor, beta: Tensor, **options: Any
) -> tuple[Tensor, None]:
    """Takes the place of transformers' chunked `rule` for a spaced row.

    `vectors` are the queries, keys and values, (1, tokens, heads, width). `g` and `beta` are (1, tokens, heads).
    """
    grouped = [tensor.squeeze(0).index_select(0, layout.grouped_from_spaced) for tensor in (*vectors, g, beta)]
    # Without decay and without an update, padding leaves the state as it is.
    grouped[-2:] = [gate.masked_fill(layout.is_padding[:, None], 0) for gate in grouped[-2:]]
    sizes = [group.length * len(group.final_states) for group in layout.groups]
    needed = {name for group in layout.groups for name in group.initial_states}
    takes_chunk_size = "chunk_size" in inspect.signature(getattr(rule, "forward", rule)).parameters

    states: dict[int, Tensor] = {}
    outputs = []
    for group, *parts in zip(layout.groups, *(tensor.split(sizes) for tensor in grouped), strict=True):
        *own_vectors, own_g, own_beta = (part.unflatten(0, (-1, group.length)) for part in parts)
        has_parents, has_children = max(group.initial_states) != _NONE, group.final_states[0] in needed
        options["initial_state"] = torch.stack([states[name] for name in group.initial_states]) if has_parents else None
        options["output_final_state"] = has_children
        if takes_chunk_size:
            options["chunk_size"] = _chunk_size(group.length)
        output, final = rule(*own_vectors, g=own_g, beta=own_beta, **options)
        outputs.append(output.flatten(0, 1))
        if has_children:
            states.update(zip(group.final_states, final.unbind(), strict=True))
            states[_NONE] = torch.zeros_like(final[0])
    return torch.cat(outputs).index_select(0, layout.spaced_from_grouped)[None], None
