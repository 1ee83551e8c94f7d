# SPDX-License-Identifier: MIT
"""A conversation with a result or with its base model."""
import sys
from collections.abc import Iterator

from ..._terminal import counted, log
from ...errors import InputError
from ...torch._lm._files import context_max
from ...torch._lm._generation import Generation, Request
from ..data._chat import Chat
from ..data._ending import end_tokens, generation_stops, is_for_chat
from ..data._reply import Reply
from ..data._values import BadRecord, check_length
from ..result._origin import warn_of_needs
from ._inference import load_for_generation
from ._saved import SavedResult

_INCOMPLETE = "\ufffd"  # stands for a character of which a later token has the remaining bytes


class Dialogue:
    def __init__(self, result: SavedResult, system: str | None, *, uses_base: bool) -> None:
        """Without `system`, it takes the trained one. A base that cannot chat gets the result's chat template."""
        log(f"loading the base model of {result.place}" if uses_base else f"loading {result.place}")
        files = result.open_base() if uses_base or result.adapter else result.files
        config, self._tokenizer = files.read_config(), result.load_tokenizer()
        files.find_companions()
        ends = end_tokens(files.find_config().parent, config)
        if uses_base and is_for_chat(original := files.load_tokenizer(), ends):
            self._tokenizer = original
        self._chat = Chat(self._tokenizer) if is_for_chat(self._tokenizer, ends) else None
        if not self._chat:
            if system:
                raise InputError(f"--system needs a model for conversations, and {result.place} is one for text")
            log("the model was not trained on conversations, so it continues each line")
        self._stops = generation_stops(self._tokenizer, ends)
        self._parser = self._chat.reply_parser() if self._chat else None
        self._system = result.instruction(system)
        warn_of_needs(result.origin)
        self._context = context_max(config) or sys.maxsize
        self._turns: list[str] = []  # questions and answers alternate
        self._whole = load_for_generation(files, None if uses_base else result.adapter, origin=result.origin,
                                          prefers_4_bits=bool(result.adapter) and result.origin.has_4_bits)

    def clear(self) -> None:
        self._turns = []

    def _encode(self, turns: list[str]) -> list[int]:
        try:
            check_length(len(turns[-1]))
            text = self._chat.prompt(self._system, turns) if self._chat else turns[-1]
        except BadRecord as error:
            raise InputError(f"cannot ask the question, because {error}") from None
        return list(self._tokenizer(text, add_special_tokens=not self._chat, verbose=False)["input_ids"])

    def _fitting_prompt(self, question: str, limit: int) -> list[int]:
        """Forgets the oldest turns until there is space for an answer."""
        turns, prompt_max = self._turns, self._context - min(limit, self._context // 4)
        while len(tokens := self._encode([*turns, question])) > prompt_max and turns:
            turns = turns[2:]
        if not 0 < len(tokens) <= self._context:
            raise InputError(f"the prompt has {len(tokens)} tokens; the model allows 1 to {self._context}")
        if dropped := (len(self._turns) - len(turns)) // 2:
            log(f"leaving out {counted(dropped, 'earlier question')}, since the model takes {self._context} tokens")
        self._turns = turns
        return tokens

    def answer(self, question: str, limit: int) -> Iterator[Reply]:
        """Yields all of the answer so far, and at last with a line break. An interrupted exchange is forgotten."""
        prompt = self._fitting_prompt(question, limit)
        count_max = min(limit, self._context - len(prompt) + 1)
        tokens, text, prompt_text = [], "", self._tokenizer.decode(prompt, clean_up_tokenization_spaces=False)
        for token in Generation(self._whole, [Request(prompt, count_max)], self._stops).tokens():
            if token in self._stops:
                break
            tokens.append(token)
            text = self._tokenizer.decode(tokens, clean_up_tokenization_spaces=False)
            settled = text.rstrip(_INCOMPLETE)
            yield self._parser.split_unfinished(settled, prompt_text) if self._parser else Reply(content=settled)
        reply = self._parser.split(text, prompt_text) if self._parser else Reply(content=text)
        yield Reply(reply.reasoning, reply.text + "\n")
        if len(tokens) == count_max:
            cause = "--max-tokens" if count_max == limit else "the model's context"
            log(f"the answer was cut off after {counted(count_max, 'token')} by {cause}")
        if self._chat:
            self._turns += [question, reply.text]
