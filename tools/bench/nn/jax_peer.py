# SPDX-License-Identifier: MIT
"""JAX as a peer for dense networks and ResNet-18. A whole step is one compiled function that updates in place."""

import functools
import math
from collections.abc import Callable
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
from peer_job import Job
from records import Record

Tensor = Any
Weights = dict[str, Tensor]
# A network gets each weight by calling this with the weight's name and shape.
Weight = Callable[[str, tuple[int, ...]], Tensor]
_BETA1, _BETA2, _EPSILON, _NORM_EPSILON = 0.9, 0.999, 1e-8, 1e-5


def _dense(weight: Weight, name: str, x: Tensor, units: int) -> Tensor:
    return x @ weight(f"{name}.weight", (x.shape[-1], units)) + weight(f"{name}.bias", (units,))


def _dense_network(layers: list[Any], weight: Weight, x: Tensor) -> Tensor:
    for number, layer in enumerate(layers):
        x = getattr(jax.nn, layer)(x) if isinstance(layer, str) else _dense(weight, str(number), x, layer["dense"])
    return x


def _resnet18(weight: Weight, x: Tensor) -> Tensor:
    """Takes images with their channels last. Unlike the other sides, it keeps no running statistics."""

    def conv_and_norm(name: str, x: Tensor, channels: int, size: int, stride: int) -> Tensor:
        kernel = weight(f"{name}.weight", (size, size, x.shape[-1], channels))
        padding = [(size // 2, size // 2)] * 2
        x = jax.lax.conv_general_dilated(
            x, kernel, (stride, stride), padding, dimension_numbers=("NHWC", "HWIO", "NHWC")
        )
        scale = weight(f"{name}.scale", (channels,)) * jax.lax.rsqrt(x.var((0, 1, 2)) + _NORM_EPSILON)
        return (x - x.mean((0, 1, 2))) * scale + weight(f"{name}.bias", (channels,))

    x = jax.nn.relu(conv_and_norm("stem", x, 64, 7, 2))
    x = jax.lax.reduce_window(x, -jnp.inf, jax.lax.max, (1, 3, 3, 1), (1, 2, 2, 1), "SAME")
    for block, channels in enumerate((64, 64, 128, 128, 256, 256, 512, 512)):
        stride = 1 if channels == x.shape[-1] else 2
        y = jax.nn.relu(conv_and_norm(f"{block}.first", x, channels, 3, stride))
        y = conv_and_norm(f"{block}.second", y, channels, 3, 1)
        x = jax.nn.relu(y + (x if stride == 1 else conv_and_norm(f"{block}.shortcut", x, channels, 1, stride)))
    return _dense(weight, "fc", x.mean((1, 2)), 10)


def _initial_weights(network: Callable[[Weight, Tensor], Tensor], samples: Tensor) -> Weights:
    """Traces the network once, and draws each weight that it asks for as PyTorch would."""
    rng, weights = np.random.default_rng(1), {}

    def create(name: str, shape: tuple[int, ...]) -> Tensor:
        if name.endswith(".weight"):
            bound = math.prod(shape[:-1]) ** -0.5
            weights[name] = rng.uniform(-bound, bound, shape).astype(np.float32)
        else:
            weights[name] = np.full(shape, name.endswith(".scale"), np.float32)
        return weights[name]

    jax.eval_shape(functools.partial(network, create), samples)
    return weights


def _updated(optimizer: Record, state: tuple[Tensor, ...], grad: Tensor, rate: Tensor, step: Tensor) -> Tensor:
    """Returns the new state of one tensor, which is its weight and then the optimizer's moments."""
    decay = optimizer.get("weight_decay", 0)
    weight = state[0]
    if optimizer["name"] == "adamw":
        weight = weight * (1 - rate * decay)
    elif decay:
        grad = grad + decay * weight
    if optimizer["name"] == "momentum":
        velocity = optimizer["momentum"] * state[1] + grad
        return weight - rate * velocity, velocity
    mean = _BETA1 * state[1] + (1 - _BETA1) * grad
    square = _BETA2 * state[2] + (1 - _BETA2) * grad * grad
    corrected_rate = rate * jnp.sqrt(1 - _BETA2**step) / (1 - _BETA1**step)
    return weight - corrected_rate * mean / (jnp.sqrt(square) + _EPSILON), mean, square


def trainer(job: Job) -> Callable[[], Tensor]:
    jax.config.update("jax_cpu_enable_async_dispatch", False)
    jax.config.update("jax_persistent_cache_min_compile_time_secs", 0)
    optimizer = job.config["train"]["optimizer"]
    moments = {"momentum": 1, "adam": 2, "adamw": 2}[optimizer["name"]]
    x, y = job.training_data()
    network: Callable[[Weight, Tensor], Tensor] = functools.partial(_dense_network, job.config["model"]["layers"])
    if job.model == "resnet18":
        network, x = _resnet18, x.transpose(0, 2, 3, 1)
    samples, labels = jnp.asarray(x), jnp.asarray(y.astype(np.int32))
    states = {
        name: tuple(map(jnp.array, (weight, *[np.zeros_like(weight)] * moments)))
        for name, weight in _initial_weights(network, x[:1]).items()
    }
    steps = enumerate(job.steps(len(x)), 1)

    def loss_of(weights: Weights, x: Tensor, y: Tensor) -> Tensor:
        logits = network(lambda name, _: weights[name], x)
        return -(jax.nn.log_softmax(logits) * jax.nn.one_hot(y, logits.shape[1])).sum(1).mean()

    @functools.partial(jax.jit, donate_argnums=0)
    def update(states: Weights, data: tuple[Tensor, Tensor], ids: Tensor, rate: float, number: float) -> Tensor:
        weights = {name: state[0] for name, state in states.items()}
        loss, grads = jax.value_and_grad(loss_of)(weights, data[0][ids], data[1][ids])
        return {name: _updated(optimizer, states[name], grads[name], rate, number) for name in states}, loss

    def step() -> Tensor:
        nonlocal states
        number, (ids, rate) = next(steps)
        states, loss = update(states, (samples, labels), ids, rate, float(number))
        return loss.block_until_ready()

    return step
