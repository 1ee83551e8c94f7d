# SPDX-License-Identifier: MIT
"""The coordinator's commands with all their files on a network share.

In the guest of guest.py, $TMPDIR is a real mount. Anywhere else, imitated_share.c makes it behave like SMB.
"""

import os
import re
import subprocess
import tempfile
from pathlib import Path

import manual
import numpy as np
from matrix_files import Files, assert_equal, integers
from monitoring import command, status, watch
from unfinished_work import Job, imitate_share, mismatches

from gradwire import BIN, ENDLESS, Place, finish, main, more_steps, one_line, stop_and_compare, wait_until

MOUNT = {"/mnt/smb": "smb", "/mnt/nfs": "nfs"}.get(tempfile.gettempdir())


def guide() -> None:
    with Files() as place:
        a, b = integers(30, 40), integers(40, 20).astype("f4")
        place.save(a=a, b=b)
        words = manual.command("../reference/machines#network-shares", changes={"/mnt/share": str(place.path)})
        finish(place.start(*manual.from_source(words, BIN)))
        assert_equal(np.load(place.path / "c.npy"), a @ b)


def stopped_product() -> None:
    with Files() as place:
        a, b = integers(2200, 40), integers(40, 2100).astype("f4")
        place.save(a=a, b=b, c=[7])
        old_result = np.load(place.path / "c.npy", mmap_mode="r")

        run = place.start_and_record()
        place.refuse(code=3, saying="a different matmul is writing it")
        assert "stopped" in command(place, "stop", "c.npy")
        finish(run, 4)
        run = place.start_and_record(count=place.recorded() + 1)
        run.kill()
        run.wait()
        recorded = place.recorded()
        assert watch(place, "c.npy", lambda shown: shown["state"] == "interrupted")["step"] == recorded

        assert_equal(place.compute(), a @ b)
        assert place.report["blocks_resumed"] == recorded and "warning" not in place.log, place.log
        assert old_result[0] == 7
        del old_result


def tables_and_searches() -> None:
    """These need several temporary files at once."""
    for kind in ("product", "top", "within"):
        with Job(kind) as job:
            for name in "ab":
                np.savetxt(job.path / f"{name}.csv", np.load(job.path / f"{name}.npy"), "%d", ",")
            job.words = job.words.replace(".npy", ".csv")
            assert job.store_all_tiles() == job.complete()


def copied_inputs() -> None:
    """The time of a file that cp has made advances a second later, during the run. Only an edit ends the run."""
    with Files() as place:
        a, b = integers(6144, 512), integers(512, 4).astype("f4")
        place.save(original=a, b=b)
        subprocess.run(["cp", "original.npy", "a.npy"], cwd=place.path, check=True)
        finish(place.start_slowly())
        assert_equal(np.load(place.path / "c.npy"), a @ b)

        place.tall()
        run = place.start_and_record()
        with (place.path / "a.npy").open("r+b") as file:
            file.seek(-1, os.SEEK_END)
            file.write(b"\x7f")
        assert "a.npy: changed while it was being read" in finish(run, 2)[1]


def requests(log: Path) -> int:
    if MOUNT == "nfs":
        return sum(map(int, re.findall(r"\b(?:READ|WRITE): (\d+)", Path("/proc/self/mountstats").read_text())))
    if MOUNT == "smb":
        return sum(map(int, re.findall(r"(?:Reads|Writes): (\d+)", Path("/proc/fs/cifs/Stats").read_text())))
    return len(log.read_text().split()) if log.exists() else 0


def large_writes() -> None:
    with Files() as place:
        a, b, log = integers(2048, 8), integers(8, 4096).astype("f4"), place.path / "writes"
        place.save(a=a, b=b)
        for words, expected in (("a.npy b.npy", a @ b), ("a.npy a.npy --transpose-b", a.astype("f4") @ a.T)):
            before = requests(log)
            place.matmul(*words.split(), "--standalone", 0, env={**os.environ, "WRITE_LOG": str(log)})
            count = requests(log) - before
            print(f"{count} requests for {expected.nbytes >> 20} MiB")
            assert 0 < count < expected.nbytes / (32 << 10)
            assert_equal(np.load(place.path / "c.npy"), expected)


def training() -> None:
    with Place(epochs=ENDLESS) as place:
        local = ("--standalone", 0, "--threads", 1)
        run = place.coordinator("train", "run.json", "--out", "run", *local, paced=True)
        more_steps(place, "run")
        assert status(place, "run")["live"]
        one_line(command(place, "resume", "run", *local, expect=3), "in use")
        stop = place.coordinator("stop", "run")
        finish(run, 4)
        assert "stopped" in finish(stop)[0]

        run = place.coordinator("resume", "run", *local, paced=True)
        more_steps(place, "run")
        run.kill()
        run.wait()
        watch(place, "run", lambda shown: not shown["live"])
        with (place.path / "run/model.safetensors").open("rb"), (place.path / "run/summary.json").open():
            run = place.coordinator("resume", "run", *local, paced=True)
            assert "warning" not in stop_and_compare(place, run, "run")


def small_commands() -> None:
    with Place() as place:
        rows = [f"{x},{x * 7 % 13},{'high' if x >= 100 else 'low'}\n" for x in range(200)]
        (place.path / "t.csv").write_text("x,y,label\n" + "".join(rows))
        command(place, "init", "t.csv", "--label", "label", "-o", "t.json")
        command(place, "train", "t.json", "--out", "run", "--standalone", 0, "--set", "train.epochs=2")
        with (place.path / "p.csv").open("w"):
            command(place, "predict", "run", "t.csv", "-o", "p.csv")
        assert (place.path / "p.csv").read_text() == command(place, "predict", "run", "t.csv")

        _, log = finish(place.coordinator("keygen", "key"))
        assert len(bytes.fromhex((place.path / "key").read_text())) == 32
        assert ("file_mode=0600" in log) == (MOUNT == "smb"), log

        if MOUNT == "smb":  # All users can read this share, so it cannot hold the secret.
            assert "XDG_STATE_HOME" in finish(place.coordinator("group", "--listen", "127.0.0.1:0"), 2)[1]
            assert not any(place.path.glob("state/gradwire/*")), "a file is left"
            del os.environ["XDG_STATE_HOME"]
        for _ in range(2):
            group = place.coordinator("group", "--out", "group", "--listen", "127.0.0.1:0")
            wait_until((place.path / "group/control.sock").exists, "the control socket")
            assert status(place, "group")["live"]
            command(place, "stop", "group")
            finish(group, 4)


if __name__ == "__main__":
    if not MOUNT:
        imitate_share()
    cases = (
        guide,
        stopped_product,
        tables_and_searches,
        copied_inputs,
        large_writes,
        mismatches,
        training,
        small_commands,
    )
    main({case.__name__: case for case in cases})
