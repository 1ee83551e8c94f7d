# SPDX-License-Identifier: MIT
"""Speed, memory and traffic of a model that gradwire.torch.Split divides over ranks, beside one process and FSDP2.

  PYTHON_WITH_TORCH tools/bench/train/split.py --json build/bench/split.jsonl [SUITE ...]
  tools/bench/train/split.py --from build/bench/split.jsonl --write build/bench/split.md

Needs a release build (in build, or $GRADWIRE_BUILD), root, iproute2, dict-gcide, transformers, peft, 8 GiB of memory
and an idle machine. Only `speed` and `recovery` are timed; `8b` also needs bitsandbytes and 12 GiB. Results accumulate,
and the page uses the newest of each run.
"""

import argparse
import contextlib
import dataclasses
import importlib.metadata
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
import network  # noqa: E402
import records  # noqa: E402
import split_page  # noqa: E402
from split_runs import SHAPES, SUITES, Run  # noqa: E402

TIMEOUT_S = 1800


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


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"{', '.join(SUITES)} (all)")
    parser.add_argument("--side", action="append", help="leave out the other sides: plain, split, fsdp; repeatable")
    parser.add_argument("--json", type=Path, metavar="FILE", help="append the results to FILE")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the logs in DIR")
    parser.add_argument("--from", dest="source", type=Path, metavar="FILE", help="read results instead of measuring")
    parser.add_argument("--write", type=Path, metavar="PAGE", help="write the page")
    options = parser.parse_args()
    if unknown := set(options.suites) - set(SUITES):
        parser.error(f"unknown suite {', '.join(sorted(unknown))}; choose from {', '.join(SUITES)}")
    results = records.load(options.source, "run", "ranks", "setup") if options.source else []
    failed = False
    runs = [] if options.source else [run for suite in options.suites or SUITES for run in SUITES[suite]]
    if any(run.model not in SHAPES for run in runs):
        download()
    for run in runs:
        if options.side and run.side not in options.side:
            continue
        try:
            ranks = measure(run, options.keep)
        except launch.RunFailed as error:
            print(f"{run}: {error}", file=sys.stderr)
            failed = True
            continue
        setup = records.setup(network.build_directory()) | {"PyTorch": importlib.metadata.version("torch")}
        results.append({"run": dataclasses.asdict(run), "ranks": ranks, "setup": setup})
        print(f"{run}: {ranks}", flush=True)
        if options.json:
            records.append(options.json, results[-1])
    if options.write:
        split_page.write(options.write, results)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
