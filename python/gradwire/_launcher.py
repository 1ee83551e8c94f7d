# SPDX-License-Identifier: MIT
"""Finds the launcher that has started this process.

The coordinator's program reads the ranks from the environment. But variables are inherited, so only the processes above
this one show whether a launcher has set them for this command.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ._terminal import log

_TORCHRUN, _ACCELERATE = "TORCHELASTIC_RUN_ID", "ACCELERATE_DYNAMO_BACKEND"  # Each always sets its variable.
_SRUN = "Slurm's srun"
_SHELL_OPTIONS_WITH_VALUE = ("--rcfile", "--init-file", "-o", "-O")
_RANK_AND_SIZE = (  # as in coordinator/launch/launcher.c
    ("RANK", "WORLD_SIZE"),
    ("OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE"),
    ("PMI_RANK", "PMI_SIZE"),
    ("SLURM_PROCID", "SLURM_STEP_NUM_TASKS"),
    ("JOB_COMPLETION_INDEX", "WORLD_SIZE"),
)


def _read_process(pid: int, name: str) -> str:
    """Returns "" if the process has ended or is hidden."""
    try:
        return os.fsdecode(Path(f"/proc/{pid}/{name}").read_bytes())
    except OSError:
        return ""


def _parent(pid: int) -> int:
    found = re.search(r"^PPid:\s*(\d+)", _read_process(pid, "status"), re.MULTILINE)
    return int(found[1]) if found else 0


def _ancestors(last: int = 0) -> Iterator[int]:
    pid = os.getpid()
    while pid != last and (pid := _parent(pid)):
        yield pid


def _is_interactive(pid: int) -> bool:
    """Returns whether that process reads from a terminal, and was given neither a script nor a command."""
    words = _read_process(pid, "cmdline").rstrip("\0").split("\0")
    has_operand = any(
        not word.startswith("-") and previous not in _SHELL_OPTIONS_WITH_VALUE
        for previous, word in zip(words, words[1:], strict=False)
    )
    try:
        return not has_operand and os.readlink(f"/proc/{pid}/fd/0").startswith("/dev/pts/")
    except OSError:
        return False


def _lone_slurm_task() -> str | None:
    """Describes this process's task if the other tasks that Slurm's variables count cannot run the same command."""
    if os.environ.get("SLURM_PROCID") != "0" or os.environ.get("SLURM_STEP_NUM_TASKS", "1") == "1":
        return None
    task_text = os.environ.get("SLURM_TASK_PID", "")
    task = int(task_text) if task_text.isdecimal() else 0
    if ".batch]" in _read_process(_parent(task), "cmdline"):  # sbatch passes on the variables of the step that ran it.
        return "the batch script"
    # This variable is also set for `srun --pty COMMAND`, and for each srun that is typed into such a shell.
    if "SLURM_PTY_PORT" in os.environ and (not task or any(map(_is_interactive, [task, *_ancestors(task)]))):
        return "an interactive shell"
    return None


def _are_set(*names: str) -> bool:
    return all(os.environ.get(name) for name in names)


def launcher_name() -> str:
    """Names the launcher that `find_launcher` has found. The order is that of coordinator/launch/launcher.c."""
    if _are_set("RANK", "WORLD_SIZE"):
        if _are_set(_ACCELERATE):
            return "accelerate"
        return "torchrun" if _are_set(_TORCHRUN) else "a launcher that sets RANK and WORLD_SIZE"
    if _are_set("OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE"):
        return "Open MPI's mpirun"
    is_pmi_of_srun = _are_set("SLURM_STEP_NUM_TASKS") and not _are_set("MPI_LOCALNRANKS")
    if _are_set("PMI_RANK", "PMI_SIZE") and not is_pmi_of_srun:
        return "MPICH's mpirun"
    is_pod = _are_set("JOB_COMPLETION_INDEX") and not _are_set("SLURM_STEP_NUM_TASKS")
    return "an indexed Job of Kubernetes" if is_pod else _SRUN


def is_second_rank() -> bool:
    """Unlike rank 0, which may be a batch script or a shell, it exists only where a command runs several times."""
    ranks = [os.environ[rank] for rank, size in _RANK_AND_SIZE if _are_set(rank, size)]
    return ranks[:1] == ["1"]


def find_launcher(scratch: Path) -> dict[str, Any] | None:
    """Returns the rank, size, hosts of rank 0, port and job, or None if no launcher has started this command."""
    import json  # Every command imports this module, but few need these.

    from ._coordinator import call

    if launcher_name() == _SRUN and (task := _lone_slurm_task()):
        log(
            f"this is {task} of a Slurm job, so no other rank can come, and the command runs alone. To use all "
            "tasks, start it with srun"
        )
        return None
    found: dict[str, Any] | None = json.loads(call("group", "--show-launcher", scratch=scratch))
    if found:
        found["hosts"] = [found.pop("host"), *found.pop("other_hosts", [])]
    return found


def loopback_identity() -> str:
    """Returns the same text in all processes that reach each other on loopback."""
    return Path("/proc/sys/kernel/random/boot_id").read_text() + os.readlink("/proc/self/ns/net")


def has_default_thread_limit() -> bool:
    """Returns whether OMP_NUM_THREADS=1 comes from torchrun or accelerate, which set it unless the user has."""
    if os.environ.get("OMP_NUM_THREADS") != "1" or not (_are_set(_TORCHRUN) or _are_set(_ACCELERATE)):
        return False
    for pid in _ancestors():
        initial = {entry.partition("=")[0] for entry in _read_process(pid, "environ").split("\0") if entry}
        if initial.isdisjoint([_TORCHRUN, _ACCELERATE]):  # This is the launcher, as the user has started it.
            has_option = re.search(r"--num.cpu.threads", _read_process(pid, "cmdline"))
            return bool(initial) and "OMP_NUM_THREADS" not in initial and not has_option
    return False
