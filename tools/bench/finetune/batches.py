# SPDX-License-Identifier: MIT
"""Compares the validation loss of `gradwire finetune` after one epoch with different batches and learning rates.

A setting is BATCH:RATE, or "default" for what the command chooses, which can include a late decay and less momentum.
Each run has one thread, and nothing is timed.
"""
import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import chats

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables  # noqa: E402


def _train(records: list[chats.Chat], setting: str) -> tables.Row:
    batch, _, rate = setting.partition(":")
    options = [] if setting == "default" else ["--batch", batch, "--lr", rate]
    with tempfile.TemporaryDirectory() as scratch:
        data, out = Path(scratch, "chats.jsonl"), Path(scratch, "out")
        data.write_text(chats.json_lines(records))
        subprocess.run([sys.executable, "-m", "gradwire", "finetune", chats.MODEL, data, "--out", out,
                        "--listen", "127.0.0.1:0", "--validation", "200", *options],
                       env=os.environ | {"OMP_NUM_THREADS": "1"}, check=True)
        steps = json.loads((out / "coordinator/status.json").read_text())["step"]
        loss = json.loads((out / "report.json").read_text())["after"]["loss"]
    return {"Batch and rate": setting, "Steps": steps, "Validation loss": f"{loss:.4f}"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    chats.add_arguments(parser)
    parser.add_argument("settings", nargs="+")
    parser.add_argument("--records", type=int, help="use only so many (default: all)")
    args = parser.parse_args()
    records = chats.load(args)[:args.records]
    tables.show(f"{len(records)} records of {args.job}", (_train(records, setting) for setting in args.settings))


if __name__ == "__main__":
    main()
