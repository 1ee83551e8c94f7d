# SPDX-License-Identifier: MIT
"""What Gradwire's side of a race costs the host, on a stand-in for the driver that takes no time.

Each function has the name and the arguments of its race. The results are meaningless, so nothing checks them.
"""

import ctypes
import functools
import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import gradwire
import numpy as np
import product_races
import records
import search_races
import training_races
from racing import Race, time_text

Counts = Counter[str]
_REPEATS = 2
_PROOF_LAUNCHES_MAX = 100
_ON_THE_CARD = ("--standalone", 0, "--device", "gpu")
_WARM_UP_ROWS = 1280  # The card gets a search of so many rows.


def _parse(text: str) -> Counts:
    return Counter({name: int(value) for name, value in re.findall(r"(\w+)=(\d+)", text)})


def _report(race: Race, work: str, counts: Counts, per: int = 1) -> None:
    if counts["launches"] == 0:
        sys.exit(f"{work} has not used the card")
    names = {"Uploaded": "uploaded_bytes", "Downloaded": "downloaded_bytes", "Launches": "launches", "Waits": "waits"}
    cells = {column: f"{counts[name] / per:,.2f}".removesuffix(".00") for column, name in names.items()}
    records.append(race.results, {"Work": work, "CPU time": time_text(counts["host_cpu_us"] / 1e6 / per)} | cells)


def _run(program: str, *words: object, real_launches: int) -> subprocess.CompletedProcess[str]:
    """`program` is a path within the build."""
    path = Path(os.environ["GRADWIRE_BIN"]).parent / program
    environment = os.environ | {"STAND_IN_COUNTS": "1", "STAND_IN_INSTANT_AFTER": str(real_launches)}
    arguments = map(str, (*words, *_ON_THE_CARD))
    return subprocess.run([path, *arguments], env=environment, capture_output=True, text=True, check=False)


def _has_used_card(done: subprocess.CompletedProcess[str]) -> bool:
    return done.returncode == 0 and "CPU instead" not in done.stderr


def _line(done: subprocess.CompletedProcess[str], start: str) -> Counts:
    """Returns the counts in the line of stderr that begins like this."""
    found = re.search(rf"^{start}.*", done.stderr, re.MULTILINE)
    if not found or not _has_used_card(done):
        sys.exit(f"{done.args} has failed, or has not used the card:\n{done.stderr.rstrip()}")
    return _parse(found[0])


def _train(race: Race, config: records.Record, epochs: int) -> subprocess.CompletedProcess[str]:
    path = race.directory / "job.json"
    path.write_text(json.dumps(config | {"train": config["train"] | {"epochs": epochs}}))
    out = race.directory / f"run-{epochs}"
    return _run("bin-tests/instant_coordinator", "train", path, "--out", out, real_launches=0)


def _report_steps(race: Race, config: records.Record) -> subprocess.CompletedProcess[str]:
    """Returns the longest run."""
    for epochs in sorted({1, config["train"]["epochs"]}):
        done = _train(race, config, epochs)
        counts = _line(done, "after:") - _line(done, "before:")
        _report(race, "a step of the first epoch" if epochs == 1 else "a step, on average", counts, counts["steps"])
    return done


def steps(race: Race, name: str, batch: int, *_: object) -> None:
    _report_steps(race, training_races.write_config(race, name, batch))


def command(race: Race) -> None:
    done = _report_steps(race, training_races.write_quickstart(race))
    _report(race, "the command, without the proof", _line(done, "launches="))


def files(race: Race, order: int) -> None:
    def multiply(stem: str, real_launches: int) -> subprocess.CompletedProcess[str]:
        a, b, c = (race.directory / f"{stem}-{name}.npy" for name in "abc")
        return _run("bin/gradwire-coordinator", "matmul", a, b, "-o", c, real_launches=real_launches)

    for name, matrix in zip("ab", product_races.matrices(race, order, 2), strict=True):
        np.save(race.directory / f"large-{name}.npy", matrix)
        np.save(race.directory / f"tiny-{name}.npy", matrix[:1, :1])
    proof_launches = next(count for count in range(_PROOF_LAUNCHES_MAX) if _has_used_card(multiply("tiny", count)))
    _report(race, "the command", _line(multiply("large", proof_launches), "launches="))


def _stop_the_card() -> Callable[[], Counts]:
    """From now on, this process's card takes no time. Returns a function that reads its counts."""
    driver = ctypes.CDLL("libcuda.so.1")
    driver.stand_in_counts.restype = ctypes.c_char_p
    driver.stand_in_take_no_time(True)
    return lambda: _parse(driver.stand_in_counts().decode())


def _report_call(race: Race, work: str, call: Callable[[], object], read: Callable[[], Counts]) -> None:
    """The row is the call with the lowest CPU time, after a first one."""
    call()
    costs = []
    for _ in range(_REPEATS):
        before = read()
        call()
        costs.append(read() - before)
    _report(race, work, min(costs, key=lambda counts: counts["host_cpu_us"]))


def arrays(race: Race, order: int) -> None:
    a, b = product_races.matrices(race, order, 2)
    gradwire.matmul(a[:1], b[:, :1], device="gpu")  # This proves the card.
    _report_call(race, "a product", functools.partial(gradwire.matmul, a, b, device="gpu"), _stop_the_card())


def cached(race: Race, order: int) -> None:
    """The service is a process of its own. A first one shows how many launches prove its card."""
    [matrix] = product_races.matrices(race, order, 1)
    path = race.directory / "counts"
    os.environ["STAND_IN_COUNTS_FILE"] = str(path)

    def read() -> Counts:
        return _parse(path.read_text()) + Counter(host_cpu_us=time.process_time_ns() // 1000)

    with gradwire.Cluster.start(device="gpu", progress=False) as cluster:
        cluster.matmul(matrix[:1], matrix[:, :1])
        os.environ["STAND_IN_INSTANT_AFTER"] = str(read()["launches"])
    with gradwire.Cluster.start(device="gpu", progress=False) as cluster:
        cluster.matmul(matrix[:1], matrix[:, :1])
        handle = cluster.cache(matrix)
        for vectors in matrix[:1].copy(), matrix[:256].copy():
            work = f"{len(vectors)} x {len(matrix):,} times the cached matrix"
            _report_call(race, work, functools.partial(cluster.matmul, vectors, handle), read)


def _search(race: Race, rows: int, nearest: Callable[[search_races.Array], object]) -> None:
    x = search_races.embeddings(race, rows)
    nearest(x[:_WARM_UP_ROWS])  # This proves the card.
    _report_call(race, "a search in which the card finds nothing", functools.partial(nearest, x), _stop_the_card())


def top(race: Race, rows: int, *_: object) -> None:
    """Every pair passes this threshold, but with one, a row may have fewer matches than were asked for."""
    _search(race, rows, functools.partial(gradwire.nearest, top=search_races.TOP, within=-1, device="gpu"))


def pairs(race: Race, rows: int) -> None:
    _search(race, rows, functools.partial(gradwire.nearest, within=search_races.THRESHOLD, device="gpu"))
