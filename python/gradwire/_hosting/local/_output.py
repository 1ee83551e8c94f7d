# SPDX-License-Identifier: MIT
"""Leads the output of this process and its children through `_relay.py`, so that printing can never fail."""
import contextlib
import itertools
import json
import os
import subprocess
import sys
import termios
import threading
import tty
from pathlib import Path
from typing import Any

_STDOUT, _STDERR = 1, 2
_LINES_MAX, _LINE_LEN_MAX = 6, 600


def _open_channel(target: int) -> tuple[int, int]:
    """Returns the ends to read and to write. Programs still see a terminal if the target is one."""
    with contextlib.suppress(OSError, termios.error):
        size = termios.tcgetwinsize(target)
        reading, writing = os.openpty()
        tty.setraw(writing)
        termios.tcsetwinsize(writing, size)
        return reading, writing
    return os.pipe()


def _flush() -> None:
    for stream in filter(None, (sys.stdout, sys.stderr)):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()


def _fill_closed_streams() -> None:
    """A new descriptor would otherwise get the number of a standard stream that the caller has closed."""
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= _STDERR:
        os.set_inheritable(descriptor, True)
    os.close(descriptor)


class Output:
    def __init__(self) -> None:
        _flush()
        _fill_closed_streams()
        self._lock, self._numbers = threading.Lock(), itertools.count()
        self._originals = {stream: os.dup(stream) for stream in (_STDOUT, _STDERR)}
        # Streams with one target share a channel, which keeps their lines in order.
        streams = [_STDOUT] if os.path.sameopenfile(_STDOUT, _STDERR) else [_STDOUT, _STDERR]
        channels = {stream: _open_channel(stream) for stream in streams}
        targets = {channels[stream][0]: self._originals[stream] for stream in streams}
        pairs = [f"{source}:{target}" for source, target in targets.items()]
        self._relay = subprocess.Popen([sys.executable, "-I", "-S", Path(__file__).with_name("_relay.py"), *pairs],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                       pass_fds=[*targets, *targets.values()], start_new_session=True)
        for stream in self._originals:
            os.dup2(channels.get(stream, channels[_STDOUT])[1], stream)
        for descriptor in itertools.chain(*channels.values()):
            os.close(descriptor)

    def _ask(self, verb: str, argument: object = "") -> Any:
        """Returns None if the relay has ended. Requests are numbered, since Ctrl-C can leave an answer unread."""
        assert self._relay.stdin and self._relay.stdout
        with self._lock, contextlib.suppress(OSError, ValueError):
            number = next(self._numbers)
            os.write(self._relay.stdin.fileno(), json.dumps([number, verb, str(argument)]).encode() + b"\n")
            for answered, answer in map(json.loads, self._relay.stdout):
                if answered == number:
                    return answer
        return None

    def keep_in(self, path: Path) -> None:
        """Names the file that gets the output if the terminal fails, or has failed."""
        self._ask("keep", path)

    def target_of(self, descriptor: int) -> int:
        """Returns the descriptor to which the relay copies what is written to this one."""
        return self._originals.get(descriptor, descriptor)

    def position(self) -> int:
        return int(self._ask("position") or 0)

    def last_lines(self, position: int = 0) -> list[str]:
        """Returns the last few lines that were printed after that position. They are only for people to read."""
        text = self._ask("recent", position) or ""
        lines = (line.rstrip().rpartition("\r")[2] for line in text.split("\n"))
        return [line[:_LINE_LEN_MAX] for line in lines if line][-_LINES_MAX:]

    def close(self) -> None:
        _flush()
        for stream, original in self._originals.items():
            os.dup2(original, stream)
            os.close(original)
        self._ask("end")
        self._relay.communicate()
