# SPDX-License-Identifier: MIT
"""Which rule for merging the members' weight deltas gets the most from each sample? A simulation in one process.

  PYTHON_WITH_TORCH tools/bench/train/merge_rules.py --json FILE [--write PAGE]
  tools/bench/train/merge_rules.py --from build/bench/merge-rules.jsonl --write build/bench/merge-rules.md

Needs dict-gcide and dataset-fashion-mnist, and about 35 minutes of one core. Nothing depends on timing, so the machine
need not be idle. Runs that are already in FILE are not repeated.
"""

import argparse
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "common"))
import merge_rules_page  # noqa: E402
import records  # noqa: E402
from merge_rules_runs import Run  # noqa: E402


def measure(run: Run) -> records.Record:
    # Writing the page from saved results needs no PyTorch.
    import torch
    from merge_rules_rounds import simulate

    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    start = time.process_time()
    return {"run": run.key(), "loss": round(simulate(run), 4), "cpu_s": round(time.process_time() - start, 1)}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    files = parser.add_mutually_exclusive_group(required=True)
    files.add_argument("--json", type=Path, metavar="FILE", help="append the results that FILE lacks")
    files.add_argument("--from", dest="source", type=Path, metavar="FILE", help="read results instead of measuring")
    parser.add_argument("--write", type=Path, metavar="PAGE", help="write the page")
    options = parser.parse_args()
    has_results = options.source or options.json.exists()
    saved = records.load(options.source or options.json, "run", "loss") if has_results else []
    losses = {record["run"]: float(record["loss"]) for record in saved}

    def loss_of(run: Run) -> float:
        if run.key() not in losses:
            if options.source:
                sys.exit(f"{options.source}: no result for {run.key()}")
            record = measure(run)
            records.append(options.json, record)
            losses[run.key()] = record["loss"]
            print(f"{run.key()}: loss {record['loss']}", flush=True)
        return losses[run.key()]

    page = merge_rules_page.render(loss_of)
    if options.write:
        options.write.write_text(page)
    return 0


if __name__ == "__main__":
    sys.exit(main())
