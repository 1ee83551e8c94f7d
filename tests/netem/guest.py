# SPDX-License-Identifier: MIT
"""The kernel engine, as an ordinary user inside the guest of real_kernel.py.  All times are virtual."""
import contextlib
import json
import runpy
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NETEM = ROOT / "tools/netem"
sys.path[:0] = [str(ROOT / "tests/e2e"), str(NETEM)]
import network as nets  # noqa: E402
from changes import check_changes  # noqa: E402
from gradwire import ALL_NODES, COORDINATOR, NODE, Place, check, main  # noqa: E402
from links import Link  # noqa: E402
from measured import SIZE, plausible  # noqa: E402

measure = runpy.run_path(str(NETEM / "compare"))["measure"]


@contextlib.contextmanager
def network_of(count, *texts, stay=False):
    network = nets.up("test", count, texts, "kernel", stay=stay)
    try:
        check(nets.choose("auto", [Link("delay=1ms")]) == "kernel", "the default engine is not the kernel's")
        yield network
    finally:
        network.down()


def compare():
    """On satellite, more small packets are in flight than the link holds packets of full size."""
    for words in ("--count=2500 --profile=satellite",
                  "--count=800 --profile=wifi --profile=lossy20 --link=delay=8ms,jitter=1ms"):
        subprocess.run([NETEM / "compare", "--engine=kernel", *words.split()], check=True)


def reordered_packets_are_late():
    text = "delay=10ms,reorder=20%:30ms,duplicate=10%"
    with network_of(2, text, "") as network:
        found = measure(network, Link(text), 1000, SIZE, 2000)
    faults = list(found.faults(Link(text)))
    check(not faults, str(faults))
    held = sum(delay >= 0.040 for delay in found.delays)
    check(plausible(held, len(found.delays), 0.2, 0.2), f"{held} packets were held back")
    check(found.median < 0.011, f"median delay {found.median}")


def overflow(network, text, size, node, counter):
    """A burst of twice the queue: one queue's worth arrives at the link's rate, the rest is counted."""
    link, wire = Link(text), size + 28
    count = int(2 * link.queue / wire)
    found = measure(network, link, count, size, 100000)
    check(0.95 < found.delivered * wire / link.queue < 1.05, f"{found.delivered} of {count} arrived")
    rate = found.delivered * wire * 8 / (found.delays[-1] - link.delay)
    check(0.95 < rate / link.rate < 1.05, f"{rate} bit/s")
    row = network.counters()[node]
    check((row[counter], row["lost"]) == (found.lost, 0), f"{found.lost} were dropped: {row}")


def queue_counts_bytes():
    text = "rate=100kbit,queue=40k,delay=500ms"
    for size in (SIZE, 1400):
        with network_of(2, text, "") as network:
            overflow(network, text, size, 0, "queue_dropped")


def switch_queue():
    """The queue is larger than the sender's socket buffer, which must not hold the sender back."""
    text = "rate=500kbit,queue=256k"
    with network_of(3, "", text, "") as network:
        overflow(network, text, 1400, 1, "switch_dropped")


def set_links():
    with network_of(3, "", stay=True) as network:
        check_changes(network)
        text = "rate=500kbit,queue=256k"
        network.set_links([1], text)
        overflow(network, text, 1400, 1, "switch_dropped")


def training():
    with Place(train=512, test=16) as place:
        place.train("alone", "--standalone", 0)
        subprocess.run(
            [NETEM / "net", "run", "--engine=kernel", "--nodes=3", "--link=loss=10%,delay=1ms",
             "--counters=counters", "--", COORDINATOR, "train", "run.json", "--listen",
             "10.77.0.1:7171", "--nodes", "2", *ALL_NODES, "--out", "far",
             "--", NODE, "--join", "10.77.0.1:7171"], cwd=place.path, check=True)
        check(place.hash("far") == place.hash("alone"), "the weights differ")
        rows = json.loads((place.path / "counters").read_text())
        lost, put = (sum(row[key] for row in rows) for key in ("lost", "put"))
        check(lost > 0 and plausible(lost, put, 0.1, 0.1), str(rows))


main({case.__name__: case for case in (
    compare, reordered_packets_are_late, queue_counts_bytes, switch_queue, set_links, training)})
