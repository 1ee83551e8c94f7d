# SPDX-License-Identifier: MIT
"""Which of a machine's devices get a member, and the option that limits their memory."""
import argparse
import os
from typing import Any

from ..._host_memory import parse_limit
from ..._hosting._kinds import FINETUNE
from ..._hosting.local._machine import Machine
from ..._terminal import counted
from .._settings import checked, why_unusable


def _limit(text: str) -> str:
    try:
        parse_limit(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return text


def add_memory_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--memory", type=_limit, metavar="SIZE",
                        help="the most memory that the model takes on each of this machine's devices, such as 6GiB "
                             "(default: what is free)")


def apply_memory_limit(args: argparse.Namespace) -> None:
    """Call it before `this_machine`. The members inherit the limit."""
    if args.memory:
        os.environ["GRADWIRE_MEMORY"] = args.memory


class Usable:
    """The host and a joiner derive this from the same description and settings, so they agree."""

    def __init__(self, machine: Machine, kind: str, settings: dict[str, Any]) -> None:
        self.indices: list[int] = []  # of the devices that get a member
        self.refusals: list[str] = []  # a sentence about each other device
        self._names: list[str] = []
        for index, device in enumerate(machine.devices):
            name = f"{device.name} (device {index})" if len(machine.devices) > 1 else device.name
            reason = why_unusable(checked(settings), device) if kind == FINETUNE else ""
            if reason:
                self.refusals.append(f"the {name} of {machine.name} cannot help: {reason}")
            else:
                self.indices.append(index)
                self._names.append(name)

    def starting_text(self) -> str:
        return f"starting {counted(len(self.indices), 'member')} on {', '.join(self._names)}"
