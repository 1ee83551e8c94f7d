# SPDX-License-Identifier: MIT
"""Measures a link from outside: datagrams with a number and a time, and what became of them.

    probe.py receive PORT SECONDS        prints the arrivals as JSON, once standard input has ended
                                         and nothing has come for SECONDS
    probe.py send ADDRESS PORT COUNT BYTES PER_SECOND
                                         prints the send times as JSON
    probe.py flood ADDRESS PORT SECONDS  trains of full packets, as fast as they go
"""
import json
import os
import select
import socket
import struct
import sys
import time

HEAD = struct.Struct("!Qd")  # number, seconds of a clock that all namespaces share
UDP_SEGMENT = 103
RECEIVE_BUFFER_FORCED = 33
FULL = 1400
TRAIN = 40
CATCH_UP = 0.002  # seconds; a longer burst after a stall could overflow the link's queue


def open_socket():
    door = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        door.setsockopt(socket.SOL_SOCKET, RECEIVE_BUFFER_FORCED, 32 << 20)
    except PermissionError:  # not the machine's root
        door.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
    return door


def receive(port, seconds):
    arrivals, sender_done = [], False
    with open_socket() as door:
        door.bind(("", port))
        door.settimeout(seconds)
        print("ready", flush=True)
        while True:
            try:
                datagram = door.recv(2 * HEAD.size)
            except TimeoutError:
                if sender_done:
                    break
                sender_done = bool(select.select([sys.stdin], [], [], 0)[0])
                continue
            now = time.clock_gettime(time.CLOCK_MONOTONIC)
            if datagram[:HEAD.size] == datagram[HEAD.size:]:  # sent twice, to detect corruption
                number, sent = HEAD.unpack_from(datagram)
                arrivals.append((number, sent, now - sent))
    print(json.dumps(arrivals))


def send(address, port, count, size, per_second):
    # veth has one queue for each CPU, so a sender that migrates can reorder its own packets.
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    filler = bytes(size - 2 * HEAD.size)
    times = []
    with open_socket() as door:
        due = time.clock_gettime(time.CLOCK_MONOTONIC)
        for number in range(count):
            now = time.clock_gettime(time.CLOCK_MONOTONIC)
            if due - now > 0.001:
                time.sleep(due - now)
                now = time.clock_gettime(time.CLOCK_MONOTONIC)
            door.sendto(2 * HEAD.pack(number, now) + filler, (address, port))
            due = max(due, now - CATCH_UP) + 1 / per_second
            times.append(now)
    print(json.dumps(times))


def flood(address, port, seconds):
    """Without anybody who listens: the receiver's kernel drops what comes."""
    with open_socket() as door:
        door.setsockopt(socket.IPPROTO_UDP, UDP_SEGMENT, FULL)
        end, train = time.monotonic() + seconds, bytes(FULL * TRAIN)
        while time.monotonic() < end:
            door.sendto(train, (address, port))


if __name__ == "__main__":
    what, words = sys.argv[1], sys.argv[2:]
    if what == "receive":
        receive(int(words[0]), float(words[1]))
    elif what == "send":
        send(words[0], *map(int, words[1:]))
    else:
        flood(words[0], int(words[1]), float(words[2]))
