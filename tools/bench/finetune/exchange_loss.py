# SPDX-License-Identifier: MIT
"""Measures what each way of exchanging updates costs in held-out loss, against one machine with the same seed.

Pretrained models learn BANKING77's classes with the adapter, batch, rate, schedule and clipping that finetune has for
small files. The members are real processes, and all must work. Nothing is timed. Needs root, a build and torchft.

Each result is appended to the file, with its commit, and runs that the file has are skipped. Without --sides, the
other options select from the whole study, whose most important runs come first.
"""
import argparse
import collections
import functools
import itertools
import multiprocessing
import os
import statistics
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[1:1] = [str(ROOT / part) for part in ("tools/bench/common", "tools/bench/train", "tools/netem", "python")]
import exchange_group  # noqa: E402
import exchange_sides  # noqa: E402
import records  # noqa: E402
import tables  # noqa: E402
import torch  # noqa: E402
from exchange_models import MODELS, Task  # noqa: E402
from exchange_sides import ELASTIC, POWERSGD, TORCHFT  # noqa: E402
from gradwire.finetune._settings import DEFAULT_RANK, SMALLEST_BATCH, Settings, default_rate  # noqa: E402
from gradwire.finetune.train._training import _adamw, _schedule  # noqa: E402
from launch import RunFailed  # noqa: E402

_TIMEOUT_S = 3600
_COORDINATOR_OPTIONS = ("--use-all-nodes", "--dead-ms", "60000")  # The members may share busy cores.
_SHARE_MIN = 0.25  # of an equal share; a run fails if any member computes less


class Run(NamedTuple):
    model: str
    steps: int
    side: str
    members: int
    seed: int

    def baseline(self) -> "Run":
        return self._replace(side="alone", members=1)


def grid(sides: Sequence[str], models: Sequence[str] = ("MiniLM",), steps: Sequence[int] = (30, 150),
         members: Sequence[int] = (4, 2), seeds: Sequence[int] = (0, 1, 2)) -> list[Run]:
    runs = itertools.starmap(Run, itertools.product(models, steps, sides, members, seeds))
    return [run.baseline() if run.side == "alone" else run for run in runs]


_TWO_MODELS, _OTHER_SIDES = ("MiniLM", "distilgpt2"), (POWERSGD, TORCHFT, "local")
STUDY = [*grid(["rot4"], _TWO_MODELS, members=[4]), *grid(["rot4"], _TWO_MODELS, members=[2]),
         *grid(_OTHER_SIDES, members=[4]), *grid(["local"], steps=[600], members=[4]),
         *grid(_OTHER_SIDES, members=[2]), *grid(["local"], steps=[600], members=[2]),
         *grid(["rot4"], ["SmolLM2"], steps=[30], members=[4])]


def make_job(task: Task, run: Run) -> exchange_sides.Job:
    settings = Settings(samples=run.steps * SMALLEST_BATCH, batch=SMALLEST_BATCH, micro_batch=1, rank=DEFAULT_RANK,
                        lr=default_rate(SMALLEST_BATCH, trains_all=False))
    task.prepare(run.seed, settings.samples)
    optimizer = _adamw(settings)([tensor for tensor in task.parameters() if tensor.requires_grad], fused=True)
    return exchange_sides.Job(task, optimizer, _schedule(optimizer, settings), batch=settings.batch,
                              costs=[len(sample.tokens) for sample in task.samples],
                              counts=[len(sample.targets) for sample in task.samples], speeds=[1] * run.members)


def measure(task: Task, run: Run, keeps_logs: bool) -> records.Record:
    samples, updates = multiprocessing.RawArray("q", run.members), multiprocessing.RawArray("q", run.members)

    def member(rank: int, report: exchange_group.Report) -> None:
        job = make_job(task, run)

        def count_update(*_: object) -> None:
            updates[rank] += 1

        job.optimizer.register_step_post_hook(count_update)
        passes = []
        for upcoming in exchange_sides.train(job, run.side, rank):
            samples[rank] += len(upcoming.samples)
            passes.append(upcoming)
        if rank == 0:
            losses = task.held_out_losses()
            report({"loss": statistics.mean(losses), "samples": samples[:], "updates": updates[:],
                    "rounds": len({one.steps for one in passes if one.exchange == "rounds"}),
                    "passes": collections.Counter(one.exchange or run.side for one in passes),
                    "losses": [round(loss, 4) for loss in losses]})

    options = _COORDINATOR_OPTIONS if run.side in ELASTIC else None
    group = exchange_group.Group(run.members, "lan", _TIMEOUT_S, options, batches_packets=True)
    before = os.times()
    result = exchange_group.run(group, member, keeps_logs)
    after = os.times()
    if min(result["samples"]) < _SHARE_MIN * run.steps * SMALLEST_BATCH / run.members:
        raise RunFailed(f"the members computed {result['samples']} samples; expected about equal shares")
    cpu_s = after.children_user + after.children_system - before.children_user - before.children_system
    return {"cpu_s": round(cpu_s)} | result


def load(path: Path) -> dict[Run, records.Record]:
    found = records.load(path, *Run._fields, "loss") if path.exists() else []
    return {Run(*(record[key] for key in Run._fields)): record for record in found}


def comparison(pairs: list[tuple[records.Record, records.Record]]) -> tables.Row:
    """Compares the results of a group and of one machine, of which each seed has a pair."""
    loss = statistics.mean(group["loss"] for group, _ in pairs)
    baseline = statistics.mean(alone["loss"] for _, alone in pairs)
    by_seed = [100 * (group["loss"] / alone["loss"] - 1) for group, alone in pairs]
    differences = [torch.tensor(group["losses"]) - torch.tensor(alone["losses"]) for group, alone in pairs]
    by_sample = torch.stack(differences).mean(0)
    standard_error = by_sample.std().item() / len(by_sample) ** 0.5
    least_share = min(min(group["samples"]) / sum(group["samples"]) for group, _ in pairs)
    return {"Seeds": len(pairs), "One machine": f"{baseline:.3f}", "Loss": f"{loss:.3f}",
            "Difference": f"{100 * (loss / baseline - 1):+.1f} % ({min(by_seed):+.1f} to {max(by_seed):+.1f})",
            "Held-out error": f"{100 * standard_error / baseline:.1f} %", "Least share": f"{100 * least_share:.0f} %"}


def show(results: dict[Run, records.Record]) -> None:
    pairs = collections.defaultdict(list)
    for run in sorted(results):
        if run.side != "alone" and run.baseline() in results:
            pairs[run._replace(seed=0)].append((results[run], results[run.baseline()]))
    rows = [{"Model": run.model, "Steps": run.steps, "Side": run.side, "Members": run.members} | comparison(seeds)
            for run, seeds in pairs.items()]
    commits = ", ".join(sorted({record["commit"] for record in results.values()}))
    tables.show(f"Held-out loss: the mean and the range of the seeds, from {commits}", rows)


def selected_runs(args: argparse.Namespace) -> list[Run]:
    """Each run is preceded by its baseline."""
    fields = {"models": "model", "steps": "steps", "members": "members", "seeds": "seed"}
    given = {option: getattr(args, option) for option in fields if getattr(args, option)}
    if args.sides:
        runs = grid(args.sides, **given)
    else:
        runs = [run for run in STUDY if all(getattr(run, fields[option]) in given[option] for option in given)]
    return list(dict.fromkeys(one for run in runs for one in (run.baseline(), run)))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, epilog=exchange_sides.HELP,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results", type=Path, help="a file of JSON lines")
    parser.add_argument("--data", type=Path, help="the directory of banking77.csv; without it, only print the table")
    parser.add_argument("--sides", nargs="+", type=exchange_sides.checked_side)
    parser.add_argument("--models", nargs="+", choices=list(MODELS))
    for option in ("--steps", "--members", "--seeds"):
        parser.add_argument(option, nargs="+", type=int)
    parser.add_argument("--keep", action="store_true", help="keep the logs, whose directory each result then names")
    args = parser.parse_args()
    needed = args.data / "banking77.csv" if args.data else args.results
    if not needed.exists():
        parser.error(f"{needed} does not exist")
    torch.set_num_threads(1)
    load_task = functools.cache(Task)
    commit, has_failed = records.commit(ROOT), False
    for run in selected_runs(args) if args.data else []:
        if run in load(args.results):
            continue
        try:
            result = measure(load_task(run.model, args.data), run, args.keep)
        except RunFailed as error:
            print(f"{run} failed: {error}", flush=True)
            has_failed = True
            continue
        records.append(args.results, run._asdict() | {"commit": commit} | result)
        print(run, *(f"{key}={value}" for key, value in result.items() if key != "losses"), flush=True)
    show(load(args.results))
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
