# SPDX-License-Identifier: MIT
"""A long call into C gets its own thread, so that the caller can handle Ctrl-C while it waits."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

_Result = TypeVar("_Result")


class DaemonCall(Future[_Result]):
    """Unlike an executor's thread, its own does not delay the end of the process."""

    def start(self, call: Callable[[], _Result]) -> None:
        """If this is interrupted, the call may still run."""

        def run() -> None:
            try:
                self.set_result(call())
            except Exception as error:
                self.set_exception(error)

        self.set_running_or_notify_cancel()
        threading.Thread(target=run, daemon=True).start()
