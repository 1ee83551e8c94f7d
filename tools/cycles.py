#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Find call cycles between the object files of a build.

A file depends on another if it uses a function or variable that the other defines.  Shared headers
hide such cycles from tools/layers.py.  Exit codes: 0 no cycle, 1 cycles found, 2 bad arguments or
an incomplete build.
"""
import argparse
import json
import shlex
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

Graph = dict[Path, dict[Path, set[str]]]  # caller -> callee -> symbols


def objects(build: Path, folders: list[Path]) -> set[tuple[Path, Path]]:
    """(source, object) pairs.  The compilation database omits stale objects of deleted sources."""
    entries = json.loads((build / "compile_commands.json").read_text())
    pairs = set()
    for folder in folders:
        root = folder.resolve()
        inside = [entry for entry in entries if Path(entry["file"]).resolve().is_relative_to(root)]
        if not inside:
            raise ValueError(f"{build} compiles no source file in {folder}")
        for entry in inside:
            words = shlex.split(entry["command"])
            source = folder / Path(entry["file"]).resolve().relative_to(root)
            pairs.add((source, Path(entry["directory"], words[words.index("-o") + 1])))
    return pairs


def dependencies(pairs: set[tuple[Path, Path]]) -> Graph:
    users: dict[str, set[Path]] = defaultdict(set)
    owners: dict[str, set[Path]] = defaultdict(set)
    sources = {str(path): source for source, path in sorted(pairs)}
    for path in sources:
        if not Path(path).exists():
            raise ValueError(f"{path} is missing; build it first")
    # One call, because nm takes longer to load its plugins than to read a file.
    listing = subprocess.check_output(["nm", "--extern-only", "--portability", "--print-file-name", *sources],
                                      text=True)
    for line in listing.splitlines():
        path, _, entry = line.rpartition(": ")
        symbol, kind = entry.split()[:2]
        (users if kind in "Uvw" else owners)[symbol].add(sources[path])
    graph: Graph = {source: {} for source, _ in pairs}
    for symbol, callers in users.items():
        for caller in callers:
            for callee in owners[symbol] - {caller}:
                graph[caller].setdefault(callee, set()).add(symbol)
    return graph


def reachable(graph: Graph, start: Path) -> set[Path]:
    seen: set[Path] = set()
    pending = [start]
    while pending:
        new = graph[pending.pop()].keys() - seen
        seen |= new
        pending += new
    return seen


def cycles(graph: Graph) -> list[tuple[Path, ...]]:
    """The groups of files that all reach each other (strongly connected components)."""
    reach = {source: reachable(graph, source) for source in graph}
    groups = {tuple(sorted(other for other in reach[source] if source in reach[other])) for source in graph}
    return sorted(group for group in groups if group)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path, metavar="BUILD_DIR", help="a finished CMake build")
    parser.add_argument("folders", type=Path, nargs="+", metavar="DIR", help="source folders, checked together")
    options = parser.parse_args()
    try:
        graph = dependencies(objects(options.build, options.folders))
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        print(f"cycles: {error}", file=sys.stderr)
        return 2
    groups = cycles(graph)
    for group in groups:
        print(f"cycle of {len(group)} files:")
        for caller in group:
            for callee in sorted(graph[caller].keys() & set(group)):
                print(f"  {caller} -> {callee}: {', '.join(sorted(graph[caller][callee]))}")
    print(f"cycles: {len(groups)} found in {len(graph)} files")
    return 1 if groups else 0


if __name__ == "__main__":
    sys.exit(main())
