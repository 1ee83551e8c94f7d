# SPDX-License-Identifier: MIT
"""Finds the signs that a script relies on steps that all members share, so that mode auto takes no rounds.

In rounds each member takes its own number of steps, from its own gradients. A wrong yes costs only speed.
These are the signs that _fitness.py cannot measure. Each function returns the one that it has found, as a clause.
"""

import ast
import linecache
import warnings
from collections.abc import Sequence
from pathlib import Path
from types import FrameType

from torch.optim import ASGD, Optimizer

from ..._internals import has_step_hooks


def _copies_weights(optimizer: Optimizer) -> bool:
    """Rounds would not merge ASGD's average, or the float32 weights of Apex's optimizers."""
    return isinstance(optimizer, ASGD) or bool(getattr(optimizer, "master_weights", False))


def find_optimizer_objection(optimizers: Sequence[Optimizer]) -> str | None:
    for optimizer in optimizers:
        if has_step_hooks(optimizer):
            return f"{type(optimizer).__name__} has a step hook, which would see only one member's steps"
        if _copies_weights(optimizer):
            return f"{type(optimizer).__name__} keeps a copy of the weights, which they would not merge"
    return None


def _nodes_of_file(frame: FrameType) -> list[ast.AST]:
    source = "".join(linecache.getlines(frame.f_code.co_filename, frame.f_globals))
    try:
        with warnings.catch_warnings(action="ignore"):  # Python has shown them when it compiled the file.
            return list(ast.walk(ast.parse(source)))
    except (SyntaxError, ValueError, RecursionError):  # The file may have been edited since.
        return []


def _has_any(node: ast.AST, names: set[str]) -> bool:
    """Returns whether the expression is one of those, or a sum or difference with one."""
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add | ast.Sub):
        return _has_any(node.left, names) or _has_any(node.right, names)
    return isinstance(node, ast.Name | ast.Attribute) and ast.unparse(node) in names


def _exact_operands(node: ast.AST) -> list[ast.expr]:
    match node:
        case ast.BinOp(op=ast.Mod()) | ast.Compare(ops=[ast.In() | ast.NotIn()]):
            return [node.left]
        case ast.Compare(ops=[ast.Eq() | ast.NotEq()]):
            return [node.left, *node.comparators]
    return []


def find_test_of_steps(frame: FrameType, run: object) -> str | None:
    """Searches that frame's file for a test such as `run.steps % 100`, whose step a round would skip.

    It reads the source, because rounds can begin before the script first asks for the steps.
    """
    nodes = _nodes_of_file(frame)
    runs = [node.optional_vars for node in nodes if isinstance(node, ast.withitem) and node.optional_vars]
    names = [name for name, value in {**frame.f_globals, **frame.f_locals}.items() if value is run]
    counters = {f"{name}.steps" for name in ("run", *names, *map(ast.unparse, runs))}
    copies = [node for node in nodes if isinstance(node, ast.Assign) and _has_any(node.value, counters)]
    counters |= {ast.unparse(target) for node in copies for target in node.targets}
    asserted = {part for node in nodes if isinstance(node, ast.Assert) for part in ast.walk(node)}
    tests = [node for node in nodes if node not in asserted]
    lines = [operand.lineno for node in tests for operand in _exact_operands(node) if _has_any(operand, counters)]
    if not lines:
        return None
    return f"line {min(lines)} of {Path(frame.f_code.co_filename).name} awaits an exact step; use run.every instead"
