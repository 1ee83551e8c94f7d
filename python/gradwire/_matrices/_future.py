# SPDX-License-Identifier: MIT
"""The future of a request, which can be cancelled while the service works on it."""

from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

from ._call import Call

_Result = TypeVar("_Result")


class CallFuture(Future[_Result]):
    """`Future` cannot cancel what is running, so in its terms the request is pending until the reply arrives."""

    def __init__(self, call: Call) -> None:
        super().__init__()
        self._call: Call | None = call  # None after the reply, so that its buffers are freed

    def settle(self, wait: Callable[[], _Result]) -> None:
        """Waits for the reply, on a thread of the pool."""
        try:
            result = wait()
        except BaseException as error:
            if self.set_running_or_notify_cancel():
                self.set_exception(error)
        else:
            if self.set_running_or_notify_cancel():
                self.set_result(result)
        finally:
            self._call = None

    def running(self) -> bool:
        return not self.done()

    def cancel(self) -> bool:
        call = self._call
        is_cancelled = super().cancel()
        if is_cancelled and call:
            call.cancel()
        return is_cancelled

    def result(self, timeout: float | None = None) -> _Result:
        try:
            return super().result(timeout)
        except KeyboardInterrupt:
            self.cancel()
            raise
