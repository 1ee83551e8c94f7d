# SPDX-License-Identifier: MIT
"""Links that vary, with real sockets: traces, plots, the warning about lateness, and `net record`.

    varying.py BUILD [CASE...]

Needs root and TUN; exits with 77 without.
"""

import csv
import os
import re
import shlex
import signal
import statistics
import subprocess
import sys
from unittest import mock
from xml.etree import ElementTree

from networks import ECHO, LIMIT_S, NET, ROOT, TELL, Yard, as_nobody, skip_without_tun

# isort: split
import lateness
import network as nets
import plot
from gradwire import Place, check, finish, main, wait_until
from links import Link

HEADER = "time_s,rate_mbit,delay_ms,loss_percent\n"
LISTENER = "10.77.0.2:7000"
# Sends 20 packets of 1250 bytes as one batch. Prints how many reads their echoes took, and how long.
BURST = """
import socket, sys, time
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.setsockopt(socket.IPPROTO_UDP, 103, 1222)  # UDP_SEGMENT
udp.setsockopt(socket.IPPROTO_UDP, 104, 1)  # UDP_GRO
start, reads = time.monotonic(), 0
missing = udp.sendto(bytes(20 * 1222), ("10.77.0.2", 7000))
while missing:
    missing -= len(udp.recv(65536))
    reads += 1
print(reads, time.monotonic() - start)
"""


def burst(yard):
    reads, seconds = yard.net("exec", "a", 0, "--", sys.executable, "-c", BURST)[0].split()
    return int(reads), float(seconds)


def traces():
    for count in (2, 3):
        with Yard() as yard:
            (yard.path / "my up.csv").write_text("Time (s);Mbps;rtt_ms\n0;100;200\n0,5;100;200\n")
            (yard.path / "my down").write_text("12\n")  # 1 Mbit/s, so the burst takes 0.2 s
            link = "trace=my up.csv,codel=1s:2s,down.trace=my down,seed=0"
            options = ("--profile", "lan", "--link", "seed=0", "--link", link)
            yard.net("up", "a", "--nodes", count, *options, cwd=yard.path)
            yard.start("exec", "a", 1, "--", sys.executable, "-c", ECHO).stdout.readline()
            check(burst(yard)[1] > 0.28, "a direction was not applied")
            yard.net("set", "a", 1, "bunch=50ms")
            check(burst(yard)[0] == 20, "UDP arrived in batches")
            (yard.path / "lossy.csv").write_text("t_ms\tloss_fraction\tkbps\n0\t1\t1000\n")
            yard.net("set", "a", 1, "down.trace=lossy.csv,down.codel", cwd=yard.path)
            yard.net("exec", "a", 0, "--", sys.executable, "-c", TELL)
            wait_until(lambda: yard.show("a")["counters"][1]["switch_dropped"], "the downlink loses it")


def refusals():
    with Yard() as yard:
        (yard.path / "bad").write_text("1\n2\nx\n")
        (yard.path / "old.down.csv").touch()
        started = ("--", "touch", yard.path / "started")
        for code, says, words in (
            (2, "downlink: .*bad.*3", ("up", "a", "--link", f"down.trace={yard.path}/bad")),
            (2, "missing.*No such file", ("up", "a", "--link", "trace=missing")),
            (2, "expected a regular file", ("up", "a", "--link", "trace=/dev/fd/63")),
            (2, "cannot be combined", ("up", "a", "--profile", "wifi-shared", "--link", "codel")),
            (3, "profile=lte: the kernel engine", ("up", "a", "--profile", "lte", "--engine", "kernel")),
            (3, "--plot: the kernel engine", ("run", "--plot", "a.svg", "--engine", "kernel", *started)),
            (2, "ends in .svg", ("run", "--plot", "a.png", *started)),
            (2, "No such file", ("run", "--plot", yard.path / "missing/a.svg", *started)),
            (2, "already exists", ("record", "127.0.0.1:0", "--out", yard.path / "old")),
            (2, "--seconds 0: .*1 to 3600", ("record", "--listen", "127.0.0.1:0", "--seconds", 0)),
        ):
            yard.one_line(*words, expect=code, says=says)
        check(yard.left() == ["bad", "old.down.csv"], str(yard.left()))
    with mock.patch("kernel.has_netem", return_value=True):
        for text in ("trace=x", "lte", "rate=1mbit,codel", "police=1mbit", "down.delay=1ms"):
            check(nets.choose("auto", [Link(text)]) == "ours", text)


def heights(path, name):
    """The distinct heights of the first curve with this name."""
    points = ElementTree.parse(path).find(f"*[@aria-label='{name}']").get("points")
    return {float(point.split(",")[1]) for point in points.split()}


def plots():
    with Yard() as yard:
        trace, picture = yard.path / "<a&b>.csv", yard.path / "a plot.svg"
        trace.write_text(HEADER + "0,0.2,1,0\n0.2,0.4,1,0\n")
        words = ("run", "--link", f"trace={trace},seed=0", "--plot", picture, "--")
        script = '"$0" -B "$1" send 10.77.0.2 7000 200 1000 1000 >/dev/null; sleep 0.5; exit 5'
        yard.net(*words, "sh", "-c", script, sys.executable, ROOT / "tools/netem/probe.py", "--", "true", expect=5)
        check(all(len(heights(picture, name)) > 2 for name in ("capacity", "throughput", "queue delay")), "flat")
        check("trace=<a&b>.csv,seed=0" in ElementTree.parse(picture).getroot().itertext(), "no settings")
        picture.unlink()
        run = yard.start(*words, "sh", "-c", "echo ready; exec sleep 600", "--", "true", start_new_session=True)
        run.stdout.readline()
        os.killpg(run.pid, signal.SIGINT)
        check(run.wait(LIMIT_S) == 130 and len(heights(picture, "throughput")) == 1, "after Ctrl-C")
        picture.write_text(plot.draw(f"0 up 1000000 {2**64 - 1} 1000 0", [""], ""))
        check(len(heights(picture, "capacity")) == 1, "an unlimited link is shaded")


def late():
    """The emulator is stopped with a packet in flight, until 0.2 s after that was due."""
    rare = {"timed_packets": 1000, "late_packets": 10, "late_sum_us": 50000, "late_max_us": 9000}
    check(not lateness.describe([rare]), "a false alarm")
    check("5.0 ms on average, and up to 9.0" in lateness.describe([{**rare, "timed_packets": 100}]), "no warning")
    check(lateness.describe([{**rare, "late_sum_us": 1_000_000, "late_max_us": 100_000}]), "rare but long delays")
    with Yard() as yard, mock.patch.dict(os.environ, yard.env):
        yard.net("up", "a", "--engine", "ours", "--link", "delay=2s")
        check(yard.net("show", "a")[1] == "", "a warning without packets")
        network = nets.Network("a").need()
        subprocess.run([*network.node(0), sys.executable, "-c", TELL], check=True)
        wait_until(lambda: network.counters()[0]["put"], "the packet is in flight")
        subprocess.run(["sh", "-c", "kill -STOP $0; sleep 2.2; kill -CONT $0", str(network.state["pid"])], check=True)
        wait_until(lambda: network.counters()[0]["delivered"], "the packet is delivered")
        for command in ("show", "down"):
            yard.one_line(command, "a", expect=0, says=r"warning: .*ran late: .* up to \d{3,}\.\d ms")


def listen(yard, name, *words):
    listener = yard.start("exec", name, 1, "--", NET, "record", "--listen", ":7000", *words)
    check("UDP port 7000" in listener.stderr.readline(), "no listener")
    return listener


def read_rows(path):
    lines = [line for line in path.read_text().splitlines() if not line.startswith("#")]
    return [[float(cell) for cell in row] for row in csv.reader(lines[1:])]


def record_and_replay():
    """Records a link without root, replays it with the printed command, and records that."""
    with Yard() as yard, Place(train=1, test=1) as place, mock.patch.dict(os.environ, yard.env):
        place.path.chmod(0o777)
        up, down = "rate=3mbit,delay=20ms,queue=1m", "rate=12mbit,delay=20ms,loss=10%,seed=0"
        yard.net("up", "replay", "--link", up, "--link", down)
        for out in ("first try", "second try"):
            listener = listen(yard, "replay")
            client = as_nobody(False, NET, "record", LISTENER, "--seconds", 6, "--out", out)
            said, _ = finish(place.start(*nets.Network("replay").need().node(0), *client))
            check(listener.wait(LIMIT_S) == 0, "the listener failed")
            for direction, mbit, percent in (("up", 3, 0), ("down", 12, 10)):
                rows = read_rows(place.path / f"{out}.{direction}.csv")
                _, rates, delays, losses = zip(*rows, strict=True)
                # A stall of the emulator is a real pause, which the recording rightly has.
                rate, delay, loss = statistics.median(rates), statistics.median(delays), statistics.mean(losses)
                is_near = abs(rate - mbit) < mbit / 10 and abs(delay - 20) < 3 and abs(loss - percent) <= 0.7 * percent
                check(len(rows) == 60 and is_near, f"{out} {direction}: {rate} Mbit/s, {delay} ms, {loss}%")
            yard.net("down", "replay")
            replay = shlex.split(said.splitlines()[-1])[1:]
            yard.net(*(f"{word},seed=0" if word.startswith("trace=") else word for word in replay), cwd=place.path)


def record_interrupted():
    """The client's port changes on the way, as behind a NAT, and Ctrl-C ends the recording."""
    relay = """if True:
        import select, socket
        inside, outside = (socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(2))
        inside.bind(("127.0.0.1", 7000))
        replies = 0
        while True:
            if inside in select.select([inside, outside], [], [])[0]:
                data, client = inside.recvfrom(2000)
                outside.sendto(data, ("10.77.0.2", 7000))
                continue
            inside.sendto(outside.recv(2000), client)
            replies += 1
            if replies == 100:
                outside = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            if replies == 500:
                print("enough", flush=True)"""
    with Yard() as yard:
        yard.net("up", "a", "--link", "rate=2mbit,delay=5ms")
        listener = listen(yard, "a", "--seconds", LIMIT_S)
        nat = yard.start("exec", "a", 0, "--", "timeout", LIMIT_S, sys.executable, "-c", relay)
        words = (NET, "record", "localhost:7000", "--seconds", LIMIT_S)
        client = yard.start("exec", "a", 0, "--", *words, cwd=yard.path, start_new_session=True)
        check(nat.stdout.readline() == "enough\n", "the listener did not follow the client")
        os.killpg(client.pid, signal.SIGINT)
        check((client.wait(LIMIT_S), listener.wait(LIMIT_S)) == (130, 0), client.stderr.read())
        for direction in ("up", "down"):
            check(len(read_rows(yard.path / f"path.{direction}.csv")) > 5, direction)


def record_unanswered():
    """The client never gets the challenge, so its address stays unverified."""
    with Yard() as yard:
        yard.net("up", "a", "--engine", "ours", "--link", "", "--link", "loss=100%")
        client = yard.start("exec", "a", 0, "--", NET, "record", LISTENER, "--wait", LIMIT_S, cwd=yard.path)
        wait_until(lambda: client.poll() or yard.show("a")["counters"][0]["put"], "the client asks")
        listener = listen(yard, "a", "--wait", 1)
        check(listener.wait(LIMIT_S) == 1 and "no client within 1 s" in listener.stderr.read(), "the listener")
        client.terminate()
        check(client.wait(LIMIT_S) == 143 and yard.left() == ["a.net"], str(yard.left()))
        asked, answered = (row["put"] for row in yard.show("a")["counters"])
        check(0 < answered <= asked, f"{answered} answers to {asked} packets")


def compare_with_model():
    links = ("lte", "police=2mbit:30k,delay=5ms", "rate=5mbit,pause=1s:1500ms,down.bunch=30ms", "rate=6mbit,codel")
    with Yard() as yard, Place(train=1, test=1) as place:
        words = [f"--link={link},seed=0" for link in links]
        said, _ = finish(place.start(ROOT / "tools/netem/compare", "--count", 4000, *words, env=yard.env))
        check(len(re.findall("ours .* as configured", said)) == len(links), said)


if __name__ == "__main__":
    skip_without_tun()
    cases = (
        traces,
        refusals,
        plots,
        late,
        record_and_replay,
        record_interrupted,
        record_unanswered,
        compare_with_model,
    )
    main({case.__name__: case for case in cases})
