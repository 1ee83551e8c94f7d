# SPDX-License-Identifier: MIT
"""Trains a task as a user's script would: in a plain loop, or with real members of Elastic, which needs root."""

import contextlib
import json
import math
import time
from pathlib import Path
from unittest import mock

import exchange_group
import records
import torch
from gradwire.torch import Elastic, Stopped
from quality_runs import RECIPES, Run
from quality_tasks import Task
from quality_training import Learner, make_task
from torch import Tensor

TIMEOUT_S = 600
COORDINATOR_OPTIONS = ("--dead-ms", "60000")  # The members may share busy cores.
SPEEDS = (1, 0.5, 1, 0.25)  # of the members, in turn
BATCH_S = 0.04  # The fastest member pauses so long for a whole batch, which stands for a larger model.
FLOAT_TRANSFER_S = 0.06  # The link takes so long for an exact gradient, so rounds are the fastest plan.


def prepare(run: Run) -> tuple[Task, Learner, Tensor]:
    """The seed chooses the first weights and the order of the samples, but not the data."""
    task = make_task(run._replace(seed=0))
    if run.seed != 0:
        task.model = make_task(run).model
    learner = Learner(task.model, run)
    return task, learner, torch.randperm(run.steps * learner.recipe.batch)


@torch.no_grad()
def score(task: Task, run: Run) -> float:
    torch.manual_seed(0)
    metric = task.accuracy if RECIPES[run.task].metric == "accuracy" else task.held_out
    assert metric
    return metric(task.model.eval())


def train_plainly(run: Run) -> records.Record:
    task, learner, order = prepare(run)
    for indices in order.split(learner.recipe.batch):
        task.model.zero_grad()
        task.loss(task.model, indices).backward()
        learner.step()
    return {"score": score(task, run)}


def last_fitness(log: Path) -> records.Record:
    """The coordinator may still be writing the last line."""
    *lines, _ = log.read_text().split("\n")
    job = json.loads(lines[-1])["input"]["job"]
    return job.get("fitness", {}) | {"comparison": job.get("comparison", {}).get("result", "")}


def lift_gradient_limits() -> None:
    """Lasts until this member's process ends."""
    mock.patch(
        "gradwire.torch.elastic._rounds._gradient_window.GradientWindow.find_objection", return_value=None
    ).start()
    mock.patch("gradwire.torch.elastic._rounds._own_step._REACH_MAX", math.inf).start()


def train_together(run: Run) -> records.Record:
    """The result also has the steps that were taken in rounds, and the members' verdict on those."""
    task, learner, order = prepare(run)
    recipe = learner.recipe
    micro_batch = recipe.batch // run.members if recipe.has_micro_batches else None

    def member(rank: int, report: exchange_group.Report) -> None:
        clip, steps, local_steps = 1 if recipe.clips else None, 0, 0
        mode = "local" if run.exchange == "local" else "auto"
        if run.exchange == "unscreened":
            lift_gradient_limits()
        elastic = Elastic(
            task.model, learner.optimizers, scheduler=learner.schedulers, clip=clip, mode=mode, checkpoint=False
        )
        with elastic as group:
            for indices in group.batches(order, batch=recipe.batch, micro_batch=micro_batch, shuffle=False):
                time.sleep(BATCH_S * len(indices) / recipe.batch / SPEEDS[rank % len(SPEEDS)])
                loss = task.loss(task.model, indices)
                loss.backward()
                group.step(loss, count=task.count(indices))
                local_steps += group.steps - steps if group.mode == "local" and group.members > 1 else 0
                steps = group.steps
        if rank == 0:
            report({"score": score(task, run), "local_steps": local_steps} | last_fitness(Path("run/decisions.jsonl")))

    def member_or_spare(rank: int, report: exchange_group.Report) -> None:
        with contextlib.suppress(Stopped):  # The run has ended while this member stood by.
            member(rank, report)

    kilobits = 32 * sum(tensor.numel() for tensor in learner.parameters) / 1000
    link = f"rate={round(kilobits / FLOAT_TRANSFER_S)}kbit,delay=5ms"
    # This keeps the planner from avoiding the question by training on one member.
    uses_all = ["--use-all-nodes"] if micro_batch else []
    machines = exchange_group.Group(run.members, link, TIMEOUT_S, [*COORDINATOR_OPTIONS, *uses_all], True)
    return exchange_group.run(machines, member_or_spare, keeps_logs=False)
