# SPDX-License-Identifier: MIT
"""A peer's side of a case. It takes requests and answers them as nn_bench.c does.

peer.py PEER MODEL CONFIG              trains
peer.py PEER MODEL CONFIG DIRECTORY    infers with the weights and samples in DIRECTORY
peer.py export MODEL CONFIG DIRECTORY  writes those
"""

import json
import sys
import time
from collections.abc import Callable
from pathlib import Path
from statistics import fmean
from typing import Any

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
from peer_job import Job  # noqa: E402


def open_peer(name: str, job: Job) -> Callable[[], Any]:
    """Returns a function that takes a step and returns its loss, or that makes a call and returns its outputs.

    Only the library that is needed is imported.
    """
    if name == "jax":
        import jax_peer

        return jax_peer.trainer(job)
    if name.startswith("torch"):
        import torch_peer

        return torch_peer.aoti_caller(job) if name == "torch-aoti" else torch_peer.trainer(job, name)
    import onnx_peers

    return {"onnxruntime": onnx_peers.onnxruntime_caller, "openvino": onnx_peers.openvino_caller}[name](job)


def answer_requests(compute: Callable[[], Any], trains: bool) -> None:
    for count in map(int, sys.stdin):
        start = time.perf_counter()
        results = [compute() for _ in range(count)]
        seconds = time.perf_counter() - start
        result = {"loss": fmean(map(float, results))} if trains else {"outputs": results[-1][0].tolist()}
        print(json.dumps({"seconds": seconds, **result}), flush=True)


def main() -> None:
    name, model, config, *exported = sys.argv[1:]
    job = Job(model, json.loads(Path(config).read_text()), Path(*exported))
    if name == "export":
        import torch_peer

        torch_peer.export(job)
    else:
        answer_requests(open_peer(name, job), trains=not exported)


if __name__ == "__main__":
    main()
