# SPDX-License-Identifier: MIT
"""Compare PyTorch DDP over the gradwire backend with the same script over Gloo.

Needs a release build (in build, or $GRADWIRE_BUILD), root, iproute2, dataset-fashion-mnist and an idle machine.
Takes about 5 minutes. Exits with 1 if a run fails.

PyTorch computes on both sides, so the ratios show the network alone. The sides bbr and cubic are Gloo with that
congestion control. Models, settings and links are those of train/run, and neither backend compresses gradients. On
loopback the ranks share a namespace, without an emulator, so Gradwire uses shared memory. The sides alternate, and the
first 5 steps are not timed.
"""
import argparse
import json
import os
import subprocess
import sys
import tempfile
import warnings
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / part) for part in ("tools/bench/common", "tools/netem", "python")]
import training  # noqa: E402

if training.TORCH_ENVIRONMENT != dict(os.environ):  # glibc reads its settings at start-up
    os.execve(sys.executable, [sys.executable, *sys.argv], training.TORCH_ENVIRONMENT)
import ddp  # noqa: E402
import gradwire.torch  # noqa: E402, F401
import launch  # noqa: E402
import network  # noqa: E402
import tables  # noqa: E402
import torch_train  # noqa: E402
from cases import Case  # noqa: E402

WARMUP = 5
SIDES = ("gradwire", "bbr", "cubic")
CASES = {
    "lenet-loopback-2": Case("LeNet-5, loopback, 2 ranks", "lenet", "", (100,) * 2, 60),
    "mlp-loopback-2": Case("MLP, loopback, 2 ranks", "mlp", "", (100,) * 2, 80),
    "lenet-lan-2": Case("LeNet-5, lan, 2 ranks", "lenet", "lan", (100,) * 2, 50),
    "mlp-lan-2": Case("MLP, lan, 2 ranks", "mlp", "lan", (100,) * 2, 25),
    "lenet-lossy5-4": Case("LeNet-5, lossy5, 4 ranks", "lenet", "lossy5", (100,) * 4, 20),
    "lenet-wan-4": Case("LeNet-5, wan, 4 ranks", "lenet", "wan", (100,) * 4, 12),
}


def measure(case: Case, job: torch_train.Job, side: str, seed: int) -> float | None:
    ranks = len(case.cpu_limits)
    link = f"{launch.link_text(case)},seed={seed}" if case.link else f"seed={seed}"
    net = network.up(f"backend-{os.getpid()}", ranks, [link], "ours", stay=False, batching=False)
    try:
        for i in range(ranks if side != "gradwire" else 0):
            route = "10.77.0.0/24" if case.link else f"local {net.address(i)} table local"
            subprocess.run([*net.node(i), *f"ip route change {route} dev link0 congctl {side}".split()], check=True)
        with tempfile.TemporaryDirectory() as directory:
            return ddp.train(job, net.state["nodes"] if case.link else net.state["nodes"][:1] * ranks,
                             "gradwire" if side == "gradwire" else "gloo", Path(directory))
    finally:
        with network.locked():
            net.down()


def run_case(case: Case, sides: list[str], rounds: int) -> dict[str, list[float | None]]:
    with tempfile.TemporaryDirectory() as directory:
        config = training.write_config(Path(directory), case.model, WARMUP + case.steps)
        job = torch_train.Job(json.loads(config.read_text()), WARMUP)
    results: dict[str, list[float | None]] = {side: [] for side in sides}
    for seed in range(1, rounds + 1):
        for side in sides:
            results[side].append(measure(case, job, side, seed))
    return results


def row(case: Case, results: dict[str, list[float | None]]) -> tables.Row:
    cells: tables.Row = {"Case": case.title}
    for side, rates in results.items():
        cells[side] = tables.spread(rates)
        if side != "gradwire":
            cells[f"Against {side}"] = tables.median_ratio(results.get("gradwire", []), rates)
    return cells


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--sides", nargs="+", choices=SIDES, default=list(SIDES))
    parser.add_argument("--rounds", type=int, default=3, help="repetitions (3)")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    torch_train.configure()
    warnings.simplefilter("ignore", FutureWarning)  # each rank would repeat them
    build = network.build_directory()
    os.environ["GRADWIRE_BIN"] = str(build / "bin")
    rows, failed = [], False
    for name in options.cases:
        results = run_case(CASES[name], options.sides, options.rounds)
        failed |= any(None in rounds for rounds in results.values())
        rows.append(row(CASES[name], results))
    tables.show("Samples per second", rows)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
