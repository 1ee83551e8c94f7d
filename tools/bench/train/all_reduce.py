# SPDX-License-Identifier: MIT
"""Compare Gradwire's all-reduce of float32 with Gloo and Open MPI over TCP. A ratio above 1 favours Gradwire.

Needs PyTorch, a release build, root, iproute2, ethtool, openmpi-bin and an idle machine. Exits with 1 if a contender
fails.

sweep: two ranks, each pinned to a core, on a veth pair with an MTU of 1500 and offloads, where the CPU is the limit.
A round's time is the median of 3 to 200 checked calls, and ratios are taken within a round. Of a contender and its
variants -batch (SCHED_BATCH) and -ring (a segmented ring), the fastest counts at each size. CPU time is that of one
rank; Open MPI polls. Open MPI is called directly, which spares it PyTorch's cost per call. Gradwire has its default
key, except as gradwire-plain (GRADWIRE_PLAIN=1). The peers do not encrypt.
Raw UDP swaps the bytes without acknowledgements or sums. Contenders with -user run as `nobody`, with Linux's default
limit on socket buffers, and need a tree and a Python that all users can read.

local: the sweep with both ranks on one host, where Gradwire and Open MPI share memory, and Gloo uses TCP. gradwire is
gradwire.Group, gradwire-torch the PyTorch backend, and gradwire-udp the first with GRADWIRE_SHARED_MEMORY=off.

wired: the same two ranks sum 25 MiB of normal values at each of --rates, through a card that segments TCP but not UDP,
as most desktops' do. With autocast the values have only the bits of bfloat16. A round's time is the median of 9 calls.
Only contenders with -packed pack their chunks, in any suite. Sent bytes lack most of TCP's headers.

ddp: the same links, and whole steps of a transformer of 25 MiB under DistributedDataParallel. Equal hashes mean equal
final weights. gloo-bf16-hook rounds the gradients to bfloat16.

hosts: two hosts of --ranks ranks sum 6 MiB over a veth pair that is limited to --mbit. A round's time is the median of
5 calls, each until its slowest rank has the result. Vectors are the bytes that the busier host sends, over 6 MiB. Open
MPI uses shared memory within a host.

links: the same with one rank on each host and two such links, which GLOO_SOCKET_IFNAME names. Gloo gives whole calls to
its links in turn, so it sums the two halves of the vector in concurrent calls.

loss: the pooled times of all ranks on an emulated link. The p99 rests on a few calls, and varies between runs.
"""
import argparse
import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[1:1] = [str(ROOT / "tools" / folder) for folder in ("bench/common", "netem", "bench/transport")]
import all_reduce_runs  # noqa: E402
import launch  # noqa: E402
import links  # noqa: E402
import network  # noqa: E402
import tables  # noqa: E402
from all_reduce_sides import SUITES  # noqa: E402

SIZE_MAX = 1 << 30
COLUMNS = {"cpu_s_per_gb": "CPU s/GB", "sent_mb": "MB sent", "vectors": "Vectors sent"}


def size(text: str) -> int:
    match = re.fullmatch(r"(\d+)([KM]?)", text)
    length = int(match[1]) << {"": 0, "K": 10, "M": 20}[match[2]] if match else 0
    if not 0 < length <= SIZE_MAX or length % 4:
        raise argparse.ArgumentTypeError(f"'{text}' is not a multiple of 4 bytes up to 1024M, such as 4096 or 256K")
    return length


def rates(text: str) -> list[int]:
    if not re.fullmatch(r"[1-9]\d*(,[1-9]\d*)*", text):
        raise argparse.ArgumentTypeError(f"'{text}' is not a list of positive Mbit/s, such as 1000,2500")
    return [int(word) for word in text.split(",")]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("suite", nargs="?", choices=SUITES, default="sweep", help="(sweep)")
    add("--contenders", metavar="NAMES", help="comma-separated (all). "
        + " ".join(f"In {suite}: {', '.join(sides)}." for suite, sides in SUITES.items()))
    add("--sizes", type=lambda text: [size(word) for word in text.split(",")],
        default="4K,32K,256K,1M,4M,25M,128M,512M",
        help="sweep and local: bytes, with K for KiB and M for MiB (%(default)s)")
    add("--rounds", type=int, default=3, help="all but loss: repetitions (3)")
    add("--rates", type=rates, default="1000,2500,10000", help="wired and ddp: Mbit/s (%(default)s)")
    add("--mbit", type=rates, default="100", help="hosts and links: Mbit/s; two rates give unequal links (100)")
    add("--link", default="rate=1gbit,delay=500us,jitter=100us,loss=1%", help="loss: a link or profile (%(default)s)")
    add("--ranks", type=int, default=4, help="loss: processes; hosts: processes on each host (4)")
    add("--bytes", type=size, default="256K", help="loss: the array's size (256K)")
    add("--calls", type=int, default=500, help="loss: timed calls (500)")
    add("--build", type=Path, default=network.build_directory(), help="build directory (build)")
    options = parser.parse_args()
    sides = SUITES[options.suite]
    options.contenders = options.contenders.split(",") if options.contenders else list(sides)
    if unknown := set(options.contenders) - set(sides):
        parser.error(f"unknown contender {', '.join(unknown)}; choose from {', '.join(sides)}")
    if options.ranks < 2 or options.calls < 1 or options.rounds < 1:
        parser.error("the minimum is 2 ranks, 1 call and 1 round")
    if len(options.mbit) > (2 if options.suite == "links" else 1):
        parser.error("--mbit takes one rate, or in the suite links two")
    if options.link in links.profiles():
        options.link = links.profiles()[options.link][0]
    return options


def sweep_rows(results: dict[str, list[Any]], index: int) -> list[tables.Row]:
    """Returns a row for the fastest variant of each contender, in the case with that index."""
    def figures(name: str, key: str = "ms") -> tables.Rounds:
        return [sizes and sizes[index][key] for sizes in results[name]]

    def median_ms(name: str) -> float:
        return statistics.median([ms for ms in figures(name) if ms] or [float("inf")])

    fastest: dict[str, str] = {}
    for name in sorted(results, key=median_ms):
        fastest.setdefault(name.removesuffix("-batch").removesuffix("-ring"), name)
    peers = [name for name in fastest.values() if not name.startswith("gradwire")]
    rows = []
    for name in fastest.values():
        row: tables.Row = {"Contender": name, "ms": tables.spread(figures(name), 3)}
        first: dict[str, Any] = next((cases[index] for cases in results[name] if cases), {})
        row |= {title: tables.spread(figures(name, key), 2) for key, title in COLUMNS.items() if key in first}
        if "weights" in first:
            row["Weights"] = first["weights"]
        if name not in peers:
            row |= {f"Against {peer}": tables.spread(tables.ratios(figures(peer), figures(name)), 2) for peer in peers}
        rows.append(row)
    return rows


class Session:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.has_failed = options, False

    def attempt(self, name: str, measure: Callable[..., Any], *arguments: object) -> Any:
        """None if the contender fails."""
        start = time.monotonic()
        try:
            result = measure(SUITES[self.options.suite][name], *arguments)
        except launch.RunFailed as error:
            print(f"{name} failed: {error}", file=sys.stderr)
            self.has_failed = True
            return None
        print(f"{name}: done in {time.monotonic() - start:.0f} s", file=sys.stderr)
        return result

    def rounds(self, measure: Callable[..., Any], *arguments: object) -> dict[str, list[Any]]:
        options = self.options
        results: dict[str, list[Any]] = {name: [] for name in options.contenders}
        for number in range(options.rounds):
            for name in reversed(results) if number % 2 else results:
                results[name].append(self.attempt(name, measure, *arguments))
        return results

    def wired(self) -> None:
        subject = "One DDP step" if self.options.suite == "ddp" else "One all-reduce of 25 MiB"
        for mbit in self.options.rates:
            results = self.rounds(all_reduce_runs.wired, self.options.suite, mbit)
            for index, precision in enumerate(("in float32", "with autocast")):
                tables.show(f"{subject} at {mbit:,} Mbit/s, {precision}", sweep_rows(results, index))

    def sweep(self) -> None:
        options = self.options
        results = self.rounds(all_reduce_runs.sweep, options.sizes, 1 if options.suite == "local" else 2)
        for index, length in enumerate(options.sizes):
            tables.show(f"One all-reduce of {length:,} bytes", sweep_rows(results, index))

    def shaped(self) -> None:
        options = self.options
        ranks_per_host, mbits = options.ranks, options.mbit
        if options.suite == "links":
            ranks_per_host, mbits = 1, [mbits[0], mbits[-1]]
        results = self.rounds(all_reduce_runs.shaped, ranks_per_host, mbits)
        tables.show(f"One all-reduce of 6 MiB over {2 * ranks_per_host} ranks on two hosts, at "
                    f"{' and '.join(map(str, mbits))} Mbit/s", sweep_rows(results, 0))

    def loss(self) -> None:
        options = self.options
        case = (options.link, options.ranks, options.bytes, options.calls)
        tables.show(f"Milliseconds to sum {options.bytes:,} bytes over {options.ranks} ranks", (
            {"Contender": name, **(self.attempt(name, all_reduce_runs.loss, *case) or {"median": "failed"})}
            for name in options.contenders))


def main() -> int:
    options = parse()
    if os.geteuid():
        sys.exit("all_reduce.py: measuring needs root")
    os.environ["GRADWIRE_BUILD"] = str(options.build)
    if any(name.startswith("mpi") for name in options.contenders):
        print(subprocess.check_output(["mpirun", "--version"], text=True).splitlines()[0])
    session = Session(options)
    if options.suite in ("sweep", "local"):
        session.sweep()
    elif options.suite == "loss":
        session.loss()
    elif options.suite in ("hosts", "links"):
        session.shaped()
    else:
        session.wired()
    return int(session.has_failed)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (links.Failure, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"all_reduce.py: {error}")
