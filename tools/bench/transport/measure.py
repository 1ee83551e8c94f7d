# SPDX-License-Identifier: MIT
"""One measurement of one contender in one place.  Each returns {figure: number}, or None."""
import select
import time

import recordings
from programs import CONTENDERS, RECEIVER_CPU, SENDER_CPU, Program, every, fields, free_port

LINGER = 0.3  # a sender has so long to end after its receiver
SETTLE = 0.02
START = 9.0  # of a program that waits for somebody
LEAD_NS = 500_000_000  # Both programs start within this time.
PACKET = 1500
REQUEST_BYTES = 70_000
WARM_UP = 1.0  # seconds of requests that are not counted
INCAST_PEERS = 32
INCAST_BYTES = 1 << 20
INCAST_SOCKET = 256 << 10
INCAST_ROUNDS = 8


def words(built, contender, place, role, port, **options):
    program, own, ethernet, _ = CONTENDERS[contender]
    command = [built[program], role, "--ip", place.ip, "--port", port, *own]
    if place.narrow:
        command += ethernet
    for key, value in options.items():
        command += [f"--{key}"] if value is True else [f"--{key}", value]
    return command


def start_pair(built, contender, place, roles, **options):
    """Starts both sides of a benchmark, the waiting one first."""
    port = free_port()
    waiting = Program(place.command(1, words(built, contender, place, roles[0], port, **options)),
                      RECEIVER_CPU)
    waiting.wait_until_bound(port)
    time.sleep(SETTLE)
    other = Program(place.command(0, words(built, contender, place, roles[1], port, **options)),
                    SENDER_CPU)
    return waiting, other


def seconds_taken(contender, got, size, secs):
    """How long it took, or None: a transfer that is not over when it ended before its time.

    A peer that gave up has had all its time; raw UDP does not repeat what was lost.
    """
    if got["bytes"] >= size or got["secs"] >= secs or contender.startswith("udp"):
        return got["secs"]
    return None if contender.startswith("rdt") else secs


def cpu_per_gigabyte(sender_s: float, receiver_s: float, kernel_s: list[float], size: float) -> dict[str, float]:
    """Charges each side for its program, and for what its kernel did when the emulator delivered a packet."""
    gigabytes = size / 1e9
    sending, receiving = sender_s + kernel_s[0], receiver_s + kernel_s[1]
    return {"cpu_send": sending / gigabytes, "cpu_receive": receiving / gigabytes,
            "cpu": (sending + receiving) / gigabytes, "cpu_emulator": sum(kernel_s) / gigabytes}


def bulk(built, contender, place, size, secs, **more):
    """Goodput, processor seconds per GB, and what it cost the link."""
    receiver, sender = start_pair(built, contender, place, ("recv", "send"), bytes=int(size),
                                  secs=secs, **more)
    got = fields(receiver.finish(secs + START), "RECV")
    sender.stop()  # What it sends from now on would count as the transfer's cost.
    if not got or not got["bytes"] or not got["secs"]:
        return None
    taken = seconds_taken(contender, got, int(size), secs)
    if taken is None:
        print(f"    {contender} ended after {got['bytes']:.0f} bytes and {got['secs']:.1f} s")
        return None
    figures = {"bps": got["bytes"] * 8 / taken,
               **cpu_per_gigabyte(sender.cpu, receiver.cpu, place.kernel_seconds(), got["bytes"])}
    if "wait" in got:
        figures["wait"] = got["wait"]
    if place.network and place.ip != "127.0.0.1":
        row = place.counters()
        figures["wire"] = row["bytes"] / got["bytes"]
        figures["queue"] = row["queue_dropped"] / row["put"]
    return figures


def interval(built, contender, place, message_size, secs):
    """A transfer during a fixed stretch of the link, the handshake included; see interval.h."""
    start_ns = place.restart() + LEAD_NS
    return bulk(built, contender, place, 10 ** 15, round(secs, 3), chunk=message_size, start=start_ns)


def recorded_interval(built, contender, place, message_size, secs):
    """The same with the link's queue delay, and with the emulator's lateness as a check of the run."""
    figures = interval(built, contender, place, message_size, secs)
    return figures and {**figures, **recordings.queue_delays(place.network.history()),
                        "late": recordings.mean_lateness(place.network.counters())}


def against_link(figures, contender, link):
    """What it made of a link of {rate, loss}.

    The emulator loses a packet before the bottleneck, where it would take room from others: whatever
    the loss, the link can be full of packets that arrive.
    """
    payload = CONTENDERS[contender][3] / PACKET
    return {"possible": figures["bps"] / (link["rate"] * payload),
            "over_ideal": figures["wire"] * (1 - link["loss"]) * payload}


def link_bulk(built, contender, place, size, secs, link):
    """The same, against what the link can give."""
    figures = bulk(built, contender, place, size, secs)
    return figures and {**figures, **against_link(figures, contender, link)}


def samples(asker, answerer, secs):
    got = fields(asker.finish(secs + START), "PING")
    answerer.stop()
    return got if got and got["n"] and asker.process.returncode == 0 else None


def ping(built, contender, place, size, count, secs, **more):
    answerer, asker = start_pair(built, contender, place, ("pong", "ping"), size=size,
                                 count=max(1, int(count)), secs=secs, **more)
    return samples(asker, answerer, secs)


def requests(built, contender, place, secs):
    """Requests and replies of 70 kB, one at a time, on a connection that they have warmed up."""
    return ping(built, contender, place, REQUEST_BYTES, 10 ** 6, WARM_UP + secs, settle=WARM_UP)


def loaded_ping(built, contender, place, size, count, secs):
    """Round trips on a connection of their own, while a bulk flow fills the link in the requests' direction."""
    flow = start_pair(built, contender, place, ("recv", "send"), bytes=10 ** 12, secs=secs + 2 * START)
    time.sleep(1)  # The flow leaves slow start.
    figures = ping(built, contender, place, size, count, secs)
    has_flow_ended = select.select([program.handle for program in flow], [], [], 0)[0]
    for program in flow:
        program.stop()
    return None if has_flow_ended else figures


def both(built, contender, place, size, count, secs):
    mirror, leader = start_pair(built, contender, place, ("mirror", "both"), size=size,
                                count=max(1, int(count)), secs=secs)
    return samples(leader, mirror, secs)


# ---------- several at once ----------


def side_by_side(built, contenders, place, secs, settle):
    """Flows that begin together: goodput of each, after so many of the seconds."""
    more = {"settle": settle} if settle else {}
    pairs = [start_pair(built, name, place, ("recv", "send"), bytes=10 ** 12, secs=secs, **more)
             for name in contenders]
    got = [fields(receiver.finish(secs + START), "RECV") for receiver, _ in pairs]
    for _, sender in pairs:
        sender.finish(LINGER)
    if not all(g and g["bytes"] and g["secs"] for g in got):
        return None
    return [g["bytes"] * 8 / g["secs"] for g in got]


def shares(built, place, other, secs, settle=0, contender="rdt"):
    """A contender beside another flow."""
    rates = side_by_side(built, [contender, other], place, secs, settle)
    if not rates:
        return None
    row = place.counters()
    return {"share": rates[0] / sum(rates), "sum": sum(rates), "queue": row["queue_dropped"] / row["put"],
            "jain": sum(rates) ** 2 / (len(rates) * sum(rate ** 2 for rate in rates))}


def settled_loss(built, contender, place, secs, settle):
    """What the queue drops once the flow has run for `settle` seconds."""
    receiver, sender = start_pair(built, contender, place, ("recv", "send"), bytes=10 ** 12,
                                  secs=secs)
    time.sleep(settle)
    before = place.counters()
    got = fields(receiver.finish(secs - settle + START), "RECV")
    after = place.counters()
    sender.finish(LINGER)
    put = after["put"] - before["put"]
    if not got or not got["secs"] or not put:
        return None
    return {"loss": (after["queue_dropped"] - before["queue_dropped"]) / put,
            "bps": got["bytes"] * 8 / got["secs"]}


def gather(built, place, peers, size, port):
    """So many senders with a message each, in one program, to one, round after round, of which the
    first does not count; seconds of one, and what was sent again."""
    secs = 20
    more = {"bytes": size * (1 + INCAST_ROUNDS), "chunk": size // peers, "secs": secs, "mss": 1472,
            "mode": "rounds"}
    receiver = Program(place.command(1, words(built, "rdt", place, "recv", port, peers=peers,
                                              socket=INCAST_SOCKET, **more)), RECEIVER_CPU)
    receiver.wait_until_bound(port)
    sender = Program(place.command(0, words(built, "rdt", place, "send", port, endpoints=peers,
                                            stats=True, **more)), SENDER_CPU)
    got = fields(receiver.finish(secs + START), "RECV")
    stats = every(sender.finish(LINGER + 1), "STATS")
    if not got or got["bytes"] < size * INCAST_ROUNDS or len(stats) < peers:
        return None
    return {"secs": got["secs"] / INCAST_ROUNDS, "again": sum(s["payload_retransmitted"] for s in stats)
            / sum(s["payload_sent"] for s in stats)}


def incast(built, _contender, place, _size):
    size = INCAST_PEERS * INCAST_BYTES
    one = gather(built, place, 1, size, free_port())
    many = gather(built, place, INCAST_PEERS, size, free_port())
    if not one or not many:
        return None
    return {"ms": many["secs"] * 1e3, "one_ms": one["secs"] * 1e3, "again": many["again"],
            "slower": many["secs"] / one["secs"]}


def idle(built, contender, place, count, secs, dead):
    hold, connect = start_pair(built, contender, place, ("hold", "idle"), count=max(1, int(count)),
                               secs=secs, dead=dead)
    sides = [fields(p.finish(4 * secs + 60), "IDLE") for p in (connect, hold)]
    if not all(sides) or any(s["connections"] < int(count) or s["lost"] for s in sides):
        return None
    return {"resident": max(s["resident"] for s in sides), "taken": max(s["taken"] for s in sides),
            "cpu": max(s["cpu"] / s["secs"] for s in sides)}
