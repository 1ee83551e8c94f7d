# SPDX-License-Identifier: MIT
"""Fills the directory in which the members of `finetune` work, on the host or on a joiner."""

import contextlib
import json
import os
import posixpath
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ..._host_memory import allocator_variables
from ..._hosting.local._processes import Launch
from ..._shares import posix_path
from ...errors import InputError

QUANTIZER = "bitsandbytes"  # Only a base model in 4 bits needs it.
_IS_USER_OFFLINE = any(
    os.environ.get(name, "").upper() in ("1", "ON", "YES", "TRUE")
    for name in ("HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE")
)
# Offline, a config cannot make transformers fetch code from the hub. A member goes online only for its default kernels.
OFFLINE = {"HF_HUB_OFFLINE": "1", "GRADWIRE_FETCH_KERNELS": "0" if _IS_USER_OFFLINE else "1"}


def _json_object(path: Path) -> dict[str, Any]:
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(value := json.loads(path.read_bytes()), dict):
            return value
    return {}


def check_model(files: Mapping[str, Path]) -> None:
    """transformers unpickles a file of any name if a model's config or index names it as weights."""
    for name, path in files.items():
        folder, _, base = name.rpartition("/")
        named: list[object] = []
        if base.endswith(".index.json"):
            shards = _json_object(path).get("weight_map")
            named = list(shards.values()) if isinstance(shards, dict) else [shards]
        elif base == "config.json":
            named = [value for key, value in _json_object(path).items() if key == "transformers_weights"]
        for shard in set(map(str, named)):
            if not shard.endswith(".safetensors") or posixpath.join(folder, shard) not in files:
                raise InputError(f"{name} names the weights {shard[:200]!r}; expected a safetensors file of the job")


def fill_directory(directory: Path, settings: dict[str, Any], files: Mapping[str, Path]) -> Launch:
    """The checkpoints of an earlier attempt stay. Its result goes, since a different machine may save this time."""
    check_model(files)
    root = posix_path(directory / "files")
    for folder in (root, directory / "result"):
        shutil.rmtree(folder, ignore_errors=True)
    for folder in (root, directory / "state", directory / "result"):
        folder.mkdir(parents=True, exist_ok=True)
    for name, source in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).symlink_to(source.absolute())
    (directory / "settings.json").write_text(json.dumps(settings))
    command = [sys.executable, "-P", "-m", "gradwire.finetune.job._member_program", str(directory)]
    return Launch(command, directory, {**OFFLINE, **allocator_variables()})
