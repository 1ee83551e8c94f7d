# SPDX-License-Identifier: MIT
"""Fine-tuning within processes that the user or a launcher has started, as examples/finetune.py does."""
import argparse
import functools
import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from transformers import AutoConfig

from .. import _devices
from ..errors import InputError
from ..torch import Split
from ..torch._common._console import Progress, log
from ..torch._lm._architecture import load_with_transformers
from ..torch._lm._files import check_save, context_max, load_tokenizer, vocabulary
from ..torch._lm._language import Checkpoint, LanguageModel
from ..torch._lm._methods import Method
from ..torch._lm._whole import WholeModel
from ._settings import Settings
from .data._prepare import Reading, prepare
from .data._tokens import TRAINING, VALIDATION, TokenSamples, Windows
from .train._training import evaluate, lora_of, save, split_options, train_split, train_whole


def _settings(args: argparse.Namespace, epoch_len: int) -> Settings:
    return Settings(samples=args.steps * args.batch if args.steps else epoch_len, batch=args.batch,
                    micro_batch=args.micro_batch, lr=args.lr, rank=0 if args.full else args.rank,
                    precision="nf4" if args.frozen_nf4 else "bfloat16" if args.frozen_bf16 else "auto",
                    split=args.split, mode=args.mode, codec=args.codec or "f32", adapts_text_only=False)


def _choose_out(args: argparse.Namespace, check: Callable[[Path], None]) -> Path:
    """`check` refuses a directory that holds the base model or a stray adapter."""
    out: Path = args.out or Path("model" if args.full else "adapter")
    try:
        check(out)
    except InputError:
        if args.out:
            raise
        print(f"finetune.py: {out} holds another model, so the result goes to {out}-finetuned\n", end="",
              file=sys.stderr)
        out = Path(f"{out}-finetuned")
        check(out)
    return out


def _load_data(args: argparse.Namespace, tokenizer: Any, config: Any) -> tuple[TokenSamples, TokenSamples]:
    """The token files stay mapped after they are removed."""
    with tempfile.TemporaryDirectory(prefix="gradwire-") as scratch:
        path = args.text
        if path.is_fifo():
            with path.open("rb") as source, (path := Path(scratch, "input")).open("wb") as copy:
                shutil.copyfileobj(source, copy)
        reading = Reading(args.context, context_max(config), args.validation, is_literal=True)
        for line in prepare(path, tokenizer, reading, Path(scratch)):
            log(line.replace(", give --fields ", ", run `gradwire finetune` with --fields "))
        return (Windows(Path(scratch), TRAINING, vocabulary(config)),
                TokenSamples(Path(scratch), VALIDATION, vocabulary(config)))


def _load_whole(args: argparse.Namespace, device: torch.device) -> WholeModel:
    """The example takes whatever transformers can load, and its checkpoints hold a hash of those tensors."""
    dtype = torch.float32 if device.type == "cpu" or args.full else "auto"
    base = load_with_transformers(args.model, None, may_lack=args.full, dtype=dtype)
    is_narrow = base.get_input_embeddings().weight.dtype == torch.bfloat16
    model = LanguageModel(base, Checkpoint(base.config), lora_of(_settings(args, 0), None), device)
    model.module.to(device)
    method = Method(torch.bfloat16 if is_narrow else torch.float32, is_narrow, args.micro_batch * args.context)
    return WholeModel(model, method, None)


def _fine_tune_whole(args: argparse.Namespace, device: torch.device) -> float:
    tokenizer = load_tokenizer(args.model)
    had_template = bool(tokenizer.chat_template)
    whole = _load_whole(args, device)
    model = whole.model
    training, validation = _load_data(args, tokenizer, model.config)
    settings = _settings(args, len(training))
    out = _choose_out(args, functools.partial(check_save, {args.model, model.config.name_or_path}, args.full))
    out.mkdir(parents=True, exist_ok=True)  # a bad path fails before the training

    def save_result() -> None:
        save(model, out)
        if args.full or tokenizer.chat_template and not had_template:
            tokenizer.save_pretrained(out)

    if train_whole(whole, training, settings, args.checkpoint or True, Progress(True), save_result).has_saved:
        print(f"saved the {settings.result} in {out}")
    return evaluate(whole, validation, args.micro_batch)


def _fine_tune_split(args: argparse.Namespace, device: torch.device) -> float:
    with Split(args.model, recompute=args.recompute, device=device, checkpoint=args.checkpoint or True, progress=False,
               **split_options(_settings(args, 0), None)) as run:
        tokenizer = load_tokenizer(run.files)
        had_template = bool(tokenizer.chat_template)
        config = AutoConfig.from_pretrained(run.files, trust_remote_code=False)
        training, validation = _load_data(args, tokenizer, config)
        settings, out = _settings(args, len(training)), _choose_out(args, run.check_save)
        if run.is_main:
            out.mkdir(parents=True, exist_ok=True)
        train_split(run, training, settings, Progress(run.is_main))
        run.save(out)
        if run.is_main:
            if tokenizer.chat_template and not had_template:
                tokenizer.save_pretrained(out)
            print(f"saved the {settings.result} in {out}")
        return run.evaluate(validation)


def fine_tune(args: argparse.Namespace) -> float:
    """`args` are those of examples/finetune.py. Returns the validation loss."""
    device = torch.device(args.device) if args.device else _devices.current()
    return (_fine_tune_split if args.split else _fine_tune_whole)(args, device)
