# SPDX-License-Identifier: MIT
"""`gradwire export`, which is also the program gradwire-export. See docs/guide/training.md."""

import argparse

from ..export import add_arguments, export

__all__ = ["add_arguments", "main"]


def main(args: argparse.Namespace) -> int:
    export(args.model, args.out)
    return 0
