# SPDX-License-Identifier: MIT
"""Runs a model of any size in milliseconds and without its files, to learn how its code behaves.

The weights are overlapping views of a few random numbers, and matrix products use only a few inputs. Data flows through
such a mock-up as it does through the real model.
"""
import functools
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.overrides import TorchFunctionMode

from ._architecture import block_kind, build, find_blocks
from ._weights import replace_tensors

_INPUTS, _SCALE = 8, 0.3  # of a matrix product; of the weights
_PRODUCTS = (torch.matmul, torch.bmm, Tensor.matmul, Tensor.__matmul__)
_CPU = torch.device("cpu")


class FewInputs(TorchFunctionMode):
    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func is functional.linear and len(args) > 1:
            args = (args[0][..., :_INPUTS], args[1][..., :_INPUTS], *args[2:])
        elif func is torch.addmm and len(args) == 3:
            args = (args[0], args[1][:, :_INPUTS], args[2][:_INPUTS])
        elif func in _PRODUCTS and len(args) == 2 and args[1].stride()[-2:] == (1, 1):  # an expert's made-up weight
            args = (args[0][..., :_INPUTS], args[1][..., :_INPUTS, :])
        return func(*args, **kwargs or {})


def ordinary_tokens(config: Any, count: int) -> Tensor:
    """The first tokens of a vocabulary are often special."""
    return (torch.arange(count) + _INPUTS) % config.get_text_config().vocab_size


def random_like(tensors: list[Tensor]) -> list[Tensor]:
    """Returns gradients for these outputs. Equal lists of shapes get equal values."""
    generator = torch.Generator().manual_seed(0)
    return [torch.randn(tensor.shape, generator=generator).to(tensor.device, tensor.dtype) for tensor in tensors]


def with_made_up_weights(model: Any, device: torch.device = _CPU) -> Any:
    """Changes the model, whose weights are on the meta device."""
    model.eval().requires_grad_(False)
    if hasattr(model, "set_experts_implementation"):
        model.set_experts_implementation("eager")  # the others copy the weights of all experts
    tensors = list(model.state_dict(keep_vars=True).values())
    count = len(tensors) + max(sum(tensor.shape) for tensor in tensors)
    values = _SCALE * torch.randn(count, generator=torch.Generator().manual_seed(0)).to(device)
    computed = {id(buffer): buffer.to(device) for buffer in model.buffers() if not buffer.is_meta}
    views = {id(tensor): values.to(tensor.dtype).as_strided(tensor.shape, [1] * tensor.dim(), offset)
             for offset, tensor in enumerate(tensors)}
    # GPU kernels expect the weights of norms and convolutions to be aligned and contiguous.
    copied = {key: view.clone(memory_format=torch.contiguous_format) for key, view in views.items()
              if device != _CPU and (view.dim() < 2 or 1 in view.shape)}
    replace_tensors(model, computed | views | copied)
    return model


class MockUp:
    """Only the first block of each kind runs. The others pass their input on."""

    def __init__(self, config: Any, device: torch.device = _CPU) -> None:
        self.model = with_made_up_weights(build(config), device)
        self._results: dict[nn.Module, Any] = {}
        firsts: dict[str, nn.Module] = {}
        for block in self.model.get_submodule(find_blocks(self.model)):
            first = firsts.setdefault(block_kind(block), block)
            if block is not first:
                block.forward = functools.partial(self._pass_on, first)
        self.blocks = list(firsts.values())
        for part in (*self.blocks, *(child for block in self.blocks for child in block.children())):
            part.register_forward_hook(self._record)
        self.embedded = torch.empty(0)  # the tokens of the latest run, whose results have a gradient for it
        self.model.get_input_embeddings().register_forward_hook(self._start_graph)

    def _start_graph(self, _module: nn.Module, _arguments: Any, result: Tensor) -> Tensor:
        self.embedded = result.detach().requires_grad_()
        return self.embedded.clone()  # the model may scale it in place

    def _record(self, module: nn.Module, _arguments: Any, result: Any) -> None:
        self._results[module] = result

    def _pass_on(self, first: nn.Module, /, *arguments: Any, **options: Any) -> Any:
        hidden, like = arguments[0] if arguments else options["hidden_states"], self._results[first]
        return hidden if isinstance(like, Tensor) else (hidden, *like[1:])

    def run(self, tokens: Tensor, **options: Any) -> list[Tensor]:
        """Returns (samples, tokens, width) from the blocks and parts, where a fault shows best, and the logits."""
        self._results.clear()
        with FewInputs(), torch.enable_grad():
            logits = self.model(input_ids=tokens, use_cache=False, **options).logits
        outputs = [result[0] if isinstance(result, tuple) else result for result in self._results.values()]
        return [output for output in (*outputs, logits)
                if isinstance(output, Tensor) and output.shape[:-1] == tokens.shape]
