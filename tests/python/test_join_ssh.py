# SPDX-License-Identifier: MIT
"""The recipes of docs/guide/join.md: OpenSSH in namespaces that drop UDP, and a single forwarded port."""
import os
import re
import shutil
import signal
import subprocess
import sys
import unittest
from pathlib import Path

import numpy as np
from join_case import JoinCase, wait_until
from test_join_network import NAT, SCRIPT, TICKET, Machine, manual
from test_pool import SCRIPT as PLAIN_SCRIPT

NO_UDP = """nft 'table inet no_udp {
    chain pass { type filter hook forward priority 0; meta l4proto udp drop; }
}'"""
FORWARD = """nft 'table ip forwarded {
    chain in { type nat hook prerouting priority -100; %s dport 17171 dnat to 172.17.0.2:7171; }
}'"""
PUBLIC = "10.77.0.2"


class RecipeCase(JoinCase):
    def setUp(self):
        super().setUp()
        self.router, self.machines = Machine(self), {}

    def add_behind_nat(self, name, outer, inner):
        gateway = Machine(self, self.router, outer)
        gateway.shell(NAT)
        self.machines[name] = Machine(self, gateway, inner)
        return gateway

    def start(self, machine, *words, **options):
        return super().start(machine, *words, prefix=self.machines[machine].enter, **options)


class SshTest(RecipeCase):
    def background(self, machine, *words):
        command = [*self.machines[machine].enter, *words]
        process = self.enterContext(subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True))
        self.addCleanup(os.killpg, process.pid, signal.SIGKILL)
        return process

    def listens(self, machine, port):
        return bool(subprocess.check_output([*self.machines[machine].enter, "ss", "-Hltn", f"sport = {port}"]))

    def wait_for_port(self, machine, port, process):
        wait_until(lambda: process.poll() is not None or self.listens(machine, port))
        self.assertIsNone(process.poll())

    def build(self, server):
        """The server has a public address, at which only SSH passes. The other machines are behind NAT."""
        self.router.shell(f"{NO_UDP}; nft add rule inet no_udp pass ip daddr {PUBLIC} tcp dport != 22 drop")
        self.server, self.machines[server] = server, Machine(self, self.router, "10.77.0")
        self.gateways = {name: self.add_behind_nat(name, f"10.77.{index}", f"192.168.{index}")
                         for index, name in enumerate(sorted({"host", "joiner"} - {server}), 1)}
        key = self.root / "ssh/key"
        self.write({"server": f"HostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\nPidFile none\n"
                              "AuthenticationMethods publickey\nLogLevel ERROR\n",
                    "client": f"HostName {PUBLIC}\nIdentityFile {key}\nIdentityAgent none\nBatchMode yes\n"
                              f"UserKnownHostsFile {key}.known\nLogLevel ERROR\n"}, "ssh")
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        key.with_suffix(".known").write_text(f"{PUBLIC} {key.with_suffix('.pub').read_text()}")
        daemon = self.background(server, shutil.which("sshd"), "-De", "-f", self.root / "ssh/server")
        self.wait_for_port(server, 22, daemon)

    def tunnel(self, direction):
        """Runs the guide's command for this server, and returns when its port is open."""
        (words,) = [words for words in manual.commands("join#through-ssh", "tunnel", {"me@": "root@"})
                    if direction in words and words[-1] == f"root@{self.server}"]
        client, entrance = ("joiner", "joiner") if direction == "-L" else ("host", self.server)
        port = words[-2].partition(":")[0]
        wait_until(lambda: not self.listens(entrance, port))
        (function,) = manual.lines("join#through-ssh", "tunnel()")
        script = f'{function}\ntunnel "$@"'
        process = self.background(client, "bash", "-c", script, "bash", "-F", self.root / "ssh/client", *words[1:])
        self.wait_for_port(entrance, port, process)
        return process

    def join(self, ticket, *options):
        words = manual.command("join#through-ssh", "gradwire join", {TICKET: ticket})
        return self.start("joiner", *words[1:], *options, answer="yes\n")

    def train(self):
        self.write({"train.py": SCRIPT, "data": os.urandom(2_000_000)})
        host = self.start("host", "run", "--nodes", 2, "--out", "out", "train.py")
        joiner = self.join(host.ticket())
        joiner.wait_for("(?s)over TCP.*received 1.9 MiB.*together")
        return host, joiner

    def finish(self, host, joiner):
        import torch

        self.write({"end": ""})
        host.expect(0)
        joiner.expect(0, "the host has stored 1 file")
        (returned,) = self.root.glob("host/out/from-*/model.pt")
        self.assertTrue(torch.equal(torch.load(returned)["weight"], torch.load(self.root / "host/model.pt")["weight"]))

    def test_a_local_tunnel_carries_a_run(self):
        self.build("host")
        self.tunnel("-L")
        self.finish(*self.train())

    def test_a_tunnel_carries_the_products_of_a_pool(self):
        self.build("host")
        self.tunnel("-L")
        (self.root / "host").mkdir()
        matrix = np.random.default_rng(0).integers(-9, 9, (400, 400))
        np.save(self.root / "host/a.npy", matrix.astype("f4"))
        words = ("matmul", "a.npy", "a.npy", "--pool", "lab", "--nodes", 2, "--wait", 300, "-o")
        first = self.start("host", *words, "first.npy")
        self.join(first.ticket(), "--stay")
        first.expect(0, "over TCP")
        self.start("host", *words, "second.npy").expect(0, "2/2 nodes joined")
        np.testing.assert_array_equal(np.load(self.root / "host/second.npy"), matrix @ matrix)

    def test_a_remote_tunnel_carries_a_run_through_a_silent_change_of_address(self):
        def last_step(command):
            return max(map(int, re.findall(r"together at step (\d+)\n", command.log())), default=0)

        self.build("joiner")
        self.tunnel("-R")
        host, joiner = self.train()
        self.router.shell("ip route add blackhole 10.77.1.2")
        self.gateways["host"].shell("ip addr flush dev up0; ip addr add 10.77.1.9/24 dev up0;"
                                    "ip route add default via 10.77.1.1")
        joiner.wait_for("lost the host")
        reached = max(last_step(host), last_step(joiner))
        joiner.wait_for("(?s)lost the host.*connected to")
        wait_until(lambda: last_step(joiner) > reached + 1, joiner.log)
        self.finish(host, joiner)

    def test_two_machines_behind_nat_meet_at_a_third(self):
        self.build("third")
        self.tunnel("-R")
        self.tunnel("-L")
        self.finish(*self.train())

    def test_each_missing_part_is_named_and_a_pool_then_works(self):
        self.build("third")
        self.write({"t.py": PLAIN_SCRIPT})
        host = self.start("host", "run", "--pool", "lab", "t.py", "first")
        ticket = host.ticket()
        self.start("joiner", "join", "--wait", 0, ticket).expect(3, "192.168.1.2:7171 over UDP", "ssh -N -L")
        self.join(ticket, "--wait", 0, "--address", f"{PUBLIC}:22", "--address", PUBLIC).expect(
            3, "start the tunnel", "a different service answers", f"{PUBLIC}:7171 over UDP: no answer; over TCP: no")
        self.tunnel("-L")
        self.join(ticket, "--wait", 0, "--doctor").expect(3, "FAIL  network", "On the machine that forwards")
        self.tunnel("-R")
        self.join(ticket, "--doctor").expect(0, "accepts the key over TCP")
        joiner = self.join(ticket, "--stay", "--yes")
        joiner.wait_for("has stored 1 file")
        self.write({"first.end": ""})
        host.expect(0)
        self.start("host", "run", "--pool", "lab", "t.py", "second")
        joiner.wait_for("(?s)second runs.*has stored 1 file")


class ForwardedPortTest(RecipeCase):
    def check(self, protocol):
        self.add_behind_nat("host", "10.77.0", "172.17.0").shell(FORWARD % protocol)
        self.add_behind_nat("joiner", "10.77.1", "192.168.1")
        self.write({"t.py": PLAIN_SCRIPT})
        provider = {"PUBLIC_IPADDR": PUBLIC, f"VAST_{protocol.upper()}_PORT_7171": "17171"}
        host = self.start("host", "run", "t.py", "first", environment=provider)
        inner = host.wait_for(r"It must reach \S+ or (\S+)")[1]
        self.start("joiner", "join", "--wait", 0, "--address", inner, host.ticket()).expect(
            3, "may be inside WSL2 or a container", "gradwire --version")
        self.start("joiner", "join", "--doctor", host.ticket()).expect(0, f"key over {protocol.upper()}")
        self.start("joiner", "join", "--yes", host.ticket()).expect(0, "has stored 1 file")

    def test_the_ticket_works_with_one_udp_port(self):
        self.check("udp")

    def test_the_ticket_works_with_one_tcp_port(self):
        self.check("tcp")


if __name__ == "__main__":
    if sys.argv[1:2] == ["inside"]:
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)  # private to this mount namespace
        Path("/run/sshd").mkdir(mode=0o755)
        unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
    # sshd changes its user, which it could not do in a user namespace.
    probe = subprocess.run(["unshare", "-nm", "sh", "-ec", f"ip link add type veth; {NAT}"], capture_output=True)
    if probe.returncode or not shutil.which("sshd"):
        print("skipped: needs root, iproute2, nftables and OpenSSH's server")
        sys.exit(77)
    os.execvp("unshare", ["unshare", "-nm", sys.executable, __file__, "inside", *sys.argv[1:]])
