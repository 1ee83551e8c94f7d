#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""rdt-bench and the examples do what they say, over loopback and through a simulated link."""
import atexit
import contextlib
import os
import pathlib
import re
import select
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "python"))
from ports import free_port  # noqa: E402

BUILD = pathlib.Path(sys.argv.pop(1) if len(sys.argv) > 1 else "build")
LIMIT_S = 300  # only ends a hang
BENCH = BUILD / "bin" / "rdt-bench"
CORE = BUILD / "bin" / "core-bench"
CORE_PING = BUILD / "bin" / "core-ping"
HELLO = BUILD / "bin-examples" / "hello"
MESSAGE = BUILD / "bin-examples" / "message"
REFUSED = BUILD / "bin-tests" / "without_io_uring"
DATA, CLOSE = 0, 7  # rdt/docs/protocol.md, section 1


def wait_until(condition, what):
    deadline = time.monotonic() + LIMIT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.01)


def wait_until_bound(port, sockets=1):
    """Until the UDP port has so many sockets: one more later on takes datagrams from the others."""
    wanted = f":{int(port):04X} "
    tables = [pathlib.Path(table) for table in ("/proc/net/udp", "/proc/net/udp6")]
    wait_until(lambda: sum(t.read_text().count(wanted) for t in tables if t.exists()) >= sockets,
               f"a socket on port {port}")


def start(*command, **more):
    process = subprocess.Popen([str(c) for c in command], stdout=subprocess.PIPE, **more)
    atexit.register(process.kill)  # of a test that failed: it would keep our output open
    return process


def fields(text, tag):
    for line in text.splitlines():
        if line.startswith(tag + " "):
            return {k: float(v) for k, v in re.findall(r"(\w+)=([\d.]+)", line)}
    raise AssertionError(f"no {tag} line in: {text}")


class Bench(unittest.TestCase):
    def bulk(self, count, *arguments, ip="127.0.0.1", within=()):
        port = str(free_port())
        common = ("--ip", ip, "--port", port, "--bytes", count, "--secs", 20, *arguments)
        receiver = start(*within, BENCH, "recv", *common, text=True)
        wait_until_bound(port)
        sender = start(*within, BENCH, "send", *common, "--stats", text=True)
        got = fields(receiver.communicate(timeout=LIMIT_S)[0], "RECV")
        said = sender.communicate(timeout=LIMIT_S)[0]
        stats = fields(said, "STATS")
        self.assertEqual((receiver.returncode, sender.returncode), (0, 0))
        self.assertEqual(got["bytes"], count)
        self.assertTrue("backend=epoll" in said or not within, said)
        return stats

    def test_bulk(self):
        self.assertEqual(self.bulk(50_000_001)["payload_sent"], 50_000_001)

    def test_bulk_where_io_uring_is_refused(self):
        self.assertEqual(self.bulk(50_000_001, within=[REFUSED])["payload_sent"], 50_000_001)

    def test_bulk_counted_in_place(self):
        """Trains of small datagrams: a turn takes a whole one, and answers it once."""
        for more in ((), ("--mss", "1472")):
            stats = self.bulk(20_000_001, "--mode", "segments", *more)
            self.assertEqual(stats["payload_sent"], 20_000_001)
        self.assertLess(stats["datagrams_received"] * 8, stats["datagrams_sent"])

    def test_segments_do_not_go_through_a_simulated_link(self):
        done = subprocess.run([BENCH, "recv", "--mode", "segments", "--impair", "loss=1%"],
                              capture_output=True, text=True, timeout=LIMIT_S)
        self.assertEqual(done.returncode, 2)
        self.assertIn("cannot be used with", done.stderr)

    def test_threads_share_a_port(self):
        count, port = 40_000_001, str(free_port())
        common = ("--port", port, "--bytes", count, "--secs", 20, "--threads", 2)
        receiver = start(BENCH, "recv", *common, text=True)
        wait_until_bound(port, sockets=2)
        sender = start(BENCH, "send", *common, text=True)
        got = receiver.communicate(timeout=LIMIT_S)[0]
        sent = sender.communicate(timeout=LIMIT_S)[0]
        self.assertEqual((receiver.returncode, sender.returncode), (0, 0))
        self.assertEqual(fields(got, "RECV")["bytes"], count)
        for said, connections in ((got, 2), (sent, 2)):
            threads = [fields(line, "THREAD") for line in said.splitlines() if "THREAD" in line]
            self.assertEqual([t["n"] for t in threads], [0, 1])
            self.assertEqual(sum(t["connections"] for t in threads), connections)
            self.assertEqual(sum(t["bytes"] for t in threads), count)

    def test_bulk_ipv6_in_small_datagrams(self):
        self.assertEqual(self.bulk(10_000_000, "--mss", 1232, ip="::1")["payload_sent"], 10_000_000)

    def test_bulk_through_a_bad_link(self):
        stats = self.bulk(5_000_000, "--mss", 1472, "--impair",
                          "loss=5%,duplicate=2%,reorder=2%,corrupt=2%,delay=200us,seed=3")
        self.assertGreater(stats["payload_retransmitted"], 0)
        self.assertGreater(stats["corrupt"], 0)

    def ping(self, *arguments, pong=()):
        port = str(free_port())
        answerer = start(BENCH, "pong", "--port", port, *pong)
        try:
            wait_until_bound(port)
            out = subprocess.run([BENCH, "ping", "--port", port, "--count", "200", *arguments],
                                 capture_output=True, text=True, timeout=LIMIT_S, check=True).stdout
        finally:
            answerer.kill()
            answerer.communicate()
        return fields(out, "PING")

    def test_ping(self):
        self.assertEqual(self.ping()["n"], 200)
        self.assertEqual(self.ping("--size", "65536")["n"], 200)

    def test_ping_without_sleep(self):
        spin = ("--mode", "spin")
        self.assertEqual(self.ping(*spin, pong=spin)["n"], 200)

    def test_ping_of_more_than_the_pool_takes(self):
        size = ("--size", "3000000")
        self.assertEqual(self.ping(*size, "--count", "20", pong=size)["n"], 20)

    def test_ping_with_a_reply_of_its_own_size(self):
        for words in (("--size", "200000", "--reply", "8"), ("--size", "8", "--reply", "200000")):
            self.assertEqual(self.ping(*words, "--count", "20", pong=words)["n"], 20)

    def test_many_senders_to_one(self):
        port, each, peers = str(free_port()), 1 << 20, 8
        receiver = start(BENCH, "recv", "--port", port, "--peers", peers, "--bytes", peers * each,
                         "--socket", 262144, "--mss", 1472, text=True)
        wait_until_bound(port)
        senders = [start(BENCH, "send", "--port", port, "--bytes", each, "--mss", 1472)
                   for _ in range(peers)]
        self.assertEqual(fields(receiver.communicate(timeout=LIMIT_S)[0], "RECV")["bytes"], peers * each)
        for sender in senders:
            sender.communicate(timeout=LIMIT_S)
            self.assertEqual(sender.returncode, 0)

    def test_ping_through_a_link(self):
        self.assertGreater(self.ping("--impair", "delay=1ms")["p50"], 1900)

    def test_a_goodbye_passes_a_simulated_link(self):
        """Without it the sender waits until the receiver counts as dead, 2.5 s."""
        port = str(free_port())
        common = ("--port", port, "--bytes", 2_000_000)
        receiver = start(BENCH, "recv", *common, "--impair", "delay=10ms", text=True)
        wait_until_bound(port)
        relay = Relay(port)
        sender = start(BENCH, "send", "--port", relay.port, "--bytes", 2_000_000, text=True)
        sender.communicate(timeout=LIMIT_S)
        wait_until(lambda: relay.closes[relay.back], "the receiver's CLOSE")
        receiver.communicate(timeout=LIMIT_S)
        self.assertEqual((receiver.returncode, sender.returncode), (0, 0))

    def test_usage(self):
        for wrong in ([], ["fly"], ["ping", "--size", "0"], ["send", "--impair", "loss=200%"],
                      ["recv", "--ip", "nowhere"], ["recv", "--peers", "0"], ["recv", "--surprise", "1"],
                      ["send", "--mss", "100"]):
            done = subprocess.run([BENCH, *wrong], capture_output=True, text=True, timeout=LIMIT_S)
            self.assertEqual(done.returncode, 2, wrong)
            self.assertTrue(done.stderr.strip(), wrong)

    def test_what_is_wrong_is_said_first(self):
        taken = self.enterContext(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        taken.bind(("127.0.0.1", 0))
        port = str(taken.getsockname()[1])
        for wrong, code, said in (
                (["fly"], 2, "fly: no such role"),
                (["recv", "--surprise", "1"], 2, "--surprise: unknown option"),
                (["recv", "--cc"], 2, "--cc: needs a value"),
                (["recv", "--threads", "0"], 2, "--threads: bad value: 0"),
                (["recv", "--secs", "x"], 2, "--secs: bad value: x"),
                (["recv", "--cc", "reno"], 2, "no such congestion control: reno"),
                (["recv", "--mode", "spin,epol"], 2, "--mode: unknown mode: epol"),
                (["recv", "--ip", "127.0.0.1", "--port", port], 1, f"cannot listen at 127.0.0.1:{port}: "),
                (["recv", "--pcap", "/nowhere/x.pcap"], 1, "/nowhere/x.pcap: No such file")):
            done = subprocess.run([BENCH, *wrong], capture_output=True, text=True, timeout=LIMIT_S)
            lines = done.stderr.splitlines()
            self.assertEqual(done.returncode, code, wrong)
            self.assertIn(said, lines[0])
            self.assertLessEqual(len(lines), 2, wrong)


class Timed(unittest.TestCase):
    """These depend on real time, so ctest runs them alone."""

    def pair(self, roles, tags, *arguments):
        """Both sides until they end; the fields of their lines."""
        port = str(free_port())
        waiting = start(BENCH, roles[0], "--port", port, *arguments, text=True)
        wait_until_bound(port)
        other = start(BENCH, roles[1], "--port", port, *arguments, text=True)
        texts = [p.communicate(timeout=LIMIT_S)[0] for p in (other, waiting)]
        self.assertEqual((waiting.returncode, other.returncode), (0, 0))
        return [fields(text, tag) for text, tag in zip(texts, tags) if tag]

    def test_both_at_once(self):
        got, = self.pair(("mirror", "both"), ("PING", None), "--size", 247000, "--count", 5)
        self.assertEqual(got["n"], 5)
        self.assertLess(got["p50"], 90e3, "measured from the instant on, not from the one before")

    def test_idle_connections(self):
        for side in self.pair(("hold", "idle"), ("IDLE", "IDLE"), "--count", 300, "--secs", 0.5,
                              "--dead", 5):
            self.assertEqual((side["connections"], side["lost"]), (300, 0))
            self.assertGreater(side["taken"], 0)
            self.assertLess(side["cpu"], 0.4)


class Failing(unittest.TestCase):
    """Whoever does not do what it was told says why, in one line."""

    def said(self, process):
        said = process.communicate(timeout=LIMIT_S)[1]
        self.assertEqual((process.returncode, len(said.splitlines())), (1, 1), said)
        return said

    def pair(self, receiving, sending):
        port = str(free_port())
        receiver = start(BENCH, "recv", "--port", port, *receiving, stderr=subprocess.PIPE, text=True)
        wait_until_bound(port)
        return receiver, start(BENCH, "send", "--port", port, *sending, stderr=subprocess.PIPE, text=True)

    def test_the_receiver_dies(self):
        for more in (("--bytes", 10 ** 12), ("--bytes", 5_000_000, "--impair", "rate=10mbit,delay=5ms")):
            port = str(free_port())
            receiver = start(BENCH, "recv", "--port", port, *more)
            wait_until_bound(port)
            relay = Relay(port)
            sender = start(BENCH, "send", "--port", relay.port, *more, stderr=subprocess.PIPE, text=True)
            relay.wait_for_transfer()
            receiver.kill()
            receiver.communicate()
            self.assertIn("the peer stopped responding", self.said(sender))

    def test_the_sides_differ(self):
        receiver, sender = self.pair(("--bytes", 3_000_000), ("--bytes", 1_000_000))
        self.assertIn("1000000 of 3000000 bytes received: the peer closed early", self.said(receiver))
        sender.communicate(timeout=LIMIT_S)
        receiver, sender = self.pair(("--bytes", 10 ** 8), ("--bytes", 10 ** 8, "--endpoints", 2))
        self.assertIn("recv --peers", self.said(sender))
        receiver.communicate(timeout=LIMIT_S)

    def test_nobody_is_there(self):
        roles = {"recv": "0 of 1 connections reached 127.0.0.1", "idle": "0 of 3 connections at",
                 "send": "was it started with that --ip"}
        # Nobody reads this socket. A port that is merely free could be taken while the clients keep trying.
        silent = self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        silent.bind(("127.0.0.1", 0))
        ports = {"recv": str(free_port()), "idle": silent.getsockname()[1], "send": silent.getsockname()[1]}
        running = {role: start(BENCH, role, "--port", ports[role], "--secs", 0.1, "--count", 3,
                               stderr=subprocess.PIPE, text=True) for role in roles}
        for role, process in running.items():
            self.assertIn(roles[role], self.said(process))


class Relay(threading.Thread):
    """Forwards and counts datagrams between a client and a server; can drop the client's first CLOSE."""

    def __init__(self, port, drop_close=False):
        super().__init__(daemon=True)
        self.front, self.back = (socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(2))
        self.front.bind(("127.0.0.1", 0))
        self.back.connect(("127.0.0.1", int(port)))
        self.port = self.front.getsockname()[1]
        self.address = f"127.0.0.1:{self.port}"
        self.client = None
        self.drop_close = drop_close
        self.closes = {self.front: 0, self.back: 0}
        self.data_bytes = 0
        self.stall_after = None  # bytes after which only a trickle passes
        self.start()

    def wait_for_transfer(self):
        """Until more has passed than a sender may send before the receiver accepts the message."""
        wait_until(lambda: self.data_bytes > 200_000, "the transfer to start")

    def pass_on(self, side):
        datagram, sender = side.recvfrom(1 << 16)
        self.closes[side] += datagram[8] == CLOSE
        self.data_bytes += len(datagram) if datagram[8] == DATA else 0
        if self.data_bytes > (self.stall_after or self.data_bytes):
            time.sleep(len(datagram) / 200_000)
        if datagram[8] == CLOSE and side is self.front and self.drop_close:
            self.drop_close = False
        elif side is self.front:
            self.client = sender
            self.back.send(datagram)
        else:
            self.front.sendto(datagram, self.client)

    def run(self):
        while True:
            for side in select.select([self.front, self.back], [], [])[0]:
                with contextlib.suppress(ConnectionRefusedError):  # whoever is gone needs no more
                    self.pass_on(side)


class Hello(unittest.TestCase):
    def test_a_message_arrives(self):
        for size in (0, 5, 65536, 3_000_000):
            port = str(free_port())
            sent = os.urandom(size)
            # Not a pipe: the example would wait for its reader, and nobody would acknowledge.
            with tempfile.TemporaryFile() as copy:
                listener = subprocess.Popen([HELLO, "listen", f"127.0.0.1:{port}"], stdout=copy)
                wait_until_bound(port)
                done = subprocess.run([HELLO, "send", f"127.0.0.1:{port}"], input=sent, timeout=LIMIT_S)
                self.assertEqual((done.returncode, listener.wait(LIMIT_S)), (0, 0))
                copy.seek(0)
                self.assertEqual(copy.read(), sent)

    def test_another_is_refused_while_a_message_lands(self):
        port, size = str(free_port()), 3_000_000
        with tempfile.TemporaryFile() as copy:
            listener = subprocess.Popen([HELLO, "listen", f"127.0.0.1:{port}"], stdout=copy)
            wait_until_bound(port)
            relay = Relay(port)
            relay.stall_after = size // 10
            giver = start(BENCH, "send", "--port", relay.port, "--bytes", size, "--chunk", size)
            relay.wait_for_transfer()
            other = subprocess.run([HELLO, "send", f"127.0.0.1:{port}"], input=bytes(200_000),
                                   capture_output=True, timeout=LIMIT_S)
            relay.stall_after = None
            self.assertEqual((other.returncode, listener.wait(LIMIT_S)), (1, 0), other.stderr)
            self.assertEqual(copy.seek(0, os.SEEK_END), size)
            giver.communicate(timeout=LIMIT_S)

    def test_nobody_answers(self):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
            silent.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{silent.getsockname()[1]}"
            commands = ((HELLO, "send", address), (MESSAGE, address, "hello"))
            running = [start(*command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
                       for command in commands]
            for process in running:
                said = process.communicate(timeout=LIMIT_S)[1]
                self.assertEqual((process.returncode, len(said.splitlines())), (3, 1), said)
                self.assertIn(f"no response from {address}; ", said)

    def test_the_other_side_dies(self):
        """In the middle of a message.  Nobody says that all went well."""
        slow = ("--bytes", 10 ** 8, "--chunk", 10 ** 8, "--impair", "rate=10mbit")
        ports = str(free_port()), str(free_port())
        listener = start(HELLO, "listen", f"127.0.0.1:{ports[0]}", stderr=subprocess.PIPE)
        taker = start(BENCH, "recv", "--port", ports[1], *slow)
        for port in ports:
            wait_until_bound(port)
        relays = [Relay(port) for port in ports]
        giver = start(BENCH, "send", "--port", relays[0].port, *slow)
        with tempfile.TemporaryFile() as zeroes:
            zeroes.truncate(20_000_000)
            sender = start(HELLO, "send", relays[1].address, stdin=zeroes, stderr=subprocess.PIPE)
        relays[0].wait_for_transfer()
        wait_until(lambda: relays[1].data_bytes, "the first bytes")  # rdt-bench never accepts the rest
        for process in (giver, taker):
            process.kill()
            process.communicate()
        for process in (listener, sender):
            out, said = process.communicate(timeout=LIMIT_S)
            self.assertEqual((process.returncode, out), (1, b""))
            self.assertEqual(said, b"connection closed before the message was delivered: dead\n")

    def test_a_lost_goodbye_is_repeated(self):
        """Else the listener waits until the sender counts as dead, 2.5 s."""
        port = str(free_port())
        listener = start(HELLO, "listen", f"127.0.0.1:{port}")
        wait_until_bound(port)
        relay = Relay(port, drop_close=True)
        done = subprocess.run([HELLO, "send", relay.address], input=b"hello", timeout=LIMIT_S)
        self.assertEqual((listener.communicate(timeout=LIMIT_S)[0], listener.returncode), (b"hello", 0))
        wait_until(lambda: relay.closes[relay.front] > 1, "a second CLOSE")
        self.assertEqual(done.returncode, 0)

    def test_a_message_that_is_too_long_is_refused(self):
        listener = start(MESSAGE, text=True)
        address = listener.stdout.readline().strip()
        untidy = {**os.environ, "ASAN_OPTIONS": "detect_leaks=0"}  # it leaves without freeing
        done = subprocess.run([MESSAGE, address, "x" * 100_000], capture_output=True, timeout=LIMIT_S,
                              env=untidy)
        self.assertEqual(done.returncode, 2)
        self.assertIn(b"up to 64 KiB", done.stderr)
        done = subprocess.run([HELLO, "send", address], input=bytes(100_000), capture_output=True,
                              timeout=LIMIT_S)
        self.assertEqual((done.returncode, done.stderr), (1, b"send: refused by the peer\n"))
        self.assertEqual((listener.communicate(timeout=LIMIT_S)[0], listener.returncode), ("", 1))


class Core(unittest.TestCase):
    def figures(self, *arguments):
        out = subprocess.run([CORE, "--bytes", "8000000", *arguments], capture_output=True,
                             text=True, timeout=LIMIT_S, check=True).stdout
        return dict(re.findall(r"([\w/]+)=([\w.]+)", out))

    def test_both_landings(self):
        for mode in ("posted", "segments"):
            got = self.figures("--mode", mode)
            self.assertEqual((got["landing"], got["datagram"]), (mode, "1472"))
            self.assertGreater(float(got["ns"].split("/")[0]), 0)
            self.assertLess(float(got["acks"].split("/")[0]), 1 / 44)  # no more than one a train

    def test_large_datagrams(self):
        self.assertEqual(self.figures("--datagram", "65507")["datagram"], "65507")

    def test_a_wrong_option_is_refused(self):
        done = subprocess.run([CORE, "--datagram", "100"], capture_output=True, text=True,
                              timeout=LIMIT_S)
        self.assertEqual(done.returncode, 2)
        self.assertIn("usage:", done.stderr)

    def test_a_small_message_and_its_answer(self):
        out = subprocess.run([CORE_PING, "1000", "100"], capture_output=True, text=True,
                             timeout=LIMIT_S, check=True).stdout
        stages = {line.split()[0]: line.split()[1] for line in out.splitlines()[1:6]}
        self.assertIn("rounds=1000 size=100 ", out)
        self.assertEqual(stages["send"], "2000")
        self.assertLess(int(stages["out"]), 2020)  # an answer carries the acknowledgement

    def test_a_wrong_number_of_rounds_is_refused(self):
        for words in (["0"], ["10", "2000"], ["x"]):
            done = subprocess.run([CORE_PING, *words], capture_output=True, text=True, timeout=LIMIT_S)
            self.assertEqual(done.returncode, 2)
            self.assertIn("usage:", done.stderr)


if __name__ == "__main__":
    unittest.main()
