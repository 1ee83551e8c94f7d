# SPDX-License-Identifier: MIT
"""What each kind of job runs. A joiner takes the command from here, and only `run` lets the host choose it."""
import contextlib
import json
import os
import posixpath
import re
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from .._host_memory import allocator_variables
from .._script_job._variables import Variables, is_passable
from ..errors import InputError

FINETUNE, RUN = KINDS = "finetune", "run"
_IS_USER_OFFLINE = any(os.environ.get(name, "").upper() in ("1", "ON", "YES", "TRUE")
                       for name in ("HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE"))
# Offline, a config cannot make transformers fetch code from the hub. A member goes online only for its default kernels.
OFFLINE = {"HF_HUB_OFFLINE": "1", "GRADWIRE_FETCH_KERNELS": "0" if _IS_USER_OFFLINE else "1"}
_ADAPTER_RESULT = r"report\.json|adapter/adapter_config\.json|(adapter|best)/adapter_model\.safetensors"
_MODEL_RESULT = (r"report\.json|model/((generation_)?config\.json|model\.safetensors(\.index\.json)?"
                 r"|model-[0-9]+-of-[0-9]+\.safetensors)")


class Launch(NamedTuple):
    command: list[str]
    folder: Path
    environment: dict[str, str]


def is_module_name(name: str) -> bool:
    return bool(re.fullmatch(r"\w[\w-]*(\.[\w-]+)*", name))


def script_command(settings: dict[str, Any], files: Mapping[str, object]) -> list[str]:
    """The words after `python`."""
    script, module, arguments = settings.get("script"), settings.get("module"), settings.get("arguments")
    if isinstance(arguments, list) and all(map(is_passable, arguments)):
        if isinstance(module, str) and is_module_name(module):
            return ["-m", module, *arguments]
        if isinstance(script, str) and script in files:
            return [f"./{script}" if script.startswith("-") else script, *arguments]
    raise InputError("the host's command is invalid; expected a module or one of the job's files, and a list of "
                     "arguments")


def script_launch(settings: dict[str, Any], files: Mapping[str, object], folder: Path) -> Launch:
    return Launch([sys.executable, *script_command(settings, files)], folder, Variables.of_job(settings).passed)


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


def finetune_result(settings: Mapping[str, Any] | None, files: Mapping[str, Path]) -> dict[str, Path]:
    """Those of a joiner's files that a run with these settings produces. The host writes the tokenizer itself."""
    if settings is None:
        raise InputError("the run has not started")
    pattern = _ADAPTER_RESULT if settings.get("rank") else _MODEL_RESULT
    if not (known := {name: path for name, path in files.items() if re.fullmatch(pattern, name)}):
        raise InputError("it has none of the files that finetune writes")
    return known


def prepare(kind: str, directory: Path, settings: dict[str, Any], files: Mapping[str, Path]) -> Launch:
    """Fills a job's directory. The checkpoints of an earlier attempt stay, so that it resumes."""
    root = directory / "files"
    if kind == FINETUNE:
        check_model(files)
        for folder in (root, directory / "result"):  # a different machine may be the main one this time
            shutil.rmtree(folder, ignore_errors=True)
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
        return script_launch(settings, files, root)
    (directory / "settings.json").write_text(json.dumps(settings))
    return Launch([sys.executable, "-P", "-m", "gradwire.finetune.job._member_program", str(directory)], directory,
                  {**OFFLINE, **allocator_variables()})
