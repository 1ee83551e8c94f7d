# SPDX-License-Identifier: MIT
"""Collects the licences of the bundled libraries from their conda packages."""
import json
import re
import shutil
import sys
from pathlib import Path
from typing import Any

import licences
import notice

# Some packages lack a text that applies to them or that theirs refers to, so these are taken from the others.
COMMON_TEXTS = {
    "GPL-3.0.txt": rb"\s*GNU GENERAL PUBLIC LICENSE\s+Version 3,",
    "LGPL-2.1.txt": rb"\s*GNU LESSER GENERAL PUBLIC LICENSE\s+Version 2\.1,",
    "LGPL-3.0.txt": rb"\s*GNU LESSER GENERAL PUBLIC LICENSE\s+Version 3,",
}
ORIGIN = """\
The following are conda-forge's builds. Each recipe holds the patches and build scripts that were applied to the
source."""


def owners(prefix: Path, sources: dict[str, Path]) -> list[dict[str, Any]]:
    """The records of the packages that installed these files. Each gets the key "libraries", with their names."""
    names = {str(source.resolve().relative_to(prefix.resolve())): name for name, source in sources.items()}
    records = [json.loads(path.read_text()) for path in sorted(prefix.glob("conda-meta/*.json"))]
    for record in records:
        record["libraries"] = [names.pop(file) for file in record["files"] if file in names]
    if names:
        sys.exit(f"no package in {prefix} owns {', '.join(names)}, so the licence is unknown")
    return [record for record in records if record["libraries"]]


def copy_texts(record: dict[str, Any], unpacked: Path, out: Path) -> None:
    for folder in (unpacked / "info/licenses", unpacked / "share/licenses"):
        if folder.is_dir():
            shutil.copytree(folder, out, dirs_exist_ok=True)
    if not any(path.is_file() for path in out.rglob("*")):
        sys.exit(f"{record['name']} has no licence text in {unpacked}")


def source_url(record: dict[str, Any], unpacked: Path) -> str:
    for recipe in (unpacked / "info/recipe/rendered_recipe.yaml", unpacked / "info/recipe/meta.yaml"):
        if recipe.exists() and (found := re.search(r"^ *source:.*?url:[\s-]*(\S+)", recipe.read_text(), re.M | re.S)):
            return found[1]
    sys.exit(f"{record['name']} is under {record['license']}, but its recipe in {unpacked} names no source")


def describe(record: dict[str, Any], unpacked: Path) -> list[str]:
    lines = [f"{record['name']} {record['version']} (build {record['build']})",
             *notice.library_lines(record["libraries"])]
    if any("GPL" in licence for licence in licences.chosen(record["libraries"])):
        lines.append(f"source: {source_url(record, unpacked)}")
        lines.append(f"recipe: info/recipe in https://conda.anaconda.org/conda-forge/{record['subdir']}/{record['fn']}")
    return lines


def collect(prefix: Path, sources: dict[str, Path], out: Path) -> notice.Section:
    """Fills `out` with a folder for each package that `sources` belong to. Exits if a text is missing."""
    entries = []
    for record in owners(prefix, sources):
        unpacked = Path(record["extracted_package_dir"])
        if not unpacked.is_dir():
            sys.exit(f"{unpacked} has left micromamba's cache, and its licence with it; delete {prefix} and run again")
        copy_texts(record, unpacked, out / record["name"])
        entries.append(describe(record, unpacked))
    return notice.Section(ORIGIN, entries)


def add_common_texts(out: Path) -> None:
    texts = [path.read_bytes() for path in sorted(out.rglob("*")) if path.is_file()]
    for name, start in COMMON_TEXTS.items():
        text = next((text for text in texts if re.match(start, text)), None)
        if text is None:
            sys.exit(f"no bundled package holds the text for {name}")
        (out / name).write_bytes(text)
