# SPDX-License-Identifier: MIT
"""Runs PyTorch's measurements in forked children, because importing it takes longer than most of them.

Reads a JSON list of arguments per line. The child prints its result, and this process then the child's peak memory.
With --compile it does not fork, so that a model is traced and loaded from PyTorch's cache only once."""
import json
import os
import runpy
import sys
import time
from pathlib import Path
from typing import Any

import torch
import torch._dynamo  # the first optimizer would import it
from torch._inductor.cpu_vec_isa import pick_vec_isa
from torch_resnet import resnet

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import torch_train


class Autocast(torch.nn.Sequential):
    def forward(self, x: torch.Tensor) -> torch.Tensor:
        with torch.autocast("cpu", torch.bfloat16):
            return super().forward(x).float()


def wrap(net: torch.nn.Module, variant: str) -> Any:
    if variant == "compile":
        if not pick_vec_isa():
            sys.exit("bench: torch.compile cannot build vector code here; its figures would be misleading")
        return torch.compile(net, fullgraph=True, dynamic=False)
    return Autocast(net) if variant == "bfloat16" else net


def train_resnet(depth: int, path: Path, warmup: int, variant: str) -> None:
    train = json.loads(path.read_text())["train"]
    images, labels = (torch.frombuffer(bytearray(path.with_name(name).read_bytes()[header:]), dtype=torch.uint8)
                      for name, header in (("images", 20), ("labels", 8)))
    net = resnet(depth).to(memory_format=torch.channels_last)
    optimizer = torch.optim.SGD(net.parameters(), fused=True,
                                **{key: train["optimizer"][key] for key in ("lr", "momentum", "weight_decay")})
    net, starts, batch = wrap(net, variant), [], train["batch"]
    for x, y in zip(images.view(-1, batch, 3, 224, 224), labels.view(-1, batch), strict=True):
        starts.append(time.perf_counter())
        optimizer.zero_grad()
        torch.nn.functional.cross_entropy(net(x.to(memory_format=torch.channels_last) / 255), y.long()).backward()
        optimizer.step()
    print(json.dumps({"sps": batch * (len(starts) - warmup) / (time.perf_counter() - starts[warmup])}))


def train_example(model: str, config: str, warmup: str, variant: str) -> None:
    torch_train.configure()
    if model.startswith("resnet"):
        train_resnet(int(model.removeprefix("resnet")), Path(config), int(warmup), variant)
    else:
        job = torch_train.Job(json.loads(Path(config).read_text()), int(warmup))
        job.model = wrap(job.model, variant)
        job.train(0, 1)


def run(words: list[str]) -> None:
    """The word "example" and the arguments of train_example, or a script and its arguments."""
    if words[0] == "example":
        train_example(*words[1:])
    else:
        sys.argv = words
        runpy.run_path(words[0], run_name="__main__")
    sys.stdout.flush()


def run_in_child(words: list[str]) -> dict[str, float]:
    if (child := os.fork()) == 0:
        run(words)
        os._exit(0)
    _, status, usage = os.wait4(child, 0)
    if status:
        sys.exit(1)
    return {"peak_mib": usage.ru_maxrss / 1024}


def main() -> None:
    for words in map(json.loads, sys.stdin):
        if "--compile" in sys.argv:
            run(words)
            print("{}", flush=True)
        else:
            print(json.dumps(run_in_child(words)), flush=True)


if __name__ == "__main__":
    main()
