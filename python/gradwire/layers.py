# SPDX-License-Identifier: MIT
"""Layers, as the JSON of a configuration's `model.layers`. Strings and dicts in that form work too.

Keyword arguments are the layer's options. Write `from_` for the option `from`.
"""
from collections.abc import Sequence
from typing import Any

Layer = str | dict[str, Any]
Size = int | tuple[int, int]


def _layer(kind: str, argument: object, options: dict[str, Any]) -> Layer:
    return {kind: argument} | {key.rstrip("_"): value for key, value in options.items()}


def dense(units: int, **options: Any) -> Layer:
    return _layer("dense", units, options)


def conv(channels: int, kernel: Size, **options: Any) -> Layer:
    return _layer("conv", channels, {"kernel": kernel} | options)


def max_pool(window: Size, **options: Any) -> Layer:
    return _layer("max_pool", window, options)


def avg_pool(window: Size, **options: Any) -> Layer:
    return _layer("avg_pool", window, options)


def global_pool(**options: Any) -> Layer:
    return _layer("global_pool", True, options)


def flatten(**options: Any) -> Layer:
    return _layer("flatten", True, options)


def relu(**options: Any) -> Layer:
    return _layer("relu", True, options)


def leaky_relu(slope: float = 0.01, **options: Any) -> Layer:
    return _layer("leaky_relu", slope, options)


def sigmoid(scale: float = 1, **options: Any) -> Layer:
    return _layer("sigmoid", scale, options)


def tanh(scale: float = 1, **options: Any) -> Layer:
    return _layer("tanh", scale, options)


def gelu(**options: Any) -> Layer:
    return _layer("gelu", True, options)


def silu(**options: Any) -> Layer:
    return _layer("silu", True, options)


def softmax(**options: Any) -> Layer:
    return _layer("softmax", True, options)


def dropout(probability: float, **options: Any) -> Layer:
    return _layer("dropout", probability, options)


def batch_norm(**options: Any) -> Layer:
    return _layer("batch_norm", True, options)


def layer_norm(**options: Any) -> Layer:
    return _layer("layer_norm", True, options)


def normalize(mean: Sequence[float], deviation: Sequence[float], **options: Any) -> Layer:
    return _layer("normalize", {"mean": mean, "deviation": deviation}, options)


def add(other: str, **options: Any) -> Layer:
    return _layer("add", other, options)


def concat(other: str, **options: Any) -> Layer:
    return _layer("concat", other, options)
