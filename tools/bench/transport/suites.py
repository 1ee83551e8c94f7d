# SPDX-License-Identifier: MIT
"""What is measured: suites of cases, each with its place, its contenders and its figures."""
import dataclasses
import typing

import measure
from places import Link, Loopback, NarrowLoopback, OwnLoopback, PlainLoopback, Port, link, profile
from programs import CONTENDERS, UPDATE

OTHERS = ["enet", "udt4", "srt", "usrsctp"]
TCP = ["tcp-cubic", "tcp-bbr"]
QUIC = ["quic-cubic", "quic-bbr"]
ENCRYPTED = ["rdt-encrypted", "rdt-chacha", "tls", *QUIC]

GB, MB, KB = 10 ** 9, 10 ** 6, 10 ** 3


@dataclasses.dataclass
class Column:
    """A figure as people read it: value / scale, then the unit."""
    key: str
    head: str
    scale: float = 1
    digits: int = 1


@dataclasses.dataclass
class Case:
    name: str
    place: type
    contenders: list
    columns: list
    run: typing.Callable  # (built, contender, place, scale) -> figures

    def needs_namespaces(self):
        return issubclass(self.place, (OwnLoopback, Link))


@dataclasses.dataclass
class Suite:
    title: str
    about: str
    cases: list


GOODPUT = Column("bps", "MB/s", 8e6)
CPU = [Column("cpu", "CPU s/GB", 1, 2), Column("cpu_send", "sender", 1, 2),
       Column("cpu_receive", "receiver", 1, 2)]
LINK_CPU = [CPU[0], Column("cpu_emulator", "of that, in the emulator", 1, 2)]
POSSIBLE = Column("possible", "% of capacity", 0.01)
ON_THE_WIRE = [Column("over_ideal", "bytes / ideal", 1, 3),
               Column("queue", "% dropped by the queue", 0.01, 2)]


def times(unit, scale, digits=1):
    return [Column(key, f"{name} {unit}", scale, digits)
            for key, name in (("p50", "p50"), ("p99", "p99"), ("max", "max"))] + [Column("n", "samples", 1, 0)]


FEW_TIMES = [column for column in times("ms", 1e3) if column.key != "p99"]  # too few samples for it


# ---------- loopback ----------


def loop_case(name, place, contenders):
    return Case(name, place, contenders, [GOODPUT, *CPU],
                lambda built, who, where, scale: measure.bulk(built, who, where, 2 * GB * scale, 0.8))


def ping_case(name, size, contenders):
    return Case(name, Loopback, contenders, times("us", 1),
                lambda built, who, where, scale: measure.ping(built, who, where, size,
                                                              20000 * scale, 0.5))


EVERY = ["rdt", "rdt-epoll", *TCP, *OTHERS, "udp", *ENCRYPTED]
LOOP = Suite("Bulk over loopback", "Up to 2 GB or 0.8 s, limited by the CPU.",
             [loop_case("MTU 65536", Loopback, EVERY)])
LOOP1472 = Suite("Bulk over loopback at MTU 1500",
                 "Up to 2 GB or 0.8 s. With device offloads off, the kernel splits the batches of both TCP "
                 "and rdt in software. ENet, UDT4, SRT and usrsctp do not use offloads.",
                 [loop_case("Offloads on", NarrowLoopback, EVERY),
                  loop_case("Offloads off", PlainLoopback, ["rdt", "rdt-no-gso", *TCP])])
PING = Suite("Round trips over loopback", "Lower is better. `udp-uring` makes rdt's system calls with no protocol.",
             [ping_case("64 B, sleeping", 64, ["rdt", "rdt-epoll", "udp-uring", "udp", "tcp-cubic", *OTHERS]),
              ping_case("1 KiB, sleeping", 1024, ["rdt", "udp", "tcp-cubic"]),
              ping_case("64 B, spinning", 64, ["rdt-spin", "tcp-spin", "udp-spin", "udp-uring-spin"])])

# ---------- links ----------


def path(name, rate_mbit, rtt_ms, fault="", loss=0.0):
    """(name, class of the place, what it can give).  The queue holds an RTT, 5 ms at least."""
    queue = int(rate_mbit * 1e6 / 8 * max(rtt_ms, 5) / 1e3)
    text = f"rate={rate_mbit}mbit,delay={rtt_ms * 500}us,queue={queue}"
    return name, link(f"{text},{fault}" if fault else text), {"rate": rate_mbit * 1e6, "loss": loss}


def loss_path(name, rate_mbit, rtt_ms, percent):
    return path(name, rate_mbit, rtt_ms, f"loss={percent}%" if percent else "", percent / 100)


def link_case(where, size, secs, contenders):
    name, place, gives = where
    return Case(name, place, contenders, [GOODPUT, POSSIBLE, *ON_THE_WIRE, *LINK_CPU],
                lambda built, who, there, scale: measure.link_bulk(
                    built, who, there, max(size * scale, MB), secs, gives))


LINK = Suite("Bulk over a lossy gigabit link", "1 Gbit/s, 1 ms, random loss, a 5 ms queue; up to 150 MB or 1.5 s.",
             [link_case(loss_path(f"{p} % loss", 1000, 1, p), 150 * MB, 1.5,
                        ["rdt", *(TCP if p <= 1 else ["tcp-bbr"]), *{0: ENCRYPTED, 1: OTHERS}.get(p, [])])
              for p in (0, 1, 5, 20)])
PACED = Suite("CPU cost at 1 Gbit/s",
              "150 MB over a 0.2 ms link. Here the emulator passes UDP in batches, like a card with offloads. "
              "It cannot do so for TCP, which is therefore left out.", [
    Case("UDP offloads on", link("rate=1gbit,delay=100us,jitter=20us,queue=512k", batching=True),
         ["rdt", "rdt-epoll"], [*CPU, GOODPUT],
         lambda built, who, there, scale: measure.bulk(built, who, there, max(150 * MB * scale, MB), 2))])
WAN = Suite("Bulk over long paths", "Transfers of 2 to 7 s, start-up included. The queue holds one round trip.", [
    link_case(loss_path("100 Mbit/s, 40 ms, 0 % loss", 100, 40, 0), 25 * MB, 2.8, ["rdt", *TCP]),
    link_case(loss_path("100 Mbit/s, 40 ms, 1 % loss", 100, 40, 1), 25 * MB, 2.8, ["rdt", *TCP]),
    link_case(loss_path("100 Mbit/s, 40 ms, 5 % loss", 100, 40, 5), 25 * MB, 2.8, ["rdt", "tcp-bbr"]),
    link_case(path("100 Mbit/s, 40 ms, 5 % reordered by 2 ms", 100, 40, "reorder=5%:2ms"), 25 * MB,
              2.8, ["rdt", "tcp-bbr"]),
    link_case(path("50 Mbit/s, 100 ms, 2 % loss in bursts of 4", 50, 100, "burst=0.51:25",
                   0.51 / 25.51), 15 * MB, 4, ["rdt", "tcp-bbr"]),
    link_case(loss_path("20 Mbit/s, 300 ms, 1 % loss", 20, 300, 1), 10 * MB, 7, ["rdt", "tcp-bbr"]),
])
PINGLINK = Suite("Round trips over a lossy link",
                 "64 B over 1 Gbit/s, 1 ms, 1 % loss. TCP's tail is its minimum retransmission timeout, "
                 "200 ms by default. The second case lowers it on the route.", [
    Case(name, link("rate=1gbit,delay=500us,loss=1%", route=route), contenders, times("ms", 1e3, 2),
         lambda built, who, there, scale: measure.ping(built, who, there, 64, 1500 * scale, 3))
    for name, route, contenders in (("Default settings", "", ["rdt", "tcp-bbr", "enet"]),
                                    ("TCP with rto_min 1ms", "rto_min 1ms", ["tcp-bbr"]))])
PING100 = Suite("Round trips at 100 Mbit/s",
                "The link has 2 ms, a 5 ms queue and no loss. Pacing shows in a message of many packets, and in "
                "the queue that a bulk flow of the same protocol builds.", [
    Case("64 KiB with an 8-byte reply", path("", 100, 2)[1], ["rdt", *TCP], times("ms", 1e3, 2),
         lambda built, who, there, scale: measure.ping(built, who, there, 64 << 10, 1000 * scale, 10, reply=8)),
    Case("64 B beside a bulk flow", path("", 100, 2)[1], ["rdt", *TCP], times("ms", 1e3, 2),
         lambda built, who, there, scale: measure.loaded_ping(built, who, there, 64, 1500 * scale, 10))])

# ---------- short messages, several flows ----------

SHORT = Suite("Short messages",
              "Completion time on an open connection over 100 Mbit/s, 40 ms: a message with an 8-byte reply, "
              "and a simultaneous exchange. The maximum includes the first message's slow start.", [
    Case("200 KiB, 5 % loss", loss_path("", 100, 40, 5)[1], ["rdt", "tcp-bbr"], FEW_TIMES,
         lambda built, who, there, scale: measure.ping(
             built, who, there, 200 << 10, 120 * scale, 5, reply=8)),
    Case("247 KB each way, 1 % loss", loss_path("", 100, 40, 1)[1], ["rdt", "tcp-bbr"], FEW_TIMES,
         lambda built, who, there, scale: measure.both(built, who, there, 247 * KB, 70 * scale,
                                                       6))])

BOUNDED = Suite("Bounded loss", "One-way delivery time of successive messages over 300 Mbit/s, 40 ms. "
                "`rdt-bounded` may leave out 2 % of each message.", [
    Case("4 MiB, 5 % loss", loss_path("", 300, 40, 5)[1], ["rdt", "rdt-bounded"], FEW_TIMES,
         lambda built, who, there, scale: measure.ping(
             built, who, there, UPDATE, 120 * scale, 5, mode="arrival"))])

SHARE = [Column("share", "% for rdt", 0.01), Column("jain", "Jain's index", 1, 3),
         Column("sum", "MB/s together", 8e6)]
FAIR = Suite("Fairness",
             "Two flows share 100 Mbit/s, 40 ms and a queue of one round trip. Against TCP, the first 20 of 45 s "
             "are excluded while the flows converge. The last case is one flow over 10 Mbit/s, 40 ms.", [
    Case("Against tcp-cubic", loss_path("", 100, 40, 0)[1], ["rdt"], SHARE,
         lambda built, who, there, scale: measure.shares(
             built, there, "tcp-cubic", max(45 * scale, 1), 20 * scale)),
    Case("Two rdt flows", loss_path("", 100, 40, 0)[1], ["rdt"], SHARE,
         lambda built, who, there, scale: measure.shares(built, there, "rdt", max(8 * scale, 1))),
    Case("A queue of 8 packets", link("rate=10mbit,delay=20ms,queue=12000"), ["rdt"],
         [Column("loss", "% dropped", 0.01, 2), GOODPUT],
         lambda built, who, there, scale: measure.settled_loss(
             built, who, there, max(7 * scale, 1), max(2 * scale, 0.5)))])


def codel_case(rtt_ms: int, other: str) -> Case:
    """CoDel limits the delay here, so the queue is large enough never to overflow."""
    columns = [Column("share", "% of the goodput", 0.01), Column("sum", "Mbit/s together", 1e6), ON_THE_WIRE[1]]
    contenders = ["rdt", "tcp-bbr"] if other == "tcp-cubic" else ["rdt"]
    return Case(f"{rtt_ms} ms, against {other}", link(f"rate=10mbit,delay={rtt_ms * 500}us,queue=1m,codel"),
                contenders, columns,
                lambda built, who, there, scale: measure.shares(built, there, other, max(40 * scale, 1), 10 * scale, who))


CODEL = Suite("Fairness under CoDel",
              "Two flows share 10 Mbit/s and one queue with CoDel, without ECN. The first 10 of 40 s are excluded. "
              "The kernel's BBR against CUBIC is given for comparison.",
              [codel_case(rtt_ms, other) for rtt_ms in (10, 40) for other in TCP])
INCAST = Suite("Many senders",
               "32 endpoints each send 1 MiB at once, in 1472-byte datagrams, to a receiver with a 256 KiB socket "
               "buffer; the baseline is one sender with 32 MiB. Mean of eight bursts after one for warm-up. "
               "One thread runs all senders, which is the limit over loopback.", [
    Case(name, place, ["rdt"],
         [Column("ms", "ms"), Column("one_ms", "ms, one sender"), Column("slower", "times as long", 1, 2),
          Column("again", "% retransmitted", 0.01, 2)], measure.incast)
    for name, place in (("32 senders, 10 Gbit/s port", Port), ("32 senders, loopback", Loopback))])
IDLE = Suite("Idle connections", "Two processes over loopback for 12 s, which is one keep-alive per connection "
             "with a 60 s timeout. Figures are for the more expensive side. Queues hold 16 messages and `busy_max` is "
             "1,024, so a connection reserves far less than with the "
             "defaults.", [
    Case("10,000 connections", Loopback, ["rdt"],
         [Column("resident", "resident bytes each", 1, 0), Column("taken", "reserved bytes each", 1, 0),
          Column("cpu", "% of a core", 0.01, 2)],
         lambda built, who, there, scale: measure.idle(built, who, there, 10000 * scale,
                                                       max(12 * scale, 1), 60))])

# ---------- default settings ----------

UNTUNED = ["rdt-blocking-key", *TCP, *QUIC]
MEGABITS = Column("bps", "Mbit/s", 1e6, 2)
LONGEST_WAIT = Column("wait", "longest wait, s", 1, 2)
SMALL_MESSAGE = 16 << 10
CLEAN_REQUEST_PATH = loss_path("", 100, 80, 0)[1]
LOSSY_REQUEST_PATH = loss_path("", 100, 10, 1)[1]
# Linux's default limits would hold TCP to a third of the long path.
LARGE_TCP_BUFFERS = "for name in rmem wmem; do echo 4096 131072 67108864 > /proc/sys/net/ipv4/tcp_$name; done"


def interval_case(name, place, secs, message_size=SMALL_MESSAGE, contenders=UNTUNED,
                  columns=(MEGABITS, LONGEST_WAIT, *LINK_CPU)):
    return Case(name, place, contenders, list(columns),
                lambda built, who, there, scale: measure.interval(
                    built, who, there, message_size, max(secs * scale, 1)))


def request_case(name, place, secs):
    median, *others = FEW_TIMES
    return Case(name, place, UNTUNED, [median, Column("p95", "p95 ms", 1e3), *others],
                lambda built, who, there, scale: measure.requests(built, who, there, max(secs * scale, 1)))


def recorded(links: dict[str, tuple[str, str]]) -> Suite:
    columns = [MEGABITS, Column("queue_p50", "queue p50, ms", 1e-3, 0), Column("queue_p95", "queue p95, ms", 1e-3, 0),
               LONGEST_WAIT, Column("late", "emulator late, ms", 1e-3, 2)]

    def run(built, who, there, scale):
        # A shorter stretch would miss the fades and pauses in which the contenders differ.
        return measure.recorded_interval(built, who, there, SMALL_MESSAGE, 60 * max(scale, 1))

    return Suite("Recorded links", "Messages of 16 KiB during the first 60 s of each recording; --scale can only "
                 "lengthen that. The queue delay is that of the data's direction, over time.",
                 [Case(name, link(text, back=back, history=True), UNTUNED, columns, run)
                  for name, (text, back) in links.items()])


WAIT = Suite("The longest wait", "Ordered messages of 1 MB for 20 s. The link can carry one every 0.42 s.", [
    interval_case("20 Mbit/s, 80 ms, 1 % loss", loss_path("", 20, 80, 1)[1], 20, MB,
                  columns=[LONGEST_WAIT, MEGABITS])])
REQUEST = Suite("Requests", "A request and a reply of 70 kB each, after 1 s of warm-up. Lower is better.", [
    request_case("100 Mbit/s, 80 ms, no loss", CLEAN_REQUEST_PATH, 2),
    request_case("100 Mbit/s, 10 ms, 1 % loss", LOSSY_REQUEST_PATH, 5)])
VARYING = Suite("Links that vary", "Messages of 16 KiB for 10 s. Each round draws a different link from the profile.",
                [interval_case(name, profile(name), 10) for name in ("lte", "starlink", "wifi-busy")])
BUNCHED = Suite("Bunched acknowledgements", "Messages of 16 KiB for 10 s over 20 Mbit/s and 2 ms.", [
    interval_case("Up to 100 ms apart", link("rate=20mbit,delay=1ms", back="delay=1ms,bunch=0:100ms"), 10)])
LONG = Suite("A long, fast path", "Messages of 64 KiB for 10 s. TCP's buffers may grow to 64 MiB.", [
    interval_case("1 Gbit/s, 100 ms", link(path("", 1000, 100)[1].text, setup=LARGE_TCP_BUFFERS), 10, 64 << 10,
                  [*UNTUNED, "rdt-loop"])])
CALLS = Suite("The cost of the blocking calls", "Messages of 64 KiB for 2 s over loopback at MTU 1500.", [
    interval_case("Against the event loop", NarrowLoopback, 2, 64 << 10, ["rdt-blocking", "rdt-loop"],
                  [*CPU, GOODPUT])])

SUITES = {"loop": LOOP, "loop1472": LOOP1472, "ping": PING, "pinglink": PINGLINK, "ping100": PING100, "link": LINK,
          "cpu": PACED, "wan": WAN, "short": SHORT, "bounded": BOUNDED, "fair": FAIR, "codel": CODEL,
          "incast": INCAST, "idle": IDLE, "wait": WAIT, "request": REQUEST, "varying": VARYING,
          "bunched": BUNCHED, "long": LONG, "calls": CALLS}
QUICK = ["loop", "ping", "short", "incast", "idle", "wait", "request"]  # every role


def quick(suites):
    """Each program once in every role, over loopback alone: figures that mean nothing."""
    for name in suites:
        for case in SUITES[name].cases[:2 if name == "short" else 1]:
            first = {}
            for who in case.contenders:
                first.setdefault(CONTENDERS[who][0], who)
            place = Loopback if case.needs_namespaces() else case.place
            yield dataclasses.replace(case, place=place, contenders=list(first.values()))
