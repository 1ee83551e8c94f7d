# SPDX-License-Identifier: MIT
"""How much sooner do 2, 4 and 8 machines reach a loss with gradwire.torch.Elastic, and with its peers?

Needs a release build (in build, or $GRADWIRE_BUILD), root, iproute2, dict-gcide, torchft, transformers, peft and two
idle cores. Runs that have succeeded at this commit in the --json file are skipped.

The speed-up is the time that one machine needs to reach a run's final validation loss, divided by the run's time.
"Plain" is one machine with AdamW, "same rule" adds the merge rule, and "best" is the first of all one-machine runs to
reach the loss. ">=" marks that one machine had not reached it when its run ended. Elastic has mode "local",
and so works in rounds as the peers do, unless the name of a run states a different mode.

A byte-level GPT, or LoRA on distilgpt2, learns windows of the GCIDE dictionary. The runs show only the start of
training, and the learning rate was not tuned for any side. A seed fixes the weights and the sample order for all sides.
The group's weights are copied during the run and evaluated afterwards. Start-up and a warm-up pass are not timed.

Each of N machines is a process in its own network namespace, held to 1.5/N of a core as elastic_clock.py describes,
and one machine's times are scaled to match. So the same link is faster for a larger group. Background threads are not
slowed on any side. "Late" is the share of a run by which the shared cores delayed the first machine.

The peers send float32 with Gloo over tuned BBR, and stop at the first exchange after 15 s. Each has the setting that
was best with the first seed, whose number is the steps between exchanges. The ratios compare whole methods.
"""

import argparse
import dataclasses
import os
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / part) for part in ("tools/bench/common", "tools/netem", "python")]
import elastic_figures  # noqa: E402
import network  # noqa: E402
import records  # noqa: E402
from elastic_results import Results  # noqa: E402
from elastic_runs import ALONE, FURTHER, GROUPS, LORA, PEERS, RESTART, SEEDS, Run, peer_runs  # noqa: E402


def ordered_runs(results: Results) -> Iterator[Run]:
    """Lazy, because the peers' later seeds use the settings that were best with the first."""
    for seed in SEEDS:
        yield from (run.with_seed(seed) for run in [*ALONE["gpt"], *GROUPS, *FURTHER])
        if seed == 0:
            yield from (peer_runs(side, group)[0] for group in GROUPS for side in PEERS)
    yield from [RESTART, *ALONE["lora"], LORA]
    yield from (run for group in GROUPS for side in PEERS for run in peer_runs(side, group)[1:])
    for seed in SEEDS[1:]:
        yield from (results.best_setting(side, group.with_seed(seed)) for group in GROUPS for side in PEERS)
    for seed in SEEDS[1:]:
        yield from (run.with_seed(seed) for run in [RESTART, *ALONE["lora"], LORA])


def is_main_run(run: Run) -> bool:
    """Whether the run is measured without --all."""
    if run.is_peer:
        return run.link == "wifi" and run.seed == 0
    has_all_seeds = run.machines == 1 or (run.link == "wifi" and run.with_seed(0) in GROUPS)
    return run.task == "gpt" and (has_all_seeds or run.seed == 0)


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
        results.records[run] = {"run": dataclasses.asdict(run), **result, "setup": setup}
        print(f"{run}: {elastic_figures.summary(results, run)}", flush=True)
        if options.json:
            records.append(options.json, results.records[run])


def measure_all(setup: dict[str, str], results: Results, options: argparse.Namespace) -> None:
    def is_wanted(run: Run) -> bool:
        return not results.has(run) and (options.all or is_main_run(run)) and bool(options.only.search(str(run)))

    estimated_s = 0.0
    for runs in batches(results, is_wanted):
        estimated_s += max(run.estimate_s() for run in runs)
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
    parser.add_argument("--all", action="store_true", help="also LoRA, and all seeds and links of each side")
    parser.add_argument("--json", type=Path, metavar="FILE", help="append the results to FILE")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the logs in DIR")
    options = parser.parse_args()
    setup = records.setup(network.build_directory())
    saved = records.load(options.json, "run", "setup") if options.json and options.json.exists() else []
    results = Results(record for record in saved if record["setup"].get("Commit") == setup["Commit"])
    if options.keep:
        options.keep.mkdir(parents=True, exist_ok=True)
    measure_all(setup, results, options)
    elastic_figures.show(results)
    return int(not all(map(results.has, results.records)))


if __name__ == "__main__":
    sys.exit(main())
