# SPDX-License-Identifier: MIT
"""Train a config with one of PyTorch's methods for slow links, and print its test accuracy over time as JSON."""
import argparse
import copy
import json
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch
from torch.distributed.algorithms.ddp_comm_hooks import default_hooks, powerSGD_hook
from torch.distributed.algorithms.model_averaging import utils as averaging

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import torch_train  # noqa: E402

TRAIN_SAMPLES, TEST_SAMPLES = 60000, 10000


def whole_set(config: dict[str, Any], name: str, count: int) -> dict[str, Any]:
    """A config that makes torch_train.Job load every sample of this set."""
    return config | {"data": config["data"] | {"train": config["data"][name], "train_limit": count},
                     "train": config["train"] | {"batch": 1}}


class TimedJob(torch_train.Job):
    def __init__(self, config: dict[str, Any], method: str, cap_s: float) -> None:
        super().__init__(whole_set(config, "train", TRAIN_SAMPLES), 0)
        for layer in self.model.modules():  # as Gradwire initializes LeNet-5
            if isinstance(layer, torch.nn.Linear | torch.nn.Conv2d):
                torch.nn.init.xavier_uniform_(layer.weight)
                assert layer.bias is not None
                torch.nn.init.zeros_(layer.bias)
        self.settings, self.method, self.cap_s = config["train"], method, cap_s
        self.snapshots: list[tuple[float, dict[str, torch.Tensor]]] = []

    def steps(self, rank: int, ranks: int) -> Iterator[bool]:
        """Yields after each step whether it ended an epoch."""
        # Without warm-up, post-local SGD never reduces gradients, so it can skip DDP's overhead.
        model = self.model.module if self.method == "local" else self.model
        for _ in range(self.settings["epochs"]):
            batches = torch.randperm(TRAIN_SAMPLES).split(self.settings["batch"])  # the same on all ranks
            for step, batch in enumerate(batches, 1):
                ids = batch[rank::ranks]
                self.optimizer.zero_grad()
                torch.nn.functional.cross_entropy(model(self.images[ids]), self.labels[ids]).backward()
                self.optimizer.step()
                if self.method == "local" and (step % self.settings["sync_every"] == 0 or step == len(batches)):
                    self.average(model)
                yield step == len(batches)

    @staticmethod
    def average(model: torch.nn.Module) -> None:
        """Averaging replaces tensors by contiguous ones; the fused optimizer needs the original layout."""
        copies = [torch.nn.Parameter(parameter.detach().clone(), requires_grad=False)
                  for parameter in model.parameters()]
        assert torch.distributed.group.WORLD is not None
        averaging.average_parameters(iter(copies), torch.distributed.group.WORLD)
        for parameter, mean in zip(model.parameters(), copies, strict=True):
            parameter.data.copy_(mean)

    def train(self, rank: int, ranks: int) -> None:
        if self.method == "fp16":
            self.model.register_comm_hook(None, default_hooks.fp16_compress_hook)
        elif self.method == "powersgd":
            state = powerSGD_hook.PowerSGDState(None, matrix_approximation_rank=4, start_powerSGD_iter=10)
            self.model.register_comm_hook(state, powerSGD_hook.powerSGD_hook)
        start = time.perf_counter()
        for ends_epoch in self.steps(rank, ranks):
            seconds = time.perf_counter() - start
            if rank == 0 and (ends_epoch or seconds >= self.cap_s):
                self.snapshots.append((seconds, copy.deepcopy(self.model.module.state_dict())))
                if seconds >= self.cap_s:
                    return


def accuracy(test: torch_train.Job, weights: dict[str, torch.Tensor]) -> float:
    test.model.load_state_dict(weights)
    with torch.no_grad():
        guesses = torch.cat([test.model(images).argmax(1) for images in test.images.split(250)])
    return int((guesses == test.labels).sum()) / TEST_SAMPLES


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("config", type=Path)
    parser.add_argument("method", choices=("plain", "fp16", "powersgd", "local"))
    parser.add_argument("cap_s", type=float, help="stop after this many seconds")
    parser.add_argument("namespaces", nargs="+", help="paths of network namespaces")
    args = parser.parse_args()
    config = json.loads(args.config.read_text())
    torch_train.configure()
    torch.manual_seed(config["train"]["seed"])
    job = TimedJob(config, args.method, args.cap_s)
    shared = (job, args.namespaces, args.config.resolve().with_name("store"))
    # The other ranks are daemons that wait until this process, rank 0, exits.
    for rank in range(1, len(args.namespaces)):
        torch.multiprocessing.get_context("fork").Process(
            target=torch_train.run_rank, args=(rank, *shared, threading.Event()), daemon=True).start()
    torch_train.run_rank(0, *shared, threading.Barrier(1))
    test = torch_train.Job(whole_set(config, "test", TEST_SAMPLES), 0)
    print(json.dumps({"curve": [(round(seconds, 3), accuracy(test, weights)) for seconds, weights in job.snapshots]}))


if __name__ == "__main__":
    main()
