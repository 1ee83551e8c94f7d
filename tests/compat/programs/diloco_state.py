# SPDX-License-Identifier: MIT
"""usage: diloco_state.py RELEASE [save]

Continues from the state that `DiLoCo` of the release saved in the middle of a round.  It has a frozen parameter.
"""

import json
import pathlib
import sys

import torch
from gradwire.torch import DiLoCo
from torch import distributed as dist

SAVED = pathlib.Path(sys.argv[1], "diloco/state.pt")
STEPS, SAVED_STEP = 10, 4


def values(seed):
    return (torch.arange(40) * 7919 + seed * 104729) % 2003 / 997 - 1


def train(end, saved=None):
    frozen, weights = torch.nn.Parameter(values(0), requires_grad=False), torch.nn.Parameter(values(1))
    optimizer = DiLoCo(torch.optim.SGD([frozen, weights], lr=0.125, momentum=0.5), sync_every=3, codec="bf16")
    if saved:
        weights.data.copy_(saved["weights"])
        optimizer.load_state_dict(saved["optimizer"])
    for step in range(SAVED_STEP if saved else 0, end):
        weights.grad = values(step)
        optimizer.step()
    return {"weights": weights.data, "optimizer": optimizer.state_dict()}


dist.init_process_group("gradwire", f"file://{pathlib.Path.cwd()}/store", world_size=1, rank=0)
if sys.argv[2:] == ["save"]:
    SAVED.parent.mkdir(exist_ok=True)
    torch.save(train(SAVED_STEP), SAVED)
resumed = train(STEPS, torch.load(SAVED))
torch.testing.assert_close(resumed["weights"], train(STEPS)["weights"])
dist.destroy_process_group()
print(json.dumps({"local_steps": resumed["optimizer"]["local_steps"]}))
