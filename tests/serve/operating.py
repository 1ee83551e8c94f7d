# SPDX-License-Identifier: MIT
"""status, drain and stop for a service."""
import json
import time

from service import Service, e2e, main

REQUEST = {"inputs": [{"name": "input", "datatype": "UINT8", "shape": [1, 100], "data": [7] * 100}]}


def status_drain_stop():
    with e2e.Place(64, 1) as place:
        def command(*words, expect=0):
            return e2e.finish(place.coordinator(*words), expect)[expect != 0]

        def has_worked(name):
            service.request("/v2/models/m/infer", REQUEST)
            time.sleep(0.3)
            shown = json.loads(command("status", "new/dir", "--json"))
            return shown["curves"]["throughput"] and any(n["name"] == name and n["gflops"] for n in shown["nodes"])

        place.train("m", "--standalone", 0)
        service = Service(place, "--model", "m=m", "--distribute", "--out", "new/dir")
        assert "another server" in command("serve", "--standalone", 0, "--out", "new/dir", expect=3)
        node = service.node("remote")
        e2e.wait_until(lambda: has_worked("remote"), "the node's metrics")
        command("drain", "new/dir", "remote")
        e2e.finish(node)
        e2e.wait_until(lambda: has_worked("local"), "the coordinator's metrics")
        assert "new/dir: done" in command("stop", "new/dir")
        e2e.finish(service.process)
        service = Service(place, "--standalone", 0, "--out", "new/dir")
        assert "done  0 operations" in command("stop", "new/dir")
        e2e.finish(service.process)


main(status_drain_stop)
