# SPDX-License-Identifier: MIT
"""Shows a sample as the token file holds it, so that the user can check what is trained."""
import functools
import itertools
from typing import Any

from ..._terminal import printable
from ._tokens import NO_TARGET

_LINES_MAX = 12


def preview(tokenizer: Any, words: list[int]) -> str:
    decode = functools.partial(tokenizer.decode, skip_special_tokens=False, clean_up_tokenization_spaces=False)
    lines = []
    previous: list[int] = []
    for is_trained, run in itertools.groupby(words, lambda word: word < NO_TARGET):
        tokens = [word % NO_TARGET for word in run]
        # Some decoders drop the space at the start of a text, so each run is decoded behind the token before it.
        text = decode(previous + tokens).removeprefix(decode(previous))
        lines.append(f"  {'trained' if is_trained else 'context'}  {printable(text)}")
        previous = tokens[-1:]
    return first_sample(lines)


def first_sample(lines: list[str]) -> str:
    if len(lines) > _LINES_MAX:
        lines[_LINES_MAX - 2:-2] = [f"  ({len(lines) - _LINES_MAX} further lines)"]
    return "\n".join(["the first sample:", *lines])
