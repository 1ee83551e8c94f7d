# SPDX-License-Identifier: MIT
"""Streams the values of a JSON file of any size."""

import json
import re
from collections.abc import Iterator
from typing import Any, TextIO

from .errors import InputError

_PIECE_LEN, RECORD_MAX = 1 << 16, 1 << 26  # characters
_TOKEN_LEN_MAX = 16  # a JSON error this close to the end of the buffer may come from a token that continues
BLANK = "\ufeff\x1a\0 \t\n"  # joined files have byte order marks within them, and old ones end in Ctrl-Z
_BETWEEN = re.compile(f"[{BLANK},]*")


class JsonValues:
    """Values in an array or one after another, of which only the current one is in memory."""

    def __init__(
        self, file: TextIO, start: int, decoder: json.JSONDecoder, too_deep: str, *, is_one_value: bool = False
    ) -> None:
        """It skips `start` characters. `too_deep` is the message for a value that exhausts the stack.

        A value that exceeds the buffer is parsed again with a larger one. `is_one_value` starts with the largest.
        """
        self._piece_len = 2 * RECORD_MAX if is_one_value else _PIECE_LEN
        self._decoder, self._too_deep = decoder, too_deep
        self._file, self._text, self._index = file, "", 0
        self.line = 1 + file.read(start).count("\n")

    def _read_more(self) -> bool:
        rest = self._text[self._index :]
        if len(rest) > RECORD_MAX:
            raise InputError(f"the record in line {self.line} has over {RECORD_MAX:,} characters, which is the limit")
        more = self._file.read(max(self._piece_len, len(rest)))
        more += self._file.readline(2 * _PIECE_LEN)  # A record that is cut off would be parsed twice.
        self._text, self._index = rest + more, 0
        return bool(more)

    def _move_to(self, index: int) -> None:
        if (first := self._text.find("\n", self._index, index)) >= 0:  # Finding is much faster than counting.
            self.line += self._text.count("\n", first, index)
        self._index = index

    def _peek(self) -> str:
        while True:
            between = _BETWEEN.match(self._text, self._index)
            assert between
            self._move_to(between.end())
            if self._index < len(self._text) or not self._read_more():
                return self._text[self._index : self._index + 1]

    def _value(self) -> Any:
        while True:
            try:
                value, end = self._decoder.raw_decode(self._text, self._index)
            except json.JSONDecodeError as error:
                line = self.line + self._text.count("\n", self._index, error.pos)
                may_continue = error.msg.startswith("Unterminated") or error.pos > len(self._text) - _TOKEN_LEN_MAX
                if not (may_continue and self._read_more()):
                    raise InputError(f"line {line} is not JSON ({error.msg.removesuffix(' at')})") from None
            except RecursionError:
                raise InputError(f"line {self.line}: {self._too_deep}") from None
            except MemoryError:
                raise InputError(f"the record in line {self.line} does not fit in memory") from None
            except ValueError as error:
                raise InputError(f"the record in line {self.line} cannot be read ({error})") from None
            else:
                self._move_to(end)
                return value

    def values(self) -> Iterator[tuple[int, Any]]:
        """Yields each outermost value with its first line."""
        while self._peek():
            yield self.line, self._value()

    def records(self, *, is_wrapped: bool) -> Iterator[tuple[int, Any]]:
        """Yields each value with its first line. An outermost array stands for its elements."""
        is_in_array = False
        while character := self._peek():
            if character != ("]" if is_in_array else "["):
                yield self.line, self._value()
                continue
            self._move_to(self._index + 1)
            is_in_array = not is_in_array
            if is_wrapped and not is_in_array:
                return
        if is_in_array:
            raise InputError(f"the array has no end in line {self.line}; the file may have been cut off")
