# SPDX-License-Identifier: MIT
"""The phases of a run with a ticket, on its host and on a joiner, and their transitions. Nothing here does I/O.

A command stores a phase before it acts on it, so the next command can continue from whichever phase it finds.
"""
from enum import StrEnum, auto

from ..errors import Error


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


class Event(StrEnum):
    JOB_PREPARED = auto()
    STEP_SEEN = auto()
    ATTEMPT_FAILED = auto()  # or was stopped
    GROUP_FINISHED = auto()
    MEMBERS_ENDED = auto()  # those of the host, without a failure
    RESULT_LOST = auto()
    RESULT_STORED = auto()
    RESULT_COMPLETED = auto()


def _unchanged(*phases: Phase) -> dict[Phase, Phase]:
    return {phase: phase for phase in phases}


_RUNNING = (Phase.STARTING, Phase.TRAINING, Phase.REPEATING)
_ENDING = (Phase.SAVING, Phase.COLLECTING, Phase.COMPLETING)

# A joiner may deliver the result of an earlier attempt at any time, so COMPLETING accepts the events that come late.
_TRANSITIONS: dict[Event, dict[Phase, Phase]] = {
    Event.JOB_PREPARED: {**_unchanged(*_RUNNING, *_ENDING), Phase.PREPARING: Phase.STARTING},
    Event.STEP_SEEN: {**_unchanged(*_RUNNING, *_ENDING), Phase.STARTING: Phase.TRAINING},
    Event.ATTEMPT_FAILED: {**_unchanged(*_RUNNING, *_ENDING), Phase.STARTING: Phase.PREPARING},
    Event.GROUP_FINISHED: {**_unchanged(*_ENDING), **dict.fromkeys(_RUNNING, Phase.SAVING)},
    Event.MEMBERS_ENDED: {**_unchanged(*_ENDING), **dict.fromkeys((*_RUNNING, Phase.SAVING), Phase.COLLECTING)},
    Event.RESULT_LOST: {**_unchanged(*_ENDING), Phase.SAVING: Phase.REPEATING, Phase.COLLECTING: Phase.REPEATING},
    Event.RESULT_STORED: dict.fromkeys((*_RUNNING, *_ENDING), Phase.COMPLETING),
    Event.RESULT_COMPLETED: {Phase.COMPLETING: Phase.FINISHED},
}


def after(phase: Phase, event: Event) -> Phase:
    if phase not in _TRANSITIONS[event]:
        raise Error(f"the run is {phase}, and {event} is expected only while it is {' or '.join(_TRANSITIONS[event])}")
    return _TRANSITIONS[event][phase]


def recovered(phase: Phase, *, has_steps: bool, was_saving_here: bool) -> Phase:
    """Returns where a new command continues, from the stored phase and what the earlier command's children left."""
    if phase is Phase.STARTING and has_steps:
        return after(phase, Event.STEP_SEEN)
    if phase is Phase.SAVING:
        return after(phase, Event.RESULT_LOST if was_saving_here else Event.MEMBERS_ENDED)
    return phase


class JoinerPhase(StrEnum):
    WAITING = auto()  # No member has started yet.
    WORKING = auto()  # Members have started, so the job's directory may hold partial output.
    HOLDING = auto()  # They have succeeded, and the host lacks whatever they wrote.
    DELIVERED = auto()  # The host has confirmed that it has stored those files.

    def after_start(self) -> "JoinerPhase":
        return JoinerPhase.WORKING

    def after_success(self) -> "JoinerPhase":
        return JoinerPhase.HOLDING if self is JoinerPhase.WORKING else self

    def after_receipt(self) -> "JoinerPhase":
        assert self is JoinerPhase.HOLDING
        return JoinerPhase.DELIVERED
