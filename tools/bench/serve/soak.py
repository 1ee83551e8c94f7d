# SPDX-License-Identifier: MIT
"""Eight paced clients multiply, cache, average and infer, and check every result."""
import contextlib
import http.client
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import tables
from server import INFER, Server, lenet, request, serve

import gradwire

CLIENTS, ROUNDS, PAUSE_S, SESSIONS = 8, 20, 0.5, 6  # a session lasts ten seconds, so six last a minute
PROBABILITY_BYTES = 40


def session(server: Server, seed: int, answers: dict[bytes, bytes]) -> list[bool]:
    rng, right = np.random.default_rng(seed), []
    web = http.client.HTTPConnection("127.0.0.1", server.port)
    with gradwire.Cluster(server.socket) as cluster:
        for _ in range(ROUNDS):
            m, k, n = rng.integers(1, 250, 3)
            a, b = (rng.integers(-9, 9, shape).astype("f4" if m % 2 else "f8") for shape in ((m, k), (k, n)))
            cluster.distribute = bool(k % 4)
            product = cluster.matmul_async(a, cluster.cache(b) if n % 2 else b)
            right += [np.array_equal(cluster.average([a, 3 * a]), 2 * a), np.array_equal(product.result(), a @ b)]
            image = np.random.default_rng(n).bytes(784)
            with contextlib.closing(web):
                web.request("POST", INFER, *request(image))
                response = web.getresponse()
                answer = response.read()[-PROBABILITY_BYTES:]
            right.append(response.status == 200 and answers.setdefault(image, answer) == answer)
            time.sleep(PAUSE_S)
    with contextlib.closing(web):
        web.request("POST", "/v2/repository/models/lenet/load")
        return [*right, web.getresponse().status == 200]


def resident_mib(pid: int) -> float:
    return round(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2 ** 20, 1)


def measure(folder: Path, minutes: int = 10) -> None:
    answers: dict[bytes, bytes] = {}
    right: list[bool] = []
    rows = []
    with (serve(folder, "--standalone", 2, "--distribute", "--check", "--model", lenet(folder)) as server,
          ThreadPoolExecutor(CLIENTS) as pool):
        for minute in range(minutes):
            seeds = range(minute * SESSIONS * CLIENTS, (minute + 1) * SESSIONS * CLIENTS)
            for results in pool.map(lambda seed: session(server, seed, answers), seeds):
                right += results
            rows.append({"Minute": minute + 1, "Results": len(right), "Wrong": right.count(False),
                         "Resident MiB of the coordinator and the nodes": list(map(resident_mib, server.pids))})
    tables.show("Eight clients", rows)
