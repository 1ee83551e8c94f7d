# SPDX-License-Identifier: MIT
"""Where a measurement runs: loopback, a loopback of Ethernet's MTU, or an emulated link."""
import os
import pathlib
import subprocess
import sys
import time

sys.dont_write_bytecode = True
ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tools" / "netem"))
import lateness  # noqa: E402
import network as nets  # noqa: E402
from links import Failure  # noqa: E402


class Place:
    """Programs on side 0 ask or send, those on side 1 answer or receive."""

    narrow = False  # the MTU is 1500

    def __init__(self, _seed):
        self.ip = "127.0.0.1"
        self.network = None

    def enter(self, _side):
        return []

    def command(self, side, words):
        # setpriv comes last: what it sets would not outlive entering a namespace.
        return [*self.enter(side), "setpriv", "--pdeathsig", "KILL", "--", *words]

    def configure(self, side, script):
        done = subprocess.run([*self.enter(side), "sh", "-c", script], capture_output=True, text=True,
                              check=False)
        if done.returncode != 0:
            self.close()
            raise Failure(f"{script}: {done.stderr.strip()}")

    def counters(self):
        """What side 0's link has counted."""
        return self.network.counters()[0]

    def restart(self) -> int:
        """Takes a link that varies back to its beginning, and returns that time in monotonic nanoseconds."""
        return time.monotonic_ns()

    def kernel_seconds(self) -> list[float]:
        """Returns the CPU time that each side's network stack has used in the emulator's process."""
        return [0, 0]

    def warning(self) -> str:
        """Returns what has distorted the measurement, if anything."""
        return ""

    def close(self):
        if self.network:
            with nets.locked():
                self.network.down()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class Loopback(Place):
    pass


class OwnLoopback(Place):
    """In a namespace of its own, after `setup`."""

    setup = ""

    def __init__(self, seed):
        super().__init__(seed)
        self.network = nets.up(f"bench-{os.getpid()}", 2, [""], "ours", stay=False)
        self.configure(0, self.setup)

    def enter(self, _side):
        return self.network.node(0)


class NarrowLoopback(OwnLoopback):
    """Like a network card with segmentation offloads for both TCP and UDP."""

    narrow = True
    setup = "ip link set lo up mtu 1500 && ethtool -K lo tso on gso on gro on tx-udp-segmentation on"


class PlainLoopback(NarrowLoopback):
    """Like a network card without them."""

    setup = "ip link set lo up mtu 1500 && ethtool -K lo tso off gso off gro off tx-udp-segmentation off"


class Port(OwnLoopback):
    """The port of a switch, behind which the receiver is: all that is sent goes through it."""

    setup = ("ip link set lo up && "
             "tc qdisc add dev lo root tbf rate 10gbit burst 256k limit 4m")


class Link(Place):
    """Two namespaces; `text` is what rdt/link.h reads.  Its own links have its class."""

    narrow = True
    text = ""
    back = ""  # the return path, if it differs
    batching = False  # the emulator can batch only UDP, which is unfair to TCP
    history = False  # the emulator samples its queues
    route = ""  # options of ip-route(8)
    setup = ""  # a script for both sides

    def __init__(self, seed):
        super().__init__(seed)
        self.texts = [f"{text},seed={seed}" for text in (self.text, self.back or self.text)]
        self.network = nets.up(f"bench-{os.getpid()}", 2, self.texts, "ours", stay=False, batching=self.batching,
                               history=self.history)
        self.ip = self.network.address(1)
        for side in (0, 1):
            if self.setup:
                self.configure(side, self.setup)
            if self.route:
                self.configure(side, f"ip route change 10.77.0.0/24 dev link0 {self.route}")

    def enter(self, side):
        return self.network.node(side)

    def restart(self) -> int:
        # Network.set_links would check the texts again, and so move the two directions further apart.
        for side in (1, 0):
            self.network.command(f"set {side} {self.texts[side]}")
        return self.counters()["start_ns"]

    def warning(self) -> str:
        return lateness.describe(self.network.counters())

    def kernel_seconds(self) -> list[float]:
        return [row["kernel_ns"] / 1e9 for row in self.network.counters()]


def link(text, **more):
    return type("Link", (Link,), {"text": text, **more})


def profile(name: str) -> type[Link]:
    """A generated link, which the seed selects."""
    return link(f"profile={name}")
