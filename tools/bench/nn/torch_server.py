# SPDX-License-Identifier: MIT
"""Runs PyTorch's measurements in forked children, because importing it takes longer than most of them.

Reads a JSON list of arguments per line. The child prints its result, and this process then the child's peak memory."""
import json
import os
import runpy
import sys
import time
from pathlib import Path

import torch
import torch._dynamo  # the first optimizer would import it
from torch_resnet import resnet


def train_resnet(path: Path, warmup: int) -> None:
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    train = json.loads(path.read_text())["train"]
    images, labels = (torch.frombuffer(bytearray(path.with_name(name).read_bytes()[header:]), dtype=torch.uint8)
                      for name, header in (("images", 20), ("labels", 8)))
    net = resnet(50).to(memory_format=torch.channels_last)  # type: ignore[call-overload]  # not in the stub
    optimizer = torch.optim.SGD(net.parameters(), fused=True,
                                **{key: train["optimizer"][key] for key in ("lr", "momentum", "weight_decay")})
    starts, batch = [], train["batch"]
    for x, y in zip(images.view(-1, batch, 3, 224, 224), labels.view(-1, batch), strict=True):
        starts.append(time.perf_counter())
        optimizer.zero_grad()
        torch.nn.functional.cross_entropy(net(x.to(memory_format=torch.channels_last) / 255), y.long()).backward()
        optimizer.step()
    print(json.dumps({"sps": batch * (len(starts) - warmup) / (time.perf_counter() - starts[warmup])}))


def main() -> None:
    for line in sys.stdin:
        sys.argv = json.loads(line)
        if (child := os.fork()) == 0:
            if sys.argv[0] == "resnet50":
                train_resnet(Path(sys.argv[1]), int(sys.argv[2]))
            else:
                runpy.run_path(sys.argv[0], run_name="__main__")
            sys.stdout.flush()
            os._exit(0)
        _, status, usage = os.wait4(child, 0)
        if status:
            sys.exit(1)
        print(json.dumps({"peak_mib": usage.ru_maxrss / 1024}), flush=True)


if __name__ == "__main__":
    main()
