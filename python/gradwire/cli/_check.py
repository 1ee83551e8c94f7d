# SPDX-License-Identifier: MIT
"""The arguments of `gradwire check`."""

import argparse

from .._check._command import check


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--device",
        default="",
        help="cpu; gpu, gpu:N or opencl for built-in models alone; or one of PyTorch's, such as cuda:1 (default: every "
        "card for built-in models, and for PyTorch the first two GPUs, or the one GPU, or the CPU)",
    )


def main(args: argparse.Namespace) -> int:
    return check(args.device)
