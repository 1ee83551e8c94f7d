# SPDX-License-Identifier: MIT
"""What the peer sees when a sender of gradwire.rdt finishes, gives up or is dropped, over loopback."""

import asyncio
import contextlib
import subprocess
import sys
import unittest
from unittest import mock

import gradwire
from gradwire import rdt
from test_rdt_readiness import LARGE, Connected


class Ending(Connected):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.object(rdt, "_LINGER_S", 600))  # A test that lingers runs out of time.

    def messages_before_abort(self, endpoint):
        messages = []
        with self.assertRaisesRegex(gradwire.PeerError, "aborted"):
            for message in endpoint:
                messages.append(message)  # noqa: PERF402  # `list` would lose them with the error.
        self.assertFalse(endpoint.peer_finished)
        return messages


class BlockingTest(Ending):
    def test_an_exception_delivers_the_queue_and_aborts(self):
        with self.assertRaises(ValueError), self.client:
            self.client.send(LARGE)
            raise ValueError
        self.assertTrue(self.messages_before_abort(self.server) == [LARGE])

    def test_a_timeout_discards_the_queue(self):
        count = self.fill_queues()
        with self.assertRaises(RuntimeError), self.client:
            try:
                self.client.send(LARGE, 0)
            except gradwire.Timeout as error:
                raise RuntimeError from error
        self.assertLess(len(self.messages_before_abort(self.server)), count)

    def test_a_close_that_times_out_aborts(self):
        count = self.fill_queues()
        self.assertRaises(gradwire.Timeout, self.client.close, 0)
        self.assertLess(len(self.messages_before_abort(self.server)), count)

    def test_a_close_after_ctrl_c_aborts(self):
        with self.assertRaises(KeyboardInterrupt), contextlib.closing(self.client):
            self.client.send(b"first")
            raise KeyboardInterrupt
        self.assertEqual(self.messages_before_abort(self.server), [b"first"])

    def test_a_block_that_ends_normally_has_finished_even_in_a_handler(self):
        try:
            raise KeyboardInterrupt
        except KeyboardInterrupt:
            with self.client:
                self.client.send(b"goodbye")
        self.assertEqual(list(self.server), [b"goodbye"])

    def test_a_process_that_never_closes_delivers_and_aborts(self):
        script = """if True:
            import asyncio, sys
            from gradwire import rdt
            async def send():
                await (await rdt.Endpoint.connect_async(sys.argv[1], 60)).send_async(bytes(1 << 20))
            kept = rdt.Endpoint.connect(sys.argv[1], 60)
            kept.send(bytes(1 << 20))
            asyncio.run(send())
            sys.exit(3)"""
        self.assertEqual(subprocess.call([sys.executable, "-c", script, self.listener.address]), 3)
        for _ in range(2):
            with self.listener.accept(60) as accepted:
                self.assertTrue(self.messages_before_abort(accepted) == [bytes(1 << 20)])


class AsyncioTest(Ending, unittest.IsolatedAsyncioTestCase):
    async def start_sends(self, messages):
        tasks = [asyncio.create_task(self.client.send_async(message)) for message in messages]
        await asyncio.sleep(0)
        return tasks

    async def test_a_cancelled_block_discards_the_queue(self):
        count = self.fill_queues()
        with self.assertRaises(TimeoutError):
            async with asyncio.timeout(0), self.client:
                await self.client.send_async(LARGE)
        self.assertLess(len(self.messages_before_abort(self.server)), count)

    async def test_a_close_after_a_cancellation_aborts(self):
        with self.assertRaises(TimeoutError):
            async with asyncio.timeout(0):
                try:
                    await asyncio.Event().wait()
                finally:
                    await self.client.close_async()
        with self.assertRaisesRegex(gradwire.PeerError, "aborted"):
            await anext(self.server)

    async def test_a_blocking_close_after_a_cancellation_aborts(self):
        with self.assertRaises(TimeoutError):
            async with asyncio.timeout(0):
                with contextlib.closing(self.client):
                    await asyncio.Event().wait()
        self.assertEqual(self.messages_before_abort(self.server), [])

    async def test_a_close_aborts_if_the_cleanup_of_a_cancellation_has_failed(self):
        with self.assertRaises(ValueError):
            async with asyncio.timeout(0):
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError as error:
                    try:
                        raise ValueError from error
                    finally:
                        await self.client.close_async()
        self.assertEqual(self.messages_before_abort(self.server), [])

    async def test_a_close_after_ctrl_c_aborts(self):
        try:
            raise KeyboardInterrupt
        except KeyboardInterrupt:
            await self.client.close_async()
        self.assertEqual(self.messages_before_abort(self.server), [])

    async def test_a_close_after_cancelling_a_different_task_has_finished(self):
        reader = asyncio.create_task(self.client.receive_async())
        self.client.send(b"last")
        reader.cancel()
        try:
            await reader
        except asyncio.CancelledError:
            self.client.close()
        self.assertEqual(list(self.server), [b"last"])

    async def test_waiting_sends_keep_their_order_and_precede_the_close(self):
        count = self.fill_queues()
        messages = [bytes([number]) + LARGE[: (1 << 20) * (number % 2)] for number in range(20)]
        sends = await self.start_sends(messages)
        sends[0].cancel()
        sends[7].cancel()
        closing = asyncio.create_task(self.client.close_async())
        received = [message async for message in self.server]
        await closing
        self.assertEqual([message[0] for message in received[count:]], [n for n in range(1, 20) if n != 7])

    async def test_the_timeout_of_a_close_covers_waiting_sends(self):
        self.fill_queues()
        (send,) = await self.start_sends([b"waiting"])
        with self.assertRaises(gradwire.Timeout):
            await self.client.close_async(0.01)
        with self.assertRaisesRegex(gradwire.Error, "closed"):
            await send
        self.assertNotIn(b"waiting", self.messages_before_abort(self.server))

    async def test_a_dropped_endpoint_delivers_without_blocking_the_loop(self):
        self.client = await rdt.Endpoint.connect_async(self.listener.address, 60)
        async with await self.listener.accept_async() as server:
            count = self.fill_queues()
            del self.client  # Its queue can empty only if this thread continues.
            self.assertEqual(len(self.messages_before_abort(server)), count)


if __name__ == "__main__":
    unittest.main()
