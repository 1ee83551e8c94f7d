# SPDX-License-Identifier: MIT
"""PyTorch as a peer. It also makes the weights and samples that all sides of an inference case get."""

import sys
import warnings
from collections.abc import Callable

import torch
import torch_train
from peer_job import Job
from torch import Tensor, nn
from torch_resnet import resnet


def _network(job: Job) -> nn.Module:
    torch_train.configure()
    if job.model.startswith("resnet"):
        return resnet(int(job.model.removeprefix("resnet")))
    network = torch_train.build_model(job.config["model"]["layers"], job.sample_shape())
    for layer in network.modules():
        if isinstance(layer, nn.ReLU):
            layer.inplace = True
    return network


def _compiled(function: Callable[[Tensor, Tensor], Tensor]) -> Callable[[Tensor, Tensor], Tensor]:
    from torch._inductor.cpu_vec_isa import pick_vec_isa

    if not pick_vec_isa():
        sys.exit("bench: torch.compile cannot build vector code here; its figures would be misleading")
    return torch.compile(function, fullgraph=True, dynamic=False)


def trainer(job: Job, peer: str) -> Callable[[], Tensor]:
    samples, labels = map(torch.from_numpy, job.training_data())
    network = _network(job)
    if samples.dim() == 4:
        samples = samples.to(memory_format=torch.channels_last)
        network.to(memory_format=torch.channels_last)
    optimizer = torch_train.build_optimizer(network, job.config["train"]["optimizer"])
    steps = job.steps(len(samples))

    def in_float32(x: Tensor, y: Tensor) -> Tensor:
        return nn.functional.cross_entropy(network(x), y)

    def in_bfloat16(x: Tensor, y: Tensor) -> Tensor:
        with torch.autocast("cpu", torch.bfloat16):
            return in_float32(x, y)

    loss_of: Callable[[Tensor, Tensor], Tensor] = in_bfloat16 if peer == "torch-bfloat16" else in_float32
    if peer == "torch-compile":
        loss_of = _compiled(loss_of)

    def gather(ids: Tensor) -> Tensor:
        """`index_select` is the fastest way, but only indexing keeps the layout of images."""
        return samples[ids] if samples.dim() == 4 else samples.index_select(0, ids)

    def step() -> Tensor:
        numbers, rate = next(steps)
        ids = torch.from_numpy(numbers)
        optimizer.param_groups[0]["lr"] = rate
        optimizer.zero_grad()
        loss = loss_of(gather(ids), labels.index_select(0, ids))
        loss.backward()
        optimizer.step()
        return loss.detach()

    return step


def _inference_network(job: Job) -> nn.Module:
    """Returns the same weights in every process. Batch norms get the statistics of a batch, as after training."""
    network = _network(job)
    for layer in network.modules():
        if isinstance(layer, nn.BatchNorm2d):
            layer.momentum = 1
            nn.init.uniform_(layer.weight, 0.9, 1.1)
            nn.init.uniform_(layer.bias, -0.1, 0.1)
    with torch.no_grad():
        network(torch.randn(2, *job.sample_shape()))
    return network.eval()


def export(job: Job) -> None:
    network = _inference_network(job)
    samples = torch.randn(job.batch_shape())
    tensors = [tensor for tensor in network.state_dict().values() if tensor.is_floating_point()]
    torch.cat([tensor.flatten() for tensor in (*tensors, samples)]).numpy().tofile(job.exported / "values.f32")
    # The newer exporter needs a further package, and the runtimes optimize the graph themselves.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        torch.onnx.export(network, (samples,), job.exported / "model.onnx", input_names=["x"], dynamo=False)


def aoti_caller(job: Job) -> Callable[[], Tensor]:
    import torch_infer

    samples = torch.from_numpy(job.inference_samples())
    call = torch_infer.compiled(_inference_network(job), samples)
    return lambda: call(samples)
