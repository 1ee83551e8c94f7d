# SPDX-License-Identifier: MIT
"""Opens the result that `gradwire chat`, `eval` or `merge` names. Only that imports PyTorch."""
import importlib.util
from pathlib import Path
from typing import TYPE_CHECKING

from ..errors import InputError
from ..finetune import PACKAGES

if TYPE_CHECKING:
    from ..finetune.inference._saved import SavedResult


def require_packages(command: str) -> None:
    if missing := [name for name in PACKAGES if not importlib.util.find_spec(name)]:
        raise InputError(f"{command} needs {', '.join(missing)}; run `pip install {' '.join(missing)}`")
    from ..torch._internals import require_torch, require_transformers

    require_torch(f"gradwire {command}")
    require_transformers(f"gradwire {command}", peft=True)


def open_result(command: str, path: Path) -> "SavedResult":
    if not path.is_dir():
        raise InputError(f"{path} is not a directory; expected the --out of a finished `gradwire finetune`")
    require_packages(command)
    from ..finetune.inference._saved import SavedResult

    return SavedResult(path)
