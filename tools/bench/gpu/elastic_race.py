# SPDX-License-Identifier: MIT
"""`Elastic` without peers against a plain loop, on GPT-2's smallest shape under autocast."""

import sys
from collections.abc import Iterator
from typing import NamedTuple

import torch
from gradwire.torch import Elastic
from racing import Race
from torch import Tensor, nn

_BATCH, _MICRO_BATCH, _HEAD_WIDTH, _CLIP = 8, 4, 64, 1.0
_LOSS_TOLERANCE = 0.01  # This is a share of the plain loop's loss.


class _Size(NamedTuple):
    width: int
    layers: int
    vocabulary: int
    context: int
    warmup_steps: int
    timed_steps: int


_FULL, _TRIAL = _Size(768, 12, 50304, 1024, 6, 16), _Size(64, 1, 128, 8, 2, 2)


class _Gpt(nn.Module):
    def __init__(self, size: _Size) -> None:
        super().__init__()
        self.tokens = nn.Parameter(0.02 * torch.randn(size.vocabulary, size.width))
        self.positions = nn.Parameter(0.02 * torch.randn(size.context, size.width))
        shape = size.width, size.width // _HEAD_WIDTH, 4 * size.width
        self.blocks = nn.ModuleList(
            nn.TransformerEncoderLayer(*shape, dropout=0, activation="gelu", batch_first=True, norm_first=True)
            for _ in range(size.layers)
        )
        self.norm = nn.LayerNorm(size.width)
        self._mask = nn.Transformer.generate_square_subsequent_mask(size.context, self.tokens.device)

    def forward(self, windows: Tensor) -> Tensor:
        windows = windows.to(self.tokens.device, non_blocking=True)
        with torch.autocast(windows.device.type, torch.bfloat16):
            x = nn.functional.embedding(windows[:, :-1], self.tokens) + self.positions
            for block in self.blocks:
                x = block(x, self._mask, is_causal=True)
            logits = nn.functional.linear(self.norm(x), self.tokens)
            return nn.functional.cross_entropy(logits.flatten(0, 1), windows[:, 1:].flatten())


def _plain_steps(model: nn.Module, optimizer: torch.optim.Optimizer, windows: Tensor) -> Iterator[None]:
    for batch in windows.split(_BATCH):
        for part in batch.split(_MICRO_BATCH):
            (model(part) * (_MICRO_BATCH / _BATCH)).backward()
        nn.utils.clip_grad_norm_(model.parameters(), _CLIP)
        optimizer.step()
        optimizer.zero_grad()
        yield


def _elastic_steps(model: nn.Module, optimizer: torch.optim.Optimizer, windows: Tensor) -> Iterator[None]:
    with Elastic(model, optimizer, clip=_CLIP, checkpoint=False, progress=False) as run:
        for part in run.batches(windows, batch=_BATCH, micro_batch=_MICRO_BATCH, shuffle=False):
            loss = model(part)
            loss.backward()
            if run.step(loss):
                yield


def _measure(race: Race, is_elastic: bool) -> tuple[float, float]:
    """Returns the seconds of a step, and the loss of the first samples after training."""
    size = _TRIAL if race.is_trial else _FULL
    last_step = size.warmup_steps + size.timed_steps
    torch.manual_seed(1)
    windows = torch.randint(size.vocabulary, (last_step * _BATCH, size.context + 1))
    with torch.device(race.torch_device):
        model = _Gpt(size)
    optimizer = torch.optim.AdamW(model.parameters(), 3e-4, fused=True)
    steps = (_elastic_steps if is_elastic else _plain_steps)(model, optimizer, windows)
    start, end = (race.now() for step, _ in enumerate(steps, 1) if step in (size.warmup_steps, last_step))
    with torch.no_grad():
        return (end - start) / size.timed_steps, float(model(windows[:_MICRO_BATCH]))


def race(race: Race) -> None:
    (own_s, own_loss), (peer_s, peer_loss) = (_measure(race, is_elastic) for is_elastic in (True, False))
    note = f"loss {own_loss:.4f}, and the peer's {peer_loss:.4f}"
    if not abs(own_loss - peer_loss) <= _LOSS_TOLERANCE * peer_loss:
        sys.exit(note)
    race.report(own_s, "A plain loop", peer_s, 0.97, note)
