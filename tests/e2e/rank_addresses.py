#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Ranks find rank 0 although most of its addresses lead nowhere, or to a different job on their own machine."""

import sys

import manual
import matrix_jobs
from gradwire import COORDINATOR, check, finish, main, wait_for
from lan import Lan, Machine, isolate, torch_python
from launchers import check_tuned

PORT = 700
DOCKER, DEAD, HEAD = "172.17.0.1", "10.8.0.1", "10.9.0.1"
SEARCH = (COORDINATOR, "launch", *matrix_jobs.SEARCH, "--threads", 1, "--wait", 60)
WRITE_JOB = "import pathlib, gradwire._check._job as job; job.write_job(pathlib.Path())"
FINETUNE = ("finetune", "model", "chats.jsonl", "--out", "tuned", "--use-all-nodes")

GROUP = """
import sys, gradwire, numpy as np
rank, value = map(int, sys.argv[1:])
print("opening", file=sys.stderr, flush=True)
with gradwire.Group(rank, 2, "head:700", timeout=60) as group:
    x = np.full(3, value, "f4")
    group.all_reduce(x)
    print(int(x[0]))
"""
EXCHANGE = """
import pathlib, sys, time
from gradwire._communicator import Communicator
rank, files = int(sys.argv[1]), [pathlib.Path(f"addresses{number}") for number in range(2)]
member = Communicator(rank, 2, timeout=60)
files[rank].with_suffix(".new").write_text(member.all_addresses)
files[rank].with_suffix(".new").rename(files[rank])
while not files[1 - rank].exists():
    time.sleep(0.01)
member.connect([file.read_text() for file in files])
member.start("barrier").wait()
member.close()
print(member.address)
"""
BACKEND = """
import datetime, sys, torch, torch.distributed as dist, gradwire.torch
dist.init_process_group("gradwire", sys.argv[1], datetime.timedelta(seconds=60), 2, int(sys.argv[2]))
x = torch.tensor([1.0 + dist.get_rank()])
dist.all_reduce(x)
dist.all_reduce(x, group=dist.new_group([0, 1]))
with gradwire.torch.Split(torch.nn.Sequential(torch.nn.Linear(2, 2))):
    print(int(x))
dist.destroy_process_group()
"""
SPLIT = """
import torch, torch.distributed as dist, gradwire.torch
with gradwire.torch.Split(torch.nn.Sequential(torch.nn.Linear(2, 2))):
    x = torch.tensor([1.0 + dist.get_rank()])
    dist.all_reduce(x)
    print(int(x))
"""


def two_machines(lan, addresses_of_head=(HEAD,)):
    """Both have docker0, and a network with one subnet that does not connect them. The LAN is their last interface."""
    head = Machine(lan, "head", "")
    other = Machine(lan, "other", "".join(f"{address} head\n" for address in addresses_of_head))
    for number, machine in enumerate((head, other), 1):
        machine.plug("docker0", f"{DOCKER}/16")
        machine.plug("ib0", f"10.8.0.{number}/24")
        machine.plug("eth0", f"10.9.0.{number}/24", "switch")
    return head, other


def mpirun_variables(*addresses):
    """As Open MPI 4 sets them, for each of two ranks."""
    job = {
        "OMPI_COMM_WORLD_SIZE": 2,
        "OMPI_MCA_orte_hnp_uri": f"5.0;tcp://{','.join(addresses)}:4000",
        "MASTER_PORT": PORT,
    }
    return [job | {"OMPI_COMM_WORLD_RANK": rank} for rank in range(2)]


def srun_variables():
    job = {"SLURM_STEP_NUM_TASKS": 2, "SLURM_STEP_NODELIST": "head,other", "MASTER_PORT": PORT}
    return [job | {"SLURM_PROCID": rank} for rank in range(2)]


def run_ranks(machines, variables, *command):
    """Returns the output of each rank."""
    ranks = [machine.start(*command, **own) for machine, own in zip(machines, variables, strict=True)]
    return [finish(rank)[0] for rank in ranks]


def search_beside_a_different_job(lan, machines, variables):
    """That job waits for nodes at the same port of rank 1's machine."""
    matrix_jobs.write_inputs(lan)
    different = machines[1].start(COORDINATOR, "train", "run.json", "--out", "a", "--nodes", 2, "--listen", f":{PORT}")
    wait_for(different, "0/2 nodes joined")
    run_ranks(machines, variables, *SEARCH)
    matrix_jobs.check_search(lan)
    check("rank1" not in lan.events("a"), lan.events("a"))


def listed_addresses():
    """Rank 0's machine has more bridges than a node keeps addresses. With oob_tcp_if_exclude, loopback comes first."""
    with Lan() as lan:
        head, other = two_machines(lan)
        bridges = [f"172.{number}.0.1" for number in range(18, 28)]
        head.shell("; ".join(f"ip address add {address}/16 dev docker0" for address in bridges))
        search_beside_a_different_job(lan, (head, other), mpirun_variables("127.0.0.1", DOCKER, *bridges, HEAD))


def named_addresses():
    with Lan() as lan:
        search_beside_a_different_job(lan, two_machines(lan, (DOCKER, HEAD)), srun_variables())


def dead_networks():
    """Nothing tells the dead network from the LAN. In the end, only IPv6 connects the machines."""
    with Lan() as lan:
        head, other = machines = two_machines(lan)
        variables = mpirun_variables(DOCKER, DEAD, HEAD)
        search_beside_a_different_job(lan, machines, variables)
        for number, machine in enumerate(machines, 1):
            machine.shell("ip link delete eth0")
            machine.plug("eth0", f"fd09::{number}/64", "switch")
        for own in variables:
            own["OMPI_MCA_orte_hnp_uri"] = f"5.0;tcp://{DOCKER},{DEAD}:4000;tcp6://[fd09::1]:4001"
        run_ranks((head, other), variables, *SEARCH)
        matrix_jobs.check_search(lan)


def library():
    """Rank 0 of a different group waits at the same port of rank 1's machine."""
    with Lan() as lan:
        head, other = two_machines(lan, (DOCKER, DEAD, HEAD))
        different = other.start(sys.executable, "-Pc", GROUP, 0, 100)
        wait_for(different, "opening")
        ranks = head.start(sys.executable, "-Pc", GROUP, 0, 1), other.start(sys.executable, "-Pc", GROUP, 1, 2)
        sums = [finish(rank)[0] for rank in reversed(ranks)]
        check(sums == ["3\n", "3\n"], sums)
        # Without a rendezvous, the ranks connect although they advertise the dead network.
        ranks = head.start(sys.executable, "-Pc", EXCHANGE, 0), other.start(sys.executable, "-Pc", EXCHANGE, 1)
        advertised = [finish(rank)[0] for rank in ranks]
        check(all(address.startswith("10.8.0.") for address in advertised), advertised)


def backend():
    """The first named interfaces do not lead to rank 0. Without names, the default route does not."""
    python = torch_python()
    with Lan() as lan:
        machines = two_machines(lan, addresses_of_head=())
        for machine in machines:
            machine.shell("ip route add default via 10.8.0.254")
        for number, names in enumerate(({"GLOO_SOCKET_IFNAME": "docker0,ib0,eth0"}, {})):
            store = f"file://{lan.path}/store{number}"
            ranks = [
                machine.start(python, "-c", BACKEND, store, rank, **names) for rank, machine in enumerate(machines)
            ]
            sums = [finish(rank)[0] for rank in ranks]
            check(sums == ["6\n", "6\n"], sums)


def engines():
    python = torch_python()
    with Lan() as lan:
        machines = two_machines(lan, (DOCKER, DEAD, HEAD))
        for variables in (mpirun_variables(DOCKER, DEAD, HEAD), srun_variables()):
            sums = run_ranks(machines, variables, python, "-c", SPLIT)
            check(sums == ["3\n", "3\n"], sums)
        (lan.path / "train.py").write_text(manual.elastic_script())
        run_ranks(machines, mpirun_variables(DOCKER, DEAD, HEAD), python, "train.py")
        (events,) = lan.path.glob("runs/train-group-*/events.log")
        check("joined node=rank1" in events.read_text(), events.read_text())


def finetune():
    python = torch_python()
    with Lan() as lan:
        machines = two_machines(lan)
        finish(machines[0].start(python, "-c", WRITE_JOB))
        variables = [own | {"HF_HUB_OFFLINE": 1} for own in mpirun_variables(DOCKER, DEAD, HEAD)]
        run_ranks(machines, variables, python, "-m", "gradwire", *FINETUNE)
        check_tuned(lan)


if __name__ == "__main__":
    isolate()
    cases = (listed_addresses, named_addresses, dead_networks, library, backend, engines, finetune)
    main({case.__name__: case for case in cases})
