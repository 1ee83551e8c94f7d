# SPDX-License-Identifier: MIT
"""Turns comments and docstrings into MyST, the Markdown that Sphinx reads."""

import re


def prose(text: str) -> str:
    """Keeps `code`, lists and indented examples. Other signs, as in a * b or <name>, are meant literally."""
    paragraphs = []
    for paragraph in text.split("\n\n"):
        is_aligned = re.search(r"\S {3,}\S|^ {4}", paragraph, re.M)
        if is_aligned:
            paragraphs.append(f"```text\n{paragraph}\n```")
        else:
            escaped = re.sub(r"(`[^`]*`)|[*_<>\[\]#\\]", lambda match: match[1] or f"\\{match[0]}", paragraph)
            paragraphs.append(escaped)
    return "\n\n".join(paragraphs) + "\n\n"


def directive(name: str, argument: str, body: str = "") -> str:
    """Its fence is longer than any in the body, so that directives can be nested."""
    fence = "`" + max(["``", *re.findall("`+", body)], key=len)
    return f"{fence}{{{name}}} {argument}\n\n{body}\n{fence}\n\n"
