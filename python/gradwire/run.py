# SPDX-License-Identifier: MIT
"""A training run in the background: one gradwire-coordinator process."""
import atexit
import contextlib
import json
import os
import signal
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from . import _cards
from ._addresses import Address, optional_address_text
from ._coordinator import FilePath, Json, failure
from ._coordinator_process import Coordinator
from ._messages import resume_call, reword, speed_advice
from ._scratch import SCRATCH, keep, keep_after
from ._warnings import warn_caller, warning_in, warnings_in
from .errors import InputError

Progress = Callable[[Json], object]
_STOPPED = 4
_FALLBACK = "computing on the CPU instead of "  # The coordinator has passed this warning on as an event.


@dataclass(frozen=True)
class Nodes:
    """Where a run computes: on `count` nodes started on this machine, or on as many that join at `listen`.

    With a count of 0, the coordinator computes, or a node for each card if the run uses several. The other fields are
    its command-line options.
    """

    count: int = 0
    listen: Address | None = None
    threads: int | None = None
    token_file: FilePath | None = None
    impair: str | None = None

    def arguments(self) -> list[str]:
        key, listen = self.token_file, optional_address_text(self.listen)
        count = "auto" if str(self.count) == "0" and not listen else self.count
        options = {"--nodes" if listen else "--standalone": count, "--listen": listen,
                   "--threads": self.threads, "--token-file": None if key is None else os.fsdecode(key),
                   "--impair": self.impair}
        return [str(word) for option in options.items() if option[1] is not None for word in option]


class Run:
    """Comes from `Model.start`. Iterating yields the progress events; leaving a `with` block stops the run."""

    _has_advised = False  # Advice on speed would be the same for every fit of a sweep, so a process gets it once.

    def __init__(self, arguments: Sequence[FilePath], nodes: int | Nodes, directory: Path,
                 on_end: Callable[[Json | None], None], *, can_resume: bool = False,
                 device: str | None = None) -> None:
        self._directory = directory
        self._can_resume = can_resume
        self._is_advising = False
        self._scratch = [*directory.glob(f"{SCRATCH}*"), *directory.resolve().glob(f"{SCRATCH}*")]
        self._on_end = on_end  # It refers to the model, whose collection would remove a temporary directory.
        self._has_ended = False
        self._nodes = nodes if isinstance(nodes, Nodes) else Nodes(nodes)
        self._issued_warnings: set[str] = set()
        self._closing_warnings: list[str] | None = None
        self._placement = [*self._nodes.arguments(), *_cards.arguments(device)]
        self._coordinator = Coordinator([*arguments, *self._placement])
        atexit.register(self._at_exit, os.getpid())

    @property
    def directory(self) -> Path:
        """The run directory. Once its name is known, a temporary one with a checkpoint outlives the model."""
        keep(self._directory)
        return self._directory

    @property
    def _summary(self) -> Json | None:
        return self._coordinator.summary

    @property
    def address(self) -> str:
        """Where remote nodes join. Waits until the coordinator listens."""
        if not self._nodes.listen:
            raise InputError("a local run has no address; pass nodes=Nodes(count, listen=...)")
        address = self._coordinator.wait_for_address()
        if address is None:
            raise failure(self._coordinator.wait(), self._coordinator.error_text, self._scratch)
        return address

    def __iter__(self) -> Iterator[Json]:
        for event in self._coordinator.events():
            self._take_note(event)
            yield event
        for warning in self._read_closing_warnings():
            self._warn(warning)

    def _take_note(self, event: Json) -> None:
        note = event.get("note", "")
        if warning := warning_in(note):
            self._warn(warning)
        elif note.startswith("continuing the unfinished run"):
            self._warn(note)
        elif not Run._has_advised and (advice := speed_advice(note)):
            Run._has_advised = self._is_advising = True
            self._warn(advice)
        elif event.get("event") == "advice" and self._is_advising and self._can_resume:
            self._warn(note)

    def _warn(self, text: str) -> None:
        """Issues each text once, because the coordinator and its local nodes notice the same things."""
        message = reword(text, self._scratch)
        if message not in self._issued_warnings:
            self._issued_warnings.add(message)
            warn_caller(message)

    def _read_closing_warnings(self) -> list[str]:
        """Returns the warnings that are not events, once the coordinator has ended.

        They are kept, because the logs of the local nodes may be deleted with the run's directory.
        """
        if self._closing_warnings is None:
            lines = self._coordinator.error_text.splitlines() + self._local_node_output()
            self._closing_warnings = warnings_in(lines) + (self._summary or {}).get("warnings", [])
        return self._closing_warnings

    def _local_node_output(self) -> list[str]:
        """Without a summary of work that this process has done, the logs may be those of an earlier run."""
        if self._nodes.listen or not self._summary or self._summary.get("nothing_to_do"):
            return []
        lines = []
        for number in range(1, (self._nodes.count or self._summary.get("nodes", 0)) + 1):
            with contextlib.suppress(FileNotFoundError):
                lines += (self._directory / f"n{number}.log").read_text(errors="replace").splitlines()
        return [line for line in lines if _FALLBACK not in line]

    def done(self) -> bool:
        return self._coordinator.exit_code() is not None

    def _halt(self) -> None:
        """Stops the run if it still runs, and hands its weights to the model, unless it stays silent after Ctrl-C."""
        self._coordinator.stop()
        try:
            if not self._coordinator.wait_for_stop():
                return
        except KeyboardInterrupt:
            self._coordinator.process.terminate()
            raise
        atexit.unregister(self._at_exit)
        if not self._has_ended:
            self._has_ended = True
            self._read_closing_warnings()
            if self._summary:
                self._summary.update(json.loads((self._directory / "summary.json").read_bytes()))
                with open(self._directory / "run.jsonl", "rb") as steps:
                    self._summary["losses"] = [step["loss"] for step in map(json.loads, steps) if "loss" in step]
            self._on_end(self._summary)

    def _at_exit(self, owner: int) -> None:
        if os.getpid() == owner:
            self._halt()

    def wait(self, progress: Progress | None = None) -> Json:
        """Passes each event to `progress` and returns the summary. Any exception, Ctrl-C too, stops the run first."""
        summary = self._wait(progress)
        if self._can_resume and summary.get("checkpoint"):  # The caller learns its path.
            keep(self._directory)
        return summary

    def _wait(self, progress: Progress | None = None) -> Json:
        try:
            for event in self:
                if progress:
                    progress(event)
        except BaseException as error:
            self._halt()
            self._add_resume_note(error)
            raise
        self._halt()
        code = self._coordinator.wait()
        if code in (0, _STOPPED) or (self._coordinator.is_stopping and code == -signal.SIGTERM):
            return self._summary or {"outcome": "stopped", "steps": 0, "losses": []}
        run_error = failure(code, self._coordinator.error_text, self._scratch)
        self._add_resume_note(run_error)
        raise run_error

    def _add_resume_note(self, error: BaseException) -> None:
        code = self._coordinator.exit_code()
        lacks_summary = code is None or code < 0
        has_checkpoint = (self._summary or {}).get("checkpoint") or (
            lacks_summary and any(self._directory.glob("ckpt-*[0-9]")))
        if self._can_resume and has_checkpoint and keep_after(error, self._directory):
            call = resume_call(str(self._directory), self._placement)
            error.add_note(f"The run has a checkpoint; continue with {call}.")

    def stop(self) -> Json:
        """Ends the run after the current step, with a checkpoint, and returns the summary."""
        self._halt()
        return self.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self._halt()
        if not error_type:
            self._wait()
