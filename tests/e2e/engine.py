#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Blocks, threads that share a leaf, and instruction sets, in the real programs."""
import os
import re

from gradwire import ALL_NODES, CLASSES, SIDE, Place, check, finish, listen, main, one_line, workers


def threads():
    """Fewer leaves than threads give the weights of one thread."""
    with Place(train=64, test=33, epochs=1, batch=48, leaf=16) as place:
        conv = {"conv": 20, "kernel": 3, "pad": 1}
        place.config["model"] |= {"input": [SIDE, SIDE], "layers": [
            conv | {"name": "a"}, conv, "relu", conv, "batch_norm", {"add": "a"}, "relu", {"dense": CLASSES}]}
        place.write()
        for count in (1, 5):
            place.train(f"t{count}", "--standalone", 0, "--threads", count)
        check(place.hash("t1") == place.hash("t5"), "the weights depend on the threads")


def bf16():
    """Nodes with the instruction, if this CPU has it, and without it give the weights of one process."""
    with Place(train=128, test=33, epochs=1, batch=64, leaf=16) as place:
        place.config["model"] |= {"input": [SIDE, SIDE], "layers": [
            {"conv": 20, "kernel": 3, "pad": 1}, "relu", {"conv": 17, "kernel": 3, "stride": 2}, "relu",
            {"dense": 400}, "relu", {"dense": CLASSES}]}
        place.write()
        place.train("float32", "--standalone", 0)
        place.config["model"]["math"] = "bf16"
        place.write()
        place.train("alone", "--standalone", 0, "--threads", 3)
        run, port = listen(place, "mixed", 3, *ALL_NODES)
        for node in [place.node(port, env=os.environ | {"GRADWIRE_ISA": isa}) for isa in ("", "avx2", "sse2")]:
            finish(node)
        finish(run)
        check(len(workers(place, "mixed")) == 3, place.events("mixed"))
        check(place.hash("mixed") == place.hash("alone"), "the weights depend on the instruction set")
        check(place.hash("alone") != place.hash("float32"), "nothing was rounded")


def slow_cpu_warns():
    if os.uname().machine != "x86_64":
        return
    with Place(train=64, test=8, epochs=1) as place:
        place.train("native", "--standalone", 0)
        run, port = listen(place, "slow", 1)
        _, log = finish(place.node(port, env=os.environ | {"GRADWIRE_ISA": "sse2"}))
        finish(run)
        check("warning: AVX2 and FMA are not available" in log, log)
        check(place.hash("slow") == place.hash("native"), "the weights depend on the instruction set")


BLOCKS = {
    "unit": {"params": {"width": None, "skip": True},
             "layers": [{"dense": "$width"}, "tanh", {"if": "$skip", "add": "input"}]},
    "stage": {"params": {"n": 2},
              "layers": [{"block": "unit", "repeat": "$n", "width": 8, "first": {"skip": False}}]},
    "loop": {"layers": [{"block": "loop"}]},
    "typo": {"layers": [{"dense": "$size"}]},
    "leak": {"layers": [{"add": "outer"}]},
    "empty": {"layers": [{"if": False, "relu": True}]},
}


def blocks():
    with Place(train=64, test=8, epochs=1) as place:
        flat = [{"dense": 8}, {"tanh": True, "name": "a"}, {"dense": 8}, "tanh", {"add": "a"}]
        for out, layers in (("flat", flat), ("nested", [{"block": "stage"}])):
            place.config["model"] |= {"blocks": BLOCKS, "layers": [*layers, {"dense": CLASSES}]}
            place.write()
            place.train(out, "--standalone", 0)
        check(place.hash("flat") == place.hash("nested"), "blocks differ from their layers")
        for use, *parts in (
                ({"block": "none"}, "layers[1]", "unknown block", "stage"),
                ({"block": "unit"}, "layers[1].width", "is missing"),
                ({"block": "unit", "wide": 8}, "unknown parameter", "width"),
                ({"block": "unit", "width": 9}, "blocks.unit.layers[2].add", "used by layers[1]"),
                ({"block": "unit", "width": 8, "skip": 1}, "layers[2].if", "true or false", '"skip": 1'),
                ({"block": "unit", "name": "body", "repeat": 2, "width": 0, "first": {"width": 8}},
                 "blocks.unit.layers[0].dense", 'used by layers[1] as "body.1" with {"width": 0, "skip": true}'),
                ({"block": "stage", "n": 0}, "repeat", "1 to 1024"),
                ({"block": "stage", "n": 1024}, "more than 1024 layers"),
                ({"block": "loop"}, "cannot contain itself"),
                ({"block": "typo"}, "blocks.typo.layers[0]", "size"),
                ({"block": "leak"}, "earlier layer of this block"),
                ({"block": "empty"}, "has no layers"),
                ({"dense": 0}, "layers[1].dense")):
            place.config["model"]["layers"] = [{"block": "stage", "name": "outer"}, use]
            place.write()
            one_line(finish(place.coordinator("plan", "run.json"), 2)[1], *map(re.escape, parts))


if __name__ == "__main__":
    main({function.__name__: function for function in (threads, bf16, slow_cpu_warns, blocks)})
