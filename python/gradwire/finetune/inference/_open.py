# SPDX-License-Identifier: MIT
"""Opens the result that a command names. What can be checked without importing PyTorch is checked first."""

import importlib.util
from pathlib import Path
from typing import TYPE_CHECKING

from ..._hosting.host._stored_run import StoredRun
from ...errors import InputError
from .. import PACKAGES

if TYPE_CHECKING:
    from ._saved import SavedResult


def require_packages(command: str) -> None:
    if missing := [name for name in PACKAGES if not importlib.util.find_spec(name)]:
        raise InputError(f"{command} needs {', '.join(missing)}; run `pip install {' '.join(missing)}`")
    from ...torch._internals import require_torch, require_transformers

    require_torch(f"gradwire {command}")
    require_transformers(f"gradwire {command}", peft=True)


def open_result(command: str, path: Path) -> "SavedResult":
    is_in_run = not path.exists() and StoredRun(path.parent).job.is_dir()  # An unfinished one has no best/ yet.
    if not (path.is_dir() or is_in_run):
        raise InputError(f"{path} is not a directory; expected the --out of `gradwire finetune`")
    require_packages(command)
    from ._saved import SavedResult

    return SavedResult(path)
