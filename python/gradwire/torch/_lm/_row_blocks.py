# SPDX-License-Identifier: MIT
"""Brings rows to the parts of a block that transformers' attention interface does not reach.

Those are mixers (see _recurrence.py) and a family's own eager attention. The row's layout becomes an argument of the
block, so it is there again when the block is recomputed, or runs in a pipeline. Long eager attention goes in pieces.
"""

import contextlib
import functools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from torch import nn

from .._internals import delta_rule_place, eager_attention_place
from ._attention import attend_by_spans, current_row
from ._recurrence import Layout, delta_rule_by_segments, mix_spaced
from ._unfused_attention import eager_in_pieces

_MIXERS = ("GatedDeltaNet", "ShortConv")  # the ends of their classes' names


def is_mixer(module: nn.Module) -> bool:
    return type(module).__name__.endswith(_MIXERS)


def _convolutions(modules: Iterable[nn.Module]) -> list[nn.Conv1d]:
    return [part for module in modules for part in module.modules() if isinstance(part, nn.Conv1d)]


def has_unknown_recurrence(block: nn.Module) -> bool:
    return bool(_convolutions(part for part in block.children() if not is_mixer(part)))


def needs_layout(block: nn.Module) -> bool:
    return any(is_mixer(part) or eager_attention_place(part) for part in block.children())


@contextlib.contextmanager
def intercepted(owner: Any, name: str, wrapper: Callable[..., Any]) -> Iterator[None]:
    """Meanwhile, calls of that attribute go to `wrapper`, with the original as the first argument."""
    was_own, original = name in vars(owner), getattr(owner, name)
    vars(owner)[name] = functools.partial(wrapper, original)
    try:
        yield
    finally:
        if was_own:
            vars(owner)[name] = original
        else:
            del vars(owner)[name]


@functools.cache
def _taking_layout(kind: Any) -> type:
    @functools.wraps(kind.forward)
    def forward(block: nn.Module, *arguments: Any, row_layout: Layout | None = None, **options: Any) -> Any:
        with contextlib.ExitStack() as stack:
            for part in block.children():
                if is_mixer(part) and row_layout is not None:
                    stack.enter_context(intercepted(part, "forward", functools.partial(mix_spaced, row_layout)))
                    if place := delta_rule_place(part):
                        stack.enter_context(intercepted(*place, functools.partial(delta_rule_by_segments, row_layout)))
                elif place := eager_attention_place(part):
                    stack.enter_context(intercepted(*place, eager_in_pieces))
                    stack.enter_context(intercepted(*place, attend_by_spans))
            return kind.forward(block, *arguments, **options)

    return type(kind.__name__, (kind,), {"forward": forward, "__module__": kind.__module__})


def _add_layout(reach: int, _block: nn.Module, arguments: Any, options: dict[str, Any]) -> tuple[Any, dict[str, Any]]:
    row = current_row()
    if row and row.has_several_samples:
        hidden = arguments[0] if arguments else options["hidden_states"]
        device = row.pass_device if hidden.is_meta else hidden.device  # Joint passes skip blocks that way.
        options = {**options, "row_layout": row.layout(reach, device)}
    return arguments, options


def prepare_for_rows(blocks: Iterable[nn.Module]) -> None:
    """Whether rows are then exact is for _row_check.py to find out."""
    block: Any
    for block in filter(needs_layout, blocks):
        reach = max((part.dilation[0] * (part.kernel_size[0] - 1) for part in _convolutions([block])), default=0)
        block.__class__ = _taking_layout(block.__class__)
        block.register_forward_pre_hook(functools.partial(_add_layout, reach), with_kwargs=True)
