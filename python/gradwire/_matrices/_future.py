# SPDX-License-Identifier: MIT
"""The future of a request, which can be cancelled while the service works on it."""

import concurrent.futures
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

from .._waiting import wait_in_cleanup
from ._call import STOP_WAIT_S, Call

_CANCEL_WAIT_S = 10  # so that a stalled service does not hold the caller
_PROGRESS_S = 0.1

_Result = TypeVar("_Result")


class CallFuture(Future[_Result]):
    """`Future` cannot cancel what is running, so in its terms the request is pending until the reply arrives."""

    def __init__(self, call: Call, *, shows_progress: bool) -> None:
        super().__init__()
        self._shows_progress = shows_progress
        self._call: Call | None = call  # None after the reply, so that its buffers are freed
        self._is_cancelling = False

    def settle(self, wait: Callable[[], _Result]) -> None:
        """Waits for the reply, on a thread of the pool."""
        try:
            result = wait()
        except BaseException as error:
            if self._takes_outcome():
                self.set_exception(error)
        else:
            if self._takes_outcome():
                self.set_result(result)
        finally:
            self._call = None

    def _takes_outcome(self) -> bool:
        if self._is_cancelling:
            super().cancel()
        return self.set_running_or_notify_cancel()

    def running(self) -> bool:
        return not self.done()

    def _stop(self, wait_s: float) -> None:
        """Only the reply ends the future, since the request may write to `out` until then."""
        call = self._call
        self._is_cancelling = True
        if call and call.cancel():
            wait_in_cleanup(lambda slice_s: concurrent.futures.wait([self], slice_s).done, wait_s)
        else:
            self._is_cancelling = False

    def cancel(self) -> bool:
        self._stop(_CANCEL_WAIT_S)
        return self.cancelled()

    def _result_with_progress(self, call: Call) -> _Result:
        with call.progress_line() as line:
            while not concurrent.futures.wait([self], _PROGRESS_S).done:
                line.update(call.progress())
            return super().result()

    def result(self, timeout: float | None = None) -> _Result:
        try:
            if self._shows_progress and timeout is None and not self.done() and (call := self._call):
                return self._result_with_progress(call)
            return super().result(timeout)
        except KeyboardInterrupt:
            self._stop(STOP_WAIT_S)
            raise
