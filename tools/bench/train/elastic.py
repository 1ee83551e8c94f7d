# SPDX-License-Identifier: MIT
"""How much sooner do two machines reach a loss with gradwire.torch.Elastic, and with its peers?

  PYTHON_WITH_TORCH tools/bench/train/elastic.py --json docs/benchmarks/elastic.jsonl [SUITE ...]
  tools/bench/train/elastic.py --from docs/benchmarks/elastic.jsonl --write docs/benchmarks/elastic.md

Needs a release build (in build, or $GRADWIRE_BUILD), root, iproute2, dict-gcide, torchft, transformers, peft and an
idle machine. All suites take about 75 minutes. Results accumulate, and the page uses the newest of each run.
"""

import argparse
import contextlib
import dataclasses
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / part) for part in ("tools/bench/common", "tools/netem")]
import elastic_page  # noqa: E402
import launch  # noqa: E402
import network  # noqa: E402
import records  # noqa: E402
from elastic_runs import SUITES, Run  # noqa: E402

TIMEOUT_S = 900
POLL_S = 0.1


class Machines:
    """The processes of one run."""

    def __init__(self, run: Run, net: network.Network | None, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.run, self.net, self.directory, self.cleanup = run, net, directory, cleanup
        build = network.build_directory()
        self.environment = launch.torch_environment()
        if net and run.side == "elastic":
            self.environment["GRADWIRE_JOIN"] = address = f"{net.address(0)}:7171"
            self.start(
                "coordinator",
                0,
                [
                    build / "bin/gradwire-coordinator",
                    "group",
                    "--listen",
                    address,
                    "--nodes",
                    str(len(run.speeds)),
                    "--out",
                    directory / "run",
                ],
            )
        self.ranks = [self.start_rank(rank) for rank in range(len(run.speeds))]

    def start(self, name: str, node: int, command: launch.Command) -> subprocess.Popen[bytes]:
        with open(self.directory / f"{name}.out", "a") as out, open(self.directory / f"{name}.log", "a") as log:
            process = subprocess.Popen(
                [*(self.net.node(node) if self.net else []), *command],
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=log,
                env=self.environment,
                cwd=self.directory,
                start_new_session=True,
            )
        self.cleanup.callback(launch.stop, process)
        return process

    def start_rank(self, rank: int) -> subprocess.Popen[bytes]:
        (self.directory / f"started-{rank}").unlink(missing_ok=True)
        return self.start(
            str(rank),
            rank,
            [
                sys.executable,
                Path(__file__).with_name("elastic_rank.py"),
                json.dumps(dataclasses.asdict(self.run)),
                str(rank),
                self.directory,
            ],
        )

    def wait(self) -> dict[str, Any]:
        """Returns what rank 0 printed. Kills and restarts the last rank if the run asks for it."""
        last, deadline = len(self.ranks) - 1, time.monotonic() + TIMEOUT_S
        kill_at, kills, down_s = None, 0, 0.0
        while self.ranks[0].poll() is None and not any(process.poll() for process in self.ranks):
            before = time.monotonic()
            if before > deadline:
                raise launch.RunFailed(f"not finished after {TIMEOUT_S} s")
            time.sleep(POLL_S)
            is_up = (self.directory / f"started-{last}").exists()
            down_s += time.monotonic() - before if kills and not is_up else 0
            if self.run.kill_every_s and is_up and kill_at is None:
                kill_at = before + self.run.kill_every_s
            if kill_at and before >= kill_at and self.ranks[last].poll() is None:
                launch.stop(self.ranks[last])
                self.ranks[last] = self.start_rank(last)
                kill_at, kills = kill_at + self.run.kill_every_s, kills + 1
        for rank, process in enumerate(self.ranks):
            if process.poll():
                raise launch.RunFailed(f"rank {rank}: {(self.directory / f'{rank}.log').read_text()[-600:]}")
        result: dict[str, Any] = json.loads((self.directory / "0.out").read_text().splitlines()[-1])
        return result | ({"kills": kills, "down_s": round(down_s, 1)} if self.run.kill_every_s else {})


def measure(run: Run, keep: Path | None) -> dict[str, Any]:
    with contextlib.ExitStack() as cleanup:
        directory = Path(tempfile.mkdtemp(dir=keep) if keep else cleanup.enter_context(tempfile.TemporaryDirectory()))
        net = None
        if run.link:
            net = cleanup.enter_context(launch.torch_network(run.link, len(run.speeds), run.seed + 1, directory))
        return Machines(run, net, directory, cleanup).wait()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"{', '.join(SUITES)} (all)")
    parser.add_argument("--link", action="append", help="leave out the runs on other links; repeatable")
    parser.add_argument("--json", type=Path, metavar="FILE", help="append the results to FILE")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the logs in DIR")
    parser.add_argument("--from", dest="source", type=Path, metavar="FILE", help="read results instead of measuring")
    parser.add_argument("--write", type=Path, metavar="PAGE", help="write the page and its plots")
    options = parser.parse_args()
    if unknown := set(options.suites) - set(SUITES):
        parser.error(f"unknown suite {', '.join(sorted(unknown))}; choose from {', '.join(SUITES)}")
    results = records.load(options.source, "run", "curve", "setup") if options.source else []
    failed = False
    for run in [] if options.source else [run for suite in options.suites or SUITES for run in SUITES[suite]]:
        if run.link and options.link and run.link not in options.link:
            continue
        try:
            result = measure(run, options.keep)
        except launch.RunFailed as error:
            print(f"{run.key()}: {error}", file=sys.stderr)
            failed = True
            continue
        setup = records.setup(network.build_directory()) | {"PyTorch": result.pop("torch")}
        results.append({"run": dataclasses.asdict(run), **result, "setup": setup})
        print(f"{run.key()}: {result['curve'][-1][0]} s, loss {result['curve'][-1][1]}", flush=True)
        if options.json:
            records.append(options.json, results[-1])
    if options.write:
        elastic_page.write(options.write, results)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
