# SPDX-License-Identifier: MIT
"""Which rule for merging the members' weight deltas gets the most from each sample? A simulation in one process.

Needs dict-gcide and dataset-fashion-mnist, and about 35 minutes of one core. Nothing depends on timing, so the machine
need not be idle. Runs that are already in the --json file are not repeated.

One process plays all members, with the rounds of lib/src/elastic/rounds.h. The period is the steps of a round, and the
delay is the steps until its total arrives. Signed figures are changes in validation loss from the plain mean with the
same seed, as the mean and range of three seeds; lower is better. "Default" is the rule of lib/src/elastic/merge_rule.c,
and "unfaded" keeps it in long rounds. "Damped" keeps the norm instead of the main step, "undamped" does not blend with
the plain delta, and "restored" also scales the average to the members' mean norm.

The learning rate is the best of a grid for one plain machine with the first seed, unless it is divided. The same
held-out samples choose it and give the losses. The constants of the rules were chosen after seeing some of these rows.
"""

import argparse
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "common"))
import merge_rules_study  # noqa: E402
import records  # noqa: E402
import torch  # noqa: E402
from merge_rules_rounds import simulate  # noqa: E402
from merge_rules_runs import Run  # noqa: E402


def measure(run: Run) -> records.Record:
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    start = time.process_time()
    return {"run": run.key(), "loss": round(simulate(run), 4), "cpu_s": round(time.process_time() - start, 1)}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--json", type=Path, required=True, metavar="FILE", help="append the results that FILE lacks")
    options = parser.parse_args()
    saved = records.load(options.json, "run", "loss") if options.json.exists() else []
    losses = {record["run"]: float(record["loss"]) for record in saved}

    def loss_of(run: Run) -> float:
        if run.key() not in losses:
            record = measure(run)
            records.append(options.json, record)
            losses[run.key()] = record["loss"]
            print(f"{run.key()}: loss {record['loss']}", flush=True)
        return losses[run.key()]

    merge_rules_study.show(loss_of)
    return 0


if __name__ == "__main__":
    sys.exit(main())
