# SPDX-License-Identifier: MIT
"""Measures what compressed gradients and rounds cost in held-out loss, against exact steps with the same seed.

One process plays all members. Gradients pass through the library's codecs, and rounds are those of merge_rules.py.
Needs a build (in build, or $GRADWIRE_BUILD), dict-gcide, dataset-fashion-mnist, and banking77.csv in $DATA.
The machine need not be idle. The published study takes about 35 minutes of one core.

Each result is appended to the file, and runs that the file has are skipped. A grid has the form
"TASK/OPTIMIZER STEPS EXCHANGE MEMBERS SEED", and each part may be a list: "gpt/adam,cnn/sgd 600 rot4,rot6 2,4 0,1,2".

exchanges:
  f32, rot8, rot6, rot4  synchronous steps with that codec
  rounds:STEPS           rounds of that length, with int8 deltas in four buckets that travel in turn
  rounds:STEPS:int4      the same with int4 deltas
  rounds:STEPS:late      with one bucket, whose total arrives a whole round late
  rounds:STEPS:mean      with the plain mean instead of the merge rule
  rounds:STEPS:narrow    with strips of 16 rows instead of 64, as when the merge rule is short of time
  local                  real members in that mode on emulated Wi-Fi, which needs root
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
from quality_runs import STUDY, Run, expand  # noqa: E402
from quality_training import CODEC_LIBRARY, simulate  # noqa: E402


def load(path: Path) -> dict[Run, float]:
    found = records.load(path, *Run._fields, "loss") if path.exists() else []
    return {Run(*(record[key] for key in Run._fields)): record["loss"] for record in found}


def comparison(seeds: list[Run], losses: dict[Run, float]) -> tables.Row:
    loss = statistics.mean(losses[run] for run in seeds)
    exact = statistics.mean(losses[run.baseline()] for run in seeds)
    by_seed = [100 * (losses[run] / losses[run.baseline()] - 1) for run in seeds]
    difference = f"{100 * (loss / exact - 1):+.1f} % ({min(by_seed):+.1f} to {max(by_seed):+.1f})"
    settings = {name.capitalize(): value for name, value in seeds[0]._asdict().items() if name != "seed"}
    return settings | {"Seeds": len(seeds), "Exact": f"{exact:.4g}", "Loss": f"{loss:.4g}", "Difference": difference}


def show(runs: list[Run], losses: dict[Run, float]) -> None:
    cases = collections.defaultdict(list)
    for run in sorted(set(runs)):
        cases[run._replace(seed=0)].append(run)
    rows = [comparison(seeds, losses) for seeds in cases.values()]
    tables.show("Held-out loss: the mean and the range of the seeds", rows)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results", type=Path, help="a file of JSON lines")
    parser.add_argument("grids", nargs="*", default=STUDY, metavar="GRID", help="default: the published study")
    options = parser.parse_args()
    try:
        runs = [run for grid in options.grids for run in expand(grid)]
    except ValueError as error:
        parser.error(str(error))
    losses = load(options.results)
    with_baselines = dict.fromkeys(one for run in runs for one in (run.baseline(), run))
    missing = [run for run in with_baselines if run not in losses]
    has_data = "DATA" in os.environ and Path(os.environ["DATA"], "banking77.csv").exists()
    if not has_data and any(run.task.startswith("lora") for run in missing):
        parser.error("the LoRA tasks need banking77.csv; set DATA to its directory")
    if not CODEC_LIBRARY.exists() and any(run.exchange.startswith("rot") for run in missing):
        parser.error(f"{CODEC_LIBRARY} does not exist; build the target codec-round-trip")
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    for run in missing:
        try:
            result = quality_members.measure(run) if run.exchange == "local" else {"loss": simulate(run)}
        except RunFailed as error:
            sys.exit(f"{run} failed: {error}")
        records.append(options.results, run._asdict() | result)
        losses[run] = result["loss"]
        print(run, result, flush=True)
    show(runs, losses)
    return 0


if __name__ == "__main__":
    sys.exit(main())
