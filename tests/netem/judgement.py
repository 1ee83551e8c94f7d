# SPDX-License-Identifier: MIT
"""tools/netem/compare accepts a link that matches its settings, and names what differs otherwise."""
import math
import random
import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tools/netem"))
from links import Link  # noqa: E402
from measured import FALSE_ALARM, Measured, plausible  # noqa: E402

COUNT = 5000


def simulate(link):
    draw = random.Random(1).random
    enter, leave = link.transitions()
    arrivals, lost, due = [], False, 0
    for number in range(COUNT):
        lost = draw() >= leave if lost else draw() < enter
        if not lost:
            sent = number / 20000
            due = max(due, sent + 1e-6 + link.delay + draw() * link.jitter)
            arrival = due + link.reorder_delay * (draw() < link.reorder)
            arrivals += [(arrival, number, sent)] * (1 + (draw() < link.duplicate))
    return Measured(COUNT, [(number, sent, at - sent) for at, number, sent in sorted(arrivals)])


for actual, configured, fault in (
        ("loss=10%", "loss=5%", "loss"), ("", "loss=1%", "loss"), ("loss=100%", "", "loss"),
        ("loss=20%", "loss=20%,burst=4", "loss"),
        ("loss=33%,burst=1000", "loss=0.5%,burst=10", "loss"),
        ("reorder=1%", "", "reordered"), ("", "reorder=5%", "reordered"),
        ("reorder=40%,jitter=1ms", "reorder=0.1%,jitter=1ms", "reordered"),
        ("duplicate=2%", "", "duplicates"), ("", "duplicate=2%", "duplicates"),
        ("delay=1ms", "delay=2ms", "minimum delay"), ("delay=20ms", "delay=2ms", "minimum delay"),
        ("jitter=50ms", "jitter=200ms", "median delay")):
    found = simulate(Link(actual))
    assert not list(found.faults(Link(actual))), actual
    faults = list(found.faults(Link(configured)))
    assert len(faults) == 1 and faults[0].startswith(fault), (actual, configured, faults)

# The exact binomial probability of a false alarm, for rare events too.
for p in (0.0005, 0.05, 0.5, 0.999):
    chance = sum(math.comb(1000, k) * p**k * (1 - p) ** (1000 - k)
                 for k in range(1001) if not plausible(k, 1000, p, p))
    assert 0 < chance < FALSE_ALARM, (p, chance)
