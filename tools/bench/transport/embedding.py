#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Measures librdt with fixed ticks, narrow return paths and small messages.

With real sockets, one thread serves both ends over loopback with 1472-byte datagrams, and times include the handshake
and slow start. A tick of 0 is an event loop. Goodput is payload as a share of the link's rate; headers leave 95 % for
large messages, 73 % for 100 bytes and 46 % for 32 bytes. The last table is from tests/rdt/test_streams.c.
"""
import argparse
import os
import pathlib
import subprocess
import sys

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1] / "common"))
import records  # noqa: E402
import tables  # noqa: E402

ROUNDS = 3
LINKS = ((100, 100_000, 20, 16, 50, 50_000), (10, 100, 2, 0, 5, 50_000), (100, 100_000, 100, 0, 50, 1000))
LINK_COLUMNS = ("Mbit/s out", "kbit/s back", "RTT, ms", "Tick, ms", "MB", "Message, bytes")


def seconds(build: pathlib.Path, *arguments: object) -> list[float]:
    command = [str(part) for part in (build / "bin-tests/rdt_tick", *arguments)]
    return [float(subprocess.check_output(command, timeout=120)) for _ in range(ROUNDS)]


def show_ticks(build: pathlib.Path) -> None:
    tables.show("Seconds for 4 MB with a 16 ms tick", (
        {"Message, bytes": size, "Side": side, "Seconds": tables.spread(seconds(build, side, 16, 4_000_000, size), 2)}
        for size in (50_000, 100) for side in ("rdt", "enet")))


def show_links(build: pathlib.Path) -> None:
    rows = []
    for link in LINKS:
        mbit, kbit, rtt, tick, megabytes, size = link
        times = seconds(build, "rdt", tick, megabytes * 10 ** 6, size,
                        f"rate={mbit}mbit,delay={rtt // 2}ms", f"rate={kbit}kbit,delay={rtt // 2}ms")
        goodput = tables.spread([800 * megabytes / mbit / time for time in times])
        rows.append({**dict(zip(LINK_COLUMNS, link, strict=True)), "Goodput, %": goodput})
    tables.show("Through the driver's simulated link", rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=pathlib.Path, default=records.ROOT / "build")
    build = parser.parse_args().build
    subprocess.run(["cmake", "--build", build, "--target", "rdt_tick", "test_rdt_streams"], check=True)
    output = subprocess.check_output([build / "bin-tests/test_rdt_streams", "--table"], text=True,
                                     env=os.environ | {"CK_FORK": "no"})
    show_ticks(build)
    show_links(build)
    print("\nIn virtual time\n", *(line for line in output.splitlines() if line.startswith("|")), sep="\n")


if __name__ == "__main__":
    main()
