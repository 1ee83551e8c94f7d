# SPDX-License-Identifier: MIT
"""Who gets into a run of Elastic, Split or the backend when the user passes no option."""

import contextlib
import functools
import ipaddress
import os
import re
import shutil
import subprocess
import sys
import unittest
from datetime import timedelta
from pathlib import Path
from unittest import mock

import torch
from children import LIMIT_S, Child
from elastic_case import GroupCase, wait_for
from ports import free_port
from torch import distributed as dist
from torch import nn

from gradwire import InputError, MismatchError, PeerError
from gradwire._native import program
from gradwire.torch import Elastic, Split

DIFFERENT_KEYS = "different keys"


def home(name):
    return {"HOME": os.path.abspath(name), "XDG_STATE_HOME": ""}


def listening_hosts(tables=("udp", "udp6", "tcp", "tcp6")):
    """The addresses of this process's sockets that have no peer."""
    inodes = set()
    for link in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            inodes.add(os.readlink(link))
    hosts = set()
    for table in filter(Path.exists, (Path("/proc/net", name) for name in tables)):
        for row in map(str.split, table.read_text().splitlines()[1:]):
            if f"socket:[{row[9]}]" in inodes and row[2].endswith(":0000"):
                words = re.findall(".{8}", row[1].partition(":")[0])
                host = ipaddress.ip_address(b"".join(int(word, 16).to_bytes(4, sys.byteorder) for word in words))
                hosts.add(str(getattr(host, "ipv4_mapped", None) or host))
    return hosts


def fit(slope=3.0, pause=None, **options):
    torch.manual_seed(0)
    x, model = torch.randn(64, 2), nn.Linear(2, 1, bias=False)
    samples = torch.utils.data.TensorDataset(x, x.sum(1, keepdim=True) * slope)
    with Elastic(model, torch.optim.SGD(model.parameters(), 0.3), mode="sync", **options) as run:
        hosts = listening_hosts()
        if pause:
            Path("begun").touch()
            wait_for(pause)
        for inputs, answers in run.batches(samples, batch=32, micro_batch=16, steps=20):
            (loss := (model(inputs) - answers).square().mean()).backward()
            run.step(loss)
    return round(model.weight.mean().item(), 2), hosts


def enter_split():
    with Split(nn.Sequential(nn.Linear(2, 2))):
        if dist.is_initialized():
            dist.barrier(dist.new_group())
        return listening_hosts()


def add_ranks(init_method="env://"):
    rank = int(os.environ["RANK"])
    dist.init_process_group("gradwire", init_method, timedelta(seconds=LIMIT_S), 2, rank)
    dist.all_reduce(total := torch.tensor(rank + 1), group=dist.new_group())
    hosts = listening_hosts(("udp", "udp6"))  # The Store is PyTorch's.
    dist.destroy_process_group()
    return total.item(), hosts


class Case(GroupCase):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, home("owner")))
        os.environ.pop("GRADWIRE_BIND", None)
        self.port = free_port()

    def rank(self, rank, function, **variables):
        launch = {"RANK": str(rank), "WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(self.port)}
        return Child(self, function, environment=launch | variables)


class Members(Case):
    def ticket(self):
        """Of a new coordinator for two members."""
        address = self.coordinator(2)
        path = Path(f"owner/.local/state/gradwire/tickets/{os.uname().nodename}-{address.partition(':')[2]}")
        wait_for(path)
        while not (ticket := path.read_text().strip()):
            pass
        return address, ticket

    def test_a_different_account_cannot_join_a_launched_run(self):
        ranks = [self.rank(rank, functools.partial(fit, pause="refused")) for rank in (0, 1)]
        wait_for("begun")
        stranger = Child(self, fit, -3.0, join=f"127.0.0.1:{self.port}", environment=home("stranger"))
        self.assertRaisesRegex(MismatchError, DIFFERENT_KEYS, stranger.result)
        Path("refused").touch()
        self.assertEqual([rank.result() for rank in ranks], [(3.0, {"127.0.0.1"})] * 2)

    def test_the_owner_joins_a_launched_run_by_its_address(self):
        first = self.rank(0, fit)
        wait_for(f"owner/.local/state/gradwire/tickets/{os.uname().nodename}-{self.port}")
        second = Child(self, fit, join=f"127.0.0.1:{self.port}")
        self.assertEqual([first.result(), second.result()], [(3.0, {"127.0.0.1"})] * 2)

    def test_a_ticket_admits_a_different_account_and_is_written_nowhere(self):
        for function in (fit, enter_split):
            address, ticket = self.ticket()
            subprocess.run([program("coordinator"), "keygen", key := f"{function.__name__}.key"], capture_output=True)
            friend = home("friend") | {"GRADWIRE_JOIN": ticket, "GRADWIRE_KEY_FILE": key}  # The ticket wins.
            members = [Child(self, function, environment=own) for own in ({"GRADWIRE_JOIN": address}, friend)]
            self.assertEqual(members[0].result(), members[1].result())
            for path in Path().rglob("*"):
                is_ticket_file = path.parent.name == "tickets"
                content = path.read_bytes() if path.is_file() and not is_ticket_file else b""
                self.assertNotIn(ticket[3:40].encode(), os.fsencode(path) + content, path)
        self.assertFalse(Path("friend/.local/state").exists())

    def test_the_next_run_in_a_finished_groups_directory_has_a_new_ticket(self):
        path = Path(f"owner/.local/state/gradwire/tickets/{os.uname().nodename}-{self.port}")
        address, tickets = f"127.0.0.1:{self.port}", set()
        command = [program("coordinator"), "group", "--out", "group", "--listen", address]
        for _ in range(2):
            member = Child(self, functools.partial(fit, pause="read"), join=address)
            coordinator = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            self.addCleanup(coordinator.kill)
            wait_for("begun")
            tickets.add(path.read_text())
            Path("read").touch()
            self.assertEqual((member.result()[0], coordinator.wait(LIMIT_S)), (3.0, 0))
            for name in ("begun", "read"):
                Path(name).unlink()
        self.assertEqual(len(tickets), 2)

    def test_a_damaged_ticket_is_not_quoted(self):
        ticket = self.ticket()[1]
        member = Child(self, fit, join=ticket[:-2])
        self.assertRaisesRegex(InputError, "ticket", member.result)
        self.assertNotIn(ticket[3:40], member.log())

    def test_a_rank_without_the_shared_home_is_told_what_to_copy(self):
        self.rank(0, fit)
        advice = f"{DIFFERENT_KEYS}; copy .*/other/.local/state/gradwire/launcher.key"
        self.assertRaisesRegex(MismatchError, advice, self.rank(1, fit, **home("other")).result)

    def test_plain_ranks_need_no_secret(self):
        ranks = [self.rank(rank, fit, GRADWIRE_PLAIN="1", **home(f"home{rank}")) for rank in (0, 1)]
        self.assertEqual([rank.result()[0] for rank in ranks], [3.0, 3.0])
        self.assertEqual(list(Path().rglob("launcher.key")), [])

    def test_a_split_model_on_one_machine_listens_only_on_loopback(self):
        self.assertEqual([rank.result() for rank in [self.rank(r, enter_split) for r in (0, 1)]], [{"127.0.0.1"}] * 2)


class Backend(Case):
    def test_one_machine_uses_the_secret_and_loopback(self):
        ranks = [self.rank(rank, add_ranks) for rank in (0, 1)]
        self.assertEqual([rank.result() for rank in ranks], [(3, {"127.0.0.1"})] * 2)

    def test_a_stranger_who_reaches_the_store_is_refused_and_told_what_to_copy(self):
        for method in ("env://", f"file://{os.path.abspath('store')}"):
            add = functools.partial(add_ranks, method)
            owner = self.rank(0, add, LOCAL_WORLD_SIZE="1")
            stranger = self.rank(1, add, LOCAL_WORLD_SIZE="1", **home("stranger"))
            self.assertRaisesRegex(PeerError, DIFFERENT_KEYS, owner.result)
            self.assertRaisesRegex(PeerError, f"{DIFFERENT_KEYS}; copy .*/launcher.key", stranger.result)

    def test_machines_with_a_copy_of_the_secret_connect_and_their_groups_share_a_port(self):
        secret = Path("a/.local/state/gradwire/launcher.key")
        secret.parent.mkdir(parents=True)
        subprocess.run([program("coordinator"), "keygen", secret], capture_output=True, check=True)
        shutil.copytree("a", "b")
        ranks = [
            self.rank(rank, add_ranks, LOCAL_WORLD_SIZE="1", GRADWIRE_BIND=f"127.0.0.1:{free_port()}", **home(name))
            for rank, name in enumerate("ab")
        ]
        self.assertEqual([rank.result()[0] for rank in ranks], [3, 3])


if __name__ == "__main__":
    unittest.main()
