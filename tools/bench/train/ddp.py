# SPDX-License-Identifier: MIT
"""Runs DistributedDataParallel with one rank in each network namespace.

The ranks are forked from one process, because importing PyTorch takes longer than most measurements.
As a program, it measures over Gloo once for each line of its input, the JSON array [config path,
warm-up steps, namespaces], and answers with a line: the samples per second, or null after a failure.
"""
import contextlib
import json
import os
import sys
import time
import warnings
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import torch  # noqa: E402
import torch_train  # noqa: E402

TIMEOUT_S = 120


def run_rank(rank: int, directory: Path, *arguments: Any) -> None:
    with open(directory / f"{rank}.out", "w") as out, contextlib.redirect_stdout(out):
        torch_train.run_rank(rank, *arguments)


def train(job: torch_train.Job, namespaces: list[str], backend: str, directory: Path) -> float | None:
    finished = torch.multiprocessing.get_context("fork").Barrier(len(namespaces))
    arguments = (directory, job, namespaces, directory / "store", finished, backend)
    ranks = torch.multiprocessing.start_processes(run_rank, arguments, len(namespaces), join=False, start_method="fork")
    deadline = time.monotonic() + TIMEOUT_S
    try:
        while time.monotonic() < deadline:
            if ranks.join(1):
                return float(json.loads((directory / "0.out").read_text())["sps"])
        print(f"{backend}: not finished after {TIMEOUT_S} s", file=sys.stderr)
    except (torch.multiprocessing.ProcessRaisedException, torch.multiprocessing.ProcessExitedException) as error:
        print(f"{backend}: {error}", file=sys.stderr)
    finally:
        for process in ranks.processes:
            process.kill()
    return None


def main() -> None:
    answers = os.fdopen(os.dup(sys.stdout.fileno()), "w")
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Gloo prints there
    warnings.simplefilter("ignore", FutureWarning)  # each rank would repeat them
    for line in sys.stdin:
        path, warmup, namespaces = json.loads(line)
        config = Path(path)
        torch_train.configure()
        job = torch_train.Job(json.loads(config.read_text()), warmup)
        print(json.dumps(train(job, namespaces, "gloo", config.parent)), file=answers, flush=True)


if __name__ == "__main__":
    main()
