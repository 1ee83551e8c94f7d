# SPDX-License-Identifier: MIT
"""Elastic groups of real processes that share hosts and zones.

    layouts.py BUILD [CASE...]

The case two_hosts needs root and TUN; it exits with 77 without.
"""

import contextlib
import functools
import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "netem"))
sys.path.append(str(Path(__file__).resolve().parents[1] / "python"))
from networks import BUILD, LIMIT_S, Yard, skip_without_tun

# isort: split
from gradwire import COORDINATOR, check, main, shared_queues, wait_until
from ports import free_port

MEMBER = BUILD / "bin-tests/large_member"


def run(*words, **variables):
    return subprocess.run(
        list(map(str, words)), env=os.environ | variables, capture_output=True, text=True, timeout=LIMIT_S, check=False
    )


def shown_zones(command, out):
    """Returns each zone's name and its hosts, from the lines that the command prints."""
    lines = re.findall(r"^ *zone \d+(?: \((\w+)\))?: (.*)$", run(COORDINATOR, command, out).stdout, re.MULTILINE)
    return sorted((name, sorted(sorted(host.split("+")) for host in hosts.split(", "))) for name, hosts in lines)


def start_in(cleanup, *words, **variables):
    process = subprocess.Popen(words, env=os.environ | variables, stdout=subprocess.PIPE, text=True)
    cleanup.enter_context(process)
    cleanup.callback(process.kill)
    return process


def named_zones():
    """Names divide even one machine."""
    with contextlib.ExitStack() as cleanup:
        out, address = cleanup.enter_context(tempfile.TemporaryDirectory()), f"127.0.0.1:{free_port()}"

        start = functools.partial(start_in, cleanup)
        group = start(COORDINATOR, "group", "--listen", address, "--nodes", "4", "--use-all-nodes", "--out", out)
        refused = run(MEMBER, address, "x", 4096, 10, GRADWIRE_ZONE="first floor")
        check(refused.returncode == 1, "an invalid zone was accepted")
        check(re.fullmatch(r'GRADWIRE_ZONE is "first floor" \(allowed: .*\)\n', refused.stderr), refused.stderr)

        zones = {"e1": "east", "w1": "west", "e2": "east", "w2": "west"}
        members = [start(MEMBER, address, name, "4096", "10", GRADWIRE_ZONE=zone) for name, zone in zones.items()]
        weights = {member.communicate(timeout=LIMIT_S)[0] for member in members}
        check(group.wait(LIMIT_S) == 0, "the run has failed")
        check(weights == {run(MEMBER, "", "alone", 4096, 10).stdout}, f"the weights differ: {weights}")
        for command in ("status", "explain"):
            shown = shown_zones(command, out)
            check(shown == [("east", [["e1", "e2"]]), ("west", [["w1", "w2"]])], f"{command} shows {shown}")
        check(json.loads(run(COORDINATOR, "explain", out, "--json").stdout)["differing"] == 0, "a replay differs")


def shared_memory():
    """The members that may share memory do so, and release that of a neighbour that is killed."""
    with contextlib.ExitStack() as cleanup:
        out, address = cleanup.enter_context(tempfile.TemporaryDirectory()), f"127.0.0.1:{free_port()}"
        start_in(cleanup, COORDINATOR, "group", "--listen", address, "--nodes", "4", "--use-all-nodes", "--out", out)
        members = [
            start_in(cleanup, MEMBER, address, name, "4096", "1000000", GRADWIRE_SHARED_MEMORY=setting)
            for name, setting in (("a", "off"), ("b", ""), ("c", ""), ("d", ""))
        ]
        wait_until(lambda: list(map(shared_queues, members)) == [0, 2, 2, 2], "the shared memory")
        members.pop().kill()
        wait_until(lambda: list(map(shared_queues, members)) == [0, 1, 1], "the release of its memory")


def two_hosts():
    """Flat routes would send four vectors from each."""
    floats, steps, address = 400_000, 12, "10.77.0.1:7171"
    skip_without_tun()
    with tempfile.TemporaryDirectory() as directory, Yard() as yard:
        out, counters = Path(directory, "run"), Path(directory, "counters")
        words = ["--", COORDINATOR, "group", "--listen", address, "--nodes", 8, "--use-all-nodes", "--out", out]
        for host in "ab":
            words += [
                "--",
                "sh",
                "-c",
                f'for i in 1 2 3 4; do "$0" {address} {host}$i {floats} {steps} & done; wait',
                MEMBER,
            ]
        _, log = yard.net("run", "--nodes", 3, "--counters", counters, *words)
        alone = run(MEMBER, "", "alone", floats, steps).stdout
        check(log.count(alone) == 8, f"the weights differ from {alone}{log}")
        for command in ("status", "explain"):
            shown = shown_zones(command, out)
            check(shown == [("", [["a1", "a2", "a3", "a4"], ["b1", "b2", "b3", "b4"]])], f"{command} shows {shown}")

        # This counts IP packets of the whole run, with handshakes and retransmissions.
        links = json.loads(counters.read_text())
        vectors = max(link["bytes"] for link in links[1:]) / (4 * floats * steps)
        print(f"{vectors:.2f} vectors left a host in a step")
        check(1 <= vectors < 1.3, f"{vectors:.2f} vectors left a host in a step")


if __name__ == "__main__":
    os.environ.pop("GRADWIRE_ZONE", None)
    os.environ["GRADWIRE_PACK"] = "off"
    main({"named_zones": named_zones, "shared_memory": shared_memory, "two_hosts": two_hosts})
