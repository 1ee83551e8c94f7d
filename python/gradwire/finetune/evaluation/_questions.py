# SPDX-License-Identifier: MIT
"""The answers of a conversation that a model is asked for: each one with a tool call, and the last one."""

from typing import NamedTuple

from ..data._call_syntax import Tools
from ..data._reply import Reply, ReplyParser
from ..data._values import Conversation, Message


class Question(NamedTuple):
    place: str  # of its record
    conversation: Conversation  # ends with the expected answer, which is its only one
    expected: Reply
    tools: Tools = None  # for the parser; empty if the record has calls, but lists no tools

    @property
    def prompt(self) -> list[Message]:
        return self.conversation.messages[:-1]


def questions_of(place: str, conversation: Conversation, parser: ReplyParser) -> list[Question]:
    """Each follows the recorded messages before it, so that one wrong call does not spoil the later ones."""
    messages, answers, listed = conversation
    uses_tools = any("tool_calls" in message or message["role"] == "tool" for message in messages)
    tools = listed or ([] if uses_tools else None)
    questions = []
    for index in answers:
        expected = parser.parse_message(messages[index], tools)
        if expected.calls or index == answers[-1]:
            questions.append(Question(place, Conversation(messages[: index + 1], [index], listed), expected, tools))
    return questions
