#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""A group that is given several interfaces uses them all: interfaces.py INTERFACES_RANK [TEST...]

The script moves into a user and network namespace of its own, which holds the switches. Each host is a further
namespace, and the kernel's counters show what its interfaces send. The ranks check the bits of their sums.
"""

import os
import subprocess
import sys
import unittest
from pathlib import Path

VECTOR_BYTES = 1 << 20
ATTEMPTS = 40
BOTH = "eth0,eth1"
PIPES = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}


class Host:
    def __init__(self, holder):
        holder.stdout.readline()
        self.pid, self.enter = holder.pid, ["nsenter", "-t", str(holder.pid), "-n"]

    def shell(self, script):
        subprocess.run([*self.enter, "sh", "-ec", script], check=True)

    def plug(self, device, switch, address, mbit):
        port = f"{device}-{self.pid}"
        script = f"link add {port} master {switch} up type veth peer name {device} netns {self.pid}"
        subprocess.run(["ip", *script.split()], check=True)
        self.shell(
            f"ip address add {address}/24 dev {device}; ip link set {device} up;"
            f"tc qdisc add dev {device} root tbf rate {mbit}mbit burst 32k limit 1m;"
            f"until ip link show {device} | grep -q 'state UP'; do sleep 0.01; done"
        )

    def sent(self):
        lines = Path(f"/proc/{self.pid}/net/dev").read_text().splitlines()
        return [int(line.split(":")[1].split()[8]) for line in sorted(lines) if line.strip().startswith("eth")]


class Interfaces(unittest.TestCase):
    def start(self, *command):
        process = self.enterContext(subprocess.Popen([str(word) for word in command], **PIPES))
        self.addCleanup(process.kill)
        return process

    def build(self, count=2, subnets=(0, 1), mbit=(200, 200, 200)):
        """Each host has an interface in each of the subnets, and each subnet is a switch."""
        script = "ip link set lo up; echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore; echo; exec cat"
        self.hosts = [Host(self.start("unshare", "-n", "sh", "-ec", script)) for _ in range(count)]
        for subnet in set(subnets):
            subprocess.run(["ip", "link", "add", f"switch{subnet}", "up", "type", "bridge"], check=True)
            self.addCleanup(subprocess.run, ["ip", "link", "delete", f"switch{subnet}"], check=True)
        for number, host in enumerate(self.hosts, 1):
            for i, subnet in enumerate(subnets):
                host.plug(f"eth{i}", f"switch{subnet}", f"10.9.{subnet}.{10 * i + number}", mbit[i])

    def form(self, *names, threads=(0, 0, 0, 0)):
        """Starts a rank for each list of interfaces, with equally many on each host."""
        self.ranks = []
        for rank, own in enumerate(names):
            host = self.hosts[rank * len(self.hosts) // len(names)]
            self.ranks.append(self.start(*host.enter, RANK, rank, len(names), "10.9.0.1:700", own, threads[rank]))

    def call(self, letter):
        for rank in self.ranks:
            rank.stdin.write(letter)
            rank.stdin.flush()
        hashes = {rank.stdout.readline() for rank in self.ranks}
        self.assertEqual(len(hashes), 1)
        self.assertNotEqual(hashes, {""})
        return hashes

    def finish(self):
        for rank in self.ranks:
            rank.stdin.close()
        self.assertEqual({rank.wait() for rank in self.ranks}, {0})

    def shares(self, letter):
        """The fraction of each host's bytes that each of its interfaces sends."""
        before = [host.sent() for host in self.hosts]
        self.call(letter)
        shares = []
        for host, earlier in zip(self.hosts, before, strict=True):
            sent = [now - then for now, then in zip(host.sent(), earlier, strict=True)]
            self.assertGreater(sum(sent), VECTOR_BYTES)
            shares.append([part / sum(sent) for part in sent])
        return shares

    def expect(self, *wanted, letter="s"):
        """`wanted` has the shares of the first hosts. A busy machine disturbs them, so several calls are tried."""
        for _ in range(ATTEMPTS):
            shares = self.shares(letter)
            pairs = [pair for host, own in zip(wanted, shares, strict=False) for pair in zip(host, own, strict=True)]
            if all(abs(a - b) < 0.1 for a, b in pairs):
                return
        self.fail(f"the shares are {shares}; expected {wanted}")

    def test_two_networks_in_any_order_also_in_a_subgroup_and_with_a_codec(self):
        self.build()
        self.form("eth0", "eth0")
        self.expect((1, 0), (1, 0))
        encoded = self.call("c")
        self.finish()
        self.form(BOTH, "eth1,absent,eth0")
        self.expect((0.5, 0.5), (0.5, 0.5))
        self.assertEqual(self.call("c"), encoded)
        self.call("g")
        self.expect((0.5, 0.5), (0.5, 0.5))
        self.finish()

    def test_an_explicit_number_of_threads_stays(self):
        self.build()
        self.form(BOTH, BOTH, threads=(2, 2))
        self.expect((0.5, 0.5), (0.5, 0.5))
        self.finish()
        self.form(BOTH, BOTH, threads=(0, 1))
        self.assertGreater(max(self.shares("s")[0]), 0.8)
        self.finish()

    def test_ranks_with_different_numbers_use_what_they_share(self):
        self.build(subnets=(0, 1, 2))
        self.hosts[1].shell("ip link set eth1 down")
        self.form("eth0,eth1,eth2", "eth0,eth1,eth2")
        self.expect((0.5, 0, 0.5), (0.5, 0, 0.5))
        self.finish()
        self.form("eth0,eth2", "eth0")
        self.expect((1, 0, 0), (1, 0, 0))
        self.finish()

    def test_one_subnet_with_two_ranks_on_each_host(self):
        self.build(subnets=(0, 0))
        self.form(BOTH, "eth1,eth0", BOTH, BOTH)
        self.expect((0.5, 0.5), (0.5, 0.5))
        self.finish()

    def test_two_ranks_on_each_host(self):
        self.build()
        self.form(*[BOTH] * 4)
        self.expect((0.5, 0.5), (0.5, 0.5))
        self.finish()

    def test_a_second_network_that_leaves_a_host_out(self):
        self.build(count=4)
        subprocess.run(["ip", "link", "set", f"eth1-{self.hosts[3].pid}", "nomaster"], check=True)
        for threads in (0, 2):
            self.form(*[BOTH] * 4, threads=[threads] * 4)
            self.call("s")
            shares = self.shares("s")
            self.assertGreater(shares[3][0], 0.95)
            self.assertGreater(shares[0][1], 0.1)
            self.finish()

    def test_unequal_links_share_by_their_speeds_also_in_bursts(self):
        self.build(mbit=(25, 100))
        self.form(BOTH, BOTH)
        self.expect((0.2, 0.8), (0.2, 0.8), letter="b")
        self.finish()


def isolate():
    """Restarts the script in a user and network namespace of its own, or skips it."""
    environment = os.environ | {"PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin", "GRADWIRE_PACK": "off"}
    probe = "ip link add type veth; ip link add type bridge; tc qdisc add dev lo root tbf rate 1mbit burst 2k limit 2k"
    if subprocess.run(["unshare", "-rn", "sh", "-ec", probe], env=environment, check=False).returncode != 0:
        print("cannot create network namespaces with veth, bridges and tbf: skipped")
        sys.exit(77)
    os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], environment | {"GRADWIRE_UNSHARED": "1"})


if __name__ == "__main__":
    if "GRADWIRE_UNSHARED" not in os.environ:
        isolate()
    RANK = sys.argv.pop(1)
    unittest.main()
