# SPDX-License-Identifier: MIT
"""What the host and a joiner store of their part in a run, so that the next command can continue it."""

import dataclasses
from enum import StrEnum, auto

HOST = "."  # It stands for the host among the names of machines, which have no dots.


class Phase(StrEnum):
    PREPARING = auto()  # The run has a ticket, but no settings.
    STARTING = auto()  # It has settings, but no step is known, so a different command may still replace it.
    TRAINING = auto()  # It has taken a step. From here on, its arguments and settings are binding.
    SAVING = auto()  # The last step is done, and the host's members may be writing the result.
    REPEATING = auto()  # Saving did not complete, so the members must run again from their checkpoints.
    COLLECTING = auto()  # The host's members have ended, and other machines may still owe their files.
    COMPLETING = auto()  # The result is on the host, which may still have to merge it.
    FINISHED = auto()  # The ticket is void, and the run's private files may be deleted.

    @property
    def is_binding(self) -> bool:
        return self not in (Phase.PREPARING, Phase.STARTING, Phase.FINISHED)

    @property
    def needs_members(self) -> bool:
        return self not in (Phase.COLLECTING, Phase.COMPLETING, Phase.FINISHED)


@dataclasses.dataclass(frozen=True)
class Progress:
    """The host's knowledge of where the result is. It is stored in one atomic write."""

    phase: Phase = Phase.STARTING
    saver: str = ""  # The main member has reached the end on this machine, and is not known to have failed.
    has_result: bool = False  # The host has what that member has saved.
    unreported: frozenset[str] = frozenset()  # These machines have had members, whose end is not known.
    owing: frozenset[str] = frozenset()  # Those of them that were there at the end are worth waiting for.
    unstored: frozenset[str] = frozenset()  # The host has failed to store their files, and must not give those up.


def recovered(progress: Progress, *, has_steps: bool, was_saving_here: bool) -> Progress:
    """Returns where a new command continues, from the record and from what the earlier command's children left."""
    if progress.phase is Phase.STARTING and has_steps:
        return dataclasses.replace(progress, phase=Phase.TRAINING)
    if progress.phase is not Phase.SAVING:
        return progress
    is_saver = progress.saver == HOST or (was_saving_here and not progress.saver)
    if is_saver and not progress.has_result:
        return dataclasses.replace(progress, phase=Phase.REPEATING, saver="")
    return dataclasses.replace(progress, phase=Phase.COLLECTING)


class JoinerPhase(StrEnum):
    WAITING = auto()  # No member has started yet.
    WORKING = auto()  # Members have started, so the job's directory may hold partial output.
    HOLDING = auto()  # They have succeeded, and the host lacks whatever they wrote.
    DELIVERED = auto()  # The host has confirmed that it has stored those files.
