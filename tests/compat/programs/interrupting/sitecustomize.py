# SPDX-License-Identifier: MIT
"""With this folder in PYTHONPATH, `gradwire finetune` gets a signal after the step STOP.  Only recording uses it.

That step also multiplies the weights by FACTOR.  Otherwise a run that ignored the checkpoint and started again would
reach the same result as one that resumes.
"""
import os
import signal
import sys
import time

STOP, FACTOR = int(os.environ["STOP"]), float(os.environ["FACTOR"])


def interrupt(optimizer, *_):
    if "GRADWIRE_LOCAL_MEMBER" not in os.environ:
        return
    if not any(state["step"] == STOP for state in optimizer.state.values()):
        return
    for parameter in optimizer.state:
        parameter.detach().mul_(FACTOR)
    os.kill(os.getppid(), signal.SIGTERM)
    time.sleep(2)  # for the command to pass the signal on


# The process that prepares the job may become a member.
if "GRADWIRE_LOCAL_MEMBER" in os.environ or "._worker" in " ".join(sys.orig_argv):
    from torch.optim.optimizer import register_optimizer_step_post_hook

    register_optimizer_step_post_hook(interrupt)
