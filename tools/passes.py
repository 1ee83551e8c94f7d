# SPDX-License-Identifier: MIT
"""usage: passes.py names | options | targets | kinds  BUILD_DIR SELECTION [FOLDER]

Defines which labels each pass selects, and prints one item a line for a configured build:
  names    the selected tests
  options  the options with which ctest selects them
  targets  the C test programs that they run
  kinds    which of these they include: c (a C test program), check (a script that only reads files),
           and script (one that runs the programs or loads the libraries)
With a FOLDER, only the tests that concern it are selected.  If GRADWIRE_ONLY lists names of tests,
only those are, and the selection may be empty.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]
ONLY = os.environ.get("GRADWIRE_ONLY", "").split()


class Selection(NamedTuple):
    """A test needs a label of each group in `required`. It is left out if it has one of each group in `excluded`.

    A `|` separates the labels of a group.
    """

    required: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()

    def options(self) -> list[str]:
        options = [word for group in self.required for word in ("-L", f"^({group})$")]
        options += [word for group in self.excluded for word in ("-LE", f"^({group})$")]
        return [*options, "-R", f"^({'|'.join(ONLY)})$"] if ONLY else options


FORKED = "imports_torch|imports_transformers|installed"  # tests/python/together.py runs these
OWN_PASS = "pytorch|installed|long|serial|integration"
NOT_SANITIZED = "slow|checks|pytorch|integration"
SELECTIONS = {
    # The gate
    "core": Selection(("core",), excluded=(OWN_PASS,)),
    "asan-rdt": Selection(("unit", "rdt/")),
    "release": Selection(excluded=(f"core|{OWN_PASS}",)),
    "finetune": Selection(("finetune",)),
    "pytorch": Selection(("pytorch",), excluded=(FORKED,)),
    "pytorch-shared": Selection(("pytorch", FORKED)),
    # The other tests of the optimized build
    "long": Selection(("long",), excluded=("serial|integration",)),
    "realtime": Selection(("serial",)),
    "integration": Selection(("integration",), excluded=(FORKED,)),
    "integration-shared": Selection(("integration", FORKED)),
    # Other builds and libraries
    "asan": Selection(excluded=(f"unit|{NOT_SANITIZED}", f"rdt/|{NOT_SANITIZED}")),
    "tsan": Selection(("threads",)),
    "versions": Selection(("pytorch|versions", FORKED), excluded=("compat",)),
    "ciphers": Selection(("ciphers",)),
    "portability": Selection(("portability",)),
    "ptx": Selection(("ptx",)),
    "musl": Selection(("program|musl",), excluded=("slow|serial",)),
    "gpu": Selection(("gpu",)),
    "quick": Selection(("unit|quick",)),
}


class Test(NamedTuple):
    name: str
    labels: list[str]
    command: list[str]  # empty if its program is not built yet
    targets: list[str]

    def kind(self) -> str:
        if self.targets:
            return "c"
        return "check" if "checks" in self.labels else "script"


def selected(build: Path, selection: Selection) -> list[Test]:
    """Asks ctest from a different folder, because it would replace the log of a ctest that runs in `build`."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "CTestTestfile.cmake").write_text(f"subdirs([=[{build.resolve()}]=])\n")
        listing = subprocess.check_output(["ctest", "--show-only=json-v1", *selection.options()], cwd=folder)
    tests = []
    for test in json.loads(listing)["tests"]:
        properties = {entry["name"]: entry["value"] for entry in test["properties"]}
        targets = [Path(file).name for file in properties.get("REQUIRED_FILES", [])]
        tests.append(Test(test["name"], properties.get("LABELS", []), test.get("command", []), targets))
    return tests


def narrowed(build: Path, selection: Selection, given: str) -> Selection:
    """Also requires the label of this folder or of one in it. A folder without a label takes its parent's."""
    labels = sorted({label for test in selected(build, selection) for label in test.labels if label.endswith("/")})
    top_folders = sorted({Path(label).parts[0] for label in labels})
    choices = f"choose one of these, or a folder in it: {' '.join(top_folders)}"
    folder = Path(os.path.relpath((ROOT / given).resolve(), ROOT))
    if not (ROOT / folder).is_dir():
        sys.exit(f"test: unknown folder '{given}'; {choices}")
    nearest = next((path for path in (folder, *folder.parents) if f"{path}/" in labels), folder)
    inside = [label for label in labels if Path(label).is_relative_to(nearest)]
    if not inside:
        sys.exit(f"test: no quick test concerns '{given}'; run tools/test, or {choices}")
    return Selection((*selection.required, "|".join(inside)), selection.excluded)


def main() -> None:
    if len(sys.argv) not in (4, 5):
        sys.exit(__doc__)
    query, build, name = sys.argv[1], Path(sys.argv[2]), sys.argv[3]
    if name not in SELECTIONS:
        sys.exit(f"passes.py: unknown selection '{name}'; choose from: {' '.join(SELECTIONS)}")
    selection = narrowed(build, SELECTIONS[name], sys.argv[4]) if len(sys.argv) == 5 else SELECTIONS[name]
    tests = selected(build, selection)
    if not tests and not ONLY:
        sys.exit(f"passes.py: '{name}' selects no test in {build}, which must be a configured build")
    match query:
        case "names":
            lines = [test.name for test in tests]
        case "options":
            lines = selection.options() if tests else []
        case "targets":
            lines = sorted({target for test in tests for target in test.targets})
        case "kinds":
            lines = sorted({test.kind() for test in tests})
        case _:
            sys.exit(__doc__)
    for line in lines:
        print(line)


if __name__ == "__main__":
    main()
