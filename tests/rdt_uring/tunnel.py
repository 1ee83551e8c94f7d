#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tunnel.py BUILD [CLASS...]: rdt-cat's tunnel as real processes on loopback."""

import contextlib
import os
import pathlib
import random
import re
import resource
import select
import shlex
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
import types
import unittest
from concurrent.futures import ThreadPoolExecutor

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
CAT = BUILD / "bin/rdt-cat"
KEY = "1" * 64
LIMIT_S = 60  # only ends a hang
LOSSY = ("--impair", "loss=5%,reorder=5%,delay=1ms,mtu=1500")


def read_all(connection):
    return b"".join(iter(lambda: connection.recv(1 << 20), b""))


def send_all(connection, data):
    connection.sendall(data)
    connection.shutdown(socket.SHUT_WR)


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def fill(connection):
    """Sends until nothing is taken for a while, and returns the count of bytes."""
    total = 0
    connection.settimeout(0.5)
    with contextlib.suppress(TimeoutError):
        while total < 1 << 28:
            total += connection.send(bytes(1 << 20))
    connection.settimeout(LIMIT_S)
    return total


def limit_descriptors(process, spare_count):
    limit = len(os.listdir(f"/proc/{process.pid}/fd")) + spare_count
    resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (limit, limit))


class Case(unittest.TestCase):
    def setUp(self):
        socket.setdefaulttimeout(LIMIT_S)
        self.threads = self.enterContext(ThreadPoolExecutor(32))
        self.target = self.enterContext(socket.create_server(("127.0.0.1", 0), backlog=4096))
        self.target_port = self.target.getsockname()[1]
        self.state = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, *words, key=KEY, wrapper=(), stderr=subprocess.PIPE, stdio=subprocess.DEVNULL):
        environment = {name: value for name, value in os.environ.items() if name != "RDT_KEY"}
        environment["XDG_STATE_HOME"] = str(self.state)
        process = subprocess.Popen(
            [*wrapper, CAT, *map(str, words)],
            env=environment | ({"RDT_KEY": key} if key else {}),
            stdin=stdio,
            stdout=stdio,
            stderr=stderr,
            text=True,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
        )
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def wait_for(self, process, pattern):
        line = ""
        for line in process.stderr:
            if match := re.search(pattern, line):
                return match
        self.fail(f"rdt-cat ended with {process.wait()} and {line!r} before it printed {pattern!r}")

    def serve(self, *words, **settings):
        process = self.start(*words, **settings)
        process.port = int(self.wait_for(process, r"^listening on 127\.0\.0\.\d:(\d+)")[1])
        return process

    def listener(self, *options, port=0, **settings):
        return self.serve("--listen", f"127.0.0.1:{port}", "--to", self.target_port, *options, **settings)

    def keyless_listener(self, port, *options, **settings):
        """Its `key` is the one that it shows, and its `note` is the line after that."""
        process = self.listener(*options, port=port, key=None, **settings)
        command = pathlib.Path(self.wait_for(process, r"cat (/proc/\S+)")[1]).read_text()
        process.key, process.note = re.match(r"RDT_KEY=(\w+)", command)[1], process.stderr.readline()
        return process

    def restart(self, listener, **settings):
        listener.terminate()
        listener.wait()
        return self.keyless_listener(listener.port, **settings)

    def client(self, listener, *options, **settings):
        return self.serve(f"127.0.0.1:{listener.port}", "--from", 0, *options, **settings)

    def tunnel(self, *options, **settings):
        listener = self.listener(*options, **settings)
        return listener, self.client(listener, *options, **settings)

    def dial(self, client):
        return self.enterContext(socket.create_connection(("127.0.0.1", client.port)))

    def accept(self):
        return self.enterContext(self.target.accept()[0])

    def connect(self, client):
        return self.dial(client), self.accept()

    def exchange(self, near, far, up=b"request", down=b"reply"):
        sends = [self.threads.submit(send_all, *job) for job in ((near, up), (far, down))]
        received = self.threads.submit(read_all, far)
        self.assertTrue(read_all(near) == down)
        self.assertTrue(received.result() == up)
        for send in sends:
            send.result()

    def assert_reset(self, connection):
        self.assertRaises(ConnectionResetError, read_all, connection)

    def assert_refused(self, client):
        with self.assertRaises(ConnectionResetError):
            read_all(self.dial(client))

    def ends(self, process, status, error=""):
        text = process.stderr.read()
        self.assertEqual(process.wait(), status, text)
        self.assertIn(error, text)


class Quick(Case):
    def test_the_printed_command_works(self):
        log = self.enterContext(tempfile.NamedTemporaryFile("r"))
        listener = self.start("--listen", "127.0.0.1:0", "--to", f"localhost:{self.target_port}", key=None, stderr=log)
        text = ""
        while "a restart" not in text and listener.poll() is None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                listener.wait(0.02)
            text = pathlib.Path(log.name).read_text()
        key, program, address, option, port = shlex.split(re.search("run: RDT_KEY=(.*)", text)[1])
        self.assertEqual((program, option, int(port)), ("rdt-cat", "--from", self.target_port + 1))
        self.exchange(*self.connect(self.serve(address, option, ":0", key=key)))

    def test_the_printed_command_has_a_port_for_each_service(self):
        words = "--to", "a=127.0.0.1:5432", "--to", "b=127.0.0.2:5432", "--to", "c=5433"
        listener = self.start("--listen", "127.0.0.1:0", *words, key=None)
        command = pathlib.Path(self.wait_for(listener, r"cat (/proc/\S+)")[1]).read_text()
        self.assertIn("--from a=5434 --from b=5435 --from c=5436", command)

    def test_the_same_command_restarts_a_listener_with_its_key(self):
        first = self.restart(self.listener())
        client = self.client(first, key=first.key)
        self.exchange(*self.connect(client))
        second = self.restart(first)
        self.assertEqual(second.key, first.key)
        self.wait_for(client, "connecting again")
        self.exchange(*self.connect(client))

    def test_endings_arrive_as_they_were_sent(self):
        _, client = self.tunnel()
        for step in 1, -1:
            first, second = self.connect(client)[::step]
            send_all(first, b"question")
            self.assertEqual(read_all(second), b"question")
            send_all(second, b"answer")
            self.assertEqual(read_all(first), b"answer")

            first, second = self.connect(client)[::step]
            first.sendall(b"last words")
            reset(first)
            self.assertEqual(second.recv(100), b"last words")
            self.assert_reset(second)

    def test_several_clients_carry_many_connections_through_loss(self):
        listener = self.listener(*LOSSY)
        clients = [self.client(listener, *LOSSY) for _ in range(2)]
        source = random.Random(1)
        jobs = [
            (*self.connect(client), source.randbytes(up), source.randbytes(down))
            for client in clients
            for up, down in ((0, 1), (16_384, 16_385), (700_001, 300_000))
        ]
        for done in [self.threads.submit(self.exchange, *job) for job in jobs]:
            done.result()

    def test_a_target_that_refuses_resets_the_connection(self):
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        self.target_port = closed.getsockname()[1]
        listener, client = self.tunnel()
        self.assert_refused(client)
        self.wait_for(listener, f"cannot connect to 127.0.0.1:{self.target_port}: .*refused")
        self.wait_for(client, "target refused")
        closed.listen()
        self.target = closed
        self.exchange(*self.connect(client))

    def test_stopping_either_side_resets_both_ends(self):
        for idx, number in (0, signal.SIGINT), (1, signal.SIGTERM):
            sides = self.tunnel()
            ends = self.connect(sides[1])
            sides[idx].send_signal(number)
            self.ends(sides[idx], 0)
            for end in ends:
                self.assert_reset(end)

    def test_named_services_go_both_ways(self):
        targets = {name: self.enterContext(socket.create_server(("127.0.0.1", 0))) for name in ("db", "ssh", "web")}
        db, ssh, web = (f"{name}={target.getsockname()[1]}" for name, target in targets.items())
        listener = self.serve("-l", "127.0.0.1:0", "--to", db, "--to", ssh, "--from", "web=0", *LOSSY)
        ports = {"web": self.wait_for(listener, r":(\d+) for web")[1]}
        self.assert_refused(types.SimpleNamespace(port=int(ports["web"])))
        self.wait_for(listener, "no connected peer offers")
        words = "--from", "ssh=0", "--from", "db=0", "--from", "other=0", "--to", web
        client = self.start(f"127.0.0.1:{listener.port}", *words)
        ports |= {name: self.wait_for(client, rf":(\d+) for {name}")[1] for name in ("ssh", "db", "other")}
        entrances = {name: types.SimpleNamespace(port=int(port)) for name, port in ports.items()}
        self.assert_refused(entrances["other"])
        self.wait_for(client, "no --to named other")
        source, jobs = random.Random(5), []
        for name in "ssh", "db", "ssh", "db", "web", "web", "db":
            ends = self.dial(entrances[name]), self.enterContext(targets[name].accept()[0])
            jobs.append((*ends, source.randbytes(40_000), source.randbytes(40_000)))
        for done in [self.threads.submit(self.exchange, *job) for job in jobs]:
            done.result()

    def test_standard_input_and_output_carry_one_connection(self):
        address = f"127.0.0.1:{self.listener().port}"
        data = random.Random(6).randbytes(400_000)
        near, standard = map(self.enterContext, socket.socketpair())
        standard.setblocking(False)
        client = self.start(address, "--from", "-", stdio=standard)
        self.exchange(near, self.accept(), data, data[::-1])
        self.assertEqual((client.stderr.read(), client.wait()), ("", 0))
        client = self.start(address, "--from", "-")
        reset(self.accept())
        self.ends(client, 1, "was reset")
        self.ends(self.start(address, "--from", "ssh=-"), 3, "no --to named ssh")

    def test_errors(self):
        listener = self.listener()
        address = f"127.0.0.1:{listener.port}"
        for words, key, status, error in (
            ((address, "--from", 0), None, 2, "needs a key"),
            ((address, "--from", 0), "2" * 64, 3, "different keys"),
            ((address, "--from", 0, "--plain"), KEY, 2, "always needs a key"),
            (("-l", "127.0.0.1:0", "--to", self.target_port, "--plain"), KEY, 2, "always needs a key"),
            ((address, "--from", 0, "--from", 0), KEY, 2, "its own name"),
            ((address, "--to", "a b=1"), KEY, 2, "letters"),
            (("-l", "127.0.0.1:0", "--from", "-"), KEY, 2, "cannot be combined"),
            ((address, "--from", "-", "--no-input"), KEY, 2, "cannot be combined"),
            (("-l", "127.0.0.1:0", "--to", 0), KEY, 2, "1 to 65535"),
            ((address, "--from", 65536), KEY, 2, "invalid address"),
            ((address, "--from", self.target_port), KEY, 3, "in use"),
            ((address, "--from", 0, "--rate-limit", "5"), KEY, 2, "--rate-limit"),
        ):
            with self.subTest(words):
                self.ends(self.start(*words, key=key), status, error)


class Long(Case):
    def test_tcp_and_epoll(self):
        data = random.Random(2).randbytes(3_000_000)
        for _, client in self.tunnel("--tcp"), self.tunnel(wrapper=[BUILD / "bin-tests/without_io_uring"]):
            self.exchange(*self.connect(client), data, data[::-1])

    def test_a_stalled_connection_is_bounded_and_delays_no_other(self):
        _, client = self.tunnel()
        stalled = [self.connect(client)[::step] for step in (1, -1, 1)]
        totals = [fill(writer) for writer, _ in stalled]
        self.assertLess(max(totals), 64 << 20)  # with the buffers of four sockets
        data = random.Random(3).randbytes(30_000_000)
        self.exchange(*self.connect(client), data, data)
        for (writer, reader), total in zip(stalled[:2], totals, strict=False):
            writer.shutdown(socket.SHUT_WR)
            self.assertEqual(len(read_all(reader)), total)
        writer, reader = stalled[2]
        reset(reader)
        self.assertRaises(ConnectionError, writer.sendall, data)

    def test_a_reset_reaches_a_program_that_only_writes(self):
        _, client = self.tunnel()
        near, far = self.connect(client)
        fill(near)
        fill(far)
        reset(near)
        self.assertRaises(ConnectionError, far.sendall, bytes(1 << 26))

    def test_a_target_that_hangs_times_out_and_delays_no_other(self):
        listener = self.listener("--timeout", 3)
        client = self.client(listener)
        near, far = self.connect(client)
        self.target.listen(0)
        self.enterContext(socket.create_connection(self.target.getsockname()))  # fills its backlog
        hanging = self.dial(client)
        near.sendall(b"x")
        self.assertEqual(far.recv(1), b"x")
        self.assert_reset(hanging)
        self.wait_for(client, "does not respond")
        self.exchange(near, far)

    def test_a_target_may_stop_reading_for_longer_than_the_timeout(self):
        listener = self.listener("--timeout", 3)
        near, far = self.connect(self.client(listener))
        total = fill(near)
        self.assertRaises(subprocess.TimeoutExpired, listener.wait, 5)
        near.shutdown(socket.SHUT_WR)
        self.assertEqual(len(read_all(far)), total)

    def test_a_killed_listener_resets_connections_and_may_return(self):
        for options in (), ("--tcp",):
            listener, client = self.tunnel(*options)
            ends = self.connect(client)
            listener.kill()
            listener.wait()
            self.listener(*options, port=listener.port)
            for end in ends:
                self.assert_reset(end)
            self.exchange(*self.connect(client))

    def test_a_saved_key_is_private_and_serves_one_target_until_it_is_deleted(self):
        on_any_port = self.keyless_listener(0)
        self.assertEqual(list(self.state.iterdir()), [])
        first = self.restart(on_any_port)
        (path,) = (self.state / "rdt-cat").iterdir()
        self.assertIn(str(path), first.note)
        self.assertEqual([each.stat().st_mode & 0o777 for each in (path, path.parent)], [0o600, 0o700])
        path.unlink()
        second = self.restart(first)
        self.target_port = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        third = self.restart(second)
        self.assertEqual(len({each.key for each in (on_any_port, first, second, third)}), 4)

    def test_many_services_keep_their_key(self):
        def key_for(last_port):
            words = [word for i in range(31) for word in ("--to", f"service-{i}=127.0.0.1:{5000 + i}")]
            listener = self.keyless_listener(port, *words[:-1], f"last={last_port}")
            listener.terminate()
            listener.wait()
            return listener.key

        first = self.listener()
        first.terminate()
        first.wait()
        port = first.port
        keys = [key_for(last_port) for last_port in (80, 81, 80)]
        self.assertEqual([key == keys[0] for key in keys], [True, False, True])

    def test_a_listener_without_a_private_directory_warns_and_makes_a_new_key(self):
        listener = self.restart(self.listener())
        (self.state / "rdt-cat").chmod(0o777)
        for wrapper, why in ((), "a different user"), (("env", "XDG_STATE_HOME=state", "HOME="), "absolute path"):
            saved_key, listener = listener.key, self.restart(listener, wrapper=wrapper)
            self.assertNotEqual(listener.key, saved_key)
            self.assertIn(why, listener.note)
            self.exchange(*self.connect(self.client(listener, key=listener.key)))

    def test_a_listener_with_little_address_space_serves_fewer_clients(self):
        if b"__asan_init" in (program := CAT.read_bytes()) or b"__tsan_init" in program:
            self.skipTest("a sanitizer reserves terabytes")
        limited = ["sh", "-c", 'ulimit -v 200000 && exec "$@"', "sh"]
        listener = self.start("--listen", "127.0.0.1:0", "--to", self.target_port, wrapper=limited)
        self.wait_for(listener, r"memory suffices for \d+ of the usual 64 clients")
        listener.port = int(self.wait_for(listener, r"^listening on .*:(\d+)")[1])
        data = random.Random(4).randbytes(3_000_000)
        self.exchange(*self.connect(self.client(listener, wrapper=limited)), data, data)

    def test_a_killed_client_resets_connections(self):
        listener, client = self.tunnel()
        ends = self.connect(client)
        client.kill()
        for end in ends:
            self.assert_reset(end)
        self.exchange(*self.connect(self.client(listener)))

    def test_a_short_outage_is_survived_and_a_long_one_is_recovered_from(self):
        listener = self.listener()
        patient, hasty = self.client(listener), self.client(listener, "--timeout", 2)
        kept, lost = self.connect(patient), self.connect(hasty)
        listener.send_signal(signal.SIGSTOP)
        self.assert_reset(lost[0])
        self.assert_refused(hasty)
        listener.send_signal(signal.SIGCONT)
        self.wait_for(hasty, "still trying")
        self.wait_for(hasty, "^connected")
        self.assert_reset(lost[1])
        self.exchange(*kept)
        self.exchange(*self.connect(hasty))

    def test_a_client_without_descriptors_lets_connections_wait(self):
        _, client = self.tunnel()
        self.wait_for(client, "^connected")
        limit_descriptors(client, 1)
        waiting = [self.dial(client) for _ in range(4)]
        self.wait_for(client, "must wait: ")
        for near in waiting:
            self.exchange(near, self.accept())

    def test_a_listener_without_descriptors_resets_further_connections(self):
        listener, client = self.tunnel()
        limit_descriptors(listener, 1)
        first = self.connect(client)
        self.assert_refused(client)
        self.wait_for(client, "too many connections")
        self.exchange(*first)
        self.exchange(*self.connect(client))

    def test_the_limits_on_streams(self):
        hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        if hard_limit < 5000:
            self.skipTest("too few descriptors")
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
        listener = self.listener()
        clients = [self.client(listener) for _ in range(3)]
        pairs = [self.connect(client) for client in clients[:2] for _ in range(1024)]
        waiting = self.dial(clients[0])
        self.wait_for(clients[0], "must wait: 1024 are open")
        self.assert_refused(clients[2])
        self.exchange(*pairs[-1])
        self.exchange(*pairs[0])
        self.exchange(waiting, self.accept())

    def test_a_closed_connection_is_given_up_and_a_half_closed_one_is_kept(self):
        _, client = self.tunnel()
        kept, (near, far) = self.connect(client), self.connect(client)
        kept[0].shutdown(socket.SHUT_WR)
        near.setsockopt(socket.IPPROTO_TCP, socket.TCP_LINGER2, 7)  # not 60 s, but longer than one probe
        near.close()
        self.assertEqual(read_all(far), b"")
        errors = select.poll()
        errors.register(far, select.POLLERR)
        self.assertTrue(errors.poll(LIMIT_S * 1000))
        send_all(kept[1], b"late answer")
        self.assertEqual(read_all(kept[0]), b"late answer")

    def test_a_slow_reader_gets_all_that_a_program_wrote_before_it_closed(self):
        _, client = self.tunnel()
        self.target.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        data = random.Random(8).randbytes(240_000)
        slow, talking, witness = (self.connect(client) for _ in range(3))
        for (near, _), sent in (slow, data), (talking, data), (witness, b""):
            near.sendall(sent)
            near.setsockopt(socket.IPPROTO_TCP, socket.TCP_LINGER2, 12 if near is witness[0] else 1)
            near.close()
        errors = select.poll()
        errors.register(witness[1], select.POLLERR)
        self.assertTrue(errors.poll(LIMIT_S * 1000))  # so the others have been given up too
        self.assertTrue(read_all(slow[1]) == data)
        self.assertRaises(ConnectionError, talking[1].sendall, bytes(1 << 26))

    def test_a_program_writes_little_ahead_of_a_slow_link(self):
        # Linux remembers reordering for each pair of addresses, and then gives larger send buffers.
        host, slow = "127.0.0.9", ("--rate-limit", "1mbit")
        self.target = self.enterContext(socket.create_server((host, 0)))
        listener = self.serve("--listen", "127.0.0.1:0", "--to", f"{host}:{self.target.getsockname()[1]}", *slow)
        client = self.serve(f"127.0.0.1:{listener.port}", "--from", f"{host}:0", *slow)
        self.target.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")  # BBR takes a larger buffer
        for step in 1, -1:
            writer, reader = (self.enterContext(socket.create_connection((host, client.port))), self.accept())[::step]
            writer.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")
            writer.setblocking(False)
            ahead = 0
            for _ in range(30):
                with contextlib.suppress(BlockingIOError):
                    while True:
                        ahead += writer.send(bytes(8192))
                self.assertLess(ahead, 500_000)
                ahead -= len(reader.recv(1 << 20))

    def test_a_slow_target_gets_all_after_the_client_has_exited(self):
        self.target.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        data = random.Random(7).randbytes(240_000)
        near, standard = map(self.enterContext, socket.socketpair())
        listener = self.listener()
        client = self.start(f"127.0.0.1:{listener.port}", "--from", "-", stdio=standard)
        far = self.accept()
        far.shutdown(socket.SHUT_WR)
        send_all(near, data)
        self.ends(client, 0)
        self.wait_for(listener, "disconnected")
        self.assertTrue(read_all(far) == data)

    def test_a_full_standard_output_that_is_closed_ends_the_client(self):
        reader, writer = os.pipe()
        wrapper = "sh", "-c", 'exec "$@" </dev/null', "sh"
        client = self.start(f"127.0.0.1:{self.listener().port}", "--from", "-", wrapper=wrapper, stdio=writer)
        os.close(writer)
        fill(self.accept())
        os.close(reader)
        client.wait(LIMIT_S)
        self.ends(client, 1, "cannot write standard output")

    def offering_client(self):
        """Returns a listener whose `port` is that of its --from, and the client that offers the service."""
        listener = self.serve("-l", "127.0.0.1:0", "--from", 0)
        client = self.start(f"127.0.0.1:{listener.port}", "--to", self.target_port)
        listener.port = int(self.wait_for(listener, r"^listening on .*:(\d+)")[1])
        self.wait_for(client, "^connected")
        self.assertRaises(subprocess.TimeoutExpired, client.wait, 1)  # for its greeting
        return listener, client

    def test_a_new_connection_to_a_killed_client_is_reset(self):
        listener, client = self.offering_client()
        client.kill()
        client.wait()
        self.assert_refused(listener)
        self.wait_for(listener, "stopped responding")

    def test_a_listener_says_that_connections_wait_for_a_silent_client(self):
        listener, client = self.offering_client()
        client.send_signal(signal.SIGSTOP)
        near = self.dial(listener)
        self.wait_for(listener, "does not respond; TCP connections wait")
        client.send_signal(signal.SIGCONT)
        self.exchange(near, self.accept())

    def test_a_silent_client_yields_its_service_and_then_its_place(self):
        listener = self.serve("-l", "127.0.0.1:0", "--from", 0)
        address, other_target = f"127.0.0.1:{listener.port}", self.enterContext(socket.create_server(("127.0.0.1", 0)))
        listener.port = int(self.wait_for(listener, r"^listening on .*:(\d+)")[1])
        clients = []
        for port in self.target_port, other_target.getsockname()[1]:
            clients.append(self.start(address, "--to", port))
            self.wait_for(clients[-1], "^connected")
        self.assertRaises(subprocess.TimeoutExpired, listener.wait, 1)  # for their greetings
        self.exchange(self.dial(listener), self.enterContext(other_target.accept()[0]))
        newer = clients[-1]
        newer.send_signal(signal.SIGSTOP)
        self.assertRaises(subprocess.TimeoutExpired, listener.wait, 36)
        self.exchange(*self.connect(listener))

        for _ in range(64 - len(clients)):
            self.wait_for(self.start(address, "--to", "other=1"), "^connected")
        self.wait_for(listener, "does not respond, and the listener is full")
        newer.send_signal(signal.SIGCONT)
        self.wait_for(newer, "connecting again")
        self.wait_for(newer, "^connected")

    def test_a_client_whose_parent_has_closed_both_pipes_delivers_its_input_and_ends(self):
        client = self.start(f"127.0.0.1:{self.listener().port}", "--from", "-", stdio=subprocess.PIPE)
        client.stdout.close()
        client.stdin.write("request")
        client.stdin.close()
        self.assertEqual(read_all(self.accept()), b"request")
        client.wait(60 + LIMIT_S)
        self.ends(client, 1, "the connection was reset")

    def with_names(self, address):
        """Returns the file that holds the address of every name, and a wrapper that uses it."""
        names = self.state / "names"
        names.write_text(address)
        preload = f"LD_PRELOAD={BUILD}/bin-tests/libnames_from_file.so"
        return names, ("env", preload, f"NAMES_FILE={names}", "ASAN_OPTIONS=verify_asan_link_order=0")

    def test_a_client_finds_a_listener_whose_name_has_a_new_address(self):
        for farewell in signal.SIGTERM, signal.SIGSTOP:
            names, wrapper = self.with_names("127.0.0.1")
            first = self.listener()
            client = self.serve(f"server.test:{first.port}", "--from", 0, wrapper=wrapper)
            self.exchange(*self.connect(client))
            self.serve("--listen", f"127.0.0.2:{first.port}", "--to", self.target_port)
            names.write_text("127.0.0.2")
            first.send_signal(farewell)
            self.wait_for(client, "new address" if farewell == signal.SIGSTOP else "connecting again")
            self.exchange(*self.connect(client))

    def test_a_lookup_of_the_target_delays_no_open_connection_and_may_fail(self):
        names, wrapper = self.with_names("127.0.0.1")
        listener = self.serve("--listen", "127.0.0.1:0", "--to", f"target.test:{self.target_port}", wrapper=wrapper)
        client = self.client(listener)
        earlier = self.connect(client)
        self.target = self.enterContext(socket.create_server(("127.0.0.2", self.target_port)))
        names.unlink()
        os.mkfifo(names)
        near = self.dial(client)
        with names.open("w") as answer:
            self.exchange(*earlier)
            answer.write("127.0.0.2")
        self.exchange(near, self.accept())
        names.unlink()
        self.exchange(*self.connect(client))
        self.wait_for(listener, "using its earlier address")

    def test_a_side_that_is_no_tunnel_is_refused(self):
        for options in (), ("--no-input",):
            self.ends(self.client(self.serve("--listen", "127.0.0.1:0", *options)), 3, "not a tunnel")
        listener = self.listener()
        self.ends(self.start(f"127.0.0.1:{listener.port}"), 1, "transfer incomplete")
        self.wait_for(listener, "not a tunnel")

    def test_a_listener_that_never_answers_ends_the_client(self):
        silent = self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        silent.bind(("127.0.0.1", 0))
        self.ends(self.start(f"localhost:{silent.getsockname()[1]}", "--from", 0, "-w", 0.6), 3, "no response")

    def test_the_rate_limit_holds(self):
        ends = self.connect(self.tunnel("--rate-limit", "1mbit")[1])
        started = time.monotonic()
        self.exchange(*ends, down=bytes(250_000))
        self.assertGreater(time.monotonic() - started, 1.9)  # A busy machine only adds to it.


unittest.main()
