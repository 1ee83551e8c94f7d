# SPDX-License-Identifier: MIT
"""Finds the tensors by which a loss was divided inside torch.compile.

That leaves one node in the autograd graph. But the node keeps the graph of its backward pass, which begins by dividing
the loss's gradient by the same tensors.
"""

import functools
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor, fx

from ._internals import compiled_backward, saved_for_compiled_backward

_MEAN = 1  # the value of a loss function's `reduction`
_LINEAR = ("mul", "div", "neg", "where", "_to_copy", "convert_element_type")


def _operation(node: fx.Node) -> str:
    return getattr(node.target, "__name__", "").partition(".")[0]


def _follow(gradient: fx.Node, divisor: Any) -> Iterator[Any]:
    """Yields for each term of the loss what its sum was divided by: a node, a number, or None if that is not seen."""
    for user in gradient.users:
        name = _operation(user)
        if name in ("nll_loss_backward", "nll_loss2d_backward"):
            yield user.args[6] if user.args[4] == _MEAN else None
        elif name == "expand":  # A mean divides after this.
            yield None if any(_operation(each) == "div" for each in user.users) else divisor
        elif name == "where" and divisor is not None:  # Cross entropy drops the ignored labels here.
            yield divisor
        elif name in _LINEAR:
            yield from _follow(user, user.args[1] if name == "div" and user.args[0] is gradient else divisor)
        else:
            yield None


@functools.lru_cache(maxsize=16)
def _read(node_type: type) -> tuple[list[fx.Node], list[Any]]:
    """Returns the graph's inputs, and the terms of those results that have been divided by a node."""
    graph = compiled_backward(node_type)
    inputs = [each for each in graph.nodes if each.op == "placeholder"] if graph else []
    results = [list(_follow(each, None)) for each in inputs if each.name.startswith("tangents")]
    divided = [terms for terms in results if any(isinstance(term, fx.Node) for term in terms)]
    return inputs, [term for terms in divided for term in terms]


def _evaluate(node: Any, values: dict[fx.Node, Any]) -> Any:
    """The backward pass may compute a divisor again from the labels. Returns None if it needs more than is saved."""
    if node not in values:
        if node.op != "call_function" or any(_evaluate(each, values) is None for each in node.all_input_nodes):
            return None
        values[node] = node.target(*fx.map_arg(node.args, values.get), **fx.map_arg(node.kwargs, values.get))
    return values[node]


@torch.no_grad()
def compiled_divisors(node: Any) -> list[Tensor]:
    """The list is empty if the loss shows no such tensor."""
    node_type: type = type(node)
    inputs, terms = _read(node_type)
    if not terms:
        return []
    values = dict(zip(inputs, saved_for_compiled_backward(node), strict=False))
    found = [_evaluate(term, values) if isinstance(term, fx.Node) else None for term in terms]
    # The backward pass may reuse the memory of what it has saved.
    return [each.clone() for each in found if isinstance(each, Tensor) and each.dim() == 0]
