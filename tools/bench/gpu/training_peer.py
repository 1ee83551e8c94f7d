# SPDX-License-Identifier: MIT
"""PyTorch's training step as one CUDA graph. `training_peer.py CONFIG DEVICE OUT` trains a whole configuration."""

import json
import sys
from collections.abc import Callable
from pathlib import Path

import torch
import torch_train
from peer_job import Job
from torch import Tensor, nn
from torch_resnet import resnet

PRECISIONS = ("float32", "TF32", "bfloat16")
_WARMUP_STEPS = 3  # cuDNN chooses its algorithms in them, and the optimizer allocates its state.


def _captured(step: Callable[[], None]) -> Callable[[], None]:
    stream, graph = torch.cuda.Stream(), torch.cuda.CUDAGraph()
    stream.wait_stream(torch.cuda.current_stream())
    with torch.cuda.stream(stream):
        for _ in range(_WARMUP_STEPS):
            step()
    with torch.cuda.graph(graph, stream=stream):
        step()
    return graph.replay


class Trainer:
    """`step` trains on `samples` and `labels`, which are already on the device."""

    def __init__(self, job: Job, device: str, precision: str, compiles: bool = False) -> None:
        is_strict = precision == "float32"
        torch.backends.cuda.matmul.allow_tf32 = torch.backends.cudnn.allow_tf32 = not is_strict
        torch.backends.cudnn.benchmark = True
        torch.manual_seed(1)
        self.samples = torch.randn(job.batch_shape(), device=device)
        self.labels = torch.arange(len(self.samples), device=device) % 10
        # Tensor cores are faster with the channels last, and cuDNN's float32 kernels with the channels first.
        layout = torch.channels_last if self.samples.dim() == 4 and not is_strict else torch.contiguous_format
        self.samples = self.samples.contiguous(memory_format=layout)
        layers = job.config["model"]["layers"]
        self.network = resnet(18) if job.model == "resnet18" else torch_train.build_model(layers, job.sample_shape())
        self.network.to(device).to(memory_format=layout)
        optimizer = torch_train.build_optimizer(self.network, job.config["train"]["optimizer"])
        optimizer.param_groups[0]["capturable"] = device == "cuda"

        def loss_of(samples: Tensor, labels: Tensor) -> Tensor:
            with torch.autocast(device, torch.bfloat16, enabled=precision == "bfloat16", cache_enabled=False):
                return nn.functional.cross_entropy(self.network(samples), labels)

        forward = torch.compile(loss_of, fullgraph=True, dynamic=False) if compiles else loss_of

        def step() -> None:
            optimizer.zero_grad()
            forward(self.samples, self.labels).backward()
            optimizer.step()

        self._step = step  # A graph does not keep the optimizer's tensors alive.
        self.step = _captured(step) if device == "cuda" else step
        self.step()


def main(config: str, device: str, out: str) -> None:
    job = Job("mlp", json.loads(Path(config).read_text()), Path())
    samples, labels = (torch.from_numpy(array).to(device) for array in job.training_data())
    trainer = Trainer(job, device, "float32")
    for _ in range(job.config["train"]["epochs"]):
        for ids in torch.randperm(len(samples), device=device).view(-1, len(trainer.samples)):
            torch.index_select(samples, 0, ids, out=trainer.samples)
            torch.index_select(labels, 0, ids, out=trainer.labels)
            trainer.step()
    torch.save(trainer.network.state_dict(), out)


if __name__ == "__main__":
    main(*sys.argv[1:])
