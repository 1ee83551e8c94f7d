# SPDX-License-Identifier: MIT
"""Measures --hosts with a direct path and with only SSH open, between three network namespaces. It needs root.

The start is the time from `gradwire nearest` until its work begins on both hosts. The rate is that of a product which
has little to compute and a large result. The peer is a plain copy of as many bytes through `ssh`.
"""

import argparse
import contextlib
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "common"))
from records import ROOT
from tables import Row, median_ratio, show, spread

NET = ROOT / "tools/netem/net"
HOSTS = ("10.77.0.2", "10.77.0.3")
ROWS = {"lan": 8192, "wan": 2048}  # of the square result, which takes 2 to 3 s on that link
ONLY_SSH = """table inet bench { chain in { type filter hook input priority 0; policy drop;
    iif lo accept; meta l4proto tcp ct state established accept; tcp dport 22 accept; }; }"""
SEARCH = ("nearest", "rows.npy", "--top", "5", "-o", "top.npz", "--hosts", ",".join(HOSTS), "--nodes", "2")
PRODUCT = ("matmul", "a.npy", "b.npy", "-o", "c.npy", "--hosts", HOSTS[0], "--json")


class Lab:
    def __init__(self, home: Path, rows: int) -> None:
        self.name = f"tunnel{os.getpid()}"
        self.home = home
        self.result_bytes = 4 * rows * rows
        self.environment = os.environ | {"PATH": f"{home}:{os.environ['PATH']}", "PYTHONPATH": str(ROOT / "python")}
        self.environment |= {"GRADWIRE_CACHE": "off", "XDG_STATE_HOME": str(home)}
        random = np.random.default_rng(1)
        np.save(home / "a.npy", random.standard_normal((rows, 8), "f4"))
        np.save(home / "b.npy", random.standard_normal((8, rows), "f4"))
        np.save(home / "rows.npy", random.standard_normal((2000, 32), "f4"))
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / "key"], check=True)
        (home / "known").write_text("* " + (home / "key.pub").read_text())
        client = [str(shutil.which("ssh")), "-F", "none", "-i", f"{home}/key", f"-oUserKnownHostsFile={home}/known"]
        (home / "ssh").write_text(f'#!/bin/sh\nexec {shlex.join(client)} "$@"\n')
        (home / "ssh").chmod(0o755)
        (home / "server").write_text(
            f"HostKey {home}/key\nAuthorizedKeysFile {home}/key.pub\nAuthenticationMethods publickey\n"
            "StrictModes no\nPidFile none\nAllowTcpForwarding no\nSetEnv GRADWIRE_CACHE=off\n"
        )

    def on(self, node: int, *words: str | Path) -> list[str | Path]:
        return [NET, "exec", self.name, str(node), "--", *words]

    def start(self, *words: str) -> subprocess.Popen[str]:
        command = self.on(0, sys.executable, "-m", "gradwire", *words, "--threads", "1")
        return subprocess.Popen(
            command, cwd=self.home, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    @contextlib.contextmanager
    def running(self, profile: str) -> Iterator[None]:
        options = ["--nodes", "3", "--profile", profile, "--link", "seed=0"]
        subprocess.run([NET, "up", self.name, *options], check=True, capture_output=True)
        try:
            server = 'mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd && exec /usr/sbin/sshd -f "$0"'
            for node in (1, 2):
                subprocess.run(self.on(node, "unshare", "-m", "sh", "-c", server, self.home / "server"), check=True)
            yield
        finally:
            subprocess.run([NET, "down", self.name], check=True, capture_output=True)

    def set_firewalls(self, rules: str) -> None:
        for node in range(3):
            subprocess.run(self.on(node, "nft", f"flush ruleset; {rules}"), check=True)


def timed_lines(lab: Lab, words: tuple[str, ...], is_tunnelled: bool) -> list[tuple[str, float]]:
    started = time.monotonic()
    with lab.start(*words) as job:
        assert job.stdout
        lines = [(line, time.monotonic() - started) for line in job.stdout]
    output = "".join(line for line, _ in lines)
    if job.returncode or ("tunnel through SSH" in output) != is_tunnelled:
        sys.exit(output)
    (lab.home / words[words.index("-o") + 1]).unlink()
    return lines


def start_s(lab: Lab, is_tunnelled: bool) -> float:
    return next(seconds for line, seconds in timed_lines(lab, SEARCH, is_tunnelled) if line.startswith("begin "))


def product_mbit_s(lab: Lab, is_tunnelled: bool) -> float:
    lines = timed_lines(lab, PRODUCT, is_tunnelled)
    summary = next(json.loads(line) for line, _ in lines if '"bytes_moved"' in line)
    return 8 * lab.result_bytes / float(summary["seconds"]) / 1e6


def copy_mbit_s(lab: Lab) -> float:
    """The login does not count."""
    command = lab.on(0, lab.home / "ssh", "-n", HOSTS[0], f"head -c {lab.result_bytes} /dev/zero")
    with subprocess.Popen(command, stdout=subprocess.PIPE) as copy:
        assert copy.stdout
        received = len(copy.stdout.read(1))
        started = time.monotonic()
        while chunk := copy.stdout.read(1 << 20):
            received += len(chunk)
        return 8 * received / (time.monotonic() - started) / 1e6


def measure(link: str, rounds: int) -> Row:
    starts: dict[bool, list[float]] = {False: [], True: []}
    rates: dict[bool, list[float]] = {False: [], True: []}
    copies = []
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(Path(directory), ROWS[link])
        with lab.running(link):
            for _ in range(rounds):
                for is_tunnelled in (False, True):
                    lab.set_firewalls(ONLY_SSH if is_tunnelled else "")
                    starts[is_tunnelled].append(start_s(lab, is_tunnelled))
                    rates[is_tunnelled].append(product_mbit_s(lab, is_tunnelled))
                copies.append(copy_mbit_s(lab))
    return {
        "Link": link,
        "Start, direct, s": spread(starts[False], 1),
        "Start, only SSH, s": spread(starts[True], 1),
        "Direct, Mbit/s": spread(rates[False]),
        "Tunnel, Mbit/s": spread(rates[True]),
        "Tunnel / direct": median_ratio(rates[True], rates[False]),
        "Plain ssh, Mbit/s": spread(copies),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--link", action="append", choices=ROWS, help="repeatable (default: all)")
    parser.add_argument("--rounds", type=int, default=3, help="measurements of each link (default 3)")
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error(f"--rounds is {args.rounds}; the minimum is 1")
    show("--hosts with only SSH open", [measure(link, args.rounds) for link in args.link or ROWS])


if __name__ == "__main__":
    main()
