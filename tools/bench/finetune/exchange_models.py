# SPDX-License-Identifier: MIT
"""Pretrained models that learn BANKING77's classes with LoRA, at as little cost for each step as possible."""
import csv
import random
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import chats
import peft
import torch
import transformers
from gradwire.finetune._settings import DEFAULT_RANK
from gradwire.torch._lm._fused import fuse
from torch import Tensor, nn
from torch.nn import functional

MODELS = {"MiniLM": "sentence-transformers/all-MiniLM-L6-v2", "distilgpt2": "distilbert/distilgpt2",
          "SmolLM2": chats.MODEL}
_WORDS_MAX = 12  # This leaves out the longest quarter of the messages.
_HELD_OUT, _EVALUATION_BATCH = 512, 16
_SIMILARITY_SCALE = 20  # as in MiniLM's own training


class Sample(NamedTuple):
    tokens: list[int]
    targets: list[int]  # rows of the head: a class, or one token for each of the last positions


class Task(nn.Module):
    """A language model writes the name of a message's class, and has logits only for tokens that occur in names.

    MiniLM is an encoder. Its logits are the similarities of a message to the original model's embeddings of the names.
    """

    def __init__(self, name: str, files: Path) -> None:
        super().__init__()
        transformers.logging.disable_progress_bar()
        self._is_encoder = name == "MiniLM"
        # This is GPT-2's activation function as one operation.
        options = {"activation_function": "gelu_pytorch_tanh"} if name == "distilgpt2" else {}
        self.base = transformers.AutoModel.from_pretrained(MODELS[name], dtype=torch.float32, **options)
        self.base.requires_grad_(False)
        self.base.pooler = None  # An encoder's would get an adapter without a gradient.
        self._tokenizer = transformers.AutoTokenizer.from_pretrained(MODELS[name])
        with (files / "banking77.csv").open(newline="") as file:
            rows = [(row["text"].strip(), row["category"].replace("_", " ")) for row in csv.DictReader(file)
                    if len(row["text"].split()) <= _WORDS_MAX]
        random.Random(0).shuffle(rows)
        samples, self._head = self._as_classes(rows) if self._is_encoder else self._as_text(rows)
        self._held_out, self._pool = samples[:_HELD_OUT], samples[_HELD_OUT:]
        self.samples: list[Sample] = []
        lora = peft.LoraConfig(r=DEFAULT_RANK, lora_alpha=2 * DEFAULT_RANK, target_modules="all-linear")
        peft.inject_adapter_in_model(lora, self.base)
        fuse(self.base)
        self.eval()  # Without dropout, the runs of one seed differ only in their exchanges.
        self._losses(samples[:1])  # This imports, once for all members, what a pass needs.

    def _as_classes(self, rows: list[tuple[str, str]]) -> tuple[list[Sample], Tensor]:
        names = sorted({name for _, name in rows})
        head = self._features([Sample(self._tokenizer.encode(name), []) for name in names])
        samples = [Sample(self._tokenizer.encode(text), [names.index(name)]) for text, name in rows]
        return samples, _SIMILARITY_SCALE * head

    def _as_text(self, rows: list[tuple[str, str]]) -> tuple[list[Sample], Tensor]:
        pairs = [(self._tokenizer.encode(f"{text} Topic:"), self._tokenizer.encode(f" {name}.")) for text, name in rows]
        vocabulary = sorted({token for _, answer in pairs for token in answer})
        samples = [Sample(prompt + answer[:-1], [vocabulary.index(token) for token in answer])
                   for prompt, answer in pairs]
        return samples, self.base.get_input_embeddings().weight[vocabulary]  # Both models tie their heads to these.

    def prepare(self, seed: int, count: int) -> None:
        """Initializes the adapter, and draws `count` training samples, epoch by epoch. Call it once in a process."""
        torch.manual_seed(seed)
        for module in self.modules():
            if isinstance(module, peft.tuners.lora.LoraLayer):
                module.reset_lora_parameters("default", True)
        order = random.Random(seed)
        while len(self.samples) < count:
            self.samples += order.sample(self._pool, len(self._pool))
        del self.samples[count:]

    def _features(self, samples: Sequence[Sample]) -> Tensor:
        """Computes the samples as one packed sequence, and returns the head's input for each target."""
        lengths = [len(sample.tokens) for sample in samples]
        tokens = torch.tensor([token for sample in samples for token in sample.tokens])[None]
        positions = torch.cat([torch.arange(length) for length in lengths])[None]
        mask = torch.block_diag(*(torch.ones(length, length, dtype=torch.bool) for length in lengths))[None, None]
        output = self.base(input_ids=tokens, position_ids=positions, use_cache=False,
                           attention_mask=mask if self._is_encoder else mask.tril())
        states = output.last_hidden_state[0].split(lengths)
        if self._is_encoder:
            return functional.normalize(torch.stack([state.mean(0) for state in states]))
        return torch.cat([state[-len(sample.targets):] for state, sample in zip(states, samples, strict=True)])

    def _losses(self, samples: Sequence[Sample]) -> Tensor:
        targets = torch.tensor([target for sample in samples for target in sample.targets])
        return functional.cross_entropy(self._features(samples) @ self._head.T, targets, reduction="none")

    def forward(self, indices: list[int]) -> Tensor:
        return self._losses([self.samples[index] for index in indices]).mean()

    @torch.no_grad()
    def held_out_losses(self) -> list[float]:
        """Returns a term for each held-out sample. Their mean is the mean loss of all targets."""
        losses = torch.cat([self._losses(self._held_out[first:first + _EVALUATION_BATCH])
                            for first in range(0, _HELD_OUT, _EVALUATION_BATCH)])
        by_sample = losses.split([len(sample.targets) for sample in self._held_out])
        return [part.sum().item() * _HELD_OUT / len(losses) for part in by_sample]
