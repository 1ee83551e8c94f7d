# SPDX-License-Identifier: MIT
"""The data, the plan and the member of `gradwire finetune`. Importing this package does not import PyTorch."""
import argparse
import importlib
from typing import Any

PACKAGES = ("torch", "transformers", "peft")  # that every machine needs


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a positive integer, not {text!r}")
    return int(text)


def __getattr__(name: str) -> Any:
    """Release 0.3.0 had the command's two functions here. Nothing in this package uses these aliases."""
    if name not in ("add_arguments", "main"):
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module("gradwire.cli._finetune"), name)
