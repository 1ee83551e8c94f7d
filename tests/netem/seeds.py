# SPDX-License-Identifier: MIT
"""A network without seed= loses different packets each time, and reports the seed that repeats them.

    seeds.py BUILD [CASE...]

Needs root and TUN; exits with 77 without.
"""

import json
import re
import subprocess
import sys
from unittest import mock

from networks import LINKEMU, Yard, skip_without_tun

# isort: split
import kernel
import network as nets
from gradwire import check, main
from links import Link

# Node 0 prints which of 100 datagrams arrived. Links keep the order, so any negative number ends the series.
RECEIVER = """
import socket
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("", 7000))
open("ready", "w").close()
while (number := int(udp.recv(9))) >= 0:
    print(number)
"""
SENDER = """
import os, socket, time
while not os.path.exists("ready"):
    time.sleep(0.01)
os.remove("ready")
udp = socket.socket(type=socket.SOCK_DGRAM)
for number in [*range(100), *[-1] * 60]:
    udp.sendto(b"%d" % number, ("10.77.0.1", 7000))
"""


def arrivals(yard, *options):
    commands = ("--", sys.executable, "-SI", "-c", RECEIVER, "--", sys.executable, "-SI", "-c", SENDER)
    return yard.net("run", "--engine", "ours", "--counters", "counters", *options, *commands, cwd=yard.path)


def runs_differ_and_repeat():
    for option, link in (("--link", "loss=50%"), ("--link", "down.loss=50%"), ("--zone", "1:loss=50%")):
        with Yard() as yard:
            other, _ = arrivals(yard, option, link)
            first, said = arrivals(yard, option, link)
            check(first != other, f"{link}: two runs lost the same packets")
            seed = int(re.search(r"add seed=(\d+)", said)[1])
            counters = json.loads((yard.path / "counters").read_text())
            check((counters["zones"] if option == "--zone" else counters)[0]["seed"] == seed, str(counters))
            again, said = arrivals(yard, option, f"{link},seed={seed}")
            check(again == first and "add seed=" not in said, f"{link}: seed={seed} does not repeat the run")


def changed_links_keep_the_seed():
    with Yard() as yard:
        said, _ = yard.net("up", "a", "--engine", "ours", "--link", "loss=1%", "--link", "", "--zone", "1:")
        seed = re.search(r"loss=1%,(seed=\d+)", said)[1]
        yard.net("set", "a", 0, "loss=2%,seed=7")
        yard.net("set", "a", 1, "jitter=1ms")
        yard.net("set", "a", "zone0", "lte")
        state = yard.show("a")
        links = [*state["links"], state["zones"][0]["link"]]
        check(links == ["loss=2%,seed=7", f"jitter=1ms,{seed}", f"lte,{seed}"], str(links))


def downlinks_inherit_the_seed():
    def predicted(seeds):
        packets = "".join(f"{i * 1000} 100\n" for i in range(100))
        command = [LINKEMU, "--predict", "--link", f"down.loss=50%,{seeds}"]
        return subprocess.check_output(command, input=packets, text=True)

    check(predicted("seed=1") != predicted("seed=2"), "seed= does not reach the downlink")
    check(predicted("down.seed=2,seed=1") == predicted("seed=2"), "down.seed= does not override it")


def random_links_select_our_engine():
    random_texts = ("loss=1%", "loss=1%,seed=0", "delay=2ms,jitter=1ms", "reorder=1%", "duplicate=1%", "corrupt=1%")
    with mock.patch.object(kernel, "has_netem", lambda: True), mock.patch.object(kernel, "has_tool", lambda _: True):
        for text in random_texts:
            check(nets.choose("auto", [Link(""), Link(text)]) == "ours", f"{text} would have no seed")
            check(nets.choose("kernel", [Link(text)]) == "kernel", f"{text} overrides --engine kernel")
        check(nets.choose("auto", [Link(""), Link("delay=2ms,rate=1mbit")]) == "kernel", "no link is random")


if __name__ == "__main__":
    skip_without_tun()
    cases = (
        runs_differ_and_repeat,
        changed_links_keep_the_seed,
        downlinks_inherit_the_seed,
        random_links_select_our_engine,
    )
    main({case.__name__: case for case in cases})
