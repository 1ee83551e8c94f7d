# SPDX-License-Identifier: MIT
"""One machine of the elastic benchmark with PyTorch's post-local SGD, or with torchft."""

import sys
from collections.abc import Sequence
from datetime import timedelta

import torch
import torchft
from elastic_rank import Machine
from torch import Tensor, nn
from torch import distributed as dist
from torch.distributed.algorithms.model_averaging import averagers
from torchft import coordination, local_sgd

LIGHTHOUSE = "10.77.0.1:29510"
# The outer optimizer's rate and momentum. torchft's LocalSGD class computes the same as "local", but sends each tensor
# on its own, which is several times slower on these links.
OUTER = {"local": (1.0, 0.0), "diloco": (0.7, 0.9), "streaming": (1.0, 0.5)}
FRAGMENTS = 2
LOCAL_SHARE = 0.5  # of a fragment's weights after its exchange, as in the Streaming DiLoCo paper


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


def join_torchft(machine: Machine) -> torchft.Manager:
    """Returns once the group is connected."""
    model, size, address = machine.task.model, machine.run.machines, f"10.77.0.{machine.rank + 1}"
    if machine.rank == 0:
        lighthouse = coordination.LighthouseServer(LIGHTHOUSE, size, quorum_tick_ms=10, heartbeat_timeout_ms=60_000)
        machine.services.append(lighthouse)
    store = dist.TCPStore(address, 0, is_master=True, wait_for_workers=False)
    machine.services.append(store)
    manager = torchft.Manager(
        torchft.ProcessGroupGloo(timedelta(seconds=60)),
        model.load_state_dict,
        model.state_dict,
        size,
        use_async_quorum=False,
        rank=0,
        world_size=1,
        store_addr=address,
        store_port=store.port,
        lighthouse_addr=f"http://{LIGHTHOUSE}",
        replica_id=f"m{machine.rank}",
        hostname=address,
        init_sync=False,
    )
    for _ in range(FRAGMENTS):  # DiLoCo derives the next fragment from the number of commits
        manager.start_quorum()
        manager.allreduce(torch.zeros(1)).wait()
        manager.should_commit()
    return manager


def diloco(
    machine: Machine, manager: torchft.Manager, period: int, count: int
) -> tuple[local_sgd.DiLoCo, list[Tensor]]:
    """With `count` fragments; several travel during the steps. Also returns the weights that all machines share."""
    size = -(-len(machine.trained) // count)
    fragments = [nn.ParameterList(machine.trained[i * size : (i + 1) * size]) for i in range(count)]
    shared = {id(tensor): tensor.detach().clone() for tensor in machine.trained}

    def note(optimizer: torch.optim.Optimizer, *_: object) -> None:
        for tensor in optimizer.param_groups[0]["params"]:
            shared[id(tensor)].copy_(tensor.detach())

    rate, momentum = OUTER[machine.run.setting.partition(":")[0]]
    outer = [torch.optim.SGD(part.parameters(), rate, momentum, nesterov=momentum > 0) for part in fragments]
    for optimizer in outer:
        optimizer.register_step_post_hook(note)
    streaming = {"fragment_sync_delay": period // count // 3, "fragment_update_alpha": LOCAL_SHARE} if count > 1 else {}
    method = local_sgd.DiLoCo(
        manager, fragments, machine.task.optimizer, outer, period, use_bucketization=True, **streaming
    )
    return method, list(shared.values())


def with_torchft(machine: Machine) -> None:
    name, _, steps = machine.run.setting.partition(":")
    manager, period, count = join_torchft(machine), int(steps), FRAGMENTS if name == "streaming" else 1
    method, weights = diloco(machine, manager, period, count)

    def check(step: int) -> Sequence[Tensor] | None:
        if manager.current_step() != FRAGMENTS + step * count // period:
            sys.exit(f"torchft did not commit the exchange of step {step}: {manager.errored()}")
        return None if step % (period // count) else weights

    machine.services.append(manager)
    with method:
        machine.loop(check)
