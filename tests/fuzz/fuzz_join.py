#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Mutates tickets, manifests and messages. A parser raises InputError, or returns what its users rely on."""
import argparse
import base64
import contextlib
import json
import os
import random
import zlib

from gradwire import InputError
from gradwire import _terminal
from gradwire._hosting.net import _inspection, _messages
from gradwire._hosting.files import _job_files, _manifest
from gradwire._hosting.host import _known_machines
from gradwire._hosting.launcher import _ranks
from gradwire._script_job._launch import script_command
from gradwire._script_job import _references, _variables
from gradwire.finetune.job import _live_figures, _shared_validation
from gradwire._hosting.net._ticket import Address, Ticket
from gradwire._script_job._imports import parse_import_roots
from gradwire._script_job._layout import Layout

TICKET = Ticket(bytes(32), "0" * 16, [Address("10.0.0.2", 7171), Address("fd00::1", 1), Address("a.example", 9)])
FILES = {"t.py": ["a" * 64, 1], "d/x.json": ["b" * 64, 0]}
MESSAGES = [
    {"type": "hello", "protocol": 1, "run": "0" * 16},
    {"type": "welcome", "attempt": "1", "kind": "run", "version": "1.0", "packages": {"torch": "2.13"}},
    {"type": "ready", "instance": "i", "port": 1, "machine": ["m", 2, 3, [["cpu", "CPU", 3, False]]]},
    {"type": "description", "run": "0" * 16, "attempt": "a", "kind": "run", "version": "1.0", "packages": {}},
    {"type": "staying", "id": "0" * 16, "name": "m"},
    {"type": "model", "files": FILES},
    {"type": "job", "settings": {"script": "t.py", "arguments": ["a"]}, "files": FILES, "peers": ["10.0.0.1:1"]},
    {"type": "job", "files": FILES, "peers": [],
     "settings": {"module": "a.b", "arguments": [], "environment": {"A": "1"}, "variables": {"B": True}}},
    {"type": "locate", "convert": ["a"]},
    {"type": "located", "repository": "a/b", "commit": "c" * 40, "converts": True, "packed": {"a": ["a" * 64, 1]}},
    {"type": "figures", "training": [[1, 0.5]], "validation": [[1, 0.25]], "samples": 2, "device": "a: CPU",
     "peak_bytes": 1, "usable_bytes": 2},
    {"type": "figure", "index": 1, "loss": 0.5, "answer": [1, 2], "matches": 1},
    {"type": "resources", "machine": "m", "cpus": [0, 1], "memory": {"m": 9}, "gpus": ["a"]},
    {"type": "declined", "reason": "no"},
    {"type": "failed", "code": 1, "output": ["a", "b"]},
    {"type": "saver", "text": "m"},
    {"type": "report", "activity": "holding", "is_main": True, "has_finished": True, "files": FILES},
]
PARTS = ["", "/", "..", ".", "a", "d", "t.py", "\0", "\x1b", "\n", "\ud800", "\u202e", "\\", "x" * 300, "-c"]
VALUES = [None, True, -1, 0, 2**70, 1.5, float("nan"), [], {}, [[]], "a" * 64]


def mutate_bytes(rng, data):
    data = bytearray(data)
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(len(data) + 1)
        data[at:at + rng.choice((0, 1, 1, 8))] = rng.randbytes(rng.choice((0, 1, 1, 4)))
    return bytes(data)


def text(rng):
    return "".join(rng.choices(PARTS, k=rng.randint(1, 4)))


def mutate_value(rng, value):
    if rng.random() < 0.06:
        return rng.choice([text(rng), rng.choice(VALUES)])
    if isinstance(value, dict):
        return {text(rng) if rng.random() < 0.1 else key: mutate_value(rng, item) for key, item in value.items()}
    return [mutate_value(rng, item) for item in value] if isinstance(value, list) else value


def ticket(rng):
    word = TICKET.word()
    if rng.random() < 0.5:
        word = mutate_bytes(rng, word.encode()).decode("latin-1")
    else:  # with a valid length and checksum, so that the addresses are read
        digits = word[3:].upper()
        body = mutate_bytes(rng, base64.b32decode(digits + "=" * (-len(digits) % 8))[2:-4])
        data = (len(body) + 6).to_bytes(2, "little") + body
        word = "gw1" + base64.b32encode(data + zlib.crc32(data).to_bytes(4, "little")).decode().rstrip("=")
    parsed = Ticket.parse(word)
    assert Ticket.parse(parsed.word()) == parsed
    assert all(str(address).isprintable() for address in parsed.addresses)


def check_manifest(files):
    parsed = _manifest.parse_manifest(files, allows_code=True)
    for name, entry in parsed.items():
        assert os.path.normpath(os.path.join("/root", name)) == f"/root/{name}" and name.isprintable()
        assert len(bytes.fromhex(entry.digest)) == 32 and entry.size >= 0
    return parsed


def manifest(rng):
    check_manifest(mutate_value(rng, {**FILES, text(rng): FILES["t.py"]}))


def message(rng):
    data = json.dumps(mutate_value(rng, rng.choice(MESSAGES))).encode()
    parsed = _messages.decode(mutate_bytes(rng, data) if rng.random() < 0.3 else data,
                              *(seed["type"] for seed in MESSAGES))
    if parsed["type"] == "ready":
        assert _manifest.name_problem(_messages.parse_machine(parsed["machine"]).name, allows_code=False) is None
    if parsed["type"] == "description":
        assert len(bytes.fromhex(_inspection.checked_description(parsed)["run"])) == 8
    if parsed["type"] == "staying":
        assert _messages.parse_identity(parsed).name.isprintable()
    if parsed["type"] == "figures":
        figures = _live_figures.parse_figures(parsed)
        assert figures.device.isprintable() and json.dumps(figures, allow_nan=False)
    if parsed["type"] == "figure":
        index, figure = _shared_validation.parse_figure(parsed, 2)
        assert index in (0, 1) and type(figure.loss) is float and all(type(token) is int for token in figure.answer)
    if parsed["type"] == "resources":
        resources = _ranks.Resources(*(parsed[name] for name in _ranks.Resources._fields))
        shares = _ranks.divide({0: resources, 1: resources})
        assert set(shares[0].gpus).isdisjoint(shares[1].gpus) and shares[0].memory >= 0
    if parsed["type"] == "located":
        location = _job_files.parse_location(parsed, {"a": _manifest.Entry("b" * 64, 1)})
        assert _manifest.total_size(location.packed) <= 1
        assert not location.revision or not _manifest.name_problem("/".join(location.revision), allows_code=True)
    if parsed["type"] == "job":
        command = script_command(parsed["settings"], check_manifest(parsed["files"]))
        target = command[1] if command[0] == "-m" else command[0]
        assert not target.startswith("-") and _terminal.plain(" ".join(command)).isprintable()
        check_variables(_variables.Variables.of_job(parsed["settings"]).passed)


def known_machines(rng):
    machine = {"id": "0" * 16, "name": "m", "last_seen": 1.5, "answer_s": 3, "missed_s": 3, "found_absent": 9}
    data = json.dumps(mutate_value(rng, {"machines": [machine, machine]})).encode()
    machines = _known_machines.parse_machines(mutate_bytes(rng, data) if rng.random() < 0.3 else data, "machines.json")
    assert all(machine.describe().isprintable() for machine in machines)


def layout(rng):
    settings = {"stamps": [[0o644, 1], [0o755, 2]], "directories": ["e", text(rng)],
                "links": {"l": "d", text(rng): "."}, "import_roots": {"lib": "src"}}
    settings = {name: mutate_value(rng, value) for name, value in settings.items()}
    parsed, roots = Layout.of_job(settings, FILES), parse_import_roots(settings)
    made = [*parsed.directories, *parsed.links]
    for name in (*made, *parsed.links.values(), *roots.values()):
        assert name == "." or os.path.normpath(os.path.join("/root", name)) == f"/root/{name}"
    assert not any(name.startswith(f"{link}/") for name in made for link in parsed.links)
    assert all(mode == mode & 0o777 for mode, _ in parsed.stamps)


def check_variables(passed):
    assert all(name.isidentifier() and b"\0" not in os.fsencode(value) for name, value in passed.items())


def command_line(rng):
    words = [rng.choice("=,@").join([text(rng), text(rng)]) for _ in range(3)]
    assert all(any(found.word in word for word in words) for found in _references.in_arguments(words))
    check_variables(_variables.parse_env_options(filter(_variables.is_passable, words)))


def main(targets):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--runs", type=int, default=5000, help="inputs for each target")
    args = parser.parse_args()
    for target in targets:
        rng, accepted = random.Random(args.seed), 0
        for _ in range(args.runs):
            with contextlib.suppress(InputError):
                target(rng)
                accepted += 1
        print(f"{target.__name__}: {accepted} of {args.runs} inputs accepted, with seed {args.seed}")
        assert 0 < accepted < args.runs


if __name__ == "__main__":
    main((ticket, manifest, message, known_machines, layout, command_line))
