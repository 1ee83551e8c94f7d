#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Runs under nohup, under a CPU quota, with little RAM, and in a directory that is renamed."""
import csv
import pathlib
import re
import signal
import subprocess
import sys

from gradwire import (
    COORDINATOR,
    ENDLESS,
    NODE,
    Place,
    check,
    finish,
    free_port,
    listen,
    main,
    steps_done,
    stop_and_compare,
)


def nohup():
    with Place(epochs=ENDLESS) as place:
        address = f"127.0.0.1:{free_port()}"
        run = place.start("nohup", COORDINATOR, "train", "run.json", "--out", "a",
                          "--listen", address)
        node = place.start("nohup", NODE, "--join", address, "--threads", 1)
        steps_done(place, "a", 1)
        for process in (run, node):
            process.send_signal(signal.SIGHUP)
        stop_and_compare(place, run, "a")
        finish(node)


def cpu_quota():
    """Half a CPU gives one thread, for a local and for a remote node."""
    with Place(epochs=1) as place:
        (place.path / "cgroup/cpu").mkdir(parents=True)
        for name, text in (("cpu.max", "50000 100000"), ("cpu/cpu.cfs_quota_us", "50000"),
                           ("cpu/cpu.cfs_period_us", "100000")):
            (place.path / "cgroup" / name).write_text(f"{text}\n")
        limited = ("unshare", "-rm", "sh", "-c",
                   'mount --bind cgroup /sys/fs/cgroup && exec "$@"', "sh")
        if subprocess.run([*limited, "true"], cwd=place.path, check=False).returncode != 0:
            print("cannot create a mount namespace: skipped")
            sys.exit(77)
        finish(place.start(*limited, COORDINATOR, "train", "run.json", "--out", "local",
                           "--standalone", 1))
        address = f"127.0.0.1:{free_port()}"
        place.start(*limited, NODE, "--join", address)
        place.train("remote", "--listen", address)
        for out in ("local", "remote"):
            nodes = list(csv.DictReader((place.path / out / "nodes.csv").read_text().splitlines()))
            check([node["threads"] for node in nodes] == ["1"], str(nodes))


def little_ram():
    """The capacity for 1,024 nodes is not charged to the kernel's overcommit accounting."""
    if pathlib.Path("/proc/sys/vm/overcommit_memory").read_text().strip() == "2":
        print("strict overcommit charges every mapping: skipped")
        sys.exit(77)
    with Place() as place:
        run, _ = listen(place, "a", 1)
        maps = re.findall(r"(?ms)^Size: +(\d+) kB.*?^VmFlags:(.*?)$",
                          pathlib.Path(f"/proc/{run.pid}/smaps").read_text())
        charged = sum(int(size) for size, flags in maps if "ac" in flags.split())
        check(0 < charged < 256 << 10, f"{charged} KiB are charged")


def renamed_directory():
    """Output follows the directory, even when a new one takes the old name."""
    with Place(epochs=10, checkpoint_every=5) as place:
        place.train("reference", "--standalone", 0, "--set", "train.checkpoint_every=0")
        for nodes in (0, 2):
            old, new = f"old{nodes}", f"new{nodes}"
            run = place.coordinator("train", "run.json", "--out", old, "--standalone", nodes,
                                    paced=True)
            steps_done(place, old, 1)
            (place.path / old).rename(place.path / new)
            (place.path / old).mkdir()
            out, _ = finish(run)
            check(f"/{new}/model.safetensors" in out, out)
            check(not list((place.path / old).iterdir()), "wrote to the old path")
            check((place.path / new / "ckpt-000095/MANIFEST").exists(), "no checkpoint")
            check(place.summary(new)["outcome"] == "done", "no summary")
            finish(place.coordinator("verify", new, "reference"))


if __name__ == "__main__":
    main({function.__name__: function for function in (nohup, cpu_quota, little_ram, renamed_directory)})
