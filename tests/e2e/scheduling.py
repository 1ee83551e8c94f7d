#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Which nodes work and how much: standby, --cpu-limit and stragglers."""
import os
import signal
import time

from checkpoints import check_whole
from gradwire import (
    ALL_NODES,
    CLASSES,
    ENDLESS,
    Place,
    check,
    finish,
    free_port,
    listen,
    main,
    more_steps,
    node_rows,
    one_line,
    shares,
    steps_done,
    stop_and_compare,
    wait_for,
    wait_for_state,
    wait_until,
)

DISTANT = ("--impair-peers", "delay=50ms")  # hundreds of times the compute time of a step


def standby():
    """The user learns why a node is idle, and the node takes over when the other one leaves."""
    with Place(epochs=ENDLESS) as place:
        run, port = listen(place, "a", 2)
        nodes = {name: place.node(port, "--name", name, *DISTANT) for name in ("left", "right")}
        wait_for(run, r'standby node=\w+ reason="[^"]* ms[^"]*; [^"]*raise train\.batch')
        more_steps(place, "a")
        active = next(iter(shares(place, "a")))
        nodes.pop(active).terminate()
        wait_until(lambda: shares(place, "a") == dict.fromkeys(nodes, 8), "the takeover")
        stop_and_compare(place, run, "a")


def use_all_nodes():
    with Place(train=320, epochs=1) as place:
        place.train("one", "--standalone", 0)
        run, port = listen(place, "a", 2, *ALL_NODES)
        for process in (run, place.node(port, *DISTANT), place.node(port, *DISTANT)):
            finish(process)
        check(" standby " not in place.events("a"), place.events("a"))
        leaves = [int(row["leaves"]) for row in node_rows(place, "a").values()]
        check(min(leaves) >= 5, f"leaves in 5 steps: {leaves}")
        check_whole(place, "a", "one")


def bad_cpu_limits():
    with Place(train=1, test=1) as place:
        for value in ("0", "101", "-5", "12.5", "50%", "half", "", "4294967346"):
            _, error = finish(place.node(free_port(), "--cpu-limit", value), expect=2)
            one_line(error, f"--cpu-limit {value}: expected an integer from 1 to 100")
        one_line(finish(place.node(free_port(), "--cpu-limit"), expect=2)[1], "--cpu-limit")
        for value in ("-1", "two", "1025"):
            node = place.node(free_port(), "--wait", 1, env={**os.environ, "GRADWIRE_LOCAL_NODES": value})
            one_line(finish(node, expect=2)[1], f"GRADWIRE_LOCAL_NODES {value}: expected an integer from 0 to 1024")


def shares_follow_speed():
    """At 2 % the limit outweighs any other load on the machine."""
    with Place(train=2048, epochs=2, batch=512, leaf=32) as place:
        place.config["model"]["layers"] = [{"dense": 128}, "tanh", {"dense": CLASSES}]
        place.write()
        place.train("one", "--standalone", 0)
        run, port = listen(place, "a", 2, *ALL_NODES)
        for process in (run, place.node(port, "--name", "slow", "--cpu-limit", 2),
                        place.node(port, "--name", "fast", "--cpu-limit", 100)):
            finish(process)
        final = shares(place, "a")
        check(final["fast"] >= 3 * final["slow"] > 0, place.events("a"))
        check_whole(place, "a", "one")


def slow_to_prepare():
    """A node that has connected may take longer than cluster.wait_s to build its model."""
    with Place(train=8, test=1, epochs=1) as place:
        run, port = listen(place, "a", 1, "--set", "cluster.wait_s=2", "--set", "cluster.dead_ms=600000")
        end = time.monotonic() + 2.1  # a node gives its coordinator up after 2.5 s of silence
        node = place.node(port, "--cpu-limit", 1)
        wait_for(run, "1 node is loading")
        node.send_signal(signal.SIGSTOP)
        time.sleep(max(end - time.monotonic(), 0))  # the delay under test
        node.send_signal(signal.SIGCONT)
        finish(run)
        finish(node)


def straggler():
    """Training continues without a frozen node long before it would be declared dead."""
    with Place(epochs=ENDLESS) as place:
        del place.config["data"]["test"]  # an evaluation sets a node aside without a message
        place.write()
        run, port = listen(place, "a", 3, *ALL_NODES, "--set", "cluster.dead_ms=600000")
        nodes = {name: place.node(port, "--name", name) for name in ("one", "two", "three")}
        steps_done(place, "a", 5)
        name = next(iter(shares(place, "a")))  # rank 0, which also reports the steps
        nodes[name].send_signal(signal.SIGSTOP)
        wait_for(run, f"straggler node={name} ")
        wait_until(lambda: name not in shares(place, "a"), "a plan without it")
        more_steps(place, "a")
        nodes[name].send_signal(signal.SIGCONT)
        wait_until(lambda: name in shares(place, "a"), "its return")
        stop_and_compare(place, run, "a")
        check(" lost node=" not in place.events("a"), place.events("a"))


def straggler_between_steps():
    """A node freezes while the run is paused.  It is then asked for its state, or to join a group."""
    with Place(epochs=ENDLESS) as place:
        del place.config["data"]["test"]  # an evaluation waits for the only holder of its weights
        place.write()
        for out in ("state", "group"):
            run, port = listen(place, out, 3, *ALL_NODES, "--set", "cluster.dead_ms=600000",
                               "--set", "cluster.min_nodes=3")
            first = place.node(port, "--name", "first")
            wait_for(run, "1/3 nodes joined")
            others = [place.node(port) for _ in range(2)]
            steps_done(place, out, 25)
            others[0].terminate()
            wait_for(run, "waiting nodes=2")
            for process in (run, first):
                wait_for_state(process.pid, "S")
            first.send_signal(signal.SIGSTOP)
            if out == "group":
                place.node(port)
                wait_until(lambda: "first" not in shares(place, "group"), "a plan without it")
                stop_and_compare(place, run, out)
            else:
                run.terminate()
                finish(run, expect=4)
                check(place.hash(out) == place.steps(out)[-1]["weights_xxh3"], "not the last weights")


if __name__ == "__main__":
    main({case.__name__: case for case in (standby, use_all_nodes, bad_cpu_limits,
                                           shares_follow_speed, slow_to_prepare, straggler,
                                           straggler_between_steps)})
