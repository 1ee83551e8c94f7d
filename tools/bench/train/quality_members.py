# SPDX-License-Identifier: MIT
"""Checks the simulation of quality_training.py against real members of Elastic, which needs root."""

import time

import exchange_group
import records
import torch
from gradwire.torch import Elastic
from quality_runs import Run
from quality_training import Learner, make_task

TIMEOUT_S = 600
COORDINATOR_OPTIONS = ("--use-all-nodes", "--dead-ms", "60000")  # The members may share busy cores.
PAUSE_S = 0.025  # in each step, so that the shortest round lasts only a few steps


def measure(run: Run) -> records.Record:
    """Trains in mode local. The coordinator chooses the length of the rounds, so the result includes it."""
    task = make_task(run)

    def member(rank: int, report: exchange_group.Report) -> None:
        learner = Learner(task.model, run)
        batch, clip = learner.recipe.batch, 1 if learner.recipe.clips else None
        samples, round_starts = range(run.steps * batch), set()
        with Elastic(
            task.model, learner.optimizers, scheduler=learner.schedulers, clip=clip, mode="local", checkpoint=False
        ) as group:
            for indices in group.batches(samples, batch=batch, micro_batch=batch // run.members, shuffle=False):
                time.sleep(PAUSE_S)
                round_starts.add(group.steps)
                task.loss(task.model, indices).backward()
                group.step()
        if rank == 0:
            with torch.no_grad():
                report({"loss": task.held_out_loss(task.model), "round_steps": round(run.steps / len(round_starts), 1)})

    machines = exchange_group.Group(run.members, "wifi", TIMEOUT_S, COORDINATOR_OPTIONS, batches_packets=True)
    return exchange_group.run(machines, member, keeps_logs=False)
