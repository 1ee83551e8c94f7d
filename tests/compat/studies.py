# SPDX-License-Identifier: MIT
"""The case of release 0.10.0 on an unfinished study of tools/netem."""

import csv
import os
import sys
from subprocess import Popen
from typing import Any

import unfinished
from workspace import Workspace, finish

STUDY = "0.10.0/study"
SKIPPED = 77
# A row shows the RELEASE under which it ran.  The run that STOP names waits to be interrupted.
SCRIPT = 'echo "$RELEASE 1.5"; if [ "${STUDY_DIR##*/}" = "$STOP" ]; then touch stopping; sleep 600; fi'
OPTIONS = "--sweep delay=1ms --repeat 2 --link loss=1%,seed=4 --metric [0-9.]+$ --grace 0 --no-plot --out study"


def start_study(work: Workspace, **variables: str) -> Popen[str]:
    if os.geteuid() != 0 or not os.access("/dev/net/tun", os.W_OK):
        print("skipped: a study needs root and /dev/net/tun")
        sys.exit(SKIPPED)
    variables |= {"GRADWIRE_BUILD": str(work.build), "GRADWIRE_NET_DIR": str(work.path / "networks")}
    command = (sys.executable, work.source / "tools/netem/study", *OPTIONS.split(), "--command", f"own={SCRIPT}")
    return work.start(*command, "--", "true", env=work.environment | variables)


def rows_of(work: Workspace) -> list[dict[str, str]]:
    return list(csv.DictReader(work.text("study/study.csv").splitlines()))


def stopped_study(work: Workspace) -> dict[str, Any]:
    """The same command keeps the finished row, and repeats the run that was interrupted."""
    unfinished.restore(work, STUDY, work.path / "study")
    (stored,) = rows_of(work)
    finish(start_study(work, RELEASE="later"))
    rows = rows_of(work)
    assert stored.items() <= rows[0].items(), f"the finished row was {stored}, and is now {rows[0]}"
    return {"rows": [{key: row[key] for key in ("command", "run", "seed", "metric", "output")} for row in rows]}
