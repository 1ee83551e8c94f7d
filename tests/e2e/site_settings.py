#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""usage: site_settings.py [SETTING...]

Runs a training, a product and a search on a real kernel that is set up as some sites do it. Each setting gets a guest
of its own, which runs site_jobs.sh. NumPy is the oracle, and runs outside the guest.
"""

import base64
import io
import json
import re
import sys
import tarfile
import tempfile
from pathlib import Path

import numpy as np
import qemu_guest

from gradwire import BIN, ROOT, main

OPENBLAS = "/usr/lib/x86_64-linux-gnu/openblas-pthread/libopenblas.so.0"
SYSTEMD = ("/lib/systemd/systemd", "/usr/bin/systemctl")
GUEST_MIB = 2048
EPOCHS, RATE, TOP = 40, 0.02, 5

RANDOM = np.random.default_rng(1)
# Sums of these integers are exact in any order.
CORPUS, QUERIES, VECTOR = (RANDOM.integers(-99, 100, shape, "i1") for shape in ((2048, 512), (4, 512), 512))
SAMPLES, TARGETS = (RANDOM.standard_normal(shape, "f4") for shape in ((64, 12), (64, 1)))
CONFIG = {
    "model": {"input": [12], "layers": [{"dense": 1, "init": {"constant": 0}}], "loss": "mse"},
    "data": {"train": {"images": "samples.npy", "targets": "targets.npy"}},
    "train": {"epochs": EPOCHS, "batch": 64, "leaf": 8, "optimizer": {"name": "sgd", "lr": RATE}},
    "cluster": {"use_all_nodes": True},
}

# systemd cannot make a service's private mounts on the kernel's first root, so a bind mount takes its place.
INIT = """#!/usr/bin/busybox sh
export PATH=/usr/bin
/usr/bin/busybox --install -s /usr/bin
mkdir /moved
mount --bind / /moved
cd /moved
mkdir -p proc sys dev tmp run var/tmp
chmod 1777 tmp
mount -t proc proc proc
mount -t sysfs sys sys
mount -t cgroup2 cgroup sys/fs/cgroup
mount -t devtmpfs dev dev
ip link set lo up
export HOME=/tmp GRADWIRE_LOCAL_OPERANDS=off
mount --move . /
exec chroot . {first_process}
"""
RUN_JOBS = "/usr/bin/sh /home/site_jobs.sh"


class Results:
    """The files that the guest has sent."""

    def __init__(self, console: str) -> None:
        text, _, rest = console.partition("archive begins")
        assert "archive ends" in rest, f"the guest sent no results:\n{console}"
        with tarfile.open(fileobj=io.BytesIO(base64.b64decode(rest.partition("archive ends")[0]))) as archive:
            self.files = {Path(item.name).name: archive.extractfile(item).read() for item in archive if item.isfile()}
        print(text, *(f"{name}:\n{self.text(name)}" for name in sorted(self.files) if name.endswith(".log")), sep="\n")

    def text(self, name: str) -> str:
        return self.files[name].decode()

    def summary(self, job: str) -> dict:
        return json.loads(self.text(f"{job}.json").splitlines()[-1])

    def array(self, name: str):
        return np.load(io.BytesIO(self.files[name]))

    def weights(self) -> np.ndarray:
        """The weights of the one layer, and then its bias."""
        data = self.files["model.safetensors"]
        start = 8 + int.from_bytes(data[:8], "little")
        spans = [entry["data_offsets"] for entry in json.loads(data[8:start]).values() if "data_offsets" in entry]
        tensors = [np.frombuffer(data[start + begin : start + end], "<f4") for begin, end in spans]
        return np.concatenate(sorted(tensors, key=len, reverse=True))


def check_training(results: Results) -> None:
    inputs = np.hstack([SAMPLES, np.ones_like(TARGETS)]).astype("f8")
    weights = np.zeros(inputs.shape[1])
    for _ in range(EPOCHS):
        weights -= RATE * 2 * inputs.T @ (inputs @ weights - TARGETS[:, 0]) / len(inputs)
    np.testing.assert_allclose(results.weights(), weights, atol=1e-5)


def check_search(results: Results, job: str) -> None:
    scores = QUERIES.astype("f8") @ CORPUS.T
    best = np.argsort(-scores, kind="stable")[:, :TOP]
    found = results.array(f"{job}.npz")
    np.testing.assert_array_equal(found["indices"], best)
    np.testing.assert_array_equal(found["scores"], np.take_along_axis(scores, best, 1))


def fill_root(root: Path, script: str, first_process: str) -> None:
    programs = {f"/usr/bin/{name}": BIN / name for name in ("gradwire-coordinator", "gradwire-node")}
    others = {"/usr/bin/busybox": "/usr/bin/busybox", OPENBLAS: OPENBLAS}
    qemu_guest.copy_files(root, programs | others | {"/home/site_jobs.sh": ROOT / "tests/e2e/site_jobs.sh"})
    arrays = {"corpus": CORPUS, "queries": QUERIES, "vector": VECTOR, "samples": SAMPLES, "targets": TARGETS}
    for name, array in arrays.items():
        np.save(root / "home" / name, array)
    (root / "home/run.json").write_text(json.dumps(CONFIG))
    (root / "home/setting.sh").write_text(script)
    (root / "etc/gradwire").mkdir(parents=True, exist_ok=True)
    (root / "etc/gradwire/token").write_text(RANDOM.bytes(32).hex())
    (root / "init").write_text(INIT.format(first_process=first_process))


def run_jobs(script: str, files: dict[str, str] | None = None, first_process: str = RUN_JOBS, **options) -> Results:
    """Checks the three results. `script` replaces functions of site_jobs.sh, and `files` has further files' texts."""
    with tempfile.TemporaryDirectory(prefix="gradwire-guest-") as name:
        root = Path(name)
        fill_root(root, script, first_process)
        if first_process in SYSTEMD:
            qemu_guest.copy_files(root, {path: path for path in SYSTEMD})
        for path, text in (files or {}).items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(text)
        results = Results(qemu_guest.boot(qemu_guest.unpack_kernel(BIN.parent), root, GUEST_MIB, **options))
    for job in ("training", "product", "search"):
        status = int(results.text(f"{job}.status"))
        assert status == 0, f"the {job} exited with {status}"
    check_training(results)
    np.testing.assert_array_equal(results.array("product.npy"), CORPUS.astype("f8") @ VECTOR)
    check_search(results, "search")
    return results


def no_ipv6() -> None:
    results = run_jobs("report() { ls /proc/net; }", parameters="ipv6.disable=1")
    tables = results.text("report.log").split()
    assert "udp" in tables and "udp6" not in tables


def strict_overcommit() -> None:
    """The limit is for all three processes together."""
    results = run_jobs("""
        set_up() { sysctl vm.overcommit_memory=2 vm.overcommit_kbytes=2097152; }
        report() { grep Commit /proc/meminfo; }
    """)
    assert "vm.overcommit_memory = 2" in results.text("set_up.log")
    assert re.search(r"CommitLimit: +2097152 kB", results.text("report.log"))


def memory_high() -> None:
    """Each node has a cgroup, and more threads than its limit has room for."""
    results = run_jobs("""
        set_up() { echo +memory >/sys/fs/cgroup/cgroup.subtree_control; }
        enter() {
            mkdir -p /sys/fs/cgroup/$1
            echo 128M >/sys/fs/cgroup/$1/memory.high
            echo 0 >/sys/fs/cgroup/$1/cgroup.procs
        }
        start_node() {
            enter $1
            gradwire-node --join $ADDRESS --token-file /etc/gradwire/token --stay --threads 32 2>out/$1.log &
            enter coordinator
        }
        report() { grep -h ^high /sys/fs/cgroup/*/memory.events; }
    """)
    report = results.text("report.log")
    assert re.findall(r"^high (\d+)", report, re.MULTILINE) == ["0", "0", "0"], "a process was throttled"
    assert "memory.high" in results.text("first.log"), "the node has not planned within its limit"


def huge_pages() -> None:
    results = run_jobs(
        """report() {
            cat /sys/kernel/mm/transparent_hugepage/enabled
            for pid in $(pidof gradwire-node); do grep VmHWM /proc/$pid/status; done
        }""",
        parameters="transparent_hugepage=always",
    )
    report = results.text("report.log")
    peaks_kib = [int(kib) for kib in re.findall(r"VmHWM:\s+(\d+)", report)]
    assert "[always]" in report
    assert len(peaks_kib) == 2 and max(peaks_kib) < 128 << 10, f"the nodes' peaks are {peaks_kib} KiB"


def hygon() -> None:
    results = run_jobs("report() { grep vendor_id /proc/cpuinfo; }", cpu="Dhyana")
    assert "HygonGenuine" in results.text("report.log")
    assert "kernel=Zen" in results.text("product.log")
    for log in ("training.log", "first.log", "second.log"):
        assert "emulated" not in results.text(log), f"{log} reports the kernels for SSE2"


JOBS_UNIT = f"""[Unit]
DefaultDependencies=no
[Service]
Environment=PATH=/usr/bin HOME=/tmp
StandardOutput=tty
ExecStart={RUN_JOBS}
"""


def service() -> None:
    """systemd runs the only node from the packaged unit. It cannot read the inputs, which are in /home."""
    unit = (ROOT / "packaging/gradwire-node.service").read_text()
    files = {
        "etc/systemd/system/gradwire-node.service": unit,
        "etc/systemd/system/jobs.service": JOBS_UNIT,
        "etc/systemd/system/sysinit.target": "[Unit]\n",
        "etc/gradwire/node.conf": "JOIN=127.0.0.1:7171\nOPTIONS=--threads 1\n",
        "etc/os-release": "ID=debian\n",
    }
    script = """
        NODES=1
        start_node() { systemctl start gradwire-node; }
        report() {
            systemctl restart gradwire-node
            search again
            systemctl show -p NRestarts gradwire-node
        }
    """
    parameters = "systemd.unit=jobs.service systemd.default_standard_output=tty"
    results = run_jobs(script, files, SYSTEMD[0], parameters=parameters)
    check_search(results, "again")
    assert results.summary("again")["bytes_moved"] < CORPUS.nbytes / 4, "the node has not cached the corpus"
    assert "NRestarts=0" in results.text("report.log")


def new_owner() -> None:
    """Each job is stopped on a slow link and resumed. Its files get a new owner and mode before and after the stop."""
    results = run_jobs("""
        # A single node finishes one tile after the other.
        NODES=1
        start_node() {
            [ $1 = second ] || gradwire-node --join $ADDRESS --token-file /etc/gradwire/token --stay 2>out/$1.log &
        }
        touch_all() { chown 10001:$1 ./*.npy run.json; chmod $2 ./*.npy run.json; }
        # has_begun NAME: has it finished a step or a tile?
        has_begun() {
            [ $1 = training ] && [ -s run/run.jsonl ] ||
                [ -n "$(find out/$1.*.partial -name matmul.journal -size +64c)" ]
        }
        job() {
            (coordinate "$@" --impair rate=4mbit,delay=20ms) &
            until grep -qs wanted out/$1.log || ! kill -0 $!; do usleep 10000; done
            touch_all 10001 660
            until has_begun $1 2>/dev/null || ! kill -0 $!; do usleep 20000; done
            kill $!
            wait $!
            touch_all 10002 640
            [ $1 = training ] && set -- training resume run
            (coordinate "$@")
            echo $? >out/$1.status
        }
    """)
    assert re.search(r"resumed step=[1-9]", results.text("training.log"))
    for job in ("product", "search"):
        assert results.summary(job)["blocks_resumed"] > 0, f"the {job} began again"


if __name__ == "__main__":
    if not qemu_guest.is_available(SYSTEMD):
        sys.exit(77)
    settings = (no_ipv6, strict_overcommit, memory_high, huge_pages, hygon, service, new_owner)
    main({function.__name__: function for function in settings})
