# SPDX-License-Identifier: MIT
"""The tokens at which a model stops. A base model's chat template may end an answer with a different one."""
from pathlib import Path
from typing import Any

from .._terminal import log
from ..torch._lm._files import GENERATION, read_object
from ._chat import Chat
from ._values import BadRecord, Conversation

_EXCHANGE = Conversation([{"role": "user", "content": "a"}, {"role": "assistant", "content": "b"}], [1], None)


def end_tokens(directory: Path, config: Any) -> list[int]:
    given = read_object(directory / GENERATION) if (directory / GENERATION).exists() else {}
    end = given.get("eos_token_id", getattr(config.get_text_config(), "eos_token_id", None))  # one, a list or None
    return [token for token in (end if isinstance(end, list) else [end]) if isinstance(token, int)]


def adopt_end_token(tokenizer: Any, ends: list[int]) -> list[int]:
    """Makes the template's end token that of the tokenizer, unless it is among the model's `ends`.

    Returns all that the result must stop at, or nothing if those are `ends`.
    """
    try:
        token = int(Chat(tokenizer).encode(_EXCHANGE).tokens[-1])
    except BadRecord:
        return []
    if token in ends or token not in tokenizer.added_tokens_decoder:
        return []
    tokenizer.eos_token = tokenizer.added_tokens_decoder[token].content
    log(f"warning: answers end with {tokenizer.eos_token}, at which the base model does not stop. A saved model will; "
        "with the adapter, pass eos_token_id=tokenizer.eos_token_id to generate")
    return [token, *ends]
