# SPDX-License-Identifier: MIT
"""Brings a sum from the devices into the library's vector, a few pieces at a time."""
from collections import deque
from collections.abc import Iterable

from torch import Tensor

from .._staging import PIECES_IN_FLIGHT, Download
from ._sums import Piece


class Downloads:
    """Devices write only to pinned buffers. The vector is written inside these calls, so never after `cancel`."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[int, Tensor, Tensor]] = deque()  # the first float, the source and the target
        self._in_flight: deque[tuple[int, Download, Tensor]] = deque()  # full if any is waiting

    def _start_waiting(self) -> None:
        while self._waiting and len(self._in_flight) < PIECES_IN_FLIGHT:
            first, source, target = self._waiting.popleft()
            self._in_flight.append((first, Download(source), target))

    def _finish_oldest(self) -> None:
        _, download, target = self._in_flight.popleft()
        target.copy_(download.result())

    def queue(self, pieces: Iterable[Piece], vector: Tensor) -> None:
        """Does not wait for a device."""
        self._waiting.extend((first, source, vector[first:first + source.numel()]) for first, source in pieces)
        self._start_waiting()

    def start(self, piece: Piece, vector: Tensor) -> None:
        """Waits for an earlier piece if the ring is full."""
        assert not self._waiting
        if len(self._in_flight) == PIECES_IN_FLIGHT:
            self._finish_oldest()
        self.queue([piece], vector)

    def complete(self, end: int) -> None:
        """The pieces that start before that float, if they were queued in order. Later ones are started."""
        while self._in_flight and self._in_flight[0][0] < end:
            self._finish_oldest()
            self._start_waiting()

    def cancel(self) -> None:
        self._waiting.clear()
        self._in_flight.clear()
