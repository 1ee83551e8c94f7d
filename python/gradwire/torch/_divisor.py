# SPDX-License-Identifier: MIT
"""Reads the numbers by which a micro-batch's loss was divided. They are only proposals, which a trial then judges.

DESIGN: the top of the loss's autograd graph shows them, whatever function has computed it. Reading that takes a few
nodes, whereas a TorchFunctionMode would slow down every operation of the model. A divisor's name is its kind and its
place among those of that kind, so it is the same for a batch of any size.
"""

import math
from collections import Counter
from collections.abc import Iterator
from typing import Any, NamedTuple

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
_OUTLINED_LEVELS = 3
_WEIGHTINGS = ("Mul", "Where", "NanToNum")  # between a reduction and the values that it weights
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


def _weights_of(reduction: Node) -> Iterator[Tensor]:
    """Yields the tensors without a gradient by which its values were multiplied."""
    nodes, names = [reduction], ["weight"] * _name(reduction).startswith("BinaryCrossEntropy")
    for node in nodes:  # The list grows meanwhile.
        inputs = [each for each, _ in node.next_functions]
        if _name(node) == "Mul":
            names = ["self"] * (inputs[0] is None) + ["other"] * (inputs[-1] is None)
        yield from (each for name in names if isinstance(each := saved_by(node, name), Tensor) and each.dim())
        nodes += [each for each in inputs if each is not None and _name(each) in _WEIGHTINGS and each not in nodes]
        names = []


def _names_below(start: Node) -> set[str]:
    level, names = {start}, set[str]()
    for _ in range(_OUTLINED_LEVELS):
        level = {each for node in level for each, _ in node.next_functions if each is not None}
        names.update(map(_name, level))
    return names


class Term(NamedTuple):
    """A sum of values, times a number, within a loss."""

    values: int
    scale: float  # It leaves out a factor of 0, which may grow later.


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
        self.outline: set[str] = set()  # the names of the nodes just below those, outside of a trial
        self.factors: list[float] = []  # Python's numbers by which terms were multiplied
        self.epsilon = FLOAT32_EPSILON  # This and the next two are found only in a trial.
        self.terms: list[Term] = []
        self.are_weights_equal: list[bool] = []  # for each tensor of weights, among its elements
        self.has_drawn = False  # The trial has replaced random numbers. Its caller sets this.
        self.passes = 0

    def _download(self, tensor: Tensor) -> Scalar:
        self._newest = Scalar(tensor)
        return self._newest

    def _propose(self, kind: str, value: float | Tensor) -> float:
        """Returns the value in a trial, and otherwise 1."""
        name = f"{kind} {self._kinds[kind]}"
        self._kinds[kind] += 1
        self._divisors.setdefault(name, []).append(self._download(value) if isinstance(value, Tensor) else value)
        return abs(float(self._divisors[name][-1])) if self._is_in_trial else 1

    def _read_divisor(self, node: Node, shapes: list[tuple[int, ...]]) -> float:
        """Returns what `_propose` does, or 1 if the node does not divide."""
        name = _name(node)
        if isinstance(node, BackwardCFunction):
            for divisor in compiled_divisors(node):
                self._propose(COMPILED, divisor)
        elif name == "Div" and len(shapes) == 1 and node.next_functions[0][0] is not None:
            divisor = saved_by(node, "other")
            if not isinstance(divisor, Tensor) or not divisor.dim():
                number = _python_number(divisor)
                return self._propose(TENSOR, divisor) if number is None else self._propose(NUMBER, number)
        elif name.startswith("NllLoss") and saved_by(node, "reduction") == _MEAN:
            return self._propose(LABELS, saved_by(node, "total_weight"))
        elif shapes and shapes[0] and (name == "Mean" or saved_by(node, "reduction") == _MEAN):
            return self._propose(ELEMENTS, math.prod(shapes[0]))
        return 1

    def _read_factor(self, node: Node, shapes: list[tuple[int, ...]]) -> float:
        """Returns the number by which the node multiplies a term, or 1 if that is 0 or not known."""
        if _name(node) != "Mul" or shapes != [()]:
            return 1
        factor = saved_by(node, "self" if node.next_functions[0][0] is None else "other")
        if (number := _python_number(factor)) is not None:
            self.factors.append(number)
        elif self._is_in_trial and factor.numel() == 1:
            number = abs(float(factor))
        return number or 1

    def _read_reduction(self, node: Node, values: Node, shape: tuple[int, ...], scale: float) -> None:
        self.reductions.add(_name(node))
        if not self._is_in_trial:
            self.outline |= _names_below(node)
            return
        self.are_weights_equal += [bool((each == each.flatten()[:1]).all()) for each in _weights_of(node)]
        is_linear = _name(node) in ("Sum", "Mean", "Div") or saved_by(node, "reduction") is not None
        if is_linear and _name(values) not in _BETWEEN_LOSSES:
            self.terms.append(Term(math.prod(shape), scale))

    def _read_graph(self, start: Node) -> None:
        nodes, scales = [start], {start: 1.0}
        for node in nodes:  # The list grows meanwhile.
            inputs = [(each, shape_made_by(each, number)) for each, number in node.next_functions if each is not None]
            shapes = [shape for _, shape in inputs]
            divisor = self._read_divisor(node, shapes)
            scale = scales[node] * self._read_factor(node, shapes) / divisor if divisor else math.nan
            if inputs and (any(shapes) or isinstance(node, BackwardCFunction)):
                self._read_reduction(node, *inputs[0], scale)
            for each, shape in inputs:
                if each not in scales and (not shape or _name(each) in _BETWEEN_LOSSES):
                    nodes.append(each)
                    scales[each] = scale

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

    def value(self, name: str, device: torch.device | None = None, *, is_exact: bool = False) -> Number:
        """Given a device, it does not wait, and may return a tensor there. That has the bits that the host finds.

        Unless it `is_exact`, a script's divisor of at most 1 counts as 0 if the loss is.
        """
        if self._newest and device is None:
            float(self._newest)  # One wait then brings the earlier values too.
        values = self._divisors[name]
        if len(values) > 1:  # The passes may all have been divided by the count of the whole micro-batch.
            numbers = list(map(float, values))
            return sum(dict.fromkeys(numbers) if name.startswith((NUMBER, TENSOR)) else numbers)
        value = abs(values[0].number(device) if isinstance(values[0], Scalar) else values[0])
        if is_exact or not (self._may_stand_for_zero(name) and self._losses):
            return value
        has_items = value > 1
        for loss in self._losses:
            has_items = has_items | ((loss.number(device) if isinstance(loss, Scalar) else float(loss)) != 0)
        return has_items.double() * value if isinstance(has_items, Tensor) else has_items * value

    def body(self, gradient: list[Floats]) -> Body:
        objective = sum(map(float, self._losses)) if self._is_objective_known and self._losses else math.nan
        divisors = {name: self.value(name) for name in self._divisors}
        return Body(gradient, divisors, objective, epsilon=self.epsilon)
