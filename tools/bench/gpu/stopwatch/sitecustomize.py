# SPDX-License-Identifier: MIT
"""Times the steps of a command from within. With this folder in PYTHONPATH, every Python process loads it.

STOPWATCH holds a file and two numbers, as JSON. An optimizer that has taken either number of steps appends the time.
"""

import collections
import json
import os
import time

import torch
from torch.optim.optimizer import register_optimizer_step_post_hook

_PATH, *_STEPS = json.loads(os.environ["STOPWATCH"])
_taken: collections.Counter[torch.optim.Optimizer] = collections.Counter()


def _after_step(optimizer: torch.optim.Optimizer, *_: object) -> None:
    _taken[optimizer] += 1
    if _taken[optimizer] not in _STEPS:
        return
    if torch.cuda.is_initialized():
        torch.cuda.synchronize()
    with open(_PATH, "a") as file:
        print(time.monotonic(), file=file)


register_optimizer_step_post_hook(_after_step)
