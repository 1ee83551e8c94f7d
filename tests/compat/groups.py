# SPDX-License-Identifier: MIT
"""Cases of release ed2dce32 and later ones about elastic groups and split models."""
import json
import os
import shutil
import sys

from cases import free_address, shape
from programs import old_binary, run_python
from workspace import finish

MODES = ("sync", "local", "own_data")


def start_group(work, out, members=2):
    """Returns the coordinator and its address."""
    address = free_address()
    return work.coordinator(f"group --listen {address} --nodes {members} --use-all-nodes --json --out {out}"), address


def member_program(work):
    return old_binary(work, "member", "lib/libgradwire.so.0")


def elastic_c(work, release="ed2dce32"):
    member, seen = member_program(work), {}
    for mode in MODES:
        seen[mode] = member(mode, "-")
        seen[f"{mode} resumed"] = member(mode, "-", "resume", f"{release}/progress/{mode}")
        assert seen[f"{mode} resumed"]["weights"] == seen[mode]["weights"], f"{mode} differs from an uninterrupted run"
    # In `local`, this progress has samples that are still assigned to the two members.
    for mode in ("sync", "local"):
        seen[f"{mode} of a group resumed"] = member(mode, "-", "resume", f"{release}/progress/{mode}-of-group")
    # The release resumes this one only in a group, where the weights depend on timing.
    coordinator, address = start_group(work, "group", 1)
    result = member("own_data", address, "resume", f"{release}/progress/own_data-of-group")
    finish(coordinator)
    return {**seen, "own_data of a group resumed": {key: result[key] for key in ("micro_batches", "position")}}


def elastic_c_0_4_0(work):
    return elastic_c(work, "0.4.0")


def elastic_c_0_5_0(work):
    return elastic_c(work, "0.5.0")


def group_directory(work, release="ed2dce32"):
    """`status` reads the release's directories, and a coordinator continues in that of one that was killed."""
    killed = work.result(f"status {release}/groups/killed")  # it left only events.log to go by
    seen = {"finished": work.result(f"status {release}/groups/finished"),
            "killed": {key: killed[key] for key in ("state", "live", "events")}}
    member = member_program(work)
    shutil.copytree(work.path / release / "groups/killed", work.path / "run")
    coordinator, address = start_group(work, "run")
    # Only a coordinator that recognizes a restart lets one member continue without the second.
    result = member("sync", address, "resume", f"{release}/progress/sync-of-group")
    summary = json.loads(finish(coordinator)[0])
    assert result["weights"] == member("sync", "-")["weights"], "the restart changed the weights"
    earlier_events = work.text(f"{release}/groups/killed/events.log")
    assert work.text("run/events.log").startswith(earlier_events), "the log was replaced"
    status = work.result("status run")
    return {**seen, "member": {key: result[key] for key in ("weights", "position", "is_main")},
            "summary": shape(summary, {"outcome", "steps", "samples"}),
            "files": dict.fromkeys(sorted(os.listdir(work.path / "run")), True),
            "status_keys": dict.fromkeys(status, True), "node_keys": dict.fromkeys(status["nodes"][0], True),
            "status": {key: status[key] for key in ("job", "state", "live", "step", "steps", "strategy")}}


def group_directory_0_4_0(work):
    return group_directory(work, "0.4.0")


def group_directory_0_5_0(work):
    return group_directory(work, "0.5.0")


def decision_log(work):
    """`explain` reads every line of the release's logs.  A later planner may decide differently on them."""
    seen = {}
    for state in ("finished", "killed"):
        explained = work.result(f"explain 0.6.0/groups/{state}")
        assert explained["decisions"] > 0 and explained["skipped"] == 0, explained["notes"]
        logged = {"decisions", "time", "view", "step", "reason", "mode", "codec", "batch"}
        seen[state] = shape({key: explained[key] for key in ("decisions", "differing", "timeline")}, logged)
        seen[state]["members"] = shape(explained["decision"]["members"], {"name", "samples_per_s"})
    what_if = work.result("explain 0.6.0/groups/finished --set link=100mbit --set delay=5ms")["what_if"]
    return seen | {"what_if": dict.fromkeys(what_if, True)}


def elastic(work, *arguments, release="ed2dce32"):
    coordinator, address = start_group(work, "group")
    seen = run_python(work, os.environ["GRADWIRE_PYTHON"], "elastic_runs.py", release, address, *arguments)
    finish(coordinator)
    return seen


def numpy_elastic(work, *arguments):
    return run_python(work, sys.executable, "numpy_runs.py", "0.10.0", *arguments)


def split(work, *arguments, release="ed2dce32"):
    return run_python(work, os.environ["GRADWIRE_PYTHON"], "split_runs.py", release, *arguments)


def elastic_0_3_0(work):
    return elastic(work, release="0.3.0")


def split_0_3_0(work):
    return split(work, release="0.3.0")


def elastic_0_4_0(work):
    return elastic(work, release="0.4.0")


def split_0_4_0(work):
    return split(work, release="0.4.0")


def elastic_0_5_0(work):
    return elastic(work, release="0.5.0")


def split_0_5_0(work):
    return split(work, release="0.5.0")
