#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Writes the first inputs of every fuzz target: tests/fuzz/corpus/TARGET/seed-*.

Run it again after a format changed.  What a fuzzer found stands beside them under other names and
is never touched.
"""
import gzip
import io
import json
import math
import pathlib
import pickle
import struct
import tarfile
import zipfile

CORPUS = pathlib.Path(__file__).resolve().parent / "corpus"


def put(target, inputs):
    folder = CORPUS / target
    folder.mkdir(parents=True, exist_ok=True)
    for old in folder.glob("seed-*"):
        old.unlink()
    for name, data in inputs.items():
        (folder / f"seed-{name}").write_bytes(data.encode() if isinstance(data, str) else data)


# ---- rdt ----

DATA, ACK, UPDATE, RETRANSMIT, PING, CLOSE, RESET = 0, 1, 2, 3, 4, 7, 8
PROBE, PATH, REPAIR = 5, 6, 9
INIT, COOKIE, ACCEPT, CONFIRM, VERSION = 16, 17, 18, 19, 20


def prefix(kind, flags=0, channel=0, seq=1, cid=0x01020304):
    return struct.pack("<QBBHIQ", seq, kind, flags, channel, cid, 0)


def ack(largest=9, ranges=((None, 2), (0, 3)), grants=((0, 1, 5000),)):
    body = struct.pack("<QQQIIIIHH", largest, 0, 65536, 8, 25, 7, 1, len(ranges), len(grants))
    for gap, below in ranges:
        body += bytes(([] if gap is None else [gap]) + [below])
    return body + b"".join(struct.pack("<HII", *grant) for grant in grants)


def chunk(payload=b"hello", message=0, length=None, offset=0, flags=0, tag=7, budget=0, patience=0):
    length = len(payload) if length is None else length
    head = struct.pack("<IIIHHQ", message, length, offset, len(payload), flags, tag)
    return head + (struct.pack("<II", budget, patience) if flags & 2 else b"") + payload


def repair(distance: int = 1, count: int = 1, row: int = 0) -> bytes:
    return struct.pack("<HHBBBB", distance, 0, count, 1, row, 0) + bytes(range(48))


LIMITS = struct.pack("<IIQII", 65536, 256, 1 << 20, 1000, 1452)
IDENTITY = struct.pack("<Q", 77) + bytes(range(16))


def init_body(version=3, cookie=b"", nonce=bytes(range(16))):
    return (struct.pack("<IBBH", version, 0, 0, len(cookie)) + nonce + struct.pack("<I", 0x55)
            + LIMITS + IDENTITY + cookie)


INIT_BODY = init_body()
ACCEPT_BODY = (struct.pack("<IBBH", 3, 0, 0, 0) + bytes(range(32)) + struct.pack("<I", 0x66) + LIMITS
               + IDENTITY)
COOKIE_BODY = bytes(range(16)) + b"\xc0" * 20
VERSION_BODY = bytes(range(16)) + struct.pack("<II", 9, 8)


def frame():
    put("frame", {
        "data": prefix(DATA) + chunk(),
        "two-chunks": prefix(DATA, channel=3) + chunk() + chunk(b"world!", 1, 4096, 90, 1),
        "update": prefix(UPDATE) + chunk(b"\0\0\x80\x3f", flags=2),
        "update-all-sent": prefix(UPDATE) + chunk(b"abcd", 0, 100, 96, 2 + 8, 7, 50, 5000),
        "update-end": prefix(UPDATE) + chunk(b"", 0, 100, 0, 2 + 16, 7, 50, 5000),
        "ack": prefix(ACK) + ack(),
        "long-varint": prefix(ACK) + struct.pack("<QQQIIIIHH", 1 << 62, 0, 1, 1, 1, 0, 0, 1, 0)
                       + b"\xff\xff\xff\xff\xff\xff\xff\x3f",
        "ack-first": prefix(RETRANSMIT, 3) + ack() + chunk(),
        "protected": prefix(DATA, 8, 5 * 16 + 1) + chunk(),
        "repair": prefix(REPAIR, 1, seq=9) + repair(4, 3, 2),
        "ping": prefix(PING).ljust(96, b"\0"),
        "probe": prefix(PROBE, 1).ljust(1472, b"\0"),
        "path": prefix(PATH) + bytes(8) + b"\1" * 8,
        "init": prefix(INIT, cid=0) + INIT_BODY.ljust(524, b"\0"),
        "cookie": prefix(COOKIE, seq=0) + COOKIE_BODY,
        "version": prefix(VERSION, seq=0) + VERSION_BODY,
        "reset": prefix(RESET, seq=0) + bytes(16),
        "empty": b"",
    })


def encrypted():
    newest = b"\0\0"
    put("encrypted", {
        "aes": b"\0" + newest * 8,
        "chacha": b"\1" + newest * 8,
        "replayed": b"\0" + newest * 6 + bytes(byte for age in range(8) for byte in (age, age % 4)),
        "bad-noise-init": b"\0" + newest * 2 + b"\0\x14\x80\1\1" + newest * 6,
        "bad-noise-accept": b"\0" + newest * 3 + b"\0\x14\x40\1\1" + newest * 4,
        "later-key": b"\0" + newest * 4 + b"\0\4\2\1\3" + b"\0\x08\x20\0" + newest * 2,
    })


def handshake():
    def say(op, body, shape=0, tail=b""):
        return bytes([op, 0, shape, len(body)]) + body + tail

    put("handshake", {
        "init": say(0, INIT_BODY),
        "init-twice": say(0, INIT_BODY) * 2 + b"\3\x64\0" + say(0, INIT_BODY, 64),
        "crowd": b"".join(say(0, init_body(nonce=bytes([n]) * 16))
                          for n in range(12)),
        "accept": say(1, ACCEPT_BODY),
        "refused": say(1, b"\3\0\0\0\0\1\0\0" + bytes(84)),
        "damaged": b"\2\x1a\0\1\2\x30\0\0\3\x64\0\2\x1c\0\7",
        "other-types": say(0, INIT_BODY, 1 + 4, b"\4\x55\0\0\0") + say(1, ACCEPT_BODY, 1, b"\x13"),
        "with-cookie": say(0, init_body(cookie=b"\xc0" * 20)),
        "cookie": say(1, COOKIE_BODY, 1, bytes([COOKIE])) * 2 + b"\2\0\0\0",
        "future": say(0, init_body(9)) * 3,
        "version": say(1, VERSION_BODY, 1, bytes([VERSION])),
        "reset": say(1, bytes(16), 1, bytes([RESET])) + say(0, bytes(60), 1 + 4 + 32,
                                                            bytes([PING]) + b"\x55\0\0\0"),
        "body-init": INIT_BODY.ljust(524, b"\0"),
        "body-cookie": COOKIE_BODY,
        "body-version": VERSION_BODY,
        "body-accept": ACCEPT_BODY,
    })


def endpoint():
    honest, forging = bytes([0]), bytes([1])
    limits = bytes([0, 7, 7, 3, 4]) * 2  # messages, incoming, posts, pool messages of 4096
    tight = bytes([2, 0, 0, 0, 0]) * 2
    connect, turn = b"\0", b"\x0f\x0f"

    def send(side=0, shape=0, channel=1, length=20):
        size = struct.pack("<H", length) if shape & 32 else bytes([length])
        return bytes([side << 7 | 1, 0, shape, channel]) + size

    def edit(at, delta):  # the first datagram under way, and all of them after that
        return b"\x0c\0\4\0" + struct.pack("<HB", at, delta) + b"\x0a\x1f"

    def body(kind, flags, data):
        return b"\x0c\0\6" + bytes([kind, flags, len(data)]) + data + b"\x0a\x1f"

    def made_up(side, kind, flags, data, shape=0):
        return bytes([side << 7 | 13, shape, kind, flags, 0, len(data)]) + data

    ordered = b"".join(send(0, 1, 2, n) for n in range(6))
    best_effort = send(0, 1 + 2 + 8 + 64)

    def early(length: int, pool_doublings: int = 3, message_doublings: int = 0) -> bytes:
        """A first offer fetches the early window, and the second uses it."""
        sides = bytes([pool_doublings << 5 | 5, 7, 7, 3, message_doublings]) * 2
        return honest + sides + connect + turn + send(0, 32, 1, 3000) + turn + send(0, 32, 1, length) + turn

    # Each burst loses its second packet.  The first ones show the path to be lossy, and the others get repairs.
    fixed_window = bytes([5, 7, 7, 3, 4]) * 2
    wait, deliver, lose_second = b"\x0e\x64\0\7", b"\x0a\x1f", b"\x0c\1\0"
    answer = b"\x89\7" + b"\x85\0" * 2 + b"\x87" * 2 + deliver + b"\x09\7"
    lossy_bursts = (send(0, 32, 1, 4000) * 2 + b"\7" * 4 + lose_second + wait + deliver + answer
                    + b"\7" * 3 + wait + deliver + answer) * 8

    post_second, refuse, cancel_second = b"\x83\0\1\1\1\0", b"\x95\1", b"\x14\1"
    put("endpoint", {
        "early-posted-late": early(20000) + post_second + turn,
        "early-in-one-chunk": early(1000) + post_second + turn,
        "early-refused": early(20000) + refuse + turn,
        "early-cancelled": early(20000) + cancel_second + turn,
        "early-short-pool": early(20000, pool_doublings=1, message_doublings=3) + post_second + turn,
        "repairs": honest + fixed_window + connect + turn + lossy_bursts,
        "forged-repairs": forging + fixed_window + connect + turn + lossy_bursts
                          + b"".join(made_up(1, REPAIR, 1, repair(40, 3, row)) for row in range(3))
                          + made_up(0, ACK, 0, ack(3, ((None, 0),), ((0x1001, 40, 0xFFFF),))) + turn,
        "small": honest + limits + connect + turn + send() + turn,
        "both-ways": honest + limits + connect + turn + (send() + send(1)) * 3 + turn * 2,
        "offer": honest + limits + connect + turn + send(0, 32, 3, 30000) + turn
                 + b"\x83\0\3\1\1\0" + turn * 3,
        "posted-ahead": honest + limits + connect + turn + b"\x83\0\1\0\x10\x75"
                        + send(0, 32, 1, 25000) + turn * 3,
        "tight": honest + tight + connect + turn + send() * 6 + turn * 4,
        "ordered-with-loss": honest + limits + connect + turn + ordered
                             + b"\x07\x0c\0\0\x0a\x1f\x07" + turn * 2,
        "budget-with-loss": honest + limits + connect + turn + send(0, 2 + 32 + 64, 1, 9000)
                            + b"\x07\x0c\0\0\x0a\x1f\x07" + turn * 4,
        "ordered-best-effort-with-loss": honest + limits + connect + turn + best_effort + turn * 2 + best_effort
                                         + b"\x07\x0c\0\0" + best_effort + turn * 4,
        "too-late-to-start": honest + limits + connect + turn + send(0, 2 + 32 + 128, 1, 3000) * 6 + turn * 4,
        "unread-channel": honest + limits + connect + turn + (send(0, 32, 2, 4000) + turn) * 7 + send() + turn,
        "deadline": honest + limits + connect + turn + send(0, 2 + 32 + 128, 1, 9000)
                    + b"\x07\x0c\0\0\x0e\xff\xff\x10" + turn * 4,
        "reordered": honest + limits + connect + turn + send(0, 32, 1, 4000)
                     + b"\x07\x07\x0c\0\2\x0c\1\3\x0c\0\1" + turn * 2,
        "damaged": honest + limits + connect + turn + send() + b"\7" + edit(40, 1) + turn
                   + send() + b"\7\x0c\0\5\x20\0" + turn,
        "closed-while-busy": honest + limits + connect + turn + send(0, 32, 1, 30000) + b"\7\x0a\2"
                             + b"\6\0\x10\x86\0\1" + turn * 2,
        "silence": honest + limits + connect + turn + send() + b"\x0e\xff\xff\x10" * 3 + turn,
        "connect-both": honest + limits + b"\0\x80\0\x80" + turn * 2 + send() + send(1) + turn,
        "given-up": honest + limits + connect + b"\7\x0c\0\0" + b"\x0e\xff\xff\x0c" * 8,
        "stray-from-elsewhere": honest + limits + connect + turn + b"\x8d\x50\0\0\0\1\2\3\4\x3c"
                                + bytes(60) + turn,
        "forged-chunk": forging + limits + connect + turn + send() + b"\7"
                        + edit(24 + 8, 200) + turn,
        "forged-ack": forging + limits + connect + turn + send() + turn + send() + b"\7"
                      + body(ACK, 0, ack()) + turn,
        "forged-bodies": forging + limits + connect + turn
                         + made_up(1, DATA, 0, chunk(b"x" * 40, 0, 100000))
                         + made_up(1, UPDATE, 2, ack(1, ((None, 1),)) + chunk(b"yyyy", 5, 4, 0, 3))
                         + made_up(0, ACK, 0, ack(3, ((None, 0),), ((1, 0, 1 << 31),)))
                         + made_up(0, CLOSE, 0, b"\1\0\0\0") + made_up(1, PING, 1, bytes(72)) + turn,
        "forged-messages": forging + limits + connect + turn
                           + b"".join(made_up(1, DATA, 1, chunk(b"abc", n, 9, 3 * (n % 3), n % 2))
                                      for n in range(12)) + turn,
        "forged-budgets": forging + limits + connect + turn
                          + b"".join(made_up(1, UPDATE, 1, chunk(b"abcdefgh", n, 64, 8 * n, 2 + 8,
                                                                 7, 60, 1 << 31))
                                     + made_up(1, UPDATE, 1, chunk(b"", n, 64, 0, 2 + 16, 7, 60))
                                     for n in range(6)) + turn,
        "strangers": forging + limits + connect + turn + made_up(1, DATA, 0, chunk(), 64)
                     + made_up(1, INIT, 0, INIT_BODY.ljust(255, b"\0"), 16) + turn,
    })


def net_record() -> None:
    packets = b""
    for i, kind in enumerate([3, 5, 5, 4, 6, 7, 7] * 3):
        head = struct.pack("!IBQQHHxIIIIII", 0x6E726501, kind, 1, 2, 20, 10, i + 1, i * 90000,
                           i // 7 + 1, i, i // 3, 900)
        packets += bytes([50]) + head + struct.pack("!HBIIHHBiI", i, 0, 50000, 9000, 9, 8, 1, 20000, 700)
    put("net_record", {"listener": b"\0" + packets, "client": b"\1" + packets})


def texts():
    put("link", {
        "all": "loss=5%,burst=4,delay=2ms,jitter=500us,reorder=1%,duplicate=1%,corrupt=1%,"
               "rate=100mbit,queue=64k,mtu=1500,seed=7",
        "pair": "burst=1:20", "empty": "", "fraction": "loss=0.05,rate=1.5gbit", "bad": "loss=101%",
        "unknown": "speed=3", "twice": "seed=1,seed=2", "two-lines": "lo\nss=1",
        "down": "rate=1mbit,codel,outage=1s:2s,down.profile=lte,down.loss=1%",
    })
    put("link_trace", {
        "mahimahi": "trace=t,delays=d,offset=1s,codel=1ms:2ms:ecn\n0\n3\n3\n10\n",
        "csv": "trace=t,pause=1ms:3ms\n# a\ntime_s,rate_mbit,delay_ms,loss_percent\n0,12,20,0\n0.5,0,,1e1\n",
        "columns": "trace=t,duplicate=50%\n\ufeffloss_percent, time_s\r\n,1e9\r\n.5,1000000001 # a\r\n,\r\n",
        "profile": "starlink,police=2mbit:30k,bunch=0:9ms\n",
    })
    put("scenario", {
        "all": "link l rate=1gbit\nscenario a long whole # b\n"
               "job parameters=1.5k batch=4 micro-batch=2 steps=8 loops=2 costs=0.6 codec=rot8 optimizer=sgd planned\n"
               "machine m count=2 sample=1ms noise=5% home link=l\nmedium rate=4mbit\n"
               "at step=2 m pause=1s every=2 times=3\nat time=1min all speed=0.5\n"
               "expect mode=sync views=..4 ratio=1.2\nexpect never stands-by=m overlap=no\n",
        "incomplete": "scenario a\nmachine m sample=1s",
    })
    put("addr", {
        "v4": "127.0.0.1:7171", "v6": "[fe80::1%2]:77", "mapped": "[::ffff:1.2.3.4]:1",
        "no-port": "1.2.3.4", "long": "[1:2:3:4:5:6:7:8%4294967295]:65535", "empty": "",
    })


# ---- cluster ----

def message(kind, body=b"", step=0, first=0, count=0, aux=0):
    return struct.pack("<BBHIQQQIIQQQ", 1, kind, 0, len(body), 99, 1, step, first, count, aux, 0,
                       0) + body


def text(value):
    return struct.pack("<H", len(value)) + value.encode()


MODEL = '{"input": [2], "layers": [{"dense": 3}, "relu", {"dense": 2}], "loss": "cross_entropy"}'


def welcome():
    sets = b"".join(bytes([n]) * 16 + struct.pack("<QIBI", 40, 6, 0, n - 1) + text(f"/i{n}")
                    + text(f"/l{n}") + text("last" * (n - 1))
                    for n in (1, 2))
    return (struct.pack("<QQIIIIBddd", 17, 7, 2, 16, 4, 32, 0, 1 / 255, 0.5, 0.25)
            + struct.pack("<IIIId", 1, 2, 3, 1, 0.5) + sets
            + struct.pack("<I", len(MODEL)) + MODEL.encode()
            + struct.pack("<BB8dQQIIdB", 2, 1, *[0.5] * 8, 10, 3, 4, 10, 0.2, 1))


PRODUCT = struct.pack("<BB6Q16x", 0, 0, 1, 2, 2, 2, 0, 0)
SEARCH = struct.pack("<BB6Q4BId", 3, 36, 1, 2, 2, 2, 0, 0, 2, 0, 0, 0, 1, 0)
PEERS = struct.pack("<BHI16xHB", 1, 3, 2, 7171, 0)


def panel_chunk(kind: int) -> bytes:
    return struct.pack("<BIIQIQQ", kind, 2, 0, 1, 0, 1, 0)


def cluster_messages():
    join = struct.pack("<QI", 77, 4) + text("node-1")
    view = struct.pack("<BHHBHHHI16xH", 2, 1, 2, 1, 4, 1, 0, 2048, 7171)
    status = struct.pack("<BQ124xBII22x4fB", 1, 9, 1, 2048, 250, 600, 2, 40, 45, 0)
    metrics = struct.pack("<18fIB3sI5f", *[0.5] * 18, 0, 3, b"gpu", 0, *[0.5] * 5)
    put("message", {
        "join": message(1, join), "welcome": message(2, welcome()),
        "product": message(2, struct.pack("<Q", 4096) + b"Zen", aux=1),
        "refuse": message(3, text("the run is full")), "ready": message(4, bytes(8) + b"\1\0"),
        "view": message(20, view), "status": message(14, status), "chunk": message(8, bytes(40)),
        "evaluated": message(10, struct.pack("<dI", 0.5, 3) * 2, count=2), "bye": message(16),
        "metrics": message(120, metrics),
        "block": message(12, PRODUCT), "peers": message(50, PEERS), "part": message(8, panel_chunk(1) + bytes(16)),
    })


def collective() -> None:
    def part(kind: int, first: int, count: int, how: int = 0) -> bytes:
        return struct.pack("<BHQIIIId", 5 + 8 * how, 32 + (12 if kind in (0, 3) else 4), 0, kind, 0, first, count, 1)

    def group(schedule: int, rank: int) -> bytes:  # three ranks, leaves and floats
        return struct.pack("<BBBH3B", schedule, 2, rank, 2, 0, 1, 1)

    put("collective", {
        **{f"owner-{s}": group(s, 0) + part(0, 1, 1) + bytes([0]) + part(0, 2, 1) for s in range(5)},
        **{f"total-{k}": group(2, 1) + bytes([k]) + part(k, 0, 0) for k in range(5)},
        # In segments: the header comes first, comes last, or the message never ends and is repeated.
        **{f"segments-term-{how}": group(0, 0) + bytes([0]) + part(0, 1, 1, 16) + 2 * part(0, 2, 1, how)
           for how in (16, 17, 18)},
        **{f"segments-total-{how}": group(0, 1) + bytes([0]) + 2 * part(0, 0, 0, how) for how in (16, 17, 18)},
    })


def coordinator():
    join, ready, answer, answer_all, damage, forge, save, time, close, stop = range(10)

    def op(kind: int, slot: int = 0, arg: int = 0) -> bytes:
        return bytes([10 * slot + kind, arg])

    def joined(slot: int, instance: int) -> bytes:
        return op(join, slot, instance) + op(ready, slot)

    def running(nodes: int, options: int = 0) -> bytes:
        return bytes([nodes - 1 + 4 + options]) + b"".join(joined(n, n) for n in range(nodes)) + work(3)

    def work(rounds: int) -> bytes:
        return op(answer_all, 0, rounds)

    def forged(kind: int, first: int = 0, count: int = 0, aux: int = 0, body: bytes = b"") -> bytes:
        return op(forge, 0, kind) + struct.pack("<QIIQB", 0, first, count, aux, len(body)) + body

    put("coordinator", {
        "one": running(1), "evaluated": running(2, 8 + 64), "ring": running(4, 32),
        "two": running(2) + op(answer, 1) * 2 + op(close),
        "rewound": running(1, 8 + 16) + work(12) + op(save) + op(close) + joined(1, 1) + joined(0, 0),
        "damaged": running(2) + work(2) + op(damage, 1) + bytes([9, 77]),
        "not-finite": running(1) + forged(26, 1), "samples": running(1) + forged(6, 0, 1, body=bytes(8)),
        "straggler": running(3) + op(time, 0, 50) + forged(28, aux=10**9) + op(time, 0, 50),
        "same-instance": running(2) + joined(2, 1), "silence": running(1) + op(time, 0, 160) * 8,
        "stop": running(1, 16) + op(stop),
    })


CONFIG = """{
  "model": %s, // two in, two out
  "data": {"train": {"images": "/proc/self/exe", "labels": "/proc/self/exe"},
           "test": {"images": "/proc/self/exe", "labels": "/proc/self/exe"},
           "train_limit": 10, "test_limit": 10, "augment": {"shift": 0, "flip": 0},
           "normalize": {"scale": 1, "mean": 0, "deviation": 1}},
  "train": { /* more */ "strategy": "sync", "reduce": "star", "epochs": 2, "batch": 64, "leaf": 32,
    "seed": 1, "drop_last": false, "optimizer": {"name": "adam", "lr": 0.1, "weight_decay": 0.001}},
  "cluster": {"nodes": 2, "min_nodes": 1, "wait_s": 60, "dead_ms": 2500, "kernel": ""}
}
""" % MODEL


def configs():
    put("config", {
        "good": CONFIG,
        "set": "!train.optimizer.lr=0.2\n" + CONFIG,
        "set-unknown": "!train.epoch=2\n" + CONFIG,
        "unknown-key": CONFIG.replace('"batch"', '"batsh"'),
        "wrong-type": CONFIG.replace("64", '"64"'),
        "range": CONFIG.replace('"epochs": 2', '"epochs": -1'),
        "model": CONFIG.replace('"relu"', '{"dense": 99999999}, "sigmoid", "tanh"'),
        "comment": CONFIG.replace("*/", ""),
        "tuning": CONFIG.replace('"relu"', '{"normalize": {"mean": [0, 1], "deviation": [1, 2]}}').replace(
            '"seed"', '"freeze": ["0"], "new_head": true, "class_weights": {"a": 0.5, "b": 2}, "seed"'),
        "table": CONFIG.replace('"images": "/proc/self/exe", "labels": "/proc/self/exe"',
                                '"table": "/proc/self/exe", "label": "the class"'),
        "targets": CONFIG.replace('"labels"', '"targets"'),
        "short": '{"model": {}, "data": {}}', "deep": "[" * 300, "empty": "", "nul": "{\0}",
    })


# ---- nn ----

def npy(dictionary, data, version=1):
    head = dictionary.encode()
    return (b"\x93NUMPY" + bytes([version, 0]) + struct.pack("<H" if version == 1 else "<I", len(head))
            + head + data)


def arrays():
    shape = "{'descr': '<f4', 'fortran_order': %s, 'shape': %s, }" + " " * 10 + "\n"
    six = struct.pack("<6f", *range(6))
    put("npy", {
        "two": npy(shape % ("False", "(2, 3)"), six),
        "fortran": npy(shape % ("True", "(2, 3)"), six),
        "row": npy(shape % ("False", "(6,)"), six),
        "double": npy((shape % ("False", "(3,)")).replace("f4", "f8"), six),
        "version-2": npy(shape % ("False", "(6,)"), six, 2),
        "huge": npy(shape % ("False", "(4294967296, 4294967296)"), six),
        "three": npy(shape % ("False", "(1, 2, 3)"), six),
        "short": npy(shape % ("False", "(2, 4)"), six),
    })


def tensors(header, data):
    return struct.pack("<Q", len(header)) + header.encode() + data


def safetensors():
    def entry(name, shape, begin, end):
        return f'"{name}":{{"dtype":"F32","shape":{shape},"data_offsets":[{begin},{end}]}}'

    model = ",".join((entry("0.weight", [3, 2], 0, 24), entry("0.bias", [3], 24, 36),
                      entry("2.weight", [2, 3], 36, 60), entry("2.bias", [2], 60, 68)))
    put("safetensors", {
        "model": tensors("{" + model + "}", bytes(68)),
        "metadata": tensors('{"__metadata__":{"a\\u0022":"b"},' + model + "}", bytes(68)),
        "scalar": tensors("{" + entry("x", [], 0, 4) + "}", bytes(4)),
        "overlap": tensors("{" + entry("x", [2], 0, 8) + "," + entry("y", [2], 4, 12) + "}", bytes(12)),
        "huge": tensors("{" + entry("x", [1 << 40, 1 << 40], 0, 8) + "}", bytes(8)),
        "long-head": struct.pack("<Q", 1 << 60) + b"{}", "spaces": tensors(" { } ", b""),
    })


def idx():
    shape = "{'descr': '%s', 'fortran_order': %s, 'shape': %s, }\n"
    images = struct.pack(">IIII", 0x803, 3, 2, 2) + bytes(range(12))
    labels = struct.pack(">II", 0x801, 3) + bytes([0, 1, 2])

    def pair(flags, first, second, classes=9, limit=0):
        return bytes([flags, classes]) + struct.pack("<HH", limit, len(first)) + first + second

    put("idx", {
        "plain": pair(0, images, labels), "gzip": pair(3, images, labels),
        "mixed": pair(1, images, labels), "limit": pair(0, images, labels, limit=2),
        "real-gzip": pair(0, gzip.compress(images, mtime=0), gzip.compress(labels, mtime=0)),
        "cut-gzip": pair(0, gzip.compress(images, mtime=0)[:-5], labels),
        "label": pair(0, images, labels, classes=1),
        "swapped": pair(0, labels, images), "short": pair(2, images[:-1], labels),
        "huge": pair(0, struct.pack(">III", 0x802, 0xffffffff, 0xffff) + bytes(9), labels),
        "counts": pair(0, images, labels[:7] + b"\2" + labels[8:]),
        "npy": pair(0, npy(shape % ("|u1", "False", "(3, 2, 2)"), images[16:]), labels),
        "npy-fortran": pair(0, npy(shape % ("<f8", "True", "(3, 2)"), struct.pack("<6d", *range(6))),
                            npy(shape % ("<i4", "False", "(3,)"), struct.pack("<3i", 2, 0, 1))),
        "npy-nan": pair(0, npy(shape % ("<f4", "False", "(3, 1)"), struct.pack("<3f", 1, 2, math.nan)),
                        labels),
    })


def csv():
    def table(text, column="last", classes=3, limit=0):
        return bytes([classes - 1, limit, len(column)]) + (column + text).encode()

    put("csv", {
        "plain": table("1,2,0\n3,.5,1\n"), "first": table("0,1\n1,2e3\n", "first"),
        "named": table("a,b,c\n1,0,3\n", "b"), "tabs": table("a\tb\r\n1\t0\r\n"),
        "quoted": table('"a;""b""";c\n"1";2\n', 'a;"b"'), "limit": table("1,0\n2,1\nx\n", limit=2),
        "label": table("1,3\n"), "short": table("1,2,0\n1,0\n"), "open": table('1,"0\n'),
        "empty-lines": table("\n\r\n1,0\n\n"), "only-names": table("a,b\n"),
        "targets": table("a,b,c,d\n1,0,3,2.5\n", "c, a", classes=2),
        "gzip": table("") + gzip.compress(b"1,2,0\n", mtime=0),
    })


def data_frame(is_number, numbers, text):
    """The file that the Python package writes for a data frame."""
    count = sum(is_number)
    tensors = {"numbers": ("F64", [len(numbers) // count, count], struct.pack(f"<{len(numbers)}d", *numbers)),
               "is_number": ("BOOL", [len(is_number)], bytes(is_number)), "text": ("U8", [len(text)], text)}
    header, data = {"__metadata__": {"gradwire_frame": "1"}}, b""
    for name, (dtype, shape, content) in tensors.items():
        header[name] = {"dtype": dtype, "shape": shape, "data_offsets": [len(data), len(data) + len(content)]}
        data += content
    head = json.dumps(header, separators=(",", ":")).encode()
    return struct.pack("<Q", len(head)) + head + data


def tables():
    text = 'id,a,site,wet,y\n1,1.5,n,yes,fern\n2,NA,s,no,moss\n3,"$1,200.5",w,no,fern\n4,7%,,yes,moss\n'
    put("table", {
        "mixed": b"\3" + text.encode(), "utf-16": b"\x11" + text.encode("utf-16"),
        "german": b"\5sep=;\rTitel\r;gr\xf6\xdfe;y\r0;1,5;1.234,5\r;;\r1;2;3\r",
        "spaces": b'\x28# y a b\n1 2e3 "x y"\n2\t4 z\n', "numbered": b"\0" b"0,1,2\n.5,1,0\n2,3,1\n",
        "json-lines": b'\3{"a": 1.5, "b": "x\\"", "y": 0}\n{"y": 1, "a": NaN, "c": [{}]}\n{"b": true, "y": 1}\n',
        "json-list": b'\5[{"a": 1e99, "y": 2}, {"": null, "y": 99999999999999999999}]',
        "errors": b"\1a,b,y\n#DIV/0!,Err:502,0\n-inf,p,1\n2,q,#REF!\n", "arff": b"\0% a\n@relation b\n@data\n1,0\n2,1\n",
        "stray-quotes": b'\3a,b,y\n1,"p,0\n2,q,1\n3,r",0\n4,s,1\n',
        "libsvm": b"\x081 qid:1 2:0.5\n0 1:1 3:2 # c\n",
        "date": b"\1Mon, 15th Mar 2021 2:30:00.5 pm GMT+01:00", "numeric-date": b"\0" b"03/15/21T14:30Z",
        "robust": b"\x87d,t,n,c,y\n2021-03-15 08:00,a b,1,p,1\n16.3.2021,b a c,-9,q,2\n,,5,p,3\n20210317,c,9,,4\n",
        "frame": b"\x87" + data_frame([1, 0, 1, 1], [20210315, 0.1, 1, math.nan, -9, 2, 20210317, math.inf, 1e16],
                                      b'"d","t","n","y"\n"a b"\n""\n"b"\n'),
        "numeric-frame": b"\1" + data_frame([1, 1], [1.5, 0, math.nan, math.nan, 2, 0.25], b'"a","y"\n'),
        "two-headers": b"\x60a,b,y\np,q,r\ns,t,u\nb,a,y\nq,p,r\nt,v,u\n"})


def schemas():
    put("schema", {"table": json.dumps({
        "version": 1, "inputs": 2, "bytes": False, "header": True, "decimal": ".",
        "columns": [{"name": "a", "role": "number"},
                    {"name": "b", "role": "category", "categories": ["p", "q"]},
                    {"name": "y", "role": "answer"}],
        "answers": ["y"], "classes": ["1", "2"], "features": [[2, 0.5], [0.5, 0]],
        "targets": [[1, 2]], "split": {"fraction": 0.3, "seed": 1}}).encode(), "robust": json.dumps({
        "version": 2, "inputs": 53, "bytes": False, "header": True, "decimal": ".",
        "columns": [{"name": "a", "role": "number", "sentinel": 3, "log": 1, "range": [0, 2], "bins": 2,
                     "knots": [0, 1, 2], "mark_missing": True},
                    {"name": "b", "role": "text", "categories": ["p", "r"], "open": True},
                    {"name": "d", "role": "date", "calendar": True, "clock": True, "day_first": True,
                     "zone_months": [3, 192], "zone_name": "EST", "spelling": 1},
                    {"name": "y", "role": "answer", "log": 1}],
        "answers": ["y"], "classes": ["1", "2"], "features": [[1, 0.5], [0, 0], [18000, 100]],
        "targets": [[1, 2]], "split": {"fraction": 0, "seed": 1}}).encode()})


def archives():
    def archive(method, dtype, shape, labels):
        head = "{'descr': '%s', 'fortran_order': False, 'shape': %s, }"
        out = io.BytesIO()
        with zipfile.ZipFile(out, "w") as file:
            file.writestr(zipfile.ZipInfo("x.npy"), npy(head % (">f2", (2, 2)), bytes(range(8))), method)
            file.writestr(zipfile.ZipInfo("y.npy"), npy(head % (dtype, shape), labels), method)
        return out.getvalue()

    put("npz", {"strings": archive(zipfile.ZIP_STORED, "<U1", (2,), "ab".encode("utf-32-le")),
                "one-hot": archive(zipfile.ZIP_DEFLATED, "|b1", (2, 2), b"\1\0\0\1")})


def archive_names():
    archive, member = io.BytesIO(), tarfile.TarInfo("long/" * 21 + "e.npy")
    with zipfile.ZipFile(archive, "w") as file:
        file.writestr(zipfile.ZipInfo("e.npy"), "")
    put("archive_names", {"zip": archive.getvalue(), "gnu": member.tobuf(tarfile.GNU_FORMAT),
                          "pax": member.tobuf(tarfile.PAX_FORMAT)})


def number_lists():
    put("number_list", {"plain": "0.5, -0.012345678901234567,7,-0]", "rare": "1e-05, 2.5E+300, 4.9e-324,1e999]",
                        "long": "0.12345678901234567890123456789012]", "point": "1.e5]", "zero": "-01.5]",
                        "hex": "0x1p3]", "comma": "1,]", "cut": "1.5, 2", "many": "1," * 16 + "1]"})


def record_files():
    head = "{'descr': '%s', 'fortran_order': False, 'shape': %s, }"
    vectors = npy(head % ("<f2", (2, 2)), bytes(8))
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as file:
        file.writestr(zipfile.ZipInfo("e.npy"), vectors, zipfile.ZIP_DEFLATED)
        file.writestr(zipfile.ZipInfo("id.npy"), npy(head % ("<U1", (2,)), "a\u20ac".encode("utf-32-le")))
    tensors = json.dumps({"e": {"dtype": "BF16", "shape": [2, 2], "data_offsets": [0, 8]},
                          "id": {"dtype": "I16", "shape": [2], "data_offsets": [8, 12]}}).encode()
    put("records", {
        "npy": b"\0\0" + vectors,
        "npz": b"\0\0" + archive.getvalue(),
        "safetensors": b"\0\0" + struct.pack("<Q", len(tensors)) + tensors + bytes(12),
        "fvecs": b"\1\0" + struct.pack("<I2f", 2, 1, 2) * 2,
        "fbin": b"\3\0" + struct.pack("<2I2f", 1, 2, 1, 2),
        "table": '\0 id,0,1,e\n" a""",1.5,2,x\n,,,\n# c\n\nid,0,1,e\n b ,3,4,y\n',
        "counted": "\0 1,2,3,4,5,6\n" + "".join(f"{i},.5,.1,{i * 7},.2,.3\n" for i in range(11)),
        "json": '\0 {"id": "a", "e": 1}\n{"id": "b", "e": 2}\n',
        "lists": '\0 id,e\na,"[1, 2, 3, 4, 5, 6, 7]"\n',
        "words": "\0 1 2\nthe 0.5 1.5\n"})
    put("record_stream", {
        "text": "column x\nshape 2 1 f2 text\nrows 1\nAAa\u20ac\0rows 1\nBB\0end\n",
        "integers": "shape 2 1 u1 int\nrows 2\nAB9223372036854775807\0-1\0end\n",
        "roles": "note x\nchoice iv\nchoice v-\nend\n",
        "names": "a/b-0-of-2\na/b-1_of_3",
        "error": "shape 1 1 f4 none\nerror x\n"})


def images():
    import sys

    import numpy as np
    from PIL import Image

    sys.path.append(str(CORPUS.parents[1] / "e2e"))
    from image_files import bmp, bmp_runs, png, tiff

    def image(kind, mode):
        out, exif = io.BytesIO(), Image.Exif()
        exif[0x112] = 6
        Image.frombytes("RGB", (3, 2), bytes(range(0, 180, 10))).convert(mode).save(out, kind, exif=exif)
        return out.getvalue()

    ramp = np.arange(96, dtype="u1").reshape(3, 8, 4)
    put("image", {f"{kind}-{mode.lower()}": image(kind, mode) for kind, mode in (
        ("png", "RGBA"), ("png", "L"), ("jpeg", "RGB"), ("jpeg", "CMYK"), ("webp", "RGBA"), ("bmp", "RGB"),
        ("bmp", "1"), ("tiff", "CMYK"), ("tiff", "1"))} | {
        "png-interlaced": png(ramp.astype("u2"), True),
        "png-profile": png(ramp, tEXt=b"Raw profile type exif\0\nexif\n26\n4d4d002a0000000800010112000300000001000600000000"),
        "png-xmp": png(ramp, iTXt=b"XML:com.adobe.xmp\0\0\0\0\0<tiff:Orientation>6</tiff:Orientation>"),
        "bmp-rle4": bmp((8, 3), 4, b"\0\2\1\1" + bmp_runs(ramp[1:, :, 0] // 8, 4), 2, bytes(range(64))),
        "bmp-rle8": bmp((8, 3), 8, bmp_runs(ramp[..., 0] // 8, 8), 1, bytes(range(64))),
        "bmp-masks": bmp((8, -3), 32, ramp.tobytes(), 3, masks=(1, 6, 0xff00, 0xff000000), header_len=56),
        "tiff-tiles": tiff(ramp[..., :1].astype("i2"), 0, tile=16, order=">"),
        "tiff-planes": tiff(ramp.astype("f4"), 2, planar=True, tags={338: [1]})})
    put("image_table", {"labels": b"\x0a" + b"image,kind\na.png,x\n,y\nb.jpg,\n", "paths": b"\0a.png\n\nb c.webp\n",
                        "targets": b"\x05" + b"a;file;b\n1,5;a.tif;2\n3;\"b;.bmp\";NA\nTotal;;2\n"})


def codecs():
    payload = struct.pack("<2H", 0x3f80, 0x4000) + struct.pack("<2H", 2, 0xc000) + struct.pack("<f", -0.3) * 40
    counts = {"f32": 9, "bf16": 33, "f16": 33, "int8": 100, "topk": 65540}
    put("codec", {name: struct.pack("<BII", kind, 0, count - 1) + payload
                  for kind, (name, count) in enumerate(counts.items())})
    block = bytes([127, 16, 1, 8, 1]) + bytes(range(256)) + bytes([3, 1, 0, 5, 2])
    put("packed", {"dense": struct.pack("<H2B", 513, 2, 0) + block + bytes(4),
                   "sparse": struct.pack("<H", 512) + (b"\x01" + b"\x55" * 32) * 2 + block,
                   "floats": struct.pack("<600f", *(i % 7 / 3 for i in range(600)))})


def secagg():
    faults = {"lose": b"\1", "repeat": b"\2\2", "alter": b"\3\x10\1\3", "resize": b"\0\4\x14\0"}
    put("secagg", {f"{name}-{stage}": bytes(6 * stage) + fault + bytes(24)
                   for name, fault in faults.items() for stage in range(4)})


def command_lines():
    lines = {"train": "train r --standalone 2 --threads 1 --set a=1 --out d --json",
             "serve": "serve --model a=b --queue 9 --listen :1 --nodes 2 --http :2 --wait 0",
             "matmul": "matmul a b -o c --op avg --check", "foreign": "eval m r --label x",
             "launch": "launch nearest a b --top 1 -o c", "hosts": "resume d --hosts a,b --remote-node n",
             "runs": "report" + " d" * 16, "sets": "plan r" + " --set a" * 64, "help": "top -h"}
    put("command", {name: line.replace(" ", "\n") for name, line in lines.items()})
    put("address_list", {"node": "192.0.2.1:7,[2001:db8::1]:7,desk:7",
                         "mpirun": "5.0;tcp://192.0.2.1,127.0.0.1:80;tcp6://[2001:db8::1]:81"})
    put("ticket", {"word": "gw1iqaaaaicamcakbqhbaequcymbuha6earcijrifiwc4mbsgq3dqor4h7777777777777qyzdfonvs4zlymfwxa3dfamop5qaaaiava"
                           "ablcddpi",
                   "addresses": b"\xfe\xc0\0\2\1\7\0" + b"\xff\xfd" + bytes(15) + b"\7\0" + b"\4desk\7\0"})
    put("hosts", {"names": "a,me@a,ssh://b:22,fd00::1," + "c" * 255, "file": "# x\na slots=2 max_slots=3\nb:4\nb\n",
                  "records": b"\x03\x00abc\x01\x00d\x00\x20e",
                  "output": "hello\ngradwire-login fd00::1 5\ngradwire-node 0.6.0\nwarning: w\ngradwire-node: --join"})


def federated():
    put("federated", {"plain": b"\0", "secure": b"\1", "new-group": b"\5", "kept-group": b"\15",
                      **{f"alter-{how}": bytes([how % 2, 3 + 3 * how, how, 1, 0, 0]) for how in range(10)}})


def segments():
    put("exchange", {f"{name}-{codec}": bytes([kind, codec, codec + 4]) + bytes(24)
                     for kind, name in enumerate(("sync", "local", "ssp", "auto", "plain")) for codec in (0, 3, 4)})


def library():
    def growth(stage):
        choice = 18  # makes fuzz_library.c parse the message as GROWTH
        cores = struct.pack("<IQ4I", 1, 0xFFFF, 16000, 14000, 0xFFFFFFFF, 1000)
        sockets = b"".join(struct.pack("<QH", 1 + i, 7172 + i) for i in range(3))
        report = bytes([stage]) + cores + sockets + struct.pack("<Q", 9)
        return bytes([choice, len(report)]) + report

    put("library", {"growth-measured": growth(1), "growth-paused": growth(4), "growth-bad-stage": growth(6)})


def group_report():
    """GROUP_REPORT for the target `elastic`, with the fields in the order of docs/protocol.md."""
    def counted(text):
        return struct.pack("<H", len(text)) + text

    head = struct.pack("<6QI3BQ", 3, 77, 48, 1, 5, 4, 3, 2, 0, 0, 0)
    pace = struct.pack("<B5Q", 1, 9, 10, 11, 2, 12)
    totals = struct.pack("<Q2I3Q3IQdQB", 3, 16, 4, 90, 140, 1440, 0, 2, 1, 7, 9.0, 48, 4)
    comparison = struct.pack("<BI2Q3d?", 0, 1, 70, 82, 0.7, 1.0, 0.05, True)
    times_and_work = struct.pack("<2Q?B16Q", 1, 2, True, 5, *range(16))
    findings = counted(b"in pass 1: 4 to 7") + b"\3" + counted(b"it is sparse") + struct.pack("<Q", 3)
    return b"\1" + head + pace + totals + comparison + times_and_work + findings


def feeds():
    scripts = {"intact": b"", "delayed": b"\x01" * 40,
               **{f"drop-{at}": bytes(at) + b"\x02" for at in (4, 10)},
               "resized": bytes(9) + b"\x03\x04", "not-finite": bytes(5) + b"\x03\0\0\x08" + b"\xff" * 8}
    put("follower", {f"{name}-{what}": bytes([kind]) + script for what, script in scripts.items()
                     for kind, name in enumerate(("plain", "int8", "topk", "overlap", "auto"))})


def framing():
    greeting, record = b"rdt-tcp1\xf0" + bytes(range(15)), struct.pack("<HH", 60, 24) + bytes(60)
    put("framing", {"records": greeting + 2 * record, "cut": greeting + record[:30], "ssh": "SSH-2.0-",
                    "no-segments": greeting + struct.pack("<HH", 60, 0) + bytes(60)})


def tunnel():
    def message(kind, value, body=b""):
        return struct.pack("<HBQI", 13 + len(body), kind, 1, value) + body

    put("tunnel", {"stream": message(1, 0) + b"".join(message(2, seq, b"data") for seq in (2, 0, 3, 1)) + message(3, 4),
                   "control": message(5, 65536) + message(4, 0, b"\1"), "twice": 2 * message(2, 1, b"x"),
                   "malformed": message(2, 0) + message(4, 0, b"\4") + message(6, 0) + message(5, 0) + message(1, 0)[:9]})
    title = b"rdt-cat tunnel 2\n"
    put("tunnel_greeting", {"first": b"rdt-cat tunnel 1\n", "named": title + b"ssh\n\ndb-2\n", "cut": title + b"ssh",
                            "many": title + 33 * b"a\n", "long": title + 33 * b"a" + b"\n"})


def sharing():
    head = bytes(48) + struct.pack("<IIHH", 60, 24, 1, 0)
    put("sharing", {"secondary": head + b"\x01" * 60, "primary": head + b"\x41" * 60, "cut": head + bytes(30)})


def files():
    want, data = b"\x31\x01" + bytes(40), b"\x97\x02" + bytes(150)
    put("files", {"want": want + b"\x09" + bytes(7), "want-too-much": want + b"\xff" * 8, "whole": data * 2,
                  "too-long": data * 3, "missing": data + b"\x01\x03"})


def split():
    """A report, and the last three formats of the target `elastic`."""
    def text(words):
        return bytes([len(words)]) + words.encode()

    def view(size, reason=""):
        address = bytes(10) + b"\xff\xff\x7f\0\0\1" + struct.pack("<H", 7171)
        peers = [struct.pack("<HI", rank, rank + 1) + address + b"\1" + address for rank in range(size)]
        return b"\x08" + struct.pack("<QQHH", 7, 9, 0, size) + b"".join(peers) + text(reason)

    def fragment(tag, number, payload=b"", sender=0):
        body = struct.pack("<QIIQQQ", 3, sender, tag, number, len(payload), 0) + payload
        return bytes([len(body)]) + body

    put("elastic", {
        "report": group_report(),
        "stage": b"\x07" + struct.pack("<HHHHBQQ", 255, 256, 256, 2, 15, 40, 1 << 20) + text("block 0 to block 7"),
        "ranks": view(3), "absent": view(0, "no process with RANK=1 of WORLD_SIZE=2"),
        "parcels": b"\x09" + fragment(0, 1, b"[2]") + fragment(0, 0, b"[1]") + fragment(2, 0, sender=1) + fragment(3, 0)})


def service():
    attach, release, cache, multiply, combine, attach_file, cache_typed, search = range(1, 9)

    def request(kind, regions, shape=(1, 4, 4, 4), f64=0, tail=b""):
        places = b"".join(struct.pack("<I4xQd", region, 0, 1) for region in regions)
        body = struct.pack("<4I4Q", kind, 7, f64, 0, *shape) + places + tail
        return (bytes([len(body)]) if len(body) < 255 else struct.pack("<BH", 255, len(body))) + body

    def layout(strides=None, kind=b"\0", item=0):
        return struct.pack("<cB2xI2Q48x2Q48x", kind, item, 2 if strides else 0, 4, 4, *(strides or (0, 0)))

    def nearest(has_b, top):
        options = struct.pack("<2IQdQ", 2, has_b, top, 1, 16)
        return file(3, b"i", 8, 6000, (32, 8)) + request(search, [3, 1, 1, 2, 0], tail=options)

    def file(region, kind, item, offset, strides):
        array = struct.pack("<cBHIQ2Q48x2q48x", kind, item, 0, 2, offset, 4, 4, *strides)
        return request(attach_file, [region], tail=array)

    regions = request(attach, [0]) + file(1, b"i", 2, 100, (-2, 40)) + file(2, b"f", 8, 4096, (64, 8))
    calls = {"product": request(multiply, [2, 1, 1], f64=1) + request(release, [1]),
             "sum": request(combine, [2, 0, 1, 0], (1, 1, 16, 3), f64=1),
             "top": nearest(1, 4), "within": nearest(0, 0),
             "layouts": request(cache_typed, [3, 0], (1, 1, 64, 1), tail=layout() + layout(None, b"u", 1))
             + request(multiply, [0, 3, 1], tail=layout((1, 4)) + layout((0, 2)) + layout()),
             "cached": request(cache, [3, 0], (1, 1, 128, 1)) + request(cache_typed, [4, 1], (1, 1, 64, 1))
             + request(multiply, [0, 3, 4], f64=1)}
    put("service", {f"{name}-{check}": bytes([check]) + regions + call
                    for name, call in calls.items() for check in (0, 1)})


def panels() -> None:
    operand, pull, chunk, peers, block, cancel, progress, bounds, find, read, keep = range(11)
    position = struct.pack("<4Q", 0, 1, 16, 0)

    def record(kind: int, body: bytes = b"", slots: tuple[int, int] = (0, 0), aux: int = 0, length: int = 16) -> bytes:
        return struct.pack("<5BQQB", kind, 1, *slots, 0, aux, length, len(body)) + body

    def slice_of_two(idx: int) -> bytes:
        return record(block, PRODUCT, (0, 1), idx, 2)

    operands = record(operand, bytes(16)) + record(operand, bytes(16), (1, 0))
    put("matches", {"both_sides": SEARCH + struct.pack("<QQIIdIId", 0, 2, 0, 1, 0.5, 3, 0, 0.5)})
    put("operand_file", {"find": struct.pack("<QQBB", 1, 2, 3, 1) + b"/x.npy",
                         "window": struct.pack("<QQBBQQqQq", 1, 2, 8, 0, 128, 3, -16, 2, 4) + b"/x.npy",
                         "name": b"00000000000000a1-0-2-8-10",
                         "found": struct.pack("<12Q", 0, 1, 8, 0, 8, 2, 4, 4, 0, 2, 4, 16)})
    genotypes = struct.pack("<BBI4B", 1, 2, 16, 0, 1, 2, 255) + bytes([0xe4, 0x1b, 0, 0x55])
    put("palette", {"genotypes": genotypes, "booleans": struct.pack("<BBI2dB", 8, 1, 24, 0, 1, 5),
                    "floats": struct.pack("<BBI16f", 4, 4, 1200, *range(16)) + bytes(range(150)),
                    "plain": bytes([0, 0, 0, 1, 0, 0, 0, 2] * 300)})
    put("panels", {
        "packed": record(operand, genotypes, (0, 1)) + record(chunk, panel_chunk(0)),
        "pull_packed": record(peers, PEERS) + record(pull, slots=(0, 2)) + 2 * record(chunk, panel_chunk(3) + genotypes),
        "tile": operands + slice_of_two(0) + slice_of_two(1) + 2 * record(progress) + record(operand, length=0),
        "search": operands + record(bounds, bytes(8), (0, 2)) + record(block, SEARCH + b"\0\xff", (0, 1), 0, 1)
        + record(progress),
        "disk": record(find, struct.pack("<QQBB", 1, 2, 0, 0)) + 2 * record(read, position) + record(progress)
        + record(keep, position),
        "cancel": operands + slice_of_two(0) + record(cancel) + operands,
        "pull": record(peers, PEERS) + record(pull, slots=(0, 2)) + 2 * record(chunk, panel_chunk(1) + bytes(16)),
        "upload": operands + record(chunk, panel_chunk(0)) + record(chunk, panel_chunk(2))})


def match_store() -> None:
    lists = bytes([160, *range(160), 128, *range(128, 256)])
    searches = {"top": [3, 0], "long": [40, 0], "within": [0, 0], "mirrored": [0, 1]}
    put("match_store", {name + state: bytes(search) + lists + damage for name, search in searches.items()
                        for state, damage in (("", b""), ("-damaged", bytes(90) + b"\x01"))})


def decisions() -> None:
    def line(job: dict[str, object], plan: dict[str, object], third_role: str) -> str:
        times = {"sample_ns": 9000000, "leaf_ns": 1000, "wait_ns": 5000000, "rate_bps": 12500000, "rtt_ns": 900000}
        roles = ["active", "active", third_role]
        members = [{"is_present": True, "name": f"m-{i}", "role": role, "obstacle": "none", "is_leader": i == 0,
                    "has_state": i < 2, "is_ready": i < 2, "exchanges": 9, "times": times}
                   for i, role in enumerate(roles)]
        job = {"count": 900000, "parameters": 800000, "codec": "auto", "optimizer": "adaptive", "batch": 16,
               "micro_batch": 2, "steps": 9, "steps_total": 900, **job}
        ranks = [{"member": i, "count": 4, "cost": 8192, "speed": {"unit_time": 9}} for i in range(2)]
        plan = {"batch": 16, "micro_batch": 2, "size": 2, "scale": 1, "step_ns": 9e7, "ranks": ranks, **plan}
        return json.dumps({"policy": {"switch_gain": 0.05}, "finetune": {"is_used": True, "rank": 8},
                           "input": {"job": job, "members": members, "running": plan,
                                     "must_be_local": "is_local" in plan},
                           "decision": {"reason": "best", "winner": plan, "roles": roles}},
                          separators=(",", ":")) + "\n"

    costs: dict[str, object] = {"has_costs": True, "micro_batch": 16}
    put("decision", {
        "steps": line({}, {"codec": "rot8"}, "standby") + "m-2.link=1gbit\ndelay=5ms\nmicro_batch=1\nmode=sync",
        "costs": line(costs, costs, "standby") + "batch=64\nsteps=50\nparameters=1000\ncodec=rot6\noptimizer=sgd",
        "rounds": line({}, {"is_local": True, "codec": "int8", "period_ns": 5e8}, "follower") + "switch_gain=0.5"})


def main():
    for write in (decisions, frame, framing, tunnel, sharing, handshake, encrypted, files, split, panels, service, match_store,
                  endpoint, texts, command_lines, cluster_messages, collective, coordinator, configs,
                  arrays, safetensors, idx, csv, tables, schemas, archives, images, codecs, segments, feeds, federated, secagg,
                  net_record, library, record_files, archive_names, number_lists):
        write()
    print(f"{sum(1 for _ in CORPUS.rglob('seed-*'))} seeds")


if __name__ == "__main__":
    main()
