# SPDX-License-Identifier: MIT
"""A built-in job as a kind. Its member is gradwire-node, in whose command line the host has no say."""

import dataclasses
from collections.abc import Sequence
from pathlib import Path

from .._hosting._kind import Files, Job, JobKind, Offer, Workspace
from .._hosting.files._manifest import Manifest
from .._hosting.local._machine import Machine
from .._hosting.local._processes import Launch
from .._native import program
from ..errors import InputError

_VARIABLE_OPTIONS = {"GRADWIRE_JOIN": "--join", "GRADWIRE_KEY_FILE": "--token-file"}


def _node_launch(options: Sequence[str], folder: Path, **variables: str) -> Launch:
    return Launch([str(program("node")), *options], folder, variables, _VARIABLE_OPTIONS)


class _NodeWorkspace(Workspace):
    """It stays empty, since a node gets its data from the coordinator and has a cache of its own."""

    def __init__(self, path: Path, options: Sequence[str]) -> None:
        super().__init__(path)
        self._options = options

    def check(self, offer: Offer, devices: Sequence[int]) -> None:
        if offer.manifest:
            raise InputError("the host has offered files with a built-in job; expected none")

    def install(self, offer: Offer, files: Files) -> Launch:
        return _node_launch(["--tcp", *self._options], Path())

    def result(self) -> dict[str, Path]:
        return {}

    def clean(self, delivered: Manifest, *, is_run_finished: bool) -> None:
        return None


@dataclasses.dataclass
class BuiltinKind(JobKind):
    node_options: Sequence[str] = ()  # This machine's user has chosen them.

    name = "builtin"
    description = "a job for gradwire-node, which runs no received code"
    members_save = False
    uses_gpus = False

    def launch_on_host(self, job: Job, directory: Path) -> Launch:
        """The variable makes the node leave memory for the coordinator."""
        return _node_launch(self.node_options, directory, GRADWIRE_LOCAL_NODES="1")

    def open_workspace(self, path: Path, machine: Machine) -> Workspace:
        return _NodeWorkspace(path, self.node_options)
