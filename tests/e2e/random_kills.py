#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Kill processes of a training run at random times, and compare every step with a one-process run.

Each kill is a SIGKILL to one node, to several, or to the coordinator.  Nodes are replaced, and the
coordinator is resumed without a checkpoint.  GRADWIRE_BIN names the directory of the programs.
"""
import argparse
import collections
import itertools
import random
import time

from gradwire import ALL_NODES, ENDLESS, Place, check, listen, more_steps, shares, stop_and_compare, wait_until

NODES = 4
SETTINGS = ("train.reduce=auto", "train.reduce=star", "train.reduce=mesh", "train.reduce=tree",
            "train.strategy=local")
VICTIMS = {0: 1, 1: 15, 2: 2, 3: 1, NODES: 1}  # weights by number of nodes; 0 is the coordinator


def train(setting: str, kills: int, rng: random.Random) -> str:
    """Returns a line for the report, or raises AssertionError."""
    key, value = setting.removeprefix("train.").split("=")
    with Place(epochs=ENDLESS, optimizer={"name": "adam", "lr": 1e-4}, **{key: value}) as place:
        run, port = listen(place, "a", NODES, *ALL_NODES, "--set", "cluster.dead_ms=1000")
        names = (f"k{number}" for number in itertools.count())
        nodes = {name: place.node(port, "--name", name) for name in itertools.islice(names, NODES)}
        counts = rng.choices(list(VICTIMS), list(VICTIMS.values()), k=kills)

        def all_are_working() -> bool:
            check(run.poll() is None, run.log.read_text())
            for node in nodes.values():
                check(node.poll() is None, node.log.read_text())
            return set(shares(place, "a")) == set(nodes)

        for count in counts:
            wait_until(all_are_working, "a plan with all nodes")
            if rng.random() < 0.75:  # otherwise the group may still be forming
                more_steps(place, "a", 4)
            time.sleep(rng.uniform(0, 0.1))
            if count == 0:
                run.kill()
                run.wait()
                run = place.coordinator("resume", "a", "--listen", f"127.0.0.1:{port}")
                more_steps(place, "a", 1)
            for victim in rng.sample(list(nodes), count):
                nodes.pop(victim).kill()
            for name in itertools.islice(names, count):
                nodes[name] = place.node(port, "--name", name)
        wait_until(all_are_working, "a plan with all nodes")
        stop_and_compare(place, run, "a")
        tally = collections.Counter(counts)
        return (f"{setting}: {kills} kills ({sum(counts)} nodes, {tally[0]} coordinators, "
                f"{tally[NODES]} times all nodes); all {len(place.steps('a'))} steps identical")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=20, help="per setting (default: 20)")
    parser.add_argument("--setting", choices=SETTINGS, action="append", help="default: all five")
    parser.add_argument("--seed", type=int, default=1, help="random seed (default: 1)")
    args = parser.parse_args()
    for setting in args.setting or SETTINGS:
        print(train(setting, args.kills, random.Random(f"{args.seed} {setting}")), flush=True)


if __name__ == "__main__":
    main()
