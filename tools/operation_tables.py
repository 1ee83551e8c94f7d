# SPDX-License-Identifier: MIT
"""Finds C code that branches on the kind of a matrix operation instead of asking its table. layers.py runs it."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

_FOLDERS = ("blocks/", "cluster/", "coordinator/", "node/")
_KIND = r"(?:BLOCK_(?:MULTIPLY|COMBINE|INFER|SEARCH)|&\w+_op_(?:product|sum|inference|search))\b"
_COMPARISON = r"(?:[=!]=|[<>]=?)"
_BRANCH = re.compile(rf"(?:{_COMPARISON}|\bcase)\s*{_KIND}|{_KIND}\s*{_COMPARISON}|\bis_search\b")


def faults(paths: Iterable[str]) -> Iterator[str]:
    """A kind may be assigned, asserted, or used as the index of a table."""
    for path in paths:
        text = Path(path).read_text() if path.startswith(_FOLDERS) else ""
        for branch in _BRANCH.finditer(text):
            lines = text[: branch.start()].split("\n")
            if "assert(" not in lines[-1]:
                yield f"{path}:{len(lines)}: branches on the kind of operation; add an entry to ops/op.h of its layer"
