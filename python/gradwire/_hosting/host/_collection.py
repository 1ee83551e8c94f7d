# SPDX-License-Identifier: MIT
"""The part of the host's state machine that knows which machine has which files, and collects them. It does no I/O.

DESIGN: a joiner deletes its files when it is released, so the host releases it only once its own record says that they
have arrived. No other decision waits for the record, and so a full disk does not stop the training.
"""

import dataclasses
from collections.abc import Iterator
from typing import Any

from .._events import Activity, Log, Report
from .._phase import Progress
from ._events import Action, Collect, Delivered, Refuse, Release, Store, Stored

_STORE_RETRY_S = 5


class Collection:
    def __init__(self, progress: Progress, *, has_single_result: bool) -> None:
        self.progress = progress
        self.reports: dict[str, Report] = {}  # These machines are connected.
        self.failed_at_end: set[str] = set()
        self.refused: set[str] = set()  # These do not connect to this command again by themselves.
        self.lost_saver = ""  # The main member has failed on this machine.
        self._has_single_result = has_single_result
        self._stored = progress
        self._is_storing = False
        self._retry_time: float | None = None  # It is set while the record cannot be written.
        self._in_transfer: set[str] = set()
        self._awaiting_release: set[str] = set()

    def update(self, **fields: Any) -> None:
        self.progress = dataclasses.replace(self.progress, **fields)

    @property
    def is_result_recorded(self) -> bool:
        return self._stored.has_result

    @property
    def is_busy(self) -> bool:
        """Whether files or the record are being written. A transfer ends, at the latest, with its connection."""
        return self._is_storing or bool(self.machines(Activity.HOLDING))

    def machines(self, activity: Activity) -> set[str]:
        return {name for name, report in self.reports.items() if report.activity is activity}

    def absent(self, machines: frozenset[str]) -> set[str]:
        return set(machines) - self.reports.keys()

    def forget(self, machine: str) -> None:
        """Notes that the machine has nothing further to deliver."""
        progress, gone = self.progress, {machine}
        self.update(
            unreported=progress.unreported - gone, owing=progress.owing - gone, unstored=progress.unstored - gone
        )
        if progress.saver == machine and not progress.has_result:
            self.lost_saver = machine
            self.update(saver="")

    def _has_main_result(self, report: Report) -> bool:
        if self._has_single_result and report.activity is Activity.HOLDING:
            return report.has_files
        return report.is_main and report.activity is not Activity.IDLE

    def on_report(self, machine: str, report: Report) -> None:
        self.reports[machine] = report
        self.refused.discard(machine)
        if report.activity is Activity.IDLE:
            if report.has_finished and machine in self.progress.unreported:
                self.failed_at_end.add(machine)
                if report.is_main:
                    self.lost_saver = machine
            self.forget(machine)
        elif machine not in self._awaiting_release:
            self.update(unreported=self.progress.unreported | {machine})
            if report.has_finished or report.has_files:
                self.update(owing=self.progress.owing | {machine})

    def on_left(self, machine: str) -> None:
        self.reports.pop(machine, None)
        self._in_transfer.discard(machine)
        self._awaiting_release.discard(machine)

    def on_delivered(self, event: Delivered) -> Iterator[Action]:
        if event.machine not in self._in_transfer:  # Its connection has ended, so it will offer the files again.
            return
        self._in_transfer.remove(event.machine)
        if event.error:
            self.update(unstored=self.progress.unstored | {event.machine})
            yield from self._refuse(event.machine, event.error)
        else:
            self._accept(event.machine)

    def on_stored(self, event: Stored, now: float) -> Iterator[Action]:
        self._is_storing = False
        if not event.error:
            self._stored, self._retry_time = event.progress, None
            return
        if self._retry_time is None:
            yield Log(f"warning: cannot record the run's progress: {event.error}")
        self._retry_time = now + _STORE_RETRY_S
        for machine in sorted(self._awaiting_release):
            yield from self._refuse(machine, event.error)

    def _refuse(self, machine: str, error: str) -> Iterator[Action]:
        self.on_left(machine)
        self.refused.add(machine)
        yield Log(f"cannot store the result from {machine}: {error}")
        yield Refuse(machine, f"it cannot store the result: {error}")

    def _accept(self, machine: str) -> None:
        if self._has_main_result(self.reports[machine]) and not self.progress.has_result:
            self.update(saver=machine, has_result=True)
        self.forget(machine)
        self._awaiting_release.add(machine)

    def collect(self) -> Iterator[Action]:
        for machine, report in self.reports.items():
            if self._has_main_result(report) and not self.progress.saver:
                self.update(saver=machine)
        for machine in sorted(self.machines(Activity.HOLDING) - self._in_transfer - self._awaiting_release):
            is_duplicate = self._has_single_result and self.progress.has_result
            would_mix_results = self._has_single_result and self._in_transfer
            if is_duplicate or not self.reports[machine].has_files:
                self._accept(machine)
            elif not would_mix_results:
                self._in_transfer.add(machine)
                yield Collect(machine)

    def store_and_release(self, now: float, *, is_urgent: bool = False) -> Iterator[Action]:
        if self._is_storing:
            return
        if self._stored == self.progress:
            yield from self._release()
        elif is_urgent or self._awaiting_release or self._retry_time is None or now >= self._retry_time:
            self._is_storing = True
            yield Store(self.progress)

    def _release(self) -> Iterator[Action]:
        for machine in sorted(self._awaiting_release):
            self.reports[machine] = Report(Activity.IDLE)
            yield Release(machine)
        self._awaiting_release.clear()
