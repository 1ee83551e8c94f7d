# SPDX-License-Identifier: MIT
"""What one `gradwire join` stores of its part in a run, so that the same command can continue it."""
import secrets
from pathlib import Path

from ...errors import InputError
from .. import _migration
from .._phase import JoinerPhase
from ..local._processes import write_private


class Slot:
    def __init__(self, directory: Path) -> None:
        instance_file = directory / "instance"
        if not instance_file.exists():
            write_private(instance_file, secrets.token_hex(8))
        self.instance = instance_file.read_text()  # the host knows a repeated command by it
        self._phase_file = directory / "phase"
        try:
            self.phase = JoinerPhase(self._phase_file.read_text())
        except FileNotFoundError:
            self.phase = _migration.joiner_phase(directory)
        except ValueError:
            raise InputError(f"{self._phase_file} is damaged; delete it") from None

    def enter(self, phase: JoinerPhase) -> None:
        if phase is not self.phase:
            write_private(self._phase_file, phase)
            self.phase = phase
            _migration.remove_markers(self._phase_file.parent)
