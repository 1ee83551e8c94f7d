# SPDX-License-Identifier: MIT
"""Finds the signs that a script relies on steps that all members share, so that mode auto takes no rounds.

In rounds each member takes its own number of steps, from its own gradients. A wrong yes costs only speed.
"""

import ast
import linecache
import warnings
from collections.abc import Mapping
from types import FrameType

from torch.optim import ASGD, Optimizer
from torch.optim.lr_scheduler import LRScheduler

from .._internals import has_step_hooks
from .._update import Update
from ._script_state import Uncompared


def _copies_weights(optimizer: Optimizer) -> bool:
    """Rounds would not merge ASGD's average, or the float32 weights of Apex's optimizers."""
    return isinstance(optimizer, ASGD) or bool(getattr(optimizer, "master_weights", False))


def _steps_one_cycle_itself(update: Update) -> bool:
    """OneCycleLR leaves this key, and raises an error on a member that takes more steps than the run."""
    groups = [group for optimizer in update.optimizers for group in optimizer.param_groups]
    return not update.schedulers and any("max_lr" in group for group in groups)


def _may_follow_steps(name: str, value: object) -> bool:
    """Schedulers and best results change with epochs or evaluations. Anything else may be a counter or an average."""
    if isinstance(value, LRScheduler | Uncompared) or "best" in name.lower():
        return False
    return not (isinstance(value, dict) and value and all("best" in str(key).lower() for key in value))


def needs_shared_steps(update: Update, state: Mapping[str, object]) -> bool:
    if any(_may_follow_steps(name, value) for name, value in state.items()):
        return True
    if any(has_step_hooks(optimizer) or _copies_weights(optimizer) for optimizer in update.optimizers):
        return True
    return _steps_one_cycle_itself(update)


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


def awaits_exact_steps(frame: FrameType) -> bool:
    """Returns whether that frame's file has a test such as `run.steps % 100`, whose step a round would skip.

    It reads the source, because rounds can begin before the script first asks for the steps.
    """
    nodes = _nodes_of_file(frame)
    runs = [node.optional_vars for node in nodes if isinstance(node, ast.withitem) and node.optional_vars]
    counters = {"run.steps", *(f"{ast.unparse(run)}.steps" for run in runs)}
    copies = [node for node in nodes if isinstance(node, ast.Assign) and _has_any(node.value, counters)]
    counters |= {ast.unparse(target) for node in copies for target in node.targets}
    asserted = {part for node in nodes if isinstance(node, ast.Assert) for part in ast.walk(node)}
    tests = [node for node in nodes if node not in asserted]
    return any(_has_any(operand, counters) for node in tests for operand in _exact_operands(node))
