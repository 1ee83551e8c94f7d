# SPDX-License-Identifier: MIT
"""The training loops that exchange_speed.py and exchange_loss.py compare."""
import argparse
import dataclasses
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import torch
import torchft_peer
from gradwire.torch import Elastic
from torch import Tensor, nn
from torch import distributed as dist
from torch.distributed.algorithms.ddp_comm_hooks import default_hooks, powerSGD_hook
from torch.nn.utils import parameters_to_vector, vector_to_parameters

HELP = """sides:
  alone                one machine with a plain loop
  auto, sync, local    Elastic in that mode
  rot4, rot6, rot8     Elastic with that codec
  fp16, bf16           DDP with that compression hook
  powersgd:RANK        DDP with PowerSGD; powersgd-bf16:RANK sends its factors in 16 bits
  streaming:STEPS      torchft's Streaming DiLoCo, which exchanges each half of the weights once in so many steps
  diloco:STEPS         torchft's DiLoCo
"""
ELASTIC: dict[str, dict[str, Any]] = {"auto": {}, "sync": {"mode": "sync"}, "local": {"mode": "local"},
                                      "rot4": {"codec": "rot4"}, "rot6": {"codec": "rot6"}, "rot8": {"codec": "rot8"}}
POWERSGD, TORCHFT = "powersgd-bf16:1", "streaming:20"  # the peers' settings in both studies
_HALF_HOOKS = {"fp16": default_hooks.fp16_compress_hook, "bf16": default_hooks.bf16_compress_hook}
_CLIP = 1.0
_POWERSGD_START = 2  # the earliest step that PyTorch allows
_services: list[object] = []  # kept alive, because other members may need them after this one's loop


@dataclasses.dataclass
class Job:
    model: nn.Module  # maps the indices of samples to their mean loss
    optimizer: torch.optim.Optimizer
    scheduler: torch.optim.lr_scheduler.LRScheduler | None
    costs: list[int]  # each sample's tokens
    counts: list[int]  # each sample's weight in the mean loss
    batch: int
    speeds: Sequence[float]  # of the members; Elastic is not given them
    buckets: int = 1  # of DDP
    is_timed: bool = False  # Elastic then announces its backward passes, and PowerSGD compresses from the first step

    @property
    def trained(self) -> list[Tensor]:
        return self.optimizer.param_groups[0]["params"]

    def count(self, samples: Sequence[int]) -> int:
        return sum(self.counts[index] for index in samples)


class Pass(NamedTuple):
    """A forward and backward pass that a member is about to compute."""

    steps: int  # that the group has completed
    samples: list[int]
    exchange: str = ""  # what Elastic uses at present


def checked_side(text: str) -> str:
    has_setting = re.fullmatch(r"(powersgd|powersgd-bf16|streaming|diloco):[1-9]\d*", text)
    if not has_setting and text not in ("alone", *ELASTIC, *_HALF_HOOKS):
        raise argparse.ArgumentTypeError(f"unknown side {text!r}; --help lists the sides")
    return text


def _elastic(job: Job, side: str) -> Iterator[Pass]:
    shared = nn.ParameterList(job.trained)  # As in finetune, members do not compare the frozen weights.
    base = torch.zeros(4 * sum(tensor.numel() for tensor in job.trained), dtype=torch.bfloat16)
    shared.append(nn.Parameter(base, requires_grad=False))  # By this stand-in, auto knows that the run fine-tunes.
    division: dict[str, Any] = {"micro_batch": 1, "costs": job.costs}
    if side == "local" and not job.is_timed:
        # A CPU's short passes have a large fixed cost, for which this mode would enlarge the batch. With one
        # micro-batch to a share, that gains nothing, so the batch stays as it would in the rounds of mode auto.
        division = {"micro_batch": job.batch // len(job.speeds)}
    indices = list(range(len(job.costs)))
    with Elastic(shared, job.optimizer, scheduler=job.scheduler, clip=_CLIP, checkpoint=False, **ELASTIC[side]) as run:
        for samples in run.batches(indices, batch=job.batch, shuffle=False, collate_fn=list, **division):
            exchange = "rounds" if run.mode == "local" else f"{run._status().gradient_bits} bits"
            yield Pass(run.steps, samples, exchange if run.members > 1 else "alone")
            loss, count = job.model(samples), job.count(samples)
            if job.is_timed:
                run.announce_backward(count=count)
            loss.backward()
            run.step(count=count)


def _divide(job: Job, batch: range) -> list[list[int]]:
    """Gives each sample, from the longest down, to the member that would finish it first."""
    shares: list[list[int]] = [[] for _ in job.speeds]
    loads = [0] * len(shares)
    for index in sorted(batch, key=job.costs.__getitem__, reverse=True):
        ends = [(load + job.costs[index]) / speed for load, speed in zip(loads, job.speeds, strict=True)]
        rank = ends.index(min(ends))
        shares[rank].append(index)
        loads[rank] += job.costs[index]
    return shares


def _plain_loop(job: Job, model: nn.Module, rank: int) -> Iterator[Pass]:
    members = len(job.speeds)
    are_equal = len(set(job.speeds)) == 1
    for step, first in enumerate(range(0, len(job.costs), job.batch)):
        batch = range(first, min(first + job.batch, len(job.costs)))
        # Equal members take turns, so that the longest sample does not always go to the same one.
        samples = _divide(job, batch)[(rank + step) % members if are_equal else rank]
        yield Pass(step, samples)
        weight = members * job.count(samples) / job.count(batch)  # The members' mean is then the batch's mean.
        (weight * model(samples)).backward()
        nn.utils.clip_grad_norm_(job.trained, _CLIP, foreach=True)
        job.optimizer.step()
        job.optimizer.zero_grad()
        if job.scheduler:
            job.scheduler.step()


class _PowerSGD:
    """PyTorch's hook, with a process group for each bucket.

    The hook starts collectives from callbacks and waits there. In one Gloo group, several buckets could start theirs
    in a different order on each rank, or block all of its threads.
    """

    def __init__(self, job: Job, rank: int, sends_bf16: bool) -> None:
        self._groups = [dist.new_group() for _ in range(job.buckets + 1)]  # DDP may add a small first bucket.
        self._states: dict[tuple[int, int], powerSGD_hook.PowerSGDState] = {}
        self._rank = rank
        self._step = _POWERSGD_START if job.is_timed else 0
        hook = powerSGD_hook.powerSGD_hook
        self._hook = default_hooks.bf16_compress_wrapper(hook) if sends_bf16 else hook

    def reduce(self, bucket: dist.GradBucket) -> torch.futures.Future[Tensor]:
        key = (bucket.index(), len(bucket.buffer()))  # DDP rebuilds its buckets after the first step.
        if key not in self._states:
            self._states[key] = powerSGD_hook.PowerSGDState(
                self._groups[bucket.index()], self._rank, start_powerSGD_iter=_POWERSGD_START, min_compression_rate=1,
                orthogonalization_epsilon=1e-8)
        state = self._states[key]
        state.iter = self._step
        self._step += bucket.is_last()
        return self._hook(state, bucket)


def _ddp(job: Job, name: str, setting: str, rank: int) -> Iterator[Pass]:
    dist.init_process_group("gloo", init_method=(Path.cwd() / "store").as_uri(), rank=rank, world_size=len(job.speeds))
    bucket_mib = sum(tensor.nbytes for tensor in job.trained) / job.buckets / 2**20
    options: dict[str, Any] = {"bucket_cap_mb": bucket_mib, "init_sync": False, "forward_sync_buffers": False}
    model = nn.parallel.DistributedDataParallel(job.model, **options)
    if name in _HALF_HOOKS:
        model.register_comm_hook(None, _HALF_HOOKS[name])
    else:
        model.register_comm_hook(_PowerSGD(job, int(setting), name == "powersgd-bf16"), _PowerSGD.reduce)
    _services.append(model)
    dist.barrier()
    yield from _plain_loop(job, model, rank)


def _torchft(job: Job, name: str, period: int, rank: int) -> Iterator[Pass]:
    manager = torchft_peer.join_torchft(job.model, rank, len(job.speeds), _services)
    _services.append(manager)
    interval = period // torchft_peer.fragment_count(name)  # between two exchanges
    method, _ = torchft_peer.diloco(manager, job.trained, job.optimizer, name, period, delay=interval - 1)
    earlier_commits = manager.current_step()
    with method:
        for upcoming in _plain_loop(job, job.model, rank):
            if manager.current_step() != earlier_commits + upcoming.steps // interval:
                raise RuntimeError(f"torchft did not commit step {upcoming.steps}: {manager.errored()}")
            yield upcoming
    # The result is the members' mean, so that it includes the steps since the last exchange.
    weights = parameters_to_vector(job.trained).detach()
    manager.start_quorum()
    manager.allreduce(weights).wait()
    if not manager.should_commit():
        raise RuntimeError(f"torchft did not commit the final mean: {manager.errored()}")
    vector_to_parameters(weights, job.trained)


def train(job: Job, side: str, rank: int) -> Iterator[Pass]:
    """Trains as one member, and yields before each pass. At the end, the model has the group's weights."""
    name, _, setting = side.partition(":")
    if side == "alone":
        return _plain_loop(job, job.model, rank)
    if side in ELASTIC:
        return _elastic(job, side)
    if name in ("streaming", "diloco"):
        return _torchft(job, name, int(setting), rank)
    return _ddp(job, name, setting, rank)
