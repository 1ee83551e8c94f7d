# SPDX-License-Identifier: MIT
"""Runs requests a few at a time, and repeats those that fail for a passing reason."""

import collections
import queue
import threading
from collections.abc import Callable, Iterable, Iterator
from http import HTTPStatus
from time import monotonic, sleep
from typing import Generic, TypeVar

from ..._terminal import counted, log
from ...errors import PeerError

_Result = TypeVar("_Result")
_PARALLEL_MAX = 4
_WAITS_S = (0.5, 1, 2, 4, 8, 16)  # before each further attempt, unless the server asks for longer
# Many quotas last a minute, and some count refused requests too. So the last wait alone is longer than that.
_QUOTA_WAITS_S = (*_WAITS_S, 32, 64)
_RETRY_AFTER_MAX_S = 600


class RequestError(PeerError):
    def __init__(self, message: str, status: int = 0) -> None:
        """`status` is 0 if the server has sent none."""
        super().__init__(message)
        self.status = status


class TransientError(RequestError):
    def __init__(self, message: str, status: int = 0, retry_after_s: float = 0) -> None:
        super().__init__(message, status)
        self.retry_after_s = retry_after_s


class Dispatcher(Generic[_Result]):
    """Only `send` runs in other threads. Those are daemons, so that they do not delay Ctrl-C."""

    def __init__(
        self,
        send: Callable[[int], _Result],
        numbers: Iterable[int],
        skip: Callable[[int, RequestError], bool] = lambda *_: False,
    ) -> None:
        """`skip` gets each lasting error, and returns whether to go on without that request."""
        self._send, self._waiting, self._skip = send, collections.deque(numbers), skip
        self._finished: queue.SimpleQueue[tuple[int, _Result | Exception]] = queue.SimpleQueue()
        self._in_flight: dict[int, int] = {}  # with the limit under which each was sent
        self._failures: collections.Counter[int] = collections.Counter()
        self._limit = _PARALLEL_MAX
        self._resume_time: float | None = None  # of a pause, in which nothing is sent

    def _run(self, number: int) -> None:
        try:
            self._finished.put((number, self._send(number)))
        except Exception as error:  # `results` raises it
            self._finished.put((number, error))

    def _start_requests(self) -> None:
        if self._resume_time is not None:
            if self._in_flight:
                return
            sleep(max(0, self._resume_time - monotonic()))
            self._resume_time = None
        while self._waiting and len(self._in_flight) < self._limit and self._finished.empty():
            number = self._waiting.popleft()
            self._in_flight[number] = self._limit
            threading.Thread(target=self._run, args=(number,), daemon=True).start()

    def _retry(self, number: int, sent_limit: int, error: Exception) -> Exception | None:
        """Schedules a further attempt, or returns the error with which to stop."""
        if not isinstance(error, TransientError):
            return error
        failures = self._failures[number]
        waits_s = _QUOTA_WAITS_S if error.status == HTTPStatus.TOO_MANY_REQUESTS else _WAITS_S
        if failures >= len(waits_s):
            return RequestError(f"after {failures + 1} attempts, {error}", error.status)
        if error.retry_after_s > _RETRY_AFTER_MAX_S:
            return PeerError(
                f"{error}, and asks to wait {error.retry_after_s:.0f} s; the limit is {_RETRY_AFTER_MAX_S}"
            )
        self._failures[number] += 1
        self._waiting.appendleft(number)
        self._limit = min(self._limit, max(1, sent_limit // 2))  # Requests that fail together halve it once.
        wait_s = max(error.retry_after_s, waits_s[failures])
        if self._resume_time is None:
            log(f"{error}; continuing in {wait_s:g} s, with {counted(self._limit, 'request')} at a time")
        self._resume_time = max(self._resume_time or 0, monotonic() + wait_s)
        return None

    def results(self) -> Iterator[tuple[int, _Result]]:
        """Yields them as they arrive. After a lasting error, it still yields those in flight, and then raises it."""
        fatal: Exception | None = None
        while self._in_flight or (self._waiting and not fatal):
            if not fatal:
                self._start_requests()
            number, result = self._finished.get()
            sent_limit = self._in_flight.pop(number)
            if not isinstance(result, Exception):
                yield number, result
            elif not fatal:
                fatal = self._retry(number, sent_limit, result)
                if isinstance(fatal, RequestError) and self._skip(number, fatal):
                    fatal = None
        if fatal:
            raise fatal
