#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""docs/design/folders.md names every folder of the source that has a file, and none that does not exist."""

import os
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = "docs/design/folders.md"
# The page describes the subfolders of these together.
COLLECTIONS = ("tests/compat/fixtures/", "tests/fuzz/corpus/")


def is_generated(name):
    return name.startswith((".", "build")) or name.endswith(("__pycache__", ".egg-info"))


def folders_with_files(top):
    for path, subfolders, files in os.walk(ROOT / top):
        folder = f"{Path(path).relative_to(ROOT)}/"
        subfolders[:] = [] if folder in COLLECTIONS else [name for name in subfolders if not is_generated(name)]
        if files:
            yield folder


def main():
    named = set(re.findall(r"`([\w./]+/)`", (ROOT / PAGE).read_text()))
    # Users keep their own runs and environments at the top, so a new folder there counts only if it is built.
    tops = {folder.split("/")[0] for folder in named} | {path.parent.name for path in ROOT.glob("*/CMakeLists.txt")}
    present = {folder for top in tops for folder in folders_with_files(top)}
    faults = [f"{PAGE} does not name {folder}" for folder in sorted(present - named)]
    faults += [f"{PAGE} names {folder}, which does not exist" for folder in named if not (ROOT / folder).is_dir()]
    sys.exit("\n".join(faults) or 0)


if __name__ == "__main__":
    main()
