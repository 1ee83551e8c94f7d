#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tools/netem/net: networks are made, used, looked at, and gone afterwards, whatever happens.

    networks.py BUILD [CASE...]

Needs root and TUN; exit 77 without.  Every network is noted in a temporary directory.
"""
import contextlib
import fcntl
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import termios
import time
from unittest import mock

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
LIMIT_S = 300  # only ends a hang
os.environ["GRADWIRE_BIN"] = str(BUILD / "bin")
os.environ["GRADWIRE_BUILD"] = str(BUILD)
os.environ["GRADWIRE_LOCAL_OPERANDS"] = "off"  # the emulated machines share one file system
sys.dont_write_bytecode = True
sys.path[:0] = [str(ROOT / "tests/e2e"), str(ROOT / "tools/netem")]
import manual  # noqa: E402
from changes import check_changes  # noqa: E402
from gradwire import ALL_NODES, COORDINATOR, NODE, Place, check, finish, main, shares, wait_until  # noqa: E402
from matrices import write_npy  # noqa: E402
import json  # noqa: E402
import kernel  # noqa: E402
import network as nets  # noqa: E402
import qdiscs  # noqa: E402
from links import Link, profiles  # noqa: E402

NET = str(ROOT / "tools/netem/net")
LINKEMU = str(BUILD / "bin-tools/linkemu")
NOBODY = 65534
STUDY_LINK = ("--link", "rate=1gbit,delay=500us,seed=0")
LOSSY = ("--profile", "lossy5", "--link", "seed=0")
ECHO = """
import socket, sys
door = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
door.bind(("", 7000))
print("ready", flush=True)
while True:
    words, sender = door.recvfrom(65536)
    door.sendto(words, sender)
"""
ASK = """
import socket, sys
door = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
door.settimeout(300)
for i in range(int(sys.argv[2])):
    door.sendto(b"%d" % i, (sys.argv[1], 7000))
    print(door.recv(100).decode())
"""
TELL = """
import socket
socket.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(b"?", ("10.77.0.2", 7000))
"""


class Yard:
    """A directory for the notes of networks; whatever is up in the end is taken down."""

    def __init__(self):
        self.temporary = tempfile.TemporaryDirectory(prefix="gradwire-net-")
        self.path = pathlib.Path(self.temporary.name)
        self.env = {**os.environ, "GRADWIRE_NET_DIR": str(self.path)}
        self.started = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.net("down", "--all")
        for process in self.started:
            process.kill()
            process.wait()
        self.temporary.cleanup()

    def net(self, *words, expect=0, **keys):
        done = subprocess.run([NET, *map(str, words)], env=self.env, text=True, capture_output=True,
                              timeout=LIMIT_S, check=False, **keys)
        check(done.returncode == expect,
              f"exit {done.returncode}, expected {expect}: {words}\n{done.stdout}{done.stderr}")
        return done.stdout, done.stderr

    def start(self, *words, **keys):
        process = subprocess.Popen([NET, *map(str, words)], env=self.env, text=True,
                                   stdout=subprocess.PIPE, stderr=subprocess.PIPE, **keys)
        self.started.append(process)
        return process

    def show(self, name):
        return json.loads(self.net("show", name, "--json")[0])

    def left(self):
        return sorted(path.name for path in self.path.iterdir() if path.name != "lock")

    def one_line(self, *words, expect, says):
        error = self.net(*words, expect=expect)[1]
        check(error.count("\n") == 1 and re.match(f"net: .*{says}", error), f"not: {says}\n{error}")


def is_running(pid):
    return nets.started(pid) is not None


# ---------- made, used, taken down ----------


def up_exec_down():
    with Yard() as yard:
        out, _ = yard.net("up", "a", "--nodes", 3, "--profile", "lan", "--link", "loss=0%",
                          "--engine", "ours")
        check("3 nodes" in out and "10.77.0.3" in out, out)
        server = yard.start("exec", "a", 2, "--", sys.executable, "-c", ECHO)
        server.stdout.readline()
        out, _ = yard.net("exec", "a", 0, "--", sys.executable, "-c", ASK, "10.77.0.3", 20)
        check(out.split() == [str(i) for i in range(20)], out)
        out, _ = yard.net("exec", "a", 1, "--", "sh", "-c", "echo $NET_NODE $NET_ADDRESS")
        check(out == "1 10.77.0.2\n", out)
        state = yard.show("a")
        check([row["put"] for row in state["counters"]] == [20, 0, 20], str(state["counters"]))
        check([row["delivered"] for row in state["counters"]] == [20, 0, 20], "delivered")
        check("node 2" in yard.net("show", "a")[0] and "a: 3 nodes" in yard.net("show")[0], "show")
        yard.one_line("up", "a", expect=3, says="'a' is already up")
        yard.one_line("exec", "a", 3, "--", "true", expect=2, says="nodes 0 to 2")
        yard.net("down", "a")
        check(server.wait(LIMIT_S) == -signal.SIGTERM, "the program in it was not ended")
        check(not is_running(state["pid"]) and not os.path.exists(state["nodes"][0]), "still there")
        check(yard.left() == [], str(yard.left()))
        yard.one_line("down", "a", expect=2, says="no network 'a'")
        check(yard.net("show")[0] == "no network is up\n", "show")


def two_at_once():
    with Yard() as yard:
        yard.net("up", "a")
        yard.net("up", "b", "--nodes", 4, "--link", "delay=1ms", "--link", "loss=100%,seed=0")
        first, second = yard.show("a"), yard.show("b")
        check(second["links"] == ["delay=1ms"] + 3 * ["loss=100%,seed=0"], str(second["links"]))
        yard.net("down", "a")
        check(not is_running(first["pid"]) and is_running(second["pid"]), "the other one")
        yard.net("down", "--all")
        check(not is_running(second["pid"]) and yard.left() == [], "down --all")


def loss_counts():
    with Yard() as yard:
        yard.net("up", "a", "--link", "loss=100%", "--link", "", "--engine", "ours")
        yard.net("exec", "a", 0, "--", sys.executable, "-c", TELL)
        wait_until(lambda: yard.show("a")["counters"][0]["put"], "the datagram is counted")
        row = yard.show("a")["counters"][0]
        check(row["put"] == row["lost"] == 1 and row["delivered"] == 0, str(row))


def set_links():
    with Yard() as yard, mock.patch.dict(os.environ, yard.env):
        check_changes(nets.up("a", 3, [""], "ours"))


def set_command():
    with Yard() as yard:
        yard.net("up", "a", "--link", "delay=1ms", "--link", "mtu=1400", "--engine", "ours")
        yard.net("set", "a", "all", "--profile", "lossy5", "loss=7%,seed=0")
        yard.net("set", "a", 0, "--link", "loss=100%,seed=0")
        yard.net("outage", "a", 0, "900s:1s")
        for says, words in (
                ("loss=7: expected", (0, "loss=7")), ("nodes 0 to 1", (2, "")), ("0 to 1, or all", ("x", "")),
                ("requires one SPEC", (0,)), ("one argument", (0, "loss", "5%")),
                ("MTU of node 1 cannot change", ("all", "mtu=1500"))):
            yard.one_line("set", "a", *words, expect=2, says=says)
        links = ["loss=100%,seed=0,outage=900s:1s", "rate=1gbit,delay=500us,jitter=100us,loss=7%,seed=0,mtu=1400"]
        shown = yard.net("show", "a")[0]
        check(yard.show("a")["links"] == links and all(link in shown for link in links), shown)
        yard.net("exec", "a", 0, "--", sys.executable, "-c", TELL)
        wait_until(lambda: yard.show("a")["counters"][0]["lost"], "the datagram is lost")


def fractions_warn():
    meaning = "loss=1 means 100%; add % for a percentage"
    with Place(train=64, test=1) as place, Yard() as yard:
        yard.one_line("up", "a", "--link", "loss=1", "--link", "loss=1", expect=0, says=f"warning: {meaning}")
        yard.one_line("set", "a", "all", "loss=1", expect=0, says=f"warning: {meaning}")
        # A missing key ends each program before it sends anything.
        for words in ((COORDINATOR, "train", "run.json", "--standalone", "1", "--token-file"),
                      (NODE, "--join", "127.0.0.1:7171", "--token-file"),
                      (BUILD / "bin/rdt-cat", "127.0.0.1:7171", "-k")):
            program = yard.start("exec", "a", 0, "--", *words, "missing", "--impair", "loss=1", cwd=place.path)
            error = program.communicate(timeout=LIMIT_S)[1]
            check(f"warning: --impair: {meaning}" in error, f"{words}: {error}")


def links_are_as_asked():
    """The emulator against the numbers of the text; against the kernel's netem where there is one."""
    with Yard() as yard:
        done = subprocess.run(
            [str(ROOT / "tools/netem/compare"), "--count", "6000", "--link",
             "loss=5%,delay=8ms,jitter=1ms,seed=0", "--link", "loss=20%,burst=4,delay=3ms,duplicate=2%,seed=0"],
            env=yard.env, capture_output=True, text=True, timeout=LIMIT_S, check=False)
        check(done.returncode == 0 and done.stdout.count("as configured") >= 2,
              done.stdout + done.stderr)
        check(yard.left() == [], str(yard.left()))


def readme():
    with Yard() as yard:
        examples = manual.fenced((ROOT / "tools/netem/README.md").read_text(), "sh")
        example = next(text for text in examples if text.startswith("tools/netem/net run"))
        words = re.sub(r"loss=\S+", r"\g<0>,seed=0", example).replace("\\\n", "").split()[1:]
        said = yard.net(*(word.replace("build/", f"{BUILD}/") for word in words))[0]
        check("bytes=3000000" in said, said)


def speed():
    """The speed benchmark runs and reports a rate."""
    with Yard() as yard:
        done = subprocess.run([str(ROOT / "tools/netem/compare"), "--speed", "--link",
                               "loss=5%,delay=500us,rate=10gbit,seed=0"], env=yard.env, capture_output=True,
                              text=True, timeout=LIMIT_S, check=False)
        found = re.search(r"(\d+) packets/s per core", done.stdout)
        check(done.returncode == 0 and found, done.stdout + done.stderr)
        print(done.stdout, end="")
        check(int(found[1]) > 0, done.stdout)


# ---------- whatever happens ----------


def crash():
    """The holder is killed: what ran in the network is ended, and the next `up` frees the name."""
    with Yard() as yard:
        yard.net("up", "a")
        pid = yard.show("a")["pid"]
        program = yard.start("exec", "a", 1, "--", "sh", "-c", "echo ready; exec sleep 600")
        program.stdout.readline()
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not is_running(pid), "the holder has ended")
        died = f"a: holder process {pid} has died; run "
        yard.one_line("show", "a", expect=2, says=died + "tools/netem/net down a")
        yard.one_line("show", expect=0, says=died + "tools/netem/net down a")
        yard.net("up", "a", "--nodes", 3)
        check(program.wait(LIMIT_S) == -signal.SIGTERM, "the program of the first one still runs")
        check(len(yard.show("a")["nodes"]) == 3, "the second one")
        pid = yard.show("a")["pid"]
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not is_running(pid), "the second holder has ended")
        yard.one_line("down", "a", expect=0,
                      says=f"a: holder process {pid} has died; cleaning up")
        check(yard.left() == [], "left over")


def holder_frozen():
    """It does not answer, which is said; it can still be taken down."""
    with Yard() as yard:
        yard.net("up", "a", "--engine", "ours")  # whose counters are the holder's
        pid = yard.show("a")["pid"]
        os.kill(pid, signal.SIGSTOP)
        yard.one_line("show", "a", expect=1, says=f"a: holder process {pid} does not respond")
        yard.net("down", "a")
        check(not is_running(pid) and yard.left() == [], "left over")


def damaged_note():
    """Whatever became of state.json: a line says so, and the network can still be taken down."""
    with Yard() as yard:
        for text in (b"{}", b"\xff garbage", b"[1]", b'{"pid": 1, "start": "x"}'):
            yard.net("up", "a", "--engine", "ours")
            pid = yard.show("a")["pid"]
            note = yard.path / "a.net" / "state.json"
            note.write_bytes(text)
            yard.one_line("show", "a", expect=1, says=f"{note} is damaged; run tools/netem/net down a")
            yard.one_line("show", expect=0, says=f"{note} is damaged; run tools/netem/net down a")
            words = {b"{}": ("down", "a"), b"[1]": ("up", "b", "--engine", "ours")}
            yard.one_line(*words.get(text, ("down", "--all")), expect=0,
                          says=f"{note} is damaged; stopping holder process {pid}")
            check(not is_running(pid) and "a.net" not in yard.left(), "left over")


def not_ours():
    """A process that got the number of one of ours is left alone."""
    with Yard() as yard:
        yard.net("up", "a")
        state = yard.show("a")
        stranger = subprocess.Popen(["sleep", "600"])
        try:
            (yard.path / "a.net" / f"exec-{stranger.pid}").write_text(str(nets.started(stranger.pid) - 1))
            state.update({"pid": stranger.pid, "start": 1})
            (yard.path / "b.net").mkdir()
            (yard.path / "b.net" / "state.json").write_text(json.dumps(state))
            yard.net("down", "--all")
            check(stranger.poll() is None and yard.left() == [], "it was ended")
        finally:
            stranger.kill()
            stranger.wait()


def run_to_the_end():
    with Yard() as yard:
        logs = yard.path / "logs"
        out, error = yard.net("run", "--nodes", 3, "--logs", logs, "--", "sh", "-c",
                              "echo first $NET_NODE", "--", "sh", "-c", "echo other $NET_NODE")
        check(out == "first 0\n" and "link from" in error, out + error)
        check((logs / "node-2.log").read_text() == "other 2\n", "the log of node 2")
        shutil.rmtree(logs)
        _, error = yard.net("run", "--", "true", "--", "sh", "-c", "echo why; exit 7", expect=7)
        check("node 1 exited with status 7: why" in error, error)
        yard.net("run", "--", "sh", "-c", "exit 5", "--", "true", expect=5)
        check(yard.left() == [], str(yard.left()))


def begin_run(yard):
    """A run under way: (process, pid of the holder, pids of its two commands)."""
    run = yard.start("run", "--", "sleep", "600", start_new_session=True)

    def state():
        with contextlib.suppress(OSError, ValueError, IndexError):
            found = json.loads((yard.path / f"run-{run.pid}.net" / "state.json").read_text())
            notes = [name for name in os.listdir(yard.path / f"run-{run.pid}.net")
                     if name.startswith("exec-")]
            return (found["pid"], [int(name[5:]) for name in notes]) if len(notes) == 2 else None
        return None
    wait_until(state, "the run has begun")
    return (run, *state())


def run_interrupted():
    for number, code in ((signal.SIGINT, 130), (signal.SIGTERM, 143)):
        with Yard() as yard:
            run, holder, commands = begin_run(yard)
            # A terminal's Ctrl-C goes to the whole group.
            os.killpg(run.pid, number)
            check(run.wait(LIMIT_S) == code, f"exit {run.returncode} after {number}")
            check(not any(map(is_running, [holder, *commands])) and yard.left() == [], "left over")


def run_in_a_terminal():
    """Node 1 shares the session but not the terminal, and gets Ctrl-C when node 0 has ended."""
    program = """if True:
        import os, signal
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
        has_terminal = os.system("exec 2>/dev/null </dev/tty") == 0
        print(os.getsid(0), has_terminal, flush=True)
        signal.sigwait([signal.SIGINT])
        print("summary")"""
    keyboard, terminal = os.openpty()

    def log_in():
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)

    with Yard() as yard, open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as stdin:
        counters = yard.path / "counters"
        run = yard.start("run", "--counters", counters, "--", sys.executable, "-c", program,
                         stdin=stdin, start_new_session=True, preexec_fn=log_in)
        lines = [run.stdout.readline(), run.stderr.readline()]
        check(lines == [f"{run.pid} True\n", f"[node 1] {run.pid} False\n"], str(lines))
        keys.write(b"\x03")
        out, error = run.communicate(timeout=LIMIT_S)
        check((run.returncode, out) == (130, "summary\n"), f"exit {run.returncode}: {out}{error}")
        check(error.startswith("[node 1] summary\nlink from"), error)
        check(len(json.loads(counters.read_text())) == 2, counters.read_text())


def run_killed():
    with Yard() as yard:
        run, holder, commands = begin_run(yard)
        run.kill()
        run.wait()
        wait_until(lambda: not any(map(is_running, [holder, *commands])), "all have ended")
        wait_until(lambda: yard.left() == [], "the record is removed")


def run_shows_output():
    with Yard() as yard:
        out, error = yard.net("run", "--nodes", 3, "--grace", "inf", "--", "printf", "raw", "--", "sh", "-c",
                              "seq 20000; echo problem >/dev/stderr; printf end")
        for label in ("[node 1] ", "[node 2] "):
            lines = [line.removeprefix(label) for line in error.splitlines() if line.startswith(label)]
            check(lines == [*map(str, range(1, 20001)), "problem", "end"], error[-500:])
        check(out == "raw" and "net:" not in error, out + error[-500:])
        os.mkfifo(yard.path / "fifo")
        _, error = yard.net("run", "--label-all", "--grace", 0, "--", "cat", "fifo", "--", "sh", "-c",
                            "printf partial; echo go >fifo; exec sleep 600", cwd=yard.path)
        for text in ("[node 0] go\n", "[node 1] partial\n", "net: ending sh on node 1: it still runs 0 s after"):
            check(text in error, error)


def daemons_end():
    """One daemon clears its environment, and one leaves the namespace.  A different network is not affected."""
    def script(setup=""):
        daemon = f"setsid -f sh -c '{setup} echo $$; exec sleep 600'"
        return "--", "sh", "-c", f"env -i {daemon}; unshare -n {daemon}; read line"

    def start(*words):
        process = yard.start(*words, stdin=subprocess.PIPE, start_new_session=True)
        return process, [int(process.stdout.readline()) for _ in range(2)]

    with Yard() as yard:
        yard.net("up", "other")
        _, others = start("exec", "other", 1, *script('trap "" TERM;'))
        for engine, number in (("ours", None), ("kernel", signal.SIGINT), ("ours", signal.SIGHUP),
                               ("kernel", signal.SIGKILL)):
            run, daemons = start("run", "--engine", engine, *script(), "--", "true")
            if number:
                os.killpg(run.pid, number)
            else:
                run.stdin.close()
            run.wait(LIMIT_S)
            if number == signal.SIGKILL:
                wait_until(lambda: yard.left() == ["other.net"], "the watcher has finished")
            check(not any(map(is_running, daemons)) and yard.left() == ["other.net"], f"left over after {number}")
        check(all(map(is_running, others)), "the processes of a different network were ended")
        watcher = yard.show("other")["watcher"]["pid"]
        yard.net("down", "other")
        check(not any(map(is_running, [watcher, *others])), "left over after down")


def mtu_drops():
    """The last datagram fits exactly, and its echo ends the test."""
    ask = """if True:
        import os, socket
        os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])  # veth keeps the order on one CPU
        udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        for size in (3000, 1173, 1172):
            udp.sendto(bytes(size), ("10.77.0.2", 7000))
        while (size := len(udp.recv(4000))) != 1172:
            print(size)"""
    for engine in ("ours", "kernel"):
        for link, larger, fragments in (("mtu=1200", [], 5), ("", ["3000", "1173"], 0)):
            with Yard() as yard:
                yard.net("up", "a", "--engine", engine, "--link", link)
                cpu = min(os.sched_getaffinity(0))
                yard.start("exec", "a", 1, "--", "taskset", "-c", cpu, sys.executable, "-c", ECHO).stdout.readline()
                out, _ = yard.net("exec", "a", 0, "--", sys.executable, "-c", ask)
                row = yard.show("a")["counters"][0]
                check((out.split(), row.get("too_big", 0)) == (larger, fragments), f"{engine} {link}: {out} {row}")


# ---------- what is missing, said in one line ----------


def bad_usage():
    with Yard() as yard:
        for says, words in (
                ("loss=300%", ("up", "a", "--link", "loss=300%")),
                ("unknown impairment", ("up", "a", "--link", "los=3%")),
                ("mtu=100", ("up", "a", "--link", "mtu=100")),
                ("unknown profile 'x'; available: lan wifi", ("up", "a", "--profile", "x")),
                ("2 to 64", ("up", "a", "--nodes", 1)), ("2 to 64", ("run", "--nodes", 0, "--", "true")),
                ("invalid name", ("up", "../a")),
                ("3 links for 2", ("up", "a", "--link", "", "--link", "", "--link", "")),
                ("command for node 0", ("run",)), ("3 commands", ("run", *3 * ("--", "true"))),
                ("no network 'z'", ("exec", "z", 0, "--", "true")), ("either NAME or --all", ("down",)),
                ("invalid choice", ("frobnicate",))):
            yard.one_line(*words, expect=2, says=re.escape(says))
        check(yard.left() == [], str(yard.left()))


def as_nobody(device, *words):
    """The command of a user without rights, but for reading this tree; with or without TUN."""
    give = ("mount -t tmpfs none /mnt && mknod /mnt/tun c 10 200 && "
            f"chmod {'666' if device else '600'} /mnt/tun && mount --bind /mnt/tun /dev/net/tun")
    return ["unshare", "-m", "sh", "-c", f'{give} && exec "$@"', "sh", "setpriv",
            f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--inh-caps=+dac_read_search",
            "--ambient-caps=+dac_read_search", "--", *map(str, words)]


def without_rights():
    with Yard() as yard:

        def net(device, *words):
            os.chown(yard.path, NOBODY, NOBODY)
            done = subprocess.run(as_nobody(device, NET, *words), env=yard.env, text=True,
                                  capture_output=True, timeout=LIMIT_S, check=False)
            os.chown(yard.path, 0, 0)
            return done
        done = net(False, "up", "a", "--engine", "ours")
        check(done.returncode == 3 and done.stderr.count("\n") == 1, f"{done.returncode} {done.stderr}")
        check("needs" in done.stderr, done.stderr)
        done = net(True, "run", "--engine", "ours", "--nodes", 3, "--", "sh", "-c", "id -u; sleep 0.3",
                   "--", "true")
        kernels = net(False, "run", "--engine", "kernel", "--nodes", 3, "--", "sh", "-c", "id -u", "--",
                      "true")
        users = pathlib.Path("/proc/sys/user/max_user_namespaces").read_text().strip() != "0"
        if users:
            for done in (done, kernels):
                check(done.returncode == 0 and done.stdout == "0\n", f"{done.returncode} {done.stderr}")
        else:
            check(done.returncode == 3 and "namespace" in done.stderr, done.stderr)


def without_programs():
    with Yard() as yard:
        empty = yard.path / "bin"
        empty.mkdir()
        for name in ("python3", "env", "sh", "nsenter", "unshare"):
            os.symlink(sys.executable if name == "python3" else shutil.which(name), empty / name)
        env = dict(yard.env)
        yard.env["PATH"] = str(empty)
        yard.one_line("up", "a", "--engine", "kernel", expect=3, says="ip is missing: apt-get install")
        yard.env = {**env, "GRADWIRE_BUILD": "/nowhere"}
        yard.one_line("up", "a", expect=3, says="/nowhere/bin-tools/linkemu is missing: cmake")
        yard.env = env
        shutil.rmtree(empty)


# ---------- the kernel's engine ----------


def profiles_parse():
    """rdt reads every profile, and tc every netem line made of one: the kernel's no is a later one."""
    table = profiles()
    check(set(table) == {"lan", "wifi", "wifi-shared", "wan", "lossy5", "lossy20", "satellite", "lte", "starlink",
                         "wifi-busy"}, str(list(table)))
    texts = [text for text, _ in table.values()] + ["reorder=2%,corrupt=1%,duplicate=3%", "burst=1:20"]
    for text in texts:
        subprocess.run([LINKEMU, "--check", "--link", text], check=True)
        link = Link(text)
        for words in qdiscs.uplink(link, False).values():
            done = subprocess.run(["unshare", "-n", "tc", "qdisc", "add", "dev", "lo", "root",
                                   *words.split()], capture_output=True, text=True, check=False)
            check(done.returncode == 0 or "qdisc kind is unknown" in done.stderr,
                  f"{words}\n{done.stderr}")
    check(Link(table["lossy20"][0]).loss == 0.2 and Link("delay=3ms").delay == 0.003, "numbers")


def marks_need_our_engine():
    """Where the kernel has netem, `auto` still takes ours for what netem cannot do."""
    links = [Link("rate=10mbit,ecn=16k"), Link("rate=10mbit")]
    has_netem, kernel.has_netem = kernel.has_netem, lambda: True
    try:
        check(nets.choose("auto", links) == "ours", "ecn= and the kernel's engine")
        check(nets.choose("auto", links[1:]) == "kernel", "a rate alone and ours")
    finally:
        kernel.has_netem = has_netem


def kernel_topology():
    """Without netem, which not every kernel has: the devices, and that trains are cut before it."""
    flood = f"{ROOT}/tools/netem/probe.py"
    for count in (2, 3):
        with Yard() as yard:
            yard.net("up", "a", "--engine", "kernel", "--nodes", count, "--link", "mtu=1450")
            server = yard.start("exec", "a", count - 1, "--", sys.executable, "-c", ECHO)
            server.stdout.readline()
            address = f"10.77.0.{count}"
            out, _ = yard.net("exec", "a", 0, "--", sys.executable, "-c", ASK, address, 20)
            check(out.split() == [str(i) for i in range(20)], out)
            table = yard.show("a")["counters"]
            sizes = sum(28 + len(str(i)) for i in range(20))
            # Exactly these: somebody who asked for a hardware address could ask in vain.
            check([(row["put"], row["delivered"], row["bytes"]) for row in (table[0], table[-1])]
                  == 2 * [(20, 20, sizes)], str(table))
            before = table[0]
            yard.net("exec", "a", 0, "--", sys.executable, "-B", flood, "flood", address, "7001", "0")
            yard.net("exec", "a", 0, "--", sys.executable, "-B", flood, "flood", address, "7001",
                     "0.01")
            after = yard.show("a")["counters"][0]
            packets, size = (after[key] - before[key] for key in ("delivered", "bytes"))
            check(packets >= 40 and size / packets <= 1450, f"{packets} packets, {size} bytes")
            yard.net("down", "a")
            check(yard.left() == [], "left over")
    if not kernel.has_netem():
        with Yard() as yard:
            yard.one_line("up", "a", "--engine", "kernel", "--profile", "wan", expect=3,
                          says="no netem .*--engine ours")
            check(yard.left() == [], "left over")


# ---------- what it is for ----------


def training():
    """Three namespaces through 5 % loss, and one process on loopback: the same weights."""
    with Place() as place, Yard() as yard:
        place.train("alone", "--standalone", 1)
        _, error = yard.net("run", "--nodes", 3, *LOSSY, "--logs", place.path / "logs",
                            "--", COORDINATOR, "train", "run.json", "--listen", "10.77.0.1:7171",
                            "--nodes", 2, *ALL_NODES, "--out", "far", "--", NODE, "--join", "10.77.0.1:7171",
                            "--threads", 1, cwd=place.path)
        check(place.hash("far") == place.hash("alone"), "the weights differ")
        lost = [int(line.split()[4]) for line in error.splitlines() if line.startswith("node ")]
        check(len(lost) == 3 and sum(lost) > 0, f"nothing was lost:\n{error}")


def product():
    with Place(train=1, test=1) as place, Yard() as yard:
        write_npy(place.path / "a.npy", 200, 150, 1)
        write_npy(place.path / "b.npy", 150, 180, 2)
        finish(place.coordinator("matmul", "a.npy", "b.npy", "-o", "alone.npy", "--standalone", 0))
        yard.net("run", "--nodes", 3, *LOSSY, "--logs", place.path / "logs", "--",
                 COORDINATOR, "matmul", "a.npy", "b.npy", "-o", "far.npy", "--listen",
                 "10.77.0.1:7171", "--nodes", 2, "--", NODE, "--join", "10.77.0.1:7171",
                 cwd=place.path)
        check((place.path / "far.npy").read_bytes() == (place.path / "alone.npy").read_bytes(),
              "the products differ")


def t05_narrow_path():
    """T05: one message of 32 MiB where no packet may be longer than 576 bytes."""
    with Yard() as yard:
        bench, size = str(BUILD / "bin/rdt-bench"), 32 << 20
        words = ("--ip", "10.77.0.2", "--bytes", size, "--chunk", size)
        counters = yard.path / "counters"
        yard.net("run", "--link", "mtu=576,rate=1gbit,delay=200us", "--engine", "ours", "--counters",
                 counters, "--logs", yard.path / "logs", "--", bench, "send", *words, "--", bench,
                 "recv", *words)
        check(f"RECV bytes={size} " in (yard.path / "logs/node-1.log").read_text(), "not delivered")
        row = json.loads(counters.read_text())[0]
        check(row["bytes"] > size and row["bytes"] / row["put"] <= 576 and row["too_big"] == 0,
              str(row))


def study_of(place, yard, **keys):
    return subprocess.run([str(ROOT / "tools/netem/study"), "run.json", "--nodes", "2", "--loss",
                           "0,20", *STUDY_LINK, "--out", "study"], cwd=place.path, env={**yard.env, **keys},
                          capture_output=True, text=True, timeout=LIMIT_S, check=False)


def study():
    with Place(train=300, test=100) as place, Yard() as yard:
        done = study_of(place, yard)
        check(done.returncode == 0, done.stdout + done.stderr)
        rows = [line.split(",") for line in (place.path / "study/study.csv").read_text().splitlines()]
        alone = json.loads((place.path / "study/alone/summary.json").read_text())
        check([row[0] for row in rows] == ["loss_percent", "0", "20"], str(rows))
        check(rows[1][-1] == rows[2][-1] == alone["weights_xxh3"], str(rows))
        check(float(rows[1][1]) == 0 and 10 < float(rows[2][1]) < 30, "what was lost")
        for run in ("study/loss-0", "study/loss-20"):
            check(len(shares(place, run)) == 2, place.events(run))
        check("standby" not in done.stdout, done.stdout)
        check(float(rows[2][6]) > 1, "what was sent again")
        check((place.path / "study/study.md").read_text() in done.stdout, "the table")
        check(f"same weights in all 2 runs and without a network: {rows[1][-1]}" in done.stdout,
              done.stdout)
        picture = (place.path / "study/study.png").read_bytes()
        check(picture[:8] == b"\x89PNG\r\n\x1a\n" and len(picture) > 5000, "the picture")
        check(yard.left() == [], str(yard.left()))
        (place.path / "study/study-record.json").unlink()  # as in a finished study of release 0.10.0
        (place.path / "study/loss-0/events.log").unlink()
        again = study_of(place, yard)
        check(again.stderr == "study: study already has these runs; to measure again, change --out\n", again.stderr)
        check((again.returncode, again.stdout) == (0, done.stdout), again.stdout)


def study_with_standby():
    """A step has one leaf, so the second node cannot work."""
    with Place(train=128, test=1, leaf=64) as place, Yard() as yard:
        done = study_of(place, yard)
        check(done.returncode == 0 and done.stdout.count("of 2 nodes went on standby") == 2,
              done.stdout + done.stderr)


def stand_in(place, weights, before=""):
    """Makes a build directory with scripts in place of our programs."""
    (place.path / "bin").mkdir()
    (place.path / "bin-tools").mkdir()
    (place.path / "bin-tools/linkemu").symlink_to(LINKEMU)
    for name, text in (("node", "exit 0"), ("coordinator", f"""
        while [ "$1" != --out ]; do shift; done
        mkdir "$2" || exit
        {before}
        touch "$2/events.log"
        echo '{{"seconds": 1, "samples_per_s": 1, "bytes_sent": 1, "bytes_retransmitted": 0,' \
             '"test_accuracy": 0.5, "weights_xxh3": "'{weights}'"}}' >"$2/summary.json" """)):
        program = place.path / "bin" / f"gradwire-{name}"
        program.write_text(f"#!/bin/sh\n{text}\n")
        program.chmod(0o755)


def study_continues():
    """The first attempt at the second row hangs until the study gets a signal."""
    for send, number, code in ((os.killpg, signal.SIGINT, 130), (os.kill, signal.SIGTERM, 143),
                               (os.kill, signal.SIGKILL, -signal.SIGKILL)):
        with Place(train=1, test=1) as place, Yard() as yard:
            stand_in(place, "same", 'echo "$2" >>calls; [ $2 = study/loss-20 ] && mkdir hung && exec sleep 600')
            words = [ROOT / "tools/netem/study", "run.json", "--loss", "0,20", "--out", "study", "--no-plot",
                     *STUDY_LINK]
            keys = {"cwd": place.path, "env": {**yard.env, "GRADWIRE_BUILD": str(place.path)}, "text": True,
                    "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
            first = subprocess.Popen(words, start_new_session=True, **keys)
            yard.started.append(first)
            wait_until((place.path / "hung").exists, "the second row has begun")
            send(first.pid, number)
            said = first.communicate(timeout=LIMIT_S)[0]
            check(first.returncode == code and yard.left() == [], f"{first.returncode} {yard.left()} {said}")
            table = (place.path / "study/study.md").read_text()
            check("| 0 % |" in table and (table in said or number == signal.SIGKILL), said)
            done = subprocess.run([*words, "--nodes", "2"], timeout=LIMIT_S, check=False, **keys)
            check(done.returncode == 2 and "with --nodes 3, not 2" in done.stdout, done.stdout)
            done = subprocess.run(words, timeout=LIMIT_S, check=False, **keys)
            first_row = re.search(r"(?m)^\| 0 % .*\n", table)[0]
            check(done.returncode == 0 and first_row + "| 20 % |" in done.stdout, done.stdout)
            check("incomplete: 1 of 2 rows" in table and "incomplete" not in done.stdout, table + done.stdout)
            calls = (place.path / "calls").read_text().split()
            check(calls == ["study/alone", "study/loss-0", "study/loss-20", "study/loss-20"], str(calls))


def study_of_different_weights():
    """Programs that stand in for ours, and whose every training ends otherwise."""
    with Place(train=1, test=1) as place, Yard() as yard:
        stand_in(place, "$$")
        done = study_of(place, yard, GRADWIRE_BUILD=str(place.path))
        check(done.returncode == 1 and "DIFFERENT WEIGHTS" in done.stdout, done.stdout + done.stderr)


def skip_without_tun():
    tried = subprocess.Popen([LINKEMU], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    tried.stdout.readline()
    tried.terminate()
    said = tried.communicate()[1]
    if os.geteuid() != 0 or tried.returncode == 77:
        print(f"skipped: needs root and /dev/net/tun\n{said}")
        sys.exit(77)


if __name__ == "__main__":
    skip_without_tun()
    main({case.__name__: case for case in (
        up_exec_down, two_at_once, loss_counts, links_are_as_asked, readme, speed, crash, holder_frozen,
        damaged_note, not_ours, run_to_the_end, run_interrupted, run_killed, bad_usage, without_rights,
        without_programs, profiles_parse, marks_need_our_engine, set_links, set_command, fractions_warn,
        study_with_standby, run_shows_output, run_in_a_terminal, daemons_end, mtu_drops, study_continues,
        kernel_topology, training, product, t05_narrow_path, study, study_of_different_weights)})
