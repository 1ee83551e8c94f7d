# SPDX-License-Identifier: MIT
"""What the end-to-end tests share: a small data set, the two programs, and ways to look at a run.

Everything happens in a temporary directory and on the loopback interface.  Programs are ended by
their process id alone.
"""
import csv
import fcntl
import gzip
import json
import os
import pathlib
import random
import re
import select
import signal
import struct
import subprocess
import sys
import tempfile
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "python"))
from ports import free_port  # noqa: E402,F401 (the tests import it from here)

ROOT = pathlib.Path(__file__).resolve().parents[2]
BIN = pathlib.Path(os.environ.get("GRADWIRE_BIN", ROOT / "build/bin")).resolve()
COORDINATOR = str(BIN / "gradwire-coordinator")
NODE = str(BIN / "gradwire-node")
SIDE = 10  # images of SIDE x SIDE
CLASSES = 5
# Seconds for anything that should end by itself. ctest passes the test's TIMEOUT, which is longer with sanitizers.
PATIENCE = max(300, 2 * int(os.environ.get("CK_DEFAULT_TIMEOUT", "0")))
ENDLESS = 1000000  # epochs of a run that lasts until the test stops it
ALL_NODES = ("--set", "cluster.use_all_nodes=true")  # this model is fastest on one node
PACED = {}  # the stderr pipe of each paced process; see Place.start
SANITIZERS = {name: os.environ.get(name, "") for name in ("ASAN_OPTIONS", "TSAN_OPTIONS",
                                                          "UBSAN_OPTIONS")}
os.environ["GRADWIRE_CACHE"] = "off"  # also without ctest, no test may write to the user's cache


def fail(text):
    raise AssertionError(text)


def check(condition, text):
    if not condition:
        fail(text)


def write_idx(path, dims, payload):
    data = struct.pack(">HBB", 0, 8, len(dims)) + struct.pack(f">{len(dims)}I", *dims) + payload
    opener = gzip.open if str(path).endswith(".gz") else open
    with opener(path, "wb") as file:
        file.write(data)


def make_set(directory, name, count, seed):
    """Noisy images: a class is a bright row.  Learnable, and different for every seed."""
    rng = random.Random(seed)
    images, labels = bytearray(), bytearray()
    for _ in range(count):
        label = rng.randrange(CLASSES)
        image = bytearray(value // 2 for value in rng.randbytes(SIDE * SIDE))
        for x in range(SIDE):
            image[2 * label * SIDE + x] = 128 + rng.randrange(128)
        images += image
        labels.append(label)
    write_idx(directory / f"{name}-images.gz", (count, SIDE, SIDE), bytes(images))
    write_idx(directory / f"{name}-labels.gz", (count,), bytes(labels))


class Place:
    """A temporary directory with data and a configuration."""

    def __init__(self, train=600, test=300, **train_keys):
        self.temporary = tempfile.TemporaryDirectory(prefix="gradwire-e2e-")
        self.path = pathlib.Path(self.temporary.name)
        make_set(self.path, "train", train, 1)
        make_set(self.path, "test", test, 2)
        self.config = {
            "model": {"input": [SIDE * SIDE],
                      "layers": [{"dense": 48}, "relu", {"dense": CLASSES}],
                      "loss": "cross_entropy"},
            "data": {"train": {"images": "train-images.gz", "labels": "train-labels.gz"},
                     "test": {"images": "test-images.gz", "labels": "test-labels.gz"}},
            "train": {"epochs": 2, "batch": 64, "leaf": 8, "seed": 5,
                      "optimizer": {"name": "momentum", "lr": 0.1}, **train_keys},
        }
        self.running = []
        os.environ["XDG_STATE_HOME"] = str(self.path / "state")
        # A local node's log is read by nobody, and its exit code is not missed after the goodbye.
        for name, given in SANITIZERS.items():
            os.environ[name] = f"{given}:log_path={self.path}/sanitizer".lstrip(":")
        self.write()

    def write(self):
        (self.path / "run.json").write_text(json.dumps(self.config, indent=2))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.running:
            if process.poll() is None:
                process.kill()
            process.wait()
            if process in PACED:
                os.close(PACED.pop(process))
        reports = [path.read_text(errors="replace") for path in self.path.glob("sanitizer.*")]
        self.temporary.cleanup()
        # LeakSanitizer logs this line if its process is killed during the check at exit.
        reports = [re.sub(r"==\d+==Unable to get registers from thread \d+\.\n", "", text) for text in reports]
        if any(reports):
            print("\n".join(reports), flush=True)
            fail("a sanitizer complains")

    def start(self, *command, log=None, paced=False, is_private=False, **keys):
        """A process whose stderr goes to a file (its path is process.log).  Only a private one gets tickets.

        A paced process cannot finish before the test has acted on it.  Its stderr is a pipe that
        holds a single write and is read only by wait_until and finish.  A run with test data logs
        every epoch, so it stays within a few epochs of what the test last saw.
        """
        number = len(self.running)
        if keys.get("env"):  # It may be older than this place, whose processes all need the same secret.
            keys["env"] = {"XDG_STATE_HOME": str(self.path / "state"), **keys["env"]}
        path = self.path / (log or f"log-{number}.txt")
        path.touch(0o600 if is_private else 0o666)
        if paced:
            reader, writer = os.pipe2(os.O_DIRECT | os.O_CLOEXEC)
            fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 1)  # rounded up to one packet
        with open(writer if paced else path, "wb") as file:
            process = subprocess.Popen([str(word) for word in command], stdout=subprocess.PIPE,
                                       stderr=file, **{"cwd": self.path, **keys})
        if paced:
            PACED[process] = reader
        process.log = path
        self.running.append(process)
        return process

    def coordinator(self, *words, **keys):
        return self.start(COORDINATOR, *words, **keys)

    def node(self, port, *words, **keys):
        return self.start(NODE, "--join", f"127.0.0.1:{port}", "--threads", 1, *words, **keys)

    def train(self, out, *words, expect=0):
        """Runs to the end.  Returns (stdout, stderr)."""
        process = self.coordinator("train", "run.json", "--out", out, *words)
        return finish(process, expect)

    def summary(self, out):
        return json.loads((self.path / out / "summary.json").read_text())

    def steps(self, out):
        lines = (self.path / out / "run.jsonl").read_text().splitlines()
        return [json.loads(line) for line in lines]

    def events(self, out):
        return (self.path / out / "events.log").read_text()

    def hash(self, out):
        """weights_xxh3, recomputed from model.safetensors."""
        model = self.path / out / "model.safetensors"
        return subprocess.run([COORDINATOR, "hash", str(model)], capture_output=True, text=True,
                              check=True).stdout.strip()


def advance(processes, timeout):
    """Copies one write of each of these paced processes to its log, or waits for the timeout."""
    pipes = {PACED[process]: process for process in processes}
    for pipe in select.select(list(pipes), [], [], timeout)[0]:
        data = os.read(pipe, 1 << 16)
        with open(pipes[pipe].log, "ab") as log:
            log.write(data)
        if not data:
            os.close(PACED.pop(pipes[pipe]))


def finish(process, expect=0, within=PATIENCE):
    end = time.monotonic() + within
    while process in PACED and time.monotonic() < end:
        advance([process], 1)
    try:
        out, _ = process.communicate(timeout=within)
    except subprocess.TimeoutExpired:
        process.kill()
        fail(f"still running after {within} s: {process.args}\n{process.log.read_text()}")
    error = process.log.read_text()
    check(process.returncode == expect,
          f"exit {process.returncode}, expected {expect}: {process.args}\n{error}")
    return out.decode(), error


def wait_for(process, pattern, within=PATIENCE):
    """Until the process has said this on stderr.  Returns the match."""
    end = time.monotonic() + within
    while time.monotonic() < end:
        match = re.search(pattern, process.log.read_text())
        if match:
            return match
        if process.poll() is not None and process not in PACED:
            match = re.search(pattern, process.log.read_text())
            return match or fail(f"ended without saying {pattern}:\n{process.log.read_text()}")
        advance(PACED, 0.02)
    return fail(f"did not say {pattern} in {within} s:\n{process.log.read_text()}")


def shared_queues(process):
    """Returns the number of its neighbours."""
    return pathlib.Path(f"/proc/{process.pid}/maps").read_text().count("memfd:gradwire-queues")


def wait_until(condition, what, within=PATIENCE):
    end = time.monotonic() + within
    interval = 0.001
    while not condition():
        check(time.monotonic() < end, f"did not happen in {within} s: {what}")
        advance(PACED, interval)
        interval = min(2 * interval, 0.02)


def steps_logged(place, out):
    log = place.path / out / "run.jsonl"
    return log.read_text().count("\n") if log.exists() else 0


def steps_done(place, out, count):
    wait_until(lambda: (place.path / out / "run.jsonl").exists() and
               steps_logged(place, out) >= count, f"{count} steps")


def more_steps(place, out, count=20):
    steps_done(place, out, steps_logged(place, out) + count)


def listen(place, out, nodes, *words, **keys):
    """Starts a coordinator that waits for this many nodes.  Returns it and its port."""
    port = free_port()
    run = place.coordinator("train", "run.json", "--out", out, "--nodes", nodes,
                            "--listen", f"127.0.0.1:{port}", *words, **keys)
    wait_for(run, f"0/{nodes} nodes joined")
    return run, port


def node_rows(place, out):
    """nodes.csv, by name."""
    lines = (place.path / out / "nodes.csv").read_text().splitlines()
    return {row["name"]: row for row in csv.DictReader(lines)}


def workers(place, out):
    """The nodes of a finished run that computed at least one leaf."""
    return {name for name, row in node_rows(place, out).items() if int(row["leaves"]) > 0}


def shares(place, out):
    """Leaves per node in the current plan."""
    plans = re.findall(r" plan .* shares=(\S+)\n", place.events(out))
    pairs = re.findall(r"([^,]+):(\d+)", plans[-1]) if plans else []
    return {name: int(leaves) for name, leaves in pairs}


def stop_and_compare(place, run, out):
    """Lets an endless run continue briefly, stops it, and compares every step with an in-process
    run.  Returns its stderr."""
    more_steps(place, out)
    run.terminate()
    _, error = finish(run, expect=4)
    steps = place.steps(out)
    place.train(f"{out}-reference", "--standalone", 0, "--threads", 1,
                "--set", f"train.epochs={steps[-1]['epoch'] + 1}")
    for step, expected in zip(steps, place.steps(f"{out}-reference")[:len(steps)], strict=True):
        check(all(step[key] == expected[key]
                  for key in ("step", "epoch", "loss", "samples", "weights_xxh3")),
              f"{out}: {step}, expected {expected}")
    check(place.hash(out) == steps[-1]["weights_xxh3"], f"{out}: not the last step's weights")
    return error


def wait_for_handler(process, number):
    def is_caught():
        status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
        return int(re.search(r"SigCgt:\s*(\w+)", status)[1], 16) >> (number - 1) & 1
    wait_until(is_caught, f"a handler for signal {number}")


def wait_for_state(pid, state):
    """Until all threads are in this state (S: idle, T: stopped) and none ran between two polls."""
    previous = None

    def has_settled():
        nonlocal previous
        text = "".join(path.read_text() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/status"))
        before, previous = previous, re.findall(r"ctxt_switches:\s*(\d+)", text)
        return before == previous and set(re.findall(r"State:\s*(\w)", text)) == {state}
    wait_until(has_settled, f"state {state} of process {pid}")


def on_small_disk(place, kibibytes, *words):
    """The coordinator, where `disk` is a file system of this size; stdout ends in what is left."""
    (place.path / "disk").mkdir(exist_ok=True)
    probe = subprocess.run(["unshare", "-rm", "mount", "-t", "tmpfs", "none", place.path / "disk"],
                           check=False)
    if probe.returncode != 0:
        print("no file systems may be mounted here: skipped")
        sys.exit(77)
    script = f'mount -t tmpfs -o size={kibibytes}k none disk; "$@"; c=$?; echo left:; ls disk; exit $c'
    return place.start("unshare", "-rm", "sh", "-c", script, "sh", COORDINATOR, *words)


def one_line(error, *parts):
    """stderr ends in one line of ours that holds all these parts."""
    lines = [line for line in error.splitlines() if line.startswith("gradwire-")]
    check(len(lines) == 1, f"not one line:\n{error}")
    for part in parts:
        check(re.search(part, lines[0]), f"no {part} in: {lines[0]}")


def main(cases):
    """Runs the case named on the command line, or all."""
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)  # under nohup, children would inherit SIG_IGN
    failed = 0
    for name in sys.argv[1:] or list(cases):
        begun = time.monotonic()
        try:
            cases[name]()
            print(f"{name}: ok ({time.monotonic() - begun:.1f} s)", flush=True)
        except AssertionError as error:
            print(f"{name}: FAILED\n{error}", flush=True)
            failed += 1
    sys.exit(1 if failed else 0)


__all__ = [name for name in dir() if not name.startswith("_")] + ["signal"]
