# SPDX-License-Identifier: MIT
"""Renders conversations that have the same roles by inserting their texts into one earlier rendering.

DESIGN: that is right only where the chat template copies a message's text. So the template must copy both a very short
and a very long probe, and a text that has any string for which the template searches is left to the template. A
template is a program, so some of the remaining conversations are compared too.
"""

import collections
import functools
import re
from collections.abc import Iterator
from typing import Any

import jinja2
from jinja2 import nodes

from ._answers import Render
from ._values import BadRecord, Message

_USES_BEFORE_CACHING, _COMPARED_EVERY = 32, 101
_SHAPES_MAX, _MESSAGES_MAX, _TEXT_LEN_MAX = 1024, 64, 1 << 15
_FIRST_MARK = 0x10FF00  # Each message gets a private character from here on.
_MARKS = re.compile(f"[{chr(_FIRST_MARK)}-{chr(_FIRST_MARK + _MESSAGES_MAX - 1)}]")
_PROBE = "aZ 9  \"'<b>&\\/{}%\t\n\n\u00e9. "
_SEARCHES = {"split", "rsplit", "partition", "rpartition", "replace", "find", "rfind", "index", "rindex", "count"}
_EDGE_TESTS = {"startswith", "endswith", "removeprefix", "removesuffix", "eq", "equalto", "ne", "in"}
_STRIPS = {"strip", "lstrip", "rstrip", "trim"}
_UNPREDICTABLE = re.compile(r"\.is[a-z]+\(|\|\s*(int|float|random|wordcount)\b|\bis\s+(not\s+)?(lower|upper)\b")

Shape = tuple[tuple[str, str, str], ...]  # For each message: its role, and the white space before and after its text.


class NotCopied(Exception):
    """The template has changed a text after all, so earlier results of the cache cannot be trusted."""


def _descendants(node: nodes.Node) -> list[nodes.Node]:
    return [node, *node.find_all(nodes.Node)]


def _operands(tree: nodes.Template) -> Iterator[tuple[str, nodes.Node]]:
    """Yields the name of each operation, with an expression that it may seek in a text."""
    for node in _descendants(tree):
        if isinstance(node, nodes.Compare):
            is_search = node.ops[0].op in ("in", "notin") and not isinstance(node.ops[0].expr, nodes.List | nodes.Tuple)
            yield ("find", node.expr) if is_search else ("eq", node)
        elif isinstance(node, nodes.Call) and isinstance(node.node, nodes.Getattr) and node.args:
            yield node.node.attr, node.args[0]
        elif isinstance(node, nodes.Filter | nodes.Test) and node.args:
            yield node.name, node.args[0]


def _sought_strings(source: str) -> tuple[set[str], set[str]]:
    """Returns those that the template may seek anywhere in a text, and those that it may seek at either end."""
    without_marks = re.sub(r"\{%[-+]?\s*(end)?generation\s*[-+]?%\}", "", source)
    tree = jinja2.Environment(extensions=["jinja2.ext.loopcontrols"]).parse(without_marks)
    assigned: dict[str, list[nodes.Node]] = collections.defaultdict(list)
    for node in _descendants(tree):
        if isinstance(node, nodes.Assign | nodes.For) and isinstance(node.target, nodes.Name):
            assigned[node.target.name] += _descendants(node.node if isinstance(node, nodes.Assign) else node.iter)
    anywhere: set[str] = set()
    at_ends: set[str] = set()
    for operation, operand in _operands(tree):
        parts = _descendants(operand)
        parts += [value for part in parts if isinstance(part, nodes.Name) for value in assigned[part.name]]
        strings = {part.value.lower() for part in parts if isinstance(part, nodes.Const) and type(part.value) is str}
        if operation in _SEARCHES:
            anywhere |= strings
        elif operation in _EDGE_TESTS:
            at_ends |= strings
        elif operation in _STRIPS:
            at_ends.update(*strings)
    return anywhere - {""}, at_ends - {""}


class RenderCache:
    def __init__(self, render: Render, tokenizer: Any) -> None:
        self._render = render
        self._uses: collections.Counter[tuple[Shape, bool]] = collections.Counter()
        self._formats: dict[tuple[Shape, bool], str | None] = {}
        self._divided = functools.lru_cache(2 * _MESSAGES_MAX)(self._divide)
        try:
            source = tokenizer.get_chat_template()
            anywhere, at_ends = _sought_strings(source)
        except (jinja2.TemplateError, ValueError, RecursionError):  # Rendering reports that, if it is a fault.
            self._is_usable = False
            return
        self._is_usable = not _UNPREDICTABLE.search(source)
        anywhere.update(token.lower() for token in tokenizer.special_tokens_map.values() if isinstance(token, str))
        self._anywhere, self._at_ends = tuple(anywhere), tuple(at_ends)

    def _divide(self, role: str, content: str) -> tuple[tuple[str, str, str], str] | None:
        """Returns a message's part of the shape and its text, or None if the template has to see it."""
        text, lowered = content.strip(), content.lower()
        bare = lowered.strip()
        is_sought = bare.startswith(self._at_ends) or bare.endswith(self._at_ends)
        if not text or is_sought or any(map(lowered.__contains__, self._anywhere)):
            return None
        start = content.index(text[0])
        return (role, content[:start], content[start + len(text) :]), text

    def _find_format(self, shape: Shape, prompts: bool) -> str | None:
        """Returns a string for `str.format`, or None if the template does not copy the texts."""

        def render(texts: list[str]) -> str:
            pairs = zip(shape, texts, strict=True)
            messages = [{"role": role, "content": before + text + after} for (role, before, after), text in pairs]
            return self._render(messages, None, prompts=prompts)

        marks = [chr(_FIRST_MARK + index) for index in range(len(shape))]
        probes = [mark + _PROBE * (_TEXT_LEN_MAX // len(_PROBE) + 1) + mark for mark in marks]
        try:
            escaped = render(marks).replace("{", "{{").replace("}", "}}")
            found = _MARKS.sub(lambda mark: f"{{{ord(mark[0]) - _FIRST_MARK}}}", escaped)
            return found if found.format(*probes) == render(probes) else None
        except (BadRecord, IndexError):
            return None

    def _from_cache(self, messages: list[Message], prompts: bool) -> str | None:
        parts = []
        for message in messages:
            is_plain = len(message) == 2 and len(message["content"]) <= _TEXT_LEN_MAX
            if not (is_plain and (part := self._divided(message["role"], message["content"]))):
                return None
            parts.append(part)
        shape, texts = zip(*parts, strict=True)
        key = shape, prompts
        if len(self._uses) == _SHAPES_MAX and key not in self._uses:
            return None
        uses = self._uses[key] = self._uses[key] + 1
        if uses == _USES_BEFORE_CACHING:
            self._formats[key] = self._find_format(shape, prompts)
        if not (known := self._formats.get(key)):
            return None
        text = known.format(*texts)
        if uses % _COMPARED_EVERY == _USES_BEFORE_CACHING and text != self._render(messages, None, prompts=prompts):
            raise NotCopied
        return text

    def __call__(self, messages: list[Message], tools: list[Any] | None, *, prompts: bool = False) -> str:
        is_cacheable = self._is_usable and not tools and 0 < len(messages) <= _MESSAGES_MAX
        text = self._from_cache(messages, prompts) if is_cacheable else None
        return text or self._render(messages, tools, prompts=prompts)
