# SPDX-License-Identifier: MIT
"""Cases of releases ed2dce32 and 0.3.0 about elastic groups and split models."""
import json
import os
import shutil

from cases import free_address, shape
from programs import old_binary, run_python
from workspace import finish

MODES = ("sync", "local", "own_data")
PROGRESS = "ed2dce32/progress"
GROUPS = "ed2dce32/groups"


def start_group(work, out, members=2):
    """Returns the coordinator and its address."""
    address = free_address()
    return work.coordinator(f"group --listen {address} --nodes {members} --use-all-nodes --json --out {out}"), address


def member_program(work):
    return old_binary(work, "member", "lib/libgradwire.so.0", "ed2dce32")


def elastic_c(work):
    member, seen = member_program(work), {}
    for mode in MODES:
        seen[mode] = member(mode, "-")
        seen[f"{mode} resumed"] = member(mode, "-", "resume", f"{PROGRESS}/{mode}")
        assert seen[f"{mode} resumed"]["weights"] == seen[mode]["weights"], f"{mode} differs from an uninterrupted run"
    # In `local`, this progress has samples that are still assigned to the two members.
    for mode in ("sync", "local"):
        seen[f"{mode} of a group resumed"] = member(mode, "-", "resume", f"{PROGRESS}/{mode}-of-group")
    # The release resumes this one only in a group, where the weights depend on timing.
    coordinator, address = start_group(work, "group", 1)
    result = member("own_data", address, "resume", f"{PROGRESS}/own_data-of-group")
    finish(coordinator)
    return {**seen, "own_data of a group resumed": {key: result[key] for key in ("micro_batches", "position")}}


def elastic_c_0_3_0(work):
    member = old_binary(work, "member", "lib/libgradwire.so.0", "0.3.0")
    return {mode: member(mode, "-") for mode in MODES}


def group_directory(work):
    """`status` reads the release's directories, and a coordinator continues in that of one that was killed."""
    killed = work.result(f"status {GROUPS}/killed")  # it left only events.log to go by
    seen = {"finished": work.result(f"status {GROUPS}/finished"),
            "killed": {key: killed[key] for key in ("state", "live", "events")}}
    member = member_program(work)
    shutil.copytree(work.path / GROUPS / "killed", work.path / "run")
    coordinator, address = start_group(work, "run")
    # Only a coordinator that recognizes a restart lets one member continue without the second.
    result = member("sync", address, "resume", f"{PROGRESS}/sync-of-group")
    summary = json.loads(finish(coordinator)[0])
    assert result["weights"] == member("sync", "-")["weights"], "the restart changed the weights"
    assert work.text("run/events.log").startswith(work.text(f"{GROUPS}/killed/events.log")), "the log was replaced"
    status = work.result("status run")
    return {**seen, "member": {key: result[key] for key in ("weights", "position", "is_main")},
            "summary": shape(summary, {"outcome", "steps", "samples"}),
            "files": dict.fromkeys(sorted(os.listdir(work.path / "run")), True),
            "status_keys": dict.fromkeys(status, True), "node_keys": dict.fromkeys(status["nodes"][0], True),
            "status": {key: status[key] for key in ("job", "state", "live", "step", "steps", "strategy")}}


def elastic(work, *arguments, release="ed2dce32"):
    coordinator, address = start_group(work, "group")
    seen = run_python(work, os.environ["GRADWIRE_PYTHON"], "elastic_runs.py", release, address, *arguments)
    finish(coordinator)
    return seen


def split(work, *arguments, release="ed2dce32"):
    return run_python(work, os.environ["GRADWIRE_PYTHON"], "split_runs.py", release, *arguments)


def elastic_0_3_0(work, *arguments):
    return elastic(work, *arguments, release="0.3.0")


def split_0_3_0(work, *arguments):
    return split(work, *arguments, release="0.3.0")
