#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""--trace and --pcap of the programs."""
import shutil

from gradwire import *  # noqa: F403


def read_trace(path):
    """The events of a trace: every line is JSON, and the first says what the file is."""
    head, *events = [json.loads(line) for line in path.read_text().splitlines()]
    check(head["name"] == "rdt:trace", str(head))
    return events


def read_pcap(path):
    """The UDP payloads of a capture, by the port they come from."""
    data = path.read_bytes()
    magic, _, _, _, _, _, link = struct.unpack_from("<IHHiIII", data)
    check(magic == 0xa1b23c4d and link == 101, f"{magic:x} {link}")
    found = []
    at = 24
    while at < len(data):
        seconds, kept, length = struct.unpack_from("<I4xII", data, at)
        check(abs(seconds - time.time()) < 3600, f"timestamp {seconds} is not wall-clock time")
        packet = data[at + 16:at + 16 + kept]
        check(kept == length and packet[0] == 0x45, "not an IPv4 packet, or cut")
        found.append((struct.unpack_from(">H", packet, 20)[0], packet[28:]))
        at += 16 + kept
    return found


def recorded():
    """--trace and --pcap: both sides of a run, and both files tell of the same datagrams."""
    with Place(epochs=10) as place:
        port = free_port()
        run = place.coordinator("train", "run.json", "--listen", f"127.0.0.1:{port}", "--nodes", 1,
                                "--trace", "c.jsonl", "--pcap", "c.pcap")
        node = place.node(port, "--trace", "n.jsonl", "--pcap", "n.pcap")
        finish(run)
        finish(node)
        for name in ("c", "n"):
            events = read_trace(place.path / f"{name}.jsonl")
            sent = [e for e in events if e["name"] == "transport:packet_sent"]
            received = [e for e in events if e["name"] == "transport:packet_received"]
            check(len(sent) > 20 and len(received) > 20, f"{len(sent)} and {len(received)} events")
            packets = read_pcap(place.path / f"{name}.pcap")
            mine = [p for source, p in packets if (source == port) == (name == "c")]
            seqs = {struct.unpack_from("<Q", p)[0] for p in mine}
            check({e["data"]["seq"] for e in sent} <= seqs, f"{name}: not all packets are captured")
            if shutil.which("tshark"):
                done = subprocess.run(
                    ["tshark", "-n", "-r", place.path / f"{name}.pcap", "-X",
                     f"lua_script:{ROOT}/tools/wireshark/rdt.lua", "-o", f"librdt.port:{port}",
                     "-T", "fields", "-e", "librdt.seq"],
                    capture_output=True, text=True, timeout=300, check=False)
                seen = [int(word) for word in done.stdout.split()]
                check(done.returncode == 0, done.stderr)
                check(seen == [struct.unpack_from("<Q", p)[0] for _, p in packets],
                      f"tshark sees {len(seen)} of {len(packets)}")


def not_recorded():
    """A file that cannot be written is one line, before anything is done or after all of it."""
    with Place(epochs=1) as place:
        for option in ("--trace", "--pcap"):
            run = place.coordinator("train", "run.json", "--standalone", 1, option, "no/such")
            one_line(finish(run, expect=3)[1], f"{option} no/such: No such file")
            run = place.coordinator("train", "run.json", "--standalone", 0, option, "x")
            one_line(finish(run, expect=2)[1], f"{option} needs nodes")
            one_line(finish(place.start(NODE, "--join", "127.0.0.1:1", option, "no/such"),
                            expect=3)[1], f"{option} no/such: No such file")
            run = place.coordinator("train", "run.json", "--standalone", 1, "--out",
                                    f"full{option}", option, "/dev/full")
            one_line(finish(run, expect=1)[1], f"{option} /dev/full: No space left")
            check((place.path / f"full{option}" / "model.safetensors").exists(), "no weights")


if __name__ == "__main__":
    main({"recorded": recorded, "not_recorded": not_recorded})
