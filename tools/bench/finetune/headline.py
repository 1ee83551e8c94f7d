# SPDX-License-Identifier: MIT
"""The scoreboard's fine-tuning jobs, with the same machines for both sides. `race.py --help` gives the method."""

import argparse
import os
import shutil
import sys
from functools import partial
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import chats  # noqa: E402
import comparison  # noqa: E402
import race  # noqa: E402
import records  # noqa: E402

_LOSS_MARGIN = 0.02  # Gradwire's loss may be this much higher, which is 2 % in perplexity.
_TRIAL_RECORDS, _TRIAL_UNSEEN = 20, 2


def compare(job: str, count: int, machines: int, is_trial: bool) -> records.Record:
    has_bfloat16 = "avx512_bf16" in records.cpu_info().get("flags", "").split()
    dtype = "bfloat16" if has_bfloat16 else "float32"
    options = argparse.Namespace(link="wifi", ready=machines > 1, cached=True, trl_machines=machines, trl_dtype=dtype)
    loaded = chats.load(argparse.Namespace(files=Path(os.environ["DATA"]), job=job, seed=0))
    unseen, trained = loaded[: race.UNSEEN], loaded[race.UNSEEN :][:count]
    if is_trial:
        unseen = unseen[:_TRIAL_UNSEEN]
        trained = sorted(trained, key=lambda chat: len(str(chat)))[:_TRIAL_RECORDS]
    rows, losses = [], []

    def seconds(side: str, _round: int) -> float:
        directory = race.job_directory(trained)
        rows.append(race.run(options, side, directory))
        losses.append(race.loss_of(directory / "out/adapter", unseen))
        print(*((directory / name).read_text() for name in ("0.log", "net.log")), sep="\n")
        shutil.rmtree(directory)
        return rows[-1]["Seconds"]

    times = comparison.compare(
        partial(seconds, f"gradwire:{machines}"), {f"TRL, {dtype}": partial(seconds, "trl:1")}, 1
    )
    ours, theirs = losses
    return times | comparison.quality("loss", ours, theirs, ours <= theirs + _LOSS_MARGIN) | {"details": rows[0]}


if __name__ == "__main__":
    comparison.main({"finetune": partial(compare, "intents", 440, 1), "finetune-two": partial(compare, "math", 200, 2)})
