# SPDX-License-Identifier: MIT
"""Turns records into a result's tokens as its training did, and its answers back into text."""

import functools
import re
import sys
from typing import NamedTuple

import torch

from ..._terminal import log
from ...torch._lm._files import context_max, vocabulary
from ...torch._lm._loss import IGNORED
from ...torch._lm._scoring import last_answer
from ..data._chat import Chat
from ..data._ending import end_tokens, stop_tokens
from ..data._held_out import Window
from ..data._prepare import RECORD_CONTEXT, TEXT_CONTEXT, added_tokens, text_pieces, text_tokens
from ..data._tokens import Pair
from ..data._values import BadRecord, Conversation
from ..inference._saved import SavedResult
from ._measures import Answer, final_answer
from ._records import Record


class Example(NamedTuple):
    """A record as tokens. A text has only samples."""

    samples: list[Pair]
    prompt: list[int] = []
    expected: list[int] = []  # the last answer, with its end token
    content: str = ""  # that answer without what the chat template adds; empty if it calls a tool


class Encoder:
    def __init__(self, result: SavedResult, window: int) -> None:
        """`window` is the most tokens of a text's sample, or 0 for the default of training."""
        self.files = result.open_base() if result.adapter else result.files
        config, self._tokenizer = self.files.read_config(), result.load_tokenizer()
        self.files.find_companions()
        ends = end_tokens(self.files.find_config().parent, config)
        self.stops = {*stop_tokens(self._tokenizer, ends), self._tokenizer.eos_token_id} - {None}
        self.context = context_max(config) or sys.maxsize
        self._vocabulary, self._window, self._place = vocabulary(config), window, result.place

    @functools.cached_property
    def _chat(self) -> Chat:
        chat = Chat(self._tokenizer)
        if not chat.has_own_template:
            log(f"{self._place} has no chat template, so it gets the plain one of `gradwire finetune`")
        return chat

    def _conversation(self, conversation: Conversation) -> Example:
        samples = []
        for encoded in self._chat.samples(conversation):
            tokens = torch.tensor(encoded.tokens.tolist())
            if len(tokens) - 1 > self.context:
                raise BadRecord(f"it has {len(tokens) - 1:,} tokens, and {self._place} allows {self.context:,}")
            samples.append((tokens[:-1], tokens.where(torch.tensor(encoded.is_target), IGNORED)[1:]))
        inputs, targets = samples[-1]
        expected, message = last_answer(targets), conversation.messages[conversation.answers[-1]]
        prompt = inputs[: len(inputs) + 1 - len(expected)].tolist()
        return Example(samples, prompt, expected, "" if "tool_calls" in message else message["content"])

    def _text(self, text: str, *, is_plain: bool) -> Example:
        """Windows overlap by a token, so that each is a target once."""
        if re.search("[\ud800-\udfff]", text):
            raise BadRecord("it has bytes that are not valid in the file's encoding")
        tokenizer = self._tokenizer
        tokens = [token for piece in text_tokens(tokenizer, text_pieces(text)) for token in piece]
        start, is_window = added_tokens(tokenizer)[0], isinstance(text, Window)
        if not is_window and tokens[: len(start)] != start:
            tokens = start + tokens
        if tokenizer.eos_token and not (is_plain or is_window):
            has_end = tokens[-1:] == [tokenizer.eos_token_id] or text.rstrip().endswith(tokenizer.eos_token)
            tokens += [] if has_end else [tokenizer.eos_token_id]
        length = min(self._window or (TEXT_CONTEXT if is_plain else RECORD_CONTEXT), self.context)
        windows = [torch.tensor(tokens[first : first + length + 1]) for first in range(0, len(tokens) - 1, length)]
        if not windows:
            raise BadRecord("it has fewer than 2 tokens")
        return Example([(window[:-1], window[1:]) for window in windows])

    def encode(self, record: Record) -> Example:
        """Raises BadRecord if the model cannot take it."""
        if isinstance(record.sample, str):
            example = self._text(record.sample, is_plain=record.is_plain_text)
        else:
            example = self._conversation(record.sample)
        largest = max(int(tokens.max()) for sample in example.samples for tokens in sample)
        if largest >= self._vocabulary:
            raise BadRecord(f"it has the token {largest}, and those of {self._place} end at {self._vocabulary - 1}")
        return example

    def _decoded(self, tokens: list[int]) -> str:
        body = tokens[:-1] if tokens[-1] in self.stops else tokens
        return str(self._tokenizer.decode(body, clean_up_tokenization_spaces=False))

    def decode(self, example: Example, tokens: list[int]) -> Answer:
        """Removes what the chat template writes around an answer, such as the name of a channel."""
        expected, generated = self._decoded(example.expected), self._decoded(tokens)
        if example.content and example.content in expected and final_answer(expected) != final_answer(example.content):
            opening, expected, closing = expected.rpartition(example.content)
            generated = generated.removeprefix(opening).removesuffix(closing)
        return Answer(expected, generated, is_cut_off=tokens[-1] not in self.stops)
