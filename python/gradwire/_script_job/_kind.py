# SPDX-License-Identifier: MIT
"""A user's script as a kind of job. It is the only kind that lets the host choose what a joiner runs."""

from pathlib import Path

from .._hosting._kind import Consent, Files, Job, JobKind, Offer
from .._hosting.local._machine import Machine
from .._hosting.local._processes import Launch
from ._consent import confirm
from ._copy import ProjectCopy
from ._launch import script_command, script_launch
from ._layout import Layout
from ._variables import Variables


class ScriptKind(JobKind):
    name = "run"
    description = "a script, which runs only with your consent"
    ships_code = True
    has_single_result = False
    packages = ("torch", "torchvision", "transformers", "peft", "trl", "accelerate", "datasets", "bitsandbytes")
    unjoined_warning = "Without Elastic, make_elastic or Group, every machine only repeats the same work"

    def launch_on_host(self, job: Job, directory: Path) -> Launch:
        if not job.folder:
            Layout.of_job(job.settings, job.files).build(directory / "files", job.files)
        return script_launch(job.settings, job.files, job.folder or directory / "files")

    def open_workspace(self, path: Path, machine: Machine) -> ProjectCopy:
        return ProjectCopy(path)

    def ask_consent(self, offer: Offer, files: Files, consent: Consent) -> None:
        command, variables = script_command(*offer), Variables.of_job(offer.settings)
        confirm(command, variables, files, is_accepted=consent.is_given, uses_stdin=consent.uses_stdin)

    def group_arguments(self, run: str, *, has_own_group: bool) -> list[str]:
        """A script keeps its checkpoints where it likes, and may resume one that is older than the ticket."""
        return super().group_arguments(run, has_own_group=True)

    def saver_text(self, machine: str, directory: Path) -> str:
        return (
            f"the main member is on {machine}, so the script saves there. What it writes into its folder is to be "
            f"copied to {directory} on the host. Anything else stays on {machine}; copy it before you give up that "
            "machine"
        )

    def arrival_text(self, machine: str, directory: Path) -> str:
        return f"the files that the script wrote on {machine} are in {directory}"


SCRIPT = ScriptKind()
