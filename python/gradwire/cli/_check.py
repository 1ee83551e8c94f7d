# SPDX-License-Identifier: MIT
"""The arguments of `gradwire check`."""

import argparse

from .._check._command import check


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--device", default="", help="such as cpu or cuda:1 (default: the first two GPUs, or the one GPU, or the CPU)"
    )


def main(args: argparse.Namespace) -> int:
    return check(args.device)
