# SPDX-License-Identifier: MIT
"""`nearest` on a device, as a command and on nodes. Each result must have the bytes of the CPU's."""

import os
import re
import signal
import sys
from pathlib import Path

import numpy as np

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "e2e"))
from brute_force import BruteForce  # noqa: E402
from nearest import FAULTY_NODE, METRICS, RANDOM, Search, normal  # noqa: E402
from runs import FALLBACK, GPU, card  # noqa: E402

from gradwire import finish, main, one_line, wait_for, wait_until  # noqa: E402

ROWS = 2700  # three tiles, each of which is large enough for a device
PROOF_LAUNCHES = 6
LOSSY = ("--impair", "loss=5%")


def compare(place, *words, device="gpu"):
    expected = place.output(*words)
    assert place.output(*words, "--device", device) == expected, words
    assert "instead of" not in place.log, place.log


def same_bytes(device="gpu"):
    with Search() as place:
        a = normal(ROWS, 40)
        a[::9] = a[1::9] + normal(len(a[::9]), 40) / 20
        a[5::100] = a[0]
        place.save(a=a, queries=normal(900, 40, dtype="f8"), small=RANDOM.integers(-90, 90, a.shape, "i1"))
        for metric, within in zip(METRICS, (0.55, 25, 5.5), strict=True):
            compare(place, "a.npy", "--metric", metric, "--within", within, device=device)
            compare(place, "queries.npy", "a.npy", "--metric", metric, "--top", 3, device=device)
        compare(place, "a.npy", "--within", 0.9, "--groups", device=device)
        compare(place, "small.npy", "--top", 4, "--within", 0.3, device=device)
        BruteForce("cosine", a, step=97).check_top(place.search("a.npy", "--top", 8, "--device", device), 8, True)


def opencl():
    same_bytes("opencl")


def little_shared_memory():
    """It has the 32 KiB that OpenCL promises, less what the driver leaves to the device."""
    with Search() as place:
        place.save(a=normal(900, 150))
        words = ("a.npy", "--top", 3, "--within", 0.2)
        expected = place.output(*words)
        assert place.output(*words, *GPU, env=card(block_shared_len=32704)) == expected
        assert "instead of" not in place.log, place.log


def lost_card():
    """The loss also shows that the tiles use the card."""
    with Search() as place:
        place.save(a=normal(ROWS, 40))
        for goal in (("--top", 5), ("--within", 0.6)):
            expected = place.output("a.npy", *goal)
            faults = card(lost_after_launches=PROOF_LAUNCHES + 1)
            assert place.output("a.npy", *goal, *GPU, env=faults) == expected
            assert place.log.count(FALLBACK) == 1, place.log


def refusals():
    with Search() as place:
        place.save(a=normal(500, 16))
        words = ("a.npy", "--top", 2)
        for faults, cause in ((card(cards=0), "found no card"), (card(wrong_bits=1), "the CPU's results")):
            one_line(finish(place.begin(*words, "--standalone", 0, *GPU, env=faults), 3)[1], cause, "auto")
            assert not list(place.path.glob("out.npz*"))
        one_line(finish(place.begin(*words, "--standalone", 2, *GPU, env=card(cards=0)), 3)[1], "found no card")
        place.search(*words, "--device", "auto", env=card(mismatch=1))
        assert "warning" not in place.log, "a short job has started the driver"


def resumed_without_the_card():
    with Search() as place:
        place.save(a=normal(12000, 64))
        words = ("a.npy", "--top", 5)
        expected = place.output(*words)
        run = place.begin(*words, "--standalone", 0, "--threads", 1, *GPU)
        wait_until(lambda: place.recorded() > 0, "a recorded tile")
        run.kill()
        run.wait()
        assert place.output(*words) == expected
        assert place.report["blocks_resumed"] > 0, place.report


def on_a_node(place, *words, **settings):
    """Searches on one node with a card. Returns the result's bytes, and the node's log."""
    run, port = place.listen(1, *words)
    node = place.node(port, *GPU, env=card(**settings))
    place.result(run)
    return place.bytes("out.npz"), finish(node)[1]


def card_counts(log):
    return np.array(re.search(r"launches=(\d+) copies=(\d+)", log).groups(), int)


def large_tiles():
    """A node's card gets large tiles, which keep their bytes if it fails or the search resumes without it."""
    with Search() as place:
        a = normal(10500, 40)
        a[7::20] = a[0]  # The plan is that of the distinct rows.
        place.save(a=a, few=a[:2])
        words = ("a.npy", "--top", 5, "--within", 0.3)
        expected = place.output(*words)
        cpu_tiles = place.report["blocks"]
        opening = card_counts(on_a_node(place, "few.npy", "--top", 1, counts=1)[1])
        found, log = on_a_node(place, *words, "--check", counts=1)
        assert found == expected and place.report["nodes_wrong"] == 0, place.report
        tiles = place.report["blocks"]
        launches, copies = card_counts(log) - opening
        assert 3 * tiles < cpu_tiles, (tiles, cpu_tiles)
        assert tiles <= launches <= 2 * tiles and copies <= 8 * tiles, (tiles, launches, copies)

        found, log = on_a_node(place, *words, lost_after_launches=PROOF_LAUNCHES + 3)
        assert found == expected and log.count(FALLBACK) == 1 and log.count("joined") == 1, log

        run, port = place.listen(1, *words)
        node_words = ("--join", f"127.0.0.1:{port}", "--threads", 1, *GPU)
        place.start(FAULTY_NODE, *node_words, env={**os.environ, "SEARCH_FAULT": "hang"})
        wait_until(lambda: place.recorded() > 0, "a recorded tile")
        run.kill()
        run.wait()
        assert place.output(*words) == expected
        assert place.report["blocks"] == tiles and place.report["blocks_resumed"] > 0, place.report


def rows_sent_once():
    """Beside the rounded rows, each tile sends 16 bytes for a row of either side."""
    rows, width = 12288, 384
    faults = {"counts": 1, "instant_after": PROOF_LAUNCHES}
    with Search() as place:
        place.save(a=normal(rows, width), few=normal(2, width))

        def uploaded(name):
            place.output(name, "--within", 0.9, *GPU, env=card(**faults))
            logs = (place.log, on_a_node(place, name, "--within", 0.9, **faults)[1])
            return np.array([int(re.search(r"uploaded_bytes=(\d+)", log)[1]) for log in logs])

        opening = uploaded("few.npy")
        times = (uploaded("a.npy") - opening) / (rows * width)
        assert place.report["blocks"] >= 15 and (times >= 1).all() and (times < 1.5).all(), (place.report, times)


def rows_that_do_not_stay():
    """The rows exceed the card's memory, or their parts lie so far apart that no centre suits all tiles."""
    with Search() as place:
        a = normal(12288, 16)
        place.save(a=a, apart=a + np.arange(len(a), dtype="f4")[:, None] // 4000 * 30)
        for name, settings in (("apart.npy", {}), ("a.npy", {"memory_mib": 34})):
            words = (name, "--metric", "euclidean", "--top", 2)
            expected = place.output(*words)
            assert place.output(*words, "--threads", 1, *GPU, env=card(**settings)) == expected
            assert "instead of" not in place.log, place.log


def small_node():
    """A node that was welcomed before the tiles grew must leave if they do not fit, instead of idling."""
    with Search() as place:
        place.save(a=normal(9000, 256))
        run, port = place.listen(1, "a.npy", "--top", 5)
        small = place.node(port, "--memory", 3, "--impair", "delay=300ms")
        wait_for(small, "joined")
        small.send_signal(signal.SIGSTOP)  # This holds back its delayed READY.
        with_card = place.node(port, *GPU)
        wait_for(run, "begin")
        with_card.kill()
        small.send_signal(signal.SIGCONT)
        small.wait(60)
        # If its READY has left after all, the tiles are small, and it finishes the search.
        log = small.log.read_text()
        assert "not enough memory" in log or place.result(run), log


def automatic():
    """Under `auto`, a node starts its card only for a long search."""
    with Search() as place:
        place.save(short=normal(ROWS, 40), long=RANDOM.integers(-90, 90, (200_000, 64), "i1"))
        run, port = place.listen(1, "short.npy", "--top", 2)
        node = place.node(port, "--device", "auto", env=card(mismatch=1))
        place.result(run)
        log = finish(node)[1]
        assert 'device="cpu"' in log and "warning" not in log, log
        run, port = place.listen(2, "long.npy", "--top", 2)  # The second node never comes.
        wait_for(place.node(port, "--device", "auto"), 'joined .* device="gpu:', within=60)


def cluster():
    """One node with a device and two without, at 5 % loss. The first is killed after its first tile."""
    with Search() as place:
        place.save(a=normal(13500, 64))
        for goal in (("--top", 5), ("--within", 0.45, "--check")):
            expected = place.output("a.npy", *goal)
            run, port = place.listen(1, "a.npy", *goal, *LOSSY)
            words = ("--join", f"127.0.0.1:{port}", "--threads", 1, *LOSSY, *GPU)
            victim = place.start(FAULTY_NODE, *words, env={**os.environ, "SEARCH_FAULT": "hang"})
            wait_until(lambda: place.recorded() > 0, "a tile of the device")
            others = [place.node(port, *LOSSY) for _ in range(2)]
            wait_for(others[0], "joined")
            victim.kill()
            place.result(run)
            log = victim.log.read_text()
            assert 'device="gpu:0' in log and "instead of" not in log, log
            assert place.report["nodes_wrong"] == 0 and place.report["blocks_again"] > 0, place.report
            assert place.bytes("out.npz") == expected


if __name__ == "__main__":
    cases = (
        same_bytes,
        opencl,
        lost_card,
        little_shared_memory,
        refusals,
        resumed_without_the_card,
        large_tiles,
        rows_sent_once,
        rows_that_do_not_stay,
        small_node,
        automatic,
        cluster,
    )
    main({case.__name__: case for case in cases})
