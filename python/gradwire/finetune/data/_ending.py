# SPDX-License-Identifier: MIT
"""The tokens at which a model stops. A base model's chat template may end an answer with a different one."""
from pathlib import Path
from typing import Any

from ..._terminal import log
from ...torch._lm._files import GENERATION, read_object
from ._chat import Chat
from ._reply import CALL_ENDS
from ._values import BadRecord, Conversation

_EXCHANGE = Conversation([{"role": "user", "content": "a"}, {"role": "assistant", "content": "b"}], [1], None)


def end_tokens(directory: Path, config: Any) -> list[int]:
    given = read_object(directory / GENERATION) if (directory / GENERATION).exists() else {}
    end = given.get("eos_token_id", getattr(config.get_text_config(), "eos_token_id", None))  # one, a list or None
    return [token for token in (end if isinstance(end, list) else [end]) if isinstance(token, int)]


def answer_end(tokenizer: Any) -> int | None:
    """Returns the special token with which the chat template ends an answer."""
    if not (tokenizer.chat_template and tokenizer.is_fast):
        return None
    try:
        token = int(Chat(tokenizer).encode(_EXCHANGE).tokens[-1])
    except BadRecord:
        return None
    return token if token in tokenizer.added_tokens_decoder else None


def is_for_chat(tokenizer: Any, ends: list[int]) -> bool:
    """A model for plain text may have a chat template too, but then it does not stop where that ends an answer."""
    has_template = bool(tokenizer.chat_template and tokenizer.is_fast)
    return has_template and answer_end(tokenizer) in (None, tokenizer.eos_token_id, *ends)


def stop_tokens(tokenizer: Any, ends: list[int]) -> list[int]:
    """Returns the base model's `ends`, after the token that the result's tokenizer has adopted."""
    token = answer_end(tokenizer)
    return [token, *ends] if token is not None and token == tokenizer.eos_token_id and token not in ends else ends


def generation_stops(tokenizer: Any, ends: list[int]) -> set[int]:
    """Returns all tokens that end an answer, including one that calls a tool."""
    call_ends = [token for text, token in tokenizer.get_added_vocab().items() if text in CALL_ENDS]
    return {*stop_tokens(tokenizer, ends), *call_ends, tokenizer.eos_token_id} - {None}


def adopt_end_token(tokenizer: Any, ends: list[int]) -> None:
    """Makes the template's end token that of the tokenizer, unless it is among the model's `ends`."""
    token = answer_end(tokenizer)
    if token is None or token in ends:
        return
    tokenizer.eos_token = tokenizer.added_tokens_decoder[token].content
    log(f"warning: answers end with {tokenizer.eos_token}, at which the base model does not stop. A saved model will; "
        "with the adapter, pass eos_token_id=tokenizer.eos_token_id to generate")
