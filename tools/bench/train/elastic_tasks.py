# SPDX-License-Identifier: MIT
"""What the elastic benchmark trains on Debian's dict-gcide: a small GPT from scratch, and LoRA on distilgpt2."""

import dataclasses
import functools
import gzip
from collections.abc import Callable
from typing import Any

import torch
from merge_rules_math import orthogonalise
from torch import Tensor, nn
from torch.nn import functional

TEXT = "/usr/share/dictd/gcide.dict.dz"
CONTEXT, WIDTH, LAYERS, HEAD, BYTES = 64, 96, 2, 32, 256
RATE = 2e-3
MUON_MOMENTUM, MUON_ITERATIONS, ADAM_RMS = 0.95, 5, 0.2


@dataclasses.dataclass
class Task:
    model: nn.Module  # takes a batch of token windows, and returns the mean loss
    optimizer: torch.optim.Optimizer
    train: Tensor
    held_out: Tensor
    warm_up_samples: int

    def warm_up(self, optimizer: torch.optim.Optimizer, batch: int) -> torch.optim.lr_scheduler.LRScheduler:
        return torch.optim.lr_scheduler.LambdaLR(
            optimizer, lambda step: min(1, (step + 1) * batch / self.warm_up_samples)
        )


class Muon(torch.optim.Optimizer):
    """Takes the blocks' matrices from the task's optimizer, and scales their steps to AdamW's size.

    torch.optim.Muon computes in bfloat16, which is slow on many CPUs.
    """

    def __init__(self, task: Task) -> None:
        blocks = [module for module in task.model.modules() if isinstance(module, Block)]
        matrices = {id(tensor): tensor for block in blocks for tensor in block.parameters() if tensor.ndim == 2}
        group = task.optimizer.param_groups[0]
        group["params"] = [tensor for tensor in group["params"] if id(tensor) not in matrices]
        super().__init__(matrices.values(), {"lr": RATE})
        self._momenta = [torch.zeros_like(tensor) for tensor in matrices.values()]

    @torch.no_grad()
    def step(self, closure: Any = None) -> Any:
        group = self.param_groups[0]
        for tensor, momentum in zip(group["params"], self._momenta, strict=True):
            momentum.lerp_(tensor.grad, 1 - MUON_MOMENTUM)
            direction = orthogonalise(tensor.grad.lerp(momentum, MUON_MOMENTUM)[None], MUON_ITERATIONS)[0]
            tensor.sub_(direction, alpha=group["lr"] * ADAM_RMS * max(tensor.shape) ** 0.5)


class Block(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.before_attention, self.before_mlp = nn.LayerNorm(WIDTH), nn.LayerNorm(WIDTH)
        self.qkv, self.mix = nn.Linear(WIDTH, 3 * WIDTH), nn.Linear(WIDTH, WIDTH)
        self.up, self.down = nn.Linear(WIDTH, 4 * WIDTH), nn.Linear(4 * WIDTH, WIDTH)

    def forward(self, x: Tensor) -> Tensor:
        heads = self.qkv(self.before_attention(x)).view(len(x), CONTEXT, 3, WIDTH // HEAD, HEAD)
        query, key, value = (part.transpose(1, 2) for part in heads.unbind(2))
        attended = functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        x = x + self.mix(attended.transpose(1, 2).reshape(x.shape))
        result: Tensor = x + self.down(functional.gelu(self.up(self.before_mlp(x)), approximate="tanh"))
        return result


class ByteGpt(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.embedding = nn.Parameter(0.02 * torch.randn(BYTES, WIDTH))
        self.position = nn.Parameter(0.02 * torch.randn(CONTEXT, WIDTH))
        self.layers = nn.Sequential(*(Block() for _ in range(LAYERS)), nn.LayerNorm(WIDTH), nn.Linear(WIDTH, BYTES))

    def forward(self, windows: Tensor) -> Tensor:
        tokens = windows.long()
        logits = self.layers(functional.embedding(tokens[:, :-1], self.embedding) + self.position)
        return functional.cross_entropy(logits.reshape(-1, BYTES), tokens[:, 1:].reshape(-1))


class CausalLoss(nn.Module):
    def __init__(self, model: nn.Module) -> None:
        super().__init__()
        self.model = model

    def forward(self, windows: Tensor) -> Tensor:
        loss: Tensor = self.model(input_ids=windows, labels=windows).loss
        return loss


@functools.cache
def read_text(size: int) -> bytes:
    with gzip.open(TEXT) as file:
        return file.read(size)


def split(windows: Tensor, held_out: int, samples: int) -> tuple[Tensor, Tensor]:
    chosen = windows[torch.randperm(len(windows))[: held_out + samples]]
    return chosen[held_out:], chosen[:held_out]


def gpt(samples: int) -> Task:
    text = torch.frombuffer(bytearray(read_text(20_000_000)), dtype=torch.uint8)
    data = split(text.unfold(0, CONTEXT + 1, CONTEXT), 128, samples)
    model = ByteGpt()
    return Task(model, torch.optim.AdamW(model.parameters(), RATE, betas=(0.9, 0.95), fused=True), *data, 320)


def lora(samples: int) -> Task:
    import peft
    import transformers

    name, context = "distilbert/distilgpt2", 32
    tokens = transformers.AutoTokenizer.from_pretrained(name)(
        read_text(600_000)[100_000:].decode("latin-1"), verbose=False
    )
    data = split(torch.tensor(tokens["input_ids"]).unfold(0, context, context), 16, samples)
    settings = peft.LoraConfig(r=8, lora_alpha=16, target_modules=["c_attn"], fan_in_fan_out=True)
    model = CausalLoss(peft.get_peft_model(transformers.AutoModelForCausalLM.from_pretrained(name), settings)).eval()
    return Task(model, torch.optim.AdamW([p for p in model.parameters() if p.requires_grad], RATE), *data, 32)


TASKS: dict[str, Callable[[int], Task]] = {"gpt": gpt, "lora": lora}
