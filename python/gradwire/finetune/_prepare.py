# SPDX-License-Identifier: MIT
"""Tokenizes a data file into the token files, a piece or a record at a time."""
import array
import itertools
import math
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

import numpy as np
from tqdm import tqdm

from ..errors import InputError
from ._chat import Chat, Encoded
from ._formats import DataFile
from ._records import BadRecord, Conversation, Layouts
from ._summary import printable
from ._tokens import NO_TARGET, POSITION, TOKENS, TRAINING, VALIDATION, WORD

TEXT_CONTEXT, RECORD_CONTEXT = 256, 1024  # by default
_VALIDATION_FRACTION = 0.05
_BAD_FRACTION_MAX, _BAD_NAMED_MAX, _BAD_AT_START_MAX = 0.1, 10, 100
_MARGIN, _PIECE_LEN = 1024, 1 << 16  # characters
_SHOWN_TOKENS = 60


class Reading(NamedTuple):
    """How to read a data file."""

    context: int | None  # the most tokens of a model's input
    context_max: int | None  # that the model allows
    validation: int  # the most samples that are held out
    fields: tuple[str, ...] = ()
    encoding: str | None = None


def text_tokens(tokenizer: Any, pieces: Iterable[str]) -> Iterator[list[int]]:
    """The tokens of the whole text. A token belongs to the piece in which it starts, and each piece is tokenized with
    a margin of its neighbours, so that no word is cut."""
    if not tokenizer.is_fast:
        yield from (tokenizer(piece, add_special_tokens=False, verbose=False)["input_ids"] for piece in pieces)
        return
    before = ""
    for piece, following in itertools.pairwise(itertools.chain(pieces, [""])):
        encoding = tokenizer(before + piece + following[:_MARGIN], add_special_tokens=False,
                             return_offsets_mapping=True, verbose=False)
        end = len(before) + len(piece) if following else math.inf
        yield [token for token, (start, _) in zip(encoding["input_ids"], encoding["offset_mapping"], strict=True)
               if len(before) <= start < end]
        before = piece[-_MARGIN:]


def _added_tokens(tokenizer: Any) -> tuple[list[int], list[int]]:
    """What the tokenizer puts before and after a text."""
    plain, whole = (tokenizer("a", add_special_tokens=adds)["input_ids"] for adds in (False, True))
    start = whole.index(plain[0]) if plain else len(whole)
    return whole[:start], whole[start + len(plain):]


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'s' * (count != 1)}"


class _Writer:
    def __init__(self, file: BinaryIO, tokenizer: Any, context: int) -> None:
        self._file, self._tokenizer, self.context = file, tokenizer, context
        self._before, self._after = _added_tokens(tokenizer)
        self.chat: Chat | None = None
        self.spans = array.array("q")
        self.further = array.array("q")  # the numbers of the samples that share a conversation with the one before
        self.tokens = self.targets = self.records = self.truncated = self.emptied = self.longest = 0
        self.shown: list[str] = []
        self.write_header()

    def write_header(self) -> None:
        """NumPy pads it to the same length for any number of tokens."""
        self._file.seek(0)
        np.lib.format.write_array_header_1_0(self._file, {"descr": WORD.str, "fortran_order": False,
                                                          "shape": (self.tokens,)})

    def _append(self, words: Any) -> None:
        self._file.write(np.asarray(words, WORD).tobytes())
        self.tokens += len(words)

    def add_text(self, pieces: Iterable[str], *, is_record: bool) -> None:
        """Windows overlap by a token, so that each is a target once. Only a record keeps its short last window."""
        start, end_token = self.tokens, self._tokenizer.eos_token_id
        after = [end_token] if is_record and end_token is not None else self._after
        for tokens in itertools.chain([self._before], text_tokens(self._tokenizer, pieces), [after]):
            self._append(tokens)
            if not self.shown and len(tokens) > len(self._before):
                self.shown = [f"  trained  {printable(self._tokenizer.decode(tokens[:_SHOWN_TOKENS]))}"]
        for first in range(start, self.tokens - (1 if is_record else self.context), self.context):
            self.spans.extend((first, min(first + self.context + 1, self.tokens)))
        self.targets += max(0, self.tokens - start - 1)

    def add_conversation(self, conversation: Conversation) -> None:
        self.chat = self.chat or Chat(self._tokenizer)
        parts, first = list(map(self.chat.encode, self.chat.gaps.samples(conversation))), len(self.spans) // 2
        for encoded in parts:
            self._add_encoded(encoded)
        self.further.extend(range(first + 1, len(self.spans) // 2))
        if len(self.spans) // 2 == first:
            self.emptied += 1
        else:
            self.truncated += any(len(encoded.tokens) > self.context + 1 for encoded in parts)

    def _add_encoded(self, encoded: Encoded) -> None:
        tokens, is_target = encoded
        self.longest = max(self.longest, len(tokens) - 1)
        targets = np.flatnonzero(is_target[:self.context + 1])
        if not len(targets):
            return
        tokens, is_target = tokens[:targets[-1] + 1], is_target[:targets[-1] + 1]
        self.spans.extend((self.tokens, self.tokens + len(tokens)))
        self._append(np.where(is_target, tokens, tokens | np.uint32(NO_TARGET)))
        self.targets += len(targets)
        if not self.shown:
            pairs = zip(tokens.tolist(), is_target, strict=True)
            for is_trained, run in itertools.groupby(pairs, lambda pair: pair[1]):
                text = printable(self._tokenizer.decode([token for token, _ in run]))
                self.shown.append(f"  {'trained' if is_trained else 'context'}  {text}")


def _add_records(writer: _Writer, data: DataFile, layouts: Layouts) -> list[str]:
    """Returns warnings about the records that it has skipped."""
    named, bad = [], 0
    for place, record in tqdm(data.records(), "tokenizing", unit=" records", delay=2, leave=False, disable=None):
        try:
            if isinstance(record, BadRecord):
                raise record
            if isinstance(sample := layouts.read(record), str):
                pieces = (sample[start:start + _PIECE_LEN] for start in range(0, len(sample), _PIECE_LEN))
                writer.add_text(pieces, is_record=True)
            else:
                writer.add_conversation(sample)
            writer.records += 1
        except BadRecord as error:
            bad += 1
            if bad <= _BAD_NAMED_MAX:
                named.append(f"{data.path}, {place}: {error}")
            if bad == _BAD_AT_START_MAX and not writer.records:
                break
    if bad and not writer.records:
        raise InputError(f"{named[0]}. No usable record was found")
    if bad > max(1, _BAD_FRACTION_MAX * (bad + writer.records)):
        raise InputError("\n  ".join([f"{bad:,} of the {bad + writer.records:,} records are bad; at most "
                                      f"{_BAD_FRACTION_MAX:.0%} are skipped:", *named]))
    more = [f"warning: skipped {_counted(bad - len(named), 'further bad record')}"] * (bad > len(named))
    return [f"warning: skipped {line}" for line in named] + more


def _truncation(writer: _Writer) -> list[str]:
    if not (writer.truncated or writer.emptied):
        return []
    return [f"warning: {_counted(writer.truncated + writer.emptied, 'record')} had over {writer.context} tokens "
            f"(--context), the longest {writer.longest:,}: {writer.truncated:,} truncated, and {writer.emptied:,} "
            "skipped because no answer was left"]


def _hold_out(writer: _Writer, directory: Path, most: int, is_text: bool) -> tuple[int, int]:
    """The end of a text, whose neighbouring windows are alike. Records from all over the file, which may be sorted."""
    spans = np.frombuffer(writer.spans, np.int64).reshape(-1, 2).astype(POSITION, copy=False)
    # A conversation's samples stay on one side.
    firsts = np.delete(np.arange(len(spans) + 1), np.frombuffer(writer.further, np.int64))
    total = len(firsts) - 1
    count = min(most, math.ceil(_VALIDATION_FRACTION * total))
    chosen = range(total - count, total) if is_text else np.random.RandomState(0).choice(total, count, replace=False)
    held = np.concatenate([np.arange(firsts[index], firsts[index + 1]) for index in chosen])
    np.save(directory / VALIDATION, spans[held[:most]])
    np.save(directory / TRAINING, np.delete(spans, held, axis=0))
    return len(spans) - len(held), min(most, len(held))


def prepare(path: Path, tokenizer: Any, reading: Reading, directory: Path) -> list[str]:
    """Returns a report. Gives the tokenizer a chat template if the data needs one and it has none."""
    layouts = Layouts(reading.fields)
    data = DataFile(path, layouts, reading.encoding)
    is_text, limit = data.format == "text", reading.context_max
    context = reading.context or min(TEXT_CONTEXT if is_text else RECORD_CONTEXT, limit or RECORD_CONTEXT)
    if limit and context > limit:
        raise InputError(f"--context is {context}; the model allows up to {limit}")
    if is_text and reading.fields:
        raise InputError(f"--fields needs records with {layouts.expected}, but {path} is plain text")
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / TOKENS).open("wb") as file:
        writer, warnings = _Writer(file, tokenizer, context), []
        if is_text:
            writer.add_text(tqdm(data.pieces(), "tokenizing", delay=2, leave=False, disable=None), is_record=False)
        else:
            warnings = _add_records(writer, data, layouts) + _truncation(writer)
        writer.write_header()
    if (usable := len(writer.spans) // 2 - len(writer.further)) < 2:
        if is_text:
            raise InputError(f"{path} has {writer.tokens} tokens; --context {context} needs {2 * context + 1}")
        raise InputError("; ".join([f"{path} has {_counted(usable, 'usable record')}; training and "
                                    "validation need at least 2", *warnings]))
    training, validation = _hold_out(writer, directory, reading.validation, is_text)
    contents = f"in windows of {context}" if is_text else f"in {_counted(writer.records, 'record')}"
    answers = f", {writer.targets:,} of them in answers" if writer.chat else ""
    report = [*warnings, f"{path} ({data.format}): {writer.tokens:,} tokens {contents}{answers}; "
                         f"{_counted(training, 'sample')} to train on and {validation} held out"]
    for warning, count in writer.chat.gaps.warnings.items() if writer.chat else ():
        report.append(f"warning: in {_counted(count, 'record')}, {warning}")
    if writer.chat and not writer.chat.has_own_template:
        report.append("the model has no chat template, so it gets a plain one, which is saved with the result")
    return [*report, "\n".join(["the first sample:", *writer.shown])]
