# SPDX-License-Identifier: MIT
"""A tuned loop of transformers and PEFT: `peft_peer.py MODEL CHATS BATCH DEVICE` warms up, and trains one epoch.

Its batches are grouped by length and padded on the right, so they need no mask. The adapter is in bfloat16, the
optimizer is fused, and nothing is recomputed. A pass is as large as the card allows.
"""

import json
import random
import sys
from pathlib import Path
from typing import Any

import chats
import peft
import torch
import transformers

WARMUP_STEPS = 4
_Sample = tuple[list[int], list[int]]  # the context and the answer
_GROUP_BATCHES, _PASS_TOKENS_MAX, _ALIGNMENT, _IGNORED = 12, 16384, 8, -100


def _length(sample: _Sample) -> int:
    return sum(map(len, sample))


def _batches(samples: list[_Sample], size: int) -> list[list[_Sample]]:
    """The warm-up repeats the longest batches, so that it finds the size of a pass."""
    batches = []
    for first in range(0, len(samples), _GROUP_BATCHES * size):
        group = sorted(samples[first : first + _GROUP_BATCHES * size], key=_length)
        batches += [group[at : at + size] for at in range(0, len(group), size)]
    longest = sorted(batches, key=lambda batch: _length(batch[-1]))[-WARMUP_STEPS:]
    random.Random(1).shuffle(batches)
    return longest + batches


def _backward(model: Any, batch: list[_Sample], pass_tokens: int) -> None:
    answer_tokens = sum(len(answer) for _, answer in batch)
    size = max(1, pass_tokens // _length(batch[-1]))
    for first in range(0, len(batch), size):
        part = batch[first : first + size]
        width = -(-_length(part[-1]) // _ALIGNMENT) * _ALIGNMENT
        inputs = [(context + answer + [0] * width)[:width] for context, answer in part]
        labels = [([_IGNORED] * len(context) + answer + [_IGNORED] * width)[:width] for context, answer in part]
        ids, targets = torch.tensor([inputs, labels]).to(model.device, non_blocking=True)
        model(input_ids=ids, labels=targets, use_cache=False, num_items_in_batch=answer_tokens).loss.backward()


def main(path: str, data: str, batch_size: str, device: str) -> None:
    torch.backends.cuda.enable_cudnn_sdp(False)  # cuDNN would plan anew for each length.
    tokenizer = transformers.AutoTokenizer.from_pretrained(path)
    samples = [chats.tokens(tokenizer, json.loads(line)["messages"]) for line in Path(data).read_text().splitlines()]
    base = transformers.AutoModelForCausalLM.from_pretrained(path, dtype=torch.bfloat16, device_map=device)
    lora = peft.LoraConfig(r=8, lora_alpha=16, target_modules="all-linear")
    model = peft.get_peft_model(base, lora, autocast_adapter_dtype=False).train()
    parameters = [tensor for tensor in model.parameters() if tensor.requires_grad]
    optimizer = torch.optim.AdamW(parameters, 5e-4, fused=True)
    pass_tokens = _PASS_TOKENS_MAX
    for batch in _batches(samples, int(batch_size)):
        while True:
            optimizer.zero_grad()
            try:
                _backward(model, batch, pass_tokens)
                break
            except torch.OutOfMemoryError:
                if pass_tokens <= _length(batch[-1]):
                    raise
                pass_tokens //= 2
        torch.nn.utils.clip_grad_norm_(parameters, 1.0)
        optimizer.step()


if __name__ == "__main__":
    main(*sys.argv[1:])
