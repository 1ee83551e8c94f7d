# SPDX-License-Identifier: MIT
"""A script that ends the command's process groups when its input closes, as it does if the command is killed.

Each line is a process group and the signal for it, or 0 for a group that has ended.
"""
import os
import signal
import sys
import time

_CHECKPOINT_S, _POLL_S = 10, 0.05


def _send(group: int, number: int) -> bool:
    try:
        os.killpg(group, number)
    except OSError:
        return False
    return True


def main() -> None:
    signals = {int(group): int(number) for group, number in map(str.split, sys.stdin)}
    groups = [group for group, number in signals.items() if number and _send(group, number)]
    deadline = time.monotonic() + _CHECKPOINT_S
    while groups and time.monotonic() < deadline:
        time.sleep(_POLL_S)
        groups = [group for group in groups if _send(group, 0)]
    for group in groups:
        _send(group, signal.SIGKILL)


if __name__ == "__main__":
    main()
