# SPDX-License-Identifier: MIT
"""Finds a language model's structure by running it, and checks that the chain of its layers computes the same.

No rank can hold the model, so the trial runs on made-up weights.
"""
import copy
import inspect
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._lm._architecture import find_blocks
from .._lm._arithmetic import Arithmetic
from .._lm._mock_up import FewInputs, ordinary_tokens, with_made_up_weights
from ._model import tensors_of
from ._stack import Context, Skeleton, Structure, layers_of

_POSITIONS = (0, 1, 0, 1, 2)  # two packed samples
_WATCHED = slice(2, 4)  # tokens that must depend on neither the first sample nor the last token
_TOLERANCE = 1e-4  # relative to the largest value


class Trial(NamedTuple):
    skeleton: Skeleton
    can_pack: bool  # whether attention stays within a sample if the positions start again


def _other_parts(model: nn.Module, blocks: str) -> dict[str, nn.Module]:
    """The largest modules with tensors that do not contain the blocks."""
    parts, prefix, persistent = {}, "", model.state_dict()
    for step in blocks.split("."):
        if loose := [name for name in persistent if name.startswith(prefix) and "." not in name[len(prefix):]]:
            raise InputError(f"its tensor {loose[0]} belongs to no layer")
        parts.update({prefix + name: part for name, part in model.get_submodule(prefix[:-1]).named_children()
                      if name != step and tensors_of(part)})
        prefix += f"{step}."
    order = [name for name, _ in model.named_modules()]
    return {name: parts[name] for name in order if name in parts}


def _observe(model: Any, tokens: Tensor, options: dict[str, Tensor]) -> tuple[Structure, Tensor]:
    """Also returns the model's own logits."""
    if not (name := find_blocks(model)):
        raise InputError("it has no list of blocks")
    blocks, parts = list(model.get_submodule(name)), _other_parts(model, name)
    called: list[tuple[nn.Module, int]] = []  # with the length of the tuple that each returned
    for part in {*blocks, *(inner for outer in parts.values() for inner in outer.modules())}:
        part.register_forward_hook(
            lambda own, _, result: called.append((own, 0 if isinstance(result, Tensor) else len(result or ()))))
    logits = model(input_ids=tokens, **options, use_cache=False).logits
    order = [part for part, _ in called]
    if [part for part in order if part in blocks] != blocks:
        raise InputError(f"it does not run each block of {name} once and in order")
    first = order.index(blocks[0])
    before = [own for own, part in parts.items() if not set(order[:first]).isdisjoint(part.modules())]
    return Structure(name, before, [own for own in parts if own not in before], called[first][1]), logits


def _run_chain(model: Any, skeleton: Skeleton, tokens: Tensor, options: dict[str, Tensor]) -> tuple[Tensor, Tensor]:
    """Returns the embedded tokens, and the logits as a function of them."""
    embedding, *blocks, output = (layer.eval() for layer in layers_of(model, skeleton, Arithmetic()).values())
    context = skeleton.context(tokens, options)
    hidden = embedded = embedding(tokens, context).detach().requires_grad_()
    for index, block in enumerate(blocks):  # as on different ranks, none sees what an earlier one left in its arguments
        hidden = block(hidden.clone(), Context(options, [copy.deepcopy(context.calls[index])] * len(blocks)))
    if hidden.shape[:-1] != tokens.shape:
        raise InputError("its blocks pass on more than one vector for each token")
    return embedded, torch.cat([output.logits(piece) for piece in hidden[0].tensor_split(2)])


def _try(base: Any) -> Trial:
    model, tokens = with_made_up_weights(copy.deepcopy(base)), ordinary_tokens(base.config, len(_POSITIONS))[None]
    has_positions = "position_ids" in inspect.signature(model.forward).parameters
    options = {"position_ids": torch.tensor([_POSITIONS])} if has_positions else {}
    with FewInputs():
        structure, expected = _observe(model, tokens, options)
    skeleton = Skeleton(base, structure)
    with FewInputs():
        embedded, logits = _run_chain(model, skeleton, tokens, options)
    if not (logits - expected[0]).abs().max() <= _TOLERANCE * expected.abs().max():
        raise InputError("its layers, run one after the other, do not give the logits of its forward pass")
    influence = torch.autograd.grad(logits[_WATCHED].square().sum(), embedded)[0][0].abs().amax(-1)  # (tokens)
    if influence[-1] > _TOLERANCE * influence.max():
        raise InputError("its tokens attend to later ones")
    return Trial(skeleton, has_positions and not influence[:_POSITIONS.index(0, 1)].any())


def try_model(base: Any) -> Trial:
    """`base` has its weights on the meta device, and is not changed."""
    try:
        with torch.enable_grad():
            return _try(base)
    except Exception as error:  # a model that is not a stack may fail in any way
        reason = error if isinstance(error, InputError) else f"a trial run fails with {type(error).__name__}: {error}"
        raise InputError(f"the model of the type {base.config.model_type} cannot be split: {reason}; expected a "
                         "decoder-only stack of blocks that pass on only their hidden state") from error
