# SPDX-License-Identifier: MIT
"""Speed, memory and traffic of a model that gradwire.torch.Split divides over ranks, beside one process and FSDP2.

Needs a release build (in build, or $GRADWIRE_BUILD), root, iproute2, dict-gcide, transformers, peft, 8 GiB of memory
and an idle machine. `8b` also needs bitsandbytes and 12 GiB. It and `quality` need no idle machine.

All sides train LoRA of rank 8 in float32. GPT-2 is pretrained and reads the GCIDE dictionary; the Llamas have made-up
parameters and tokens. Each rank has one thread and its own namespace. The first step is not timed, and ratios are
taken within a round. Memory is each process's peak resident size, and traffic is that of the rank that sends most.
Two plain ranks each take half of the batch and exchange nothing, which shows what the shared cores allow.

FSDP2 shards each block and uses Gloo with BBR. On `wifi` it keeps the gathered weights for the backward pass. Its peak
leaves out loading the whole model. In `limits`, RLIMIT_DATA leaves each rank the limit on top of the libraries, whose
size depends on the build of PyTorch. In `recovery`, one of three ranks fails in the step after a checkpoint, and the
time runs until the others have completed that step.
"""

import argparse
import contextlib
import dataclasses
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / part) for part in ("tools/bench/common", "tools/netem")]
import launch  # noqa: E402
import tables  # noqa: E402
from split_runs import SHAPES, SUITES, TIMED, Run  # noqa: E402

TIMEOUT_S = 1800
Results = dict[Run, list[dict[str, Any]]]  # of each rank


def measure(run: Run, keep: Path | None) -> list[dict[str, Any]]:
    with contextlib.ExitStack() as cleanup:
        directory = Path(tempfile.mkdtemp(dir=keep) if keep else cleanup.enter_context(tempfile.TemporaryDirectory()))
        if run.model in SHAPES:
            model = cleanup.enter_context(tempfile.TemporaryDirectory())
            subprocess.run([sys.executable, Path(__file__).with_name("split_llama.py"), run.model, model], check=True)
            run = dataclasses.replace(run, model=model)
        net = cleanup.enter_context(launch.torch_network(run.link, run.ranks, 1, directory)) if run.link else None
        arguments = [sys.executable, str(Path(__file__).with_name("split_rank.py")),
                     json.dumps(dataclasses.asdict(run))]
        commands = [[*(net.node(rank) if net else []), *arguments, str(rank), str(directory)]
                    for rank in range(run.ranks)]
        environment = launch.torch_environment() | {"HF_HUB_OFFLINE": "1"}  # the namespaces have no route
        launch.run_together(commands, directory, environment, TIMEOUT_S, waits_for_all=True)
        return [json.loads((directory / f"{rank}.json").read_text()) for rank in range(run.ranks)]


def download() -> None:
    import huggingface_hub

    huggingface_hub.snapshot_download(Run.model, allow_patterns=["*.json", "merges.txt", "model.safetensors"])


def row(run: Run, results: Results) -> tables.Row:
    """Combines the rounds of a run. Its peaks are the highest of any round."""
    def rate(each: Run) -> float:
        return min((rank.get("tokens_per_s", 0) for rank in results.get(each, [])), default=0)

    rounds = [each for each in results if dataclasses.replace(each, round=0) == run]
    ranks = results[rounds[0]]
    peaks = [max(results[each][rank].get("peak", 0) for each in rounds) for rank in range(run.ranks)]
    cells: tables.Row = {"Model": run.model, "Side": run.side, "Ranks": run.ranks, "Link": run.link or "-",
                         "Codec": run.codec, "Micro-batch": run.micro_batch,
                         "Peaks, MiB": " ".join(str(peak >> 20) for peak in peaks if peak),
                         "Libraries, MiB": ranks[0]["libraries"] >> 20}
    if all(rates := list(map(rate, rounds))):
        cells["Tokens/s"] = tables.spread(rates)
        cells["Sent per step, MB"] = f"{max(rank['sent_per_step'] for rank in ranks) / 1e6:.1f}"
    if run in TIMED:
        alone = [rate(dataclasses.replace(TIMED[0], round=each.round)) for each in rounds]
        cells["Against one process"] = tables.spread(tables.ratios(rates, alone), 2)
    if run.limit_mib:
        cells |= {"Limit, MiB": run.limit_mib, "Fits": not any(rank.get("is_out_of_memory") for rank in ranks)}
    if run.failure:
        cells |= {"Failure": run.failure, "Recovery, s": ranks[0]["recovery_s"], "Next step, s": ranks[0]["step_s"]}
    if run.evaluates:
        cells["Loss"] = ranks[0]["loss"]
    return cells


def run_suite(name: str, options: argparse.Namespace) -> bool:
    """Prints its figures, and returns whether all runs succeeded."""
    runs = [run for run in SUITES[name] if not options.side or run.side in options.side]
    if any(run.model not in SHAPES for run in runs):
        download()
    results: Results = {}
    for run in runs:
        try:
            results[run] = measure(run, options.keep)
        except launch.RunFailed as error:
            print(f"{run}: {error}", file=sys.stderr)
    cases = dict.fromkeys(dataclasses.replace(run, round=0) for run in results)
    tables.show(name, (row(run, results) for run in cases))
    return len(results) == len(runs)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"{', '.join(SUITES)} (all)")
    parser.add_argument("--side", action="append", help="leave out the other sides: plain, split, fsdp; repeatable")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the logs in DIR")
    options = parser.parse_args()
    if unknown := set(options.suites) - set(SUITES):
        parser.error(f"unknown suite {', '.join(sorted(unknown))}; choose from {', '.join(SUITES)}")
    succeeded = [run_suite(name, options) for name in options.suites or SUITES]
    return int(not all(succeeded))


if __name__ == "__main__":
    sys.exit(main())
