# SPDX-License-Identifier: MIT
"""Measures what compressed gradients and rounds cost in held-out loss, against exact steps with the same seed.

One process plays all members. Gradients pass through the library's codecs, and rounds are those of merge_rules.py.
Needs a build (in build, or $GRADWIRE_BUILD), dict-gcide, dataset-fashion-mnist, and banking77.csv in $DATA.
The machine need not be idle. The default study takes about 35 minutes of one core.

Each result is appended to the file, and runs that the file has are skipped. A grid has the form
"TASK/OPTIMIZER STEPS EXCHANGE MEMBERS SEED", and each part may be a list: "gpt/adam,cnn/sgd 600 rot4,rot6 2,4 0,1,2".

exchanges:
  f32, rot8, rot6, rot4  synchronous steps with that codec
  rounds:STEPS           rounds of that length, with int8 deltas in four buckets that travel in turn
  rounds:STEPS:int4      the same with int4 deltas
  rounds:STEPS:late      with one bucket, whose total arrives a whole round late
  rounds:STEPS:mean      with the plain mean instead of the merge rule
  rounds:STEPS:narrow    with strips of 16 rows instead of 64, as when the merge rule is short of time
  auto, local            real members of unequal speeds in that mode on a slow link, which needs root. They are
                         compared with plain loops of three seeds, by the metric that the task's users would choose
  unscreened             mode auto without the limits on gradients, so that only the loss can end its rounds

An optimizer such as adam has a warm-up and a linear decay. As adam-cold it has the full rate from the first step, and a
tenth of it in the last fifth of the run.

The limits of docs/design/scheduling.md aim at a held-out loss at most 1 % above that of exact steps, and at most 1.5
times the error in a precise fit. With --codecs, each job gets the fewest bits that the default may choose, and the aim
is 2 % in the mean of three seeds. The models are small, the runs are short and the rates are not tuned, which favours
rounds.
"""

import argparse
import collections
import os
import statistics
import sys
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[1:1] = [str(ROOT / part) for part in ("tools/bench/common", "tools/bench/finetune", "tools/netem", "python")]
import quality_members  # noqa: E402
import records  # noqa: E402
import tables  # noqa: E402
import torch  # noqa: E402
from launch import RunFailed  # noqa: E402
from quality_runs import AUTO_STUDY, CODECS_STUDY, RECIPES, STUDY, Run, expand  # noqa: E402
from quality_training import CODEC_LIBRARY, simulate  # noqa: E402


def load(path: Path) -> dict[Run, records.Record]:
    found = records.load(path, *Run._fields) if path.exists() else []
    return {Run(*(record[key] for key in Run._fields)): record for record in found}


def measure(run: Run) -> records.Record:
    if run.is_simulated():
        return {"loss": simulate(run)}
    return quality_members.train_plainly(run) if run.exchange == "plain" else quality_members.train_together(run)


def comparison_with_plain(run: Run, results: dict[Run, records.Record]) -> tables.Row:
    """The shortfall is how much worse the score is than that of the worst plain loop."""
    result, metric = results[run], RECIPES[run.task].metric
    plain = [results[each]["score"] for each in run.baselines()]
    shortfall = result["score"] / max(plain) - 1 if metric == "loss" else 1 - result["score"] / min(plain)
    return {
        "Job": f"{run.task}/{run.optimizer}",
        "Mode": run.exchange,
        "Metric": metric,
        "Plain": f"{min(plain):.4g} to {max(plain):.4g}",
        "Group": f"{result['score']:.4g}",
        "Shortfall": "none" if shortfall <= 0 else f"{100 * shortfall:.1f} %",
        "Steps in rounds": result.get("local_steps", 0),
        "Finding": result.get("cause", ""),
        "Comparison": result.get("comparison", ""),
    }


def comparison(seeds: list[Run], losses: dict[Run, float]) -> tables.Row:
    loss = statistics.mean(losses[run] for run in seeds)
    exact = statistics.mean(losses[run.baselines()[0]] for run in seeds)
    by_seed = [100 * (losses[run] / losses[run.baselines()[0]] - 1) for run in seeds]
    difference = f"{100 * (loss / exact - 1):+.1f} % ({min(by_seed):+.1f} to {max(by_seed):+.1f})"
    settings = {name.capitalize(): value for name, value in seeds[0]._asdict().items() if name != "seed"}
    return settings | {"Seeds": len(seeds), "Exact": f"{exact:.4g}", "Loss": f"{loss:.4g}", "Difference": difference}


def show(runs: list[Run], results: dict[Run, records.Record]) -> None:
    cases = collections.defaultdict(list)
    for run in sorted(filter(Run.is_simulated, set(runs))):
        cases[run._replace(seed=0)].append(run)
    losses = {run: result["loss"] for run, result in results.items() if run.is_simulated()}
    if rows := [comparison(seeds, losses) for seeds in cases.values()]:
        tables.show("Held-out loss: the mean and the range of the seeds", rows)
    if rows := [comparison_with_plain(run, results) for run in runs if not run.is_simulated()]:
        tables.show("Real members against the range of plain loops", rows)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results", type=Path, help="a file of JSON lines")
    parser.add_argument("grids", nargs="*", default=STUDY, metavar="GRID", help="default: the study of the limits")
    studies = parser.add_mutually_exclusive_group()
    studies.add_argument("--auto", dest="study", action="store_const", const=AUTO_STUDY, help="the study of mode auto")
    studies.add_argument(
        "--codecs", dest="study", action="store_const", const=CODECS_STUDY, help="the study of the default's codecs"
    )
    options = parser.parse_args()
    try:
        runs = [run for grid in options.study or options.grids for run in expand(grid)]
    except ValueError as error:
        parser.error(str(error))
    results = load(options.results)
    with_baselines = dict.fromkeys(one for run in runs for one in (*run.baselines(), run))
    missing = [run for run in with_baselines if run not in results]
    has_data = "DATA" in os.environ and Path(os.environ["DATA"], "banking77.csv").exists()
    if not has_data and any(run.task.startswith("lora") for run in missing):
        parser.error("the LoRA tasks need banking77.csv; set DATA to its directory")
    if not CODEC_LIBRARY.exists() and any(run.exchange.startswith("rot") for run in missing):
        parser.error(f"{CODEC_LIBRARY} does not exist; build the target codec-round-trip")
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    for run in missing:
        try:
            result = measure(run)
        except RunFailed as error:
            sys.exit(f"{run} failed: {error}")
        records.append(options.results, run._asdict() | result)
        results[run] = result
        print(run, result, flush=True)
    show(runs, results)
    return 0


if __name__ == "__main__":
    sys.exit(main())
