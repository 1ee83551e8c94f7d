# SPDX-License-Identifier: MIT
"""PyTorch's runs of slow-links. The ranks are forked, because importing PyTorch takes longer than most runs."""

import functools
import itertools
import json
import time
from collections.abc import Callable
from multiprocessing.synchronize import Barrier
from pathlib import Path
from statistics import fmean

import launch
import namespaces
import network
import torch
import torch_train
from elastic_clock import Clock
from records import Record
from slow_cases import TEST_SAMPLES, TRAIN_SAMPLES, Run, Setting, example_setting, read_config
from torch import distributed, nn
from torch.distributed.algorithms.ddp_comm_hooks.default_hooks import fp16_compress_hook
from torch.distributed.algorithms.model_averaging.averagers import PeriodicModelAverager
from torch.distributed.algorithms.model_averaging.utils import average_parameters
from torch.distributed.optim import PostLocalSGDOptimizer

WARMUP = 2  # DDP rebuilds its buckets in the second step.
TIMED_S, TIMED_MIN = 1.5, 2  # A step or an exchange is repeated for about that long, and at least that often.
TEST_BATCH = 250


@functools.cache
def samples(name: str, part: str) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns the images and labels of "train" or "test", normalized for this network."""
    config = read_config(name)
    config["data"] |= {"train": config["data"][part], "train_limit": TRAIN_SAMPLES if part == "train" else TEST_SAMPLES}
    config["train"]["batch"] = 1
    job = torch_train.Job(config, 0)
    return job.images, job.labels


class Replica:
    """One rank's model. The seed gives all ranks the same weights and the same order of samples."""

    def __init__(self, name: str, setting: Setting, seed: int) -> None:
        self._name, self._setting = name, setting
        self._rank, self._ranks = distributed.get_rank(), distributed.get_world_size()
        self._random = torch.Generator().manual_seed(seed)
        config = read_config(name)
        self.model = torch_train.build_model(config["model"]["layers"])
        for layer in self.model.modules():
            if isinstance(layer, nn.Linear | nn.Conv2d):  # Gradwire initializes both networks in this way.
                nn.init.xavier_uniform_(layer.weight, generator=self._random)
                assert layer.bias is not None
                nn.init.zeros_(layer.bias)
        self._optimizer = torch_train.build_optimizer(self.model, config["train"]["optimizer"] | {"lr": setting.lr})
        if setting.averages:
            # The averager's warm-up only moves each average to the end of its period, and so one to the epoch's end.
            period = setting.period(self._ranks)
            self._optimizer = PostLocalSGDOptimizer(self._optimizer, PeriodicModelAverager(period, period - 1))

    def next_epoch(self) -> tuple[torch.Tensor, ...]:
        order = torch.randperm(TRAIN_SAMPLES, generator=self._random)
        return order[self._rank :: self._ranks].tensor_split(self._setting.epoch_steps(self._ranks))

    def step(self, ids: torch.Tensor) -> None:
        images, labels = samples(self._name, "train")
        self._optimizer.zero_grad(set_to_none=True)
        nn.functional.cross_entropy(self.model(images.index_select(0, ids)), labels[ids]).backward()
        self._optimizer.step()
        if (
            self._setting.averages
        ):  # Averaging makes the weights contiguous, but the fused optimizer needs their layout.
            self.model.to(memory_format=torch.channels_last)

    @torch.no_grad()
    def accuracy(self) -> float:
        """Every rank tests a part of the samples, so all must call this, with equal weights."""
        images, labels = (tensor.tensor_split(self._ranks)[self._rank] for tensor in samples(self._name, "test"))
        guesses = torch.cat([self.model(batch).argmax(1) for batch in images.split(TEST_BATCH)])
        correct = (guesses == labels).sum()
        distributed.all_reduce(correct)
        return int(correct) / TEST_SAMPLES


def train_to_goal(run: Run, setting: Setting) -> Record:
    replicas = [Replica(run.network, setting, seed) for seed in run.seeds]
    by_seed = []
    for _ in range(run.epochs):
        for replica in replicas:
            for ids in replica.next_epoch():
                replica.step(ids)
        by_seed.append([replica.accuracy() for replica in replicas])
        if fmean(by_seed[-1]) >= run.goal:
            break
    return {"accuracy": list(map(fmean, by_seed)), "by_seed": by_seed}


def time_calls(call: Callable[[], None], speed: float) -> Record:
    for _ in range(WARMUP):
        start = time.time()
        call()
    slowest_s = torch.tensor(time.time() - start)
    distributed.all_reduce(slowest_s, distributed.ReduceOp.MAX)
    count = max(TIMED_MIN, round(TIMED_S / float(slowest_s)))
    distributed.barrier()
    start = time.time()
    for _ in range(count):
        call()
    end = time.time()
    return {"each_s": (end - start) / count * speed, "count": count, "window": (start, end)}


def time_steps(replica: Replica, speed: float) -> Record:
    batches = itertools.cycle(replica.next_epoch())
    replica.step(next(batches))  # The first step's page faults would be stretched too.
    if distributed.get_world_size() > 1:
        ddp = nn.parallel.DistributedDataParallel(replica.model, init_sync=False, gradient_as_bucket_view=True)
        clock = Clock(speed, sleeps=True)

        def send_when_due(_: object, bucket: distributed.GradBucket) -> torch.futures.Future[torch.Tensor]:
            with clock.charging(0):  # This stretches the thread's CPU time since the last call.
                pass
            return fp16_compress_hook(ddp.process_group, bucket)

        ddp.register_comm_hook(None, send_when_due)
        replica.model = ddp
    return time_calls(lambda: replica.step(next(batches)), speed)


def time_exchanges(replica: Replica, speed: float) -> Record:
    world = distributed.group.WORLD
    assert world is not None
    return time_calls(lambda: average_parameters(replica.model.parameters(), world), speed)


def run_rank(rank: int, run: Run, net: network.Network, speed: float, directory: Path, finished: Barrier) -> None:
    machine = rank if run.is_timed else 0  # On one machine, the ranks need no time of the emulator.
    namespaces.become_machine(net.state["nodes"][machine], directory / f"rank-{rank}.log")
    distributed.init_process_group("gloo", (directory / "store").as_uri(), rank=rank, world_size=run.nodes)
    setting = run.setting or example_setting(run.network)
    if run.kind == "curve":
        record = train_to_goal(run, setting)
    else:
        timer = time_steps if run.kind == "step" else time_exchanges
        record = timer(Replica(run.network, setting, run.seeds[0]), speed)
    if rank == 0:
        (directory / "result.json").write_text(json.dumps(record))
    finished.wait()  # Exiting earlier would reset connections that still have data to send.


def measure(run: Run, net: network.Network, percent: int, directory: Path) -> Record:
    torch_train.configure()
    for part in ("train", "test"):
        samples(run.network, part)  # The ranks inherit them.
    launch.use_bbr(net, directory)
    finished = torch.multiprocessing.get_context("fork").Barrier(run.nodes)
    arguments = (run, net, percent / 100, directory, finished)
    try:
        torch.multiprocessing.start_processes(run_rank, arguments, run.nodes, daemon=True, start_method="fork")
    except (torch.multiprocessing.ProcessRaisedException, torch.multiprocessing.ProcessExitedException) as error:
        raise launch.RunFailed(str(error)) from error
    return json.loads((directory / "result.json").read_text()) | {"torch": torch.__version__}
