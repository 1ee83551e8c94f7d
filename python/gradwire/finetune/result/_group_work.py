# SPDX-License-Identifier: MIT
"""What each machine did, from the coordinator's work.json, for report.json and the closing lines."""
from pathlib import Path

from ..._json_files import read_object, write_object
from ...errors import InputError
from ._summary import REPORT

_KEY = "group"


def add_group_work(out: Path, coordinator_directory: Path, own_members: int) -> None:
    """Adds nothing if the run had only the host's members. It can be repeated after an interruption."""
    report = read_object(out / REPORT)
    completed = {key: value for key, value in report.items() if key != _KEY}  # the report may come from a peer
    try:
        work = read_object(coordinator_directory / "work.json")
    except (OSError, InputError):
        work = {}
    if len(work.get("members", ())) > own_members:
        completed[_KEY] = work
    if _KEY in report or _KEY in completed:
        write_object(out / REPORT, completed)


def group_work_notes(out: Path) -> list[str]:
    """Call it after `add_group_work`."""
    if not (work := read_object(out / REPORT).get(_KEY)):
        return []
    lines = ["what each machine did:"]
    for member in work["members"]:
        place = " (this machine)" if member["home"] else ""
        lines.append(f"  {member['name']}{place} {member['text']}")
        if member["standby_reason"]:
            lines.append(f"    it stood by: {member['standby_reason']}")
    return ["\n".join(lines), work["text"]]
