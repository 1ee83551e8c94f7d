# SPDX-License-Identifier: MIT
"""Classifies optimizers, from which mode auto learns how far it may compress their gradients.

A class is known by its package and its name together, so no package is imported, and a script's own "AdamW" is unknown.
"""

import inspect
import re
from collections.abc import Iterable

from ...._elastic._member import OptimizerKind

_BY_SENSITIVITY = (OptimizerKind.SGD, OptimizerKind.ADAPTIVE, OptimizerKind.UNKNOWN, OptimizerKind.ORTHOGONAL)
_ADAPTIVE = "Adadelta|Adafactor|Adagrad|Adamax|[NR]?AdamW?|AdEMAMix|LAMB|Lamb|Lion|RMSprop"
# These are patterns for the names of classes, by package.
_CLASSES = {
    OptimizerKind.SGD: {
        "torch": "A?SGD",
        "apex": "FusedSGD",
        "bitsandbytes": r"SGD(\d+bit)?",
        "optimi": "SGD",
        "schedulefree": "SGDScheduleFree",
        "timm": "SGDW",
    },
    OptimizerKind.ADAPTIVE: {
        "torch": f"{_ADAPTIVE}|SparseAdam",
        "apex": f"Fused({_ADAPTIVE})",
        "bitsandbytes": rf"(Paged)?({_ADAPTIVE})(\d+bit)?",
        "deepspeed": f"(Fused|DeepSpeedCPU)({_ADAPTIVE})",
        "lion_pytorch": "Lion",
        "optimi": f"{_ADAPTIVE}|StableAdamW",
        "schedulefree": "(AdamW|RAdam)ScheduleFree",
        "timm": f"({_ADAPTIVE})(Legacy|TF)?",
        "torchao": "AdamW?(4bit|8bit|Fp8)",
        "transformers": "Adafactor",
    },
    OptimizerKind.ORTHOGONAL: {
        "torch": "Muon",
        "distributed_shampoo": "DistributedShampoo",
        "muon": "(SingleDevice)?Muon(WithAuxAdam)?",
        "pytorch_optimizer": "(Ada)?Muon|(Scalable)?Shampoo|SOAP|Kron",
        "timm": "Muon|Kron",
    },
}
_NOT_OF_THE_RULE = ("add_param_group", "load_state_dict", "state_dict", "zero_grad")  # A subclass may override these.


def _keeps_rule(optimizer: object, base: type) -> bool:
    """Returns whether neither a subclass nor the instance has replaced `step`, or a method that `step` may call."""
    for name, original in inspect.getmembers(base, inspect.isfunction):
        if name.startswith("__") or name in _NOT_OF_THE_RULE:
            continue
        method = inspect.unwrap(getattr(optimizer, name))  # PyTorch and its schedulers wrap `step`.
        if getattr(method, "__func__", method) is not inspect.unwrap(original):
            return False
    return True


def _kind_of(optimizer: object) -> OptimizerKind:
    for base in type(optimizer).__mro__:
        package = base.__module__.partition(".")[0]
        for kind, patterns in _CLASSES.items():
            if package in patterns and re.fullmatch(patterns[package], base.__name__):
                return kind if _keeps_rule(optimizer, base) else OptimizerKind.UNKNOWN
    return OptimizerKind.UNKNOWN


def most_sensitive_kind(optimizers: Iterable[object]) -> OptimizerKind:
    """Takes the optimizers of an `Update`, which has removed Accelerate's wrapper."""
    return max(map(_kind_of, optimizers), key=_BY_SENSITIVITY.index)
