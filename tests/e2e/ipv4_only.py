#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Every program works without IPv6, also where /etc/hosts gives ::1 for localhost first.

Each case runs on a machine whose IPv6 sockets fail, as with ipv6.disable=1, and on one with the sysctl disable_ipv6.
"""

import os
import sys

import manual
import matrix_jobs
from gradwire import BIN, COORDINATOR, NODE, ROOT, check, finish, main, wait_for
from lan import Lan, Machine, isolate, torch_python
from launchers import check_tuned
from machines import build_library
from rank_addresses import BACKEND, FINETUNE, SPLIT, WRITE_JOB

GRADWIRE = (sys.executable, "-P", "-m", "gradwire")
FETCH = "import sys, urllib.request as r; print(r.build_opener(r.ProxyHandler({})).open(sys.argv[1]).status)"
GROUP = """
import sys, gradwire, numpy as np
with gradwire.Group(int(sys.argv[1]), 2, "localhost:700", bind=sys.argv[2], timeout=60) as group:
    x = np.ones(3, "f4")
    group.all_reduce(x)
    print(int(x[0]))
"""
DROP_UDP = "nft 'table inet test { chain input { type filter hook input priority 0; udp dport 700 drop; }; }'"


def on_both_machines(case):
    def run():
        for has_sockets in (False, True):
            with Lan() as lan:
                machine = Machine(lan, "desk", "")
                machine.plug("eth0", "10.9.0.1/24", "switch")
                if has_sockets:
                    machine.shell("echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6")
                else:
                    machine.variables["LD_PRELOAD"] = build_library(lan, "without_ipv6.c", "without_ipv6.so")
                matrix_jobs.write_inputs(lan)
                case(lan, machine)

    return run


def search(lan, machine, listen, *options):
    job = machine.start(COORDINATOR, *matrix_jobs.SEARCH, "--nodes", 1, "--listen", listen, *options)
    wait_for(job, "listening")
    join = (NODE, "--join", "localhost:700", "--threads", 1, *options)
    check("This node can join" in finish(machine.start(*join, "--doctor"))[0], "the doctor has objected")
    finish(machine.start(*join))
    finish(job)
    matrix_jobs.check_search(lan)


def nodes(lan, machine):
    search(lan, machine, "localhost:700")
    search(lan, machine, ":700")


def tcp(lan, machine):
    machine.shell(DROP_UDP)
    search(lan, machine, ":700", "--tcp")
    copy(lan, machine, ":700", "--plain", "--tcp")


def dashboard(lan, machine):
    service = machine.start(COORDINATOR, "serve", "--standalone", 0, "--threads", 1, "--http", "localhost:701")
    wait_for(service, "dashboard at")
    for path in ("", "metrics"):
        status, _ = finish(machine.start(sys.executable, "-c", FETCH, f"http://localhost:701/{path}"))
        check(status == "200\n", status)


def library(lan, machine):
    for bind in (":0", "localhost:0"):
        ranks = [machine.start(sys.executable, "-Pc", GROUP, rank, bind) for rank in range(2)]
        check([finish(rank)[0] for rank in ranks] == ["2\n", "2\n"], "the sum is wrong")


def copy(lan, machine, listen, *options):
    listener = machine.start(BIN / "rdt-cat", "--no-input", "--listen", listen, *options)
    finish(machine.start("sh", "-c", 'echo text | "$@"', "sh", BIN / "rdt-cat", "localhost:700", *options))
    check(finish(listener)[0] == "text\n", "the copy differs")


def rdt_cat(lan, machine):
    copy(lan, machine, "localhost:700", "--plain")
    copy(lan, machine, ":700", "--plain")


def netem(lan, machine):
    # This test cannot see the processes of other tests, so it would take their networks for dead ones and remove them.
    machine.variables["GRADWIRE_NET_DIR"] = lan.path / "networks"
    net = (sys.executable, ROOT / "tools/netem/net")
    sender = ("sh", "-c", f"echo text | {BIN}/rdt-cat --plain 10.77.0.1:700")
    for engine in ("ours", "auto"):
        words = ("run", "--engine", engine, "--", BIN / "rdt-cat", "-n", "--plain", "--listen", ":700", "--", *sender)
        check(finish(machine.start(*net, *words))[0] == "text\n", "the copy differs")
    listener = machine.start(*net, "record", "--listen", ":701", "--max-rate", 5)
    finish(machine.start(*net, "record", "localhost:701", "--seconds", 2, "--max-rate", 5))
    finish(listener)


def host_and_join(machine, gradwire, command, *words):
    """The ticket names this machine's own address."""
    os.umask(0o077)  # The ticket is printed only into a private log.
    to_log = ("sh", "-c", 'exec "$@" >&2', "sh")
    host = machine.start(*to_log, *gradwire, command, "--nodes", 2, "--listen", ":700", *words, HF_HUB_OFFLINE=1)
    ticket = wait_for(host, r"gw1[a-z2-7]+")[0]
    finish(machine.start(*gradwire, "join", "--doctor", "--address", "localhost", ticket))
    finish(machine.start(*gradwire, "join", "--yes", ticket))
    finish(host)


def pool(lan, machine):
    host_and_join(machine, GRADWIRE, *matrix_jobs.SEARCH, "--pool", "lab", "--threads", 1)
    matrix_jobs.check_search(lan)
    machine.shell(DROP_UDP.replace("udp dport", "ip daddr 10.9.0.1 udp dport"))
    host_and_join(machine, GRADWIRE, *matrix_jobs.SEARCH, "--pool", "lab", "--new-ticket", "--threads", 1)
    matrix_jobs.check_search(lan)


def pytorch(lan, machine):
    python = torch_python()
    ranks = [machine.start(python, "-c", BACKEND, "tcp://localhost:702", rank) for rank in range(2)]
    check([finish(rank)[0] for rank in ranks] == ["6\n", "6\n"], "the backend's sum is wrong")
    job = {"WORLD_SIZE": 2, "MASTER_ADDR": "desk", "MASTER_PORT": 700}
    ranks = [machine.start(python, "-c", SPLIT, RANK=rank, **job) for rank in range(2)]
    check([finish(rank)[0] for rank in ranks] == ["3\n", "3\n"], "the sum under Split is wrong")


def script(lan, machine):
    (lan.path / "project").mkdir()
    (lan.path / "project/train.py").write_text(manual.elastic_script())
    host_and_join(machine, (torch_python(), "-m", "gradwire"), "run", "--project", "project", "project/train.py")
    check((lan.path / "project/model.pt").exists(), "no model was saved")


def finetune(lan, machine):
    finish(machine.start(torch_python(), "-c", WRITE_JOB))
    host_and_join(machine, (torch_python(), "-m", "gradwire"), *FINETUNE)
    check_tuned(lan)


if __name__ == "__main__":
    isolate()
    cases = (nodes, tcp, dashboard, library, rdt_cat, netem, pool, pytorch, script, finetune)
    main({case.__name__: on_both_machines(case) for case in cases})
