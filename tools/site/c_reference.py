# SPDX-License-Identifier: MIT
"""The reference page of a public C header.

The headers are written to be read from top to bottom: one comment may cover several functions, and some belong to none.
Tools that attach each comment to one declaration lose those. So this only divides a header into its items, and keeps
their order. It relies on clang-format's layout. Sphinx parses the declarations, and fails on one that is not valid C.
"""

import re
from collections.abc import Iterator
from pathlib import Path

from markup import directive, prose

COMMENT = r"/\*(?:(?!\*/).)*\*/"
BOILERPLATE = re.compile(
    r"^/\* SPDX[^\n]*|^#ifndef (\w+)\n#define \1$|^#ifdef (?:__cplusplus|\w+_BUILDING_LIBRARY)$.*?^#endif"
    r"|^#(?:include|endif|define \w+_API )[^\n]*|^\w+_API ",
    re.M | re.S,
)
MACRO = r"#define(?:\\\n|(?!/\*)[^\n])*"
DECLARATION = r"\w[^;{]*(?:\{\n.*?\n\}|\{[^\n]*\})?;"
ITEM = re.compile(rf"(?P<code>{MACRO}|{DECLARATION}) *(?P<remark>{COMMENT})?|{COMMENT}", re.S)


def _groups(header: Path) -> Iterator[list[re.Match[str]]]:
    """A blank line or a comment begins a new group of items."""
    rest = BOILERPLATE.sub("", header.read_text(encoding="utf-8")).strip()
    group = []
    while rest:
        item = ITEM.match(rest.lstrip())
        if not item:
            raise SystemExit(f"{header}: expected a comment, a macro or a declaration: {rest.strip().splitlines()[0]}")
        group.append(item)
        rest = item.string[item.end() :]
        if not rest or rest.startswith(("\n\n", "\n/*")):
            yield group
            group = []


def _comment(comment: str) -> str:
    text = re.sub(r"\n *(\* |\*(?=\n))?", "\n", comment[2:-2]).strip()
    heading = re.fullmatch(r"-{3,} (.*) -{3,}", text)
    return f"## {heading[1][0].upper()}{heading[1][1:]}\n\n" if heading else prose(text)


def _declaration(item: re.Match[str], description: str, header_text: str) -> str:
    code = item["code"].strip()
    description += _comment(item["remark"]) if item["remark"] else ""
    with_source = f"{description}```c\n{code}\n```\n\n"
    if macro := re.match(r"#define (\w+)", code):
        return directive("c:macro", macro[1], with_source)
    if tagged := re.match(r"(struct|union|enum) (\w+)( \{|;)", code):
        # Sphinx allows one entry for a name, whether it is a tag or a function.
        is_also_function = re.search(rf"\b{tagged[2]}\(", header_text)
        is_defined_later = "{" not in code and f" {tagged[2]} {{" in header_text
        if is_also_function or is_defined_later:
            return with_source
        return directive(f"c:{tagged[1]}", tagged[2], with_source if "{" in code else description)
    if code.startswith("enum {"):
        return with_source
    signature = " ".join(re.sub(COMMENT, "", code, flags=re.S).rstrip(";").split())
    if signature.startswith("typedef "):
        return directive("c:type", signature.removeprefix("typedef "), description)
    return directive(
        "c:function" if "(" in signature else "c:var", signature, with_source if "/*" in code else description
    )


def page(header: Path) -> str:
    parts = [f"# {header.parent.name}/{header.name}\n\n"]
    text = header.read_text(encoding="utf-8")
    for group in _groups(header):
        description = "" if group[0]["code"] else _comment(group.pop(0)[0])
        if len(group) == 1:
            parts.append(_declaration(group[0], description, text))
        else:
            parts += [description, *(_declaration(item, "", text) for item in group)]
    return "".join(parts)
