# SPDX-License-Identifier: MIT
"""Chooses the prompts with which a GGUF file is checked: held-out ones, and built-in ones if there are too few."""

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from ..._terminal import log
from ...errors import InputError
from ..data._values import BadRecord, Conversation
from ..evaluation._encoding import Encoder
from ..evaluation._records import Record, at_most, read_records
from ..evaluation._request import for_request
from ..inference._saved import SavedResult

_BUILT_IN = (
    "What is the capital of France?",
    "Name three colours.",
    "How much is 12 times 7?",
    "Write a sentence about the sea.",
)
_COUNT = len(_BUILT_IN)
_CANDIDATES = 32  # The shortest of these records are taken, since the model runs on the CPU.
_PROMPT_TOKENS_MAX = 2048
_TEXT_TOKENS = 64  # from the start of a text


class Prompt(NamedTuple):
    tokens: list[int]  # as in training
    request: dict[str, Any] | None  # from which a server should make those; a text has none
    is_held_out: bool


def _prompt(record: Record, encoder: Encoder, *, is_held_out: bool) -> Prompt:
    example = encoder.encode(record)
    if isinstance(record.sample, str):
        inputs, _ = example.samples[0]
        return Prompt(inputs[: min(_TEXT_TOKENS, len(inputs) // 2 + 1)].tolist(), None, is_held_out)
    messages, answers, tools = example.turns[-1].question.conversation
    request = {"messages": list(map(for_request, messages[: answers[-1]]))} | ({"tools": tools} if tools else {})
    return Prompt(example.prompt, request, is_held_out)


def _usable(records: Iterable[Record], encoder: Encoder, *, is_held_out: bool) -> list[Prompt]:
    """The shortest comes first."""
    prompts = []
    for record in records:
        with contextlib.suppress(BadRecord):
            prompts.append(_prompt(record, encoder, is_held_out=is_held_out))
    short = (prompt for prompt in prompts if len(prompt.tokens) < min(_PROMPT_TOKENS_MAX, encoder.context))
    return sorted(short, key=lambda prompt: len(prompt.tokens))


def _held_out(result: SavedResult) -> list[Record]:
    path = result.held_out_file()
    try:
        return at_most(read_records([path], encoding="utf-8"), _CANDIDATES) if path else []
    except InputError as error:
        log(f"warning: the held-out records are not used: {error}")
        return []


def _questions(system: str) -> Iterator[Record]:
    for text in _BUILT_IN:
        messages = [{"role": "user", "content": text}, {"role": "assistant", "content": "Yes"}]
        yield Record("", Conversation(messages, [1], None)).with_instruction(system)


def choose_prompts(result: SavedResult, encoder: Encoder, *, has_template: bool) -> list[Prompt]:
    prompts = _usable(_held_out(result), encoder, is_held_out=True)
    if has_template:
        prompts += _usable(_questions(result.origin.system), encoder, is_held_out=False)
    prompts += _usable((Record("", text) for text in _BUILT_IN), encoder, is_held_out=False)
    return prompts[:_COUNT]
