# SPDX-License-Identifier: MIT
"""Decides what `gradwire status` says of a machine between a pool's runs: that it waits, or why it cannot join."""

import math
import shutil
import time

from ..._cache import cache_directory
from ..._native import program
from ..._terminal import log
from ...errors import Error
from ..local._session import SESSION
from ..net._dialling import NotReached
from ..net._messages import Message
from ._packages import check_own_version
from ._slot import check_cache

_CHECK_S = 3


def _local_obstacle() -> str:
    try:
        program("node")
        check_cache()
        space = shutil.disk_usage(cache_directory())
    except (Error, OSError) as error:
        return str(error)
    is_full = space.total > 0 and space.free == 0  # Some file systems report no sizes.
    return f"the disk of {cache_directory()} is full" if is_full else ""


class Readiness:
    """What the host has answered holds until its next answer, since it is silent between runs."""

    def __init__(self, *, is_redirected: bool) -> None:
        """A machine `is_redirected` by --address. An address on loopback is then a tunnel, and not the host itself."""
        self._is_redirected = is_redirected
        self._host_obstacle = self._path_obstacle = self._local_obstacle = ""
        self._checked = -math.inf
        self.skip_reason = ""  # The latest run was skipped for this reason, which may not apply to the next.

    def note_answer(self, description: Message) -> None:
        self._host_obstacle = self._path_obstacle = ""
        try:
            check_own_version(description)
        except Error as error:
            self._host_obstacle = str(error)

    def note_bad_answer(self, error: Error) -> None:
        self._host_obstacle, self._path_obstacle = str(error), ""

    def note_unreached(self, error: NotReached) -> None:
        if error.is_key_refused:
            self._host_obstacle, self._path_obstacle = "the host has refused this ticket; it may have a new one", ""
        elif error.lacks_tunnel and self._is_redirected:
            self._path_obstacle = "nothing listens at its --address; start the tunnel"
        else:
            self._path_obstacle = error.broken_path

    def publish(self) -> None:
        if time.monotonic() - self._checked >= _CHECK_S:
            earlier, self._local_obstacle = self._local_obstacle, _local_obstacle()
            self._checked = time.monotonic()
            if self._local_obstacle not in ("", earlier):
                log(f"this machine cannot join, and stays in the pool: {self._local_obstacle}")
        if obstacle := self._local_obstacle or self._path_obstacle or self._host_obstacle:
            SESSION.note_phase("cannot join")
            SESSION.note_activity(obstacle)
        else:
            SESSION.note_waiting()
            SESSION.note_activity(self.skip_reason and f"it has skipped the latest: {self.skip_reason}")
