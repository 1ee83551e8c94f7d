# SPDX-License-Identifier: MIT
"""usage: format_numbers.py

Compares the manual's table of format numbers with the constants in the source, and with the numbers in the fixtures.
"""

import json
import pickletools
import re
import sys
from collections.abc import Callable, Iterator
from lzma import decompress
from pathlib import Path
from typing import NamedTuple

from workspace import FIXTURES

SOURCE = FIXTURES.parents[2]
MANUAL = "docs/reference/run-directory.md"
# A new store's constant must be in STORES, and this finds those with the usual names.
CONSTANT = re.compile(r"\b(?:[A-Z_]*_)?FORMAT\b[\w, ]* = (?:\"[\w.]+\", )?\d")
PRODUCT = ("cluster", "coordinator", "lib", "node", "python")
UNWRITTEN = "python/gradwire/torch/_diloco_migration.py"  # Its number only serves to refuse a later one.


def in_text(path: Path) -> int:
    """Reads the first number under the key "format", also in JSON that is quoted in a safetensors file."""
    return int(re.search(rb"""["']format\\?["']: ?(\d+)""", path.read_bytes())[1])


def in_json(path: Path) -> int:
    return json.loads(path.read_text())["format"]


def in_pickle(path: Path) -> int:
    """Reads the last number under the key "format", which is that of the outermost object.  It imports no class."""
    memo, previous, numbers = [], None, []
    for opcode, argument, _ in pickletools.genops(path.read_bytes()):
        if opcode.name == "MEMOIZE":
            memo.append(previous)
            continue
        if previous == "format" and opcode.name == "BININT1":
            numbers.append(argument)
        previous = memo[argument] if opcode.name.endswith("GET") else argument
    return numbers[-1]


def in_journal(path: Path) -> int:
    return int(decompress(path.read_bytes()).removeprefix(b"GWTILES")[:1])


def in_progress(path: Path) -> int:
    """programs/member.c writes two floats before it."""
    return int.from_bytes(path.read_bytes()[8:12], "little")


def in_metadata(path: Path) -> int:
    return int(re.search(rb'"gradwire\.version": ?"(\d+)"', path.read_bytes())[1])


def in_trainer_record(path: Path) -> int:
    """The record is a tensor of JSON text, so its quotes are not escaped as those in the file's header are."""
    return int(re.search(rb'"format": (\d+)', path.read_bytes())[1])


class Store(NamedTuple):
    file: str  # of the source
    constant: str
    fixtures: str  # a pattern within the folder of a release
    read: Callable[[Path], int] = in_json


PACKAGE = "python/gradwire"
ELASTIC_FIXTURES = "elastic/stopped/sync/step-*.safetensors"
# By the first cell of their rows in the manual.
STORES = {
    "A training's directory": Store("cluster/config/config.h", "CONFIG_FORMAT", "runs/*/ckpt-*/state.json"),
    "A model from `Model.save` or `gradwire export`, or a pickled one": Store(
        f"{PACKAGE}/_model_migration.py", "FORMAT", "models/*/saved.safetensors", in_text
    ),
    "A pickled scikit-learn estimator": Store(
        f"{PACKAGE}/_estimator_migration.py", "PICKLE_FORMAT", "estimators/*.pickle", in_pickle
    ),
    "An unfinished product or search": Store(
        "coordinator/store/tile_journal.h", "TILE_JOURNAL_FORMAT", "products/*/matmul.journal.xz", in_journal
    ),
    "A group's directory": Store(
        "coordinator/store/group_files.h", "GROUP_FORMAT", "groups/*/is-group", lambda path: int(path.read_text())
    ),
    "The progress of an elastic member": Store(
        "lib/src/elastic/trainer.c", "PROGRESS_VERSION", "progress/sync", in_progress
    ),
    "A checkpoint of `Elastic` for NumPy": Store(
        f"{PACKAGE}/elastic/_stored.py", "number", "numpy/stopped/*/step-*.safetensors", in_text
    ),
    "A checkpoint of `Elastic` for PyTorch": Store(
        f"{PACKAGE}/torch/elastic/_migration.py", "CHECKPOINT_FORMAT", ELASTIC_FIXTURES, in_text
    ),
    "The encoding of a PyTorch state as safetensors": Store(
        f"{PACKAGE}/torch/_common/_stored.py", "_VERSION", ELASTIC_FIXTURES, in_metadata
    ),
    "A checkpoint of `Split`": Store(
        f"{PACKAGE}/torch/split/_migration.py", "CHECKPOINT_FORMAT", "split/stopped/*/step-*/manifest.json"
    ),
    "The state of a `Trainer` with `make_elastic`": Store(
        f"{PACKAGE}/transformers/_migration.py",
        "TRAINER_FORMAT",
        "trainer/stopped/_gradwire/*/step-*.safetensors",
        in_trainer_record,
    ),
    "A run with a ticket": Store(f"{PACKAGE}/_hosting/_migration.py", "RUN_FORMAT", "run/out/.gradwire/run.json"),
    "The list of a script's outputs": Store(f"{PACKAGE}/_script_job/_outputs.py", "_FORMAT", "outputs/written.json"),
    "A result of `finetune`": Store(
        f"{PACKAGE}/finetune/result/_migration.py", "ORIGIN_FORMAT", "finetune/finished/*/gradwire.json"
    ),
    "A joiner's directory": Store(f"{PACKAGE}/_hosting/joiner/_slot.py", "_FORMAT", "run/cache/runs/*/*/slot.json"),
    "The record of a federated site": Store(
        "node/federated/site_record.h",
        "SITE_RECORD_FORMAT",
        "sites/*/gradwire/sums",
        lambda path: int(path.read_text().split()[1]),
    ),
    "A pool": Store(f"{PACKAGE}/_hosting/host/_pool.py", "_FORMAT", "pool/state/gradwire/pools/*/pool.json"),
    "The machines of a pool": Store(
        f"{PACKAGE}/_hosting/host/_known_machines.py", "_FORMAT", "pool_machines/state/gradwire/pools/*/machines.json"
    ),
}


class Row(NamedTuple):
    number: int
    since: str  # the first release that wrote it


def documented() -> dict[str, Row]:
    section = (SOURCE / MANUAL).read_text().partition("\n## Format numbers\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| (.+?) \| .+ \| (\d+) \| ([\d.]+) \|$", section, re.M)
    return {name: Row(int(number), since) for name, number, since in rows}


def written_number(store: Store) -> int:
    """Reads `NAME = 1` in C or Python, or its place in `NAME, OTHER = 1, 2`."""
    text = (SOURCE / store.file).read_text()
    names, values = re.search(rf"((?:\w+, )*\b{store.constant}\b(?:, \w+)*) = (.*)", text).groups()
    value = values.split(", ")[names.split(", ").index(store.constant)]
    return int(re.match(r'"?(\d+)', value)[1])


def as_numbers(release: str) -> list[int]:
    return [int(part) for part in release.split(".")]


def recorded_numbers(store: Store, since: str) -> set[int]:
    """Earlier releases are left out, because their fixtures may have no number."""
    releases = [folder for folder in FIXTURES.glob("*.*.*") if as_numbers(folder.name) >= as_numbers(since)]
    return {store.read(path) for folder in releases for path in folder.glob(store.fixtures)}


def problems() -> Iterator[str]:
    rows = documented()
    unreleased = re.search(r"project\(gradwire VERSION ([\d.]+)", (SOURCE / "CMakeLists.txt").read_text())[1]
    for name in sorted(rows.keys() ^ STORES.keys()):
        yield f"{name}: must be both in the table of {MANUAL} and in STORES"
    for name, store in STORES.items():
        if not (row := rows.get(name)):
            continue
        if (number := written_number(store)) != row.number:
            yield f"{name}: {MANUAL} has format {row.number}, and {store.file} has {number}"
        # A fixture comes from a release, so a new number gets its own only when the version is raised.
        if row.since != unreleased and (recorded := recorded_numbers(store, row.since)) != {row.number}:
            yield f"{name}: the fixtures since {row.since} have the formats {sorted(recorded)}; expected {row.number}"

    listed = {SOURCE / store.file for store in STORES.values()} | {SOURCE / UNWRITTEN}
    for path in (path for folder in PRODUCT for path in (SOURCE / folder).rglob("*")):
        if path.suffix in (".c", ".h", ".py") and path not in listed:
            if "FORMAT" in (text := path.read_text()) and CONSTANT.search(text):
                yield f"{path.relative_to(SOURCE)}: its format number must be in the table of {MANUAL} and in STORES"


if __name__ == "__main__":
    sys.exit("\n".join(problems()) or None)
