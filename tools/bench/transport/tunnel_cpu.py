# SPDX-License-Identifier: MIT
"""Measures the CPU time of both ends of a tunnel: rdt-cat, against socat with TLS (AES-128-GCM, buffers of 256 KiB).

It needs root, and Debian's socat and openssl. Everything runs in a new network namespace, on a loopback with an MTU of
1,500. Only the tunnels' processes are charged, and the sides take turns. A round takes about a second.
"""

import argparse
import contextlib
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "common"))
from records import ROOT
from tables import Row, ratios, show, spread

CAT = str(Path(os.environ.get("GRADWIRE_BUILD", ROOT / "build")).resolve() / "bin/rdt-cat")
BLOCK = random.Random(1).randbytes(1 << 20)
TARGET_PORT, LIMIT_S = 9100, 60
# The length of each reply, and their count.
CASES = {
    "A download of 100 MiB": (100 << 20, 1),
    "200 replies of 100 kB": (100_000, 200),
    "300 replies of 200 B": (200, 300),
}
SOCAT = ["socat", "-d", "-d", "-b262144"]
# The port that each side opens, and the commands of its server and its client.
SIDES = {
    "rdt-cat": (
        9101,
        [CAT, "--listen", "127.0.0.1:9111", "--to", str(TARGET_PORT)],
        [CAT, "127.0.0.1:9111", "--from", "9101"],
    ),
    "socat": (
        9102,
        [
            *SOCAT,
            "OPENSSL-LISTEN:9112,cert=tls.pem,key=tls.key,verify=0,nodelay",
            f"TCP:127.0.0.1:{TARGET_PORT},nodelay",
        ],
        [*SOCAT, "TCP-LISTEN:9102,nodelay", "OPENSSL:127.0.0.1:9112,verify=0,nodelay"],
    ),
}
TLS_SETTINGS = "openssl_conf=a\n[a]\nssl_conf=b\n[b]\nsystem_default=c\n[c]\nCiphersuites=TLS_AES_128_GCM_SHA256\n"


class Tunnel(NamedTuple):
    pids: list[int]
    client: socket.socket
    server: socket.socket


def start(stack: contextlib.ExitStack, command: list[str], folder: Path) -> int:
    """Returns the process ID, once it listens."""
    environment = os.environ | {"RDT_KEY": BLOCK[:32].hex(), "OPENSSL_CONF": str(folder / "tls.cnf")}
    process = stack.enter_context(subprocess.Popen(command, cwd=folder, env=environment, stderr=subprocess.PIPE))
    stack.callback(process.terminate)
    if not any(b"listening on" in line for line in process.stderr or ()):
        sys.exit(f"{command[0]} has exited with status {process.wait()}")
    return process.pid


def open_tunnels(stack: contextlib.ExitStack) -> dict[str, Tunnel]:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    (folder / "tls.cnf").write_text(TLS_SETTINGS)
    certificate = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=a -keyout tls.key -out tls.pem"
    subprocess.run(certificate.split(), cwd=folder, check=True, capture_output=True)
    target = stack.enter_context(socket.create_server(("127.0.0.1", TARGET_PORT)))
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    target.settimeout(LIMIT_S)
    tunnels = {}
    for side, (port, *commands) in SIDES.items():
        pids = [start(stack, command, folder) for command in commands]
        client = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
        tunnels[side] = Tunnel(pids, client, stack.enter_context(target.accept()[0]))
    return tunnels


def answer(server: socket.socket, length: int, count: int) -> None:
    for _ in range(count):
        server.recv(1)
        for at in range(0, length, len(BLOCK)):
            server.sendall(memoryview(BLOCK)[: length - at])


def fetch(client: socket.socket, length: int) -> None:
    client.sendall(b"?")
    for at in range(0, length, len(BLOCK)):
        expected = BLOCK[: length - at]
        if client.recv(len(expected), socket.MSG_WAITALL) != expected:
            raise ConnectionError("a reply differs")


def cpu_ms(tunnel: Tunnel) -> float:
    threads = [path for pid in tunnel.pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return sum(int(path.read_text().split()[0]) for path in threads) / 1e6


def measure_ms(tunnel: Tunnel, length: int, count: int) -> float:
    before_ms = cpu_ms(tunnel)
    server = threading.Thread(target=answer, args=(tunnel.server, length, count), daemon=True)
    server.start()
    for _ in range(count):
        fetch(tunnel.client, length)
    server.join()
    return cpu_ms(tunnel) - before_ms


def race(tunnels: dict[str, Tunnel], case: str, round_count: int) -> Row:
    """The first round is a warm-up."""
    rounds = [{side: measure_ms(tunnels[side], *CASES[case]) for side in SIDES} for _ in range(1 + round_count)]
    times = {side: [each[side] for each in rounds[1:]] for side in SIDES}
    row = {"": case} | {side: spread(times[side], 1) for side in SIDES}
    return row | {"socat / rdt-cat": spread(ratios(times["socat"], times["rdt-cat"]), 2)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=9, help="default: %(default)s")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error(f"--rounds is {args.rounds}; the minimum is 1")
    if missing := [program for program in (CAT, "socat", "openssl") if not shutil.which(program)]:
        parser.error(f"{missing[0]} is missing; build or install it")
    if not args.in_namespace:
        script = 'ip link set lo up mtu 1500 && exec "$@" --in-namespace'
        os.execvp("unshare", ["unshare", "--net", "sh", "-c", script, "sh", sys.executable, *sys.argv])
    with contextlib.ExitStack() as stack:
        tunnels = open_tunnels(stack)
        show("CPU time of both ends, ms", [race(tunnels, case, args.rounds) for case in CASES])


if __name__ == "__main__":
    main()
