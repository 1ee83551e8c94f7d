# SPDX-License-Identifier: MIT
"""Both ends of `gradwire.rdt` with a key, against Python's TLS sockets with a length before each message."""

import asyncio
import socket
import ssl
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from racing import BIN, Case, Race, Setup, run

from gradwire import rdt

_HOST, _PORT = "127.0.0.1", 9200
_BUFFER_BYTES = 1 << 22


class _Work(NamedTuple):
    message: bytes
    repeats: int
    echoes: bool  # Otherwise only the last message is sent back.

    def is_answered(self, number: int) -> bool:
        return self.echoes or number == self.repeats - 1

    def __str__(self) -> str:
        return f"{self.repeats:,} x {len(self.message):,} B"


class _Framed:
    def __init__(self, peer: ssl.SSLSocket) -> None:
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._peer, self._file = peer, peer.makefile("rb")

    def send(self, message: bytes) -> None:
        self._peer.sendall(len(message).to_bytes(4) + message)

    def receive(self) -> bytes:
        return self._file.read(int.from_bytes(self._file.read(4)))


class _AsyncFramed(NamedTuple):
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def send_async(self, message: bytes) -> None:
        self.writer.write(len(message).to_bytes(4) + message)
        await self.writer.drain()

    async def receive_async(self) -> bytes:
        return await self.reader.readexactly(int.from_bytes(await self.reader.readexactly(4)))


def _tls_contexts() -> tuple[ssl.SSLContext, ssl.SSLContext]:
    run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=a", "-keyout", "tls", "-out", "cert")
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.load_cert_chain("cert", "tls")
    client.load_verify_locations("cert")
    return server, client


def _rdt_pair(setup: Setup) -> tuple[rdt.Endpoint, rdt.Endpoint]:
    run(BIN / "rdt-cat", "--keygen", "key")
    listener = setup.enter_context(rdt.Listener(f"{_HOST}:{_PORT}", key_file="key"))
    near = setup.enter_context(rdt.Endpoint.connect(f"{_HOST}:{_PORT}", key_file="key"))
    return near, setup.enter_context(listener.accept())


def _with_threads(near: Any, far: Any, work: _Work) -> bytes:
    def answer() -> None:
        for number in range(work.repeats):
            message = far.receive()
            if work.is_answered(number):
                far.send(message)

    with ThreadPoolExecutor(1) as thread:
        answering = thread.submit(answer)
        for number in range(work.repeats):
            near.send(work.message)
            if work.is_answered(number):
                reply = near.receive()
        answering.result()
    return bytes(reply)


async def _with_tasks(near: Any, far: Any, work: _Work) -> bytes:
    async def answer() -> None:
        for number in range(work.repeats):
            message = await far.receive_async()
            if work.is_answered(number):
                await far.send_async(message)

    answering = asyncio.create_task(answer())
    for number in range(work.repeats):
        await near.send_async(work.message)
        if work.is_answered(number):
            reply = await near.receive_async()
    await answering
    return bytes(reply)


def blocking(setup: Setup, size: int, count: int, echoes: bool = False, target: float = 1) -> Race:
    work = _Work(setup.rng.bytes(setup.size(size)), setup.size(count), echoes)
    server, client = _tls_contexts()
    with socket.create_server((_HOST, 0)) as listener, ThreadPoolExecutor(1) as thread:
        far = thread.submit(lambda: server.wrap_socket(listener.accept()[0], server_side=True))
        near = client.wrap_socket(socket.create_connection(listener.getsockname()), server_hostname="a")
    peers = {"TLS": partial(_with_threads, _Framed(near), _Framed(far.result()), work)}
    ours = partial(_with_threads, *_rdt_pair(setup), work)
    return Race(str(work), ours, peers, lambda own, theirs: own == theirs == work.message, target)


def connection(setup: Setup) -> Race:
    """Opens a connection, has one message sent back, and closes both ends."""
    work, address = _Work(setup.rng.bytes(setup.size(100)), 1, True), f"{_HOST}:{_PORT}"
    server, client = _tls_contexts()
    run(BIN / "rdt-cat", "--keygen", "key")
    listener = setup.enter_context(rdt.Listener(address, key_file="key"))
    tcp = setup.enter_context(socket.create_server((_HOST, 0)))
    thread = setup.enter_context(ThreadPoolExecutor(1))

    def ours() -> bytes:
        with rdt.Endpoint.connect(address, key_file="key") as near, listener.accept() as far:
            return _with_threads(near, far, work)

    def with_tls() -> bytes:
        accepting = thread.submit(lambda: server.wrap_socket(tcp.accept()[0], server_side=True))
        with (
            client.wrap_socket(socket.create_connection(tcp.getsockname()), server_hostname="a") as near,
            accepting.result() as far,
        ):
            return _with_threads(_Framed(near), _Framed(far), work)

    return Race(str(work), ours, {"TLS": with_tls}, lambda own, theirs: own == theirs == work.message)


async def _tls_streams() -> tuple[_AsyncFramed, _AsyncFramed]:
    server, client = _tls_contexts()
    accepted = asyncio.Queue[_AsyncFramed]()
    listener = await asyncio.start_server(
        lambda *pair: accepted.put_nowait(_AsyncFramed(*pair)), _HOST, 0, ssl=server, limit=_BUFFER_BYTES
    )
    address = listener.sockets[0].getsockname()
    near = await asyncio.open_connection(*address, ssl=client, server_hostname="a", limit=_BUFFER_BYTES)
    return _AsyncFramed(*near), await accepted.get()


def tasks(setup: Setup, size: int, count: int, echoes: bool = False, target: float = 1) -> Race:
    work = _Work(setup.rng.bytes(setup.size(size)), setup.size(count), echoes)
    finish = setup.enter_context(asyncio.Runner()).get_loop().run_until_complete
    endpoints, streams = _rdt_pair(setup), finish(_tls_streams())
    return Race(
        str(work),
        lambda: finish(_with_tasks(*endpoints, work)),
        {"asyncio with TLS": lambda: finish(_with_tasks(*streams, work))},
        lambda own, theirs: own == theirs == work.message,
        target,
    )


def _wait_for_port(process: "subprocess.Popen[bytes]", port: int) -> None:
    while f":{port:04X} " not in Path("/proc/net/udp").read_text() + Path("/proc/net/udp6").read_text():
        if process.poll() is not None:
            raise RuntimeError(f"{process.args!r} ended with {process.returncode}")
        time.sleep(0.01)


def echoes_in_c(setup: Setup) -> Race:
    """The event loop shows what the blocking calls would cost without handing work between threads."""
    size, count = setup.size(100), setup.size(4000)

    def echoes(program: str, port: int) -> str:
        options = f"--port {port} --size {size} --count {count} --secs 60 --mode encrypt".split()
        with subprocess.Popen([BIN / program, "pong", *options], stdout=subprocess.DEVNULL) as server:
            try:
                _wait_for_port(server, port)
                return run(BIN / program, "ping", *options)
            finally:
                server.terminate()

    return Race(
        f"{count:,} x {size} B",
        partial(echoes, "defaults-bench", _PORT),
        {"librdt's event loop": partial(echoes, "rdt-bench", _PORT + 1)},
        lambda *reports: all(f"PING n={count} " in report for report in reports),
        0.9,
    )


CASES: dict[str, dict[str, Case]] = {
    "asyncio": {
        "echoes": partial(tasks, size=100, count=500, echoes=True, target=0.5),
        "stream-100": partial(tasks, size=100, count=5000),
        "stream-16k": partial(tasks, size=16_000, count=1000, target=1.5),
        "stream-1m": partial(tasks, size=1_000_000, count=30),
    },
    "blocking": {
        "echoes": partial(blocking, size=100, count=500, echoes=True, target=0.6),
        "stream-100": partial(blocking, size=100, count=5000),
        "stream-16k": partial(blocking, size=16_000, count=1000),
        "stream-1m": partial(blocking, size=1_000_000, count=30),
        "open-and-close": connection,
        "c-echoes": echoes_in_c,
    },
}
