# SPDX-License-Identifier: MIT
"""Processes that have imported the libraries of `finetune` by the time that its job is ready, and become its members.

Nothing is forked, and each process sees only its own GPU from its start, since importing may initialize the driver.
"""
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from ..._hosting.local._machine import Machine, device_environments
from ..._hosting.local._processes import Process, inherited_environment
from ..._hosting.local._worker import Worker
from .._settings import Settings
from ._directory import OFFLINE
from ._member_program import continue_as_member, import_libraries, try_4_bits

_LIBRARY_BYTES = 1 << 30  # about the memory that the imports take
# The host memory that preparing a job may leave in a member. For a GPU, that includes its driver and libraries.
_CPU_RESIDUE_MAX, _GPU_RESIDUE_MAX = 128 << 20, 2 << 30


class HeadStart:
    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._workers: dict[int, Worker] = {}  # by the index of their device

    def _environment(self, device: int) -> dict[str, str]:
        return {**inherited_environment(), **device_environments(self._machine)[device]}

    def begin(self, devices: Iterable[int]) -> None:
        """Starts a process for each of these devices that has none, as far as the memory allows."""
        for device in devices:
            has_memory = (len(self._workers) + 1) * _LIBRARY_BYTES <= self._machine.memory
            if has_memory and device not in self._workers:
                self._workers[device] = Worker("imports the libraries", {**self._environment(device), **OFFLINE})
                self._workers[device].preload(import_libraries)

    def try_4_bits(self, devices: Sequence[int], settings: Settings) -> int:
        """Raises unless these devices can use a base in 4 bits. Returns the disk space that their methods need.

        A device for whose process the memory is too small now is tried when its member starts.
        """
        self.begin(devices)
        started = [device for device in devices if device in self._workers]
        return sum(self._workers[device].run(try_4_bits, settings, self._machine.devices[device]) for device in started)

    def first_environment(self) -> dict[str, str]:
        """Returns the variables with which a process must start if `adopt` is to take it."""
        return self._environment(0)

    def adopt(self, worker: Worker) -> None:
        """Keeps the process that has prepared the job for the first device, unless a new one would be much smaller."""
        residue_bytes = worker.drop()
        allowed_bytes = _CPU_RESIDUE_MAX if self._machine.devices[0].kind == "cpu" else _GPU_RESIDUE_MAX
        if residue_bytes > allowed_bytes:
            worker.close()
        else:
            self._workers[0] = worker

    def take(self, device: int, directory: Path, environment: Mapping[str, str]) -> Process | None:
        """Returns the running member of that device, or None if there is no process for it."""
        worker = self._workers.pop(device, None)
        return worker.become(continue_as_member, directory.absolute(), environment) if worker else None

    def keep_only(self, devices: Iterable[int]) -> None:
        for device in self._workers.keys() - set(devices):
            self._workers.pop(device).close()

    def close(self) -> None:
        self.keep_only([])
