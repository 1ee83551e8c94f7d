# SPDX-License-Identifier: MIT
"""One measurement of all_reduce.py: a fresh network, and one contender's ranks in it."""
import contextlib
import functools
import json
import os
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import launch
import links
import network
import programs
from all_reduce_sides import Side

HERE = Path(__file__).resolve().parent
NOBODY = 65534
CORES = sorted(os.sched_getaffinity(0))
CALLS_MIN, CALLS_MAX, BYTES_PER_SIZE = 3, 200, 300 << 20  # all_reduce_rank.PATTERN limits the calls
SHAPED_BYTES = 6 << 20
LOSS_WARMUP = 20
# Arrays get small pages, as PyTorch's tensors do. Open MPI's scratch buffers are not unmapped after every call.
SWEEP_MEMORY = {"NUMPY_MADVISE_HUGEPAGE": "0", "MALLOC_MMAP_MAX_": "0", "MALLOC_TRIM_THRESHOLD_": str(1 << 32)}


@functools.cache
def buffer_limit_library() -> Path:
    path = network.build_directory() / "peers/buffer_limit.so"
    path.parent.mkdir(exist_ok=True)
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", path, HERE / "buffer_limit.c"], check=True)
    return path


@functools.cache
def udp_peer() -> Path:
    path = network.build_directory() / "peers/peer_udp"
    programs.build(None, path.parent, [path.name])
    return path


class Run:
    def __init__(self, side: Side, net: network.Network, directory: Path) -> None:
        self.side, self.net, self.directory = side, net, directory
        self.hosts = len(net.state["nodes"])
        self.ranks_per_host, self.devices = 1, ["link0"]
        self.environment = {name: value for name, value in launch.torch_environment().items()
                            if name not in ("GRADWIRE_KEY_FILE", "GRADWIRE_PLAIN", "XDG_STATE_HOME")}
        self.environment |= {"GRADWIRE_PACK": "off"} | side.variables
        if side.is_ordinary_user:
            shutil.chown(directory, NOBODY)
            self.environment |= {"LD_PRELOAD": str(buffer_limit_library()), "HOME": str(directory)}

    def ip(self, rank: int, words: str) -> None:
        subprocess.run([*self.net.node(rank), "ip", *words.split()], check=True)

    def connect_directly(self, links_count: int = 1) -> None:
        """Replaces the two nodes' links by veth pairs, whose offloads are on. Each pair is a subnet."""
        self.devices = [f"link{number}" for number in range(links_count)]
        self.environment["GLOO_SOCKET_IFNAME"] = ",".join(self.devices)
        for host in (0, 1):
            self.ip(host, "link delete link0")
        for number, device in enumerate(self.devices):
            self.ip(0, f"link add {device} type veth peer name {device} netns {self.net.state['nodes'][1]}")
            for host in (0, 1):
                self.ip(host, f"address add 10.77.{number}.{host + 1}/24 dev {device}")
                self.ip(host, f"link set {device} mtu 1500 up")

    def limit_rates(self, mbits: Sequence[int]) -> None:
        for host in (0, 1):
            for device, mbit in zip(self.devices, mbits, strict=True):
                command = f"tc qdisc add dev {device} root tbf rate {mbit}mbit burst 70k limit 2m"
                subprocess.run([*self.net.node(host), *command.split()], check=True)

    def use_desktop_cards(self, mbit: int) -> None:
        """Such a card segments TCP but not UDP. A veth merges received UDP only with rx-udp-gro-forwarding."""
        commands = ["ethtool -K link0 tx-udp-segmentation off gro on rx-udp-gro-forwarding on",
                    f"tc qdisc add dev link0 root tbf rate {mbit}mbit burst 256k latency 5ms"]
        for rank in (0, 1):
            for command in commands:
                subprocess.run([*self.net.node(rank), *command.split()], check=True, stdout=subprocess.DEVNULL)

    def enter(self, rank: int) -> list[str]:
        user = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
        policy = ["chrt", "--batch", "0"] if self.side.is_batch else []
        return [*self.net.node(rank), *(user if self.side.is_ordinary_user else []), *policy]

    def enter_named(self, host: int) -> list[str]:
        """Open MPI shares memory among the ranks that have one host name."""
        return [*self.enter(host), "unshare", "--uts", "sh", "-ec", f'hostname host{host}; exec "$@"', "sh"]

    def mpirun(self, shares_cores: bool) -> list[str]:
        """Open MPI starts its daemons through a script that enters a namespace, in place of ssh."""
        agent, hosts = self.directory / "agent", [self.net.address(i) for i in range(self.hosts)]
        cases = "".join(f'{host}) exec {shlex.join(self.enter_named(i))} sh -c "$*";;\n'
                        for i, host in enumerate(hosts))
        agent.write_text(f'#!/bin/sh\nhost=$1; shift\nexport TMPDIR="$0.$host"; mkdir "$TMPDIR"\n'
                         f"case $host in\n{cases}esac\n")
        agent.chmod(0o700)
        settings = {"plm_rsh_agent": str(agent), "plm_rsh_no_tree_spawn": "1", "pml": "ob1", "btl": "tcp,vader,self",
                    "btl_tcp_if_include": ",".join(self.devices), "oob_tcp_if_include": "link0",
                    "mpi_yield_when_idle": str(int(shares_cores))}
        slots = ",".join(f"{host}:{self.ranks_per_host}" for host in hosts)
        return [*self.enter_named(0), "mpirun", "--allow-run-as-root", "--bind-to", "none", "--host", slots,
                *(word for key, value in settings.items() for word in ("--mca", key, value))]

    def run_ranks(self, **job: Any) -> list[Any]:
        """Every rank's result."""
        for i in range(self.hosts if self.side.tcp else 0):
            for number, device in enumerate(self.devices):
                self.ip(i, f"route change 10.77.{number}.0/24 dev {device} {self.side.tcp}")
        ranks = self.hosts * self.ranks_per_host
        job |= {"library": self.side.library, "ranks": ranks, "ranks_per_host": self.ranks_per_host,
                "host": self.net.address(0)}
        (self.directory / "job").write_text(json.dumps(job))
        rank = [sys.executable, str(HERE / "all_reduce_rank.py"), str(self.directory)]
        commands = ([self.mpirun("cores" not in job) + rank] if self.side.library == "mpi"
                    else [[*self.enter(i), *rank, str(i)] for i in range(self.hosts)])
        launch.run_together(commands, self.directory, self.environment)
        return [json.loads((self.directory / f"{i}.json").read_text()) for i in range(ranks)]

    def swap_udp(self, size: int, calls: int) -> list[dict[str, float]]:
        commands = [[*self.enter(i), "taskset", "-c", str(core), str(udp_peer()), "swap", *programs.ETHERNET,
                     "--ip", self.net.address(1 - i), "--bytes", str(size), "--count", str(calls)]
                    for i, core in enumerate((CORES[0], CORES[-1]))]
        launch.run_together(commands, self.directory, self.environment, waits_for_all=True)
        outputs = [(self.directory / f"{i}.out").read_text() for i in (0, 1)]
        return [{"ms": programs.fields(text, "PING")["p50"] / 1000, "cpu_s": programs.fields(text, "CPU")["secs"]}
                for text in outputs]


@contextlib.contextmanager
def prepared(side: Side, ranks: int, link: str, engine: str) -> Iterator[Run]:
    net = network.up(f"reduce-{os.getpid()}", ranks, [links.with_seed(link, 0)], engine, stay=False, batching=False)
    try:
        with tempfile.TemporaryDirectory() as directory:
            yield Run(side, net, Path(directory))
    finally:
        with network.locked():
            net.down()


def sweep(side: Side, sizes: Sequence[int], hosts_count: int = 2) -> list[dict[str, float]]:
    """For each size, the mean of the two ranks' figures. With one host, this is the suite local."""
    plan = [(size, max(CALLS_MIN, min(CALLS_MAX, BYTES_PER_SIZE // size))) for size in sizes]
    with prepared(side, 2, "", "kernel") as run:
        if hosts_count == 2:
            run.connect_directly()
        else:
            run.hosts, run.ranks_per_host = 1, 2
        run.environment |= SWEEP_MEMORY
        if side.library == "udp":
            by_size = [run.swap_udp(size, calls) for size, calls in plan]
        else:
            by_rank = run.run_ranks(suite="sweep", plan=plan,
                                    cores=[CORES[:1], CORES[-1:]] if side.is_pinned else [CORES, CORES])
            by_size = [list(pair) for pair in zip(*by_rank, strict=True)]
    return [{"ms": round(statistics.mean(rank["ms"] for rank in pair), 4),
             "cpu_s_per_gb": round(statistics.mean(rank["cpu_s"] for rank in pair) / (size * calls / 1e9), 4)}
            for (size, calls), pair in zip(plan, by_size, strict=True)]


def wired(side: Side, suite: str, mbit: int) -> list[dict[str, Any]]:
    """Rank 0's figures in the suite wired or ddp, without autocast and with it."""
    with prepared(side, 2, "", "kernel") as run:
        run.connect_directly()
        run.use_desktop_cards(mbit)
        run.environment |= SWEEP_MEMORY
        return list(run.run_ranks(suite=suite, uses_hook=side.uses_hook, cores=[CORES[:1], CORES[-1:]])[0])


def shaped(side: Side, ranks_per_host: int, mbits: Sequence[int], length: int = SHAPED_BYTES) -> list[dict[str, float]]:
    """The only case of the suite hosts or links: two hosts, with a link for each rate."""
    with prepared(side, 2, "", "kernel") as run:
        run.connect_directly(len(mbits))
        run.limit_rates(mbits)
        run.ranks_per_host = ranks_per_host
        run.environment |= SWEEP_MEMORY
        ranks = run.run_ranks(suite="shaped", bytes=length, calls_per_vector=side.calls_per_vector)
    slowest_ms = [max(call) for call in zip(*(rank["ms"] for rank in ranks), strict=True)]
    return [{"ms": statistics.median(slowest_ms), "vectors": max(rank["sent_bytes"] for rank in ranks) / length}]


def loss(side: Side, link: str, ranks: int, length: int, calls: int, *, warmup: int = LOSS_WARMUP,
         pause_s: float = 0) -> dict[str, float]:
    with prepared(side, ranks, link, "ours") as run:
        by_rank = run.run_ranks(suite="loss", bytes=length, calls=calls, warmup=warmup, pause_s=pause_s)
    times = [ms for rank in by_rank for ms in rank]
    figures = {"median": statistics.median(times), "mean": statistics.mean(times),
               "p99": statistics.quantiles(times, n=100, method="inclusive")[-1], "maximum": max(times)}
    return {name: round(ms, 2) for name, ms in figures.items()}
