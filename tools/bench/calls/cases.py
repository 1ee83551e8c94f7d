# SPDX-License-Identifier: MIT
"""Finds a case by its name, and measures it under the conditions that all cases share."""

import contextlib
import importlib
import os
import sys
import tempfile

import catalog
import racing

_IN_NAMESPACE = "CALLS_IN_NAMESPACE"


def isolate() -> None:
    """Starts this command again unless it already has its own network, and limits it to one core."""
    if _IN_NAMESPACE not in os.environ:
        user = ["--map-root-user"] if os.geteuid() else []
        script = f'PATH=$PATH:/usr/sbin ip link set lo up mtu 1500 && {_IN_NAMESPACE}=1 exec "$@"'
        os.execvp("unshare", ["unshare", "--net", *user, "sh", "-c", script, "sh", sys.executable, *sys.argv])
    os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])


def of_group(group: str) -> dict[str, racing.Case]:
    """Loads the group's module, so that a missing peer concerns only those who ask for its group."""
    return dict(importlib.import_module(catalog.RACED[group].module).CASES[group])


def measure(name: str, seed: int, rounds: int | None, is_trial: bool) -> racing.Outcome:
    group, case = name.split("/")
    with tempfile.TemporaryDirectory(prefix="calls-") as folder, contextlib.chdir(folder):
        os.environ.update(XDG_STATE_HOME=folder, GRADWIRE_CACHE="off", GRADWIRE_PROGRESS="0")
        os.environ.update(PYTHONPATH=str(racing.ROOT / "python"))
        with racing.Setup(name, seed, is_trial) as setup:
            return racing.measure(of_group(group)[case](setup), rounds, is_trial)
