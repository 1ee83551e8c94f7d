# SPDX-License-Identifier: MIT
"""With default settings, over links that vary and pause: rdt-cat copies a file, and a coordinator and three
working nodes train and multiply to the bits of one process.

    real_links.py BUILD [--recordings FOLDER] [LINK_OR_JOB...]

The links are generated, unless a folder of recordings is given. There, NAME.up and NAME.down are the directions
of one link, also with .csv appended. NAME.delay has its delays, and any other file serves both directions.
Needs root and TUN; exits with 77 without.
"""

import argparse
import functools
import json
import random
import re
import sys
from pathlib import Path

import networks  # It takes BUILD from the command line, and makes the following modules importable.

# isort: split
from gradwire import ALL_NODES, BIN, COORDINATOR, NODE, Place, check, finish, main, workers
from matrices import write_npy

ADDRESS = "10.77.0.1:7171"
TILE_BYTES = 256 * 300 * 4
# Each job takes longer than the first 2 s, so it meets the pause.
PAUSE = "time_s,rate_mbit,delay_ms,loss_percent\n0,4,20,0.5\n2,0,20,0\n7,2,40,1\n8,12,20,0\n20,6,20,0\n"
GENERATED = {
    "pause": "trace=pause.csv,down.trace=pause.csv",
    **{name: f"profile={name},down.profile={name}" for name in ("lte", "starlink", "wifi-busy")},
}


def recorded_links(folder):
    links = {}
    for path in sorted(folder.resolve().iterdir()):
        stem = Path(path.name.removesuffix(".csv"))
        if path.is_dir() or path.name.startswith((".", "README", "LICENSE")) or stem.suffix == ".delay":
            continue
        delays = path.with_name(f"{stem.stem}.delay")
        settings = [f"trace={path}"]
        if delays.exists():
            settings.append(f"delays={delays}")
        elif path.suffix != ".csv":
            settings.append("delay=20ms")
        directions = links.setdefault(stem.stem, {"up": settings, "down": settings})
        if stem.suffix in (".up", ".down"):
            directions[stem.suffix[1:]] = settings
    return {name: ",".join(link["up"] + [f"down.{key}" for key in link["down"]]) for name, link in links.items()}


def run(place, link, count, first, others):
    """Node 0 is a server with a perfect link, and the others are behind `link`. Returns all their messages."""
    (place.path / "pause.csv").write_text(PAUSE)
    with networks.Yard() as yard:
        links = ("--link", "", "--link", f"{link},seed=0")
        options = ("--nodes", count, *links, "--grace", "inf", "--counters", "counters")
        return "".join(yard.net("run", *options, "--", *first, "--", *others, cwd=place.path))


def run_cluster(place, link, *job):
    coordinator = (COORDINATOR, *job, "--listen", ADDRESS, "--nodes", 3)
    said = run(place, link, 4, coordinator, (NODE, "--join", ADDRESS, "--wait", 60))
    # A silent node is logged as lost, but must return on its old connection.
    joins = re.findall(r"^\[node \d\] joined run=", said, re.MULTILINE)
    check(len(joins) == 3 and "replies do not reach" not in said, f"a healthy node was dropped or blamed\n{said}")
    print(f"nodes returned from silence {said.count('returned node=')} times")
    return said


def copy(link, scale):
    """Both sides send the file at once."""
    with Place(train=1, test=1) as place:
        data = random.Random(1).randbytes(2_000_000 * scale)
        (place.path / "file").write_bytes(data)
        cat = ("env", f"RDT_KEY={'1' * 64}", "sh", "-c", 'exec "$0" "$@" <file >copy-$NET_NODE', BIN / "rdt-cat")
        run(place, link, 2, (*cat, "--listen", ADDRESS), (*cat, ADDRESS))
        for name in ("copy-0", "copy-1"):
            check((place.path / name).read_bytes() == data, f"{name} differs")


def train(link, scale):
    """The coordinator would rightly give so small a model to one node, so it is told to use all."""
    with Place(epochs=2 * scale) as place:
        place.train("alone", "--standalone", 0)
        said = run_cluster(place, link, "train", "run.json", *ALL_NODES, "--out", "far")
        check(place.hash("far") == place.hash("alone"), f"the weights differ\n{said}")
        check(len(workers(place, "far")) == 3, f"not three working nodes\n{place.events('far')}")


def multiply(link, scale):
    with Place(train=1, test=1) as place:
        write_npy(place.path / "a.npy", 2048 * scale, 64, 1)
        write_npy(place.path / "b.npy", 64, 600, 2)
        job = ("matmul", "a.npy", "b.npy", "-o")
        finish(place.coordinator(*job, "alone.npy", "--standalone", 0))
        said = run_cluster(place, link, *job, "far.npy")
        is_same = (place.path / "far.npy").read_bytes() == (place.path / "alone.npy").read_bytes()
        check(is_same, f"the products differ\n{said}")
        sent = [row["bytes"] for row in json.loads((place.path / "counters").read_text())[1:]]
        check(min(sent) > TILE_BYTES, f"not three working nodes\n{said}")


def chosen_cases():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--recordings", type=Path)
    parser.add_argument("--scale", type=int, default=1, help="multiplies the work, to reach more of a recording")
    parser.add_argument("names", nargs="*")
    options = parser.parse_args()
    del sys.argv[1:]
    links = recorded_links(options.recordings) if options.recordings else GENERATED
    cases = {}
    for name, link in links.items():
        for job in (copy, train, multiply):
            if set(options.names) <= {name, job.__name__}:
                cases[f"{name} {job.__name__}"] = functools.partial(job, link, options.scale)
    if not cases:
        parser.error(f"expected at most one of the links {list(links)}, and one of copy, train and multiply")
    return cases


if __name__ == "__main__":
    networks.skip_without_tun()
    main(chosen_cases())
