#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Without periodic checkpoints, a run survives the loss of its coordinator or of all its nodes."""
import re

from checkpoints import ADAM, check_whole, checkpoints, resume, says_how_to_go_on
from gradwire import ALL_NODES, Place, check, finish, listen, main, steps_done, steps_logged
from operation import token_file


def kill_and_resume(place):
    """With a token, nodes notice the restart at once instead of after a timeout."""
    place.train("whole", "--standalone", 0)
    token = ("--token-file", token_file(place, "token", "a secret of our cluster"))
    run, port = listen(place, "parts", 2, *ALL_NODES, *token, paced=True)
    nodes = [place.node(port, *token) for _ in range(2)]
    steps_done(place, "parts", 35)
    run.kill()
    run.wait()
    check(not checkpoints(place, "parts"), "unexpected checkpoint")
    # The last steps were not logged, and a line is cut short: the nodes must supply them.
    logged = steps_logged(place, "parts") - 3
    log = place.path / "parts/run.jsonl"
    lines = log.read_text().splitlines(keepends=True)
    log.write_text("".join(lines[:logged]) + lines[logged][:20])

    _, error = resume(place, "parts", "--listen", f"127.0.0.1:{port}", *token)
    for node in nodes:
        finish(node)
    check(f"checkpoint=none logged={logged} " in error and "rewound" not in error, error)
    first = re.search(r"(?s) resumed .*? plan view=\d+ step=(\d+)", place.events("parts"))
    check(int(first[1]) >= logged + 3, f"steps were repeated:\n{place.events('parts')}")
    check_whole(place, "parts", "whole")


def from_nodes_sync():
    with Place(epochs=15, optimizer=ADAM) as place:
        kill_and_resume(place)


def from_nodes_local():
    with Place(epochs=20, strategy="local", workers=3, sync_every=2, inner_state="reset",
               outer={"momentum": 0.5}) as place:
        kill_and_resume(place)


def from_nodes_early_stopping():
    """The best weights date from before the kill, so only the nodes have them."""
    with Place(epochs=90, stop={"metric": "test_loss", "patience": 14, "min_delta": 1000}) as place:
        kill_and_resume(place)
        summary = place.summary("parts")
        check(summary["steps"] == 150 and summary["best_step"] == 10, str(summary))


def all_nodes_lost():
    with Place(epochs=15, optimizer=ADAM) as place:
        place.train("whole", "--standalone", 0)
        run, port = listen(place, "parts", 3, *ALL_NODES, "--set", "cluster.wait_s=4", paced=True)
        nodes = [place.node(port) for _ in range(3)]
        steps_done(place, "parts", 35)
        for node in nodes:
            node.kill()
        says_how_to_go_on(run, finish(run, expect=6)[0])
        steps = place.steps("parts")
        check(len(steps) >= 10 and checkpoints(place, "parts") == [f"ckpt-{len(steps):06}"],
              place.events("parts"))
        check(place.hash("parts") == steps[-1]["weights_xxh3"], "not the last step's weights")
        resume(place, "parts", "--standalone", 0)
        check_whole(place, "parts", "whole")


if __name__ == "__main__":
    main({case.__name__: case for case in (from_nodes_sync, from_nodes_local,
                                           from_nodes_early_stopping, all_nodes_lost)})
