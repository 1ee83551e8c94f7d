#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""PyTorch's side of tools/bench/nn/run: one thread, the networks and steps of nn-bench.

  torch_peer.py train|infer --model M --batch N [--opt O] [--secs S] [--data DIR]

A step of train: gather a shuffled batch from float32 in memory, zero_grad, forward, cross entropy,
backward, optimiser.  infer: single calls in inference mode, eager and compiled; the faster counts.
Prints one JSON line like nn-bench's."""
import argparse
import gzip
import json
import os
import sys
import time
from pathlib import Path

import numpy as np
import torch
import torch.nn.functional as F

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import torch_infer  # noqa: E402

CONVOLUTIONS = {
    "lenet5": lambda nn: [nn.Conv2d(1, 6, 5, padding=2), nn.Tanh(), nn.MaxPool2d(2),
                          nn.Conv2d(6, 16, 5), nn.Tanh(), nn.MaxPool2d(2), nn.Flatten(),
                          nn.Linear(400, 120), nn.Tanh(), nn.Linear(120, 84), nn.Tanh(),
                          nn.Linear(84, 10)],
    "nielsen": lambda nn: [nn.Conv2d(1, 20, 5), nn.MaxPool2d(2), nn.Flatten(),
                           nn.Linear(2880, 100), nn.Sigmoid(), nn.Linear(100, 10)]}
NETS = {"mlp512": ([784, 512, 512, 10], torch.nn.ReLU),
        "udp200": ([784, 200, 200, 200, 10], torch.nn.Sigmoid),
        "wide2048": ([784, 2048, 2048, 10], torch.nn.ReLU)}
WARM_UP_S = 0.3


def read_idx(path, header):
    if not os.path.exists(path):
        path += ".gz"
    opener = gzip.open if path.endswith(".gz") else open
    with opener(path, "rb") as file:
        return np.frombuffer(file.read(), np.uint8, offset=header)


def build(name):
    if name in CONVOLUTIONS:
        return torch.nn.Sequential(*CONVOLUTIONS[name](torch.nn)).to(memory_format=torch.channels_last)
    widths, activation = NETS[name]
    layers = []
    for i, (inputs, outputs) in enumerate(zip(widths, widths[1:])):
        layers.append(torch.nn.Linear(inputs, outputs))
        if i < len(widths) - 2:
            layers.append(activation())
    return torch.nn.Sequential(*layers)


def optimizer(name, net):
    if name == "sgd":
        return torch.optim.SGD(net.parameters(), lr=0.05, fused=True)
    if name == "momentum":
        return torch.optim.SGD(net.parameters(), lr=0.05, momentum=0.9, fused=True)
    return torch.optim.Adam(net.parameters(), lr=0.001, fused=True)


def run_infer(args, net, x):
    net.eval()
    best, compiled = None, torch_infer.compiled(net, x[:args.batch].clone())
    with torch.inference_mode():
        for call in (net, compiled):
            start, times, first = time.perf_counter(), [], 0
            while time.perf_counter() - start < WARM_UP_S + args.secs / 2:
                first = (first + args.batch) % (len(x) - args.batch)
                batch = x[first:first + args.batch]
                before = time.perf_counter()
                call(batch)
                if before - start > WARM_UP_S or not times:
                    times.append(1e6 * (time.perf_counter() - before))
            times.sort()
            if best is None or times[len(times) // 2] < best[0]:
                best = times[len(times) // 2], times[len(times) * 99 // 100]
    return {"p50_us": round(best[0], 2), "p99_us": round(best[1], 2),
            "sps": round(1e6 * args.batch / best[0])}


def run_train(args, net, x):
    y = torch.from_numpy(read_idx(args.data + "/train-labels-idx1-ubyte", 8).astype(np.int64))
    opt = optimizer(args.opt, net)
    order, cursor = torch.randperm(len(x)), 0

    def step():
        nonlocal order, cursor
        if cursor + args.batch > len(x):
            order, cursor = torch.randperm(len(x)), 0
        ids = order[cursor:cursor + args.batch]
        cursor += args.batch
        opt.zero_grad(set_to_none=True)
        loss = F.cross_entropy(net(x[ids]), y[ids])
        loss.backward()
        opt.step()
        return loss

    start, steps = time.perf_counter(), 0
    while time.perf_counter() - start < WARM_UP_S or steps < 5:
        step()
        steps += 1
    wall, cpu, steps = time.perf_counter(), time.process_time(), 0
    while time.perf_counter() - wall < args.secs or steps < 3:
        loss = step()
        steps += 1
    wall, cpu = time.perf_counter() - wall, time.process_time() - cpu
    samples = steps * args.batch
    return {"opt": args.opt, "sps": round(samples / wall), "cpu_sps": round(samples / cpu),
            "last_loss": round(loss.item(), 4)}


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("task", choices=("train", "infer"))
    parser.add_argument("--model", choices=[*CONVOLUTIONS, *NETS], default="mlp512")
    parser.add_argument("--batch", type=int, default=64)
    parser.add_argument("--opt", choices=("sgd", "momentum", "adam"), default="sgd")
    parser.add_argument("--secs", type=float, default=1.0)
    parser.add_argument("--data", default="/usr/share/datasets/fashion-mnist")
    args = parser.parse_args()

    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    torch.manual_seed(1)
    pixels = read_idx(args.data + "/train-images-idx3-ubyte", 16)
    shape = (-1, 1, 28, 28) if args.model in CONVOLUTIONS else (-1, 784)
    x = torch.from_numpy(pixels.reshape(shape).astype(np.float32) / 255.0)
    result = (run_train if args.task == "train" else run_infer)(args, build(args.model), x)
    print(json.dumps({"kind": args.task, "model": args.model, "batch": args.batch, "threads": 1,
                      **result, "torch": torch.__version__}))


if __name__ == "__main__":
    main()
