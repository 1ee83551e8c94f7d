# SPDX-License-Identifier: MIT
"""Collects the manual for Sphinx, by following the links from docs/README.md.

The pages are written for GitHub, where a link may lead to any file or folder. Each such target gets a page of its own,
so the site works without the repository. The sections of docs/README.md become those of the sidebar.
"""

import os
import re
import shutil
from collections.abc import Iterable
from pathlib import Path

INDEX = Path("docs/README.md")
IMAGES = {".png", ".svg"}
LANGUAGES = {".c": "c", ".h": "c", ".py": "python", ".json": "json"}
# Code is matched first, so that f[0](x) in it is not taken for a link.
CODE_OR_LINK = re.compile(r"^```.*?^```|`[^`]*`|\]\((?![a-z]+:)(?P<path>[^)#\s]+)", re.M | re.S)


def toctree(names: Iterable[str], *options: str) -> str:
    return "\n".join(["", "```{toctree}", *options, "", *names, "```", ""])


def _staged(path: Path) -> Path:
    """Where a path of the repository is in Sphinx's input."""
    if path == INDEX:
        return Path("index.md")
    return path if path.suffix in {".md", *IMAGES} else Path("files", f"{path}.md")


def _target(folder: Path, link: str) -> Path:
    return Path(os.path.normpath(folder / link))


def _sidebar(index: str) -> str:
    trees = []
    for section in index.split("\n## ")[1:]:
        links = dict.fromkeys(filter(None, CODE_OR_LINK.findall(section)))
        names = (str(_staged(_target(INDEX.parent, link))) for link in links)
        trees.append(toctree(names, ":hidden:", f":caption: {section.splitlines()[0]}"))
    return "".join(trees)


class Pages:
    """Copies pages from the repository at `root` to `source`. Other paths are relative to those."""

    def __init__(self, root: Path, source: Path) -> None:
        self._root, self._source = root, source
        self._found = [INDEX]
        self.faults: list[str] = []

    def write(self, staged: Path, text: str) -> None:
        self._destination(staged).write_text(text, encoding="utf-8")

    def collect(self, end_of_index: str) -> None:
        for path in self._found:  # The list grows as links are followed.
            if path.suffix in IMAGES:
                shutil.copy(self._root / path, self._destination(path))
            elif path == INDEX:
                self.write(_staged(path), self._page(path) + _sidebar(self._read(path)) + end_of_index)
            else:
                self.write(_staged(path), self._page(path))
        for page in sorted(self._root.glob("docs/**/*.md")):
            if page.relative_to(self._root) not in self._found:
                self.faults.append(f"{page.relative_to(self._root)}: no link leads to this page; add it to {INDEX}")

    def _destination(self, staged: Path) -> Path:
        (self._source / staged).parent.mkdir(parents=True, exist_ok=True)
        return self._source / staged

    def _read(self, path: Path) -> str:
        return (self._root / path).read_text(encoding="utf-8")

    def _page(self, path: Path) -> str:
        """`orphan` allows a page to be missing from the sidebar."""
        if path.suffix == ".md":
            text = self._read(path).replace("```csv\n", "```text\n")  # Pygments has no lexer for CSV.
            return "---\norphan: true\n---\n" + CODE_OR_LINK.sub(lambda match: self._follow(path, match), text)
        head = f"---\norphan: true\nnosearch: true\n---\n# `{path}`\n\n"
        if (self._root / path).is_dir():
            names = sorted(entry.name for entry in (self._root / path).glob("[!.]*") if entry.name != "__pycache__")
            return head + "".join(f"- [`{name}`]({self._link(path, path / name)})\n" for name in names)
        return f"{head}``````{LANGUAGES.get(path.suffix, 'text')}\n{self._read(path)}\n``````\n"

    def _follow(self, page: Path, match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        return "](" + self._link(page, _target(page.parent, match["path"]))

    def _link(self, page: Path, target: Path) -> str:
        is_outside = target.is_absolute() or ".." in target.parts
        if is_outside or not (self._root / target).exists():
            self.faults.append(f"{page}: broken link: {target} is not in the repository")
        elif target not in self._found:
            self._found.append(target)
        return os.path.relpath(_staged(target), _staged(page).parent)
