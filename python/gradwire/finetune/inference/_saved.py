# SPDX-License-Identifier: MIT
"""A finished result that a command names: the --out of a run, an adapter or a whole model."""
from pathlib import Path
from typing import Any

from ...errors import InputError
from ...torch._lm._export import merge
from ...torch._lm._files import ADAPTER_CONFIG, CONFIG, ModelFiles, check_save
from ..plan._earlier_adapter import find_adapter
from ..result._origin import ORIGIN, read_origin
from ..result._side_files import write_side_files
from ..result._summary import REPORT


def _find_directory(given: Path) -> Path:
    """A run's directory may also hold the result of an earlier run of the other kind."""
    names = ("", "model") if read_origin(given).is_full else ("", "adapter", "model")
    for directory in (given / name for name in names):
        if (directory / CONFIG).exists() or (directory / ADAPTER_CONFIG).exists():
            return directory
    raise InputError(f"{given} holds no result; expected the --out of a finished `gradwire finetune`, or the directory "
                     "of an adapter or a model")


class SavedResult:
    def __init__(self, given: Path) -> None:
        self.directory = _find_directory(given)
        self.origin = read_origin(self.directory)
        self.files = ModelFiles(str(self.directory))
        self.adapter = find_adapter(str(self.directory), self.files)

    def open_base(self) -> ModelFiles:
        if self.adapter:
            return self.adapter.open_base(None)
        if self.origin.base:
            return ModelFiles(self.origin.base, self.origin.revision or None)
        place = self.directory.resolve()
        beside = place.parent / "adapter"  # release 0.3.0 named the base only there
        if place.name == "model" and beside.is_dir() and (adapter := SavedResult(beside).adapter):
            return adapter.open_base(None)
        raise InputError(f"{self.directory} does not name its base model; give that model's directory without --base")

    def load_tokenizer(self) -> Any:
        files = self.open_base() if self.adapter and not self.adapter.has_tokenizer() else self.files
        return files.load_tokenizer()

    def merge_into(self, out: Path) -> None:
        """It replaces only a merged model, since a different one may be the only copy of its weights."""
        if not self.adapter:
            raise InputError(f"{self.directory} is a whole model already; expected an adapter")
        base = self.open_base()
        check_save({str(base.find_config().parent)}, True, out)
        is_of_a_run = any((out / name).exists() for name in ("adapter", REPORT))
        is_merged = (out / ORIGIN).exists() and not read_origin(out).is_full and not is_of_a_run
        if not is_merged and out.exists() and any(out.iterdir()):
            raise InputError(f"{out} is not empty, and is not known to be a merged model; remove it, or choose a "
                             "different --out")
        adapter, files, tokenizer = self.adapter.weights().parent, base.find_all(), self.load_tokenizer()
        out.mkdir(parents=True, exist_ok=True)
        self.origin._replace(base=self.adapter.base_name, revision=base.commit or "").write(out)
        merge(files, adapter, out)
        write_side_files(base, tokenizer, self.origin.system, out)
