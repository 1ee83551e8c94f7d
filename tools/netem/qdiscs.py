# SPDX-License-Identifier: MIT
"""Translates a link into qdiscs that behave like the model in rdt/link.h.

One netem cannot do that: its limit counts packets, whether queued or in flight, and its reordered
packets skip the delay.  So a link is a series of stages in the model's order, each the root qdisc
of its own device.  A stage is given as the arguments of `tc qdisc add dev DEVICE root`.
"""
import math

from links import Failure, Link

ETHERNET = 14  # header bytes that veth counts and the model does not
IP_BYTES = f"stab overhead -{ETHERNET}"
SMALLEST_PACKET = 28
IN_FLIGHT = 100000  # packets that a stage holds when no rate bounds their number
TIMER_SLACK = 0.001  # seconds by which tbf may run late without losing throughput
# A netem with a rate keeps packets in order despite jitter.  It also releases them from the
# sender's socket buffer, so that a full queue further on drops packets instead of blocking it.
NO_RATE = "rate 1000gbit"
NO_QUEUE = Link("rate=1000gbit,queue=1g")  # tbf requires a rate


def percent(share: float) -> str:
    return f"{min(share, 1) * 100:.9g}%"


def netem(link: Link, seconds: float) -> str:
    """A netem with room for all packets that arrive within `seconds`."""
    packets = math.ceil(link.rate / 8 * seconds / SMALLEST_PACKET)
    return f"netem limit {min(IN_FLIGHT + packets, 2**31 - 1)}"


def loss(link: Link) -> str:
    enter, leave = link.transitions()
    model = percent(link.loss)
    if link.burst > 1 and link.loss < 1:
        model = f"gemodel {percent(enter)} {percent(leave)}"
    return f"{netem(link, 0)} loss {model} {NO_RATE}"


def queue(link: Link) -> str:
    """The bucket's burst waits in the next stage, so it counts as part of the queue."""
    if not link.rate:
        link = NO_QUEUE
    burst = max(link.mtu + ETHERNET, min(link.rate / 8 * TIMER_SLACK + link.mtu, link.queue / 2))
    limit = max(link.mtu, link.queue - burst)
    return f"{IP_BYTES} tbf rate {link.rate:.0f}bit burst {burst:.0f} limit {limit:.0f}"


def wire(link: Link, delay: float, jitter: float) -> str:
    """Serialization and propagation.  netem's jitter lies on both sides of its delay."""
    half_us = round(jitter / 2 * 1e6)
    # Slightly faster than tbf, so that rounding cannot build a second queue here.
    rate = f"rate {link.rate * 1.001:.0f}bit" if link.rate else NO_RATE
    return (f"{IP_BYTES} {netem(link, delay + jitter)} "
            f"delay {round(delay * 1e6) + half_us}us {half_us}us {rate}")


def faults(link: Link) -> str:
    """netem's `reorder` is the share that skips the delay: every packet that is not held back."""
    words = (f"{netem(link, link.reorder_delay)} duplicate {percent(link.duplicate)} "
             f"corrupt {percent(link.corrupt)}")
    if link.reorder:
        words += f" delay {max(1, round(link.reorder_delay * 1e6))}us"
    if 0 < link.reorder < 1:
        words += f" reorder {percent(1 - link.reorder)}"
    return words


def uplink(link: Link, switch_queues: bool, all_stages: bool = False) -> dict[str, str]:
    """The stages that a node's outgoing packets need, by name and in order.

    Adding a stage to a running link would drop packets, so a link that may change has `all_stages`.
    """
    if link.ecn:
        raise Failure("ecn=: the kernel's netem cannot mark packets by queue length; use "
                      "--engine ours", 3)
    stages = {}
    if all_stages or link.loss or link.rate or switch_queues:
        stages["loss"] = loss(link)
    if all_stages or link.rate:
        stages["queue"] = queue(link)
    if all_stages or link.rate or link.delay or link.jitter:
        stages["wire"] = wire(link, link.delay, link.jitter)
    if all_stages or link.reorder or link.duplicate or link.corrupt:
        stages["faults"] = faults(link)
    return stages


def downlink(link: Link) -> dict[str, str]:
    """The stages between the switch and a node, by name and in order."""
    return {"trunk": queue(link), "port": wire(link, 0, 0)}
