# SPDX-License-Identifier: MIT
"""What a trial needs from PyTorch: conditions in which a sample's gradient can be repeated, and that gradient.

DESIGN: a random tensor gets the same value in all its elements, so that a sample meets the same numbers in a batch of
any size. The trial can then compare a random loss as closely as any other. Numbers from elsewhere stay random.
"""

import contextlib
import functools
import math
import re
import statistics
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from .._elastic._trial import ATTEMPTS, Floats, stride_for

LOSS_SCALE = 128.0  # The usual first scale of float16 is meant to overflow.
NORMALIZED_SAMPLES_MIN = 16  # Batch norm over 8, 4 and 2 samples cost an MLP 1, 4 and 30 points of accuracy.

_NOISE_SETTING = re.compile(r"drop|jitter_noise|neftune_noise|mask_\w+_prob")
_RANDOM_LAYER = re.compile(r"Drop|Stochastic")  # these call their rate `p`
_GOLDEN_RATIO = (math.sqrt(5) - 1) / 2  # Its multiples spread evenly between 0 and 1.


def _uniform(quantile: float, _tensor: Tensor, low: float = 0, high: float = 1, **options: Any) -> float:
    low, high = options.get("from", low), options.get("to", high)
    return low + quantile * (high - low)


def _normal(quantile: float, mean: Any = 0, std: Any = 1, *_size: Any, **_options: Any) -> Any:
    return mean + std * statistics.NormalDist().inv_cdf(quantile)


def _integer(quantile: float, *arguments: Any, **options: Any) -> int:
    bounds = [each for each in arguments if not isinstance(each, Sequence)]
    low, high = [0, *bounds, *(options[name] for name in ("low", "high") if name in options)][-2:]
    return int(low + int(quantile * (high - low)))


def _possible(_quantile: float, input: Any, p: Any = None, **_options: Any) -> Any:  # noqa: A002 (PyTorch's name)
    """So dropout keeps everything, and a mask has something to predict."""
    return (input if p is None else p) > 0


# Each takes a quantile and the arguments of PyTorch's function, and returns the value for all elements.
_DRAWS: dict[tuple[Any, str], Callable[..., Any]] = {
    (torch, "rand"): lambda quantile, *_, **__: quantile,
    (torch, "rand_like"): lambda quantile, *_, **__: quantile,
    (torch, "randn"): lambda quantile, *_, **__: _normal(quantile),
    (torch, "randn_like"): lambda quantile, *_, **__: _normal(quantile),
    (torch, "normal"): _normal,
    (torch, "randint"): _integer,
    (torch, "bernoulli"): _possible,
    (Tensor, "uniform_"): _uniform,
    (Tensor, "normal_"): lambda quantile, _, *arguments, **options: _normal(quantile, *arguments, **options),
    (Tensor, "bernoulli"): _possible,
    (Tensor, "bernoulli_"): lambda _quantile, _, p=0.5, **__: p > 0,
}


def silence(owner: Any, undo: contextlib.ExitStack) -> None:
    """Sets the rates of dropout and other noise to zero.

    eval() would also turn off gradient checkpointing, and hide what couples samples only in training.
    """
    attributes = getattr(owner, "__dict__", {})
    for name, value in list(attributes.items()):
        is_rate = _RANDOM_LAYER.search(type(owner).__name__) if name == "p" else _NOISE_SETTING.search(name)
        if is_rate and (type(value) is float or name == "neftune_noise_alpha"):
            undo.callback(attributes.__setitem__, name, value)
            attributes[name] = 0.0


class Conditions(contextlib.ExitStack):
    """Holds for one run of a trial, from its creation on."""

    def __init__(self, modules: Iterable[nn.Module], attempt: int, parts: tuple[int, int]) -> None:
        super().__init__()
        self._quantile = (attempt + 0.5) / ATTEMPTS
        self._has_single_samples = 1 in parts
        self.has_drawn = False
        self.has_batch_norm = False  # one that has used the statistics of its input
        self.enter_context(torch.compiler.set_stance("force_eager"))  # It would compile again for the new sizes.
        for module in modules:
            silence(module, self)
        self.replace(functional, "dropout", lambda input, *_, **__: input.clone())  # noqa: A006
        self.replace(functional, "batch_norm", functools.partial(self._normalize_each, functional.batch_norm))
        for (owner, name), value in _DRAWS.items():
            self.replace(owner, name, self._with_equal_values(getattr(owner, name), value))
        self._compute_in_float32()

    def replace(self, owner: Any, name: str, value: Any) -> None:
        if name in vars(owner):
            self.callback(setattr, owner, name, vars(owner)[name])
        else:
            self.callback(delattr, owner, name)
        setattr(owner, name, value)

    def _compute_in_float32(self) -> None:
        """Only on the CPU, since a device may lack the memory or kernels. Autocast stays on, for mixed types."""
        choose = torch.set_autocast_dtype
        self.callback(choose, "cpu", torch.get_autocast_dtype("cpu"))
        self.callback(torch.clear_autocast_cache)
        torch.clear_autocast_cache()
        choose("cpu", torch.float32)
        self.replace(torch, "set_autocast_dtype", lambda device, dtype: device == "cpu" or choose(device, dtype))

    def _with_equal_values(self, draw: Callable[..., Tensor], value: Callable[..., Any]) -> Callable[..., Tensor]:
        def replacement(*arguments: Any, **options: Any) -> Tensor:
            state, result = torch.get_rng_state(), draw(*arguments, **options)
            if result.numel() == 1 and not self._has_single_samples:  # It may be one of a loop over the samples.
                return result
            self.has_drawn = True
            torch.set_rng_state(state)  # so that later numbers do not depend on the size
            # A script may draw until it gets a different number.
            self._quantile = (self._quantile + _GOLDEN_RATIO) % 1
            with torch.no_grad():
                result.data.copy_(torch.as_tensor(value(self._quantile, *arguments, **options)))
            return result

        return replacement

    def _normalize_each(self, batch_norm: Callable[..., Tensor], *arguments: Any, **options: Any) -> Tensor:
        """Stands in for batch norm, and keeps the values of a deep network as small as that does."""
        names = ("input", "running_mean", "running_var", "weight", "bias", "training")
        given = dict(zip(names, arguments, strict=False)) | options
        if not given.get("training"):
            return batch_norm(*arguments, **options)
        self.has_batch_norm, values = True, given["input"]
        normalized, channels = functional.layer_norm(values, values.shape[1:]), (-1, *[1] * (values.dim() - 2))
        if given.get("weight") is not None:
            normalized = normalized * given["weight"].view(channels)
        if given.get("bias") is not None:
            normalized = normalized + given["bias"].view(channels)
        return normalized.to(values.dtype)


def sample_gradient(tensors: Iterable[Tensor], factor: float = 1) -> list[Floats]:
    """Returns the gradients in the form of a trial's `Body`."""
    values = []
    for tensor in tensors:
        stride = stride_for(tensor.numel())
        if tensor.grad is None:
            values.append(np.zeros(len(range(0, tensor.numel(), stride))))
        else:
            some = tensor.grad.to_dense().detach().reshape(-1)[::stride]
            values.append((some.cpu().real.double() * (factor * stride**0.5)).numpy())
    return values


def take_gradient(tensors: Iterable[Tensor]) -> list[Floats]:
    """Also clears them."""
    values = sample_gradient(tensors := list(tensors))
    for tensor in tensors:
        tensor.grad = None
    return values
