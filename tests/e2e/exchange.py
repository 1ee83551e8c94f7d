#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""What travels between processes: gradients under each train.reduce, and large samples."""
import os
import random
import re

from checkpoints import check_whole
from gradwire import (ALL_NODES, CLASSES, Place, check, finish, listen, main, more_steps, node_rows, shared_queues,
                      wait_until, workers, write_idx)
from operation import token_file


def train_with(place, out, reduce, nodes, *words):
    place.train(out, "--standalone", nodes, "--set", f"train.reduce={reduce}", *words)
    used = set(re.findall(rf" plan .* nodes={nodes} reduce=(\w+)", place.events(out)))
    check(used and (reduce == "auto" or used == {reduce}), place.events(out))
    check(len(workers(place, out)) == nodes, str(node_rows(place, out)))


def reductions():
    os.environ["GRADWIRE_SHARED_MEMORY"] = "off"  # The other cases use it.
    with Place(batch=61, leaf=5) as place:
        place.train("one", "--standalone", 1)
        for reduce, nodes in (("auto", 2), ("star", 3), ("mesh", 3), ("tree", 4), ("tree", 5)):
            train_with(place, f"{reduce}{nodes}", reduce, nodes)
            check_whole(place, f"{reduce}{nodes}", "one")


def codec_reductions():
    """More workers than a mesh has nodes.  With a codec, even a ring gives the weights of one node."""
    with Place(batch=140, epochs=1, codec="int8", workers=70) as place:
        place.train("one", "--standalone", 1)
        for reduce, nodes in (("star", 3), ("tree", 5), ("ring", 4)):
            train_with(place, reduce, reduce, nodes, *ALL_NODES)
            check_whole(place, reduce, "one")


def ring():
    """Its bits depend on the node count but not on timing, and differ only by rounding."""
    with Place(batch=61, leaf=5) as place:
        place.train("one", "--standalone", 1)
        train_with(place, "a", "ring", 5)
        train_with(place, "b", "ring", 5, "--impair", "loss=2%,seed=1")
        check_whole(place, "a", "b")
        for step, expected in zip(place.steps("a"), place.steps("one"), strict=True):
            check(abs(step["loss"] / expected["loss"] - 1) < 1e-4, f"{step}, expected {expected}")


def peers_with_a_token():
    """A failed handshake would leave the weights intact, but the traffic would be relayed."""
    os.environ["GRADWIRE_SHARED_MEMORY"] = "off"
    with Place() as place:
        place.train("one", "--standalone", 0)
        token = ("--token-file", token_file(place, "token", "a secret of our cluster"))
        run, port = listen(place, "a", 3, *token, *ALL_NODES)
        for process in (run, *(place.node(port, *token) for _ in range(3))):
            finish(process)
        check(len(workers(place, "a")) == 3 and " relay " not in place.events("a"), place.events("a"))
        check_whole(place, "a", "one")


def shared_memory():
    """Nodes whose traffic is impaired, limited or captured share no memory.  A neighbour is then killed."""
    with Place(epochs=100000) as place:
        _, port = listen(place, "a", 6, *ALL_NODES, "--set", "train.reduce=mesh", "--set", "cluster.min_nodes=2")
        networked = (("--impair", "loss=1%"), ("--rate-limit", "1gbit"), ("--pcap", "node.pcap"))
        nodes = [place.node(port, *words) for words in ((), (), (), *networked)]
        more_steps(place, "a")
        counts = [shared_queues(node) for node in nodes]
        check(counts == [2, 2, 2, 0, 0, 0], f"the nodes have {counts} neighbours")
        nodes[0].kill()
        wait_until(lambda: shared_queues(nodes[1]) == shared_queues(nodes[2]) == 1, "the release of its memory")
        more_steps(place, "a")


def large_samples():
    """A 224x224x3 image is larger than a message."""
    with Place(train=1, test=1, batch=4, leaf=2, optimizer={"name": "sgd", "lr": 1e-5}) as place:
        rng = random.Random(1)
        for name, count in (("train", 9), ("test", 3)):
            write_idx(place.path / f"{name}-images.gz", (count, 3, 224, 224),
                      rng.randbytes(count * 3 * 224 * 224))
            write_idx(place.path / f"{name}-labels.gz", (count,),
                      bytes(i % CLASSES for i in range(count)))
        place.config["model"].update(input=[3 * 224 * 224], layers=[{"dense": CLASSES}])
        place.write()
        place.train("one", "--standalone", 0)
        run, port = listen(place, "a", 1)
        for path in place.path.glob("*.gz"):
            path.unlink()
        for process in (run, place.node(port, "--name", "empty")):
            finish(process)
        row = node_rows(place, "a")["empty"]
        check((row["train_data"], row["test_data"], row["samples_sent"]) == ("sent", "sent", "12"), str(row))
        check_whole(place, "a", "one")


if __name__ == "__main__":
    main({case.__name__: case for case in (reductions, codec_reductions, ring, peers_with_a_token, shared_memory,
                                           large_samples)})
