# SPDX-License-Identifier: MIT
"""A script that copies the output of a command and its children to the terminal, or to a file once that has failed.

It is a process of its own, so that the members of a killed command can still print while they write their checkpoints.
Each argument is SOURCE:TARGET, two file descriptors. Standard input carries requests and standard output their
answers, as one line of JSON each; `_output.py` makes them.
"""
import collections
import contextlib
import json
import os
import queue
import select
import signal
import sys
import termios
import threading

_CHUNK_BYTES = 16 << 10
_QUEUED_CHUNKS = 256  # for a target that is slow
_KEPT_CHUNKS = 4 * _QUEUED_CHUNKS  # so that the file also gets what was queued for a target when it failed
_PENDING_CHUNKS = 64  # are more than a pipe or a pseudo-terminal holds
_STALL_S = 2
_RECENT_BYTES = 8 << 10


def _write_all(descriptor: int, data: bytes) -> None:
    while data:
        try:
            data = data[os.write(descriptor, data):]
        except BlockingIOError:
            select.select([], [descriptor], [])


class History:
    """Has the latest output in memory. After `start_saving`, that and all later output also go to the file."""

    def __init__(self) -> None:
        self.path = ""
        self.count = 0  # of all chunks so far
        self._saved_count = 0
        self._chunks: collections.deque[bytes] = collections.deque(maxlen=_KEPT_CHUNKS)
        self._is_saving = False
        self._lock = threading.RLock()

    def since(self, count: int) -> bytes:
        with self._lock:
            wanted = min(self.count - count, len(self._chunks))
            return b"".join(self._chunks[index] for index in range(-wanted, 0))

    def add(self, chunk: bytes) -> None:
        with self._lock:
            self._chunks.append(chunk)
            self.count += 1
        self.save()

    def start_saving(self) -> None:
        self._is_saving = True
        self.save()

    def save(self) -> None:
        """A full disk must not end the run. The file is private, because the output includes the ticket."""
        if self._is_saving and self.path:
            with self._lock, contextlib.suppress(OSError):
                os.makedirs(os.path.dirname(self.path), exist_ok=True)
                with open(os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab") as file:
                    file.write(self.since(self._saved_count))
                self._saved_count = self.count


class Target:
    """Writes on its own thread, because the terminal of a broken connection can block for minutes before it fails."""

    def __init__(self, descriptor: int, history: History) -> None:
        self.descriptor, self._history = descriptor, history
        self.queued: queue.Queue[bytes] = queue.Queue(_QUEUED_CHUNKS)
        self._is_stalled = False
        threading.Thread(target=self._write, daemon=True).start()

    def _write(self) -> None:
        while True:
            try:
                _write_all(self.descriptor, self.queued.get())
            except OSError:
                self._history.start_saving()
            self.queued.task_done()

    def put(self, chunk: bytes) -> None:
        try:
            if self._is_stalled:
                notice = f"\ngradwire: output that could not be shown is in {self._history.path}\n"
                self.queued.put_nowait(os.fsencode(notice) + chunk)
            else:
                self.queued.put(chunk, timeout=_STALL_S if self._history.path else None)
            self._is_stalled = False
        except queue.Full:
            self._is_stalled = True
            self._history.start_saving()


class Relay:
    def __init__(self, pairs: list[list[str]]) -> None:
        self._history = History()
        self._targets = {int(source): Target(int(target), self._history) for source, target in pairs}

    def _copy(self, source: int) -> None:
        try:
            chunk = os.read(source, _CHUNK_BYTES)
        except OSError:  # this is how a pseudo-terminal reports its end
            chunk = b""
        if not chunk:
            self._targets.pop(source).queued.join()
            return
        self._history.add(chunk)
        self._targets[source].put(chunk)
        with contextlib.suppress(termios.error):  # progress bars follow the window's width
            termios.tcsetwinsize(source, termios.tcgetwinsize(self._targets[source].descriptor))

    def _copy_pending(self) -> None:
        for _ in range(_PENDING_CHUNKS):
            for source in select.select(list(self._targets), [], [], 0)[0]:
                self._copy(source)

    def _answer(self, verb: str, argument: str) -> object:
        self._copy_pending()
        if verb == "recent":
            return self._history.since(int(argument))[-_RECENT_BYTES:].decode(errors="replace")
        if verb == "keep":
            self._history.path = argument
            self._history.save()
        while verb == "end" and self._targets:
            self._targets.popitem()[1].queued.join()
        return self._history.count

    def run(self) -> None:
        """Returns after the request "end", or when the last process that could print has ended."""
        requests = [sys.stdin.fileno()]
        while self._targets:
            ready = select.select([*requests, *self._targets], [], [])[0]
            for source in self._targets.keys() & ready:
                self._copy(source)
            if sys.stdin.fileno() not in ready:
                continue
            if line := sys.stdin.buffer.raw.readline():  # type: ignore[union-attr]  # a buffer would defeat select
                number, verb, argument = json.loads(line)
                answer = json.dumps([number, self._answer(verb, argument)])
                with contextlib.suppress(BrokenPipeError):
                    _write_all(sys.stdout.fileno(), f"{answer}\n".encode())
            else:
                requests = []


if __name__ == "__main__":
    for ignored in (signal.SIGINT, signal.SIGTERM):  # systemd and Slurm signal every process, which then prints
        signal.signal(ignored, signal.SIG_IGN)
    Relay([word.split(":") for word in sys.argv[1:]]).run()
