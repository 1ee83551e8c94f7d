# SPDX-License-Identifier: MIT
"""`net run --pcap`, and what Wireshark makes of its file.

    captures.py BUILD [CASE...]

Needs root, TUN and tshark; exits with 77 without.
"""

import json
import os
import random
import shutil
import signal
import stat
import subprocess
import sys
import tempfile

from networks import BUILD, LIMIT_S, ROOT, TELL, Yard, skip_without_tun

# isort: split
from gradwire import check, main


def frames(capture, *fields):
    command = ["tshark", "-n", "-r", capture, "-X", f"lua_script:{ROOT}/tools/wireshark/rdt.lua", "-T", "fields"]
    command += ["-o", "udp.check_checksum:TRUE", "-o", "udp.try_heuristic_first:TRUE"]
    command += [f"-e{field}" for field in fields]
    done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=True)
    return [dict(zip(fields, line.split("\t"), strict=True)) for line in done.stdout.splitlines()]


def check_transfer(*protection):
    """The file replaces a longer one that everybody could read."""
    with Yard() as yard:
        capture, counters, original = (yard.path / name for name in ("run.pcap", "counters", "original"))
        original.write_bytes(random.Random(1).randbytes(300_000))
        capture.write_bytes(b"\xff" * 2_000_000)
        capture.chmod(0o644)
        cat = BUILD / "bin/rdt-cat"
        receive = ("sh", "-c", '"$@" | cmp - "$0"', original, cat, "-l", ":7700", "-n", *protection)
        send = ("sh", "-c", '"$@" < "$0"', original, cat, "10.77.0.2:7700", *protection)
        options = ("--link", "loss=5%,delay=1ms,seed=0", "--pcap", capture, "--counters", counters)
        yard.net("run", *options, "--", *send, "--", *receive)
        check(stat.S_IMODE(capture.stat().st_mode) == 0o600, "others can read the capture")

        rows = frames(capture, "ip.src", "ip.proto", "ip.len", "udp.checksum.status", "librdt.type", "_ws.malformed")
        for node, link in enumerate(json.loads(counters.read_text())):
            sent = [row for row in rows if row["ip.src"].startswith(f"10.77.0.{node + 1}")]
            check(len(sent) >= link["put"] > 0, f"{len(sent)} frames of node {node}, but {link}")
        datagrams = [row for row in rows if row["ip.proto"] == "17"]
        check(sum(int(row["ip.len"]) for row in datagrams) > 300_000, "the payload is missing")
        for row in datagrams:
            check(int(row["ip.len"]) <= 1500 and row["udp.checksum.status"] == "1", row)
            check(row["librdt.type"].isdecimal() and not row["_ws.malformed"], row)


def captures():
    check_transfer("--plain")
    with tempfile.NamedTemporaryFile("w") as key:
        print(random.Random(2).randbytes(32).hex(), file=key, flush=True)
        check_transfer("--key-file", key.name)


def check_repairs(*mode):
    """Returns the frames of requests and replies on a lossy link, whose tails get repair packets."""
    with Yard() as yard:
        capture, bench = yard.path / "run.pcap", BUILD / "bin/rdt-bench"
        words = ("--ip", "10.77.0.2", "--size", "20000", "--count", "40", *mode)
        options = ("--link", "loss=10%,delay=20ms,seed=0", "--pcap", capture, "--grace", "0")
        yard.net("run", *options, "--", bench, "ping", *words, "--", bench, "pong", *words)
        names = ("type", "seq", "symbol", "repair.first", "repair.distance", "ack.restored", "malformed")
        rows = frames(capture, "ip.src", "ip.proto", "_ws.malformed", *(f"librdt.{name}" for name in names))
    for row in rows:
        check(not row["_ws.malformed"] and not row["librdt.malformed"], row)
    rows = [row for row in rows if row["ip.proto"] == "17"]
    check(all(row["librdt.type"].isdecimal() for row in rows), "a datagram is not decoded as one packet")
    check(any(row["librdt.type"] == "9" for row in rows), "there is no repair")
    check(any(row["librdt.symbol"] for row in rows), "there is no protected packet")
    return rows


def capture_repairs():
    check_repairs("--mode", "encrypt")
    rows = check_repairs()
    symbols = {(row["ip.src"], int(row["librdt.seq"])): row["librdt.symbol"] for row in rows if row["librdt.symbol"]}
    for row in rows:
        if row["librdt.type"] == "9":
            first_seq = int(row["librdt.seq"]) - int(row["librdt.repair.distance"])
            check(symbols.get((row["ip.src"], first_seq)) == row["librdt.repair.first"], row)
    peers = {"10.77.0.1": "10.77.0.2", "10.77.0.2": "10.77.0.1"}
    restored = {
        (peers[row["ip.src"]], int(seq)) for row in rows for seq in row["librdt.ack.restored"].split(",") if seq
    }
    check(restored and restored <= symbols.keys(), f"restored, but never protected: {restored - symbols.keys()}")


def capture_over_tcp():
    """The receiver's node routes no UDP, so the connection falls back to TCP."""
    with Yard() as yard:
        capture, original, cat = yard.path / "run.pcap", yard.path / "original", BUILD / "bin/rdt-cat"
        original.write_bytes(random.Random(1).randbytes(300_000))
        script = 'ip rule add ipproto udp to 10.77.0.1 blackhole && "$@" | cmp - "$0"'
        receive = ("sh", "-c", script, original, cat, "-l", ":7700", "-n", "--plain", "--tcp")
        send = ("sh", "-c", '"$@" < "$0"', original, cat, "10.77.0.2:7700", "--plain", "--tcp")
        yard.net("run", "--pcap", capture, "--", *send, "--", *receive)
        rows = frames(
            capture, "ip.proto", "librdt_stream.kind", "librdt.chunk.length", "_ws.malformed", "librdt.malformed"
        )
        check(not any(row["_ws.malformed"] or row["librdt.malformed"] for row in rows), "a frame is malformed")
        check({"0xf0", "0xf1"} <= {row["librdt_stream.kind"] for row in rows}, "the greetings are missing")
        lengths = [text for row in rows if row["ip.proto"] == "6" for text in row["librdt.chunk.length"].split(",")]
        check(sum(map(int, filter(None, lengths))) >= 300_000, "the stream's chunks are missing")


def capture_failures():
    with Yard() as yard:
        capture = yard.path / "run.pcap"
        yard.one_line("run", "--pcap", yard.path / "no/file", "--", "true", expect=2, says="--pcap .*No such file")
        yard.one_line("run", "--pcap", capture, "--engine", "kernel", "--", "true", expect=3, says="--engine ours")
        capture.write_text("an earlier capture")
        yard.one_line("run", "--pcap", capture, "--link", "loss=many", "--", "true", expect=2, says="loss")
        check(capture.read_text() == "an earlier capture", "a refused run changed the file")

        out, error = yard.net("run", "--pcap", "/dev/full", "--", "echo", "it ran", "--", "true", expect=1)
        check(out == "it ran\n" and "the capture is incomplete: No space left" in error, out + error)

        script = TELL + "import time\nprint('sent', flush=True)\ntime.sleep(600)"
        words = ("run", "--link", "loss=100%", "--pcap", capture, "--", sys.executable, "-c", script, "--", "true")
        run = yard.start(*words, start_new_session=True)
        run.stdout.readline()
        os.killpg(run.pid, signal.SIGINT)
        check(run.wait(LIMIT_S) == 130, "Ctrl-C")
        check(frames(capture, "ip.dst", "udp.payload") == [{"ip.dst": "10.77.0.2", "udp.payload": b"?".hex()}], "lost")


if __name__ == "__main__":
    skip_without_tun()
    if not shutil.which("tshark"):
        print("skipped: needs the program tshark")
        sys.exit(77)
    main({case.__name__: case for case in (captures, capture_repairs, capture_over_tcp, capture_failures)})
