#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""T49: the clocks of the peers differ by an hour and more, and nobody notices.

Each program in a time namespace of its own.  Needs root; exit 77 without.
"""
import os
import pathlib
import subprocess
import sys
import tempfile
import time

HELLO = pathlib.Path(sys.argv[1]) / "bin-examples" / "hello"
LIMIT_S = 300  # only ends a hang
AHEAD = ["unshare", "--time", "--monotonic", "3600", "--boottime", "3600", "--fork",
         "--kill-child", "--"]
FAR_AHEAD = ["unshare", "--time", "--monotonic", str(10 ** 8), "--fork", "--kill-child", "--"]
PORT = "127.0.0.1:0"


def links(folder):
    """Where the files of a running process lead to: some may go meanwhile."""
    for entry in folder.iterdir():
        try:
            yield os.readlink(entry)
        except FileNotFoundError:
            continue


def bound_port(process):
    """The UDP port of the program that `process` has started, or None."""
    pids = pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
    for pid in pids or [str(process.pid)]:
        inodes = set(links(pathlib.Path(f"/proc/{pid}/fd")))
        for table in ("udp", "udp6"):
            for line in pathlib.Path(f"/proc/net/{table}").read_text().splitlines()[1:]:
                columns = line.split()
                if f"socket:[{columns[9]}]" in inodes:
                    return int(columns[1].split(":")[1], 16)
    return None


def talk(listener_clock, sender_clock):
    sent = os.urandom(1_000_000)
    with tempfile.TemporaryFile() as copy:
        listener = subprocess.Popen([*listener_clock, HELLO, "listen", PORT], stdout=copy)
        try:
            port = None
            for _ in range(3000):
                port = bound_port(listener)
                if port or listener.poll() is not None:
                    break
                time.sleep(0.01)
            assert port, "the listener did not come up"
            done = subprocess.run([*sender_clock, HELLO, "send", f"127.0.0.1:{port}"], input=sent,
                                  timeout=LIMIT_S)
            assert (done.returncode, listener.wait(LIMIT_S)) == (0, 0)
        finally:
            listener.kill()
        copy.seek(0)
        assert copy.read() == sent


if subprocess.run([*AHEAD, "true"], capture_output=True).returncode != 0:
    print("skipped: needs the right to make a time namespace, and unshare of util-linux 2.36")
    sys.exit(77)
talk(AHEAD, [])
talk([], AHEAD)
talk(AHEAD, FAR_AHEAD)
print("3 conversations, no fault")
