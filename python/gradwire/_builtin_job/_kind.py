# SPDX-License-Identifier: MIT
"""A built-in job as a kind. Its member is gradwire-node, in whose command line the host has no say."""

import dataclasses
from collections.abc import Sequence
from pathlib import Path

from .. import _cards
from .._hosting._kind import Files, Job, JobKind, Offer, Settings, Workspace
from .._hosting.files._manifest import Manifest
from .._hosting.local._machine import Machine
from .._hosting.local._processes import Launch
from .._native import program
from ..errors import InputError, PeerError

_VARIABLE_OPTIONS = {"GRADWIRE_JOIN": "--join", "GRADWIRE_KEY_FILE": "--token-file"}


def _node_launch(kind: "BuiltinKind", settings: Settings, folder: Path, *, is_host: bool) -> Launch:
    """Each node takes the card that the fewest others use.

    The variable makes the nodes divide the machine, and leave memory for a coordinator.
    """
    devices = _cards.for_nodes(kind.device) if settings.get("trains") else []
    options = [*([] if is_host else ["--tcp"]), *kind.node_options, *_cards.arguments(kind.device)]
    variables = {"GRADWIRE_LOCAL_NODES": str(max(len(devices), 1))} if is_host or len(devices) > 1 else {}
    is_required = bool(devices) and _cards.is_named(kind.device)
    return Launch([str(program("node")), *options], folder, variables, _VARIABLE_OPTIONS, devices, is_required)


class _NodeWorkspace(Workspace):
    """It stays empty, since a node gets its data from the coordinator and has a cache of its own."""

    def __init__(self, path: Path, kind: "BuiltinKind") -> None:
        super().__init__(path)
        self._kind = kind

    def check(self, offer: Offer, devices: Sequence[int]) -> None:
        if offer.manifest:
            raise InputError("the host has offered files with a built-in job; expected none")

    def install(self, offer: Offer, files: Files) -> Launch:
        return _node_launch(self._kind, offer.settings, Path(), is_host=False)

    def result(self) -> dict[str, Path]:
        return {}

    def clean(self, delivered: Manifest, *, is_run_finished: bool) -> None:
        return None


@dataclasses.dataclass
class BuiltinKind(JobKind):
    node_options: Sequence[str] = ()  # This machine's user has chosen them.
    device: str | None = None  # Likewise; None is the default.

    name = "builtin"
    description = "a job for gradwire-node, which runs no received code"
    members_save = False
    uses_gpus = False

    def job(self, *, trains: bool) -> Job:
        """A missing device is refused now, so that the job does not first wait for its turn."""
        if not trains:
            return Job({}, {})
        try:
            _cards.for_nodes(self.device)
        except InputError as error:
            raise PeerError(str(error)) from None  # It has the coordinator's exit code for this.
        return Job({"trains": True}, {})

    def launch_on_host(self, job: Job, directory: Path) -> Launch:
        return _node_launch(self, job.settings, directory, is_host=True)

    def open_workspace(self, path: Path, machine: Machine) -> Workspace:
        return _NodeWorkspace(path, self)
