# SPDX-License-Identifier: MIT
"""Unfinished products and searches that are damaged, unreadable or met by a different command."""

import json
import os
import shutil
import statistics
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
from matrix_files import HEAD_LEN, RECORD_LEN, Files, assert_equal, integers

from gradwire import BIN, SANITIZERS, finish, main, one_line, wait_for, wait_until


def imitate_share() -> None:
    """It applies to the programs of every later Place."""
    os.environ["LD_PRELOAD"] = str(BIN.parent / "bin-tests/imitated_share.so")
    SANITIZERS["ASAN_OPTIONS"] += ":verify_asan_link_order=0"


class Job(Files):
    """Its inputs are small integers, so NumPy's result is exact."""

    def __init__(self, kind: str) -> None:
        super().__init__()
        self.out, self.partial, self.earlier = (self.path / f"c.csv{end}" for end in ("", ".partial", ".earlier"))
        self.journal = self.partial / "matmul.journal"
        shape, self.words = {
            "product": ((140, 150), "matmul a.npy b.npy --transpose-b"),
            "marked": ((140, 23), "matmul a.npy b.npy --transpose-b"),  # See faulty_node.c.
            "gram": ((150, 20), "matmul a.npy a.npy --transpose-b"),
            "sums": ((5000, 130), "matmul a.npy a.npy --transpose-a"),
            "add": ((200, 200), "matmul a.npy b.npy --op add"),
            "top": ((1000, 128), "nearest a.npy b.npy --metric dot --top 5"),
            "within": ((1000, 128), "nearest a.npy b.npy --metric dot --within 800"),
        }[kind]
        a, b = integers(2, *shape).astype("f4")
        self.save(a=a, b=b)
        self.is_search = kind in ("top", "within")
        self.expected = a + b if kind == "add" else a.T @ a if kind == "sums" else a @ (a if kind == "gram" else b).T
        if self.is_search:
            scores = self.expected
            best = np.repeat(range(len(a)), 5), np.argsort(-scores, kind="stable")[:, :5].ravel()
            pairs = best if kind == "top" else np.nonzero(scores >= 800)
            self.expected = np.column_stack([*pairs, scores[pairs]])

    def run(self, words: str = "", expect: int = 0, **keys: Any) -> str:
        line = f"{self.words} -o c.csv --standalone 0 --threads 1 --json {words}"
        report, self.log = finish(self.coordinator(*line.split(), **keys), expect)
        return report

    def store_all_tiles(self) -> int:
        """A directory in the place of the temporary output keeps the job from finishing."""
        (self.partial / "scratch").mkdir(parents=True)
        self.journal.touch()
        self.run(expect=1)
        one_line(self.log, r"resume from (\d+) of \1 tiles")
        (self.partial / "scratch").rmdir()
        return self.recorded()

    def store_all_tiles_unpacked(self) -> int:
        """Leaves the row-major layout of a .npy result. Packed tiles were copied there before the job failed."""
        tiles = self.store_all_tiles()
        (self.partial / "tiles").unlink(missing_ok=True)
        return tiles

    def tiles_file(self) -> Path:
        return next(path for name in ("matches", "tiles", "sums", "result") if (path := self.partial / name).exists())

    def complete(self, words: str = "", **keys: Any) -> int:
        """Checks the result, and returns the number of tiles that were kept."""
        resumed = json.loads(self.run(words, **keys))["blocks_resumed"]
        assert_equal(np.loadtxt(self.out, delimiter=",", skiprows=int(self.is_search)), self.expected)
        assert not self.partial.exists(), os.listdir(self.partial)
        return resumed


def overwrite(path: Path, at: int, content: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(at)
        file.write(content)


def damages(job: Job, tiles: int) -> Iterator[tuple[Callable[[], object], range]]:
    """Yields each kind of damage, with the numbers of tiles that may survive it."""
    data, plan = job.tiles_file(), job.partial / "matmul.plan"
    size, some, every = data.stat().st_size, range(tiles // 2, tiles), range(tiles, tiles + 1)
    yield lambda: overwrite(data, size * 7 // 8 // 16 * 16, bytes(32)), some
    yield lambda: overwrite(data, size - 590, b"AAAA"), some  # In X'X, this is in a mirror image.
    yield lambda: os.truncate(data, size - 1), some
    yield lambda: overwrite(data, size, b"more"), every
    yield data.unlink, range(1)
    yield lambda: overwrite(job.journal, HEAD_LEN + 9, b"AAAA"), range(tiles - 1, tiles)
    yield lambda: overwrite(job.journal, 9, b"AAAA"), every
    yield job.journal.unlink, range(1)
    yield lambda: overwrite(plan, 72, b"AAAA"), every


def check_damage(kinds: str, *, is_packed: bool = False) -> None:
    for kind in kinds.split():
        with Job(kind) as job:
            tiles = job.store_all_tiles() if is_packed else job.store_all_tiles_unpacked()
            assert tiles > 2 and (not is_packed or job.tiles_file().name == "tiles"), (kind, tiles)
            if is_packed:
                (job.partial / "result").unlink()  # It is a complete copy, which would replace missing tiles.
            kept = shutil.copytree(job.partial, job.path / "kept")
            for number, (damage, survivors) in enumerate(damages(job, tiles)):
                shutil.copytree(kept, job.partial, dirs_exist_ok=True)
                damage()
                assert job.complete() in survivors, (kind, number, job.log)


def damaged_while_running() -> None:
    for kind in ("gram", "sums", "add"):
        with Job(kind) as job:
            tiles = job.store_all_tiles_unpacked()
            overwrite(job.journal, HEAD_LEN + 9, b"AAAA")  # The run then waits for a node to repeat this tile.
            run = job.coordinator(*f"{job.words} -o c.csv --listen 127.0.0.1:0".split())
            port = wait_for(run, r"listening at 127.0.0.1:(\d+)\D")[1]
            data = job.tiles_file()
            if kind == "add":  # The open file stays intact, but loses its name.
                shutil.copy(data, job.path / "copy").replace(data)
            overwrite(data, data.stat().st_size - 4, b"AAAA")
            job.node(port)
            one_line(finish(run, 1)[1], "damaged on disk")
            assert not job.out.exists()
            assert job.complete() == tiles - 1, job.log


def damaged_products() -> None:
    check_damage("gram sums add")


def damaged_searches() -> None:
    check_damage("top within")


def damaged_packed_tiles() -> None:
    check_damage("product", is_packed=True)  # A CSV result needs no share for that.
    imitate_share()
    check_damage("gram", is_packed=True)


def read_errors() -> None:
    imitate_share()
    for kind in ("product", "top", "within"):
        with Job(kind) as job:
            tiles = job.store_all_tiles()
            job.run(expect=1, env={**os.environ, "UNREADABLE": job.tiles_file().name})
            one_line(job.log, "cannot be read: Input/output error")
            assert job.complete() == tiles
    with Job("sums") as job:  # Its `result` has only the total of the partial sums.
        job.run(expect=1, env={**os.environ, "UNWRITTEN": "result"})
        one_line(job.log, "damaged on disk")
        tiles = job.recorded()
        assert not job.out.exists() and job.complete() == tiles > 0


def disagreement() -> None:
    """Three late nodes have two tiles, so two of them compute the same one, however the tiles are assigned."""
    with Job("marked") as job:
        job.words += " --check"
        tiles = job.store_all_tiles()
        job.words = job.words.removesuffix(" --check")
        os.truncate(job.journal, HEAD_LEN + (tiles - 2) * RECORD_LEN)
        run = job.coordinator(*f"{job.words} -o c.csv --listen 127.0.0.1:0".split())
        address = wait_for(run, r"listening at (127.0.0.1:\d+)\D")[1]
        node = BIN.parent / "bin-tests/faulty_node", "--join", address, "--threads", 1
        for _ in range(3):
            job.start(*node, env={**os.environ, "SEARCH_FAULT": "late"})
        wait_until(lambda: len(list(job.path.glob("waiting-*"))) == 3, "a tile on each node")
        columns = statistics.mode(path.name.split("-")[1] for path in job.path.glob("waiting-*"))
        first, second, *_ = job.path.glob(f"waiting-{columns}-*")
        first.unlink()
        wait_until(lambda: job.recorded() == tiles - 1, "the first copy")
        second.unlink()
        one_line(finish(run, 1)[1], "differently; use --check")

        job.run(expect=3)
        one_line(job.log, "add --check, or delete it")
        assert job.recorded() >= tiles - 1
        assert job.complete("--check") == tiles - 2, job.log


def mismatches() -> None:
    for kind in ("product", "top"):
        with Job(kind) as job:
            tiles = job.store_all_tiles()
            assert job.complete("--header-a no") == 0 and "c.csv.earlier/1, because" in job.log, job.log

            original, expected = job.bytes("a.npy"), job.expected
            job.save(a=-np.load(job.path / "a.npy"))
            job.store_all_tiles()
            (job.path / "a.npy").write_bytes(original)
            assert job.complete() == tiles and "earlier/2, because the first input has changed" in job.log, job.log

            job.save(a=-np.load(job.path / "a.npy"))
            assert json.loads(job.run())["blocks_resumed"] == tiles and not job.earlier.exists(), job.log
            if not job.is_search:
                assert_equal(np.loadtxt(job.out, delimiter=","), -expected)


if __name__ == "__main__":
    cases = (damaged_products, damaged_searches, damaged_packed_tiles, damaged_while_running, read_errors, mismatches)
    main({case.__name__: case for case in (*cases, disagreement)})
