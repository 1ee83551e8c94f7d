# SPDX-License-Identifier: MIT
"""The kernel's engine: veth pairs, bridges and netem, in namespaces that a holder keeps.

A node's link0 leads to a bridge of its own in the hub.  From there, one veth pair for each stage of
its link (qdiscs.py) leads to the other node, or to the switch when there are more than two.  GSO
batches are split where they leave link0, because netem would lose a whole batch at once.
"""
import json
import os
import re
import shutil
import subprocess
import sys

import qdiscs
from links import Failure, Link

QUIET = "/proc/sys/net/ipv6/conf/all/disable_ipv6"  # whose chatter the counters would show
TOOLS = ("ip", "tc", "ethtool")
NO_OFFLOADS = "tso off gso off gro off tx-udp-segmentation off"
# Classic BPF on an Ethernet frame, as "opcode jump-if-true jump-if-false operand".
DROP_FRAGMENTS = (
    "40 0 0 12",  # load the EtherType
    "21 0 3 2048",  # pass all but IPv4
    "40 0 0 20",  # load the flags and the fragment offset
    "69 0 1 16383",  # pass if there are no more fragments and the offset is 0
    "6 0 0 2",  # TC_ACT_SHOT
    "6 0 0 0",  # TC_ACT_OK
)


def environment():
    """tc and ethtool are in sbin, which Debian leaves out of an ordinary user's PATH."""
    path = os.get_exec_path()
    path += [folder.removesuffix("bin") + "sbin" for folder in path if folder.endswith("/bin")]
    return {**os.environ, "PATH": os.pathsep.join(path)}


def has_tool(name):
    return bool(shutil.which(name, path=environment()["PATH"]))


def has_netem():
    """Whether this kernel gives us netem and tbf, tried in a namespace of its own."""
    if not has_tool("tc"):
        return False
    own = ["unshare", "-n"] if os.geteuid() == 0 else ["unshare", "-rn"]
    batch = ("qdisc add dev lo root handle 1: netem loss 1%\n"
             "qdisc replace dev lo root handle 2: tbf rate 1mbit burst 100k limit 100k\n")
    tried = subprocess.run([*own, "tc", "-batch", "-"], input=batch, text=True, env=environment(),
                           capture_output=True, check=False)
    return tried.returncode == 0


def need_tools():
    for name in TOOLS:
        if not has_tool(name):
            package = "ethtool" if name == "ethtool" else "iproute2"
            raise Failure(f"{name} is missing: apt-get install {package}", 3)


def hardware(i):
    """The Ethernet address of node i."""
    return f"02:00:0a:4d:00:{i + 1:02x}"


class Builder:
    """Collects the commands for each namespace, and runs them.  enter(namespace) leads there."""

    def __init__(self, enter, nodes, hub, links, all_stages):
        self.enter, self.nodes, self.hub, self.links = enter, nodes, hub, links
        self.all_stages = all_stages
        self.scripts = {namespace: [f"[ ! -e {QUIET} ] || echo 1 >{QUIET}"]
                        for namespace in (hub, *nodes)}

    def add(self, namespace, command):
        self.scripts[namespace].append(command)

    def run(self, namespace):
        script = "\n".join(self.scripts[namespace])
        done = subprocess.run([*self.enter(namespace), "sh", "-exc", script], capture_output=True,
                              text=True, env=environment(), check=False)
        if done.returncode != 0:
            command, _, said = done.stderr.rpartition("\n+ ")[2].partition("\n")
            raise Failure(f"{command}: {(said.splitlines() or ['no reason given'])[0]}", 3)

    def up_device(self, device, bridge, mtu):
        self.add(self.hub, f"ip link set {device} mtu {mtu} master {bridge} up")

    def bridge(self, name):
        self.add(self.hub, f"ip link add {name} up type bridge mcast_snooping 0")

    def node(self, i, path, link):
        self.bridge(f"bridge{i}")
        self.add(self.hub, f"ip link add port{i} type veth peer name link0 netns {path}")
        self.up_device(f"port{i}", f"bridge{i}", link.mtu)
        self.add(path, f"ethtool -K link0 {NO_OFFLOADS}")
        self.add(path, f"ip link set link0 address {hardware(i)} mtu {link.mtu} up")
        self.add(path, f"ip address add 10.77.0.{i + 1}/24 dev link0")
        self.neighbours(i, path)

    def neighbours(self, i, path):
        """Nobody asks for a hardware address: netem would lose and delay the question, and what waits
        for the answer would be lost with it."""
        self.add(path, "\n".join([
            "ip -batch - <<END", *(f"neighbour add 10.77.0.{j + 1} lladdr {hardware(j)} dev link0"
                                  for j in range(len(self.nodes)) if j != i), "END"]))

    def impair(self, device, qdisc):
        self.add(self.hub, f"tc qdisc add dev {device} root {qdisc}")

    def uplink(self, i, link, switch_queues):
        bridge = f"bridge{i}"
        for stage, qdisc in qdiscs.uplink(link, switch_queues, self.all_stages).items():
            device = f"{stage}{i}"
            self.add(self.hub, f"ip link add {device} mtu {link.mtu} master {bridge} up "
                               f"type veth peer name {device}-peer")
            self.impair(device, qdisc)
            bridge = f"{device}-bridge"
            self.bridge(bridge)
            self.up_device(f"{device}-peer", bridge, link.mtu)
        self.up_device(f"up{i}", bridge, link.mtu)

    def build(self):
        for i, path in enumerate(self.nodes):
            self.node(i, path, self.links[i])
        switched = len(self.nodes) > 2
        if switched:
            self.bridge("switch")
        else:
            self.add(self.hub, "ip link add up0 type veth peer name up1")
        for i, link in enumerate(self.links):
            if switched:
                self.add(self.hub, f"ip link add up{i} type veth peer name trunk{i}")
                self.up_device(f"trunk{i}", "switch", 65535)
            self.uplink(i, link, switched and any(other.rate for other in self.links))
            if switched and (link.rate or self.all_stages):
                for stage, qdisc in qdiscs.downlink(link).items():
                    self.impair(f"{stage}{i}", qdisc)
        for namespace in self.scripts:
            self.run(namespace)
        for i, link in enumerate(self.links):
            if link.has_mtu:
                drop_fragments(self.enter(self.hub), i)


def drop_fragments(enter_hub: list[str], i: int) -> None:
    """A node's kernel splits a datagram that exceeds the device's MTU, which would let it pass."""
    program = ",".join([str(len(DROP_FRAGMENTS)), *DROP_FRAGMENTS])
    batch = (f"qdisc add dev port{i} ingress\n"
             f'filter add dev port{i} ingress bpf direct-action bytecode "{program}"\n')
    done = subprocess.run([*enter_hub, "tc", "-batch", "-"], input=batch, text=True,
                          capture_output=True, env=environment(), check=False)
    if done.returncode != 0:
        print(f"net: warning: node {i} will fragment datagrams above its MTU, because dropping them needs "
              "sch_ingress and cls_bpf in the kernel; use --engine ours", file=sys.stderr)


def change(enter_hub: list[str], i: int, old: Link, new: Link, switched: bool) -> None:
    """Changes the qdiscs of a node that was built with all stages.  They keep their packets and counters."""
    stages = qdiscs.uplink(new, switched, all_stages=True)
    if switched:
        stages.update(qdiscs.downlink(new))
    commands = [f"qdisc change dev {stage}{i} root {qdisc}\n" for stage, qdisc in stages.items()]
    is_faster = not new.rate or 0 < old.rate < new.rate
    if is_faster:
        commands.reverse()  # or a queue would empty into a wire that still has the old rate
    done = subprocess.run([*enter_hub, "tc", "-batch", "-"], input="".join(commands), text=True,
                          capture_output=True, env=environment(), check=False)
    if done.returncode != 0:
        reason = (done.stderr.splitlines() or ["no reason given"])[0]
        raise Failure(f"node {i}: tc qdisc change: {reason}", 3)


def counters(enter, hub, count):
    """What netem and the devices have counted, in the words of our emulator."""
    def ask(*words):
        done = subprocess.run([*enter(hub), *words], capture_output=True, text=True,
                              env=environment(), check=False)
        if done.returncode != 0:
            raise Failure(f"{' '.join(words)}: {done.stderr.strip()}")
        return json.loads(done.stdout or "[]")

    found = ask("tc", "-s", "-j", "qdisc", "show")
    drops = {q["dev"]: q["drops"] for q in found if q.get("root")}
    fragments = {q["dev"]: q["drops"] for q in found if q["kind"] == "ingress"}
    devices = {d["ifname"]: d["stats64"] for d in ask("ip", "-s", "-j", "link", "show")}
    table = []
    for i in range(count):
        put, sent = devices[f"port{i}"]["rx"], devices[f"up{i}"]["tx"]
        overflow = sum(drops.get(f"{stage}{i}", 0) for stage in ("queue", "wire", "faults"))
        table.append({"put": put["packets"], "delivered": sent["packets"],
                      "lost": drops.get(f"loss{i}", 0), "queue_dropped": overflow,
                      "bytes": put["bytes"] - qdiscs.ETHERNET * put["packets"],
                      "switch_dropped": drops.get(f"trunk{i}", 0)})
        if f"port{i}" in fragments:
            table[-1]["too_big"] = fragments[f"port{i}"]
    return table


def parse_counters(text, kind="from"):
    """The emulator's report, one dictionary for each node, or for each zone if `kind` is "zone"."""
    return [{key: int(value) for key, value in re.findall(r"(\w+)=(\d+)", line)}
            for line in text.splitlines() if line.startswith(kind)]


__all__ = ["Builder", "Link", "change", "counters", "has_netem", "parse_counters"]
