# SPDX-License-Identifier: MIT
"""The built-in trainer in two zones of four nodes, which it must find by itself.

    two_zones.py BUILD

Needs root and TUN; exits with 77 without.
"""

import json
import os

from networks import Yard, skip_without_tun

# isort: split
from gradwire import ALL_NODES, CLASSES, COORDINATOR, NODE, SIDE, Place, check, main

HIDDEN = 2400
STEPS = 30
VECTOR_BYTES = 4 * ((SIDE * SIDE + 1) * HIDDEN + (HIDDEN + 1) * CLASSES)
ADDRESS = "10.77.0.1:7171"


def one_vector_leaves_a_zone():
    """Each node has one leaf, so timing cannot change the shares. Without zones, four vectors leave."""
    os.environ.pop("GRADWIRE_ZONE", None)
    os.environ["GRADWIRE_PACK"] = "off"
    with Place(train=16 * STEPS, test=16, epochs=1, batch=16, leaf=2) as place, Yard() as yard:
        place.config["model"]["layers"][0] = {"dense": HIDDEN}
        place.write()
        place.train("alone", "--standalone", 0)
        counters = place.path / "counters"
        network = ("--nodes", 9, "--zone", "5-8:rate=100mbit,delay=20ms", "--counters", counters)
        coordinator = (COORDINATOR, "train", "run.json", "--listen", ADDRESS, "--nodes", 8, *ALL_NODES, "--out", "far")
        node = (NODE, "--join", ADDRESS, "--threads", 1)
        yard.net("run", *network, "--logs", place.path / "logs", "--", *coordinator, "--", *node, cwd=place.path)
        check(place.hash("far") == place.hash("alone"), "the weights differ")

        zones = {}
        for entry in json.loads((place.path / "far/status.json").read_text())["nodes"]:
            zones.setdefault(entry["zone"], set()).add(int(entry["address"].split(":")[0].split(".")[3]) - 1)
        check(sorted(zones.values(), key=min) == [{1, 2, 3, 4}, {5, 6, 7, 8}], f"the zones are {zones}")

        # This counts IP packets of the whole run, with handshakes, snapshots and retransmissions.
        vectors = json.loads(counters.read_text())["zones"][0]["bytes"] / VECTOR_BYTES / STEPS
        print(f"{vectors:.2f} vectors left the zone in a step")
        check(1 <= vectors < 1.3, f"{vectors:.2f} vectors left the zone in a step")


if __name__ == "__main__":
    skip_without_tun()
    main({"one_vector_leaves_a_zone": one_vector_leaves_a_zone})
