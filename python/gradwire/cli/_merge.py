# SPDX-License-Identifier: MIT
"""`gradwire merge`: makes a whole model of an adapter and its base. See docs/guide/finetune-result.md."""

import argparse
from pathlib import Path

from ..errors import InputError
from ..finetune.inference._open import open_result
from ..finetune.result._merge_options import AUTO, DTYPES, GGUF_TYPES, MergeOptions


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "result", metavar="OUT", type=Path, help="the --out of `gradwire finetune`, or an adapter such as OUT/best"
    )
    parser.add_argument(
        "--out",
        type=Path,
        metavar="DIR",
        help="the model's directory (default OUT/model, and OUT/best-model for OUT/best)",
    )
    parser.add_argument(
        "--dtype", choices=DTYPES, help="the weights' type (default: one that keeps the adapter's loss)"
    )
    parser.add_argument(
        "--like-base",
        action="store_true",
        help="keep the base's types and config, and use its own weights also after a run in 4 bits",
    )
    parser.add_argument(
        "--gguf",
        nargs="?",
        const=AUTO,
        choices=GGUF_TYPES,
        type=str.lower,
        metavar="TYPE",
        help=f"also write a file for Ollama and llama.cpp: {', '.join(GGUF_TYPES)} (default %(const)s)",
    )
    parser.add_argument(
        "--llama-cpp",
        type=Path,
        metavar="DIR",
        help="llama.cpp's source tree, for --gguf (default: download a pinned version)",
    )
    parser.add_argument(
        "--no-check", action="store_true", help="do not compare the GGUF file's answers in llama-server"
    )


def main(args: argparse.Namespace) -> int:
    if args.llama_cpp and not args.gguf:
        raise InputError("--llama-cpp is for writing a GGUF file; add --gguf")
    if args.no_check and not args.gguf:
        raise InputError("--no-check is for writing a GGUF file; add --gguf")
    result = open_result("merge", args.result)
    from ..finetune.export._shipping import ship

    ship(result, MergeOptions(args.out, args.dtype, args.like_base, args.gguf, args.llama_cpp, args.no_check))
    return 0
