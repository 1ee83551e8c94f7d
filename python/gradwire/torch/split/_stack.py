# SPDX-License-Identifier: MIT
"""A Hugging Face causal language model as layers: the embedding, each block, and the output layer with the loss.

DESIGN: what a model does around its blocks differs among families: scales, masks, rotary positions, capped logits. None
of that is written again here. The model's own forward pass runs in a skeleton, a copy whose weights take no memory and
whose blocks do nothing. That yields each block's arguments. With the real modules from before or after the blocks put
in, it is the embedding or the output layer. `_trial.py` checks that this reproduces the model.
"""
import contextlib
import copy
import functools
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, Self

import torch
from torch import Tensor, nn

from .._lm._architecture import text_options
from .._lm._arithmetic import Arithmetic, scale_gradient
from .._lm._loss import IGNORED, loss_in_pieces, piece_len, with_targets
from .._lm._weights import replace_tensors
from ._losses import Tally

Call = tuple[tuple[Any, ...], dict[str, Any]]  # a block's arguments after the hidden state


class Structure(NamedTuple):
    """Modules are given by their names in the model."""

    blocks: str  # their list
    before: list[str]  # the other modules with tensors that run before the first block
    after: list[str]  # the rest of those
    results: int  # the length of the tuple that a block returns; 0 if it returns the hidden state itself


class Context(NamedTuple):
    """What the layers need to know about a micro-batch, apart from their input."""

    options: dict[str, Tensor]  # its attention mask and positions, if it has them
    calls: list[Call]  # by block


class _ReachedError(Exception):
    """Ends a forward pass at a block."""


class Skeleton:
    def __init__(self, base: nn.Module, structure: Structure) -> None:
        """`base` has its weights on the meta device."""
        self.structure, self._model = structure, copy.deepcopy(base).requires_grad_(False)
        replace_tensors(self._model, {id(tensor): torch.zeros((), dtype=tensor.dtype).expand(tensor.shape)
                                      for tensor in self._model.state_dict(keep_vars=True).values()})
        self._blocks = list(self._model.get_submodule(structure.blocks).children())
        inner = {part for block in self._blocks for part in block.modules()}
        self._outer = [part for part in self._model.modules() if part not in inner]
        self._on_block: Callable[[int, Tensor, Call], Tensor] | None = None
        for index, block in enumerate(self._blocks):
            block.forward = functools.partial(self._in_place_of_block, index)

    def __deepcopy__(self, _memo: object) -> Self:
        """Copies of a layer share it, because a copy of its weights would take memory."""
        return self

    def _in_place_of_block(self, index: int, /, *arguments: Any, **options: Any) -> Any:
        assert self._on_block
        hidden = arguments[0] if arguments else options.pop("hidden_states")
        hidden = self._on_block(index, hidden, (arguments[1:], options))
        return (hidden, *[None] * (self.structure.results - 1)) if self.structure.results else hidden

    @contextlib.contextmanager
    def _prepared(self, on_block: Callable[[int, Tensor, Call], Tensor], parts: dict[str, nn.Module], *,
                  training: bool = False) -> Iterator[Callable[..., Any]]:
        own = {name: self._model.get_submodule(name) for name in parts}
        for part in self._outer:
            part.training = training
        try:
            self._on_block = on_block
            for name, part in parts.items():
                self._model.set_submodule(name, part)
            with contextlib.suppress(_ReachedError):
                yield functools.partial(self._model, use_cache=False)
        finally:
            self._on_block = None
            for name, part in own.items():
                self._model.set_submodule(name, part)

    def context(self, tokens: Tensor, options: dict[str, Tensor]) -> Context:
        """On the CPU."""
        calls: list[Call] = []

        def record(index: int, hidden: Tensor, call: Call) -> Tensor:
            calls.append(call)
            if index == len(self._blocks) - 1:
                raise _ReachedError
            return hidden

        with self._prepared(record, {}) as forward:
            forward(input_ids=tokens, **options)
        return Context(options, calls)

    def embed(self, parts: nn.ModuleList, tokens: Tensor, options: dict[str, Tensor]) -> Tensor:
        """What the first block gets, if `parts` are the modules before it."""
        inputs = []

        def stop(_index: int, hidden: Tensor, _call: Call) -> Tensor:
            inputs.append(hidden)
            raise _ReachedError

        options = {**options, **text_options(self._model.config, tokens)}
        named = dict(zip(self.structure.before, parts, strict=True))
        with self._prepared(stop, named, training=parts.training) as forward:
            forward(input_ids=tokens, **options)
        return inputs.pop()

    def logits(self, parts: nn.ModuleList, hidden: Tensor) -> Tensor:
        """(tokens, vocabulary), from the last block's (tokens, width), if `parts` are the modules after it."""
        ones = torch.ones(len(hidden), 1, dtype=torch.long)  # samples of one token, for which masks cost nothing
        with self._prepared(lambda *_: hidden[:, None], dict(zip(self.structure.after, parts, strict=True))) as forward:
            logits = forward(input_ids=ones, attention_mask=ones).logits
        return logits.squeeze(1).float()


class _Embedding(nn.Module):
    def __init__(self, skeleton: Skeleton, parts: nn.ModuleList, arithmetic: Arithmetic) -> None:
        super().__init__()
        self.skeleton, self.parts, self.arithmetic = skeleton, parts, arithmetic

    def forward(self, tokens: Tensor, context: Context) -> Tensor:
        """All of a rank's gradients have its loss scale, also those of an adapter before the blocks."""
        return scale_gradient(self.skeleton.embed(self.parts, tokens, context.options), self.arithmetic.scale)


class _Block(nn.Module):
    def __init__(self, block: nn.Module, index: int, kind: str, arithmetic: Arithmetic) -> None:
        super().__init__()
        self.block, self.index, self.kind, self.arithmetic = block, index, kind, arithmetic

    def extra_repr(self) -> str:
        """Blocks that print alike are measured once, but a sliding window's mask takes memory."""
        return self.kind

    def forward(self, hidden: Tensor, context: Context) -> Tensor:
        arguments, options = context.calls[self.index]
        scale = self.arithmetic.scale  # of the gradients within this block
        with self.arithmetic.autocast(hidden.device):
            result = self.block(scale_gradient(hidden, 1 / scale), *arguments, **options)
        return scale_gradient((result if isinstance(result, Tensor) else result[0]).float(), scale)


class _Output(nn.Module):
    def __init__(self, skeleton: Skeleton, parts: nn.ModuleList, vocabulary: int, arithmetic: Arithmetic) -> None:
        super().__init__()
        self.skeleton, self.parts, self.vocabulary, self.arithmetic = skeleton, parts, vocabulary, arithmetic

    def logits(self, hidden: Tensor) -> Tensor:
        with self.arithmetic.autocast(hidden.device):
            return self.skeleton.logits(self.parts, hidden)

    def forward(self, hidden: Tensor, targets: Tensor, tally: Tally | None) -> Tensor:
        """Without a tally it is being measured, and takes every token for a target."""
        hidden, targets, weight = hidden.flatten(0, 1), targets.flatten(), 1.0  # (tokens, width), (tokens)
        if tally and tally.predicts:
            tally.prediction = int(self.logits(hidden[-1:]).argmax())
            return hidden.new_zeros(())
        if tally:
            targets = targets.cpu()
            weight = 1 / tally.add(len(targets), int((targets != IGNORED).sum()))
            hidden, targets = with_targets(hidden, targets)
        scale, piece_tokens = self.arithmetic.scale, piece_len(self.vocabulary)
        return loss_in_pieces(self.logits, scale_gradient(hidden, 1 / scale), targets, piece_tokens, weight, scale)


def layers_of(base: Any, skeleton: Skeleton, arithmetic: Arithmetic) -> dict[str, Any]:
    """By label. They share their modules with `base`."""
    structure, config = skeleton.structure, base.config.get_text_config()
    before, after = (nn.ModuleList(map(base.get_submodule, names)) for names in (structure.before, structure.after))
    kinds = dict(enumerate(getattr(config, "layer_types", None) or ()))
    blocks = {f"block {index}": _Block(block, index, str(kinds.get(index, "")), arithmetic)
              for index, block in enumerate(base.get_submodule(structure.blocks))}
    return {"embedding": _Embedding(skeleton, before, arithmetic), **blocks,
            "output": _Output(skeleton, after, config.vocab_size, arithmetic)}
