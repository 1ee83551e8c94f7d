#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""blocking_programs.py BUILD: rdt-cat and the example servers as real processes on loopback."""
import contextlib
import os
import pathlib
import random
import signal
import socket
import subprocess
import sys
import tempfile
import termios
import threading
import time
import unittest
from subprocess import DEVNULL, PIPE

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
CAT = [BUILD / "bin/rdt-cat", "--plain", "--timeout", "30"]
LISTEN = [*CAT, "--listen", "127.0.0.1:0"]


class Programs(unittest.TestCase):
    def start(self, *command, stdin=DEVNULL, stdout=PIPE, stderr=PIPE):
        process = self.enterContext(subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=stderr))
        self.addCleanup(process.kill)
        return process

    def listen(self, *command, **streams):
        process = self.start(*command, **streams)
        line = process.stderr.readline().decode()
        self.assertRegex(line, "^listening on ")
        return process, line.split()[-1]

    def file(self, data=b""):
        file = self.enterContext(tempfile.TemporaryFile())
        file.write(data)
        file.seek(0)
        return file

    def ends(self, process, status=0, error=None):
        text = process.stderr.read().decode()
        self.assertEqual(process.wait(), status, text)
        self.assertRegex(text, rf"\A.*{error}.*\n\Z" if error else r"\A\Z")

    def test_a_limited_buffer_that_overflows_is_reported(self):
        if b"ld-musl" in CAT[0].read_bytes():
            self.skipTest("cc does not build libraries for musl")
        source = pathlib.Path(__file__).resolve().parents[2] / "tools/bench/train/buffer_limit.c"
        library = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "limit.so"
        subprocess.run(["cc", "-shared", "-fPIC", source, "-o", library], check=True)
        limited = ["env", f"LD_PRELOAD={library}", "ASAN_OPTIONS=verify_asan_link_order=0"]
        if os.geteuid() == 0:
            limited = ["setpriv", "--bounding-set=-net_admin", *limited]
        for datagram_count, warning in (0, None), (2000, "208 KiB has overflowed.*rmem_max=4194304"):
            server, address = self.listen(*limited, *LISTEN)
            server.send_signal(signal.SIGSTOP)
            os.waitpid(server.pid, os.WUNTRACED)
            host, port = address.split(":")
            with socket.socket(type=socket.SOCK_DGRAM) as sender:
                for _ in range(datagram_count):
                    sender.sendto(bytes(1400), (host, int(port)))
            server.send_signal(signal.SIGCONT)
            self.ends(self.start(*CAT, address, stdin=self.file(b"data")))
            self.assertEqual(server.stdout.read(), b"data")
            self.ends(server, error=warning)

    def test_both_directions_through_loss_by_host_name(self):
        up, down = random.Random(1).randbytes(700_001), random.Random(2).randbytes(300_000)
        link = ["--impair", "loss=5%,reorder=5%,corrupt=1%,mtu=1500"]
        copy = self.file()
        server, address = self.listen(*LISTEN, *link, stdin=self.file(down), stdout=copy)
        client = self.start(*CAT, *link, address.replace("127.0.0.1", "localhost"), stdin=self.file(up))
        self.assertEqual(client.stdout.read(), down)
        self.ends(client)
        self.ends(server)
        copy.seek(0)
        self.assertEqual(copy.read(), up)

    def test_tcp_passes_through_a_tunnel(self):
        def copy(source, target):
            with contextlib.suppress(OSError):
                while chunk := source.recv(65536):
                    target.sendall(chunk)

        data = random.Random(4).randbytes(300_000)
        server, address = self.listen(*LISTEN, "--tcp")
        entrance = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        entrance.settimeout(30)
        client = self.start(*CAT, "--tcp", f"127.0.0.1:{entrance.getsockname()[1]}", stdin=self.file(data))
        near = self.enterContext(entrance.accept()[0])
        far = self.enterContext(socket.create_connection(address.split(":")))
        for ends in ((near, far), (far, near)):
            threading.Thread(target=copy, args=ends, daemon=True).start()
        self.assertEqual(server.stdout.read(), data)
        self.ends(client)
        self.ends(server)

    def test_a_consumer_may_block_for_longer_than_the_timeout(self):
        data = random.Random(3).randbytes(1_000_000)
        server, address = self.listen(*LISTEN)
        client = self.start(*CAT, "-w", "6", address, stdin=self.file(data))
        first = server.stdout.read(1)
        time.sleep(7)
        self.assertEqual(first + server.stdout.read(), data)
        self.ends(client)
        self.ends(server)

    def test_by_default_a_killed_peer_is_lost_and_a_paused_one_is_not(self):
        def connect():
            server, address = self.listen(CAT[0], "--plain", "--listen", "127.0.0.1:0")
            client = self.start(CAT[0], "--plain", address, stdin=PIPE)
            os.write(client.stdin.fileno(), b"x")
            self.assertEqual(server.stdout.read(1), b"x")
            return server, client

        paused, waiting = connect()
        paused.send_signal(signal.SIGSTOP)
        pairs = [connect(), connect()[::-1]]
        for killed, _ in pairs:
            killed.kill()
        for _, survivor in pairs:
            survivor.wait(30)
            self.ends(survivor, 1, "stopped responding")
        paused.send_signal(signal.SIGCONT)
        waiting.stdin.close()
        self.ends(waiting)
        self.ends(paused)

    def test_the_end_of_data_reaches_a_program_on_one_descriptor(self):
        master, terminal = os.openpty()
        modes = termios.tcgetattr(terminal)
        modes[1] &= ~termios.OPOST
        modes[3] &= ~termios.ECHO
        termios.tcsetattr(terminal, termios.TCSANOW, modes)
        pairs = [[end.detach() for end in socket.socketpair(type=kind)]
                 for kind in (socket.SOCK_STREAM, socket.SOCK_SEQPACKET, socket.SOCK_DGRAM)]
        for ours, theirs in *pairs, (master, terminal):
            server, address = self.listen(*LISTEN, stdin=ours, stdout=ours)
            counter = self.start("wc", "-c", stdin=theirs, stdout=theirs)
            os.close(ours)
            client = self.start(*CAT, address, stdin=self.file(b"one\ntwo"))
            self.assertEqual(counter.wait(30), 0)
            if ours == pairs[-1][0]:
                os.write(theirs, b"")  # A datagram socket has no other end.
            os.close(theirs)
            self.assertEqual(client.stdout.read(), b"7\n")
            self.ends(client)
            self.ends(server)

    def test_a_socket_that_is_only_output_stays_open_for_later_commands(self):
        ours, theirs = map(self.enterContext, socket.socketpair())
        server, address = self.listen(*LISTEN, stdout=ours)
        self.ends(self.start(*CAT, address, stdin=self.file(b"first ")))
        self.ends(server)
        ours.sendall(b"second")
        self.assertEqual(theirs.recv(100), b"first second")

    def test_a_full_disk_fails_both_sides(self):
        with open("/dev/full", "wb") as full:
            server, address = self.listen(*LISTEN, stdout=full)
        self.ends(self.start(*CAT, address, stdin=self.file(b"x")), 1, "transfer incomplete")
        self.ends(server, 1, "cannot write standard output")

    def test_unreadable_input_fails_both_sides(self):
        server, address = self.listen(*LISTEN, stdin=self.enterContext(open(os.devnull, "wb")))
        self.ends(self.start(*CAT, address), 1, "transfer incomplete")
        self.ends(server, 1, "cannot read standard input")

    def test_a_terminal_shows_progress_and_is_not_read_by_a_receiver(self):
        screen, terminal = os.openpty()
        self.addCleanup(os.close, terminal)
        server, address = self.listen(*LISTEN, stdin=terminal, stdout=DEVNULL)
        client = self.start(*CAT, address, stdin=self.file(bytes(500_000)), stderr=terminal)
        with open(screen, "rb") as lines:
            self.assertIn(b"\rsent 0.5 MB (100%), received 0.0 MB", lines.readline())
            self.assertEqual(client.wait(), 0)
        self.ends(server)

    def test_errors(self):
        silent = self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        silent.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        for arguments, status, error in (
                ([], 2, "one address"), (["127.0.0.1:65536"], 2, "HOST:PORT"),
                (["-w", "nan", address], 2, "0.1 to 86400"), (["--impair", "loss=7", address], 2, "loss"),
                (["-l", address], 3, "in use"), (["-w", "0.1", address], 3, "no response")):
            self.ends(self.start(*CAT, *arguments), status, error)

    @unittest.skipIf("RDT_TEST_NO_LIBUV" in os.environ, "tools/test-musl does not build libuv")
    def test_libuv_example_on_both_backends(self):
        for wrapper in ([], [BUILD / "bin-tests/without_io_uring"]):
            server, address = self.listen(*wrapper, BUILD / "bin-examples/uv_echo", "127.0.0.1:0")
            for text in ("hello", "x" * 60_000):
                client = self.start(BUILD / "bin-examples/request", address, text)
                self.assertEqual(client.stdout.read().decode(), text + "\n")
                self.ends(client)
                self.assertEqual(server.stderr.readline(), b"connection closed; messages: 1\n")

    def test_threaded_example_serves_two_clients_and_stops(self):
        server, address = self.listen(BUILD / "bin-examples/threaded_echo", "127.0.0.1:0")
        staying = self.start(*CAT, address, stdin=PIPE)
        os.write(staying.stdin.fileno(), b"first\n")
        self.assertEqual(staying.stdout.readline(), b"first\n")
        client = self.start(BUILD / "bin-examples/request", address, "second")
        self.assertEqual(client.stdout.read(), b"second\n")
        self.assertEqual(server.stderr.readline(), b"connection closed by the peer\n")
        server.terminate()
        self.ends(server, 0, "interrupted by another thread")
        self.ends(staying, 1, "closed the connection")

    def test_poll_example_serves_two_clients(self):
        server, address = self.listen(BUILD / "bin-examples/poll_echo", "127.0.0.1:0")
        staying = self.start(*CAT, address, stdin=PIPE)
        for line in (b"first\n", b"second\n"):
            os.write(staying.stdin.fileno(), line)
            self.assertEqual(staying.stdout.readline(), line)
            client = self.start(BUILD / "bin-examples/request", address, "brief")
            self.assertEqual(client.stdout.read(), b"brief\n")
            self.assertEqual(server.stderr.readline(), b"connection closed by the peer\n")


unittest.main()
