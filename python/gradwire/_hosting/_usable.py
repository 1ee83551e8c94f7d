# SPDX-License-Identifier: MIT
"""Chooses the devices of a machine that get a member."""

from collections.abc import Sequence

from .._terminal import counted
from ._kind import JobKind, Settings
from .local._machine import Machine


class Usable:
    """The host and a joiner derive this from the same description and settings, so they agree."""

    def __init__(self, machine: Machine, kind: JobKind, settings: Settings) -> None:
        self.indices: list[int] = []  # These devices get a member.
        self.refusals: list[str] = []  # There is a sentence about each other device.
        self._names: list[str] = []
        for index, device in enumerate(machine.devices):
            name = f"{device.name} (device {index})" if len(machine.devices) > 1 else device.name
            if reason := kind.why_unusable(settings, device):
                self.refusals.append(f"the {name} of {machine.name} cannot help: {reason}")
            else:
                self.indices.append(index)
                self._names.append(name)

    def starting_text(self, *, is_only_machine: bool = False, own_devices: Sequence[str] = ()) -> str:
        """`own_devices` is as in `Launch`."""
        names = own_devices or self._names
        devices = ", ".join(names)
        if is_only_machine:
            return f"starting on {devices}"
        return f"starting {counted(len(names), 'member')} on {devices}"
