# SPDX-License-Identifier: MIT
"""The layers of a model as ONNX operators. Images have the shape (samples, channels, height, width), vectors
(samples, values)."""
import math
from collections.abc import Callable
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from .._coordinator import Json
from ..errors import InputError
from .graph import Graph

_EPSILON = 1e-5  # of both norms


@dataclass(frozen=True)
class _Value:
    name: str
    shape: list[int]  # channels, height, width
    is_flat: bool


@dataclass(frozen=True)
class _Layer:
    graph: Graph
    settings: Json
    inputs: list[_Value]
    tensors: dict[str, NDArray[np.float32]]  # by name, such as "3.weight"

    def flat(self, index: int = 0) -> str:
        value = self.inputs[index]
        return value.name if value.is_flat else self.graph.add("Flatten", value.name)

    def image(self, index: int = 0) -> str:
        value = self.inputs[index]
        return self.graph.reshape(value.name, value.shape) if value.is_flat else value.name

    def weights(self, is_flat: bool = False) -> list[str]:
        """In the order weight, bias, running mean, running variance, which is also that of ONNX's operators."""
        return [self.graph.constant(tensor.ravel() if is_flat else tensor, name=name)
                for name, tensor in self.tensors.items()]

    def window(self) -> Json:
        return {"kernel_shape": self.settings["kernel"], "strides": self.settings["stride"],
                "pads": 2 * self.settings["pad"]}


def _scaled(layer: _Layer, value: str) -> str:
    return value if layer.settings["value"] == 1 else layer.graph.add("Mul", value, layer.settings["value"])


def _gelu(layer: _Layer, x: str) -> str:
    add = layer.graph.add
    inner = add("Mul", add("Add", x, add("Mul", add("Pow", x, 3), 0.044715)), math.sqrt(2 / math.pi))
    return add("Mul", add("Mul", x, 0.5), add("Add", add("Tanh", inner), 1))


def _normalize(layer: _Layer, x: str) -> str:
    mean, deviation = (np.reshape(layer.settings[key], (-1, 1, 1)) for key in ("mean", "deviation"))
    return layer.graph.add("Div", layer.graph.add("Sub", x, mean), deviation)


def _join(layer: _Layer, x: str) -> str:
    other = layer.flat(1) if layer.inputs[0].is_flat else layer.image(1)
    if layer.settings["kind"] == "add":
        return layer.graph.add("Add", x, other)
    return layer.graph.add("Concat", x, other, axis=1)  # channels come first, so this also joins flattened images


_Convert = Callable[[_Layer, str], str]
_ON_VECTORS: dict[str, _Convert] = {
    "dense": lambda layer, x: layer.graph.add("Gemm", x, *layer.weights(), transB=1),
    "flatten": lambda layer, x: x,
    "softmax": lambda layer, x: layer.graph.add("Softmax", x, axis=1),
    "layer_norm": lambda layer, x: layer.graph.add("LayerNormalization", x, *layer.weights(True), epsilon=_EPSILON),
}
_ON_IMAGES: dict[str, _Convert] = {
    "conv": lambda layer, x: layer.graph.add("Conv", x, *layer.weights(), group=layer.settings["groups"],
                                             **layer.window()),
    "max_pool": lambda layer, x: layer.graph.add("MaxPool", x, **layer.window()),
    "avg_pool": lambda layer, x: layer.graph.add("AveragePool", x, count_include_pad=1, **layer.window()),
    "global_pool": lambda layer, x: layer.graph.add("GlobalAveragePool", x),
    "batch_norm": lambda layer, x: layer.graph.add("BatchNormalization", x, *layer.weights(), epsilon=_EPSILON),
    "normalize": _normalize,
}
_ON_BOTH: dict[str, _Convert] = {
    "relu": lambda layer, x: layer.graph.add("Relu", x),
    "leaky_relu": lambda layer, x: layer.graph.add("LeakyRelu", x, alpha=float(layer.settings["value"])),
    "sigmoid": lambda layer, x: _scaled(layer, layer.graph.add("Sigmoid", x)),
    "tanh": lambda layer, x: _scaled(layer, layer.graph.add("Tanh", x)),
    "gelu": _gelu,
    "silu": lambda layer, x: layer.graph.add("Mul", x, layer.graph.add("Sigmoid", x)),
    "dropout": lambda layer, x: x,
    "add": _join,
    "concat": _join,
}
KINDS = {*_ON_VECTORS, *_ON_IMAGES, *_ON_BOTH}


def _convert(layer: _Layer) -> _Value:
    kind, shape, first = layer.settings["kind"], layer.settings["output"], layer.inputs[0]
    if layer.settings.get("part_of_loss"):  # the outputs apply it
        return first
    if kind in _ON_VECTORS:
        return _Value(_ON_VECTORS[kind](layer, layer.flat()), shape, True)
    if kind in _ON_IMAGES:
        return _Value(_ON_IMAGES[kind](layer, layer.image()), shape, False)
    return _Value(_ON_BOTH[kind](layer, first.name), shape, first.is_flat)


def add_all(graph: Graph, samples: str, description: Json, weights: NDArray[np.float32]) -> str:
    """`samples` is an image if the model's input is one. Returns the last layer's output as a vector."""
    values = {-1: _Value(samples, description["input"], description["input"][1:] == [1, 1])}
    for index, settings in enumerate(description["layers"]):
        if settings["kind"] not in KINDS:
            raise InputError(f"cannot export to ONNX: layer {index} is of the unknown type {settings['kind']}")
        tensors = {each["name"]: weights[each["offset"]:][:math.prod(each["shape"])].reshape(each["shape"])
                   for each in description["tensors"] if each["name"].startswith(f"{index}.")}
        values[index] = _convert(_Layer(graph, settings, [values[other] for other in settings["inputs"]], tensors))
    last = values[len(description["layers"]) - 1]
    return last.name if last.is_flat else graph.add("Flatten", last.name)
