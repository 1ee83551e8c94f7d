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
from ..data._chat import Chat, Encoded
from ..data._ending import end_tokens, generation_stops
from ..data._held_out import Window
from ..data._prepare import RECORD_CONTEXT, TEXT_CONTEXT, added_tokens, text_pieces, text_tokens
from ..data._questions import Question, questions_of
from ..data._reply import Reply, ReplyParser
from ..data._tokens import Pair
from ..data._values import BadRecord, Conversation
from ..inference._saved import SavedResult
from ._measures import Answer
from ._records import Record

_ALTERED = "that the tokenizer or the chat template alters, so that the trained text is not the expected one"
_AS_TEXT = "with calls compared as text, since their values cannot be read back from the chat template's format"


class Turn(NamedTuple):
    """A question as tokens."""

    question: Question
    prompt: list[int]
    expected: list[int]  # with its end token
    sample: int | None  # the index of the record's sample that has the same tokens


class Example(NamedTuple):
    """A record as tokens. A text has only samples."""

    samples: list[Pair]
    turns: list[Turn] = []

    @property
    def prompt(self) -> list[int]:
        """That of the last answer."""
        return self.turns[-1].prompt if self.turns else []


class Encoder:
    def __init__(self, result: SavedResult, window: int) -> None:
        """`window` is the most tokens of a text's sample, or 0 for the default of training."""
        self.files = result.open_base() if result.adapter else result.files
        config, self._tokenizer = self.files.read_config(), result.load_tokenizer()
        self.files.find_companions()
        ends = end_tokens(self.files.find_config().parent, config)
        self.stops = generation_stops(self._tokenizer, ends)
        self.context = context_max(config) or sys.maxsize
        self._vocabulary, self._window, self._place = vocabulary(config), window, result.place

    @functools.cached_property
    def chat(self) -> Chat:
        chat = Chat(self._tokenizer)
        if not chat.has_own_template:
            log(f"{self._place} has no chat template, so it gets the plain one of `gradwire finetune`")
        return chat

    @functools.cached_property
    def _parser(self) -> ReplyParser:
        return self.chat.reply_parser()

    def _pair(self, encoded: Encoded) -> Pair:
        tokens = torch.tensor(encoded.tokens.tolist())
        if len(tokens) - 1 > self.context:
            raise BadRecord(f"it has {len(tokens) - 1:,} tokens, and {self._place} allows {self.context:,}")
        return tokens[:-1], tokens.where(torch.tensor(encoded.is_target), IGNORED)[1:]

    def _conversation(self, place: str, conversation: Conversation) -> Example:
        """Each question is rendered on its own, since a template may write an answer differently once more follow."""
        samples, turns = list(map(self._pair, self.chat.samples(conversation))), []
        for question in questions_of(place, self.chat.as_trained(conversation), self._parser):
            is_whole = question.conversation == conversation
            inputs, targets = samples[0] if is_whole else self._pair(self.chat.samples(question.conversation)[0])
            expected = last_answer(targets)
            alike = (
                index
                for index, (own_inputs, own_targets) in enumerate(samples)
                if torch.equal(own_inputs, inputs) and last_answer(own_targets) == expected
            )
            prompt = inputs[: len(inputs) + 1 - len(expected)].tolist()
            turns.append(Turn(question, prompt, expected, next(alike, None)))
        return Example(samples, turns)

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
            example = self._conversation(record.place, record.sample)
        largest = max(int(tokens.max()) for sample in example.samples for tokens in sample)
        if largest >= self._vocabulary:
            raise BadRecord(f"it has the token {largest}, and those of {self._place} end at {self._vocabulary - 1}")
        return example

    def _decoded(self, tokens: list[int]) -> str:
        body = tokens[:-1] if tokens[-1] in self.stops else tokens
        return str(self._tokenizer.decode(body, clean_up_tokenization_spaces=False))

    def _parsed(self, turn: Turn, prompt: str, tokens: list[int], expected: Reply | None = None) -> tuple[Reply, str]:
        """Also returns the text for the file of answers, which has markup only if it has reasoning or calls."""
        text = self._decoded(tokens)
        reply = self._parser.parse_text(text, prompt, turn.question.tools, expected)
        return reply, text if reply.reasoning or reply.calls else reply.content

    def decode(self, turn: Turn, tokens: list[int]) -> Answer:
        prompt, expected = self._decoded(turn.prompt), turn.question.expected
        rendered, expected_text = self._parsed(turn, prompt, turn.expected)
        generated, generated_text = self._parsed(turn, prompt, tokens, rendered)
        remarks = []
        if not rendered.is_same_answer(expected):
            remarks.append(_AS_TEXT if expected.calls else _ALTERED)
            if expected.calls and generated.is_same_answer(rendered):
                generated = generated._replace(content=expected.content, calls=expected.calls)
        is_cut_off = tokens[-1] not in self.stops
        return Answer(expected, generated, is_cut_off, turn.question.prompt, remarks, (expected_text, generated_text))
