# SPDX-License-Identifier: MIT
"""Sets up torchft's DiLoCo on one machine of an emulated network."""

from datetime import timedelta

import torch
import torchft
from torch import Tensor, nn
from torch import distributed as dist
from torchft import coordination, local_sgd

LIGHTHOUSE = "10.77.0.1:29510"
# The outer optimizer's rate and momentum. torchft's LocalSGD class computes the same as "local", but sends each tensor
# on its own, which is several times slower on these links.
OUTER = {"local": (1.0, 0.0), "diloco": (0.7, 0.9), "streaming": (1.0, 0.5)}
FRAGMENTS = 2
LOCAL_SHARE = 0.5  # of a fragment's weights after its exchange, as in the Streaming DiLoCo paper


def join_torchft(model: nn.Module, rank: int, size: int, services: list[object]) -> torchft.Manager:
    """Returns once the group is connected. Adds to `services` what the caller must keep alive."""
    address = f"10.77.0.{rank + 1}"
    if rank == 0:
        lighthouse = coordination.LighthouseServer(LIGHTHOUSE, size, quorum_tick_ms=10, heartbeat_timeout_ms=60_000)
        services.append(lighthouse)
    store = dist.TCPStore(address, 0, is_master=True, wait_for_workers=False)
    services.append(store)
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
        replica_id=f"m{rank}",
        hostname=address,
        init_sync=False,
    )
    for _ in range(FRAGMENTS):  # DiLoCo derives the next fragment from the number of commits
        manager.start_quorum()
        manager.allreduce(torch.zeros(1)).wait()
        manager.should_commit()
    return manager


def fragment_count(name: str) -> int:
    return FRAGMENTS if name == "streaming" else 1


def diloco(
    manager: torchft.Manager, trained: list[Tensor], inner: torch.optim.Optimizer, name: str, period: int, delay: int
) -> tuple[local_sgd.DiLoCo, list[Tensor]]:
    """A streamed fragment travels for `delay` steps. Also returns the weights that all machines share."""
    count = fragment_count(name)
    size = -(-len(trained) // count)
    fragments = [nn.ParameterList(trained[i * size : (i + 1) * size]) for i in range(count)]
    shared = {id(tensor): tensor.detach().clone() for tensor in trained}

    def note(optimizer: torch.optim.Optimizer, *_: object) -> None:
        for tensor in optimizer.param_groups[0]["params"]:
            shared[id(tensor)].copy_(tensor.detach())

    rate, momentum = OUTER[name]
    outer = [torch.optim.SGD(part.parameters(), rate, momentum, nesterov=momentum > 0) for part in fragments]
    for optimizer in outer:
        optimizer.register_step_post_hook(note)
    streaming = {"fragment_sync_delay": delay, "fragment_update_alpha": LOCAL_SHARE} if count > 1 else {}
    method = local_sgd.DiLoCo(manager, fragments, inner, outer, period, use_bucketization=True, **streaming)
    return method, list(shared.values())
