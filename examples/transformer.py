# SPDX-License-Identifier: MIT
"""Train a small byte-level transformer with PyTorch over Gradwire, here through 5% packet loss:

  GRADWIRE_IMPAIR=loss=5% torchrun --nproc-per-node 2 examples/transformer.py README.md

The final hash is the same with and without loss.
"""
import argparse
import hashlib
from pathlib import Path

import torch
from gradwire.torch import DiLoCo
from torch import distributed as dist
from torch import nn

CONTEXT, WIDTH, HEADS, LAYERS, BATCH = 32, 64, 4, 2, 16


class Transformer(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.tokens = nn.Embedding(256, WIDTH)
        self.positions = nn.Embedding(CONTEXT, WIDTH)
        self.blocks = nn.ModuleList(
            nn.TransformerEncoderLayer(WIDTH, HEADS, 4 * WIDTH, dropout=0, batch_first=True, norm_first=True)
            for _ in range(LAYERS))
        self.head = nn.Sequential(nn.LayerNorm(WIDTH), nn.Linear(WIDTH, 256))

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        x = self.tokens(tokens) + self.positions.weight  # (batch, context, width)
        mask = nn.Transformer.generate_square_subsequent_mask(CONTEXT)
        for block in self.blocks:
            x = block(x, mask, is_causal=True)
        return self.head(x)


def train(text: bytes, steps: int, sync_every: int) -> float:
    """Returns this rank's last loss."""
    rank = dist.get_rank()
    torch.manual_seed(rank)  # for the batches: DDP and DiLoCo both start from the weights of rank 0
    windows = torch.frombuffer(bytearray(text), dtype=torch.uint8).unfold(0, CONTEXT + 1, 1)
    model: nn.Module = Transformer()
    optimizer: torch.optim.Optimizer | DiLoCo = torch.optim.AdamW(model.parameters(), lr=3e-3)
    if sync_every:
        optimizer = DiLoCo(optimizer, sync_every=sync_every, codec="int8")
    else:
        model = nn.parallel.DistributedDataParallel(model)

    for step in range(1, steps + 1):
        batch = windows[torch.randint(len(windows), (BATCH,))].long()
        loss = nn.functional.cross_entropy(model(batch[:, :-1]).flatten(0, 1), batch[:, 1:].flatten())
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        if rank == 0 and (step % 50 == 0 or step in (1, steps)):
            print(f"step {step}  loss {loss.item():.3f}\n", end="", flush=True)
    if isinstance(optimizer, DiLoCo):
        optimizer.sync()

    weights = nn.utils.parameters_to_vector(model.parameters()).detach().numpy()
    print(f"rank {rank}  weights {hashlib.sha256(weights).hexdigest()[:16]}\n", end="", flush=True)
    return loss.item()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("text", type=Path, help="any text file")
    parser.add_argument("--steps", type=int, default=300)
    parser.add_argument("--diloco", type=int, default=0, metavar="STEPS", help="use DiLoCo and sync this often")
    options = parser.parse_args()
    if not options.text.is_file() or options.text.stat().st_size <= CONTEXT:
        parser.error(f"{options.text}: expected a file of more than {CONTEXT} bytes")
    if options.steps < 1:
        parser.error("--steps must be at least 1")
    dist.init_process_group("gradwire")
    train(options.text.read_bytes(), options.steps, options.diloco)
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
