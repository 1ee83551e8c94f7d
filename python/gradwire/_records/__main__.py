# SPDX-License-Identifier: MIT
"""The program that the coordinator starts."""

import gc
import os
import signal
import sys

from ._verbs import run


def main() -> None:
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Without the coordinator there is nothing left to do.
    if sys.argv[1] == "sheet":
        gc.disable()  # It would search all rows again and again, and find no garbage.
    with open(os.dup(sys.stdout.fileno()), "wb") as pipe:
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # What a library prints must not enter the stream.
        run(sys.argv[1:], pipe)


if __name__ == "__main__":
    main()
