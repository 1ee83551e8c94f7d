# SPDX-License-Identifier: MIT
"""Writes the stream that the coordinator reads."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, BinaryIO

from .._terminal import plain

if TYPE_CHECKING:
    from numpy.typing import NDArray

_LINE_LEN_MAX = 980
_WARNINGS_MAX = 10  # of one kind


class Stream:
    def __init__(self, pipe: BinaryIO) -> None:
        self._pipe = pipe
        self._warnings: dict[str, set[str]] = {}
        self._has_doubt = False

    def line(self, text: str) -> None:
        """A long message loses its middle, because it begins with the place and ends with the advice."""
        data = plain(text).encode()
        if len(data) > _LINE_LEN_MAX:
            half = _LINE_LEN_MAX // 2
            data = (data[:half] + b" ... " + data[-half:]).decode(errors="ignore").encode()
        self._pipe.write(data + b"\n")
        self._pipe.flush()

    def has_warned(self, problem: str) -> bool:
        return problem in self._warnings

    def warn(self, place: str, problem: str) -> None:
        """Names each place once, although a file is read more than once."""
        places = self._warnings.setdefault(problem, set())
        if place in places or len(places) == _WARNINGS_MAX:
            return
        places.add(place)
        ending = " (further cases are not listed)" if len(places) == _WARNINGS_MAX else ""
        self.line(f"warning {place}: {problem}{ending}")

    def doubt(self, text: str) -> None:
        """Refuses a new job, but lets one with finished tiles continue. Only the first counts."""
        if not self._has_doubt:
            self.line(f"doubt {text}")
        self._has_doubt = True

    def rows(self, values: "NDArray[Any]", ids: Sequence[bytes]) -> None:
        self.line(f"rows {len(values)}")
        self._pipe.write(values.ravel().data)
        self._pipe.write(b"".join(name + b"\0" for name in ids))
