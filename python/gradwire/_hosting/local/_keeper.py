# SPDX-License-Identifier: MIT
"""A script that ends the command's children when its input closes, as it does if the command is killed.

Each line is a target as for kill(2), which is negative for a process group, and its signal, or 0 if it has ended.
"""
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


def main() -> None:
    signals = {int(target): int(number) for target, number in map(str.split, sys.stdin)}
    targets = [target for target, number in signals.items() if number and _send(target, number)]
    deadline = time.monotonic() + _CHECKPOINT_S
    while targets and time.monotonic() < deadline:
        time.sleep(_POLL_S)
        targets = [target for target in targets if _send(target, 0)]
    for target in targets:
        _send(target, signal.SIGKILL)


if __name__ == "__main__":
    main()
