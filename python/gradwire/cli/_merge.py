# SPDX-License-Identifier: MIT
"""`gradwire merge`: makes a whole model of an adapter and its base. See docs/guide/finetune-result.md."""
import argparse
from pathlib import Path

from .._terminal import log
from ..finetune.result._usage import merged_directory, usage_text
from ._saved_result import open_result


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("result", metavar="OUT", type=Path,
                        help="the --out of `gradwire finetune`, or an adapter such as OUT/best")
    parser.add_argument("--out", type=Path, metavar="DIR",
                        help="the model's directory (default OUT/model, and OUT/best-model for OUT/best)")


def main(args: argparse.Namespace) -> int:
    result = open_result("merge", args.result)
    model = args.out or merged_directory(result.directory)
    log(f"merging {result.directory}")
    result.merge_into(model)
    print(f"saved the model in {model}", flush=True)
    log(usage_text(model, model, is_merged=True))
    return 0
