# SPDX-License-Identifier: MIT
"""rdt-bench and its peers: how they are built, started on a processor, and ended."""
import contextlib
import os
import pathlib
import random
import re
import select
import signal
import socket
import subprocess
import time

HERE = pathlib.Path(__file__).resolve().parent
CPUS = sorted(os.sched_getaffinity(0))
RECEIVER_CPU, SENDER_CPU = CPUS[-1], CPUS[0]
ETHERNET = ["--mss", "1472"]  # the largest UDP payload where the MTU is 1500
UPDATE = 4 << 20  # bytes of a model update ...
BUDGET = UPDATE // 50  # ... and how many of them rdt-bounded lets be missing

OURS = ("rdt-bench", "defaults-bench")  # The project's build makes these.

# Program -> (source, compiler, libraries, the package that is beyond what the build needs)
SOURCES = {
    "peer_tcp": ("peer_tcp.c", "cc", [], None),
    "peer_tls": ("peer_tcp.c", "cc", ["-DWITH_TLS", HERE / "tls.c", "-lssl", "-lcrypto"], "libssl-dev"),
    "peer_quic": ("peer_quic.c", "cc", ["-lngtcp2_crypto_gnutls", "-lngtcp2", "-lgnutls"],
                  "-t bookworm-backports libngtcp2-dev libngtcp2-crypto-gnutls-dev libgnutls28-dev"),
    "peer_udp": ("peer_udp.c", "cc", [], None),
    "peer_uring": ("peer_uring.c", "cc", ["-luring"], "liburing-dev"),
    "peer_enet": ("peer_enet.c", "cc", ["-lenet"], "libenet-dev"),
    "peer_udt": ("peer_udt.cpp", "c++", ["-ludt"], "libudt-dev"),
    "peer_srt": ("peer_srt.c", "cc", ["-lsrt-gnutls"], "libsrt-gnutls-dev"),
    "peer_sctp": ("peer_sctp.c", "cc", ["-lusrsctp"], "libusrsctp-dev"),
}

# Contender -> (program, its own arguments, more of them where the MTU is 1500, message bytes that
# a packet of 1500 bytes carries at most)
CONTENDERS = {
    "rdt": ("rdt-bench", [], ETHERNET, 1424),
    "rdt-spin": ("rdt-bench", ["--mode", "spin"], ETHERNET, 1424),
    "rdt-bounded": ("rdt-bench", ["--budget", BUDGET], ETHERNET, 1424),
    "rdt-epoll": ("rdt-bench", ["--mode", "epoll"], ETHERNET, 1424),
    "rdt-no-gso": ("rdt-bench", ["--mode", "no-gso,no-gro"], ETHERNET, 1424),
    "rdt-encrypted": ("rdt-bench", ["--mode", "encrypt"], ETHERNET, 1416),
    "rdt-chacha": ("rdt-bench", ["--mode", "chacha"], ETHERNET, 1416),
    "rdt-blocking": ("defaults-bench", [], [], 1424),
    "rdt-blocking-key": ("defaults-bench", ["--mode", "encrypt"], [], 1416),
    "rdt-loop": ("defaults-bench", ["--mode", "loop"], [], 1424),
    "quic-bbr": ("peer_quic", ["--mode", "bbr"], [], 1438),
    "quic-cubic": ("peer_quic", ["--mode", "cubic"], [], 1438),
    "tls": ("peer_tls", ["--mode", "cubic"], [], 1446),
    "tcp-spin": ("peer_tcp", ["--mode", "spin"], [], 1448),
    "tcp-cubic": ("peer_tcp", ["--mode", "cubic"], [], 1448),
    "tcp-bbr": ("peer_tcp", ["--mode", "bbr"], [], 1448),
    "udp": ("peer_udp", [], ETHERNET, 1472),
    "udp-spin": ("peer_udp", ["--mode", "spin"], ETHERNET, 1472),
    "udp-uring": ("peer_uring", [], ETHERNET, 1472),
    "udp-uring-spin": ("peer_uring", ["--mode", "spin"], ETHERNET, 1472),
    "enet": ("peer_enet", [], ETHERNET, 1444),
    "udt4": ("peer_udt", [], ETHERNET, 1456),
    "srt": ("peer_srt", [], ETHERNET, 1456),
    "usrsctp": ("peer_sctp", [], ETHERNET, 1416),
}


# ---------- building ----------


def is_newer(made, sources):
    return made.exists() and all(made.stat().st_mtime >= s.stat().st_mtime for s in sources)


def build(bench, where, names=SOURCES):
    """Returns {program: path}, and says in a line each what is left out."""
    where.mkdir(parents=True, exist_ok=True)
    built = {name: pathlib.Path(bench).with_name(name) for name in OURS} if bench else {}
    flags = ["-O2", "-D_GNU_SOURCE"]
    headers = list(HERE.glob("*.h"))
    shared = [where / "args.o", where / "stream.o", where / "interval.o"]
    for made in shared:
        source = HERE / f"{made.stem}.c"
        if not is_newer(made, [source, *headers]):
            subprocess.run(["cc", *flags, "-std=c17", "-c", "-o", made, source], check=True)
    for name in names:
        source, compiler, libraries, package = SOURCES[name]
        built[name] = where / name
        if is_newer(where / name, [HERE / source, HERE / "tls.c", *shared, *headers]):
            continue
        done = subprocess.run([compiler, *flags, "-o", where / name, HERE / source, *shared,
                               *libraries, "-lpthread"], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            del built[name]
            reason = next((text for text in done.stderr.splitlines() if "error" in text), "")
            print(f"skipping {name}" + (f" (apt-get install {package})" if package else "")
                  + f": {reason}")
    return built


def give(program, arguments):
    """More arguments for all contenders that are this program."""
    for name, row in CONTENDERS.items():
        if row[0] == program:
            CONTENDERS[name] = (program, row[1] + arguments, *row[2:])


def is_there(contender, built):
    return CONTENDERS[contender][0] in built


# ---------- running ----------


def free_port():
    """A port that nobody has, nor the next one."""
    while True:
        port = random.randrange(20000, 60000, 2)
        try:
            with contextlib.ExitStack() as sockets:
                for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
                    for number in (port, port + 1):
                        s = sockets.enter_context(socket.socket(socket.AF_INET, kind))
                        s.bind(("127.0.0.1", number))
            return port
        except OSError:
            continue


def every(text, tag):
    """The numbers of each line that starts with tag."""
    return [{k: float(v) for k, v in re.findall(r"(\w+)=([\d.]+)", line)}
            for line in text.splitlines() if line.startswith(tag + " ")]


def fields(text, tag):
    """The numbers of the first line that starts with tag, or None."""
    return next(iter(every(text, tag)), None)


class Program:
    """One that runs.  It ends with us, however we end."""

    alive = set()

    def __init__(self, command, cpu):
        words = [str(word) for word in command]
        self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                        stderr=subprocess.PIPE, text=True,
                                        preexec_fn=lambda: os.sched_setaffinity(0, {cpu}))
        self.handle = os.pidfd_open(self.process.pid)
        self.cpu = None
        Program.alive.add(self)

    def wait_until_bound(self, port, seconds=3.0):
        """Until it listens: the tables are those of its own namespace."""
        tables = [pathlib.Path(f"/proc/{self.process.pid}/net/{name}")
                  for name in ("udp", "udp6", "tcp", "tcp6")]
        end = time.monotonic() + seconds
        while time.monotonic() < end and not select.select([self.handle], [], [], 0)[0]:
            for table in tables:
                with contextlib.suppress(OSError):
                    if f":{port:04X} " in table.read_text():
                        return
            time.sleep(0.01)

    def finish(self, seconds):
        """Waits, ends it if it must, and returns what it printed."""
        for number in (signal.SIGTERM, signal.SIGKILL, None):
            if select.select([self.handle], [], [], seconds)[0] or number is None:
                break
            signal.pidfd_send_signal(self.handle, number)  # Popen's would wait for it, too
            seconds = 1.0
        _, status, usage = os.wait4(self.process.pid, 0)
        self.process.returncode = os.waitstatus_to_exitcode(status)
        os.close(self.handle)
        Program.alive.discard(self)
        self.cpu = usage.ru_utime + usage.ru_stime
        out, err = self.process.stdout.read(), self.process.stderr.read().strip()
        self.process.stdout.close()
        self.process.stderr.close()
        if err and self.process.returncode > 0:
            print(f"    {err.splitlines()[-1]}")
        return out

    def stop(self):
        return self.finish(0)


def stop_all():
    for program in list(Program.alive):
        program.stop()
