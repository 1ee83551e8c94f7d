# SPDX-License-Identifier: MIT
"""gradwire.rdt with select, asyncio, signals and the socket module's addresses, over loopback."""

import asyncio
import contextlib
import itertools
import os
import random
import re
import select
import selectors
import signal
import socket
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import gradwire
from gradwire import rdt
from gradwire._addresses import address_text

LARGE = random.Random(1).randbytes(4 << 20)


def count_descriptors():
    return len(os.listdir("/proc/self/fd"))


def port_of(listener):
    return int(listener.address.rpartition(":")[2])


def ready(endpoint):
    readable, writable, _ = select.select([endpoint], [endpoint], [], 0)
    return bool(readable), bool(writable)


class Connected(unittest.TestCase):
    def setUp(self):
        self.listener = self.enterContext(rdt.Listener(("127.0.0.1", 0)))
        self.client = rdt.Endpoint.connect(self.listener.address, 60)
        self.addCleanup(self.client.abort)
        self.server = self.listener.accept(60)
        self.addCleanup(self.server.abort)

    def fill_queues(self):
        """Sends until the server stops the client and the client's queue is full. Returns the number of messages."""
        accepted_count = 4  # the server's buffer of 16 MiB
        for _ in range(accepted_count):
            self.client.send(LARGE)
            self.assertEqual(self.client._handle.call("socket_flush", None), 0)
        for count in itertools.count(accepted_count):
            try:
                self.client.send(LARGE, 0)
            except TimeoutError:
                return count


class SelectTest(Connected):
    def test_a_selector_reports_a_connection_its_messages_and_its_end(self):
        selector = self.enterContext(selectors.DefaultSelector())
        selector.register(self.listener, selectors.EVENT_READ)
        self.assertEqual(selector.select(0), [])
        with rdt.Endpoint.connect(self.listener.address, 60) as client:
            client.send(b"")
            client.send(LARGE)
        messages = []
        while None not in messages:
            for key, _ in selector.select():
                if key.fileobj is self.listener:
                    selector.register(self.enterContext(self.listener.accept(0)), selectors.EVENT_READ)
                else:
                    messages.append(key.fileobj.receive(0))
        self.assertEqual(messages, [b"", LARGE, None])

    def test_a_full_queue_is_not_writable(self):
        self.assertEqual(ready(self.client), (False, True))
        count = self.fill_queues()
        self.assertEqual(ready(self.client), (False, False))
        for _ in range(count):
            self.server.receive()
        select.select([], [self.client], [])
        self.client.send(b"more", 0)

    def test_a_closed_object_has_no_descriptor(self):
        for closing in (self.server, self.listener):
            descriptor = closing.fileno()
            closing.close()
            self.assertEqual(closing.fileno(), -1)
            self.assertRaises(OSError, os.fstat, descriptor)


class SignalTest(Connected):
    def test_ctrl_c_just_after_the_c_call_loses_no_message(self):
        def receive_and_interrupt(*arguments):
            status = receive(*arguments)
            if status == 0:
                signal.raise_signal(signal.SIGINT)
            return status

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        receive, messages = rdt._function("socket_receive"), [b"", b"short", LARGE]
        for message in messages:
            self.client.send(message)
        for message in messages:
            with mock.patch.object(rdt.library("rdt"), "rdt_socket_receive", receive_and_interrupt):
                self.assertRaises(KeyboardInterrupt, self.server.receive)
            self.assertEqual(ready(self.server), (True, True))
            self.assertEqual(self.server.receive(0), message)
        self.assertEqual(ready(self.server), (False, True))

    def test_signals_at_any_time_lose_and_repeat_no_message(self):
        def interrupt(_, frame):
            while frame and frame.f_code is not rdt.Endpoint.receive.__code__:
                frame = frame.f_back
            if frame:
                raise KeyboardInterrupt

        def send_all():
            for message in messages:
                self.client.send(message)
            self.client.close()

        draw = random.Random(2)
        messages = [LARGE[i : i + draw.choice([0, 10, 10, 5000, 300_000])] for i in range(1000)]
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, interrupt))
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        received = [b"start"]
        with ThreadPoolExecutor() as pool:
            sending = pool.submit(send_all)
            while received[-1] is not None:
                signal.setitimer(signal.ITIMER_REAL, draw.uniform(1e-6, 1e-4))
                with contextlib.suppress(KeyboardInterrupt):
                    received.append(self.server.receive())
            sending.result()
        self.assertTrue(received[1:-1] == messages, f"received {len(received) - 2} of {len(messages)} messages")
        self.server.close()  # It would wait for a call that a signal had left unfinished.

    def test_ctrl_c_ends_every_wait(self):
        def send_to_full_queue():
            self.client.send(b"more")

        self.fill_queues()
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, signal.default_int_handler))
        for call in (self.client.receive, send_to_full_queue, self.listener.accept, self.client.close):
            with self.subTest(call.__name__), self.assertRaises(KeyboardInterrupt):
                signal.setitimer(signal.ITIMER_REAL, 0.05)
                call()


class AsyncioTest(Connected, unittest.IsolatedAsyncioTestCase):
    async def waiting(self, coroutine):
        """Returns a task that has made its first attempt."""
        task = asyncio.ensure_future(coroutine)
        for _ in range(3):
            await asyncio.sleep(0)
        self.assertFalse(task.done())
        return task

    async def test_timeouts_lose_no_message(self):
        async def send_all():
            async with self.client:
                for message in messages:
                    await self.client.send_async(message)

        draw = random.Random(3)
        messages = [LARGE[i : i + draw.choice([0, 10, 5000, 1 << 20])] for i in range(100)]
        with self.assertRaises(TimeoutError):
            await asyncio.wait_for(anext(self.server), 0.001)
        sending, received = asyncio.create_task(send_all()), []
        while None not in received[-1:]:
            with contextlib.suppress(TimeoutError):
                received.append(await asyncio.wait_for(self.server.receive_async(), draw.uniform(0, 0.003)))
        await sending
        self.assertTrue(received[:-1] == messages)
        self.assertTrue(self.server.peer_finished)

    async def test_a_cancellation_at_any_step_loses_no_message(self):
        for step_count in range(6):
            task = await self.waiting(self.server.receive_async())
            self.client.send(b"%d" % step_count)
            select.select([self.server], [], [])
            for _ in range(step_count):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            self.assertEqual(self.server.receive(0) if task.cancelled() else task.result(), b"%d" % step_count)

    async def test_a_send_waits_for_capacity_and_can_be_cancelled(self):
        count = self.fill_queues()
        cancelled = await self.waiting(self.client.send_async(b"cancelled"))
        last = await self.waiting(self.client.send_async(b"last"))
        cancelled.cancel()
        for _ in range(count):
            await self.server.receive_async()
        await last
        await self.client.close_async()
        self.assertEqual([message async for message in self.server], [b"last"])

    async def test_tasks_share_an_endpoint_and_leak_no_descriptor(self):
        self.server.fileno()
        before = count_descriptors()
        cancelled, *tasks = [await self.waiting(self.server.receive_async()) for _ in range(3)]
        cancelled.cancel()
        self.client.send(b"a")
        self.client.send(b"b")
        self.assertCountEqual(await asyncio.gather(*tasks), [b"a", b"b"])
        self.assertEqual(count_descriptors(), before)

    async def test_a_close_ends_the_waits(self):
        for closing, wait in ((self.server, self.server.receive_async), (self.listener, self.listener.accept_async)):
            task = await self.waiting(wait())
            closing.close()
            with self.assertRaisesRegex(gradwire.Error, "closed"):
                await task

    async def test_queued_messages_do_not_starve_other_tasks(self):
        self.client.send(b"queued")
        select.select([self.server], [], [])
        other = asyncio.get_running_loop().create_future()
        asyncio.get_running_loop().call_soon(other.set_result, None)
        await self.server.receive_async()
        self.assertTrue(other.done())

    async def test_tasks_that_never_wait_do_not_starve_each_other(self):
        async def repeat(name, call):
            while len(turns) < 8:
                await call()
                clock.monotonic.return_value += rdt._YIELD_INTERVAL_S / 3
                calls.append(name)
                turns[:] = [len(list(group)) for _, group in itertools.groupby(calls)]

        for _ in range(50):
            self.client.send(b"queued")
        self.assertEqual(self.client._handle.call("socket_flush", None), 0)
        calls, turns = [], []
        with mock.patch.object(rdt, "time", mock.Mock(**{"monotonic.return_value": 0.0})) as clock:
            sending = repeat("send", lambda: self.client.send_async(b"more"))
            await asyncio.gather(sending, repeat("receive", self.server.receive_async))
        self.assertLessEqual(max(turns), 4)

    async def test_cancelled_waits_leave_no_descriptor(self):
        self.fill_queues()
        self.client.fileno()
        before = count_descriptors()
        tasks = [await self.waiting(call) for call in (self.client.receive_async(), self.client.send_async(b"more"))]
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        self.assertEqual(count_descriptors(), before)

    async def test_loops_of_different_threads_share_an_endpoint(self):
        own = await self.waiting(self.server.receive_async())
        other = await self.waiting(asyncio.to_thread(asyncio.run, self.server.receive_async()))
        self.client.send(b"a")
        await asyncio.wait([own, other], return_when=asyncio.FIRST_COMPLETED)
        self.client.send(b"b")
        self.assertCountEqual(await asyncio.gather(own, other), [b"a", b"b"])

    async def test_cancelling_a_close_aborts(self):
        self.fill_queues()
        closing = await self.waiting(self.client.close_async())
        ended = await self.waiting(self.client.receive_async())
        closing.cancel()
        with self.assertRaisesRegex(gradwire.Error, "closed"):
            await ended
        with self.assertRaisesRegex(gradwire.PeerError, "aborted"):
            async for _ in self.server:
                pass
        self.assertFalse(self.server.peer_finished)

    async def test_cancelling_a_connect_ends_its_attempts(self):
        silent = self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        silent.bind(("127.0.0.1", 0))
        silent.setblocking(False)
        before = count_descriptors()
        connecting = await self.waiting(rdt.Endpoint.connect_async(silent.getsockname(), None))
        await asyncio.get_running_loop().sock_recv(silent, 1)
        connecting.cancel()
        while count_descriptors() > before:
            await asyncio.sleep(0.01)
        self.assertTrue(connecting.cancelled())

    async def test_a_waiting_accept_logs_a_refusal(self):
        key = Path(self.enterContext(tempfile.TemporaryDirectory()), "key")
        key.touch(0o600)
        key.write_text(LARGE[:32].hex())
        with self.assertLogs("gradwire.rdt") as logs, mock.patch.object(rdt, "_REFUSAL_CHECK_S", 0.01):
            accepting = await self.waiting(self.listener.accept_async())
            with self.assertRaises(gradwire.PeerError):
                await rdt.Endpoint.connect_async(self.listener.address, 60, key_file=key)
            while not logs.output:
                await asyncio.sleep(0.01)
        async with await rdt.Endpoint.connect_async(self.listener.address, 60), await accepting as accepted:
            self.assertRegex(accepted.peer, "^127.0.0.1:")


class AddressTest(unittest.TestCase):
    def test_tuples_become_text(self):
        texts = {
            ("localhost", 7): "localhost:7",
            ("", 0): ":0",
            ("::1", 65535): "[::1]:65535",
            ("[::1]", 7): "[::1]:7",
            ("::1", 7, 0, 0): "[::1]:7",
            ("fe80::1", 7, 0, 2): "[fe80::1%2]:7",
            ("fe80::1%lo", 7, 0, 1): "[fe80::1%lo]:7",
        }
        self.assertEqual({address: address_text(address) for address in texts}, texts)

    def test_wrong_addresses_are_explained(self):
        ports = [("localhost", port) for port in (-1, 65536, "7", 7.0, True)]
        for wrong in (None, 7, b"localhost:7", (), ("localhost",), (7, "localhost"), ("localhost", 7, 0), *ports):
            for call in (rdt.Listener, rdt.Endpoint.connect):
                self.assertRaisesRegex(gradwire.InputError, "expected", call, wrong)

    def connect_by_tuple(self, host):
        with rdt.Listener((host, 0), tcp=True) as listener:
            for tcp in (False, True):
                with rdt.Endpoint.connect((host, port_of(listener)), 60, tcp=tcp) as client:
                    self.assertEqual(client.peer, listener.address)

    def test_ipv4(self):
        self.connect_by_tuple("127.0.0.1")

    def test_ipv6(self):
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError:
            self.skipTest("loopback has no IPv6 address")
        self.connect_by_tuple("::1")

    def test_groups_and_nodes_take_tuples(self):
        with gradwire.Group(0, 1, bind=("127.0.0.1", 0)) as group:
            group.connect([("127.0.0.1", port_of(group))])
        self.assertEqual(gradwire.Nodes(2, ("::1", 7)).arguments(), ["--nodes", "2", "--listen", "[::1]:7"])


class GuideTest(unittest.TestCase):
    def test_the_example_runs(self):
        page = (Path(__file__).parents[2] / "docs/guide/library.md").read_text()
        (program,) = re.findall(r"(?ms)^```python\n(import asyncio.*?)^```", page)
        self.assertEqual(subprocess.check_output([sys.executable, "-c", program], text=True), "b'hello'\n")


if __name__ == "__main__":
    unittest.main()
