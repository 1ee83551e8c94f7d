# SPDX-License-Identifier: MIT
"""Reads the numbers by which a micro-batch's loss was divided. They are only proposals, which a trial then judges.

DESIGN: the top of the loss's autograd graph shows them, whatever function has computed it. Reading that takes a few
nodes, whereas a TorchFunctionMode would slow down every operation of the model. A divisor's name is its kind and its
place among those of that kind, so it is the same for a batch of any size.
"""

import math
from collections import Counter
from typing import Any

import torch
from torch import Tensor
from torch.autograd.function import BackwardCFunction

from .._elastic._trial import FLOAT32_EPSILON, Body, Floats
from ._compiled_divisor import compiled_divisors
from ._internals import epsilon_of, saved_by, shape_made_by
from ._scalars import Number, Scalar

Node = Any  # of an autograd graph

# The kinds of divisors. The script itself has divided by one of the first two.
NUMBER, TENSOR, ELEMENTS, LABELS, COMPILED = "number", "tensor", "elements", "labels", "compiled"
COMPILED_NODE = "CompiledFunction"

_MEAN = 1  # the value of a loss function's `reduction` in its node
_BETWEEN_LOSSES = ("Stack", "Div")  # Their results may be vectors that lie between a divisor and the loss.


def _name(node: Node) -> str:
    return type(node).__name__.partition("Backward")[0]


def _python_number(value: Any) -> float | None:
    """Autograd saves one as a tensor, which differs from others in that it does not widen a type."""
    if not isinstance(value, Tensor):
        return abs(value)
    narrow = torch.float16 if value.is_floating_point() else torch.uint8
    if not value.is_cpu or value.dtype not in (torch.float64, torch.int64):
        return None
    is_number = torch.result_type(value, torch.empty((), dtype=narrow, device="cpu")) == narrow
    return abs(value.item()) if is_number else None


def _epsilon(start: Node) -> float:
    """Returns that of the coarsest type in a whole graph."""
    nodes, seen = [start], {start}
    for node in nodes:  # The list grows meanwhile.
        unseen = {each for each, _ in node.next_functions if each is not None} - seen
        nodes += unseen
        seen |= unseen
    return max(map(epsilon_of, nodes))


class Reading:
    """Of the backward passes of one micro-batch."""

    def __init__(self, *, passes_are_parts: bool = False, is_in_trial: bool = False) -> None:
        """With `passes_are_parts`, each pass may have had different samples, so their divisors are added."""
        self._passes_are_parts, self._is_in_trial = passes_are_parts, is_in_trial
        self._divisors: dict[str, list[float | Scalar]] = {}  # with a value for each such pass
        self._kinds: Counter[str] = Counter()
        self._losses: list[Tensor | Scalar] = []
        self._newest: Scalar | None = None
        self._is_objective_known = True
        self.reductions: set[str] = set()  # the names of the nodes that make a number from a tensor
        self.epsilon = FLOAT32_EPSILON  # It is measured only in a trial.
        self.passes = 0

    def _download(self, tensor: Tensor) -> Scalar:
        self._newest = Scalar(tensor)
        return self._newest

    def _propose(self, kind: str, value: float | Tensor) -> None:
        name = f"{kind} {self._kinds[kind]}"
        self._kinds[kind] += 1
        self._divisors.setdefault(name, []).append(self._download(value) if isinstance(value, Tensor) else value)

    def _read_node(self, node: Node, shapes: list[tuple[int, ...]]) -> None:
        name = _name(node)
        if isinstance(node, BackwardCFunction):
            for divisor in compiled_divisors(node):
                self._propose(COMPILED, divisor)
        elif name == "Div" and len(shapes) == 1 and node.next_functions[0][0] is not None:
            divisor = saved_by(node, "other")
            if not isinstance(divisor, Tensor) or not divisor.dim():
                number = _python_number(divisor)
                self._propose(TENSOR if number is None else NUMBER, divisor if number is None else number)
        elif name.startswith("NllLoss") and saved_by(node, "reduction") == _MEAN:
            self._propose(LABELS, saved_by(node, "total_weight"))
        elif shapes and shapes[0] and (name == "Mean" or saved_by(node, "reduction") == _MEAN):
            self._propose(ELEMENTS, math.prod(shapes[0]))

    def _read_graph(self, start: Node) -> None:
        nodes, seen = [start], {start}
        for node in nodes:  # The list grows meanwhile.
            inputs = [(each, shape_made_by(each, number)) for each, number in node.next_functions if each is not None]
            shapes = [shape for _, shape in inputs]
            self._read_node(node, shapes)
            if any(shapes) or isinstance(node, BackwardCFunction):
                self.reductions.add(_name(node))
            for each, shape in inputs:
                if each not in seen and (not shape or _name(each) in _BETWEEN_LOSSES):
                    nodes.append(each)
                    seen.add(each)

    def add(self, loss: Tensor, *, is_weighted: bool = False) -> None:
        """Call it before the loss's backward pass. It does not wait for a device."""
        self.passes += 1
        self._is_objective_known &= loss.numel() == 1 and not is_weighted
        if self._passes_are_parts:
            self._kinds.clear()
        if loss.grad_fn is not None:
            self._read_graph(loss.grad_fn)
            self.epsilon = max(self.epsilon, _epsilon(loss.grad_fn)) if self._is_in_trial else self.epsilon
        if loss.numel() == 1:
            is_needed_later = self._is_in_trial or any(map(self._may_stand_for_zero, self._divisors))
            self._losses.append(self._download(loss) if is_needed_later else loss.detach())

    def _may_stand_for_zero(self, name: str) -> bool:
        """A script may divide by `max(count, 1)`."""
        return name.startswith((TENSOR, COMPILED)) or (name.startswith(NUMBER) and self._divisors[name] == [1])

    @property
    def names(self) -> list[str]:
        return list(self._divisors)

    def is_zero(self) -> bool:
        """Whether the loss is, as in place of the mean of nothing."""
        return len(self._losses) == self.passes > 0 and not any(map(float, self._losses))

    def value(self, name: str, device: torch.device | None = None) -> Number:
        """Given a device, it does not wait, and may return a tensor there. That has the bits that the host finds."""
        if self._newest and device is None:
            float(self._newest)  # One wait then brings the earlier values too.
        values = self._divisors[name]
        if len(values) > 1:  # The passes may all have been divided by the count of the whole micro-batch.
            numbers = list(map(float, values))
            return sum(dict.fromkeys(numbers) if name.startswith((NUMBER, TENSOR)) else numbers)
        value = abs(values[0].number(device) if isinstance(values[0], Scalar) else values[0])
        if not (self._may_stand_for_zero(name) and self._losses):
            return value
        has_items = value > 1
        for loss in self._losses:
            has_items = has_items | ((loss.number(device) if isinstance(loss, Scalar) else float(loss)) != 0)
        return has_items.double() * value if isinstance(has_items, Tensor) else has_items * value

    def body(self, gradient: list[Floats]) -> Body:
        objective = sum(map(float, self._losses)) if self._is_objective_known and self._losses else math.nan
        divisors = {name: self.value(name) for name in self._divisors}
        return Body(gradient, divisors, objective, epsilon=self.epsilon)
