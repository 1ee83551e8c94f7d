# SPDX-License-Identifier: MIT
"""usage: includers.py <PATHS

Prints the C files among these paths, and all that include one of the paths, also through other files.
Run it from the root of the tree.
"""

import posixpath
import sys
from collections import defaultdict
from pathlib import Path

import layers


def includers_of_each(files: set[str], known: set[str]) -> dict[str, set[str]]:
    """A name that is not beside its includer counts for each path that ends with it, whatever the -I options are."""
    by_last_part = defaultdict(list)
    for path in known:
        by_last_part[posixpath.basename(path)].append(path)
    includers = defaultdict(set)
    for path in files:
        for match in filter(None, map(layers.INCLUDE.match, Path(path).read_text().splitlines())):
            beside = posixpath.normpath(posixpath.join(posixpath.dirname(path), match[2]))
            ending = "/" + posixpath.normpath(match[2]).rpartition("../")[2]
            if match[1] == '"' and beside in files:
                includers[beside].add(path)
                continue
            for candidate in by_last_part[posixpath.basename(ending)]:
                if f"/{candidate}".endswith(ending):
                    includers[candidate].add(path)
    return includers


def main() -> None:
    files, affected = set(layers.tree()), set(sys.stdin.read().splitlines())
    includers = includers_of_each(files, files | affected)
    unvisited = list(affected)
    while unvisited:
        found = includers[unvisited.pop()] - affected
        affected |= found
        unvisited += found
    for path in sorted(affected & files):
        print(path)


if __name__ == "__main__":
    main()
