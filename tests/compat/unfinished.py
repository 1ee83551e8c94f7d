# SPDX-License-Identifier: MIT
"""Stores what a `gradwire` command of releases 0.3.0 to 0.10.0 left, and restores it in a different directory.

A run records absolute paths and its port, and git stores no permissions, empty directories or absolute links.  This
module knows those releases' formats only, so it does not change when the product does.
"""
import base64
import ctypes
import json
import os
import shutil
import stat
import zlib
from pathlib import Path

WORKSPACE = b"@WORKSPACE@"  # stands for the directory in which the command ran
LAYOUT = "layout.json"  # the permissions of each file and directory, and the target of each link
TICKET_PREFIX = "gw1"


def store(work, directory, fixture):
    target, own_path = work.path / fixture, os.fsencode(work.path)
    layout = {}
    for path in sorted(directory.rglob("*")):
        name = str(path.relative_to(directory))
        if path.is_symlink():
            layout[name] = {"link": os.path.relpath(path.readlink(), directory)}
            continue
        layout[name] = {"mode": oct(stat.S_IMODE(path.stat().st_mode))}
        if path.is_file():
            content = path.read_bytes()
            assert own_path not in content or b"\0" not in content, f"{path} holds a path, and is not text"
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            (target / name).write_bytes(content.replace(own_path, WORKSPACE))
    (target / LAYOUT).write_text(json.dumps(layout, indent=1) + "\n")
    shutil.rmtree(directory)


def restore(work, fixture, directory):
    source = work.path / fixture
    directory.mkdir(parents=True)
    for name, entry in json.loads((source / LAYOUT).read_text()).items():
        path = directory / name
        if "link" in entry:
            path.symlink_to(os.path.normpath(directory / entry["link"]))
            continue
        if (source / name).is_file():
            path.write_bytes((source / name).read_bytes().replace(WORKSPACE, os.fsencode(work.path)))
        else:
            path.mkdir()
        path.chmod(int(entry["mode"], 8))


def xxh3(content):
    function = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
    function.restype = ctypes.c_uint64
    return f"{function(content, ctypes.c_size_t(len(content))):016x}"


def reseal_run(run):
    """Gives a restored training the hashes of its config.json, which has new paths.

    A run that was switched to `auto` keeps the hash of the configuration with which it began.
    """
    config = (run / "config.json").read_text()
    config = config.replace('"strategy": "auto"', '"strategy": "sync"').replace('"codec": "auto"', '"codec": "f32"')
    for checkpoint in run.glob("ckpt-*"):
        state = (checkpoint / "state.json").read_text()
        old_hash, new_hash = json.loads(state)["config_xxh3"], xxh3(config.encode())
        resealed = state.replace(old_hash, new_hash)
        (checkpoint / "state.json").write_text(resealed)
        *lines, _ = (checkpoint / "MANIFEST").read_text().splitlines(keepends=True)
        listed = "".join(lines).replace(xxh3(state.encode()), xxh3(resealed.encode()))
        (checkpoint / "MANIFEST").write_text(f"{listed}{xxh3(listed.encode())} {len(listed)} MANIFEST\n")
        (run / "events.log").write_text((run / "events.log").read_text().replace(old_hash, new_hash))


def with_port(ticket, port):
    """A ticket ends with two bytes for the port of its last address, and four for a CRC-32."""
    digits = ticket.removeprefix(TICKET_PREFIX).upper()
    content = base64.b32decode(digits + "=" * (-len(digits) % 8))
    body = content[:-6] + port.to_bytes(2, "little")
    checksum = zlib.crc32(body).to_bytes(4, "little")
    return TICKET_PREFIX + base64.b32encode(body + checksum).decode().rstrip("=").lower()


def move_to_port(out, port):
    """Makes it look as if the run had listened at this port, and returns the ticket that it would have printed."""
    path = Path(out, ".gradwire/run.json")
    record = json.loads(path.read_text())
    record.update(port=port, ticket=with_port(record["ticket"], port))
    path.write_text(json.dumps(record))
    return record["ticket"]


def move_pool_to_port(directory, port):
    """Does the same for a pool, which also keeps its --listen."""
    path = directory / "pool.json"
    pool = json.loads(path.read_text())
    pool.update(port=port, listen=f"127.0.0.1:{port}", ticket=with_port(pool["ticket"], port))
    path.write_text(json.dumps(pool))
    return pool["ticket"]
