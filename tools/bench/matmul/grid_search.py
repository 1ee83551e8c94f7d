# SPDX-License-Identifier: MIT
"""Times the grid search of docs/guide/python.md on one Dask worker and on several.

It has 40 fits of Classifier: eight rates and five folds, on a table of 2,500 x 16 numbers. Each worker is on an
emulated machine of its own, and runs at a share of one core. That limit includes the programs that a fit starts.
The time includes sending the data, but not starting the workers and their imports.
All numbers of workers must give the same scores.
Needs root, two idle cores, a release build, scikit-learn and Dask.
"""

import argparse
import tempfile
from pathlib import Path

import environment

# isort: split
import links
import numpy as np
import sides
import tables
from environment import count
from machines import RunFailed, emulate
from workloads import Array

_TIMEOUT_S = 900


def search(args: argparse.Namespace, workers: int) -> tuple[float, Array]:
    """Returns the seconds, and the score of each fit."""
    link = links.texts(["lan"], [f"rate={args.mbit}mbit,loss=0%"])[0]
    with tempfile.TemporaryDirectory(prefix="search-") as name, emulate(workers, link, Path(name)) as machines:
        client = sides.start_dask(machines, [args.share] * workers, "dask_search.py", "--epochs", args.epochs)
        return sides.reported_seconds(client, _TIMEOUT_S), np.load(machines.directory / "scores.npy")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    default = "default %(default)s"
    parser.add_argument("--workers", type=count, nargs="+", default=[1, 8], help=default)
    parser.add_argument("--share", type=count, default=12, help=f"of a core for each worker, in percent; {default}")
    parser.add_argument("--epochs", type=count, default=5, help=f"of each fit; {default}")
    parser.add_argument("--mbit", type=count, default=1000, help=f"each link's rate; {default}")
    args = parser.parse_args()

    results = [search(args, workers) for workers in args.workers]
    first_seconds, first_scores = results[0]
    rows = []
    for workers, (seconds, scores) in zip(args.workers, results, strict=True):
        if not np.array_equal(scores, first_scores):
            raise RunFailed(f"{workers} workers gave different scores than {args.workers[0]}")
        rows.append({"workers": workers, "seconds": f"{seconds:.1f}", "speed-up": f"{first_seconds / seconds:.2f}"})
    tables.show(f"{first_scores.size} fits, at {args.share} % of a core for each worker", rows)


if __name__ == "__main__":
    environment.run(main)
