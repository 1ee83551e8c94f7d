# SPDX-License-Identifier: MIT
"""The training job that Gradwire and PyTorch both run: a shipped example, cut to a number of steps."""
import json
import os
import subprocess
import sys
from pathlib import Path

from records import ROOT, Record

EXAMPLES = {"mlp": "fashion-mlp.json", "lenet": "lenet5-fashion.json", "cnn": "fashion-cnn.json",
            "mlp-200x3": "mlp-200x3.json"}
BATCH, LEAF = 256, 32
# With glibc's default thresholds, PyTorch maps and unmaps its large tensors in every step.
TUNED_MALLOC = {"MALLOC_TRIM_THRESHOLD_": str(1 << 30), "MALLOC_MMAP_THRESHOLD_": str(32 << 20)}
TORCH_ENVIRONMENT = {**os.environ, "OMP_NUM_THREADS": "1", **TUNED_MALLOC}
# A burst of losses also takes retransmissions, and TCP's default backoff then stalls a group for seconds.
TUNE_TCP = ("ip route change 10.77.0.0/24 dev link0 congctl bbr rto_min 20ms quickack 1 && "
            "echo 1 > /proc/sys/net/ipv4/tcp_thin_linear_timeouts")


def read_example(model: str) -> Record:
    lines = (ROOT / "examples" / EXAMPLES[model]).read_text().splitlines()
    return json.loads("\n".join(line.partition("//")[0] for line in lines))


def write_config(directory: Path, model: str, steps: int) -> Path:
    """One epoch of `steps` batches, without evaluation or augmentation."""
    config = read_example(model)
    config["data"] = {key: config["data"][key] for key in ("train", "normalize")} | {"train_limit": steps * BATCH}
    config["train"] |= {"epochs": 1, "batch": BATCH, "leaf": LEAF}
    path = directory / "config.json"
    path.write_text(json.dumps(config))
    return path


def samples_per_second(run: Path, warmup: int) -> float:
    """Throughput of a finished Gradwire run after its first `warmup` steps."""
    events = map(json.loads, (run / "run.jsonl").read_text().splitlines())
    timed = [event for event in events if "samples" in event][warmup:]
    return sum(step["samples"] for step in timed) / sum(step["seconds"] for step in timed)


def torch_version(python: str) -> str | None:
    """None, with a message, unless `python` has a PyTorch with fused CPU optimizers."""
    try:
        version = subprocess.check_output([python, "-c", "from importlib.metadata import *; print(version('torch'))"],
                                          text=True, stderr=subprocess.DEVNULL).strip()
        if [int(part) for part in version.split(".")[:2]] >= [2, 4]:
            return version
    except (OSError, subprocess.CalledProcessError):
        version = "none"
    print(f"PyTorch 2.4 or later is required, but {python} has {version}; set --python", file=sys.stderr)
    return None
