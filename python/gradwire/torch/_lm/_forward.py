# SPDX-License-Identifier: MIT
"""A whole model's forward pass in two parts: its body, and its head.

DESIGN: families scale or cap their logits in different ways, and none of that is written again here. For the body, the
model's own forward pass is ended at the output layer. For the head, it runs with a body that returns the given vectors.
"""
import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any

import torch
from torch import Tensor, nn
from torch.utils.checkpoint import checkpoint

from ._architecture import text_options
from ._arithmetic import Arithmetic
from ._attention import Row
from ._language import LanguageModel

_CACHE_NAMES = ("cache", "past_key_values")  # by the version of transformers


class _ReachedHeadError(Exception):
    """Ends a forward pass."""


@contextlib.contextmanager
def wrapped(modules: list[nn.Module], wrapper: Callable[..., Any]) -> Iterator[None]:
    """Meanwhile, each module calls `wrapper` with its own `forward` and its arguments."""
    earlier = {module: vars(module).get("forward") for module in modules}
    for module in earlier:
        module.forward = functools.partial(wrapper, module.forward)
    try:
        yield
    finally:
        for module, forward in earlier.items():
            del module.forward
            if forward:
                module.forward = forward


def recomputed(forward: Callable[..., Any], *arguments: Any, offloads: bool, **options: Any) -> Any:
    """Keeps only a block's input for the backward pass. If it `offloads`, that waits on the host."""
    hidden = arguments[0] if arguments else options.pop("hidden_states")
    rest, device = arguments[1:], hidden.device
    on_host = torch.autograd.graph.saved_tensors_hooks(lambda tensor: tensor.detach().cpu(),
                                                       lambda tensor: tensor.to(device))
    with on_host if offloads else contextlib.nullcontext():
        return checkpoint(lambda x: forward(x, *rest, **options), hidden, use_reentrant=False)


class Forward:
    def __init__(self, model: LanguageModel, arithmetic: Arithmetic) -> None:
        self._base, self._head, self._arithmetic = model.base, model.head, arithmetic
        self._candidates = [*model.base.children(), model.base.get_decoder()]
        self._body: nn.Module | None = None  # stays None in a model that cannot be cut in two
        self._output_type: Any = None

    def _call(self, tokens: Tensor, **options: Any) -> Any:
        if self._base.training:
            options.update(text_options(self._base.config, tokens))
        with self._arithmetic.autocast(tokens.device):
            return self._base(input_ids=tokens, **options)

    def body(self, tokens: Tensor, cache: dict[str, Any] | None = None, row: Row | None = None) -> Tensor:
        """Returns (samples, tokens, width). `cache` is updated, and stays empty if the model has none."""
        outputs: list[Any] = []

        def record(module: nn.Module, _arguments: Any, output: Any) -> None:
            hidden = getattr(output, "last_hidden_state", None)
            if hidden is not None and hidden.shape[:-1] == tokens.shape:
                self._body, self._output_type = module, type(output)
                outputs[:] = [output]

        def stop(*_: Any) -> None:
            if outputs:
                raise _ReachedHeadError

        with contextlib.ExitStack() as hooks, contextlib.suppress(_ReachedHeadError):
            for module in self._candidates:
                hooks.enter_context(module.register_forward_hook(record))
            if self._head is not None:
                hooks.enter_context(self._head.register_forward_pre_hook(stop))
            options: dict[str, Any] = hooks.enter_context(row.entered(tokens.device)) if row else cache or {}
            outputs.append(self._call(tokens, use_cache=cache is not None, **options))
        output = outputs[0]
        if cache is not None:
            cache.update({name: value for name, value in output.items() if name in _CACHE_NAMES})
        return output.logits if self._body is None else output.last_hidden_state

    def logits(self, hidden: Tensor) -> Tensor:
        """Takes (tokens, width) of the result of `body`, and returns their logits in the type that the model gives."""
        if self._body is None:
            return hidden
        output = self._output_type(last_hidden_state=hidden[None])
        tokens = torch.zeros(1, len(hidden), dtype=torch.long, device=hidden.device)
        with wrapped([self._body], lambda *_, **__: output):
            return self._call(tokens, use_cache=False).logits.squeeze(0)

    def head(self, hidden: Tensor) -> Tensor:
        """Returns `logits` in float32."""
        return self.logits(hidden).float()
