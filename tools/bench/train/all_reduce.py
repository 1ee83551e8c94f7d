# SPDX-License-Identifier: MIT
"""Compare Gradwire's all-reduce with Gloo and Open MPI over TCP.

  PYTHON_WITH_TORCH all_reduce.py sweep --json FILE    time and CPU cost by size on a fast link: about 6 minutes
  PYTHON_WITH_TORCH all_reduce.py sweep --contenders gradwire,gloo --sizes 4M,25M --rounds 1
  PYTHON_WITH_TORCH all_reduce.py loss --json FILE     latency on an emulated link that loses packets
  all_reduce.py --from FILE --write PAGE               generate the page without measuring

Needs a release build, root, iproute2, ethtool, openmpi-bin and an idle machine. Exits with 1 if a contender fails.
"""
import argparse
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[1:1] = [str(ROOT / "tools" / folder) for folder in ("bench/common", "netem", "bench/transport")]
import all_reduce_page  # noqa: E402
import all_reduce_runs  # noqa: E402
import launch  # noqa: E402
import links  # noqa: E402
import network  # noqa: E402
import records  # noqa: E402
import training  # noqa: E402
from all_reduce_sides import SUITES  # noqa: E402

SIZE_MAX = 1 << 30


def size(text: str) -> int:
    match = re.fullmatch(r"(\d+)([KM]?)", text)
    length = int(match[1]) << {"": 0, "K": 10, "M": 20}[match[2]] if match else 0
    if not 0 < length <= SIZE_MAX or length % 4:
        raise argparse.ArgumentTypeError(f"'{text}' is not a multiple of 4 bytes up to 1024M, such as 4096 or 256K")
    return length


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("suite", nargs="?", choices=SUITES, default="sweep", help="(sweep)")
    add("--contenders", metavar="NAMES", help="comma-separated (all). "
        + " ".join(f"In {suite}: {', '.join(sides)}." for suite, sides in SUITES.items()))
    add("--sizes", type=lambda text: [size(word) for word in text.split(",")],
        default="4K,32K,256K,1M,4M,25M,128M,512M",
        help="sweep: bytes, with K for KiB and M for MiB (%(default)s)")
    add("--rounds", type=int, default=3, help="sweep: repetitions (3)")
    add("--link", default="rate=1gbit,delay=500us,jitter=100us,loss=1%", help="loss: a link or profile (%(default)s)")
    add("--ranks", type=int, default=4, help="loss: processes (4)")
    add("--bytes", type=size, default="256K", help="loss: the array's size (256K)")
    add("--calls", type=int, default=500, help="loss: timed calls (500)")
    add("--build", type=Path, default=network.build_directory(), help="build directory (build)")
    add("--json", type=Path, metavar="FILE", help="append the results to FILE")
    add("--from", dest="source", type=Path, metavar="FILE", help="read results saved by --json instead of measuring")
    add("--write", type=Path, metavar="PAGE", help="with --from: write the page")
    options = parser.parse_args()
    sides = SUITES[options.suite]
    options.contenders = options.contenders.split(",") if options.contenders else list(sides)
    if unknown := set(options.contenders) - set(sides):
        parser.error(f"unknown contender {', '.join(unknown)}; choose from {', '.join(sides)}")
    if options.ranks < 2 or options.calls < 1 or options.rounds < 1:
        parser.error("the minimum is 2 ranks, 1 call and 1 round")
    if bool(options.source) != bool(options.write):
        parser.error("--from and --write need each other")
    if options.link in links.profiles():
        options.link = links.profiles()[options.link][0]
    return options


class Session:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.has_failed = options, False

    def attempt(self, name: str, measure: Callable[..., Any], *arguments: object) -> Any:
        """None if the contender fails, which the page then shows."""
        start = time.monotonic()
        try:
            result = measure(SUITES[self.options.suite][name], *arguments)
        except launch.RunFailed as error:
            print(f"{name} failed: {error}", file=sys.stderr)
            self.has_failed = True
            return None
        print(f"{name}: done in {time.monotonic() - start:.0f} s", file=sys.stderr)
        return result

    def sweep(self) -> records.Record:
        options = self.options
        results: dict[str, list[Any]] = {name: [] for name in options.contenders}
        for number in range(options.rounds):
            for name in reversed(results) if number % 2 else results:
                results[name].append(self.attempt(name, all_reduce_runs.sweep, options.sizes))
        return {"sizes": options.sizes, "rounds": options.rounds, "results": results}

    def loss(self) -> records.Record:
        case = {name: getattr(self.options, name) for name in ("link", "ranks", "bytes", "calls")}
        return case | {"results": {name: self.attempt(name, all_reduce_runs.loss, *case.values())
                                   for name in self.options.contenders}}


def main() -> int:
    options = parse()
    if options.source:
        all_reduce_page.write(options.write, records.load(options.source, "suite", "results", "setup"))
        return 0
    if os.geteuid():
        sys.exit("all_reduce.py: measuring needs root")
    os.environ["GRADWIRE_BUILD"] = str(options.build)
    setup = records.setup(options.build) | {"PyTorch": training.torch_version(sys.executable) or sys.exit(2)}
    if any(name.startswith("mpi") for name in options.contenders):
        setup["Open MPI"] = subprocess.check_output(["mpirun", "--version"], text=True).split()[3]
    session = Session(options)
    record = {"suite": options.suite, **(session.sweep() if options.suite == "sweep" else session.loss()),
              "setup": setup}
    if options.json:
        records.append(options.json, record)
    print(all_reduce_page.results(record))
    return int(session.has_failed)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (links.Failure, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"all_reduce.py: {error}")
