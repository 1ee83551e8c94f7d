#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Every relative link in the Markdown pages points to an existing file and heading.

rdt/ can be copied out of the repository, so its links must stay inside it, and it has the licence.
An argument names a directory to check instead of the source tree.
"""

import os
import pathlib
import re
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
RDT = ROOT / "rdt"
SOURCES = ("docs", "examples", "nn", "rdt", "tests", "tools")


def prose(page):
    """The text of a page without its fenced code blocks."""
    return re.sub(r"(?ms)^```.*?^```", "", page.read_text(encoding="utf-8"))


def anchors(page):
    titles = re.findall(r"(?m)^#+ (.*)", prose(page))
    return {re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in titles}


def relative_links(page):
    text = re.sub(r"`[^`]*`", "", prose(page))
    return re.findall(r"\]\((?![a-z]+:)([^)\s]+)", text)


def links_that_leave(directory, page):
    """The links that would break if the directory were copied elsewhere under a different name."""
    for link in relative_links(page):
        target = os.path.normpath(page.parent.relative_to(directory) / link.partition("#")[0])
        if os.path.isabs(target) or target.split("/")[0] == "..":
            yield link


def rdt_faults():
    for page in sorted(RDT.rglob("*.md")):
        for link in links_that_leave(RDT, page):
            yield f"{page}: link leaves rdt/: {link}"
    licence = RDT / "LICENSE"
    if licence.is_symlink() or licence.read_bytes() != (ROOT / "LICENSE").read_bytes():
        yield f"{licence}: must be a copy of the repository's LICENSE"


def broken_links(page):
    for link in relative_links(page):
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

        top = page.parent.parent
        outside = ["../../b.md#c", f"../../{top.name}/b.md", "/b.md"]
        page.write_text(" ".join(f"[a]({link})" for link in ["#a", "../b.md", *outside]))
        assert list(links_that_leave(top, page)) == outside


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
    if len(sys.argv) == 1:
        faults += rdt_faults()
    print("\n".join(faults) or f"links: {len(pages)} pages, no broken links")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
