#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Time each layer without products, and each loss, against PyTorch and ONNX Runtime: one thread, float32, CPU time.

`train` is the forward and the backward pass, and `infer` the forward pass alone. Each side has the data in its own
layout, and PyTorch in the faster of its two. A time is that of the fastest of 15 rounds. The peers' times include
their Python call, which is most of a small layer's. Keep the machine idle. It needs PyTorch, onnx and ONNX Runtime.
"""

import argparse
import ctypes
import io
import json
import math
import os
import subprocess
import sys
import time
import warnings
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

os.environ["ORT_DISABLE_TELEMETRY"] = "1"
sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import onnxruntime  # noqa: E402
import records  # noqa: E402
import tables  # noqa: E402
import torch  # noqa: E402
from torch import Tensor, nn  # noqa: E402
from torch.nn import functional  # noqa: E402

BENCH = str(records.ROOT / "build/bin/nn-layer-bench")
ROUNDS, ROUND_SECONDS = 15, 0.001
M_TRIM_THRESHOLD, M_MMAP_MAX = -1, -4
Shape = tuple[int, ...]  # samples first

VECTORS: list[Shape] = [(1, 128), (32, 128), (1, 10000), (32, 10000)]
IMAGES: list[Shape] = [(1, 16, 8, 8), (32, 16, 8, 8), (1, 64, 56, 56), (8, 64, 56, 56)]
EITHER = VECTORS[:2] + IMAGES[2:]


class Join(nn.Module):
    def __init__(self, join: Callable[[Tensor, Tensor], Tensor]) -> None:
        super().__init__()
        self.join = join

    def forward(self, a: Tensor, b: Tensor) -> Tensor:
        return self.join(a, b)


@dataclass(frozen=True)
class Layer:
    layers: list[object]  # the last is timed
    module: Callable[[Shape], nn.Module]  # for the shape of a sample
    shapes: list[Shape]


def joined(kind: str) -> list[object]:
    """The norm has weights, so that the plan asks the join for the gradients by its inputs."""
    return ["batch_norm", {"gelu": True, "name": "a"}, "silu", {kind: "a"}]


LAYERS = {
    "relu": Layer(["relu"], lambda _: nn.ReLU(), EITHER),
    "leaky_relu": Layer(["leaky_relu"], lambda _: nn.LeakyReLU(), EITHER),
    "sigmoid": Layer(["sigmoid"], lambda _: nn.Sigmoid(), EITHER),
    "tanh": Layer(["tanh"], lambda _: nn.Tanh(), EITHER),
    "gelu": Layer(["gelu"], lambda _: nn.GELU(), EITHER),
    "silu": Layer(["silu"], lambda _: nn.SiLU(), EITHER),
    "softmax": Layer(["softmax"], lambda _: nn.Softmax(1), VECTORS),
    "dropout": Layer([{"dropout": 0.2}], lambda _: nn.Dropout(0.2), EITHER),
    "batch_norm": Layer(
        ["batch_norm"],
        lambda shape: (nn.BatchNorm1d if len(shape) == 1 else nn.BatchNorm2d)(shape[0]),
        [(2, 128), (32, 128), (32, 10000), *IMAGES[2:]],
    ),
    "layer_norm": Layer(["layer_norm"], lambda shape: nn.LayerNorm(list(shape)), VECTORS + IMAGES[2:]),
    "max_pool_2": Layer([{"max_pool": 2}], lambda _: nn.MaxPool2d(2), IMAGES),
    "max_pool_3": Layer([{"max_pool": 3, "stride": 2, "pad": 1}], lambda _: nn.MaxPool2d(3, 2, 1), IMAGES),
    "avg_pool_2": Layer([{"avg_pool": 2}], lambda _: nn.AvgPool2d(2), IMAGES),
    "avg_pool_3": Layer([{"avg_pool": 3, "stride": 1, "pad": 1}], lambda _: nn.AvgPool2d(3, 1, 1), IMAGES),
    "global_pool": Layer(["global_pool"], lambda _: nn.AdaptiveAvgPool2d(1), IMAGES),
    "add": Layer(joined("add"), lambda _: Join(torch.add), EITHER),
    "concat": Layer(joined("concat"), lambda _: Join(lambda a, b: torch.cat([a, b], 1)), EITHER),
}
LOSSES: dict[str, Callable[[Tensor, Tensor], Tensor]] = {
    "cross_entropy": functional.cross_entropy,
    "bce": functional.binary_cross_entropy_with_logits,
    "mse": functional.mse_loss,
    "huber": functional.huber_loss,
}


def seconds_of(call: Callable[[], object]) -> float:
    least, calls = math.inf, 1
    for _ in range(ROUNDS):
        start = time.thread_time()
        for _ in range(calls):
            call()
        least = min(least, (time.thread_time() - start) / calls)
        calls = 1 + int(ROUND_SECONDS / least)
    return least


def our_seconds(mode: str, shape: Shape, layers: list[object], loss: str = "mse") -> float:
    model = json.dumps({"input": shape[1:], "layers": layers, "loss": loss})
    return float(subprocess.check_output([BENCH, mode, model, str(shape[0])], text=True))


def inputs_of(module: nn.Module, shape: Shape, layout: torch.memory_format) -> list[Tensor]:
    return [torch.randn(shape).contiguous(memory_format=layout) for _ in range(2 if isinstance(module, Join) else 1)]


def torch_seconds(module: nn.Module, inputs: list[Tensor], trains: bool) -> float:
    module.train(trains)
    if not trains:
        with torch.inference_mode():
            return seconds_of(lambda: module(*inputs))
    leaves = [*(x.requires_grad_() for x in inputs), *module.parameters()]
    dy = torch.randn_like(module(*inputs))
    return seconds_of(lambda: torch.autograd.grad(module(*inputs), leaves, dy))


def onnxruntime_seconds(module: nn.Module, inputs: list[Tensor]) -> float:
    exported = io.BytesIO()
    with warnings.catch_warnings(action="ignore"):
        torch.onnx.export(module.eval(), tuple(inputs), exported, dynamo=False)
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    session = onnxruntime.InferenceSession(exported.getvalue(), options, ["CPUExecutionProvider"])
    arrays = {port.name: x.numpy() for port, x in zip(session.get_inputs(), inputs, strict=True)}
    return seconds_of(lambda: session.run(None, arrays))


def row_of(name: str, mode: str, shape: Shape, ours: float, peers: dict[str, float]) -> tables.Row:
    times = {f"{side}, µs": f"{1e6 * seconds:.2f}" for side, seconds in ({"Gradwire": ours} | peers).items()}
    speed = min(peers.values()) / ours
    return {"Layer": name, "Pass": mode, "Shape": "x".join(map(str, shape)), "Speed": f"{speed:.2f}", **times}


def layer_row(name: str, mode: str, shape: Shape) -> tables.Row:
    layer = LAYERS[name]
    module = layer.module(shape[1:])
    layouts = [torch.contiguous_format] + [torch.channels_last] * (len(shape) == 4)
    peers = {"PyTorch": min(torch_seconds(module, inputs_of(module, shape, each), mode == "train") for each in layouts)}
    if mode == "infer":
        peers["ONNX Runtime"] = onnxruntime_seconds(module, inputs_of(module, shape, torch.contiguous_format))
    layers = [*layer.layers, {"dense": 1}]
    if mode == "infer" and "pool" in name:  # inference has loops of its own for the output of a convolution
        return row_of(
            name, mode, shape, our_seconds("window", shape, [{"conv": shape[1], "kernel": 1}, *layers]), peers
        )
    return row_of(name, mode, shape, our_seconds(mode, shape, layers), peers)


def loss_row(name: str, shape: Shape) -> tables.Row:
    output = torch.randn(shape, requires_grad=True)
    wanted = torch.randint(shape[1], shape[:1]) if name == "cross_entropy" else torch.rand(shape)
    theirs = seconds_of(lambda: torch.autograd.grad(LOSSES[name](output, wanted), output))
    return row_of(name, "train", shape, our_seconds("loss", shape, ["batch_norm"], name), {"PyTorch": theirs})


def rows_of(name: str) -> list[tables.Row]:
    if name in LOSSES:
        return [loss_row(name, shape) for shape in VECTORS]
    modes = ["train"] if name == "dropout" else ["train", "infer"]
    return [layer_row(name, mode, shape) for mode in modes for shape in LAYERS[name].shapes]


def main() -> None:
    names = [*LAYERS, *LOSSES]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help=f"of {', '.join(names)}; by default all")
    chosen = parser.parse_args().names or names
    if unknown := set(chosen) - set(names):
        parser.error(f"unknown layer or loss: {', '.join(sorted(unknown))}")
    if not os.access(BENCH, os.X_OK):
        sys.exit(f"bench: {BENCH} is missing: build the target nn-layer-bench")
    # The peers' results then reuse their memory, and cause no page faults.
    ctypes.CDLL(None).mallopt(M_TRIM_THRESHOLD, 2**31 - 1)
    ctypes.CDLL(None).mallopt(M_MMAP_MAX, 0)
    onnxruntime.disable_telemetry_events()
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    tables.show("Speed against the faster peer", (row for name in chosen for row in rows_of(name)))


if __name__ == "__main__":
    main()
