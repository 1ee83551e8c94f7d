#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Random small networks against PyTorch: loss, gradients, running statistics and outputs.

pytorch_nets.py PROGRAM [FIRST [COUNT]]   PROGRAM: the one built from random_nets.c
"""
import json
import math
import subprocess
import sys

import numpy as np
import torch
import torch.nn.functional as F

# Floats of the library against doubles of PyTorch, relative to the largest.
TOLERANCE = 3e-5
OPTIONS = {"name", "from", "stride", "pad", "kernel", "groups", "bias"}


class Net:
    """A `model` section as PyTorch computes it; tensors are taken from one vector, in order."""

    def __init__(self, model, weights):
        self.layers, self.input, self.weights, self.used = model["layers"], model["input"], weights, 0
        (self.loss_kind, self.loss_value), = model["loss"].items()
        self.moves = {}  # place of a running statistic: (running - seen)

    def take(self, *shape):
        begin, self.used = self.used, self.used + math.prod(shape)
        return self.weights[begin:self.used].reshape(shape)

    def weight_and_bias(self, layer, units, *shape):
        weight = self.take(units, *shape)
        return weight, self.take(units) if layer.get("bias", True) else None

    def window(self, layer, kernel, x, filler):
        """What PyTorch has no option for: padding of more than half the kernel."""
        down, right = layer.get("pad", (0, 0))
        stride = [s or k for s, k in zip(layer.get("stride", (0, 0)), kernel)]
        return F.pad(x, (right, right, down, down), value=filler), stride

    def batch_norm(self, x, training):
        weight, bias = self.take(x.shape[1]), self.take(x.shape[1])
        place = self.used
        mean, variance = self.take(x.shape[1]).detach(), self.take(x.shape[1]).detach()
        if training and x.numel() == x.shape[1]:  # PyTorch refuses a single value
            self.moves[place] = mean - x.detach().flatten()
            return 0 * x * weight.view(1, -1, 1, 1) + bias.view(1, -1, 1, 1)
        seen = mean.clone(), variance.clone()
        y = F.batch_norm(x, *seen, weight, bias, training, momentum=1.0, eps=1e-5)
        if training:
            self.moves[place] = torch.cat((mean - seen[0], variance - seen[1]))
        return y

    def layer(self, kind, layer, x, outputs, training):
        value = layer.get(kind)
        number = 0.0 if value is True else value
        if kind == "dense":
            weight, bias = self.weight_and_bias(layer, value, x[0].numel())
            return F.linear(x.flatten(1), weight, bias)[..., None, None]
        if kind == "conv":
            groups = layer.get("groups", 1)
            weight, bias = self.weight_and_bias(layer, value, x.shape[1] // groups,
                                                *layer["kernel"])
            stride = [s or 1 for s in layer.get("stride", (0, 0))]
            return F.conv2d(x, weight, bias, stride, layer.get("pad", 0), 1, groups)
        if kind == "max_pool":
            x, stride = self.window(layer, value, x, -math.inf)
            return F.max_pool2d(x, value, stride)
        if kind == "avg_pool":
            x, stride = self.window(layer, value, x, 0.0)
            return F.avg_pool2d(x, value, stride)
        if kind == "batch_norm":
            return self.batch_norm(x, training)
        if kind == "layer_norm":
            shape = x.shape[1:]
            return F.layer_norm(x, shape, self.take(*shape), self.take(*shape), 1e-5)
        return {
            "global_pool": lambda: F.adaptive_avg_pool2d(x, 1),
            "flatten": lambda: x.flatten(1)[..., None, None],
            "relu": lambda: F.relu(x),
            "leaky_relu": lambda: F.leaky_relu(x, number or 0.01),
            "sigmoid": lambda: torch.sigmoid(x) * (number or 1.0),
            "tanh": lambda: torch.tanh(x) * (number or 1.0),
            "gelu": lambda: F.gelu(x, approximate="tanh"),
            "silu": lambda: F.silu(x),
            "softmax": lambda: F.softmax(x.flatten(1), 1).view_as(x),
            "dropout": lambda: x,
            "add": lambda: x + outputs[value],
            "concat": lambda: torch.cat((x, outputs[value]), 1),
        }[kind]()

    def run(self, x, training):
        """The outputs, and what the loss sees: logits, where a softmax is last."""
        outputs, self.used, logits = {}, 0, None
        for layer in self.layers:
            kind, = set(layer) - OPTIONS
            logits = x = outputs.get(layer.get("from"), x)
            x = outputs[layer["name"]] = self.layer(kind, layer, x, outputs, training)
        assert self.used == len(self.weights), "another number of parameters"
        if (kind, self.loss_kind, layer[kind]) not in (("softmax", "cross_entropy", 1), ("sigmoid", "bce", 1)):
            logits = x
        return x.flatten(1), logits.flatten(1)

    def loss(self, logits, labels, target):
        if self.loss_kind == "cross_entropy":
            return F.cross_entropy(logits, labels, reduction="sum",
                                   label_smoothing=self.loss_value)
        each = {
            "mse": lambda: F.mse_loss(logits, target, reduction="none"),
            "bce": lambda: F.binary_cross_entropy_with_logits(logits, target, reduction="none"),
            "huber": lambda: F.huber_loss(logits, target, reduction="none",
                                          delta=self.loss_value or 1.0),
        }[self.loss_kind]()
        return each.mean(1).sum()


def compare(what, ours, theirs, head):
    ours, theirs = np.asarray(ours, float), np.asarray(theirs, float)
    error = np.abs(ours - theirs).max() / (1.0 + np.abs(theirs).max())
    if not error <= TOLERANCE:
        sys.exit(f"pytorch_nets: {what} is {error:.2g} away from PyTorch's:\n{json.dumps(head)}")


def read(stream, kind, count):
    return np.frombuffer(stream.read(np.dtype(kind).itemsize * count), kind)


def check(head, stream):
    count, model = head["count"], head["model"]
    weights = read(stream, "<f4", head["parameters"])
    x = read(stream, "<f4", math.prod(model["input"]) * count)
    gradient = read(stream, "<f4", head["parameters"])
    outputs = read(stream, "<f4", head["outputs"] * count).reshape(-1, count)
    targets = read(stream, "<f4", head["outputs"] * count).reshape(-1, count).T.astype("f8")
    labels = torch.tensor(read(stream, "<u4", count).astype("i8"))
    targets = torch.tensor(targets) if head["real"] else F.one_hot(labels, head["outputs"]).double()
    trained, evaluated = read(stream, "<f8", 2)

    vector = torch.tensor(weights.astype("f8"), requires_grad=True)
    samples = torch.tensor(x.astype("f8").reshape(-1, count).T.reshape(count, *model["input"]))
    net = Net(model, vector)
    loss = net.loss(net.run(samples, True)[1], labels, targets)
    loss.backward()
    theirs = vector.grad.numpy().copy()
    for place, move in net.moves.items():
        theirs[place:place + len(move)] = count * move.numpy()
    compare("the loss", trained, loss.item(), head)
    compare("the gradient", gradient, theirs, head)
    with torch.no_grad():
        y, logits = net.run(samples, False)
        compare("the evaluated loss", evaluated, net.loss(logits, labels, targets).item(), head)
    compare("the output", outputs, y.numpy().T, head)


def main():
    program, first, wanted = (sys.argv[1:] + ["1", "250"][len(sys.argv) - 2:])[:3]
    torch.set_num_threads(1)
    kinds, done, real, fast = set(), 0, 0, 0
    with subprocess.Popen([program, first, wanted], stdout=subprocess.PIPE) as process:
        for line in iter(process.stdout.readline, b""):
            head = json.loads(line)
            check(head, process.stdout)
            kinds |= {kind for layer in head["model"]["layers"] for kind in set(layer) - OPTIONS}
            done += 1
            real += head["real"]
            fast += head["model"].get("math") == "fast"
    assert process.returncode == 0 and done == int(wanted), (process.returncode, done)
    print(f"{done} networks as PyTorch computes them, of {len(kinds)} kinds of layers; {real} learn targets, "
          f"{fast} use fast math")


if __name__ == "__main__":
    main()
