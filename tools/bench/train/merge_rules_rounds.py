# SPDX-License-Identifier: MIT
"""Plays all members of a group in mode `local`, with the rounds of lib/src/elastic/rounds.h.

A member's weights are always `agreed + its offer, as encoded + what it has done since`. What a rule changes in an offer
replaces the member's own steps. What the codec rounds off is added to the next offer, after the rule.
"""

import copy

import torch
from merge_rules_math import equalise, norms, quantise
from merge_rules_runs import Group, Rule, Run, Training
from merge_rules_tasks import TASKS
from torch import Tensor, nn

WARM_UP_STEPS = 20


class Replicas:
    """All members' copies of one tensor. Only a trainable tensor with two or more dimensions is subject to the rule."""

    def __init__(self, name: str, copies: list[Tensor], group: Group, rule: Rule) -> None:
        first, speeds = copies[0], torch.tensor(group.speeds)
        is_matrix = first.requires_grad and first.dim() > 1
        is_skipped = rule.skips_embeddings and name.endswith("embedding")
        self.rule, self.bits = rule if is_matrix and not is_skipped else Rule(), group.bits
        self.shares = (speeds / speeds.sum()).view(-1, 1, 1)
        self.weights = torch.stack(copies).detach().view(len(copies), len(first), -1)  # (members, rows, columns)
        for tensor, weights in zip(copies, self.weights, strict=True):
            tensor.data = weights.view_as(tensor)
        self.agreed = self.weights[:1].clone()
        self.offers: Tensor | None = None
        self.residuals = torch.zeros_like(self.weights)

    def mean(self, values: Tensor) -> Tensor:
        return (self.shares * values).sum(0, keepdim=True)

    def offer(self) -> None:
        assert self.offers is None
        deltas = self.weights - self.agreed
        if self.rule.equalises == "own":
            deltas = equalise(deltas, self.rule) + self.residuals
            self.offers = quantise(deltas, self.bits)
            self.residuals = deltas - self.offers
            self.weights.copy_(self.agreed + self.offers)
        else:
            self.offers = quantise(deltas, self.bits)

    def settle(self) -> None:
        if self.offers is None:
            return
        total = quantise(self.mean(self.offers), self.bits)
        if self.rule.equalises == "total":
            total = equalise(total, self.rule)
        if self.rule.restores:
            total = total * (self.mean(norms(self.offers)) / norms(total)) ** self.rule.restores
        self.agreed += total
        self.weights += total - self.offers
        self.offers = None


def replicate(models: list[nn.Module], group: Group, rule: Rule) -> list[Replicas]:
    states = [model.state_dict(keep_vars=True) for model in models]
    buffers = [name for name, buffer in models[0].named_buffers() if buffer.is_floating_point()]
    names = [name for name, tensor in states[0].items() if tensor.requires_grad] + buffers
    return [Replicas(name, [state[name] for state in states], group, rule) for name in names]


def phases(tensors: list[Replicas], group: Group) -> list[int]:
    """The step of a period at which each tensor is offered. It belongs to the bucket that holds its middle."""
    sizes = torch.tensor([tensor.agreed.numel() for tensor in tensors])
    buckets = (sizes.cumsum(0) - sizes // 2 - 1) * group.buckets // sizes.sum()
    return (buckets * group.period // group.buckets).tolist()


class Rounds:
    """Merges the weights of the members' models. After the last step, all have the agreed weights."""

    def __init__(self, models: list[nn.Module], group: Group, rule: Rule) -> None:
        assert 0 < group.delay <= group.period
        tensors = replicate(models, group, rule)
        self.group, self.schedule = group, list(zip(tensors, phases(tensors, group), strict=True))

    def after_step(self, step: int, is_last: bool) -> None:
        for tensor, phase in self.schedule:
            since_offer = (step + 1 - phase) % self.group.period
            if since_offer == self.group.delay % self.group.period or is_last:
                tensor.settle()
            if since_offer == 0 or is_last:
                tensor.offer()
            if is_last:
                tensor.settle()
                tensor.weights.copy_(tensor.agreed)


def make_optimizer(models: list[nn.Module], training: Training) -> torch.optim.Optimizer:
    """Both optimizers work element by element, so one object holds a separate state for each member."""
    parameters = [parameter for model in models for parameter in model.parameters() if parameter.requires_grad]
    if training.optimizer == "sgd":
        return torch.optim.SGD(parameters, momentum=0.9, weight_decay=5e-4, fused=True)
    return torch.optim.AdamW(parameters, betas=(0.9, 0.95), fused=True)


def rate_at(step: int, run: Run) -> float:
    decay = 1 - step / run.training.steps if run.training.decays else 1
    return run.rate * min(1, (step + 1) / WARM_UP_STEPS) * decay


def simulate(run: Run) -> float:
    """Returns the validation loss of the weights that the members agree on at the end."""
    training, group = run.training, run.group
    assert training.batch % sum(group.speeds) == 0
    torch.manual_seed(run.seed)
    task = TASKS[training.task](training.steps * training.batch)
    models = [copy.deepcopy(task.model) for _ in group.speeds]
    rounds, optimizer = Rounds(models, group, run.rule), make_optimizer(models, training)
    used = 0
    for step in range(training.steps):
        optimizer.param_groups[0]["lr"] = rate_at(step, run)
        optimizer.zero_grad()
        for model, speed in zip(models, group.speeds, strict=True):
            share = training.batch * speed // sum(group.speeds)
            task.train[used : used + share].loss(model).backward()
            used += share
        optimizer.step()
        rounds.after_step(step, is_last=step + 1 == training.steps)
    with torch.no_grad():
        return task.held_out.loss(models[0].eval()).item()
