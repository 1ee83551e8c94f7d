# SPDX-License-Identifier: MIT
"""Writes the README.txt that lists the bundled libraries."""
from pathlib import Path

INTRODUCTION = """\
This wheel bundles the libraries below, in gradwire/lib. The folders beside this file hold the packages' licence texts,
and the other files hold the common licences that those refer to.

{origin}

Gradwire's packaging/wheel/bundle.py strips them and changes their names and built-in paths, and links OpenBLAS
without LAPACK. All are loaded dynamically, so you can replace one with your own build of the same name.
Gradwire's own binaries also contain code from xxHash's header and from GCC's runtime library, under the licences below.

This software is based in part on the work of the Independent JPEG Group.
"""


def write(out: Path, origin: str, entries: list[list[str]]) -> None:
    """`origin` says who built the libraries. An entry is the lines about one package."""
    paragraphs = ["\n    ".join(lines) + "\n" for lines in entries]
    (out / "README.txt").write_text("\n".join([INTRODUCTION.format(origin=origin), *paragraphs]))
