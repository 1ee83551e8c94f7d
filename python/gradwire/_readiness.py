# SPDX-License-Identifier: MIT
"""Lets asyncio tasks wait for a descriptor that they share, and that any thread may close.

A loop has one callback for each descriptor, and never reports one that was closed. So it watches a copy, which becomes
ready when the original's other end is closed. Registering a copy costs more than a small message, so it stays
registered for as long as a task that it wakes waits again at once.
"""

import os
import weakref
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop, Future


class _Watch:
    """One loop's copy of the descriptor. Only the loop and the waiting tasks keep it alive."""

    def __init__(self, loop: "AbstractEventLoop", copy: int, writing: bool) -> None:
        self._close = weakref.finalize(self, os.close, copy)
        self._close.atexit = False  # a forked child may have reused the number
        self.is_open = True
        self.futures: list[Future[None]] = []
        self._loop, self._copy = loop, copy
        self._remove = loop.remove_writer if writing else loop.remove_reader
        self._has_just_woken = False
        (loop.add_writer if writing else loop.add_reader)(copy, self._on_ready)

    def _on_ready(self) -> None:
        # The loop polls once more before the woken tasks run, so its next report is out of date. If that one is true
        # after all, the loop repeats it.
        if self._has_just_woken:
            self._has_just_woken = False
        else:
            self._has_just_woken = True
            self.wake()

    def wake(self) -> None:
        futures, self.futures = self.futures, []
        for future in futures:
            if not future.done():
                future.set_result(None)
        self._loop.call_soon(self.close_if_unused)  # after the tasks have run

    def close_if_unused(self) -> None:
        if not self.futures and self.is_open:
            self.is_open = False
            self._remove(self._copy)
            self._close()


class Readiness:
    """The waits for one descriptor to be readable, or else `writing`. Loops of different threads may share it."""

    def __init__(self, *, writing: bool = False) -> None:
        self._writing = writing
        self._watches: weakref.WeakValueDictionary[int, _Watch] = weakref.WeakValueDictionary()  # by id of the loop

    async def wait(self, copy_descriptor: Callable[[], int], timeout: float | None = None) -> None:
        """It may return although the descriptor is not ready."""
        import asyncio

        loop = asyncio.get_running_loop()
        watch = self._watches.get(id(loop))
        if not (watch and watch.is_open):
            watch = self._watches[id(loop)] = _Watch(loop, copy_descriptor(), self._writing)
        future = loop.create_future()
        watch.futures.append(future)
        timer = None if timeout is None else loop.call_later(timeout, watch.wake)
        try:
            await future
        except BaseException:
            if future in watch.futures:
                watch.futures.remove(future)
            watch.close_if_unused()
            raise
        finally:
            if timer:
                timer.cancel()
