# SPDX-License-Identifier: MIT
"""Makes the Modelfile with which Ollama builds the prompts that a model was trained on.

DESIGN: Ollama's templates are in Go's language, to which Jinja cannot be translated in general. So conversations of
marks are rendered, and the text between the marks becomes string constants. Ollama may prefer the model's own
template, so the trained instruction is a SYSTEM line. It is also a part of the constants, because such a line has no
escapes and cannot hold every text.
"""
import math
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from ..._terminal import log
from ...torch._lm._files import context_max
from ..data._chat import Chat
from ..data._ending import is_for_chat, stop_tokens
from ..data._values import BadRecord
from ._origin import Origin
from ._usage import GGUF, MODELFILE

_CONTEXT_MIN = 4096  # Ollama's smallest default. It silently cuts a prompt that exceeds its context.
_SPARE_TOKENS = 1024  # beyond the longest sample
_MESSAGE, _SYSTEM = "Zq7message", "Zq7system"
_ESCAPES = {"\n": r"\n", "\\": r"\\", '"': r"\x22"}  # three quotes in a row would end the template
_FIND_QUESTIONS = """{{- $first := -1 }}{{ $last := -1 }}
{{- range $i, $_ := .Messages }}{{ if eq .Role "user" }}
  {{- if lt $first 0 }}{{ $first = $i }}{{ end }}{{ $last = $i }}
{{- end }}{{ end }}"""
# Ollama separates an answer's reasoning only if it finds the tags around this field. No trained prompt has it.
_THINKING = "{{ if and .Thinking (gt $i $last) }}<think>{{ .Thinking }}</think>{{ end }}"


class _Frame(NamedTuple):
    """The text before each kind of message, and after the last question."""

    only_question: str
    first_question: str
    middle_question: str
    last_question: str
    answer: str
    ending: str

    def gaps(self, questions: int) -> list[str]:
        """Returns the texts around the messages of a conversation with at least two questions."""
        middle = [self.answer, self.middle_question] * (questions - 2)
        return [self.first_question, *middle, self.answer, self.last_question, self.ending]


def _gaps(chat: Chat, system: str, questions: int) -> list[str]:
    count = 2 * questions - 1
    gaps = chat.prompt(system, [_MESSAGE] * count).split(_MESSAGE)
    if len(gaps) != count + 1:
        raise BadRecord("the chat template changes, repeats or leaves out messages")
    return gaps


def _find_frame(chat: Chat, system: str, warnings: set[str]) -> _Frame:
    only, ending = _gaps(chat, system, 1)
    first, answer, middle, _, last, _ = _gaps(chat, system, 3)
    frame = _Frame(only, first, middle, last, answer, ending)
    if any(frame.gaps(questions) != _gaps(chat, system, questions) for questions in (2, 4)):
        warnings.add("the chat template differs from turn to turn, so Ollama's prompt is exact only for the first")
    return frame


def _without_start(frame: _Frame, token: str, warnings: set[str]) -> _Frame:
    if not frame.only_question.startswith(token):
        warnings.add(f"Ollama begins each prompt with {token}, which the chat template does not")
    return frame._replace(only_question=frame.only_question.removeprefix(token),
                          first_question=frame.first_question.removeprefix(token))


def _constant(text: str) -> str:
    """Ollama drops unprintable characters from a Modelfile, so they are escaped."""
    escaped = "".join(_ESCAPES.get(char, char if char.isprintable() else f"\\U{ord(char):08x}") for char in text)
    return '{{ "' + escaped + '" }}'


def _template_lines(frame: _Frame, thinking: str) -> Iterator[str]:
    actions = _Frame(*("{{ $.System }}".join(map(_constant, text.split(_SYSTEM))) for text in frame))
    yield "  {{- range $i, $_ := .Messages }}"
    yield '    {{- if eq .Role "user" }}'
    yield "      {{- if eq $first $last }}" + actions.only_question
    yield "      {{- else if eq $i $first }}" + actions.first_question
    yield "      {{- else if eq $i $last }}" + actions.last_question
    yield "      {{- else }}" + actions.middle_question
    yield "      {{- end }}{{ .Content }}"
    yield "      {{- if eq $i $last }}" + actions.ending
    yield "      {{- else }}" + actions.answer
    yield "      {{- end }}"
    # When Ollama shortens a conversation, an answer may be left without its question.
    yield '    {{- else if and (eq .Role "assistant") (gt $i $first) }}' + thinking + "{{ .Content }}"
    yield "    {{- end }}"
    yield "  {{- end }}"


def _chat_template(chat: Chat, system: str, added_start: str, thinking: str) -> str:
    warnings: set[str] = set()
    given, trained = (_without_start(_find_frame(chat, instruction, warnings), added_start, warnings)
                      for instruction in (_SYSTEM, system))
    for warning in sorted(warnings):
        log(f"warning: {warning}")
    return "\n".join([_FIND_QUESTIONS, "{{- if .System }}", *_template_lines(given, thinking),
                      "{{- else }}", *_template_lines(trained, thinking), "{{- end }}"])


def _template(tokenizer: Any, ends: list[int], system: str, *, adds_start: bool) -> str:
    """Raises BadRecord if the chat template cannot be expressed."""
    start = tokenizer.bos_token or ""
    if is_for_chat(tokenizer, ends):
        thinking = _THINKING if re.search("</?think>", str(tokenizer.chat_template)) else ""
        return _chat_template(Chat(tokenizer), system, start if adds_start else "", thinking)
    lacks_start = not adds_start and tokenizer("a")["input_ids"][:1] == [tokenizer.bos_token_id]
    return (_constant(start) if lacks_start else "") + "{{ .Prompt }}"


def _fits_system_line(text: str) -> bool:
    """Three quotes end the text if a line break follows them."""
    has_closing_quotes = re.search(r'"""[ \t]*[\r\n]', text)
    return not has_closing_quotes and all(char.isprintable() or char in "\t\r\n" for char in text)


def _context(config: Any, longest: int) -> int:
    wanted = max(_CONTEXT_MIN, _SPARE_TOKENS * (math.ceil(longest / _SPARE_TOKENS) + 1))
    return min(wanted, context_max(config) or wanted)


def write_modelfile(out: Path, tokenizer: Any, ends: list[int], config: Any, origin: Origin, *,
                    adds_start: bool) -> None:
    """It names the GGUF file in `out`, or else that directory.

    `ends` are the base model's end tokens. With `adds_start`, Ollama puts the start token before each prompt itself.
    """
    has_gguf = (out / GGUF).exists()
    lines = [f"FROM ./{GGUF}" if has_gguf else "FROM ."]
    try:
        lines.append(f'TEMPLATE """{_template(tokenizer, ends, origin.system, adds_start=adds_start)}"""')
    except BadRecord as error:
        if not has_gguf:
            log(f"warning: no {MODELFILE} is written, because {error}")
            return
        log(f"warning: the {MODELFILE} has no TEMPLATE, so Ollama's prompts may not be the trained ones: {error}")
    if origin.system and _fits_system_line(origin.system):
        lines.append(f'SYSTEM """{origin.system}"""')
    elif origin.system:
        log("a SYSTEM line cannot hold the characters of the trained instruction, so the template adds it")
    added = tokenizer.added_tokens_decoder
    stops = [added[token].content for token in stop_tokens(tokenizer, ends) if token in added]
    lines += [f'PARAMETER stop "{stop}"' for stop in stops if re.fullmatch(r'[^"\s]+', stop)]
    lines.append("PARAMETER repeat_penalty 1")  # Ollama's default steers away from the words of the question
    if origin.longest:
        lines.append(f"PARAMETER num_ctx {_context(config, origin.longest)}")
    (out / MODELFILE).write_text("\n".join([*lines, ""]), "utf-8")
