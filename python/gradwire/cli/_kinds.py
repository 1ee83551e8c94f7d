# SPDX-License-Identifier: MIT
"""What each kind of job runs. A joiner takes the command from here, and only `run` lets the host choose it."""
import json
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from ..errors import InputError

FINETUNE, RUN = KINDS = "finetune", "run"


class Launch(NamedTuple):
    command: list[str]
    folder: Path
    environment: dict[str, str]


def script_command(settings: dict[str, Any], files: Mapping[str, object]) -> list[str]:
    """The words after `python`."""
    script, arguments = settings.get("script"), settings.get("arguments")
    if not (isinstance(script, str) and script in files and isinstance(arguments, list)
            and all(isinstance(word, str) and "\0" not in word for word in arguments)):
        raise InputError("the host's command is invalid; expected one of the job's files, and a list of arguments")
    return [f"./{script}" if script.startswith("-") else script, *arguments]


def prepare(kind: str, directory: Path, settings: dict[str, Any], files: Mapping[str, Path]) -> Launch:
    """Fills a job's directory. What an earlier attempt has written stays, so that it resumes."""
    root = directory / "files"
    if kind == FINETUNE:
        shutil.rmtree(root, ignore_errors=True)
    for folder in (root, directory / "state", directory / "result"):
        folder.mkdir(parents=True, exist_ok=True)
    for name, source in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).unlink(missing_ok=True)
        if kind == RUN:  # a script may write to its files, which must not change the cache
            shutil.copyfile(source, root / name)
        else:
            (root / name).symlink_to(source.absolute())
    if kind == RUN:
        return Launch([sys.executable, *script_command(settings, files)], root, {})
    (directory / "settings.json").write_text(json.dumps(settings))
    # Offline, a config cannot make transformers fetch code from the hub.
    return Launch([sys.executable, "-P", "-m", "gradwire.finetune._member", str(directory)], directory,
                  {"HF_HUB_OFFLINE": "1"})
