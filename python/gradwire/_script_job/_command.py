# SPDX-License-Identifier: MIT
"""Hosts the user's own script, and ships its project."""

import dataclasses
import os
import shutil
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from .._hosting._kind import Job
from .._hosting.host._host import Host
from .._hosting.host._options import HostOptions
from .._hosting.host._stored_run import StoredRun
from .._terminal import log
from ..errors import InputError
from ._kind import SCRIPT
from ._outputs import record_outputs
from ._project import Project, module_project, script_project
from ._shipment import Shipment
from ._variables import Variables, parse_env_options


@dataclasses.dataclass(frozen=True)
class ScriptOptions:
    """The options of `gradwire run`, under their names on the command line."""

    script: str  # This is a path, or the name of a module.
    arguments: list[str]
    is_module: bool
    host: HostOptions
    out: Path | None
    project: str | None
    include: Sequence[str]
    exclude: Sequence[str]
    env: list[str]
    max_size: int


def _imported(files: dict[str, Path]) -> set[str]:
    lines = [
        line.split()
        for name, path in files.items()
        if name.endswith(".py")
        for line in path.read_text(errors="replace").splitlines()
    ]
    return {words[1].split(".")[0].rstrip(",") for words in lines if len(words) > 1 and words[0] in ("import", "from")}


def _snapshot(files: dict[str, Path], directory: Path) -> dict[str, Path]:
    """Later edits then do not keep machines from joining."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    return {name: shutil.copyfile(path, directory / str(index)) for index, (name, path) in enumerate(files.items())}


def _resumed_settings(out: Path, identity: list[Any]) -> dict[str, Any]:
    """Returns the settings of this command's unfinished run, if that has taken a step."""
    record = StoredRun(out).read()
    if record and record["identity"] == [SCRIPT.name, identity] and record["phase"].is_binding:
        return dict(record["settings"])
    return {}


def _warn_of_setup(project: Project, files: dict[str, Path], variables: Variables, earlier: dict[str, Any]) -> None:
    code = [path for path in files.values() if path.suffix == ".py" or path == project.script]
    if project.script and not any(b"gradwire" in path.read_bytes() for path in code):
        log(
            "warning: no shipped file imports gradwire. Without Elastic or make_elastic, every machine only repeats "
            "the same work"
        )
    entries = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    searches_project = any(Path(os.path.realpath(entry)).is_relative_to(project.folder) for entry in entries)
    if searches_project and "PYTHONPATH" not in variables.passed:
        log(
            "warning: PYTHONPATH leads into the project, and does not travel; pass its relative entries with "
            "--env PYTHONPATH=DIR"
        )
    changed = {name for name, _ in Variables.of_job(earlier).passed.items() ^ variables.passed.items()}
    if earlier and changed:
        log(f"warning: the run resumes with a different --env for {', '.join(sorted(changed))}")


def run_script(options: ScriptOptions) -> int:
    """Returns the command's exit code."""
    passed = parse_env_options(options.env)
    chosen = Path(os.path.realpath(options.project)) if options.project else None
    if chosen and not chosen.is_dir():
        raise InputError(f"--project is {options.project}; expected a directory")
    script = Path(os.path.realpath(options.script))
    if options.is_module:
        project = module_project(options.script, options.arguments, chosen or Path.cwd())
        name, identity = options.script, [options.script, options.arguments, str(project.folder)]
    elif script.is_file():
        name, identity = script.stem, [str(script), options.arguments]
    else:
        raise InputError(f"{options.script} is not a file; expected a Python script, or -m and a module")
    out = Path(os.path.realpath(options.out or f"runs/{name}-run-{zlib.crc32(ascii(identity).encode()):08x}"))
    earlier = _resumed_settings(out, identity)
    if not options.is_module:
        project = script_project(script, options.arguments, chosen, earlier.get("script"))
    if (project.script or project.folder).is_relative_to(out):
        raise InputError(f"--out is {out}, which holds the script; expected a directory of its own")

    shipment = Shipment(project, out, options.include, options.exclude, earlier.get("shipped"))
    shipment.announce(options.max_size)
    files, stamps = shipment.files, shipment.stamps()
    variables = Variables.of_project(passed, files.values())
    variables.announce_on_host()
    _warn_of_setup(project, files, variables, earlier)
    modules = _imported(files) | {(project.module or "").partition(".")[0]}

    packages = [package for package in SCRIPT.packages if package in modules]
    with Host(options.host, SCRIPT, out, identity, packages) as host:
        (out / "shipped.txt").write_text("".join(f"{name}\n" for name in sorted(files)))
        settings = {**project.settings(), **variables.settings(), "shipped": sorted(files)}
        job = Job(settings, _snapshot(files, host.scratch / "files"), folder=project.folder)
        host.wait_for_machines(1 if host.earlier_settings else options.host.nodes)
        code = host.run(job)
        try:
            record_outputs(out, stamps, shipment.stamps())
        except OSError as error:
            log(f"warning: cannot record which files the run wrote, so a later run may ship them: {error}")
        if not code:
            log("the run has finished")
        return code
