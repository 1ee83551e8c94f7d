#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The ResNet examples on small images: outputs and gradients against PyTorch, and two nodes against one."""
import copy
import json
import os
import sys
from unittest import mock

from gradwire import ROOT, Place, check, finish, main, workers

if "GRADWIRE_PYTHON" not in os.environ:
    sys.exit(77)
# Comparing the executables would not do, because a virtual environment's Python is a link to the system's.
if "GRADWIRE_TEST_RESTARTED" not in os.environ:
    os.environ["GRADWIRE_TEST_RESTARTED"] = "1"
    os.execv(os.environ["GRADWIRE_PYTHON"], [os.environ["GRADWIRE_PYTHON"], "-B", *sys.argv])
# PyTorch would look for the installed backend in this folder's gradwire.py.
os.environ["TORCH_DEVICE_BACKEND_AUTOLOAD"] = "0"
sys.path.append(str(ROOT / "tools/bench/nn"))
import numpy as np  # noqa: E402
import torch  # noqa: E402
from torch_resnet import resnet  # noqa: E402

SAMPLES, SIDE, RATE = 6, 40, 100


def save(path, state):
    head, at = {}, 0
    for name, tensor in state.items():
        head[name] = {"dtype": "F32" if tensor.is_floating_point() else "I64", "shape": list(tensor.shape),
                      "data_offsets": [at, at := at + tensor.nbytes]}
    text = json.dumps(head).encode()
    with path.open("wb") as file:
        file.writelines([len(text).to_bytes(8, "little"), text, *(t.numpy().tobytes() for t in state.values())])


def load(path):
    with path.open("rb") as file:
        head, data = json.loads(file.read(int.from_bytes(file.read(8), "little"))), memoryview(file.read())
    return {name: np.frombuffer(data[slice(*entry["data_offsets"])], np.float32).reshape(entry["shape"])
            for name, entry in head.items() if name != "__metadata__"}


def compare(what, ours, theirs, tolerance):
    error = np.linalg.norm(ours - theirs.detach().numpy()) / theirs.norm().item()
    check(error < tolerance, f"{what}: relative error {error}")
    return error


@torch.no_grad()
def avoid_kinks(net, x):
    """Shifts the norms' biases until no ReLU input is near 0.  Rounding could flip one there, which
    changes all earlier gradients by about 1%."""
    probe, biases = copy.deepcopy(net).double(), []

    def relu(y):
        while (near := y.abs().amin((0, 2, 3)) < 2e-4).any():
            y[:, near] += 2 ** -10
            biases[-1][near] += 2 ** -10
        return y.relu()

    for name, module in probe.named_modules():
        if "bn" in name:
            module.register_forward_hook(lambda *_, name=name: biases.append(net.get_submodule(name).bias))
    probe.relu.forward = relu
    with mock.patch.object(torch.Tensor, "relu_", relu):
        probe(x.double())


def run(depth):
    # The inputs come from integers and the reference is in double, so every CPU sees the same errors.
    def uniform(*shape):
        return torch.randint(-2 ** 15, 2 ** 15, shape) / 2 ** 15

    torch.set_num_threads(1)
    net = resnet(depth)
    torch.manual_seed(1)
    for name, tensor in net.state_dict().items():
        if tensor.dim() > 1:
            tensor.copy_(uniform(*tensor.shape) * (4 / tensor[0].numel()) ** 0.5)
        elif tensor.dim() == 1:
            centre = 0.25 if name.endswith("bn3.weight") else name.endswith(("weight", "var"))
            tensor.copy_(uniform(*tensor.shape) / 8 + centre)
    x, y = uniform(SAMPLES, 3, SIDE, SIDE), torch.arange(SAMPLES)
    avoid_kinks(net, x)
    lines = (ROOT / f"examples/resnet{depth}.json").read_text().splitlines()
    model = json.loads("".join(line.partition("//")[0] for line in lines))["model"]
    with Place(train=1, test=1, epochs=1, batch=SAMPLES, leaf=SAMPLES, init="start.safetensors",
               optimizer={"name": "sgd", "lr": RATE}) as place:
        save(place.path / "start.safetensors", net.state_dict())
        np.save(place.path / "x.npy", x.numpy())
        np.save(place.path / "y.npy", y.numpy())
        place.config |= {"model": model | {"input": [3, SIDE, SIDE]},
                         "data": {"train": {"images": "x.npy", "labels": "y.npy"}, "normalize": {"scale": 1}}}
        place.write()
        finish(place.coordinator("eval", "start.safetensors", "run.json", "--samples", "x.npy",
                                 "--predictions", "out.npy"))
        outputs = compare("outputs", np.load(place.path / "out.npy"), net.double().eval()(x.double()), 1e-5)

        place.train("step", "--standalone", 0)
        after = load(place.path / "step/model.safetensors")
        torch.nn.functional.cross_entropy(net.train()(x.double()), y).backward()
        gradients = max(compare(name, (tensor.detach().numpy() - after[name]) / RATE, tensor.grad, 1e-3)
                        for name, tensor in net.named_parameters())
        for name, tensor in net.named_buffers():
            if "running" in name:
                compare(name, after[name], tensor, 1e-4)
        print(f"relative error of outputs {outputs:.1e}, of gradients {gradients:.1e}")

        place.config["train"] |= {"epochs": 3, "leaf": SAMPLES // 2, "optimizer": {"name": "sgd", "lr": 0.001}}
        place.write()
        place.train("two", "--standalone", 2, "--set", "cluster.use_all_nodes=true")
        check(len(workers(place, "two")) == 2, "a node had no work")
        if depth == 18:
            place.train("one", "--standalone", 0, "--threads", 3)
            check(place.hash("one") == place.hash("two"), "two nodes give different weights")
        losses = [step["loss"] for step in place.steps("two") if "samples" in step]
        check(losses[-1] < losses[0], f"losses {losses}")


if __name__ == "__main__":
    main({"resnet18": lambda: run(18), "resnet50": lambda: run(50)})
