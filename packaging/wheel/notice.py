# SPDX-License-Identifier: MIT
"""Writes the README.txt that lists the bundled libraries."""
from pathlib import Path
from typing import NamedTuple

import licences

INTRODUCTION = """\
This wheel bundles the libraries below, in gradwire/lib. The folders beside this file hold the packages' licence texts,
and the other files hold the common licences that those refer to. Those texts also cover parts of the packages that are
not bundled. Where a library offers a choice, the wheel's metadata names the licence that is not the GPL.

Gradwire's packaging/wheel/bundle.py strips them and changes their names and built-in paths, and links OpenBLAS
without LAPACK. All are loaded dynamically, so you can replace one with your own build of the same name.
Gradwire's own binaries also contain code from xxHash's header and from GCC's runtime library, under the licences below.

This software is based in part on the work of the Independent JPEG Group.
"""


class Section(NamedTuple):
    origin: str  # who built the libraries
    entries: list[list[str]]  # the lines about each package


def library_lines(libraries: list[str]) -> list[str]:
    """For the entry of the package that these files belong to."""
    return [f"files: {' '.join(libraries)}", f"licence: {'; '.join(dict.fromkeys(map(licences.of, libraries)))}"]


def write(out: Path, sections: list[Section]) -> None:
    paragraphs = ["\n    ".join(lines) + "\n" for origin, entries in sections for lines in ([origin], *entries)]
    (out / "README.txt").write_text("\n".join([INTRODUCTION, *paragraphs]))
