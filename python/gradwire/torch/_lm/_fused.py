# SPDX-License-Identifier: MIT
"""Computes a frozen linear layer and its LoRA adapter as one operation, and a gated MLP with half its activations.

PEFT scales and adds the adapter's result in separate passes over the output, and autograd does so again for the input's
gradient. Here both products accumulate into the same tensor. The tensors and their names are PEFT's.
"""
from collections.abc import Callable
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from ._frozen import Matrix, compute_dtype, is_linear, use_fastest_library, with_forward
from ._products import limit_cached_kernels

_ADAPTER = "default"
_PROJECTIONS = ("gate_proj", "up_proj", "down_proj")

Activation = Callable[[Tensor], Tensor]


class _Layer(NamedTuple):
    matrix: Matrix
    scaling: float
    activation: Activation | None

    def input_of(self, x: Tensor, gate: Tensor | None) -> Tensor:
        if gate is None or self.activation is None:
            return x
        return (self.activation(gate) * x).to(x.dtype)


class _AdaptedProduct(torch.autograd.Function):
    """The forward pass returns only the adapter's product, but the backward pass is that of the whole layer.

    The caller adds the frozen product afterwards. Recomputing a block ends with the last tensor that is saved, so it
    leaves out the block's last frozen product. With a gate, `inputs` are activation(gate) * x, and are not kept.

    The narrow products have the rank as their first dimension, which is three to five times as fast on a CPU.
    """

    @staticmethod
    def forward(context: Any, x: Tensor, gate: Tensor | None, lora_a: Tensor, lora_b: Tensor, layer: _Layer,
                inputs: Tensor) -> Tensor:
        narrow = (lora_a.to(x.dtype) @ inputs.T).mul_(layer.scaling)  # (rank, tokens)
        context.save_for_backward(x, gate, lora_a, lora_b, narrow)
        context.layer = layer
        return narrow.T @ lora_b.to(x.dtype).T

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor | None, ...]:
        x, gate, lora_a, lora_b, narrow = context.saved_tensors
        layer, gradient = context.layer, gradients[0]  # (tokens, outputs)
        narrow_gradient = (lora_b.to(x.dtype).T @ gradient.T).mul_(layer.scaling)  # (rank, tokens)
        b_gradient = (narrow @ gradient).T
        if not any(context.needs_input_grad[:2]):
            return None, None, narrow_gradient @ layer.input_of(x, gate), b_gradient, None, None
        input_gradient = layer.matrix.backward(gradient).addmm_(narrow_gradient.T, lora_a.to(x.dtype))
        if gate is None:
            return input_gradient, None, narrow_gradient @ x, b_gradient, None, None
        with torch.enable_grad():
            gate = gate.detach().requires_grad_()
            activated = layer.activation(gate)
        a_gradient = narrow_gradient @ (activated * x)
        gate_gradient, = torch.autograd.grad(activated, gate, input_gradient * x)
        return input_gradient.mul_(activated), gate_gradient, a_gradient, b_gradient, None, None


def _flat(x: Tensor) -> Tensor:
    return x.reshape(-1, x.shape[-1]).to(compute_dtype(x))


def _adapted(module: Any, x: Tensor, gate: Tensor | None = None, activation: Activation | None = None) -> Tensor:
    base = module.base_layer
    layer = _Layer(Matrix.of(base), module.scaling[_ADAPTER], activation)
    if module.disable_adapters:
        return base(layer.input_of(x, gate))
    flat_x, flat_gate = _flat(x), None if gate is None else _flat(gate)
    with torch.no_grad():
        inputs = layer.input_of(flat_x, flat_gate).detach()
    lora_a, lora_b = module.lora_A[_ADAPTER].weight, module.lora_B[_ADAPTER].weight
    outputs = _AdaptedProduct.apply(flat_x, flat_gate, lora_a, lora_b, layer, inputs)
    with torch.no_grad():
        layer.matrix.add_forward(inputs, outputs)
        if base.bias is not None:
            outputs += base.bias
    return outputs.view(*x.shape[:-1], outputs.shape[-1])


def _gated(module: Any, x: Tensor) -> Tensor:
    x = x.to(compute_dtype(x))  # so that both layers keep the same copy
    return module.down_proj(module.up_proj(x), module.gate_proj(x), module.act_fn)


def _is_plain_lora(module: Any) -> bool:
    from peft.tuners.lora import Linear

    if type(module) is not Linear or list(module.lora_A) != [_ADAPTER] or module.lora_variant:
        return False
    base = module.base_layer
    is_frozen = not any(tensor.requires_grad for tensor in base.parameters())
    has_extras = module.lora_B[_ADAPTER].bias is not None or not isinstance(module.lora_dropout[_ADAPTER], nn.Identity)
    return (is_linear(base) or hasattr(base, "weight_form")) and is_frozen and not has_extras


def _is_plain_gated(module: Any) -> bool:
    """Recognizes copies of Llama's MLP by their code. Others with the same parts also scale, clamp or drop values."""
    from transformers.models.llama.modeling_llama import LlamaMLP

    if not all(_is_plain_lora(getattr(module, name, None)) for name in _PROJECTIONS):
        return False
    own, plain = type(module).forward.__code__, LlamaMLP.forward.__code__
    return (own.co_code, own.co_names) == (plain.co_code, plain.co_names)


def fuse(model: nn.Module) -> None:
    """Changes the modules that it recognizes, and leaves the others to PEFT."""
    limit_cached_kernels()
    module: Any
    for module in model.modules():
        if _is_plain_gated(module):
            module.__class__ = with_forward(module.__class__, _gated)
        elif _is_plain_lora(module):
            module.__class__ = with_forward(module.__class__, _adapted)
        elif type(module) is nn.Linear:
            use_fastest_library(module)
