# SPDX-License-Identifier: MIT
"""gradwire.rdt over loopback."""
import contextlib
import errno
import math
import multiprocessing
import os
import pickle
import signal
import socket
import socketserver
import subprocess
import sys
import textwrap
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import gradwire
from gradwire import rdt
from gradwire._hosting.net._link import limit_rate


def exit_code_in_child(function):
    child = multiprocessing.get_context("fork").Process(target=function)
    child.start()
    child.join()
    return child.exitcode


class EndpointTest(unittest.TestCase):
    def setUp(self):
        self.listener = self.enterContext(rdt.Listener("127.0.0.1:0"))
        self.client = self.enterContext(rdt.Endpoint.connect(self.listener.address, 60))
        self.server = self.enterContext(self.listener.accept(60))

    def test_messages_arrive_in_order_until_the_close(self):
        messages = [b"a\0b", b"", bytes(range(256)) * 4000, bytearray(b"end")]
        for message in messages:
            self.client.send(message)
        self.client.close()
        self.assertEqual(list(self.server), messages)
        self.assertTrue(self.server.peer_finished)
        self.assertRaisesRegex(gradwire.PeerError, "closed by the peer", self.server.send, b"late")
        self.assertRaisesRegex(gradwire.Error, "closed", self.client.send, b"late")

    def test_any_buffer_and_any_order_of_lengths(self):
        data = bytearray(range(256)) * 40
        view = memoryview(data)
        messages = [data, data[::-1], view[7:5000], view.cast("I"), view[::2], view.toreadonly(), bytearray(), b"x"]
        for message in messages:
            self.client.send(message)
        self.assertEqual([self.server.receive() for _ in messages], [bytes(message) for message in messages])

    def test_connections_max_limits_the_peers(self):
        for wrong in (0, 2**32, 1.5):
            with self.assertRaisesRegex(gradwire.InputError, "connections_max is .* from 1 to"):
                rdt.Listener("127.0.0.1:0", connections_max=wrong)
        with rdt.Listener("127.0.0.1:0", connections_max=1) as listener, rdt.Endpoint.connect(listener.address, 60):
            self.assertRaisesRegex(gradwire.PeerError, "connections_max", rdt.Endpoint.connect, listener.address, 60)

    def test_statistics_outlive_the_connection(self):
        self.client.send(bytes(5000))
        self.client.close()
        self.assertEqual(len(list(self.server)), 1)
        sent, received = self.client.stats(), self.server.stats()
        self.assertEqual((sent["payload_delivered"], sent["messages_sent"]), (5000, 1))
        self.assertEqual((received["payload_received"], received["messages_received"]), (5000, 1))
        self.server.close()
        self.assertEqual(self.server.stats(), received)

    def test_silence_timeout_is_checked(self):
        for wrong in (0, -1, math.nan, "5"):
            with self.assertRaisesRegex(gradwire.InputError, "silence_timeout is .* at least 0.1"):
                rdt.Listener("127.0.0.1:0", silence_timeout=wrong)

    def test_silence_ends_only_the_connection_with_the_short_timeout(self):
        script = """if True:
            import math, sys
            from gradwire import rdt
            listener = rdt.Listener("127.0.0.1:0", silence_timeout=math.inf)
            print(listener.address, flush=True)
            first = listener.accept()
            first.send(b"accepted")
            first.send(first.receive())
            sys.stdin.read()"""
        peer = self.enterContext(
            subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        self.addCleanup(peer.kill)
        address = peer.stdout.readline().strip()
        with rdt.Endpoint.connect(address, 60, silence_timeout=600) as patient:
            self.assertEqual(patient.receive(), b"accepted")  # so that the peer does not take the other one first
            with rdt.Endpoint.connect(address, 60, silence_timeout=3.5) as hasty:
                peer.send_signal(signal.SIGSTOP)
                self.assertRaisesRegex(gradwire.PeerError, "silence_timeout allows 3.5 s", hasty.receive)
                self.assertGreater(hasty.stats()["datagrams_sent"], 0)
            peer.send_signal(signal.SIGCONT)
            patient.send(b"still there")
            self.assertEqual(patient.receive(), b"still there")

    def test_an_abort_differs_from_a_close(self):
        self.client.abort()
        self.assertIsNone(self.server.receive())
        self.assertFalse(self.server.peer_finished)

    def test_timeouts_and_bad_addresses(self):
        self.assertRaises(TimeoutError, self.server.receive, 0.01)
        self.assertRaises(TimeoutError, self.listener.accept, 0)
        self.assertRaisesRegex(gradwire.InputError, "HOST:PORT", rdt.Listener, "127.0.0.1:99999")
        self.assertRaisesRegex(gradwire.Error, "in use", rdt.Listener, self.listener.address)

    def test_ctrl_c_ends_a_wait(self):
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            self.server.receive()

    def test_close_ends_another_threads_wait(self):
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.server.receive)
            self.assertRaises(TimeoutError, waiting.result, 0.05)
            self.server.close()
            self.assertRaisesRegex(gradwire.Error, "closed", waiting.result)

    def test_an_idle_thread_does_not_poll(self):
        handle = self.server._handle
        with ThreadPoolExecutor() as pool, mock.patch.object(handle, "call_once", wraps=handle.call_once) as calls:
            self.assertRaises(gradwire.Timeout, pool.submit(self.server.receive, 0.7).result)
            call_count = calls.call_count
            waiting = pool.submit(self.server.receive)
            self.assertRaises(TimeoutError, waiting.result, 0.4)
            self.server.close()
            self.assertRaisesRegex(gradwire.Error, "closed", waiting.result)
        self.assertEqual(call_count, 2)

    def test_a_signal_ends_a_handshake(self):
        silent = self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        silent.bind(("127.0.0.1", 0))
        nowhere = f"127.0.0.1:{silent.getsockname()[1]}"
        self.assertRaises(gradwire.Timeout, rdt.Endpoint.connect, nowhere, 0.1)
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.1)
            rdt.Endpoint.connect(nowhere, None)

    def test_an_interrupt_ends_other_threads_waits(self):
        def wait(call):
            with interrupt:
                with rdt.Interrupt():
                    pass
                call()

        interrupt, silent = rdt.Interrupt(), self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        silent.bind(("127.0.0.1", 0))
        address = f"localhost:{silent.getsockname()[1]}"
        calls = [self.server.receive, self.listener.accept, lambda: rdt.Endpoint.connect(address, None)]
        with ThreadPoolExecutor() as pool:
            waits = [pool.submit(wait, call) for call in calls]
            silent.recv(1)
            interrupt.set()
            for waiting in waits:
                self.assertRaisesRegex(rdt.Interrupted, "interrupted", waiting.result)
        self.client.send(b"still open")
        self.assertEqual(self.server.receive(), b"still open")

    def test_a_child_process_needs_its_own_endpoints(self):
        def child():
            for call in (self.listener.accept, self.server.receive, self.server.close):
                self.assertRaisesRegex(gradwire.Error, "forked child", call)
            self.client.abort()
            self.listener.close()
            with rdt.Endpoint.connect(self.listener.address, 60) as own:
                own.send(b"child")

        self.assertEqual(exit_code_in_child(child), 0)
        with self.listener.accept(60) as accepted:
            self.assertEqual(accepted.receive(), b"child")
        self.client.send(b"parent")
        self.assertEqual(self.server.receive(), b"parent")
        self.assertRaisesRegex(gradwire.InputError, "different process", pickle.dumps, self.client)


class ProcessTest(unittest.TestCase):
    def output_of(self, program):
        return subprocess.check_output([sys.executable, "-c", textwrap.dedent(program)], text=True)

    def test_a_child_closes_inherited_descriptors_only_on_request(self):
        output = self.output_of("""
            import os
            from gradwire import rdt
            def count():
                return len(os.listdir("/proc/self/fd"))
            dropped = rdt.Listener("127.0.0.1:0")
            before = count()
            closed = rdt.Listener("127.0.0.1:0")
            if os.fork() == 0:
                closed.close()
                closed.close()
                print(count() - before)
                os.closerange(3, 32)  # as a daemon does
                own = [os.dup(1) for _ in range(3, 32)]
                before = count()
                del dropped
                print(count() - before)
            else:
                os.wait()
            """)
        self.assertEqual(output.split(), ["0", "0"])

    def test_an_abandoned_lookup_survives_dlclose(self):
        output = self.output_of("""
            import _ctypes, ctypes, os, time
            from gradwire._native import library
            rdt, interrupt, listener = library("rdt"), ctypes.c_void_p(), ctypes.c_void_p()
            threads = os.listdir("/proc/self/task")
            rdt.rdt_interrupt_open(ctypes.byref(interrupt))
            rdt.rdt_interrupt_attach(interrupt)
            rdt.rdt_interrupt_raise(interrupt)
            status = rdt.rdt_listen(ctypes.byref(listener), b"localhost:0", None)
            rdt.rdt_interrupt_free(interrupt)
            _ctypes.dlclose(rdt._handle)
            while os.listdir("/proc/self/task") != threads:
                time.sleep(0.01)
            print(status, "librdt" in open("/proc/self/maps").read())
            """)
        self.assertEqual(output.split(), ["-16", "True"])


def forward(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class TcpTest(unittest.TestCase):
    def serve(self, handle):
        """Returns an address at which `handle` gets each TCP stream, and UDP is not answered."""
        with rdt.Listener("127.0.0.1:0", tcp=True) as free:
            address = ("127.0.0.1", int(free.address.split(":")[1]))
        self.enterContext(socket.socket(type=socket.SOCK_DGRAM)).bind(address)
        server = self.enterContext(socketserver.ThreadingTCPServer(address, lambda stream, *_: handle(stream)))
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        self.addCleanup(server.shutdown)
        return free.address

    def test_a_connection_passes_a_tunnel(self):
        def tunnel(near):
            streams.append(near)
            with socket.create_connection(tuple(listener.address.split(":"))) as far, ThreadPoolExecutor() as pool:
                pool.submit(forward, far, near)
                forward(near, far)

        streams = []
        listener = self.enterContext(rdt.Listener("127.0.0.1:0", tcp=True))
        with rdt.Endpoint.connect(self.serve(tunnel), 60, tcp=True) as client, listener.accept(60) as server:
            stream_count = len(streams)
            self.assertEqual(exit_code_in_child(lambda: (client.abort(), server.abort(), listener.close())), 0)
            client.send(b"hello" * 100_000)
            self.assertEqual(server.receive(60), b"hello" * 100_000)
            self.assertTrue(client.is_tcp and server.is_tcp)
            self.assertEqual(len(streams), stream_count, "the forked child broke the stream")
        self.assertFalse(client.is_tcp)

    def test_a_failed_dial_says_why(self):
        def dial(address):
            with self.assertRaisesRegex(rdt.Unreachable, "UDP: no response; TCP: ") as raised:
                rdt.Endpoint.connect(address, 8, tcp=True)
            return raised.exception.udp_errno, raised.exception.tcp_errno

        services = {errno.ECONNRESET: lambda stream: stream.recv(100),
                    errno.EPROTO: lambda stream: stream.recv(100) and stream.sendall(b"SSH-2.0-"),
                    errno.ENODATA: lambda stream: stream.recv(100, socket.MSG_WAITALL)}
        with ThreadPoolExecutor() as pool:
            found = list(pool.map(dial, map(self.serve, services.values())))
        self.assertEqual(found, [(errno.ETIMEDOUT, expected) for expected in services])

    def test_a_taken_tcp_port_is_an_error(self):
        with socket.create_server(("127.0.0.1", 0)) as taken:
            address = f"127.0.0.1:{taken.getsockname()[1]}"
            self.assertRaisesRegex(gradwire.Error, "in use", rdt.Listener, address, tcp=True)


class RateLimitTest(unittest.TestCase):
    """The limit sets a least time for each transfer, which a busy machine cannot shorten."""

    MESSAGE = bytes(100_000)  # 0.2 s at 4mbit

    def test_the_connections_of_a_listener_share_its_limit(self):
        with rdt.Listener("127.0.0.1:0", rate_limit="4mbit") as listener, contextlib.ExitStack() as stack:
            clients = [stack.enter_context(rdt.Endpoint.connect(listener.address, 60)) for _ in range(2)]
            start = time.monotonic()
            for _ in clients:
                stack.enter_context(listener.accept(60)).send(self.MESSAGE)
            self.assertEqual([client.receive(60) for client in clients], [self.MESSAGE] * 2)
            self.assertGreater(time.monotonic() - start, 0.38)

    def test_a_client_obeys_its_limit(self):
        with (rdt.Listener("127.0.0.1:0") as listener,
              rdt.Endpoint.connect(listener.address, 60, rate_limit="4mbit") as client, listener.accept(60) as server):
            start = time.monotonic()
            client.send(self.MESSAGE)
            self.assertEqual(server.receive(60), self.MESSAGE)
            self.assertGreater(time.monotonic() - start, 0.19)

    def test_the_descendants_of_join_share_its_limit(self):
        script = ("import sys; from gradwire import rdt\n"
                  "with rdt.Endpoint.connect(sys.argv[1], 60) as link: link.send(link.receive(60))")
        with rdt.Listener("127.0.0.1:0") as listener, mock.patch.dict(os.environ), contextlib.ExitStack() as stack:
            limit_rate("4mbit")
            for _ in range(2):
                stack.enter_context(subprocess.Popen([sys.executable, "-c", script, listener.address]))
            servers = [stack.enter_context(listener.accept(60)) for _ in range(2)]
            start = time.monotonic()
            for server in servers:
                server.send(self.MESSAGE)
            self.assertEqual([server.receive(60) for server in servers], [self.MESSAGE] * 2)
            self.assertGreater(time.monotonic() - start, 0.38)

    def test_an_unclear_limit_is_refused(self):
        for rate in (20, 0, "20", "20MB", "", "1mbit\0"):
            self.assertRaisesRegex(gradwire.InputError, "^rate_limit: expected 64kbit .* mbit or gbit, got",
                                   rdt.Listener, "127.0.0.1:0", rate_limit=rate)
        for path, problem in (("/nonexistent", "No such file"), (os.devnull, "expected a file")):
            with mock.patch.dict(os.environ, RDT_SHARED_LIMIT=path):
                self.assertRaisesRegex(gradwire.InputError, f"RDT_SHARED_LIMIT is .*{problem}",
                                       rdt.Listener, "127.0.0.1:0")


if __name__ == "__main__":
    unittest.main()
