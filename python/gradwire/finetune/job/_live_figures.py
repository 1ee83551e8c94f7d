# SPDX-License-Identifier: MIT
"""Both sides of the connection on which a member sends its losses and its memory to the host during the run.

Every member sends what it knows, so it does not matter which is the main one, or whether the host trains at all.
"""

import contextlib
import math
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from ..._hosting.net._link import Link
from ..._hosting.net._messages import Disconnected, Message, declare_messages
from ..._json_files import write_object
from ..._terminal import log
from ...errors import InputError
from .._pieces import Figures
from .._settings import Settings
from ..result._metrics import Metrics, parse_curve, write_curves
from ._shared_validation import dial_host

_STATUS = "finetune.json"  # coordinator/status/finetune_status.c reads it.
_INTERVAL_S, _FAREWELL_S = 1, 0.5
_POINTS_MAX, _NAME_MAX, _COUNT_MAX = 4096, 300, 1 << 60
_DEVICES_MAX = 256

declare_messages(
    {
        "watch": {},
        "figures": {
            "training": list,
            "validation": list,
            "samples": int,
            "device": str,
            "peak_bytes": int,
            "usable_bytes": int,
        },
    }
)


def parse_figures(message: Message) -> Figures:
    counts = [message[name] for name in ("samples", "peak_bytes", "usable_bytes")]
    if not all(0 <= count < _COUNT_MAX for count in counts):
        raise InputError(f"a peer sent a size that is out of range; expected 0 to {_COUNT_MAX - 1}")
    training, validation = (parse_curve(message[name], "a peer's message") for name in ("training", "validation"))
    name = "".join(filter(str.isprintable, message["device"][:_NAME_MAX]))
    return Figures(training, validation, counts[0], name, counts[1], counts[2])


# ---------- the host ----------


class WatchedRun(NamedTuple):
    out: Path
    coordinator: Path  # its directory
    model: str
    settings: Settings
    epoch_samples: int
    sample_tokens: float  # the mean


class LiveFigures:
    """Keeps metrics.jsonl, loss.svg and the file for the dashboard up to date, from `begin` until `end`."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._run: WatchedRun | None = None
        self._metrics = Metrics({}, {}, 0, 0, 0)
        self._devices: dict[Link, dict[str, Any]] = {}
        self._has_warned = False

    def begin(self, run: WatchedRun) -> None:
        with self._lock, self._writing():
            self._run = run
            run.coordinator.mkdir(exist_ok=True)
            self._write_status(run)

    def end(self, final: Metrics | None = None) -> None:
        """`final` is from the result's report. Without it, the run is unfinished."""
        with self._lock, self._writing():
            run, self._run = self._run, None
            if run and final:
                self._metrics = final
                self._write_status(run)
            elif run and self._metrics.training:
                write_curves(run.out, self._metrics)

    @contextlib.contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if not self._has_warned:
                log(f"warning: cannot update the losses in --out: {error}")
            self._has_warned = True

    def _write_status(self, run: WatchedRun) -> None:
        status = {
            "model": "".join(filter(str.isprintable, run.model)),
            "epochs": run.settings.samples / run.epoch_samples,
            "epoch_steps": run.epoch_samples / run.settings.batch,
            "sample_tokens": run.sample_tokens,
            "validation": list(self._metrics.validation.items()),
            "devices": sorted(self._devices.values(), key=lambda device: device["name"]),
        }
        write_object(run.coordinator / _STATUS, status)

    def _add_losses(self, run: WatchedRun, figures: Figures) -> None:
        def merged(known: dict[int, float], new: dict[int, float]) -> dict[int, float]:
            """The first value of a step stays, since a member that has joined late may have a mean of fewer steps."""
            points = sorted(point for point in (new | known).items() if point[0] <= run.settings.steps)
            return dict(points[:_POINTS_MAX])

        training = merged(self._metrics.training, figures.training)
        validation = merged(self._metrics.validation, figures.validation)
        best_step = min(validation, key=validation.__getitem__, default=0)
        metrics = Metrics(training, validation, figures.samples, best_step, max(training, default=0))
        if training and metrics != self._metrics:
            self._metrics = metrics
            write_curves(run.out, metrics, is_growing=True)

    def _add_device(self, link: Link, figures: Figures) -> None:
        """A device that has left stays listed until it returns."""
        for other, device in list(self._devices.items()):
            is_replaced = device["name"] == figures.device and link not in self._devices
            if not device["is_connected"] and (is_replaced or len(self._devices) >= _DEVICES_MAX):
                del self._devices[other]
        self._devices[link] = {
            "name": figures.device,
            "peak_bytes": figures.peak_bytes,
            "usable_bytes": figures.usable_bytes,
            "is_connected": True,
        }

    def serve(self, link: Link) -> None:
        """Runs until the member disconnects."""
        try:
            while True:
                if not (message := link.poll(_INTERVAL_S, "figures")):
                    continue
                figures = parse_figures(message)
                with self._lock, self._writing():
                    if not self._run:
                        return  # The member then sends everything again.
                    self._add_device(link, figures)
                    self._add_losses(self._run, figures)
                    self._write_status(self._run)
        finally:
            with self._lock, self._writing():
                if self._run and link in self._devices:
                    self._devices[link]["is_connected"] = False
                    self._write_status(self._run)


# ---------- a member ----------


def _unsent(curve: dict[int, float], sent: dict[int, float]) -> list[tuple[int, float]]:
    return [(step, loss) for step, loss in curve.items() if step not in sent and math.isfinite(loss)]


def _send_changes(link: Link, read: Callable[[], Figures], ending: threading.Event) -> None:
    link.send("watch")
    sent, is_last = Figures({}, {}, 0, "", 0, 0), False
    while not is_last:
        is_last, figures = ending.is_set(), read()
        link.poll(0)  # It raises if the host has gone.
        if figures != sent:
            new_points = {
                "training": _unsent(figures.training, sent.training),
                "validation": _unsent(figures.validation, sent.validation),
            }
            link.send("figures", **(figures._asdict() | new_points))
        sent = figures
        ending.wait(_INTERVAL_S)


@contextlib.contextmanager
def sending_to_host(read: Callable[[], Figures]) -> Iterator[None]:
    """Calls `read` on a thread of its own, so that a slow or absent host never delays a step."""
    ending = threading.Event()

    def keep_sending() -> None:
        while not ending.is_set():
            with contextlib.suppress(Disconnected, InputError, OSError), dial_host() as link:
                _send_changes(link, read, ending)
            ending.wait(_INTERVAL_S)

    thread = threading.Thread(target=keep_sending, name="gradwire-figures", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ending.set()
        thread.join(_FAREWELL_S)
