# SPDX-License-Identifier: MIT
"""tools/netem/study with commands in place of a training.

    command_study.py BUILD [CASE...]

Needs root and TUN; exits with 77 without.
"""

import csv
import json
import os
import runpy
import signal
import subprocess
import sys
from unittest import mock
from xml.etree import ElementTree

from networks import LIMIT_S, ROOT, Yard, skip_without_tun

# isort: split
from gradwire import check, main, wait_until

# Sends 500 packets of 1000 bytes, and fails in the run with 20 % loss.
SENDER = """
import os, socket, sys, time
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
for _ in range(500):
    udp.sendto(bytes(972), ("10.77.0.2", 7000))
time.sleep(0.2)
row = os.path.basename(os.environ["STUDY_DIR"])
print("first line")
print(f'{row}, "a|b"')
sys.exit(7 if row == "loss-20" else 0)
"""
SEEDED = ("--link", "rate=1gbit,delay=500us,seed=0")
LISTENER = "import os; print(os.environ['NET_NODE'])"


def start(yard, *words):
    command = [ROOT / "tools/netem/study", "--engine", "ours", "--out", "study", *words]
    keys = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "start_new_session": True}
    yard.started.append(subprocess.Popen(command, cwd=yard.path, env=yard.env, **keys))
    return yard.started[-1]


def finish(study, code):
    said = study.communicate(timeout=LIMIT_S)[0]
    check(study.returncode == code, f"exit {study.returncode}, expected {code}: {said}")
    return said


def study_of_commands():
    with Yard() as yard:
        for words, says in (
            ((), "expected RUN.json, or commands"),
            (("--",), "empty command"),
            (("--set", "a=1", "--", "true"), "are for a training"),
            (("--nodes", "2", *["--", "true"] * 3), "3 commands for 2 nodes"),
        ):
            check(says in finish(start(yard, *words), 2), says)
        commands = ("--", sys.executable, "-c", SENDER, "--", sys.executable, "-c", LISTENER)
        said, out = finish(start(yard, "--nodes", "3", "--loss", "20,0", *SEEDED, *commands), 1), yard.path / "study"
        lossy, clean = csv.DictReader((out / "study.csv").read_text().splitlines())
        check((lossy["status"], clean["status"]) == ("7", "0") and "FAILED: status 7 at 20 % loss\n" in said, said)
        check(10 < float(lossy["lost_percent"]) < 30 and float(clean["lost_percent"]) == 0, said)
        check(float(clean["sent_mb"]) >= 0.5 and float(clean["seconds"]) >= 0.2, said)
        check(clean["output"] == 'loss-0, "a|b"' and '"a\\|b"' in said and (out / "study.md").read_text() in said, said)
        check((out / "loss-0/node-2.log").read_text() == "2\n", "the last command runs on the remaining nodes")
        check((out / "study.png").read_bytes().startswith(b"\x89PNG"), "the picture")
        check(yard.left() == ["study"], str(yard.left()))


def study_of_commands_continues():
    """The first attempt at the second row hangs until Ctrl-C."""
    script = 'echo "${STUDY_DIR##*/}" >>calls; if [ "${STUDY_DIR##*/}" = loss-5 ] && mkdir hung; then sleep 600; fi'
    words = ("--no-plot", "--loss", "0,5", *SEEDED, "--", "sh", "-c", script, "--", "true")
    with Yard() as yard:
        first = start(yard, *words)
        wait_until((yard.path / "hung").exists, "the second row has begun")
        os.killpg(first.pid, signal.SIGINT)
        check("1 of 2 rows are finished" in finish(first, 130), "the interrupted run is no row")
        check("a study with the commands" in finish(start(yard, *words, "more"), 2), "a different command")
        check("all 2 runs succeeded" in finish(start(yard, *words), 0), "the verdict")
        check((yard.path / "calls").read_text().split() == ["loss-0", "loss-5", "loss-5"], "what ran")


def rows_of(yard):
    with (yard.path / "study/study.csv").open(newline="", encoding="utf-8") as file:
        return list(csv.DictReader(file))


def study_refusals():
    with Yard() as yard:
        for words, says in (
            (("--loss", "5,5.0%"), "--loss: 5 is given twice; for several runs, use --repeat"),
            (("--sweep", "loss=5%,0.05"), "--sweep: 5 is given twice"),
            (("--loss", "nan"), "expected 0% to 90%"),
            (("--sweep", "delay"), "expected KEY=VALUE"),
            (("--sweep", "delay=1ms,soon"), "delay=soon"),
            (("--sweep", "delay=1ms", "--loss", "5"), "sweeps one setting"),
            (("--sweep", "profile=wan", "--profile", "lan"), "cannot be combined"),
            (("--sweep", "profile=lossy5,lossy20", "--link", "loss=1%"), "--link overrides all that differs"),
            (("--grace", "-1"), "--grace -1: expected seconds"),
            (("--repeat", "0"), "expected at least 1"),
            (("--command", "true"), "expected NAME=LINE"),
            (("--metric", "("), "--metric (: missing )"),
            (("--metric", "(a)(b)"), "2 groups"),
            (("--metric-name", "a"), "requires --metric"),
            (("--metric", "a", "--metric", "b", "--metric-name", "B"), "1 names for 2 metrics"),
        ):
            said = finish(start(yard, *words, "--", "true"), 2)
            check(says in said and said.count("\n") == 1, f"not: {says}\n{said}")
        check(yard.left() == [], str(yard.left()))


def study_compares():
    """Each run prints its own number. The fourth fails, and the sixth prints none."""
    counted = 'echo "$STUDY_DIR" >>calls; n=$(wc -l <calls); echo n=99'
    first, second = f"a={counted}; echo n=$n", f'b={counted}; [ $n = 6 ] && n=inf; echo n=$n; [ "$n" != 4 ]'
    words = ("--sweep", "delay=1ms,none", "--link", "loss=1%,seed=7", "--repeat", "2", "--metric", "n=(.*)")
    with Yard() as yard:
        named = ("--command", first, "--command", second, "--command", "b=echo own")
        said = finish(start(yard, *words, *named, "--", "echo", "shared"), 1)
        rows, out = rows_of(yard), yard.path / "study"
        found = [" ".join(row[key] for key in ("delay", "command", "seed", "metric")) for row in rows]
        expected = ["1ms a 7 1", "1ms a 8 5", "1ms b 7 2", "1ms b 8 ", "none a 7 3", "none a 8 7", "none b 7 4"]
        check(found == [*expected, "none b 8 8"], str(found))
        calls = sorted((yard.path / "calls").read_text().split())
        check(calls == sorted(str(out / row["directory"]) for row in rows), "each row has its own run")
        check((rows[0]["link"], rows[-1]["link"]) == ("loss=1%,seed=7,delay=1ms", "loss=1%,seed=8"), str(rows))
        for row in rows:
            counters = json.loads((out / f"{row['directory']}.counters").read_text())
            logs = [(out / row["directory"] / f"node-{i}.log").read_text() for i in (1, 2)]
            check(counters[0]["seed"] == int(row["seed"]), f"{row}: {counters}")
            check(logs == ["own\n" if row["command"] == "b" else "shared\n", "shared\n"], f"{row}: {logs}")
        for part in (
            "| 1ms | a | 2 | 0 | 3 (1 to 5) |",
            "| 1ms | b | 2 | 0 | 2 from 1 of the runs |",
            "| none | b | 2 | 1 | 8 |",
            "- On nodes 1 to 2, for a: echo shared\n",
            "- Other settings of that link: `loss=1%`\n",
            "FAILED: no number for --metric at delay=1ms, b, run 2; status 1 at delay=none, b, run 1\n",
        ):
            check(part in said, f"not: {part}\n{said}")
        check((out / "study.png").read_bytes().startswith(b"\x89PNG"), "the picture")


def study_keeps_finished_runs():
    """Ctrl-C ends the second repetition. The study then continues with a different value, and without a seed."""
    script = 'echo "${STUDY_DIR##*/}" >>calls; case $STUDY_DIR in *_2) mkdir hung && sleep 600;; esac; true'
    words = ("--no-plot", "--repeat", "2", "--", "sh", "-c", script, "--", "true")
    with Yard() as yard:
        first = start(yard, "--loss", "1", *words)
        wait_until((yard.path / "hung").exists, "the second run has begun")
        os.killpg(first.pid, signal.SIGINT)
        check("The study is incomplete: 1 of 2 rows" in finish(first, 130), "the report")
        (finished,) = rows_of(yard)
        check("with --sweep unset, not delay" in finish(start(yard, "--sweep", "delay=1ms", *words), 2), "the key")
        check("Runs: 1 to 2 for each value, 3 in all" in finish(start(yard, "--loss", "2", *words), 0), "the report")
        rows = rows_of(yard)
        check(rows[2] == finished and len({int(row["seed"]) for row in rows}) == 3, str(rows))
        check((yard.path / "calls").read_text().split() == ["loss-1", "loss-1_2", "loss-2", "loss-2_2"], "what ran")


def study_reports_commands_that_it_ended():
    """Node 1 outlasts node 0 only in the second run."""
    other = "case $STUDY_DIR in *-5) sleep 600;; esac"
    words = ("--no-plot", "--loss", "0,5", "--grace", "3", "--", "true", "--", "sh", "-c", other)
    with Yard() as yard:
        said = finish(start(yard, *words), 0)
        check("- Ended by the study: the command of node 1 in 1 of the runs, 3 s after node 0 had exited" in said, said)


def study_prefers_the_engine_with_a_seed():
    program = runpy.run_path(str(ROOT / "tools/netem/study"))
    with mock.patch.multiple(program["nets"].kernel, has_netem=lambda: True, has_tool=lambda _: True):
        for words, engine in ([], "ours"), (["--engine", "kernel"], "kernel"), (["--sweep", "delay=1ms"], "kernel"):
            study = program["CommandStudy"](program["parse"](words), {"": [["true"]]})
            check(study.engine == engine, f"{words}: {study.engine}")


def study_of_an_earlier_release_continues():
    row = {"loss_percent": "0", "lost_percent": "0.00", "seconds": "9.000", "sent_mb": "1.000", "status": "0"}
    settings = {"--nodes": 2, "--link": "seed=0", "--engine": "ours", "the commands": "true"}
    with Yard() as yard:
        (yard.path / "study").mkdir()
        runs = {"loss-0": {**row, "output": "old"}, "loss-5": None}
        (yard.path / "study/unfinished.json").write_text(json.dumps({"settings": settings, "runs": runs}))
        finish(start(yard, "--loss", "0,5", "--link", "seed=0", "--", "true"), 0)
        old, new = rows_of(yard)
        check(row.items() <= old.items() and (old["seed"], new["seed"]) == ("", "0"), f"{old} {new}")


def files_of(yard):
    return {path: path.read_bytes() for path in (yard.path / "study").rglob("*") if path.is_file()}


def check_refusals(yard, *cases):
    before = files_of(yard)
    for words, says in cases:
        said = finish(start(yard, *words), 2)
        check(says in said and files_of(yard) == before, f"{words}: {said}")


def study_is_extended():
    """Ctrl-C ends the second run of the extension."""
    script = 'echo "${STUDY_DIR##*/}" >>calls; case $STUDY_DIR in *-1_2) mkdir hung && sleep 600;; esac; true'
    words = ("--no-plot", "--", "sh", "-c", script, "--", "true")
    more = ("--loss", "1,2", "--repeat", "2", *words)
    with Yard() as yard:
        finish(start(yard, "--loss", "1", *words), 0)
        first = rows_of(yard)
        changes = {"--nodes": "3", "--link": "delay=1ms", "--grace": "1", "--metric": "1", "--engine": "auto"}
        check_refusals(yard, ((*more, "more"), "with the commands"))
        check_refusals(yard, *(((key, value, *more), f"with {key} ") for key, value in changes.items()))
        extension = start(yard, *more)
        wait_until((yard.path / "hung").exists, "the second repetition has begun")
        os.killpg(extension.pid, signal.SIGINT)
        check("2 of 4 rows are finished" in finish(extension, 130), "the interrupted run is no row")
        interrupted = rows_of(yard)
        finish(start(yard, *more), 0)
        rows = rows_of(yard)
        check(len(rows) == 4 and rows[:1] == first and rows[::2] == interrupted, str(rows))
        check("already has these runs" in finish(start(yard, "--loss", "1", *words[1:]), 0), "nothing is missing")
        check(rows_of(yard) == rows and (yard.path / "study/study.png").exists(), "all rows are drawn")
        calls = (yard.path / "calls").read_text().split()
        check(calls == ["loss-1", "loss-2", "loss-1_2", "loss-1_2", "loss-2_2"], str(calls))


def study_keeps_its_engine():
    program = runpy.run_path(str(ROOT / "tools/netem/study"))

    def engine_after(finished, sweep):
        study = program["CommandStudy"](program["parse"](["--sweep", sweep]), {"": [["true"]]})
        try:
            study.keep_engine([{"engine": ""}, {"engine": finished}])
        except program["Failure"] as failure:
            return str(failure)
        return study.engine

    with mock.patch.multiple(program["nets"].kernel, has_netem=lambda: True, has_tool=lambda _: True):
        check(engine_after("ours", "delay=1ms") == "ours", "a new study would take the kernel's")
        check(engine_after("kernel", "loss=1%") == "kernel", "a new study would take ours")
        check("has runs of --engine kernel" in engine_after("kernel", "profile=lan,lte"), "only ours has traces")


def study_without_a_record_is_extended():
    """Release 0.10.0 left the same files, but removed the record of a finished study."""
    words = ("--no-plot", "--loss", "1", "--command=-a=echo =1", "--", "true")
    with Yard() as yard:
        finish(start(yard, *words), 0)
        stored, table = rows_of(yard), yard.path / "study/study.csv"
        (yard.path / "study/study-record.json").unlink()
        changes = (("--nodes", "3"), ("--link", "delay=1ms"), ("--metric", "1"), ("--engine", "auto", *SEEDED))
        says = "does not show these settings"
        check_refusals(yard, ((*words, "more"), says), *(((*change, *words), says) for change in changes))
        whole = table.read_text()
        for damaged in ("", whole[:-20], whole.replace("sent_mb", "other")):
            table.write_text(damaged)
            check_refusals(yard, (words, says))
        table.write_text(whole)
        finish(start(yard, "--repeat", "2", *words), 0)
        check(len(rows_of(yard)) == 2 and rows_of(yard)[:1] == stored, str(rows_of(yard)))


def study_has_every_metric():
    metrics = ("--metric", r"a=(\d)", "--metric", r"b=(\d)", "--metric", r"c=(\d)")
    words = ("--loss", "0", *metrics, "--", "echo", "b=2", "a=1")
    with Yard() as yard:
        check("FAILED: no number for --metric c=(\\d) at 0 % loss\n" in finish(start(yard, *words), 1), "the verdict")
        (row,) = rows_of(yard)
        check([row[column] for column in ("metric", "metric_2", "metric_3")] == ["1", "2", ""], str(row))
        said = finish(start(yard, *(f"--metric-name={name}" for name in ("first", "second", "third")), *words), 1)
        check("| first | second | third |" in said and rows_of(yard) == [row], said)
        elements = ElementTree.parse(yard.path / "study/study.svg").findall(".//{*}text")
        texts = {"".join(element.itertext()).strip() for element in elements}
        check({"first", "second", "third"} < texts and not any("Emulator" in text for text in texts), str(texts))


if __name__ == "__main__":
    skip_without_tun()
    cases = (
        study_of_commands,
        study_of_commands_continues,
        study_refusals,
        study_compares,
        study_keeps_finished_runs,
        study_reports_commands_that_it_ended,
        study_prefers_the_engine_with_a_seed,
        study_of_an_earlier_release_continues,
        study_is_extended,
        study_keeps_its_engine,
        study_without_a_record_is_extended,
        study_has_every_metric,
    )
    main({case.__name__: case for case in cases})
