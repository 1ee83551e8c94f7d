# SPDX-License-Identifier: MIT
"""The validation loss and one answer, before and after training. A member measures them, and the host prints them."""
import json
from pathlib import Path
from typing import Any

import torch

from ..torch import Split
from ..torch._lm._files import context_max
from ._summary import REPORT, HeldOut
from ._tokens import IGNORED, TokenSamples
from ._training import evaluate, forward

_ANSWER_MAX, _OPENING = 40, 16  # tokens that are generated, and those of a text that they continue

Measured = dict[str, Any]  # "loss", and the tokens of an "answer"


def _question(validation: TokenSamples) -> tuple[list[int], list[int]]:
    """The first held-out sample up to its first answer, and that answer."""
    inputs, targets = (part.tolist() for part in validation[0])
    if IGNORED in targets:
        count = 1 + next(index for index, target in enumerate(targets) if target != IGNORED)
    else:
        count = min(_OPENING, (len(inputs) + 1) // 2)
    expected = [*targets[count - 1:], IGNORED]
    return inputs[:count], expected[:min(_ANSWER_MAX, expected.index(IGNORED))]


def _answer_len(config: Any, question: list[int]) -> int:
    return min(_ANSWER_MAX, limit + 1 - len(question)) if (limit := context_max(config)) else _ANSWER_MAX


@torch.no_grad()
def _answer(model: Any, question: list[int], ends: list[int]) -> list[int]:
    """Greedy. `generate` would follow the host's generation config, which can name other models and code."""
    cache: dict[str, Any] = {}
    answer: list[int] = []
    for _ in range(_answer_len(model.config, question)):
        inputs = torch.tensor([answer[-1:] if cache else question + answer])
        output = forward(model, inputs, use_cache=True, **cache)
        cache = {name: value for name, value in output.items() if name in ("cache", "past_key_values")}  # by version
        answer += [int(output.logits[0, -1].argmax())]
        if answer[-1] in ends:
            break
    return answer


def measure(model: Any, validation: TokenSamples, micro_batch: int, ends: list[int]) -> Measured:
    return {"loss": evaluate(model, validation, micro_batch), "answer": _answer(model, _question(validation)[0], ends)}


def measure_split(run: Split, config: Any, validation: TokenSamples, ends: list[int]) -> Measured:
    question = _question(validation)[0]
    return {"loss": run.evaluate(validation), "answer": run.generate(question, _answer_len(config, question), ends)}


def write_report(directory: Path, before: Measured | None, after: Measured) -> None:
    (directory / REPORT).write_text(json.dumps({"before": before, "after": after}) + "\n")


def held_out(validation: TokenSamples, tokenizer: Any) -> HeldOut:
    """Describes the sample that the members will answer, for the host's summary."""
    prompt, expected = map(tokenizer.decode, _question(validation))
    return HeldOut(prompt, expected, validation.vocabulary, tokenizer.eos_token, tokenizer.is_fast)
