# SPDX-License-Identifier: MIT
"""Measures an unchanged HTTP client between two network namespaces: directly, and through tunnels.

It needs root, and Debian's kcptun for that side. In each round, the client makes 100 requests of 20 kB on one
connection and 20 on new connections, and downloads 20 MB. The link's bytes are those that both nodes have sent by then,
for 22.4 MB of payload. The client then repeats the small request during a second download. A round takes about a
minute. With --tail, a round has only the 100 requests, and takes about 7 s for each side.
"""

import argparse
import contextlib
import http.client
import http.server
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "common"))
from records import ROOT
from tables import Row, show, spread

NET = ROOT / "tools/netem/net"
CAT = str(Path(os.environ.get("GRADWIRE_BUILD", ROOT / "build")).resolve() / "bin/rdt-cat")
SERVER, WEB_PORT, LOCAL_PORT = "10.77.0.2", 8080, 8081
SMALL_BYTES, LARGE_BYTES = 20_000, 20_000_000
START_LIMIT_S = 20
KCP_TUNING = ["--mode", "fast3", "--nocomp", "--sndwnd", "512", "--rcvwnd", "512"]
# The commands on the client's node and on the server's.
SIDES = {
    "TCP": [],
    "kcptun": [
        ["kcptun-client", "-l", f"127.0.0.1:{LOCAL_PORT}", "-r", f"{SERVER}:7800", *KCP_TUNING],
        ["kcptun-server", "-l", ":7800", "-t", f"127.0.0.1:{WEB_PORT}", *KCP_TUNING],
    ],
    "rdt-cat": [
        [CAT, f"{SERVER}:7800", "--from", str(LOCAL_PORT)],
        [CAT, "--listen", ":7800", "--to", str(WEB_PORT)],
    ],
}
Figures = dict[str, float]


def serve() -> None:
    data = memoryview(random.Random(1).randbytes(LARGE_BYTES))

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = 1 << 20
        disable_nagle_algorithm = True

        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", self.path[1:])
            self.end_headers()
            self.wfile.write(data[: int(self.path[1:])])

    http.server.ThreadingHTTPServer(("", WEB_PORT), Handler).serve_forever()


def fetch_ms(connection: http.client.HTTPConnection, length: int) -> float:
    started = time.perf_counter()
    connection.request("GET", f"/{length}")
    if len(connection.getresponse().read()) != length:
        sys.exit("a reply is incomplete")
    return 1e3 * (time.perf_counter() - started)


def connect(side: str) -> http.client.HTTPConnection:
    host, port = ("127.0.0.1", LOCAL_PORT) if SIDES[side] else (SERVER, WEB_PORT)
    return http.client.HTTPConnection(host, port, timeout=60)


def connect_when_ready(side: str) -> http.client.HTTPConnection:
    deadline = time.monotonic() + START_LIMIT_S
    while True:
        connection = connect(side)
        try:
            fetch_ms(connection, SMALL_BYTES)
            return connection
        except ConnectionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def percentile_95(times: list[float]) -> float:
    return sorted(times)[(95 * len(times) - 1) // 100]


def measure_tail(side: str) -> Figures:
    kept = connect_when_ready(side)
    return {side: percentile_95([fetch_ms(kept, SMALL_BYTES) for _ in range(100)])}


def measure_alone(side: str) -> Figures:
    kept = connect_when_ready(side)
    times = [fetch_ms(kept, SMALL_BYTES) for _ in range(100)]
    return {
        "20 kB, median, ms": statistics.median(times),
        "95th percentile": percentile_95(times),
        "New connection, median": statistics.median(fetch_ms(connect(side), SMALL_BYTES) for _ in range(20)),
        "20 MB, s": fetch_ms(kept, LARGE_BYTES) / 1e3,
    }


def measure_beside_download(side: str) -> Figures:
    kept = connect_when_ready(side)
    times = []
    with ThreadPoolExecutor() as threads:
        download = threads.submit(fetch_ms, connect(side), LARGE_BYTES)
        while not download.done():
            times.append(fetch_ms(kept, SMALL_BYTES))
        download.result()
    return {"Beside a download, median": statistics.median(times), "Its 95th percentile": percentile_95(times)}


MEASUREMENTS = {"tail": measure_tail, "alone": measure_alone, "beside": measure_beside_download}


def net(*words: str) -> str:
    return subprocess.run([NET, *words], check=True, stdout=subprocess.PIPE, text=True).stdout


@contextlib.contextmanager
def running(side: str, link: str) -> Iterator[str]:
    """Yields the name of a network, on which the server and the side's tunnel are starting."""
    name = f"race{os.getpid()}"
    environment = os.environ | {"RDT_KEY": os.urandom(32).hex()}
    commands = [(1, [sys.executable, __file__, "--role", "server"]), *enumerate(SIDES[side])]
    net("up", name, "--nodes", "2", "--link", link)
    with contextlib.ExitStack() as stack:
        try:
            for node, command in commands:
                words = [str(NET), "exec", name, str(node), "--", *command]
                stack.enter_context(subprocess.Popen(words, env=environment, stderr=subprocess.DEVNULL))
            yield name
        finally:
            net("down", name)


def run_client(name: str, side: str, role: str) -> Figures:
    figures: Figures = json.loads(
        net("exec", name, "0", "--", sys.executable, __file__, "--side", side, "--role", role)
    )
    return figures


def run_round(side: str, link: str) -> Figures:
    with running(side, link) as name:
        figures = run_client(name, side, "alone")
        counters = json.loads(net("show", name, "--json"))["counters"]
        figures["On the link, MB"] = sum(node["bytes"] for node in counters) / 1e6
        figures.update(run_client(name, side, "beside"))
        return figures


def race(sides: list[str], link: str, round_count: int) -> list[Row]:
    rounds = [{side: run_round(side, f"seed={seed},{link}") for side in sides} for seed in range(1, round_count + 1)]
    return [
        {"": figure} | {side: spread([results[side][figure] for results in rounds], 1) for side in sides}
        for figure in rounds[0][sides[0]]
    ]


def race_tails(sides: list[str], link: str, seed: int) -> Row:
    times_ms: Figures = {}
    for side in sides:
        with running(side, f"seed={seed},{link}") as name:
            times_ms |= run_client(name, side, "tail")
    row = {"Seed": str(seed)} | {side: f"{times_ms[side]:.1f}" for side in sides}
    if {"kcptun", "rdt-cat"} <= times_ms.keys():
        row["kcptun / rdt-cat"] = f"{times_ms['kcptun'] / times_ms['rdt-cat']:.2f}"
    return row


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--link", default="rate=50mbit,delay=20ms,loss=5%", help="default: %(default)s")
    parser.add_argument("--side", action="append", choices=SIDES, help="repeatable (default: all)")
    parser.add_argument("--rounds", type=int, default=2, help="each with a different seed (default 2)")
    parser.add_argument("--tail", action="store_true", help="show only the 95th percentile, for each round")
    parser.add_argument("--role", choices=("server", *MEASUREMENTS), help=argparse.SUPPRESS)
    args = parser.parse_args()
    sides = args.side or list(SIDES)
    if args.role == "server":
        serve()
    elif args.role:
        print(json.dumps(MEASUREMENTS[args.role](sides[0])))
    elif args.rounds < 1:
        parser.error(f"--rounds is {args.rounds}; the minimum is 1")
    elif missing := [command[0] for side in sides for command in SIDES[side] if not shutil.which(command[0])]:
        parser.error(f"{missing[0]} is missing; build or install it, or choose other sides with --side")
    elif args.tail:
        rows = [race_tails(sides, args.link, seed) for seed in range(1, args.rounds + 1)]
        show(f"The 95th percentile of 100 requests at {args.link}, ms", rows)
    else:
        show(f"HTTP at {args.link}", race(sides, args.link, args.rounds))


if __name__ == "__main__":
    main()
