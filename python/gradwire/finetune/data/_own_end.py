# SPDX-License-Identifier: MIT
"""Ends answers with the base model's own end token, if the model has never learned that of its chat template.

DESIGN: the output rows of unused tokens are almost equal, so no adapter on the inner layers can single one out.
Training that row would not be enough either: PEFT generates with the base's settings, which do not stop there. A
changed template needs no further tensor, and is saved with the tokenizer.
"""
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch
from jinja2 import TemplateError

from ...errors import InputError
from ...torch._common._safetensors import Spec, Stored, assemble
from ...torch._lm._architecture import build
from ...torch._lm._language import LanguageModel
from ...torch._lm._opening import read_checkpoint
from ._ending import answer_end

_TEXTS = ("QUESTION1", "ANSWER1", "QUESTION2", "ANSWER2")
_MESSAGES = [{"role": role, "content": text} for role, text in zip(["user", "assistant"] * 2, _TEXTS, strict=True)]
_LAST_ROWS, _ADDED_ROWS_MAX = 64, 512  # that are compared; a vocabulary often ends with unused rows
# Relative to a row's length. Instruction tuning may move a row only a little, so a config's word needs more to refute.
_SAME_DISTANCE, _SAME_DISTANCE_IF_DECLARED = 0.1, 0.01


def _with_replaced_end(tokenizer: Any, old: str, new: str) -> str | None:
    """Returns a template that differs only in the end of the assistant's turns, or None if that fails."""
    try:
        template = tokenizer.get_chat_template().removesuffix("\n")  # as Jinja does
        text = tokenizer.apply_chat_template(_MESSAGES, tokenize=False)
        gaps = [text.partition(question)[2].partition(answer)[0] for question, answer in (_TEXTS[:2], _TEXTS[2:])]
        header = os.path.commonprefix([gap.rpartition(old)[2] for gap in gaps]).strip()
        old_text, new_text, header_text = (json.dumps(part, ensure_ascii=False) for part in (old, new, header))
        wrapped = ("{% set all_turns %}\n" + template + "{% endset %}"
                   "{% for turn in all_turns.split(" + old_text + ") %}{{ turn }}{% if not loop.last %}"
                   "{{ " + new_text + " if " + header_text + " in turn else " + old_text + " }}{% endif %}{% endfor %}")
        changed = tokenizer.apply_chat_template(_MESSAGES, chat_template=wrapped, tokenize=False)
    except (TemplateError, ValueError):
        return None
    is_right = changed.replace(new, old) == text.replace(new, old) and new in changed.partition(_TEXTS[-1])[2]
    return wrapped if is_right else None


def _stored_head(config: Any, files: Mapping[str, Path]) -> Stored | None:
    checkpoint = read_checkpoint(config, files)
    try:
        model = LanguageModel(build(config).requires_grad_(False), checkpoint, None, torch.device("cpu"))
    except InputError:  # only transformers can read these files, or a member will report their fault
        return None
    assert checkpoint.catalog
    for name, parts in model.stored_names.items():
        if model.tensor(name) is getattr(model.head, "weight", None) and len(parts) == 1:
            stored = checkpoint.catalog.local[parts[0]]
            return stored if type(stored) is Stored else None  # The rows of one in FP8 cannot be read singly.
    return None


def _untrained_among(tokens: list[int], head: Stored, added: list[int], distance: float) -> set[int]:
    """Returns those whose output row is almost that of a different token. It reads a few hundred rows."""
    count, width = head.spec.shape
    candidates = {*tokens, *added[:_ADDED_ROWS_MAX], *range(count - _LAST_ROWS, count)}
    compared = sorted(token for token in candidates if 0 <= token < count)
    spec = Spec(head.spec.dtype, [width])
    stored_rows = [Stored(spec, head.path, head.offset + token * spec.nbytes) for token in compared]
    rows = torch.stack([assemble(row.pieces(), spec, torch.float32) for row in stored_rows])
    return {token for token, row in zip(compared, rows, strict=True)
            if token in tokens and ((rows - row).norm(dim=1) <= distance * row.norm()).sum() > 1}


class OwnEnd:
    def __init__(self, config: Any, ends: list[int]) -> None:
        """`ends` are the tokens at which the base model stops."""
        in_config = getattr(config.get_text_config(), "eos_token_id", None)
        self._config = config
        self._declared = [*ends, *(in_config if isinstance(in_config, list) else [in_config])]
        self._untrained: set[int] = set()

    def _usable(self, tokenizer: Any) -> list[int]:
        special = {token for token, added in tokenizer.added_tokens_decoder.items() if added.special}
        return [token for token in (*self._declared, tokenizer.eos_token_id) if token in special - self._untrained]

    def adapt_template(self, tokenizer: Any) -> list[str]:
        """Changes it unless the model's files name its end token as one. Returns the lines for the user."""
        token, usable = answer_end(tokenizer), self._usable(tokenizer)
        if token is None or token in usable or not usable:
            return []
        old, new = tokenizer.convert_ids_to_tokens([token, usable[0]])
        if not (template := _with_replaced_end(tokenizer, old, new)):
            return [f"warning: the base model may never learn to write {old}; if it does not, use --template plain"]
        tokenizer.chat_template = template
        return [f"the base model has not learned to stop at {old}, so answers end with {new}; the result's chat "
                "template does the same"]

    def check_weights(self, tokenizer: Any, files: Mapping[str, Path]) -> bool:
        """Files may name an end token that was never trained. Returns whether `adapt_template` is needed again."""
        token, usable = answer_end(tokenizer), self._usable(tokenizer)
        if token not in usable or len(set(usable)) < 2 or not (head := _stored_head(self._config, files)):
            return False
        distance = _SAME_DISTANCE_IF_DECLARED if token in self._declared else _SAME_DISTANCE
        self._untrained = _untrained_among(usable, head, sorted(tokenizer.added_tokens_decoder), distance)
        return token in self._untrained and bool(self._usable(tokenizer))
