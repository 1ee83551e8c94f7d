#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""GRADWIRE_ZONE in the built-in trainer."""

import json
import os
import socket

from gradwire import ALL_NODES, Place, check, finish, free_port, main


def named_zones():
    """The names divide one machine, and the nodes start interleaved."""
    with Place() as place:
        place.train("alone", "--standalone", 0)
        port = free_port()
        words = ("--listen", f"127.0.0.1:{port}", "--nodes", 4, *ALL_NODES)
        coordinator = place.coordinator("train", "run.json", "--out", "run", *words)
        for name in ("east1", "west1", "east2", "west2"):
            place.node(port, "--name", name, env=os.environ | {"GRADWIRE_ZONE": name[:-1]})
        finish(coordinator)
        check(place.hash("run") == place.hash("alone"), "the weights differ")
        text = finish(place.coordinator("status", "run"))[0]
        check("(east): east1+east2\n" in text and "(west): west1+west2\n" in text, text)
        explained = json.loads(finish(place.coordinator("explain", "run", "--json"))[0])
        check(explained["layout"]["details"].startswith("hosts=2 zones=2 "), str(explained))
        shares = explained["plan"]["details"].split("shares=")[1].split(",")
        check(shares[0][:4] == shares[1][:4], f"neighbours are not consecutive: {shares}")


def invalid_name():
    environment = os.environ | {"GRADWIRE_ZONE": "two words"}
    with Place() as place, socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        words = ("train", "run.json", "--out", "run", "--standalone", 2)
        for process in (
            place.node(silent.getsockname()[1], "--bind", "127.0.0.1", env=environment),
            place.coordinator(*words, env=environment),
        ):
            error = finish(process, 2)[1]
            check('GRADWIRE_ZONE is "two words" (allowed: ' in error and error.count("\n") == 1, error)


if __name__ == "__main__":
    main({case.__name__: case for case in (named_zones, invalid_name)})
