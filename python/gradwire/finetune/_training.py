# SPDX-License-Identifier: MIT
"""The training of one process, with the whole model under Elastic or some of its layers under Split."""
import contextlib
import functools
import math
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from peft import LoraConfig, get_peft_model
from safetensors import SafetensorError
from torch import Tensor
from torch.nn import functional
from torch.optim.lr_scheduler import LambdaLR
from transformers import AutoModelForCausalLM
from transformers.pytorch_utils import Conv1D

from ..errors import InputError
from ..torch import Elastic, Split
from ..torch._common._console import Position, Progress
from ._settings import Settings
from ._tokens import IGNORED, Pair, TokenSamples, collate

_CLIP = 1.0
_FROZEN_DTYPES: dict[str, Any] = {"bfloat16": torch.bfloat16, "nf4": "nf4"}


def _lora_config(rank: int, **options: Any) -> LoraConfig:
    return LoraConfig(task_type="CAUSAL_LM", r=rank, lora_alpha=2 * rank, target_modules="all-linear", **options)


def _schedule(optimizer: torch.optim.Optimizer, steps: int) -> LambdaLR:
    warm_up = math.ceil(steps / 20)
    return LambdaLR(optimizer, lambda step: min((step + 1) / warm_up, 1 - step / steps))


# ---------- the whole model ----------

def load_model(name: str, rank: int, device: torch.device, **options: Any) -> Any:
    """`options` are those of `from_pretrained`."""
    torch.manual_seed(0)  # every process must make up the same values for tensors that the files lack
    base, report = AutoModelForCausalLM.from_pretrained(name, output_loading_info=True, trust_remote_code=False,
                                                        **options)
    if not rank:
        return base.to(device, torch.float32)
    if report["missing_keys"]:
        raise InputError(f"{name} lacks the tensor {min(report['missing_keys'])}, which an adapter would leave random; "
                         "use --full, or a complete language model")
    torch.manual_seed(0)
    config = _lora_config(rank, fan_in_fan_out=any(isinstance(module, Conv1D) for module in base.modules()))
    return get_peft_model(base, config).to(device)


def forward(model: Any, tokens: Tensor, **options: Any) -> Any:
    tokens = tokens.to(model.device)
    if model.training and model.config.model_type == "gemma3":  # transformers 5.3 must be told that none is an image
        options["token_type_ids"] = torch.zeros_like(tokens)
    is_narrow = model.get_input_embeddings().weight.dtype == torch.bfloat16  # an adapter would compute in float32
    with torch.autocast(tokens.device.type, torch.bfloat16) if is_narrow else contextlib.nullcontext():
        return model(input_ids=tokens, **options)


def loss_of(model: Any, batch: Pair) -> tuple[Tensor, int]:
    """The mean over the targets, and their number."""
    inputs, targets = batch
    logits = forward(model, inputs, use_cache=False).logits
    loss = functional.cross_entropy(logits.flatten(0, 1).float(), targets.to(logits.device).flatten())
    return loss, int((targets != IGNORED).sum())


@torch.no_grad()
def evaluate(model: Any, samples: TokenSamples, micro_batch: int) -> float:
    model.eval()
    parts = [loss_of(model, collate([samples[index] for index in range(first, min(first + micro_batch, len(samples)))]))
             for first in range(0, len(samples), micro_batch)]
    return sum(loss.item() * count for loss, count in parts) / sum(count for _, count in parts)


def save(model: Any, settings: Settings, out: Path) -> None:
    try:
        model.save_pretrained(out, **({"save_embedding_layers": False} if settings.rank else {}))
    except SafetensorError as error:  # also for a full disk
        raise OSError(f"cannot write to {out}: {error}") from None


class _Elastic(Elastic):
    def show_with(self, progress: Progress) -> "_Elastic":
        """Unlike the loop's body, it is also called while this member waits."""
        self._progress = progress
        return self


def train_whole(model: Any, samples: TokenSamples, settings: Settings, checkpoint: Path | bool, progress: Progress,
                save_result: Callable[[], None]) -> bool:
    """Returns whether this member has saved the result."""
    optimizer = torch.optim.AdamW([tensor for tensor in model.parameters() if tensor.requires_grad], settings.lr)
    samples.shuffle(settings.samples)
    if settings.recompute:
        model.gradient_checkpointing_enable({"use_reentrant": False})
    model.train()
    with _Elastic(model, optimizer, scheduler=_schedule(optimizer, settings.steps), mode=settings.mode, clip=_CLIP,
                  checkpoint=checkpoint).show_with(progress) as run:
        for batch in run.batches(samples.dataset(), batch=settings.batch, micro_batch=settings.micro_batch,
                                 shuffle=False, collate_fn=collate):
            loss, count = loss_of(model, batch)
            loss.backward()
            run.step(loss, count=count)
        saved_step = run.steps if run.is_main else None
        if saved_step is not None:
            save_result()  # inside the block, where a failure writes a checkpoint
    if run.is_main and saved_step != run.steps:  # the main member has left meanwhile
        try:
            save_result()
        except OSError:
            run.keep_checkpoint()
            raise
    return run.is_main or saved_step is not None


# ---------- some of its layers ----------

def split_options(settings: Settings) -> dict[str, Any]:
    """Those that `estimate` takes too."""
    return {"lora": _lora_config(settings.rank) if settings.rank else None, "codec": settings.codec,
            "frozen_dtype": _FROZEN_DTYPES.get(settings.precision),
            "compute_dtype": torch.bfloat16 if settings.computes_in_bfloat16 else None}


def open_split(name: str, settings: Settings, device: torch.device, checkpoint: Path | bool) -> Split:
    return Split(name, recompute=settings.recompute, device=device, checkpoint=checkpoint, progress=False,
                 **split_options(settings))


def train_split(run: Split, samples: TokenSamples, settings: Settings, progress: Progress,
                before: Callable[[], None] = lambda: None) -> None:
    """Calls `before` once the model is loaded, unless the run resumes."""
    samples.shuffle(settings.samples)
    steps = run.train(samples.dataset(), batch=settings.batch, micro_batch=settings.micro_batch, shuffle=False,
                      clip=_CLIP, optimizer=functools.partial(torch.optim.AdamW, lr=settings.lr), collate_fn=collate,
                      scheduler=functools.partial(_schedule, steps=settings.steps))
    if not (first := run.steps):
        before()
    progress.restart(Position(run.steps, settings.steps, run.steps * settings.batch, math.nan))
    for taken, loss in enumerate(steps):
        if not taken and run.steps > first + 1:  # this rank has joined a running group
            progress.restart(Position(run.steps, settings.steps, run.steps * settings.batch, math.nan))
        if progress.is_due() or run.steps == settings.steps:
            progress.show(Position(run.steps, settings.steps, min(run.steps * settings.batch, settings.samples), loss))
