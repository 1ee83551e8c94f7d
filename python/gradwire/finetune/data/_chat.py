# SPDX-License-Identifier: MIT
"""Renders a conversation with the model's chat template, and finds the tokens of its answers.

The whole conversation is rendered and tokenized once, as for inference. An answer is trained from the end of the
generation prompt to the end token that follows it.
"""
import collections
import functools
import re
from typing import Any, NamedTuple

import numpy as np
from jinja2 import TemplateError
from numpy.typing import NDArray

from ...errors import InputError
from ._answers import ANSWER, PLACEHOLDER, QUESTION, AnswerFinder, Span, shared_len
from ._template_gaps import HIDDEN_END, REASONING, REASONING_END, REASONING_START, TemplateGaps
from ._values import BadRecord, Conversation, Message

_PLAIN_TEMPLATE = (
    "{% for message in messages %}{{ '### ' + message.role | capitalize + ':\\n' + message.content }}"
    "{% if message.role == 'assistant' %}{{ eos_token }}{% endif %}{{ '\\n\\n' }}{% endfor %}"
    "{% if add_generation_prompt %}{{ '### Assistant:\\n' }}{% endif %}")
_END_TOKEN_REACH = 256  # characters, for white space and the token itself
_ADAPTED = ("the model's chat template opens an answer differently for generation, so the last answer is trained after "
            "that prompt")
_EARLIER_DIFFER = ("the model's chat template opens earlier answers differently from its generation prompt, and they "
                   "are trained as it writes them")
_PROMPT_DIFFERS = ("the last answer cannot follow the model's default generation prompt; if it has reasoning, generate "
                   "with enable_thinking=True")
_TOKEN_DIFFERS = ("the end of the generation prompt and the start of the answer form one token; if that is an empty "
                  "reasoning, generate with enable_thinking=False")
_LEADING_SPACE = "the answer begins with white space, which changes the last token of its prompt"
_FORMATTED = "a message contains the token that ends a turn; if the data is formatted already, train it as text"


class Encoded(NamedTuple):
    tokens: NDArray[np.uint32]
    is_target: NDArray[np.bool_]


def add_plain_template(tokenizer: Any) -> None:
    """For a model that has none."""
    adds_bos = tokenizer.bos_token_id is not None and tokenizer("a")["input_ids"][:1] == [tokenizer.bos_token_id]
    tokenizer.chat_template = "{{ bos_token }}" * adds_bos + _PLAIN_TEMPLATE


class Chat:
    def __init__(self, tokenizer: Any, *, is_literal: bool = False) -> None:
        if not tokenizer.is_fast:
            raise InputError("the model's tokenizer does not report the positions of its tokens, which finding the "
                             "answers needs; use a model with a tokenizer.json, or plain text")
        self._tokenizer, self.has_own_template = tokenizer, bool(tokenizer.chat_template)
        if not self.has_own_template:
            if not tokenizer.eos_token:
                raise InputError("the model has neither a chat template nor an end token; train it on plain text")
            add_plain_template(tokenizer)
        special = {token.content for token in tokenizer.added_tokens_decoder.values() if token.special}
        names = sorted(special | {tokenizer.eos_token} - {None}, key=len, reverse=True)
        self._special = re.compile("|".join(map(re.escape, names)) or "(?!)")
        self._start_token, self._end_token = tokenizer.bos_token or "", tokenizer.eos_token or ""
        self._is_literal = is_literal
        self._gaps, self._finder = TemplateGaps(self._render, is_literal=is_literal), AnswerFinder(self._render)
        self.warnings: collections.Counter[str] = collections.Counter()  # with the number of records
        self._notes: set[str] = set()  # the warnings about the current record

    def _render(self, messages: list[Message], tools: list[Any] | None, *, prompts: bool = False) -> str:
        try:
            text = self._tokenizer.apply_chat_template(messages, tools=tools, tokenize=False,
                                                       add_generation_prompt=prompts)
        except (TemplateError, TypeError, ValueError, LookupError, ArithmeticError, RecursionError) as error:
            raise BadRecord(f"the model's chat template refuses it: {error}") from None
        return str(text).replace(HIDDEN_END, REASONING_END)

    @functools.cached_property
    def _turn_end(self) -> str:
        token = self._special.search(self._finder.closing)
        return token[0] if token else self._end_token

    @functools.cached_property
    def _empty_reasoning(self) -> str:
        """The text that closes the reasoning, if the generation prompt opens one."""
        prompt = self._finder.probe([QUESTION], prompts=True)
        reasoned = self._finder.probe([QUESTION, {**ANSWER, **dict.fromkeys(REASONING, PLACEHOLDER)}])
        parts = reasoned.split(PLACEHOLDER)
        if len(parts) == 3 and parts[0].rstrip() == prompt.rstrip():
            return parts[1].lstrip()  # white space could form one token with that of the prompt
        return f"{REASONING_END}\n\n" if prompt.rstrip().endswith(REASONING_START) else ""

    def _without_own_tokens(self, message: Message) -> Message:
        """Data that was prepared for a different trainer may have the start and end tokens that the template adds."""
        content = message["content"]
        for token in (self._end_token, self._turn_end):
            if token and content.rstrip().endswith(token):
                content = content.rstrip().removesuffix(token)
        if self._turn_end and self._turn_end in content:
            self._notes.add(_FORMATTED)
        else:
            content = content.removeprefix(self._start_token)
        return {**message, "content": content or message["content"]}

    def _after_prompt(self, text: str, spans: list[Span], prompt: str, message: Message) -> tuple[str, Span]:
        """Moves the last answer behind its generation prompt. Returns the new text, and the answer's span in it."""
        last = spans[-1]
        answer = text[last.start:last.end]
        has_reasoning = REASONING_END in answer or any(message[name].strip() in answer
                                                       for name in REASONING if name in message)
        is_open = prompt.rstrip().endswith(REASONING_START)
        keeps_earlier = len(spans) == 1 or prompt.startswith(text[:spans[-2].end])
        if not keeps_earlier or has_reasoning and not (is_open or last.follows_prompt):
            self._notes.add(_PROMPT_DIFFERS)
            return text, last
        if not last.follows_prompt and is_open and REASONING_END in answer:
            answer = answer.lstrip().removeprefix(REASONING_START).lstrip()
        elif not last.follows_prompt:
            answer = self._empty_reasoning + answer
        self._notes.add(_ADAPTED)
        return prompt + answer + text[last.end:], last._replace(start=len(prompt), end=len(prompt) + len(answer))

    def _with_end_token(self, text: str, end: int, closing: str) -> int:
        """`closing` follows the last answer. A template may close earlier ones without a special token."""
        token = self._special.search(text, end, end + len(closing) + _END_TOKEN_REACH)
        if token and closing.startswith(text[end:token.start()].rstrip()):
            return token.end()
        return end + shared_len(closing, text[end:end + len(closing)])

    def encode(self, conversation: Conversation) -> Encoded:
        """The template must be able to render all of the conversation. The result ends with the last end token."""
        messages, answers, tools = conversation
        text = self._render(messages, tools)
        prompt = self._render(messages[:answers[-1]], tools, prompts=True)
        if self._is_literal:
            spans = [self._finder.find_literally(conversation, index, text) for index in answers]
        else:
            spans = self._finder.find(conversation, text, prompt)
        if not all(span.follows_prompt for span in spans[:-1]):
            self._notes.add(_EARLIER_DIFFER)
        if not (self._is_literal or text.startswith(prompt)):
            text, spans[-1] = self._after_prompt(text, spans, prompt, messages[answers[-1]])
        closing = self._finder.closing if spans[-1].has_end_token else text[spans[-1].end:]
        if not self._special.search(closing):
            text += self._end_token
        if re.search("[\ud800-\udfff]", text):
            raise BadRecord("it has bytes that are not valid in the file's encoding")
        encoding = self._tokenizer(text, add_special_tokens=False, return_offsets_mapping=True, verbose=False)
        starts, ends = np.array(encoding["offset_mapping"]).reshape(-1, 2).T.copy()
        is_target = np.zeros(len(starts), bool)
        for span in spans:
            end = span.end if span.has_end_token else self._with_end_token(text, span.end, closing)
            first = ends.searchsorted(span.start, "right")
            is_target[first:starts.searchsorted(end)] = True
        if first < len(starts) and starts[first] < len(prompt) == spans[-1].start:
            self._notes.add(_LEADING_SPACE if messages[answers[-1]]["content"][:1].isspace() else _TOKEN_DIFFERS)
        is_target[:1] = False  # nothing predicts the first token
        if not is_target.any():
            raise BadRecord("its answer has no tokens")
        count = np.flatnonzero(is_target)[-1] + 1
        return Encoded(np.array(encoding["input_ids"][:count], np.uint32), is_target[:count])

    def prompt(self, system: str, turns: list[str]) -> str:
        """Returns the text after which an answer is trained. `turns` alternate, and begin and end with a question."""
        messages = [{"role": "system", "content": system}] if system else []
        messages += [{"role": ("user", "assistant")[index % 2], "content": text} for index, text in enumerate(turns)]
        usable = self._gaps.samples(Conversation([*messages, ANSWER], [len(messages)], None), set())[0]
        return self._render(usable.messages[:-1], None, prompts=True)

    def samples(self, conversation: Conversation) -> list[Encoded]:
        """Returns the samples of one record, and counts its warnings."""
        self._notes = set()
        if not self._is_literal:
            conversation = conversation._replace(messages=list(map(self._without_own_tokens, conversation.messages)))
        samples = list(map(self.encode, self._gaps.samples(conversation, self._notes)))
        self.warnings.update(sorted(self._notes))
        return samples
