# SPDX-License-Identifier: MIT
"""A script that ends the command's children when its input closes, as it does if the command is killed.

Each line is a target as for kill(2), which is negative for a process group, and its signal, or 0 if it has ended.
While a child is being started, its target is the name of a file in memory that it has open.
"""
import contextlib
import glob
import os
import signal
import sys
import time

_CHECKPOINT_S, _POLL_S = 10, 0.05


def _send(target: int, number: int) -> bool:
    try:
        os.kill(target, number)
    except OSError:
        return False
    return True


def _resolve(word: str) -> set[int]:
    """Returns the targets for which a line's first word stands."""
    if word.removeprefix("-").isdecimal():
        return {int(word)}
    targets = set()
    for link in glob.iglob("/proc/[0-9]*/fd/*"):
        with contextlib.suppress(OSError):
            has_own_numbers = os.readlink("/proc/self") == str(os.getpid())  # /proc may be that of an outer namespace.
            if os.readlink(link) == f"/memfd:{word} (deleted)" and has_own_numbers:
                process = int(link.split("/")[2])
                targets.add(-process if os.getpgid(process) == process else process)
    return targets


def main() -> None:
    latest = {word: int(number) for word, number in map(str.split, sys.stdin)}
    signals = {target: number for word, number in latest.items() if number for target in _resolve(word)}
    targets = [target for target, number in signals.items() if _send(target, number)]
    deadline = time.monotonic() + _CHECKPOINT_S
    while targets and time.monotonic() < deadline:
        time.sleep(_POLL_S)
        targets = [target for target in targets if _send(target, 0)]
    for target in targets:
        _send(target, signal.SIGKILL)


if __name__ == "__main__":
    main()
