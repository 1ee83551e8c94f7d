# SPDX-License-Identifier: MIT
"""Asks a host about its run, without joining it."""
import contextlib
import re

from ...errors import InputError
from ._link import Link
from ._messages import Disconnected, Identity, Message


def checked_description(message: Message) -> Message:
    """The run's identity becomes the name of a directory."""
    if not re.fullmatch(r"[0-9a-f]{16}", message["run"]):
        raise InputError("the host sent an invalid identity of its run; expected 16 hexadecimal digits")
    return message


def inspect(link: Link, identity: Identity | None = None) -> Message:
    """Returns the host's message "description", and closes the connection. A machine that stays gives its identity."""
    with link:
        link.send("inspect")
        description = checked_description(link.receive("description"))
        if identity:
            with contextlib.suppress(Disconnected):
                link.send("staying", **identity._asdict())
        return description
