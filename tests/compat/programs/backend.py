# SPDX-License-Identifier: MIT
"""Uses the PyTorch backend as release 0.2.0 documents it, and prints the results.  `save` writes the DiLoCo states.

Gradients do not depend on PyTorch's kernels, and the inner optimizer multiplies only by powers of two, so the results
are the same on every CPU.
"""
import datetime
import hashlib
import json
import multiprocessing
import pathlib
import sys
from concurrent.futures import ProcessPoolExecutor

import torch
from gradwire.torch import DiLoCo
from torch import distributed as dist

RANKS, COUNT, STEPS, SAVED_STEP = 3, 300, 9, 4


def digest(*tensors):
    content = b"".join(tensor.detach().view(torch.uint8).numpy().tobytes() for tensor in tensors)
    return hashlib.sha256(content).hexdigest()[:16]


def values(seed):
    return ((torch.arange(COUNT) * 7919 + seed * 104729) % 200003 - 100001).float() / 2**16 * 1.1


def collectives(rank):
    seen = {}
    for dtype in (torch.float32, torch.bfloat16, torch.int64):
        for op in ("SUM", "AVG", "MAX"):
            tensor = (values(rank) * 64).to(dtype)
            dist.all_reduce(tensor, getattr(dist.ReduceOp, op))
            seen[f"all_reduce {dtype} {op}"] = digest(tensor)
    parts, part = [torch.empty(COUNT) for _ in range(RANKS)], torch.empty(COUNT)
    dist.all_gather(parts, values(rank), async_op=True).wait()
    dist.reduce_scatter(part, [values(rank + other) for other in range(RANKS)])
    seen["all_gather reduce_scatter"] = digest(*parts, part)
    dist.all_to_all_single(part, values(rank))
    dist.broadcast(part, 1)
    pair = dist.new_group([0, 2])
    if rank != 1:
        dist.all_reduce(part, group=pair)
    return {**seen, "all_to_all broadcast subgroup": digest(part)}


def ddp(rank):
    model = torch.nn.Linear(COUNT, 1, bias=False)
    wrapped = torch.nn.parallel.DistributedDataParallel(model)
    wrapped(values(rank)[None]).sum().backward()
    return digest(model.weight.grad)


def diloco(rank, codec, saved=None):
    """Trains from step 0, or from the step of the `saved` file, which is in the middle of a round."""
    weights = torch.nn.Parameter(values(rank))
    optimizer = DiLoCo(torch.optim.SGD([weights], lr=0.125, momentum=0.5), sync_every=3, codec=codec)
    if saved:
        state = torch.load(saved)
        weights.data.copy_(state["weights"])
        optimizer.load_state_dict(state["optimizer"])
    for step in range(SAVED_STEP if saved else 0, STEPS + 1):
        if step == SAVED_STEP and codec == "int8" and not saved and sys.argv[1:] == ["save"]:
            torch.save({"weights": weights.data, "optimizer": optimizer.state_dict()}, f"0.2.0/saved/diloco{rank}.pt")
        weights.grad = values(RANKS * step + rank)
        optimizer.step()
    optimizer.sync()
    state = optimizer.state_dict()
    return {"weights": digest(weights), "keys": dict.fromkeys(state, True),
            "outer": {name: digest(tensor) for name, tensor in state["outer"].items()}}


def run_rank(rank):
    dist.init_process_group("gradwire", f"file://{pathlib.Path.cwd()}/store", datetime.timedelta(seconds=60),
                            RANKS, rank)
    seen = {"collectives": collectives(rank), "ddp": ddp(rank),
            **{f"diloco {codec}": diloco(rank, codec) for codec in (None, "bf16", "f16", "int8", "topk:0.1")}}
    assert diloco(rank, "int8", f"0.2.0/saved/diloco{rank}.pt") == seen["diloco int8"], "the saved state differs"
    dist.barrier()
    dist.destroy_process_group()
    return seen


# The first optimizer imports more of PyTorch; doing that once, before the fork, saves seconds.
torch.optim.SGD([torch.zeros(1)])
with ProcessPoolExecutor(RANKS, multiprocessing.get_context("fork")) as pool:
    print(json.dumps({f"rank {rank}": seen for rank, seen in enumerate(pool.map(run_rank, range(RANKS)))}))
