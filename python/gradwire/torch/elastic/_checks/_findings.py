# SPDX-License-Identifier: MIT
"""Brings a member's findings about the run's result to the main member, whose output the user reads.

They travel as a bulletin, and with the state for a member that joins later. Both are lines of "TOPIC TEXT".
One such line has the sender's learning rates, for the others to compare. A *refusal* is a finding that the main
member raises as an error, at a moment when it can still write a checkpoint.
"""

import contextlib
from typing import NamedTuple

from ...._terminal import plain
from ...._terminal import log
from ...._elastic._console import Warnings

_MAGIC = b"findings\n"  # A stored state, which is the other kind of bulletin, begins with a length.
_NOTE_TOPIC = "realigned"
_REFUSAL_TOPIC = "refused"
_TOPICS = (_NOTE_TOPIC, _REFUSAL_TOPIC)
_TEXT_MAX = 1000
_RATES_TOPIC = "rates"
_RATES_MAX = 64


class Rates(NamedTuple):
    decisions: int  # that the schedulers have made
    values: list[float]


class Findings(Warnings):
    def __init__(self) -> None:
        super().__init__()
        self.member_name = ""
        self.has_news = False  # for the other members
        self._texts: dict[str, str] = {}  # of all members, by topic
        self._unshown: list[str] = []  # topics of other members
        self._rates = self.received_rates = Rates(0, [])

    def _keep(self, topic: str, line: str) -> None:
        if topic not in self._texts:
            self._texts[topic] = f"member {self.member_name} reports: {plain(line)}"[:_TEXT_MAX]
            self.has_news = True

    def refuse(self, line: str) -> None:
        self._keep(_REFUSAL_TOPIC, line)

    @property
    def refusal(self) -> str | None:
        """The first of any member."""
        return self._texts.get(_REFUSAL_TOPIC)

    def note_realignments(self, line: str) -> None:
        """Passes on a line that is no warning, since the cause may be harmless."""
        self._keep(_NOTE_TOPIC, line)

    def share_rates(self, rates: Rates) -> None:
        self.has_news |= rates.decisions != self._rates.decisions
        self._rates = rates

    def encode(self) -> bytes:
        lines = list(map(" ".join, self._texts.items()))
        if self._rates.decisions:
            lines.append(" ".join(map(str, [_RATES_TOPIC, self._rates.decisions, *self._rates.values[:_RATES_MAX]])))
        return _MAGIC + "\n".join(lines).encode(errors="replace")

    def receive(self, data: bytes) -> bool:
        """Returns False if those are not findings. Unknown topics are dropped."""
        if not data.startswith(_MAGIC):
            return False
        for line in data.removeprefix(_MAGIC).decode(errors="replace").split("\n"):
            topic, _, text = line.partition(" ")
            if topic == _RATES_TOPIC:
                with contextlib.suppress(ValueError):
                    decisions, *values = text.split()
                    self.received_rates = Rates(int(decisions), list(map(float, values)))
            elif topic in _TOPICS and topic not in self._texts:
                self._texts[topic] = plain(text)[:_TEXT_MAX]
                self._unshown.append(topic)
        return True

    @property
    def has_unshown(self) -> bool:
        return bool(self._unshown)

    def show_received(self) -> None:
        topics, self._unshown = self._unshown, []
        for topic in topics:
            if topic == _NOTE_TOPIC:
                log(self._texts[topic])
