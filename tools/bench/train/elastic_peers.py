# SPDX-License-Identifier: MIT
"""One machine of the elastic benchmark with PyTorch's post-local SGD, or with torchft."""

import sys
from collections.abc import Sequence

from elastic_rank import Machine
from torch import Tensor
from torch import distributed as dist
from torch.distributed.algorithms.model_averaging import averagers
from torchft_peer import FRAGMENTS, diloco, fragment_count, join_torchft


def post_local(machine: Machine) -> None:
    """What PostLocalSGDOptimizer does after its warm-up, but timed so that the last step averages."""
    period = int(machine.run.setting.partition(":")[2])
    dist.init_process_group(
        "gloo", init_method=f"file://{machine.directory}/store", rank=machine.rank, world_size=machine.run.machines
    )
    dist.barrier()
    averager = averagers.PeriodicModelAverager(period, warmup_steps=period - 1)

    def average(step: int) -> Sequence[Tensor] | None:
        averager.average_parameters(machine.optimizers[0].param_groups)
        return None if step % period else machine.trained

    machine.loop(average)


def with_torchft(machine: Machine) -> None:
    name, _, steps = machine.run.setting.partition(":")
    period, count = int(steps), fragment_count(name)
    manager = join_torchft(machine.task.model, machine.rank, machine.run.machines, machine.services)
    method, weights = diloco(manager, machine.trained, machine.task.optimizer, name, period, period // count // 3)

    def check(step: int) -> Sequence[Tensor] | None:
        if manager.current_step() != FRAGMENTS + step * count // period:
            sys.exit(f"torchft did not commit the exchange of step {step}: {manager.errored()}")
        return None if step % (period // count) else weights

    machine.services.append(manager)
    with method:
        machine.loop(check)
