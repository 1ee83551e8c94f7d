# SPDX-License-Identifier: MIT
"""Builds the request for a question, and chooses the change with which a server may accept one that it has refused."""

import enum
import json
import re
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from ..data._call_syntax import read_call
from ..data._questions import Question
from ..data._reply import message_parts
from ..data._tools import with_schema
from ..data._values import Message

_TOO_LARGE = re.compile(r"context|too large|exceed|at most|less than|greater than|max_model_len")


class Change(enum.Enum):
    """Each value describes the answers that were requested in this way."""

    RENAMED_LIMIT = "asked with max_completion_tokens, since the server refuses max_tokens"
    NO_LIMIT = "asked without max_tokens, which exceeds what the server allows"
    NO_TEMPERATURE = "asked without temperature 0, which the server refuses, so the figures can vary"
    NO_THINKING = 'asked with reasoning_effort "none", since the server gave only reasoning without it'
    MUST_THINK = 'asked with reasoning, since the server refuses reasoning_effort "none"'
    NO_EARLIER_REASONING = "asked without the reasoning of earlier calls, which the server refuses"
    RESULTS_FROM_USER = "asked with tool results as the user's messages, since the server refuses them after text"
    SCHEMAS = "asked with the tools' parameters rewritten as JSON schemas, unlike in training"


def for_request(message: Message) -> Message:
    """Chat templates take a call's arguments as an object, and the interface as text."""
    sent: Message = {name: message[name] for name in ("role", "content", "name", "tool_call_id") if name in message}
    for call in message.get("tool_calls", ()):
        name, arguments = read_call(call)
        as_text = {"name": name, "arguments": json.dumps(arguments, ensure_ascii=False, default=str)}
        sent.setdefault("tool_calls", []).append({"id": call.get("id"), "type": "function", "function": as_text})
    return sent


def _with_reasoning(message: Message) -> Message:
    """Templates keep the reasoning that led to a call. llama.cpp reads the first name, and Ollama the second."""
    reasoning = message_parts(message).reasoning if "tool_calls" in message else ""
    return for_request(message) | ({"reasoning_content": reasoning, "reasoning": reasoning} if reasoning else {})


def _with_results_from_user(messages: list[Message]) -> list[Message]:
    """A call that is written as text has no id to which its result could refer."""
    ids = [call["id"] for message in messages for call in message.get("tool_calls", ())]
    return [
        {"role": "user", "content": message["content"]}
        if message["role"] == "tool" and message.get("tool_call_id") not in ids
        else message
        for message in messages
    ]


class RequestForm(NamedTuple):
    model: str
    max_tokens: int
    added: Mapping[str, Any]  # No change touches the fields that the user has added or dropped.
    dropped: Collection[str]

    def build(self, question: Question, changes: Collection[Change] = ()) -> dict[str, Any]:
        convert = for_request if Change.NO_EARLIER_REASONING in changes else _with_reasoning
        request: dict[str, Any] = {"model": self.model, "messages": list(map(convert, question.prompt))}
        if Change.RESULTS_FROM_USER in changes:
            request["messages"] = _with_results_from_user(request["messages"])
        if Change.NO_TEMPERATURE not in changes:
            request["temperature"] = 0
        has_own_limit = "max_tokens" in self.added or "max_completion_tokens" in self.added
        if not (has_own_limit or Change.NO_LIMIT in changes or "max_tokens" in self.dropped):
            request["max_completion_tokens" if Change.RENAMED_LIMIT in changes else "max_tokens"] = self.max_tokens
        if Change.NO_THINKING in changes and Change.MUST_THINK not in changes:
            request["reasoning_effort"] = "none"
        if tools := question.conversation.tools:
            request["tools"] = list(map(with_schema, tools)) if Change.SCHEMAS in changes else tools
        request["stream"] = False
        return {name: value for name, value in request.items() if name not in self.dropped} | dict(self.added)

    def is_changed_by(self, change: Change, question: Question, changes: Collection[Change]) -> bool:
        return self.build(question, {*changes, change}) != self.build(question, changes)

    def remedy(self, error: str, question: Question, changes: Collection[Change]) -> Change | None:
        """`error` is the server's reply to the request with these changes."""
        text = error.lower()
        is_indicated = {
            Change.NO_TEMPERATURE: "temperature" in text,
            Change.NO_LIMIT: "tokens" in text and bool(_TOO_LARGE.search(text)),
            Change.RENAMED_LIMIT: "max_tokens" in text,
            Change.RESULTS_FROM_USER: "tool" in text,
            Change.MUST_THINK: True,  # Servers have many words for this field, and the request worked without it.
            Change.NO_EARLIER_REASONING: "reasoning" in text,
        }
        indicated = (change for change, applies in is_indicated.items() if applies)
        return next((change for change in indicated if self.is_changed_by(change, question, changes)), None)
