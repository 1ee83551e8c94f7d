# SPDX-License-Identifier: MIT
"""Times the gradient of one batch on one thread: in TRL, and in Gradwire with one technique after the other.

All share a process, and so the allocator's settings. The limit is the time of only the frozen matrix products of the
last arrangement, at this core's rate for large matrices.
"""
import argparse
import contextlib
import functools
import math
import os
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import chats
import torch
import transformers
from gradwire import _devices
from gradwire.finetune.data._tokens import collate
from gradwire.torch._lm import _rows, _whole
from gradwire.torch._lm._adapter import default_lora
from gradwire.torch._lm._files import find_files, read_config
from gradwire.torch._lm._footprint import measure_footprint
from gradwire.torch._lm._loss import IGNORED
from gradwire.torch._lm._methods import Planner
from gradwire.torch._lm._opening import open_model
from trl_peer import BATCH, trainer_for

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables  # noqa: E402

_CPU, _RANK, _SIDE = torch.device("cpu"), 8, 1536


def _write_hybrid(directory: Path) -> str:
    """Writes four random blocks of Qwen3.5-0.8B's 24. SmolLM2's vocabulary leaves the output layer a similar share."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(chats.MODEL)
    config = transformers.AutoConfig.for_model(
        "qwen3_5_text", hidden_size=1024, intermediate_size=3584, num_hidden_layers=4, num_attention_heads=8,
        num_key_value_heads=2, linear_num_value_heads=16, vocab_size=len(tokenizer), tie_word_embeddings=True)
    torch.manual_seed(0)
    transformers.AutoModelForCausalLM.from_config(config).save_pretrained(directory)
    tokenizer.save_pretrained(directory)
    return str(directory)


def _trl_step(trainer: Any, micro_batch: int) -> int:
    """Returns the tokens that went through the model. The samples are sorted, as `group_by_length` would do."""
    records, tokens = sorted(trainer.train_dataset, key=lambda record: len(record["input_ids"])), 0
    for first in range(0, BATCH, micro_batch):
        inputs = trainer.data_collator(records[first:first + micro_batch])
        tokens += inputs["input_ids"].numel()
        trainer.compute_loss(trainer.model.train(), inputs).backward()
    return tokens


def _own_step(whole: _whole.WholeModel, batch: _rows.Pair, *, shares: bool = False) -> int:
    with contextlib.nullcontext() if shares else mock.patch.object(_rows, "_SCORES_PER_WIDTH", 0):
        whole.loss(batch)
    return whole.computed_tokens


def _own_steps(name: str, planner: Planner, batch: _rows.Pair, *, is_brief: bool) -> dict[str, Callable[[], int]]:
    def loaded(samples_max: int) -> _whole.WholeModel:
        model = open_model(read_config(name), find_files(name), default_lora(_RANK), _CPU)
        own = planner._replace(micro_batch=samples_max)
        return _whole.WholeModel(model, own.methods()[0], own)

    if is_brief:
        return {"Gradwire": functools.partial(_own_step, loaded(BATCH), batch, shares=True)}
    with mock.patch.object(_whole, "fuse"):
        unfused = loaded(1)
    in_rows = loaded(BATCH)
    return {"one sample at a time": functools.partial(_own_step, unfused, batch),
            "and fused products": functools.partial(_own_step, loaded(1), batch),
            "and rows": functools.partial(_own_step, in_rows, batch),
            "and the opening once": functools.partial(_own_step, in_rows, batch, shares=True)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    chats.add_arguments(parser)
    parser.add_argument("--rounds", type=int, default=2, help="of which the fastest counts")
    parser.add_argument("--trl", type=int, nargs="+", default=[1, 4], help="its micro-batches")
    parser.add_argument("--hybrid", action="store_true", help="a small random Qwen 3.5 with all techniques at once")
    args = parser.parse_args()
    torch.set_num_threads(1)
    torch.set_flush_denormal(args.hybrid)  # a random delta rule decays into subnormal numbers, which are slow
    records = chats.load(args)[:BATCH]
    scratch = tempfile.TemporaryDirectory()
    model = _write_hybrid(Path(scratch.name, "model")) if args.hybrid else chats.MODEL
    trainer = trainer_for(records, 1, scratch.name, model)
    pairs = [chats.tokens(trainer.processing_class, chat) for chat in records]
    batch = collate([(torch.tensor(context + answer[:-1]), torch.tensor([IGNORED] * (len(context) - 1) + answer))
                     for context, answer in pairs])
    opening = len(os.path.commonprefix([context for context, _ in pairs]))
    sizes = measure_footprint(read_config(model), default_lora(_RANK), batch[0].shape[1], opening)
    steps: dict[str, Callable[[], int]] = {f"TRL, micro-batch {size}": functools.partial(_trl_step, trainer, size)
                                           for size in args.trl}
    steps |= _own_steps(model, Planner(sizes, "auto", BATCH, _devices.describe(_CPU)), batch, is_brief=args.hybrid)

    seconds: dict[str, float] = defaultdict(lambda: math.inf)
    square, flops, tokens = torch.randn(_SIDE, _SIDE), 0.0, {}
    for name in args.rounds * list(steps):
        start = time.process_time()
        tokens[name] = steps[name]()
        middle = time.process_time()
        torch.mm(square, square)
        flops = max(flops, 2 * _SIDE**3 / (time.process_time() - middle))
        seconds[name] = min(seconds[name], middle - start)
    limit, targets = f"limit at {flops / 1e9:.0f} GFLOP/s", sum(len(answer) for _, answer in pairs)
    tokens[limit] = min(tokens.values())
    seconds[limit] = 4 * (sizes.quantizable * tokens[limit] + sizes.head * targets) / flops
    scratch.cleanup()
    best_trl = min(own for name, own in seconds.items() if name.startswith("TRL"))
    tables.show(f"One step of {args.job}" + (" on a hybrid" if args.hybrid else ""), (
        {"Side": name, "Tokens": tokens[name], "Seconds": f"{own:.1f}", "Against TRL": f"{best_trl / own:.2f}"}
        for name, own in seconds.items()))


if __name__ == "__main__":
    main()
