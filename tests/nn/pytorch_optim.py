#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Every optimiser with every schedule, clipped or not, takes the steps that PyTorch's takes (in
double)."""
import os
import random
import subprocess
import sys
import warnings

import numpy as np
import torch
from torch.optim import lr_scheduler as schedules

COUNT, WEIGHTS, CASES = 40, 35, 10
KINDS = ("sgd", "momentum", "adam", "nesterov", "adamw", "rmsprop")
RATES = ("constant", "linear", "cosine", "step")


def optimizer(kind, params, case):
    common = {"lr": case["lr"], "weight_decay": case["decay"]}
    if kind in ("adam", "adamw"):
        which = torch.optim.Adam if kind == "adam" else torch.optim.AdamW
        return which(params, betas=(case["beta1"], case["beta2"]), eps=case["epsilon"], **common)
    if kind == "rmsprop":
        return torch.optim.RMSprop(params, alpha=case["beta2"], eps=case["epsilon"], **common)
    return torch.optim.SGD(params, momentum=0 if kind == "sgd" else case["momentum"],
                           nesterov=kind == "nesterov", **common)


def schedule(rate, opt, case):
    """As long as the run without its warm-up."""
    whole = case["steps"] - case["warmup"]
    if rate == "linear":
        main = schedules.LinearLR(opt, 1, 1 / whole, whole - 1)
    elif rate == "cosine":
        main = schedules.CosineAnnealingLR(opt, whole)
    elif rate == "step":
        main = schedules.StepLR(opt, case["every"], case["factor"])
    else:
        main = schedules.ConstantLR(opt, 1)
    if not case["warmup"]:
        return main
    climb = schedules.LinearLR(opt, 1 / case["warmup"], 1, case["warmup"] - 1)
    return schedules.SequentialLR(opt, [climb, main], [case["warmup"]])


def theirs(kind, rate, case, start, gradients):
    params = [torch.nn.Parameter(torch.tensor(part, dtype=torch.float64))
              for part in (start[:WEIGHTS], start[WEIGHTS:])]
    opt = optimizer(kind, params, case)
    plan = schedule(rate, opt, case)
    for gradient in gradients:
        for param, part in zip(params, (gradient[:WEIGHTS], gradient[WEIGHTS:])):
            param.grad = torch.tensor(part, dtype=torch.float64)
        if case["clip"]:
            torch.nn.utils.clip_grad_norm_(params, case["clip"])
        opt.step()
        plan.step()
        yield torch.cat(params).detach().numpy()


def draw(rng):
    steps = rng.randint(12, 30)
    return {"lr": 10 ** rng.uniform(-3, -1), "momentum": rng.uniform(0.1, 0.99),
            "beta1": rng.uniform(0.1, 0.95), "beta2": rng.uniform(0.5, 0.999),
            "epsilon": 10 ** rng.uniform(-9, -2), "decay": rng.choice((0, rng.uniform(0, 0.1))),
            "clip": rng.choice((0, rng.uniform(0.5, 8))), "steps": steps,
            "warmup": rng.choice((0, rng.randint(2, 10))), "every": rng.randint(1, 9),
            "factor": rng.uniform(0.1, 0.9)}


def main():
    warnings.simplefilter("ignore")  # SequentialLR calls what its own library calls deprecated
    seed = int(os.environ.get("SEED", "1"))
    rng, numbers = random.Random(seed), np.random.default_rng(seed)
    cases, sent = [], b""
    for kind in range(len(KINDS)):
        for rate in range(len(RATES)):
            for _ in range(CASES):
                case = draw(rng)
                start = numbers.standard_normal(COUNT).astype("<f4")
                gradients = numbers.standard_normal((case["steps"], COUNT)).astype("<f4")
                cases.append((KINDS[kind], RATES[rate], case, start, gradients))
                sent += np.array([kind, rate, *case.values()], "<f8").tobytes()
                sent += start.tobytes() + gradients.tobytes()
    done = subprocess.run([sys.argv[1]], input=sent, stdout=subprocess.PIPE, check=True)
    ours = np.frombuffer(done.stdout, "<f4").reshape(-1, COUNT).astype("f8")
    at, worst = 0, 0
    for kind, rate, case, start, gradients in cases:
        way = 0
        for step, expected in enumerate(theirs(kind, rate, case, start, gradients)):
            way = max(way, abs(expected - start).max())
            error = abs(ours[at] - expected).max() / (way + 1)
            worst = max(worst, error)
            assert error < 5e-6, (seed, kind, rate, case, step + 1, error)
            at += 1
    assert at == len(ours), (at, len(ours))
    print(f"{len(cases)} runs, {at} steps, largest difference {worst:.1e}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
