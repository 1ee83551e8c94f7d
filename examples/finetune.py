#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Fine-tunes a Hugging Face causal language model in processes that you or a launcher start.

    python examples/finetune.py distilbert/distilgpt2 book.txt                          # alone
    GRADWIRE_JOIN=host:7171 python examples/finetune.py distilbert/distilgpt2 book.txt  # in a group

With --split, each machine holds only some of the layers. Use torchrun, srun or mpirun, or on each machine:

    RANK=0 WORLD_SIZE=3 MASTER_ADDR=host python examples/finetune.py openai-community/gpt2 book.txt --split

It reads one file. It takes no JSON values as answers, and the only mark that it obeys is a message's `weight` of 0.
It does not adapt answers to the generation prompt, unify the layouts of tools, or remove doubled special tokens.

Needs transformers and peft. `gradwire finetune` does the same with less setup; see docs/guide/finetune.md.
"""
import argparse
import sys
from pathlib import Path

import gradwire
from gradwire.finetune import positive
from gradwire.torch._internals import require_transformers


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model", metavar="MODEL", help="a name on the Hugging Face Hub, or a directory")
    parser.add_argument("text", metavar="TEXT", type=Path, help="text or records; a part is held out for validation")
    parser.add_argument("--steps", type=positive, help="optimizer steps (default: one epoch)")
    for name, default, meaning in (("batch", 8, "windows of text in a step, over all machines"),
                                   ("micro-batch", 2, "windows in one forward pass"),
                                   ("context", 128, "tokens in a window"), ("rank", 8, "LoRA's rank"),
                                   ("validation", 32, "held-out windows, at most")):
        parser.add_argument(f"--{name}", type=positive, default=default, help=f"{meaning} (default {default})")
    parser.add_argument("--lr", type=float, default=5e-4, help="peak learning rate (default %(default)s)")
    parser.add_argument("--mode", choices=("auto", "sync", "local"), default="auto", help="of Elastic (default auto)")
    parser.add_argument("--device", help="default: the accelerator if there is one, otherwise cpu")
    parser.add_argument("--full", action="store_true", help="train all weights instead of a LoRA adapter")
    parser.add_argument("--out", type=Path, help="the result's directory (default adapter, or with --full, model)")
    parser.add_argument("--checkpoint", type=Path, metavar="DIR",
                        help="where checkpoints go and are resumed from (default: in runs, named after the arguments "
                             "except --out)")
    split = parser.add_argument_group("a model that fits on no single machine")
    split.add_argument("--split", action="store_true", help="divide the layers among the ranks")
    split.add_argument("--codec", choices=("f32", "bf16", "int8"), help="of activations between ranks (default f32)")
    split.add_argument("--frozen-bf16", action="store_true", help="store the frozen weights in bfloat16")
    split.add_argument("--frozen-nf4", action="store_true", help="store them in 4 bits; needs bitsandbytes")
    split.add_argument("--recompute", action="store_true", help="recompute activations in the backward pass")
    args = parser.parse_args()
    if not args.split and (args.codec or args.frozen_bf16 or args.frozen_nf4 or args.recompute):
        parser.error("--codec, --frozen-bf16, --frozen-nf4 and --recompute need --split")
    if args.split and args.mode == "local":
        parser.error("--split takes synchronous steps; leave --mode out")
    # The default checkpoint directory is named after sys.argv. Without --out there, a different --out resumes.
    only_out = argparse.ArgumentParser(add_help=False)
    only_out.add_argument("--out")
    sys.argv[1:] = only_out.parse_known_args()[1]
    return args


def main() -> None:
    args = parse_arguments()
    try:
        require_transformers("finetune.py", peft=True)
    except gradwire.Error as refusal:
        sys.exit(str(refusal))
    from gradwire.finetune._script import fine_tune

    try:
        loss = fine_tune(args)
    except (OSError, ValueError, gradwire.Error) as error:
        sys.exit(f"finetune.py: {error}")
    print(f"validation loss {loss:.4f}\n", end="")  # in one write, because ranks may share the terminal


if __name__ == "__main__":
    main()
