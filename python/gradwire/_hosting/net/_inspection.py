# SPDX-License-Identifier: MIT
"""Asks a host about its run, without joining it."""
import contextlib
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

from ..._shares import posix_path
from ...errors import Error, InputError
from ..local._processes import write_private
from ._link import Link
from ._messages import Disconnected, Identity, Message
from ._ticket import Ticket


@contextlib.contextmanager
def temporary_key_file(ticket: Ticket) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="gradwire-") as directory:
        path = posix_path(Path(directory, "key"))
        try:
            write_private(path, ticket.key.hex())
        except OSError as error:
            raise Error(f"cannot write to {tempfile.gettempdir()}: {error.strerror}; TMPDIR chooses a different "
                        "directory") from None
        try:
            yield path
        finally:
            path.unlink(missing_ok=True)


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
