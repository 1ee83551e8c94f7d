# SPDX-License-Identifier: MIT
"""The DDP script of all_reduce.py: a transformer of 25 MiB that predicts the next byte of this project's protocol."""

import hashlib
from pathlib import Path

import torch
import torch.distributed as dist
from torch import nn
from torch.distributed.algorithms.ddp_comm_hooks import default_hooks

TEXT = Path(__file__).resolve().parents[3] / "docs/protocol.md"
VOCABULARY, WIDTH, HEADS, LAYERS, TOKENS = 256, 512, 8, 2, 128


class Transformer(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.embedding = nn.Embedding(VOCABULARY, WIDTH)
        self.layers = nn.ModuleList(
            nn.TransformerEncoderLayer(WIDTH, HEADS, 4 * WIDTH, dropout=0, activation="gelu", norm_first=True)
            for _ in range(LAYERS)
        )
        self.head = nn.Linear(WIDTH, VOCABULARY)
        self.mask = nn.Transformer.generate_square_subsequent_mask(TOKENS)

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        """Returns the loss."""
        hidden = self.embedding(tokens[:-1])
        for layer in self.layers:
            hidden = layer(hidden, self.mask, is_causal=True)
        return nn.functional.cross_entropy(self.head(hidden), tokens[1:])


def bfloat16_hook(group: dist.ProcessGroup, bucket: dist.GradBucket) -> torch.futures.Future[torch.Tensor]:
    """DDP accepts this hook under its own name only with a GPU backend."""
    return default_hooks.bf16_compress_hook(group, bucket)


class Training:
    def __init__(self, uses_autocast: bool, uses_hook: bool) -> None:
        torch.set_num_threads(1)
        torch.manual_seed(0)
        self.model = nn.parallel.DistributedDataParallel(Transformer())
        if uses_hook:
            self.model.register_comm_hook(dist.group.WORLD, bfloat16_hook)
        self.optimizer = torch.optim.SGD(self.model.parameters(), lr=0.01)
        self.uses_autocast = uses_autocast
        samples = torch.tensor(list(TEXT.read_bytes())).split(TOKENS + 1)
        self.samples = iter(samples[dist.get_rank() :: dist.get_world_size()])

    def step(self) -> None:
        self.optimizer.zero_grad()
        with torch.autocast("cpu", torch.bfloat16, enabled=self.uses_autocast):
            loss = self.model(next(self.samples))
        loss.backward()
        self.optimizer.step()

    def weights_hash(self) -> str:
        weights = nn.utils.parameters_to_vector(self.model.parameters())
        return hashlib.sha256(weights.detach().numpy().tobytes()).hexdigest()[:8]
