#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Fine-tunes a Hugging Face causal language model on a text file, on any number of machines.

    python examples/finetune.py distilbert/distilgpt2 book.txt                          # alone
    GRADWIRE_JOIN=host:7171 python examples/finetune.py distilbert/distilgpt2 book.txt  # in a group

With --split, each machine holds only some of the layers. Use torchrun, srun or mpirun, or on each machine:

    RANK=0 WORLD_SIZE=3 MASTER_ADDR=host python examples/finetune.py openai-community/gpt2 book.txt --split

Needs transformers and peft. See docs/guide/elastic.md and docs/guide/split.md.
"""
import argparse
import functools
import math
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import gradwire
import torch
from gradwire.torch import Elastic, Split
from gradwire.torch._internals import require_transformers
from torch import Tensor
from torch.nn import functional
from torch.optim.lr_scheduler import LambdaLR

try:
    require_transformers("finetune.py", peft=True)
except gradwire.Error as refusal:
    sys.exit(str(refusal))

from peft import LoraConfig, get_peft_model
from safetensors import SafetensorError
from transformers import AutoModelForCausalLM, AutoTokenizer
from transformers.pytorch_utils import Conv1D
from transformers.utils import cached_file

VALIDATION_FRACTION = 0.05
CLIP = 1.0


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a positive integer, not {text!r}")
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model", metavar="MODEL", help="a name on the Hugging Face Hub, or a directory")
    parser.add_argument("text", metavar="TEXT", type=Path, help="a UTF-8 file; its end is held out for validation")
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
    split.add_argument("--recompute", action="store_true", help="recompute activations in the backward pass")
    args = parser.parse_args()
    if not args.split and (args.codec or args.frozen_bf16 or args.recompute):
        parser.error("--codec, --frozen-bf16 and --recompute need --split")
    if args.split and args.mode == "local":
        parser.error("--split takes synchronous steps; leave --mode out")
    args.device = args.device or torch.accelerator.current_accelerator(check_available=True) or "cpu"
    # The default checkpoint directory is named after sys.argv. Without --out there, a different --out resumes.
    only_out = argparse.ArgumentParser(add_help=False)
    only_out.add_argument("--out")
    sys.argv[1:] = only_out.parse_known_args()[1]
    return args


def choose_out(args: argparse.Namespace, check: Callable[[Path], None]) -> Path:
    """`check` refuses a directory that holds the base model or a stray adapter."""
    out = args.out or Path("model" if args.full else "adapter")
    try:
        check(out)
    except gradwire.InputError:
        if args.out:
            raise
        print(f"finetune.py: {out} holds another model, so the result goes to {out}-finetuned\n", end="",
              file=sys.stderr)
        out = Path(f"{out}-finetuned")
        check(out)
    return out


def check_save(models: set[str], is_full: bool, out: Path) -> None:
    """Compares files, not names, because links and the hub's cache give a model several."""
    directories = [Path(name) if os.path.isdir(name) else Path(cached_file(name, "config.json")).parent
                   for name in models]
    files = [path for directory in directories for path in directory.iterdir() if path.is_file()]
    for path in out.resolve().glob("*"):
        if path.is_file() and any(map(path.samefile, files)):
            raise gradwire.InputError(f"saving in {out} would change the base model, to which {out / path.name} "
                                      "belongs; choose a different directory")
    if is_full and (out / "adapter_config.json").exists():
        raise gradwire.InputError(f"{out} holds an adapter, which transformers would load with the model; choose a "
                                  "different directory")


def load_data(tokenizer: str | Path, args: argparse.Namespace) -> tuple[Tensor, Tensor]:
    """Training and validation windows, (windows, context + 1) each. A window's targets are its next tokens."""
    try:
        text = args.text.read_text(encoding="utf-8")
    except UnicodeDecodeError as error:
        raise ValueError(f"{args.text} is not UTF-8: invalid byte at offset {error.start}") from None
    options = {"trust_remote_code": False} if args.split else {}  # the files may have come from a peer
    tokens = AutoTokenizer.from_pretrained(tokenizer, **options)(text, verbose=False)["input_ids"]
    if len(tokens) <= 2 * args.context:
        raise ValueError(f"{args.text} has {len(tokens)} tokens; --context {args.context} needs {2 * args.context + 1}")
    windows = torch.tensor(tokens).unfold(0, args.context + 1, args.context)
    held = min(args.validation, math.ceil(VALIDATION_FRACTION * len(windows)))
    return windows[choose_order(len(windows) - held, args)], windows[-held:]


def choose_order(windows: int, args: argparse.Namespace) -> Tensor:
    """The windows to train on: shuffled epochs, cut off after --steps."""
    count = args.steps * args.batch if args.steps else windows
    generator = torch.Generator().manual_seed(0)
    return torch.cat([torch.randperm(windows, generator=generator) for _ in range(math.ceil(count / windows))])[:count]


def lora_config(args: argparse.Namespace, **options: Any) -> LoraConfig:
    return LoraConfig(task_type="CAUSAL_LM", r=args.rank, lora_alpha=2 * args.rank, target_modules="all-linear",
                      **options)


def schedule(optimizer: torch.optim.Optimizer, steps: int) -> LambdaLR:
    warm_up = math.ceil(steps / 20)
    return LambdaLR(optimizer, lambda step: min((step + 1) / warm_up, 1 - step / steps))


def load_model(args: argparse.Namespace) -> Any:
    device = torch.device(args.device)
    torch.manual_seed(0)  # every process must make up the same values for tensors that the files lack
    base, report = AutoModelForCausalLM.from_pretrained(args.model, output_loading_info=True,
                                                        dtype=torch.float32 if device.type == "cpu" else "auto")
    if report["missing_keys"] and not args.full:
        raise ValueError(f"{args.model} lacks the tensor {min(report['missing_keys'])}, which an adapter would leave "
                         "random; use --full, or a complete language model")
    limit = getattr(base.config, "max_position_embeddings", None) or args.context
    if args.context > limit:
        raise ValueError(f"--context is {args.context}; {args.model} allows up to {limit}")
    if args.full:
        return base.to(device, torch.float32)
    torch.manual_seed(0)
    config = lora_config(args, fan_in_fan_out=any(isinstance(module, Conv1D) for module in base.modules()))
    return get_peft_model(base, config).to(device)


def loss_of(model: Any, windows: Tensor) -> Tensor:
    windows = windows.to(model.device)
    logits = model(input_ids=windows[:, :-1], use_cache=False).logits
    return functional.cross_entropy(logits.flatten(0, 1).float(), windows[:, 1:].flatten())


def save(model: Any, args: argparse.Namespace) -> None:
    try:
        if args.full:
            model.save_pretrained(args.out)
            AutoTokenizer.from_pretrained(args.model).save_pretrained(args.out)
        else:
            model.save_pretrained(args.out, save_embedding_layers=False)
    except SafetensorError as error:  # also for a full disk
        raise OSError(f"cannot write to {args.out}: {error}") from None


def train_and_save(model: Any, windows: Tensor, args: argparse.Namespace) -> None:
    optimizer = torch.optim.AdamW([tensor for tensor in model.parameters() if tensor.requires_grad], args.lr)
    scheduler = schedule(optimizer, math.ceil(len(windows) / args.batch))
    model.train()
    with Elastic(model, optimizer, scheduler=scheduler, mode=args.mode, clip=CLIP,
                 checkpoint=args.checkpoint or True) as run:
        for batch in run.batches(windows, batch=args.batch, micro_batch=args.micro_batch, shuffle=False):
            loss = loss_of(model, batch)
            loss.backward()
            run.step(loss)
        saved_step = run.steps if run.is_main else None
        if saved_step is not None:
            save(model, args)  # inside the block, where a failure writes a checkpoint
    if run.is_main and saved_step != run.steps:  # the main member has left meanwhile
        try:
            save(model, args)
        except OSError:
            run.keep_checkpoint()
            raise
    if run.is_main or saved_step is not None:
        report_saved(args)


@torch.no_grad()
def evaluate(model: Any, windows: Tensor, micro_batch: int) -> float:
    model.eval()
    return sum(loss_of(model, part).item() * len(part) for part in windows.split(micro_batch)) / len(windows)


def report_saved(args: argparse.Namespace) -> None:
    print(f"saved the {'model' if args.full else 'adapter'} in {args.out}")


def fine_tune_whole(args: argparse.Namespace) -> float:
    """Every process holds the whole model. Returns the validation loss."""
    training, validation = load_data(args.model, args)
    model = load_model(args)
    args.out = choose_out(args, functools.partial(check_save, {args.model, model.config.name_or_path}, args.full))
    args.out.mkdir(parents=True, exist_ok=True)  # a bad path fails before the training
    train_and_save(model, training, args)
    return evaluate(model, validation, args.micro_batch)


def fine_tune_split(args: argparse.Namespace) -> float:
    """Every process holds some of the layers. Returns the validation loss."""
    with Split(args.model, lora=None if args.full else lora_config(args), codec=args.codec or "f32",
               frozen_dtype=torch.bfloat16 if args.frozen_bf16 else None, recompute=args.recompute,
               device=args.device, checkpoint=args.checkpoint or True) as run:
        training, validation = load_data(run.files, args)
        args.out = choose_out(args, run.check_save)
        if run.is_main:
            args.out.mkdir(parents=True, exist_ok=True)
        for _ in run.train(training, batch=args.batch, micro_batch=args.micro_batch, shuffle=False, clip=CLIP,
                           optimizer=functools.partial(torch.optim.AdamW, lr=args.lr),
                           scheduler=functools.partial(schedule, steps=math.ceil(len(training) / args.batch))):
            pass
        run.save(args.out)
        if run.is_main:
            report_saved(args)
        return run.evaluate(validation)


def main() -> None:
    args = parse_arguments()
    try:
        loss = fine_tune_split(args) if args.split else fine_tune_whole(args)
    except (OSError, ValueError, gradwire.Error) as error:
        sys.exit(f"finetune.py: {error}")
    print(f"validation loss {loss:.4f}\n", end="")  # in one write, because ranks may share the terminal


if __name__ == "__main__":
    main()
