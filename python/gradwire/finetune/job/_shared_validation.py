# SPDX-License-Identifier: MIT
"""Both sides of the connection on which the host hands out the pieces of a validation, and passes their figures on.

DESIGN: a member never waits for another. Once every piece has been started, it computes one that a different member is
working on too, and whichever is second abandons it. So a slow, hung or dead member needs no deadline. Elastic's own
exchanges cannot do this job: each is an optimizer step, which changes the weights and the position in the run.
"""
import contextlib
import functools
import os
import threading
from pathlib import Path

from ..._hosting.joiner._route import present_host_address
from ..._hosting.net._link import Link, dial
from ..._hosting.net._messages import Disconnected, Message, declare_messages
from ..._terminal import log
from ...errors import Error, InputError
from .._pieces import ANSWER_MAX, PIECES_MAX, Compute, Figure

_NAME_MAX = 64
_KEPT_MAX = 64  # validations whose figures a late member can still get
_POLL_S, _DIAL_S = 0.02, 3

declare_messages({
    "validate": {"name": str, "pieces": int},
    "piece": {"index": int},
    "figure": {"index": int, "loss": float, "answer": [int], "matches": int},
})


def _index(message: Message, count: int) -> int:
    if not 0 <= message["index"] < count:
        raise InputError(f"a peer named an invalid piece of a validation; expected 0 to {count - 1}")
    return int(message["index"])


def parse_figure(message: Message, count: int) -> tuple[int, Figure]:
    if len(message["answer"]) > ANSWER_MAX:
        raise InputError(f"a peer sent an answer of {len(message['answer'])} tokens; the maximum is {ANSWER_MAX}")
    return _index(message, count), Figure(message["loss"], message["answer"], message["matches"])


# ---------- the host ----------

class _Tally:
    """The state of one validation, for the threads of all its connections."""

    def __init__(self, count: int) -> None:
        self._lock = threading.Lock()
        self._figures: dict[int, Figure] = {}
        self._workers = [0] * count  # the members that have been given each piece, and are still connected

    def figures(self) -> dict[int, Figure]:
        with self._lock:
            return dict(self._figures)

    def add(self, index: int, figure: Figure) -> None:
        with self._lock:
            self._figures.setdefault(index, figure)

    def assign(self) -> int | None:
        """Returns the first unfinished piece with the fewest workers, or None if all are finished."""
        with self._lock:
            unfinished = [index for index in range(len(self._workers)) if index not in self._figures]
            if not unfinished:
                return None
            chosen = min(unfinished, key=lambda index: self._workers[index])
            self._workers[chosen] += 1
            return chosen

    def release(self, index: int) -> None:
        with self._lock:
            self._workers[index] -= 1


class Validations:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tallies: dict[tuple[str, int], _Tally] = {}  # the oldest comes first

    def _tally(self, name: str, count: int) -> _Tally:
        if len(name) > _NAME_MAX or not 1 <= count <= PIECES_MAX:
            raise InputError(f"a peer's validation is invalid; expected a name of up to {_NAME_MAX} characters, and 1 "
                             f"to {PIECES_MAX} pieces")
        with self._lock:
            tally = self._tallies.setdefault((name, count), _Tally(count))
            if len(self._tallies) > _KEPT_MAX:
                del self._tallies[next(iter(self._tallies))]
            return tally

    def serve(self, link: Link, name: str, count: int) -> None:
        """Runs until the member disconnects."""
        tally, piece = self._tally(name, count), None
        sent: set[int] = set()
        try:
            while True:
                for index, figure in tally.figures().items():
                    if index not in sent:
                        link.send("figure", index=index, **figure._asdict())
                        sent.add(index)
                is_idle = piece is None or piece in sent
                if is_idle and (piece := tally.assign()) is not None:
                    link.send("piece", index=piece)
                if message := link.poll(_POLL_S, "figure"):
                    tally.add(*parse_figure(message, count))
        finally:
            if piece is not None:
                tally.release(piece)


# ---------- a member ----------

class _Overtaken(BaseException):
    """A different member has finished the piece. It passes through the model's code, which must not catch it."""


def _work(link: Link, count: int, compute: Compute, figures: dict[int, Figure]) -> None:
    """Fills `figures` with what the host sends, so that all members get the same."""
    def check_needed(piece: int) -> None:
        while message := link.poll(0, "figure"):
            figures.update([parse_figure(message, count)])
            if piece in figures:
                raise _Overtaken

    while len(figures) < count:
        message = link.receive("piece", "figure")
        if message["type"] == "figure":
            figures.update([parse_figure(message, count)])
            continue
        piece = _index(message, count)
        with contextlib.suppress(_Overtaken):
            figure = compute(piece, functools.partial(check_needed, piece))
            link.send("figure", index=piece, **figure._asdict())


def dial_host() -> Link:
    try:
        return dial(present_host_address(), Path(os.environ["GRADWIRE_KEY_FILE"]), _DIAL_S)
    except Error as error:
        raise Disconnected(str(error)) from None


def share_through_host(name: str, count: int, compute: Compute) -> list[Figure]:
    figures: dict[int, Figure] = {}
    try:
        with dial_host() as link:
            link.send("validate", name=name, pieces=count)
            _work(link, count, compute, figures)
    except Disconnected:
        log("the host does not answer, so this member completes the validation alone")
    return [figures[index] if index in figures else compute(index, lambda: None) for index in range(count)]
