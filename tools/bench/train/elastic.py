# SPDX-License-Identifier: MIT
"""How much sooner do 2, 4 and 8 machines reach a loss with gradwire.torch.Elastic, and with its peers?

  PYTHON_WITH_TORCH tools/bench/train/elastic.py --json build/bench/elastic.jsonl [--budget MINUTES]
  tools/bench/train/elastic.py --from build/bench/elastic.jsonl --write build/bench/elastic.md

Needs a release build (in build, or $GRADWIRE_BUILD), root, iproute2, dict-gcide, torchft, transformers, peft and two
idle cores. The most important runs come first. Runs that have a result in the --json file are skipped, except those of
Elastic from a different commit. Delete the file after changing the benchmark itself.
"""

import argparse
import dataclasses
import os
import re
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / part) for part in ("tools/bench/common", "tools/netem", "python")]
import elastic_page  # noqa: E402
import network  # noqa: E402
import records  # noqa: E402
from elastic_results import Results  # noqa: E402
from elastic_runs import ALONE, FURTHER, GROUPS, LORA, PEERS, RESTART, SEEDS, Run, peer_runs  # noqa: E402


def ordered_runs(results: Results) -> Iterator[Run]:
    """Lazy, because the peers' later seeds use the settings that were best with the first."""
    for seed in SEEDS:
        yield from (run.with_seed(seed) for run in [*ALONE["gpt"], *GROUPS, *FURTHER.values()])
        if seed == 0:
            yield from (peer_runs(side, group)[0] for group in GROUPS for side in PEERS)
    yield from [RESTART, *ALONE["lora"], LORA]
    yield from (run for group in GROUPS for side in PEERS for run in peer_runs(side, group)[1:])
    for seed in SEEDS[1:]:
        yield from (results.best_setting(side, group.with_seed(seed)) for group in GROUPS for side in PEERS)
    for seed in SEEDS[1:]:
        yield from (run.with_seed(seed) for run in [RESTART, *ALONE["lora"], LORA])


def batches(results: Results, is_wanted: Callable[[Run], bool]) -> Iterator[list[Run]]:
    """Runs of one machine come in pairs, one for each core."""
    waiting: list[Run] = []
    for run in filter(is_wanted, ordered_runs(results)):
        if waiting and run.machines > 1:
            yield waiting
            waiting = []
        waiting.append(run)
        if run.machines > 1 or len(waiting) == 2:
            yield waiting
            waiting = []
    if waiting:
        yield waiting


def measure(runs: list[Run], setup: dict[str, str], results: Results, options: argparse.Namespace) -> None:
    os.environ.update(OMP_NUM_THREADS="1", GRADWIRE_BIN=str(network.build_directory() / "bin"))
    os.environ["TOKENIZERS_PARALLELISM"] = "false"
    import elastic_machines  # imports PyTorch, which reads the environment

    for run, result in zip(runs, elastic_machines.measure(runs, options.keep), strict=True):
        used = {key: value for key, value in setup.items() if key != "Commit" or run.side == "elastic"}
        results.records[run] = {"run": dataclasses.asdict(run), **result, "setup": used | elastic_machines.versions()}
        print(f"{run}: {elastic_page.summary(results, run)}", flush=True)
        if options.json:
            records.append(options.json, results.records[run])


def measure_all(results: Results, options: argparse.Namespace) -> None:
    setup, start, estimated_s = records.setup(network.build_directory()), time.monotonic(), 0.0

    def is_wanted(run: Run) -> bool:
        is_done = run in results.records and results.records[run]["setup"].get("Commit") in (None, setup["Commit"])
        return not is_done and bool(options.only.search(str(run)))

    for runs in batches(results, is_wanted):
        seconds = max(run.estimate_s() for run in runs)
        if (estimated_s if options.list else time.monotonic() - start) + seconds > 60 * options.budget:
            print(f"stopping after the budget of {options.budget:g} minutes; run the same command to resume")
            return
        estimated_s += seconds
        if options.list:
            print(f"{estimated_s / 60:5.1f} min  {' | '.join(map(str, runs))}")
        else:
            measure(runs, setup, results, options)


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a regular expression: {error}") from None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--list", action="store_true", help="print the remaining runs, and when each would end")
    parser.add_argument("--only", type=pattern, default="", metavar="REGEX", help="the runs whose names match")
    parser.add_argument(
        "--budget", type=float, default=float("inf"), metavar="MINUTES", help="start no run that would end later"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="append the results to FILE")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the logs in DIR")
    parser.add_argument("--from", dest="source", type=Path, metavar="FILE", help="read results instead of measuring")
    parser.add_argument("--write", type=Path, metavar="PAGE", help="write the page and its plots")
    options = parser.parse_args()
    source = options.source or (options.json if options.json and options.json.exists() else None)
    results = Results(records.load(source, "run", "setup") if source else [])
    if options.keep:
        options.keep.mkdir(parents=True, exist_ok=True)
    if not options.source:
        measure_all(results, options)
    if options.write and not options.list:
        elastic_page.write(options.write, results)
    return int(not options.source and not all(map(results.has, results.records)))


if __name__ == "__main__":
    sys.exit(main())
