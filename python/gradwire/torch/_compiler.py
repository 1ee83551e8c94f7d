# SPDX-License-Identifier: MIT
"""Keeps torch.compile out of the backend, which C++ code such as DDP's calls from within compiled functions."""
import types
from typing import TypeVar

from torch._C._dynamo import eval_frame

_Class = TypeVar("_Class", bound=type)
_SKIP_WITH_CALLEES = eval_frame._FrameExecStrategy(eval_frame._FrameAction.SKIP, eval_frame._FrameAction.SKIP)


def never_compiled(cls: _Class) -> _Class:
    """Like torch.compiler.disable on each method. That would import the compiler, and slow every call down."""
    for method in vars(cls).values():
        if isinstance(method, types.FunctionType):
            eval_frame.set_code_exec_strategy(method.__code__, _SKIP_WITH_CALLEES)
            vars(method)["_torchdynamo_disable"] = True  # nor is it inlined into a caller
    return cls
