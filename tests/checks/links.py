#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Every relative link in the Markdown pages points to an existing file and heading.

An argument names a directory to check instead of the source tree.
"""

import pathlib
import re
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCES = ("docs", "examples", "nn", "rdt", "tests", "tools")


def prose(page):
    """The text of a page without its fenced code blocks."""
    return re.sub(r"(?ms)^```.*?^```", "", page.read_text(encoding="utf-8"))


def anchors(page):
    titles = re.findall(r"(?m)^#+ (.*)", prose(page))
    return {re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in titles}


def broken_links(page):
    text = re.sub(r"`[^`]*`", "", prose(page))
    for link in re.findall(r"\]\((?![a-z]+:)([^)\s]+)", text):
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        has_anchor = anchor and target.suffix == ".md"
        if not target.exists() or (has_anchor and anchor not in anchors(target)):
            yield link


def check_detection():
    with tempfile.TemporaryDirectory() as directory:
        page = pathlib.Path(directory) / "a.md"
        page.write_text(
            "# 1. A `title`\n[ok](a.md#1-a-title) [web](https://example.org) `f[0](x)`\n"
            "```\n# comment\n[code](c.md)\n```\n![`file`](b.png) [heading](#comment)\n"
        )
        assert list(broken_links(page)) == ["b.png", "#comment"]


def main():
    check_detection()
    pages = [*ROOT.glob("*.md"), *(p for name in SOURCES for p in (ROOT / name).rglob("*.md"))]
    index = ROOT / "docs/README.md"
    if len(sys.argv) > 1:
        index = pathlib.Path(sys.argv[1], "README.md")
        pages = list(index.parent.rglob("*.md"))
    assert index in pages
    faults = [
        f"{page}: broken link: {link}"
        for page in sorted(pages)
        for link in broken_links(page)
    ]
    print("\n".join(faults) or f"links: {len(pages)} pages, no broken links")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
