#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Frozen layers, class weights and `init --from` against PyTorch."""
import json
import sys
from collections import OrderedDict

import manual
import numpy as np
import torch
from gradwire import BIN, ROOT, Place, check, finish, main, one_line
from image_files import png
from torch import nn
from torch.nn import functional
from tuning import load, save

sys.path.append(str(ROOT / "tools/bench/nn"))
from torch_resnet import Block  # noqa: E402

SAMPLES, RATE = 8, 10
LABELS = torch.tensor([0, 0, 0, 0, 0, 1, 1, 2])
LAYERS = [
    {"conv": 3, "kernel": 3, "pad": 1, "name": "a.conv"},
    {"normalize": {"mean": [0.1, -0.2, 0.3], "deviation": [0.5, 2, 1.5]}},
    {"conv": 4, "kernel": 3, "pad": 1, "bias": False, "name": "b.conv"}, {"batch_norm": True, "name": "b.norm"},
    {"tanh": True, "name": "skip"},
    {"conv": 4, "kernel": 3, "pad": 1, "bias": False, "name": "c.conv"}, {"batch_norm": True, "name": "c.norm"},
    {"add": "skip"}, "tanh",
    {"dense": 40, "name": "d.dense"}, "tanh", {"layer_norm": True, "name": "d.norm"}]


class Net(nn.Module):
    def __init__(self, outputs):
        super().__init__()
        self.a = nn.Sequential(OrderedDict(conv=nn.Conv2d(2, 3, 3, 1, 1)))
        self.b = nn.Sequential(OrderedDict(conv=nn.Conv2d(3, 4, 3, 1, 1, bias=False), norm=nn.BatchNorm2d(4)))
        self.c = nn.Sequential(OrderedDict(conv=nn.Conv2d(4, 4, 3, 1, 1, bias=False), norm=nn.BatchNorm2d(4)))
        self.d = nn.Sequential(OrderedDict(dense=nn.Linear(100, 40), tanh=nn.Tanh(), norm=nn.LayerNorm(40)))
        self.fc = nn.Linear(40, outputs)

    def forward(self, x):
        mean, deviation = (torch.tensor(values).view(3, 1, 1) for values in LAYERS[1]["normalize"].values())
        skip = self.b((self.a(x) - mean) / deviation).tanh()
        return self.fc(self.d((self.c(skip) + skip).tanh().flatten(1)))


def randomize_norms(net):
    for module in net.modules():
        if isinstance(module, nn.BatchNorm2d):
            for tensor, low in ((module.weight, 0.3), (module.bias, -0.2), (module.running_mean, -0.2),
                                (module.running_var, 0.8)):
                nn.init.uniform_(tensor, low, low + 0.4)
    return net


def state_of(net):
    return {name: tensor.numpy().copy() for name, tensor in net.state_dict().items()}


def check_step(place, keys, loss, criterion, outputs=3):
    """One SGD step on two leaves. `criterion` sums the losses of a leaf."""
    net, x, labels = randomize_norms(Net(outputs)), torch.randn(SAMPLES, 2, 5, 5), LABELS % max(outputs, 2)
    start, out = state_of(net), f"run-{len(place.running)}"
    save(place.path / "start.safetensors", start)
    np.savez(place.path / "data.npz", x=x.numpy(), y=labels.numpy())
    place.config = {
        "model": {"input": [2, 5, 5], "layers": [*LAYERS, {"dense": outputs, "name": "fc"}], "loss": loss},
        "data": {"train": {"images": "data.npz", "labels": "data.npz"}},
        "train": {"batch": SAMPLES, "init": "start.safetensors", "optimizer": {"name": "sgd", "lr": RATE}, **keys}}
    place.write()
    place.train(out, "--standalone", 0)
    for name in keys.get("freeze", []):
        net.get_submodule(name).requires_grad_(False).eval()
    expected = criterion(net.double()(x.double()), labels) / SAMPLES
    expected.backward()
    check(np.isclose(place.steps(out)[0]["loss"], expected.item(), rtol=1e-5), f"{keys}: not the loss {expected}")
    parameters = dict(net.named_parameters())
    for name, tensor in load(place.path / out / "model.safetensors").items():
        if name not in parameters:
            check(np.allclose(tensor, net.state_dict()[name].numpy(), atol=1e-6), f"{keys}: {name}")
        elif parameters[name].grad is None:
            check(np.array_equal(tensor, start[name]), f"{keys}: {name} has changed")
        else:
            error = np.abs((start[name] - tensor) / RATE - parameters[name].grad.numpy()).max()
            check(error < 1e-5, f"{keys}: the gradient of {name} is off by {error}")


def gradients():
    def weighted(weights, smoothing=0.0):
        weight = torch.tensor(weights, dtype=torch.double)
        return lambda z, y: functional.cross_entropy(z, y, weight, reduction="sum", label_smoothing=smoothing)

    def binary(z, y):
        return functional.binary_cross_entropy_with_logits(z[:, 0], y.double(), pos_weight=torch.tensor(4.0),
                                                           reduction="sum")

    def squared(z, y):
        return (((z - functional.one_hot(y)) ** 2).mean(1) * torch.tensor([1, 2, 0])[y]).sum()

    with Place(train=1, test=1) as place:
        for freeze in (["a", "b", "c", "d"], ["a", "b"], ["b", "c", "d", "fc"], ["b.norm", "c.conv"], ["a", "c"],
                       ["a", "b.conv", "c.norm", "d.norm"]):
            check_step(place, {"freeze": freeze}, "cross_entropy", weighted([1, 1, 1]))
        check_step(place, {"class_weights": "balanced"}, "cross_entropy", weighted([8 / 15, 8 / 6, 8 / 3]))
        check_step(place, {"class_weights": [0.5, 0, 3], "freeze": ["a"]}, {"cross_entropy": 0.2},
                   weighted([0.5, 0, 3], 0.2))
        check_step(place, {"class_weights": {"1": 4}}, "bce", binary, outputs=1)
        check_step(place, {"class_weights": [1, 2, 0]}, "mse", squared)


def narrow_resnet(counts, groups=None):
    """torchvision's layout with few channels. With `groups`, its blocks are bottlenecks."""
    layers = OrderedDict(conv1=nn.Conv2d(3, 4, 7, 2, 3, bias=False), bn1=nn.BatchNorm2d(4), relu=nn.ReLU(),
                         maxpool=nn.MaxPool2d(3, 2, 1))
    channels = 4
    for stage, count in enumerate(counts):
        width, blocks = 4 + 2 * stage, []
        for stride in [2 if stage else 1] + [1] * (count - 1):
            blocks.append(Block(channels, [(width, 1, 1), (width, 3, stride), (2 * width, 1, 1)] if groups else
                                [(width, 3, stride), (width, 3, 1)], stride))
            if groups:
                blocks[-1].conv2 = nn.Conv2d(width, width, 3, stride, 1, groups=groups, bias=False)
            channels = blocks[-1].outputs
        layers[f"layer{stage + 1}"] = nn.Sequential(*blocks)
    layers.update(avgpool=nn.AdaptiveAvgPool2d(1), flatten=nn.Flatten(), fc=nn.Linear(channels, 1000))
    return randomize_norms(nn.Sequential(layers)).eval()


def init_from():
    pixels = np.random.default_rng(1).integers(0, 128, (4, 224, 224, 3), "u1")
    pixels[2:, :, :, 0] += 127
    mean, deviation = np.array([0.485, 0.456, 0.406]), np.array([0.229, 0.224, 0.225])
    x = torch.tensor((pixels / 255 - mean) / deviation).permute(0, 3, 1, 2).float()
    with Place(train=1, test=1) as place:
        for idx, image in enumerate(pixels):
            folder = place.path / "photos" / ("grey", "red")[idx // 2]
            folder.mkdir(parents=True, exist_ok=True)
            (folder / f"{idx}.png").write_bytes(png(image))
        (place.path / "run.json").unlink()
        for depth, counts, groups, head in ((34, (3, 4, 6, 3), None, True), (152, (3, 8, 36, 3), 2, False)):
            net = narrow_resnet(counts, groups)
            state = {name: tensor for name, tensor in state_of(net).items() if head or not name.startswith("fc.")}
            save(place.path / "net.safetensors", state)
            out, _ = finish(place.coordinator("init", "photos", "--from", "net.safetensors",
                                              "--set", "data.validation=0.5"))
            check(f"ResNet-{depth};" in out, out)
            place.train(f"r{depth}", "--standalone", 0, "--set", "train.epochs=1")
            finish(place.coordinator("eval", f"r{depth}", "run.json", "--samples", "photos", "--predictions", "y.npy"))
            trained = load(place.path / f"r{depth}/model.safetensors")
            with torch.no_grad():
                expected = net[:-1](x).numpy() @ trained["fc.weight"].T + trained["fc.bias"]
            check(np.allclose(np.load(place.path / "y.npy"), expected, atol=1e-5), f"ResNet-{depth}: not {expected}")
            plan = json.loads(finish(place.coordinator("plan", "run.json", "--json"))[0])
            check(plan["parameters"] == trained["fc.weight"].size + 2, f"{plan['parameters']} are trained")
        for change, part in (({"layer1.0.se.fc1.weight": np.ones((2, 8, 1, 1), "f4")}, "a plain ResNet-152"),
                             ({"conv1.weight": np.ones((4, 3, 3, 3), "f4")}, "no tensor conv1.weight of shape"),
                             ({"layer3.0.conv3.weight": np.ones(1, "f4")}, "no tensor layer3.0.conv3.weight"),
                             ({"layer2.0.conv2.weight": np.ones((6, 7, 3, 3), "f4")}, "do not form a ResNet")):
            save(place.path / "net.safetensors", state | change)
            one_line(finish(place.coordinator("init", "photos", "--from", "net.safetensors"), 2)[1], part)
        (place.path / "table.csv").write_text("a,y\n1,yes\n2,no\n")
        one_line(finish(place.coordinator("init", "table.csv", "--label", "y", "--from", "net.safetensors"), 2)[1],
                 "--from needs image files")


def guide():
    with Place(train=1, test=1) as place:
        (place.path / "run.json").unlink()
        save(place.path / "model.safetensors", state_of(narrow_resnet((2, 2, 2, 2), None)))
        for folder, count in (("photos/red", 5), ("photos/blue", 5), ("new-photos/red", 1)):
            (place.path / folder).mkdir(parents=True)
            for idx in range(count):
                colour = (0, 0, 255) if folder.endswith("blue") else (255, 0, 0)
                (place.path / folder / f"{idx}.png").write_bytes(png(np.full((32, 32 + idx, 3), colour, "u1")))
        commands = [manual.from_source(words, BIN)
                    for words in manual.commands("data#start-from-a-pretrained-resnet")]
        *_, predictions = [finish(place.start(*words))[0] for words in commands]
        check(predictions.startswith("prediction,") and "red/0.png" in predictions, predictions)


if __name__ == "__main__":
    torch.set_num_threads(1)
    torch.manual_seed(1)
    main({function.__name__: function for function in (gradients, init_from, guide)})
