# SPDX-License-Identifier: MIT
"""Compares an optional kernel with the PyTorch operations that it replaces, by its own outputs and gradients.

A whole model's results would hide a fault, since most of a gradient takes the residual path. So the calls of each
replaceable layer are recorded on a mock-up, and are repeated one by one with the kernel.
"""

import contextlib
import inspect
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from .._common._randomness import Generators
from .._internals import kernel_layers, map_tensors, tensors_in
from ._arithmetic import Arithmetic
from ._attention import Row
from ._mock_up import FewInputs, MockUp, ordinary_tokens, random_like

TOKENS = 32
_GENERATED = 8  # of those tokens
_CACHE_NAMES = ("cache", "cache_params", "past_key_values")  # by the family, and the version of transformers
_ROW = [*range(16), *range(8, 16), *range(8)]  # the positions of three samples, two of which share an opening
_TOLERANCES = {torch.float32: 5e-3, torch.float16: 1e-2, torch.bfloat16: 3e-2}  # of a norm; the first allows for TF32


class _Call(NamedTuple):
    layer: nn.Module
    inputs: tuple[tuple[Any, ...], dict[str, Any]]


def _detached_copy(tensor: Tensor) -> Tensor:
    return tensor.detach().clone().requires_grad_(tensor.requires_grad)


def _is_recurrent(module: nn.Module) -> bool:
    return any(isinstance(child, nn.Conv1d) for child in module.children())


class KernelTrial:
    def __init__(self, mock_up: MockUp, device: torch.device, dtype: torch.dtype, *, with_row: bool) -> None:
        """The mock-up must have no kernels yet. `with_row` adds the calls in which mixers pass on their state."""
        self._device, self.dtype = device, dtype
        self._owners = kernel_layers(mock_up.model)
        self._expected = [(call, self._results(call)) for call in self._record(mock_up, with_row=with_row)]
        self._config = mock_up.model.config
        self._expected_generation = []
        first_calls = {call.layer: call for call, _ in reversed(self._expected) if _is_recurrent(call.layer)}
        for call in first_calls.values():
            with contextlib.suppress(Exception):  # A family may have a cache of its own.
                self._expected_generation.append((call, self._generated(call)))

    def _record(self, mock_up: MockUp, *, with_row: bool) -> list[_Call]:
        calls = []

        def record(layer: nn.Module, arguments: Any, options: Any) -> None:
            calls.append(_Call(layer, map_tensors(_detached_copy, (arguments, options))))

        tokens = ordinary_tokens(mock_up.model.config, TOKENS)[None].to(self._device)
        with contextlib.ExitStack() as stack, Arithmetic(self.dtype).autocast(self._device):
            self._seed_dropout(stack)
            for layer in {*self._owners, *self._owners.values()}:
                stack.enter_context(layer.register_forward_pre_hook(record, with_kwargs=True))
            mock_up.run(tokens)
            if with_row:
                with Row(torch.tensor([_ROW]), self._device, self.dtype).entered(self._device) as options:
                    mock_up.run(tokens, **options)
        return calls

    def _seed_dropout(self, stack: contextlib.ExitStack) -> None:
        generators = Generators([self._device])
        generators.seed(0)
        stack.callback(generators.restore)

    @torch.enable_grad()
    def _results(self, call: _Call) -> list[Tensor]:
        """Returns the outputs, and then the gradients of the inputs and of the layer's trainable weights."""
        sources = [*tensors_in(call.inputs), *call.layer.parameters(recurse=False)]
        sources = [tensor for tensor in sources if tensor.requires_grad]
        arguments, options = map_tensors(Tensor.clone, call.inputs)  # a kernel may work in place
        with contextlib.ExitStack() as stack, Arithmetic(self.dtype).autocast(self._device), FewInputs():
            self._seed_dropout(stack)
            results = tensors_in(call.layer(*arguments, **options))
        outputs = [tensor for tensor in results if tensor.requires_grad]
        results = [tensor.detach().clone() for tensor in results]
        if outputs and sources:
            results += torch.autograd.grad(outputs, sources, random_like(outputs), materialize_grads=True)
        return [tensor.detach().float().cpu() for tensor in results]

    @torch.no_grad()
    def _generated(self, call: _Call) -> list[Tensor]:
        """Returns a recurrent layer's outputs for a prompt and for single tokens after it, and then its final states.

        Single tokens take other kernels, which change the cache in place.
        """
        from transformers import DynamicCache

        arguments, options = call.inputs
        hidden = arguments[0] if arguments else options["hidden_states"]
        parameters = inspect.signature(type(call.layer).forward).parameters
        cache = DynamicCache(config=self._config)
        cached = {name: cache for name in _CACHE_NAMES if name in parameters}
        parts = hidden.split([TOKENS - _GENERATED, *[1] * _GENERATED], 1)
        with contextlib.ExitStack() as stack, Arithmetic(self.dtype).autocast(self._device), FewInputs():
            stack.callback(call.layer.train, call.layer.training)
            call.layer.eval()
            prompt, *tokens = (call.layer(part.clone(), **cached) for part in parts)
        states = tensors_in([vars(layer) for layer in cache.layers])
        return [tensor.float().cpu() for tensor in (prompt, torch.cat(tokens, 1), *states)]

    def is_right(self, layers: list[nn.Module]) -> bool:
        """`layers` are those of the mock-up that now have the kernel.

        Some functions, such as Mamba's fused scan, exist only as kernels. Their caller is judged instead.
        """
        comparable = {call.layer for call, expected in self._expected if expected}
        judged = {layer if layer in comparable else self._owners[layer] for layer in layers}
        callers = {self._owners[layer] for layer in layers}
        pairs = [(self._results(call), plain) for call, plain in self._expected if call.layer in judged]
        pairs += [(self._generated(call), plain) for call, plain in self._expected_generation if call.layer in callers]
        return all(self._agrees(*pair) for pair in pairs)

    def _agrees(self, found: list[Tensor], expected: list[Tensor]) -> bool:
        if [tensor.shape for tensor in found] != [tensor.shape for tensor in expected]:
            return False
        pairs = zip(found, expected, strict=True)
        return all((own - plain).norm() <= _TOLERANCES[self.dtype] * plain.norm() for own, plain in pairs)
