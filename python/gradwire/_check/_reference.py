# SPDX-License-Identifier: MIT
"""Trains the job of `gradwire check` with plain PEFT, in float32 on the CPU. It shares no code with `finetune`."""
import math
from pathlib import Path
from typing import Any

import numpy as np
import peft
import torch
import transformers
from safetensors.torch import load_file
from torch import Tensor, nn
from torch.nn.utils.rnn import pad_sequence

from ._job import BATCH, LEARNING_RATE, MODEL, RANK, STEPS, chats

_IGNORED = -100
Tensors = dict[str, Tensor]


def relative_difference(found: Tensors, expected: Tensors) -> float:
    if found.keys() != expected.keys():
        return math.inf
    error = math.hypot(*(float((found[name] - expected[name]).norm()) for name in expected))
    return error / math.hypot(*(float(tensor.norm()) for tensor in expected.values()))


def _round_to_4_bits(layers: nn.Module) -> None:
    from bitsandbytes.functional import dequantize_4bit, quantize_4bit

    linear = [layer.weight for layer in layers.modules() if isinstance(layer, nn.Linear)]
    experts = [weight for name, weight in layers.named_parameters() if ".experts." in name]
    for weight in (*linear, *experts):
        matrix = weight.detach().flatten(0, -2)
        matrix.copy_(dequantize_4bit(*quantize_4bit(matrix, blocksize=64, quant_type="nf4")))


def _adapter_of(model: Any) -> Tensors:
    return {name: tensor.clone() for name, tensor in peft.get_peft_model_state_dict(model).items()}


class Reference:
    def __init__(self, directory: Path) -> None:
        """`directory` is that of `write_job`."""
        self._path = directory / MODEL
        self._tokenizer = transformers.AutoTokenizer.from_pretrained(self._path)
        # `finetune` holds out this chat, and takes the others in this order.
        training = chats()
        del training[np.random.RandomState(0).choice(len(training), 1, replace=False)[0]]
        order = torch.randperm(len(training), generator=torch.Generator().manual_seed(0))
        self.batches = [self._batch([training[index] for index in indices]) for indices in order.split(BATCH)]

    def _batch(self, conversations: list[list[dict[str, str]]]) -> Tensors:
        inputs, labels = [], []
        for chat in conversations:
            prompt = self._tokenizer.apply_chat_template(chat[:-1], add_generation_prompt=True, return_dict=False)
            tokens = self._tokenizer.apply_chat_template(chat, return_dict=False)
            inputs.append(torch.tensor(tokens))
            labels.append(torch.tensor([_IGNORED] * len(prompt) + tokens[len(prompt):]))
        return {"input_ids": pad_sequence(inputs, batch_first=True),
                "labels": pad_sequence(labels, batch_first=True, padding_value=_IGNORED)}

    def model(self, has_4_bits: bool = False) -> Any:
        base = transformers.AutoModelForCausalLM.from_pretrained(self._path, dtype=torch.float32, use_kernels=False,
                                                                 device_map="cpu")
        if has_4_bits:
            _round_to_4_bits(base.model.layers)
        lora = peft.LoraConfig(task_type="CAUSAL_LM", r=RANK, lora_alpha=2 * RANK, target_modules="all-linear")
        torch.manual_seed(0)
        return peft.get_peft_model(base, lora).float().train()

    def _train(self, model: nn.Module) -> None:
        """So short a run has no warm-up."""
        parameters = [tensor for tensor in model.parameters() if tensor.requires_grad]
        optimizer = torch.optim.AdamW(parameters, LEARNING_RATE)
        schedule = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda step: 1 - step / STEPS)
        for batch in self.batches:
            optimizer.zero_grad()
            model(**batch).loss.backward()
            nn.utils.clip_grad_norm_(parameters, 1.0)
            optimizer.step()
            schedule.step()

    def adapter_difference(self, adapter: Path, has_4_bits: bool = False) -> float:
        """Returns how far a saved adapter is from the plain loop's, as a part of the change that training makes."""
        model = self.model(has_4_bits)
        initial = _adapter_of(model)
        self._train(model)

        def change(trained: Tensors) -> Tensors:
            return {name: tensor - initial[name] for name, tensor in trained.items()}

        saved = load_file(adapter / "adapter_model.safetensors")
        return relative_difference(change(saved), change(_adapter_of(model)))
