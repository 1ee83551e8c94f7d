# SPDX-License-Identifier: MIT
"""What the study of merge rules trains: models so small that a run takes seconds, on dict-gcide and Fashion-MNIST."""

import dataclasses
import functools
import gzip
import os
from pathlib import Path

import torch
from elastic_tasks import BYTES, read_text
from torch import Tensor, nn
from torch.nn import functional

FASHION = Path("/usr/share/datasets/fashion-mnist")
IMAGES_HEADER_LEN, LABELS_HEADER_LEN, PIXELS, CLASSES = 16, 8, 28, 10
CONTEXT, WIDTH, LAYERS, HEADS, RANK = 32, 64, 2, 2, 8
HELD_OUT_WINDOWS, HELD_OUT_IMAGES = 512, 4000
PRETRAINING_STEPS, PRETRAINING_BATCH, PRETRAINING_RATE = 2000, 16, 3e-3


@dataclasses.dataclass
class Samples:
    inputs: Tensor
    targets: Tensor

    def __getitem__(self, index: slice | Tensor) -> "Samples":
        return Samples(self.inputs[index], self.targets[index])

    def choose(self, count: int) -> "Samples":
        """Without repetition, in random order."""
        assert count <= len(self.inputs)
        return self[torch.randperm(len(self.inputs))[:count]]

    def loss(self, model: nn.Module) -> Tensor:
        return functional.cross_entropy(model(self.inputs).flatten(0, -2), self.targets.flatten().long())


@dataclasses.dataclass
class Task:
    model: nn.Module
    train: Samples
    held_out: Samples


class Block(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.norm, self.qkv, self.mix = nn.LayerNorm(WIDTH), nn.Linear(WIDTH, 3 * WIDTH), nn.Linear(WIDTH, WIDTH)
        self.mlp = nn.Sequential(
            nn.LayerNorm(WIDTH), nn.Linear(WIDTH, 4 * WIDTH), nn.GELU(), nn.Linear(4 * WIDTH, WIDTH)
        )

    def forward(self, x: Tensor) -> Tensor:
        query, key, value = self.qkv(self.norm(x)).unflatten(2, (3, HEADS, -1)).permute(2, 0, 3, 1, 4)
        attended = functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        x = x + self.mix(attended.transpose(1, 2).flatten(2))
        return x + self.mlp(x)


class ByteGpt(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.token_embedding = nn.Parameter(0.02 * torch.randn(BYTES, WIDTH))
        self.position_embedding = nn.Parameter(0.02 * torch.randn(CONTEXT, WIDTH))
        self.layers = nn.Sequential(*(Block() for _ in range(LAYERS)), nn.LayerNorm(WIDTH), nn.Linear(WIDTH, BYTES))

    def forward(self, tokens: Tensor) -> Tensor:
        return self.layers(functional.embedding(tokens.long(), self.token_embedding) + self.position_embedding)


class Adapted(nn.Module):
    def __init__(self, base: nn.Linear) -> None:
        super().__init__()
        self.base = base
        self.down, self.up = nn.Linear(base.in_features, RANK, False), nn.Linear(RANK, base.out_features, False)
        nn.init.zeros_(self.up.weight)

    def forward(self, x: Tensor) -> Tensor:
        return self.base(x) + 2 * self.up(self.down(x))


def as_tensor(data: bytes) -> Tensor:
    return torch.frombuffer(bytearray(data), dtype=torch.uint8)


def windows_of(text: bytes) -> Samples:
    windows = as_tensor(text).unfold(0, CONTEXT + 1, CONTEXT)
    return Samples(windows[:, :-1], windows[:, 1:])


@functools.cache
def dictionary() -> Samples:
    return windows_of(read_text(20_000_000))


@functools.cache
def python_source() -> Samples:
    return windows_of(b"".join(path.read_bytes() for path in sorted(Path(os.__file__).parent.glob("*.py"))))


@functools.cache
def fashion(part: str) -> Samples:
    images = as_tensor(gzip.decompress((FASHION / f"{part}-images-idx3-ubyte.gz").read_bytes())[IMAGES_HEADER_LEN:])
    labels = as_tensor(gzip.decompress((FASHION / f"{part}-labels-idx1-ubyte.gz").read_bytes())[LABELS_HEADER_LEN:])
    return Samples(images.view(-1, 1, PIXELS, PIXELS) / 127.5 - 1, labels)


def text_task(model: nn.Module, text: Samples, samples: int) -> Task:
    chosen = text.choose(HELD_OUT_WINDOWS + samples)
    return Task(model, chosen[HELD_OUT_WINDOWS:], chosen[:HELD_OUT_WINDOWS])


def image_task(model: nn.Module, samples: int) -> Task:
    return Task(model, fashion("train").choose(samples), fashion("t10k")[:HELD_OUT_IMAGES])


@functools.cache
def pretrained() -> dict[str, Tensor]:
    """The same weights for every seed."""
    with torch.random.fork_rng():
        torch.manual_seed(1000)
        model, train = ByteGpt(), dictionary().choose(PRETRAINING_STEPS * PRETRAINING_BATCH)
    optimizer = torch.optim.AdamW(model.parameters(), PRETRAINING_RATE, fused=True)
    for step in range(PRETRAINING_STEPS):
        optimizer.zero_grad()
        train[step * PRETRAINING_BATCH : (step + 1) * PRETRAINING_BATCH].loss(model).backward()
        optimizer.step()
    return model.state_dict()


def gpt(samples: int) -> Task:
    return text_task(ByteGpt(), dictionary(), samples)


def lora(samples: int) -> Task:
    model = ByteGpt().requires_grad_(False)
    model.load_state_dict(pretrained())
    for parent in list(model.modules()):
        for name, child in list(parent.named_children()):
            if isinstance(child, nn.Linear):
                setattr(parent, name, Adapted(child))
    return text_task(model, python_source(), samples)


def mlp(samples: int) -> Task:
    hidden = [nn.Linear(PIXELS * PIXELS, 96), nn.ReLU(), nn.Linear(96, 96), nn.ReLU()]
    return image_task(nn.Sequential(nn.Flatten(), *hidden, nn.Linear(96, CLASSES)), samples)


def cnn(samples: int) -> Task:
    layers: list[nn.Module] = []
    for inputs, outputs in ((1, 16), (16, 32), (32, 32)):  # The side shrinks from 28 to 14, 7 and 4.
        layers += [nn.Conv2d(inputs, outputs, 3, 2, 1, bias=False), nn.BatchNorm2d(outputs), nn.ReLU()]
    return image_task(nn.Sequential(*layers, nn.Flatten(), nn.Linear(32 * 4 * 4, CLASSES)), samples)


TASKS = {"gpt": gpt, "lora": lora, "mlp": mlp, "cnn": cnn}
