# SPDX-License-Identifier: MIT
"""Compares `gradwire finetune` in bfloat16, its default on a CPU that has that type, with `--frozen-f32`.

For each seed, both sides train one epoch on one thread. Plain PEFT in float32 measures the loss on unseen records.
"""

import argparse
import os
import resource
import shutil
import subprocess
import sys
from pathlib import Path

import chats
import race

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables  # noqa: E402

_SIDES = {"default": [], "float32": ["--frozen-f32"]}


def _train(trained: list[chats.Chat], unseen: list[chats.Chat], seed: int, side: str) -> tables.Row:
    directory = race.job_directory(trained)
    command = [sys.executable, "-m", "gradwire", "finetune", chats.MODEL, "chats.jsonl", "--out", "out"]
    command += ["--listen", "127.0.0.1:0", "--validation", "0", "--epochs", "1", "--seed", str(seed), *_SIDES[side]]
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, cwd=directory, env=os.environ | {"OMP_NUM_THREADS": "1"}, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    loss = race.loss_of(directory / "out/adapter", unseen)
    shutil.rmtree(directory)
    return {"Seed": seed, "Side": side, "Unseen loss": f"{loss:.4f}", "CPU seconds": round(seconds)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    chats.add_arguments(parser)
    parser.add_argument("--records", type=int, default=256, help="to train on")
    parser.add_argument("--unseen", type=int, default=64, help="records that measure the loss")
    parser.add_argument("--seeds", type=int, nargs="+", default=[0, 1, 2], help="of the training")
    parser.add_argument("--sides", nargs="+", choices=_SIDES, default=list(_SIDES))
    args = parser.parse_args()
    records = chats.load(args)
    unseen, trained = records[: args.unseen], records[args.unseen :][: args.records]
    rows = (_train(trained, unseen, seed, side) for seed in args.seeds for side in args.sides)
    tables.show(f"{len(trained)} records of {args.job}", rows)


if __name__ == "__main__":
    main()
