# SPDX-License-Identifier: MIT
"""Takes an answer apart into reasoning, content and tool calls.

DESIGN: an answer is a model's raw text, a server's message or a record's message. Servers and records may leave any of
the markup in `content`, so that is parsed like raw text, and all three give the same parts.
"""

import contextlib
import json
import re
import unicodedata
from typing import Any, NamedTuple

from ._call_syntax import UNREADABLE, Call, Tools, are_json, extract_calls, read_call
from ._template_gaps import REASONING, REASONING_END, REASONING_START
from ._values import Message

CALL_ENDS = ("<|call|>", "<|tool_response>", "<|eom_id|>")  # After these, a model waits for a tool's result.
_REASONING_TAGS = ((REASONING_START, REASONING_END), ("[THINK]", "[/THINK]"), ("<|channel>thought", "<channel|>"))
# In the Harmony format of gpt-oss, an answer is a series of messages, each with a header that names its channel.
_HARMONY_TURN = "<|start|>assistant"
_HARMONY_START = re.compile(r"\s*(?:<\|start\|>assistant ?)?(?:to=[^\s<]+ ?)?<\|channel\|>")
_HARMONY_END = re.compile(r"<\|(?:end|call|return)\|>")
_PARTIAL_TAG = re.compile(r"[<\[][^\s<>\[\]]{0,30}\Z")


def normalized(text: str) -> str:
    """Many tokenizers compose accents and syllables, so a model cannot choose between equivalent spellings."""
    return unicodedata.normalize("NFC", text).replace("\r\n", "\n")


def _normalized_value(value: Any) -> Any:
    if isinstance(value, dict):
        return {normalized(str(name)): _normalized_value(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return list(map(_normalized_value, value))
    if isinstance(value, float) and value.is_integer():
        return int(value)
    return normalized(value) if isinstance(value, str) else value


def canonical(value: Any) -> str:
    """Returns the same JSON for equal values. 1 equals 1.0, but neither true nor "1"."""
    return json.dumps(_normalized_value(value), ensure_ascii=False, sort_keys=True, default=str)


class Reply(NamedTuple):
    reasoning: str = ""
    content: str = ""
    calls: tuple[Call, ...] = ()

    @property
    def final(self) -> str:
        """The content as it is compared."""
        return normalized(self.content).strip()

    @property
    def is_only_reasoning(self) -> bool:
        return bool(self.reasoning) and not (self.final or self.calls)

    @property
    def text(self) -> str:
        """The content, and a line of JSON for each call."""
        return "\n".join(filter(None, [self.content, *(canonical(call._asdict()) for call in self.calls)]))

    def is_same_answer(self, other: "Reply") -> bool:
        """Calls may come in any order. The text beside them does not count, since many templates drop it."""
        if self.calls or other.calls:
            return sorted(map(canonical, self.calls)) == sorted(map(canonical, other.calls))
        return self.final == other.final


class Markup(NamedTuple):
    """What a chat template writes around the parts of an answer."""

    reasoning: tuple[str, str] | None = None
    opening: str = ""  # of the content
    closings: tuple[str, ...] = ()  # of the content, with the outermost first
    may_open_reasoning: bool = True  # in the prompt, so that the answer has no opening tag


def _joined(*texts: str) -> str:
    return "\n".join(filter(None, map(str.strip, texts)))


def _text_of(value: Any) -> str:
    """Takes a text, None, or a list of parts."""
    if isinstance(value, list):
        return "".join(part.get("text") or part.get("summary") or "" for part in value)
    if not isinstance(value, str | None):
        raise TypeError("a part of the message is not text")
    return value or ""


def message_parts(message: Message) -> Reply:
    """Returns the parts that have fields of their own. Raises one of `UNREADABLE` for a malformed message."""
    content = message.get("content") or message.get("refusal")
    thoughts = [message.get(name) for name in (*REASONING, "reasoning", "reasoning_details")]
    if isinstance(content, list):
        thoughts += [part.get("thinking") for part in content]
    calls = message.get("tool_calls") or filter(None, [message.get("function_call")])
    reasoning = _text_of(next(filter(None, thoughts), ""))
    return Reply(reasoning.strip(), _text_of(content), tuple(map(read_call, calls)))


def _split_harmony(text: str) -> Reply:
    thoughts, finals, comments, calls = [], [], [], []
    for message in _HARMONY_END.split(text):
        header, separator, body = message.partition("<|message|>")
        if not separator:
            continue
        if recipient := re.search(r"to=(?:functions\.)?([^\s<]+)", header):
            try:
                calls.append(read_call({"name": recipient[1], "arguments": body}))
            except UNREADABLE:
                comments.append(body)
        elif "analysis" in header:
            thoughts.append(body)
        elif "final" in header:
            finals.append(body)
        else:
            comments.append(body)
    return Reply(_joined(*thoughts), "\n".join(finals or comments), tuple(calls))


class ReplyParser:
    """`Chat.reply_parser` gives the one for a model. Without arguments, it knows only the common formats."""

    def __init__(self, tokenizer: Any = None, markup: Markup | None = None) -> None:
        self._tokenizer, self._markup = tokenizer, markup or Markup()
        self._tags = [*_REASONING_TAGS, *filter(None, [self._markup.reasoning])]
        self._opening = self._split_reasoning(self._markup.opening, "").content.strip()

    def _split_reasoning(self, text: str, prompt: str) -> Reply:
        if _HARMONY_START.match(text):
            return _split_harmony(text)
        reasoning = ""
        for start, end in self._tags:
            if text.lstrip().startswith(start) or prompt.rstrip().endswith(start):
                reasoning, _, rest = text.lstrip().removeprefix(start).partition(end)
                text = rest.lstrip("\n")
                break
        # The prompt of a server or a record is not known, and may have opened the reasoning.
        before, end, rest = text.partition(REASONING_END)
        if end and REASONING_START not in before:
            reasoning, text = _joined(reasoning, before), rest.lstrip("\n")
        return Reply(reasoning.strip(), text)

    def _split_markup(self, text: str, prompt: str) -> Reply:
        reasoning, content, calls = self._split_reasoning(text, prompt)
        if self._opening and content.lstrip().startswith(self._opening):
            content = content.lstrip().removeprefix(self._opening)
        for closing in (*CALL_ENDS, *self._markup.closings):
            if closing and content.rstrip().endswith(closing):
                content = content.rstrip().removesuffix(closing)
        return Reply(reasoning, content, calls)

    def split(self, text: str, prompt: str = "", tools: Tools = None) -> Reply:
        """Like `parse_text`, but calls that are written within the content may stay there."""
        if getattr(self._tokenizer, "response_template", None):
            with contextlib.suppress(*UNREADABLE):  # transformers refuses a damaged or incomplete call
                return message_parts(self._tokenizer.parse_response(text, prefix=prompt, tools=tools or None))
        return self._split_markup(text, prompt)

    def split_unfinished(self, text: str, prompt: str) -> Reply:
        """For text that is still being generated. It leaves out an end that may become markup."""
        openings = [self._opening, *(start for start, _ in self._tags)]
        is_in_header = prompt.endswith(_HARMONY_TURN) and "<|message|>" not in text
        if is_in_header or any(opening.startswith(text.lstrip()) for opening in openings):
            return Reply()
        return self.split(_PARTIAL_TAG.sub("", text), prompt)

    def _completed(self, parts: Reply, tools: Tools, expected: Reply | None) -> Reply:
        """A client cannot run a call that is not valid JSON, so it counts only if the expected answer has one too."""
        wants_json = expected is not None and are_json(expected.calls)
        inner = self._split_markup(parts.content, "")
        content, calls = inner.content, list(parts.calls or inner.calls)
        if not calls:  # Otherwise the content may repeat them.
            content, calls = extract_calls(content, tools, wants_json=wants_json)
        return Reply(parts.reasoning or inner.reasoning, content.strip() if calls else content, tuple(calls))

    def may_be_reasoning(self, unfinished: Reply) -> bool:
        """Returns whether the content of a server's cut-off message could be reasoning that has not reached its tag."""
        return self._markup.may_open_reasoning and not (unfinished.reasoning or unfinished.calls)

    def parse_text(self, text: str, prompt: str = "", tools: Tools = None, expected: Reply | None = None) -> Reply:
        """`text` was generated after `prompt`. It is decoded with its special tokens, but without the end token."""
        return self._completed(self.split(text, prompt, tools), tools, expected)

    def parse_message(self, message: Message, tools: Tools = None, expected: Reply | None = None) -> Reply:
        """Takes that of a record or a server. Raises one of `UNREADABLE` if it is malformed."""
        return self._completed(message_parts(message), tools, expected)
