#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""Measure single layers, or the memory traffic that fusion saves.

layers: GFLOP/s of the forward pass and both gradients on one thread, and their share of the core's peak, as medians of
15 rounds. Convolutions count products with padding. Batch norm with ReLU and Adam count 16 operations per value, and
pooling one per tap and pass. Keep the machine idle.

fusion: the misses and write-backs of one leaf's gradient in Callgrind's simulation of a 1 MiB, 16-way cache, with the
AVX2 kernels. Unfused is `model.fuse: false`. The stack has four 3 x 3 convolutions, each with batch norm and ReLU.
It and the ResNet blocks have 64 inner channels and 28 x 28 pixels, and end in a global pool. A block follows a 1 x 1
convolution. Those layers are counted too. It needs valgrind, but no idle machine. With valgrind 3.27 it takes about
ten minutes, and with 3.19 eight times as long.
"""
import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import records  # noqa: E402
import tables  # noqa: E402
import training  # noqa: E402
import workloads  # noqa: E402

BENCH = str(records.ROOT / "build/bin/nn-layer-bench")
Case = tuple[str, list[int], list[object], int, float]  # label, input, layers, samples, operations per sample


def conv(inputs: int, outputs: int, size: int, side: int, samples: int, stride: int = 1) -> Case:
    layer = {"conv": outputs, "kernel": size, "pad": size // 2, "stride": stride, "bias": False}
    return (f"Convolution {size}x{size}, stride {stride}, {inputs} to {outputs}", [inputs, side, side], [layer],
            samples, 6 * inputs * outputs * (size * side // stride) ** 2)


CASES: list[Case] = [
    conv(6, 16, 5, 14, 32), conv(48, 48, 3, 7, 32), conv(64, 64, 3, 56, 8), conv(512, 512, 3, 7, 8),
    conv(256, 256, 3, 28, 8, 2), conv(64, 256, 1, 56, 8), conv(1024, 256, 1, 14, 8),
    ("Dense 512", [784], [{"dense": 512}], 32, 6 * 784 * 512),
    ("Dense 2048", [2048], [{"dense": 2048}], 32, 6 * 2048 ** 2),
    ("Dense 2048", [2048], [{"dense": 2048}], 256, 6 * 2048 ** 2),
    ("Batch norm, ReLU", [64, 56, 56], ["batch_norm", "relu"], 8, 16 * 64 * 56 ** 2),
    ("Max pool 3x3, stride 2", [64, 56, 56], [{"max_pool": 3, "stride": 2, "pad": 1}, "batch_norm"], 8,
     18 * 64 * 28 ** 2),
    ("Adam", [2048, 2048], [{"dense": 1}], 1, 16 * 2048 ** 2),
]


def speed(case: Case, isa: str) -> str:
    label, shape, layers, samples, operations = case
    model = json.dumps({"input": shape, "layers": layers, "loss": "mse"})
    text = subprocess.check_output([BENCH, "optimizer" if label == "Adam" else "layer", model, str(samples)],
                                   env=os.environ | {"GRADWIRE_ISA": isa}, text=True)
    rounds = [(operations * samples / float(time), float(peak)) for time, peak in map(str.split, text.splitlines())]
    shares = [flops / peak for flops, peak in rounds if peak]
    share = f" ({statistics.median(shares):.0%})" if shares else ""
    return f"{statistics.median(flops for flops, _ in rounds) / 1e9:.1f}{share}"


def show_layers() -> None:
    sets = {"AVX-512": "", "AVX2": "avx2"} if workloads.has_avx512() else {"GFLOP/s": ""}
    tables.show("The speed of each kind of layer", (
        {"Layer": case[0], "Input": "x".join(map(str, case[1])), "Samples": case[3],
         **{head: speed(case, isa) for head, isa in sets.items()}} for case in CASES))


def traffic(model: records.Record, samples: int) -> float:
    with tempfile.TemporaryDirectory() as directory:
        out = Path(directory) / "counts"
        subprocess.run(["valgrind", "-q", "--tool=callgrind", "--cache-sim=yes", "--simulate-wb=yes",
                        "--I1=32768,8,64", "--D1=32768,8,64", "--LL=1048576,16,64", "--toggle-collect=nn_gradient",
                        f"--callgrind-out-file={out}", BENCH, "leaf", json.dumps(model), str(samples)], check=True)
        lines = {line.partition(":")[0]: line.split()[1:] for line in out.read_text().splitlines()}
    counts = dict(zip(lines["events"], map(int, lines["totals"]), strict=False))
    return 64e-6 * sum(counts.get(event, 0) for event in ("DLmr", "DLmw", "DLdmr", "DLdmw"))


def block(example: str, channels: int, use: records.Record) -> records.Record:
    layers = [{"conv": channels, "kernel": 1, "bias": False}, use | {"width": 64}, "global_pool"]
    return {**workloads.example(example)["model"], "input": [28, 28], "layers": layers}


def stack(*tail: str) -> records.Record:
    layers = [{"conv": 64, "kernel": 3, "pad": 1, "bias": False}, *tail] * 4
    return {"input": [64, 28, 28], "layers": [*layers, "global_pool"], "loss": "cross_entropy"}


def show_fusion() -> None:
    if not shutil.which("valgrind"):
        sys.exit("bench: valgrind is missing: install the package valgrind")
    rows = []
    for label, model, samples in (
            ("Stack of convolutions", stack("batch_norm", "relu"), 8),
            ("The same without batch norm and ReLU", stack(), 8),
            ("`fashion-cnn.json`", training.read_example("cnn")["model"], 32),
            ("ResNet-18 block", block("resnet18", 64, {"block": "basic"}), 8),
            ("ResNet-50 block", block("resnet50", 256, {"block": "bottleneck", "out": 256}), 8),
            ("ResNet-50", workloads.example("resnet50")["model"], 2)):
        unfused, fused = (traffic(model | {"fuse": fuse}, samples) for fuse in (False, True))
        rows.append({"Model": label, "Samples": samples, "Unfused, MB": round(unfused), "Fused, MB": round(fused),
                     "Saved": f"{1 - fused / unfused:.0%}"})
    tables.show("Memory traffic", rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("suite", choices=("layers", "fusion"))
    suite = parser.parse_args().suite
    if not os.access(BENCH, os.X_OK):
        sys.exit(f"bench: {BENCH} is missing: build the target nn-layer-bench")
    if suite == "layers":
        show_layers()
    else:
        show_fusion()


if __name__ == "__main__":
    main()
