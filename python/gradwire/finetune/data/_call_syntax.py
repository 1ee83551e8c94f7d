# SPDX-License-Identifier: MIT
"""Finds the tool calls in an answer's text. A call that is damaged or incomplete stays text.

Each reader takes the text and the match of its opening. It returns the calls and the position behind them, or raises
one of `UNREADABLE`.
"""

import ast
import contextlib
import json
import re
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from ._tools import with_schema
from ._values import as_structure, check_depth

UNREADABLE = (ValueError, SyntaxError, TypeError, LookupError, AttributeError, RecursionError, MemoryError)
_FAILURES_MAX = 100  # Each may read to the end of the text, so the search stops after so many.
_NAME = r"[\w.-][^\s<>\[\]{}()]{0,200}"
_JSON = json.JSONDecoder(strict=False)
_JSON_START = r"""(?=(?:\[\s*)?\{\s*["'](?:name|arguments|parameters|type|id|function)["'])"""
_STRING_OR_BRACKET = re.compile(r""""(?:\\.|[^"\\])*"?|'(?:\\.|[^'\\])*'?|[\[\]{}]""", re.DOTALL)
_NEXT_JSON = re.compile(rf"[\s;,]*{_JSON_START}")
_CLOSING_TAG = re.compile(r"\s*(?:<[^<>\s]*(?:/|end|END)[^<>\s]*>|\[/\w+\])")
_GEMMA_PART = re.compile(r'<\|"\|>(?P<text>.*?)<\|"\|>|(?P<word>[^\s{}\[\],:<][^{}\[\],:<]*)(?P<colon>:)?', re.DOTALL)
_PARAMETER = re.compile(r"\s*<parameter=([^<>]+)>\n?(.*?)\n?</parameter>", re.DOTALL)
_CONSTANTS = {"true": True, "false": False, "null": None, "none": None}


class Call(NamedTuple):
    name: str
    arguments: Any  # an object, or the text that the model wrote if that is not JSON


class NonJsonCall(Call):
    """A call that has Python's literals where its format wants JSON. Some data sets and templates write these."""


Tools = list[Any] | None
_Found = tuple[list[Call], int]


def read_call(given: Any) -> Call:
    """Takes an entry of `tool_calls`, with its arguments as an object or as JSON text."""
    function = given.get("function") or given
    if not isinstance(function["name"], str):
        raise TypeError("a call has no name")
    arguments = function.get("arguments", function.get("parameters"))
    if isinstance(arguments, str):
        with contextlib.suppress(ValueError, RecursionError):
            arguments = _JSON.decode(arguments.strip() or "{}")
    check_depth(arguments)
    return Call(function["name"], {} if arguments is None else arguments)


def _python_structure(text: str, start: int) -> tuple[Any, int]:
    """Reads an object or a list as Python prints it. Also returns the position behind it."""
    depth = 0
    for part in _STRING_OR_BRACKET.finditer(text, start):
        depth += (part[0] in "[{") - (part[0] in "]}")
        if not depth:
            value = as_structure("a call", text[start : part.end()])
            return json.loads(json.dumps(value)), part.end()
    raise ValueError("a bracket is not closed")


def _json_calls(text: str, start: int) -> _Found:
    calls, end = [], start
    while following := _NEXT_JSON.match(text, end):
        kind = Call
        try:
            value, end = _JSON.raw_decode(text, following.end())
        except ValueError:
            value, end = _python_structure(text, following.end())
            kind = NonJsonCall
        for given in value if isinstance(value, list) else [value]:
            if given.keys().isdisjoint(("arguments", "parameters", "function")):
                raise ValueError("the object has no arguments")
            calls.append(kind(*read_call(given)))
    return calls, end


def _tagged_json(text: str, opening: re.Match[str], _: Tools) -> _Found:
    calls, end = _json_calls(text, opening.end())
    closing = _CLOSING_TAG.match(text, end)
    if opening[0].startswith("<tool_call>") and not closing and text[end:].strip():
        raise ValueError("text follows the call inside its tags")
    return calls, closing.end() if closing else end


def _bare_json(text: str, opening: re.Match[str], _: Tools) -> _Found:
    calls, end = _json_calls(text, opening.end())
    if text[end:].strip():
        raise ValueError("the call is only quoted in the text")
    return calls, end


def _named_json(text: str, opening: re.Match[str], _: Tools) -> _Found:
    arguments, end = _JSON.raw_decode(text, opening.end())
    closing = _CLOSING_TAG.match(text, end)
    return [Call(opening[1], arguments)], closing.end() if closing else end


def _glaive(text: str, opening: re.Match[str], _: Tools) -> _Found:
    """The arguments are JSON between single quotes, in which apostrophes are not escaped."""
    arguments, end = _JSON.raw_decode(text, opening.end())
    if not (closing := re.compile(rf"\s*'\s*\}}(?:{_CLOSING_TAG.pattern})?").match(text, end)):
        raise ValueError("the call is not closed")
    return [Call(opening[1], arguments)], closing.end()


def _gemma_part_as_json(part: re.Match[str]) -> str:
    if part["text"] is not None:
        return json.dumps(part["text"])
    word = part["word"].strip()
    if part["colon"]:
        return f"{json.dumps(word)}:"
    return "null" if word == "None" else word


def _gemma(text: str, opening: re.Match[str], _: Tools) -> _Found:
    """The arguments are JSON with bare keys, and with a token for the quotes."""
    closing = "<tool_call|>"
    end = text.index(closing, opening.end())
    arguments = json.loads(_GEMMA_PART.sub(_gemma_part_as_json, text[opening.end() : end]))
    return [Call(opening[1], arguments)], end + len(closing)


def _typed(text: str, tools: Tools, name: str, parameter: str) -> Any:
    """Without quotes, only the tool's schema distinguishes the string 7 from the number."""
    for tool in tools or ():
        with contextlib.suppress(*UNREADABLE):
            function = with_schema(tool)["function"]
            if function["name"] == name and "string" in function["parameters"]["properties"][parameter]["type"]:
                return text
    with contextlib.suppress(ValueError):
        return as_structure(parameter, text) if text.startswith(("[", "{")) else json.loads(text)
    return _CONSTANTS.get(text.lower(), text)


def _parameters(text: str, opening: re.Match[str], tools: Tools) -> _Found:
    name, arguments, end = opening[1], {}, opening.end()
    while parameter := _PARAMETER.match(text, end):
        arguments[parameter[1]] = _typed(parameter[2], tools, name, parameter[1])
        end = parameter.end()
    if not (closing := re.compile(r"\s*</function>\s*</tool_call>").match(text, end)):
        raise ValueError("the call is not closed")
    return [Call(name, arguments)], closing.end()


def _python(text: str, opening: re.Match[str], _: Tools) -> _Found:
    """Reads a list such as [weather(city="Oslo")]. Only literals are evaluated."""
    source, closing, _rest = text[opening.end() :].partition("<|tool_call_end|>")
    listed: Any = ast.parse(source.strip(), mode="eval").body
    calls = []
    for call in listed.elts:
        if call.args:
            raise ValueError("an argument has no name")
        arguments = {keyword.arg: ast.literal_eval(keyword.value) for keyword in call.keywords}
        calls.append(Call(ast.unparse(call.func), json.loads(json.dumps(arguments))))
    return calls, opening.end() + len(source) + len(closing)


_Syntax = tuple[str, Callable[[str, re.Match[str], Tools], _Found]]
_MARKED: tuple[_Syntax, ...] = (
    (rf"(?:<tool_call>|\[TOOL_CALLS\]|<\|python_tag\|>)\s*{_JSON_START}", _tagged_json),  # Qwen, Mistral, Llama
    (rf"\[TOOL_CALLS\]\s*({_NAME})(?:\[CALL_ID\]\w*)?\[ARGS\]\s*", _named_json),  # later Mistral
    (rf"<function=({_NAME})>(?=\{{)", _named_json),  # Llama 3.1
    (rf"<\|tool_call>call:({_NAME})(?=\{{)", _gemma),
    (rf"<tool_call>\s*<function=({_NAME})>", _parameters),  # Qwen 3 Coder and 3.5
    (r"""<functioncall>\s*\{\s*"name":\s*"([^"]+)",\s*"arguments":\s*'\s*""", _glaive),
    (rf"<function_?call>\s*{_JSON_START}", _tagged_json),
)
# These could be ordinary answers, so they are calls only in a conversation with tools.
_AMBIGUOUS: tuple[_Syntax, ...] = (
    (rf"(?:<[^<>\s/]{{1,40}}>|\[[A-Z_]{{1,40}}\])\s*{_JSON_START}", _tagged_json),
    (rf"(?m:^) *{_JSON_START}", _bare_json),  # Llama 3, and templates without calls
    (rf"(?:\A\s*|<\|python_tag\|>|<\|tool_call_start\|>)(?=\[{_NAME}\()", _python),  # Llama 3.2
)


def are_json(calls: Iterable[Call]) -> bool:
    return not any(isinstance(call, NonJsonCall) for call in calls)


def extract_calls(text: str, tools: Tools, *, wants_json: bool) -> tuple[str, list[Call]]:
    """Returns the remaining text, and the calls. `tools` is None for a conversation without tools."""
    calls: list[Call] = []
    for pattern, reader in _MARKED if tools is None else _MARKED + _AMBIGUOUS:
        remaining, position, failures = [], 0, 0
        for opening in re.finditer(pattern, text):
            if opening.start() < position or failures == _FAILURES_MAX:
                continue
            try:
                found, end = reader(text, opening, tools)
                check_depth(found)
                if wants_json and not are_json(found):
                    raise ValueError("the call is not valid JSON")
            except UNREADABLE:
                failures += 1
                continue
            calls += found
            remaining.append(text[position : opening.start()])
            position = end
        text = "".join(remaining) + text[position:]
    return text, calls
