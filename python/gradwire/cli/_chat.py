# SPDX-License-Identifier: MIT
"""`gradwire chat`: answers each line of a terminal or of standard input. See docs/guide/finetune-result.md."""
import argparse
from pathlib import Path

from .._hosting.local._gpus import usable_gpus
from ..finetune import positive
from ..finetune.inference._conversation import check_text, converse
from ._memory import add_memory_argument, apply_memory_limit
from ..finetune.inference._open import open_result


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("result", metavar="OUT", type=Path,
                        help="the --out of `gradwire finetune`, or an adapter or a model such as OUT/best")
    parser.add_argument("--base", action="store_true", help="talk to the original model instead")
    parser.add_argument("--system", metavar="TEXT", help="the instruction (default: the one that was trained with)")
    parser.add_argument("--max-tokens", type=positive, metavar="N", default=1024,
                        help="the most tokens of an answer (default 1024)")
    add_memory_argument(parser)


def main(args: argparse.Namespace) -> int:
    check_text("--system", args.system or "")
    apply_memory_limit(args)
    usable_gpus()  # hides the others from PyTorch
    result = open_result("chat", args.result)
    from ..finetune.inference._dialogue import Dialogue
    from ..finetune.inference._inference import explaining_memory

    with explaining_memory("shorten the conversation"):
        converse(Dialogue(result, args.system, uses_base=args.base), args.max_tokens)
    return 0
