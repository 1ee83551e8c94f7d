# SPDX-License-Identifier: MIT
"""An adapter that is given as MODEL, so that its training continues."""

import contextlib
import os
from pathlib import Path
from typing import Any

from ..._json_files import read_object
from ...errors import InputError
from ...torch._lm._files import ADAPTER_CONFIG, CONFIG, VOCABULARIES, ModelFiles
from .._lora_options import OPTIONS, RANK_MAX, check_options, is_rank
from .._options import FinetuneOptions
from ..result._metrics import ADAPTER_WEIGHTS, BEST
from ..result._origin import read_origin
from ._identity import hub_model, local_model

_VARIANTS = (
    "use_dora",
    "use_qalora",
    "use_bdlora",
    "lora_bias",
    "modules_to_save",
    "trainable_token_indices",
    "layer_replication",
    "alora_invocation_tokens",
    "arrow_config",
    "kasa_config",
    "monteclora_config",
)
# The other ways to initialize an adapter also change the base's weights.
_PLAIN_VALUES: dict[str, tuple[Any, ...]] = {
    "peft_type": ("LORA",),
    "task_type": ("CAUSAL_LM",),
    "bias": ("none",),
    "init_lora_weights": (True, False, "gaussian", "eva", "orthogonal"),
}
_PEFT_DEFAULT = 8  # of both the rank and alpha


def parse_config(config: dict[str, Any], name: str) -> tuple[int, dict[str, Any]]:
    """Returns the rank and the further options."""
    unsupported = [key for key, values in _PLAIN_VALUES.items() if config.get(key) not in (None, *values)]
    unsupported += filter(config.get, _VARIANTS)
    if unsupported:
        raise InputError(
            f"{name} has {unsupported[0]} = {config[unsupported[0]]!r:.60}, and only plain LoRA can be "
            "continued; merge it with PEFT's merge_and_unload, and give that model"
        )
    base, rank = config.get("base_model_name_or_path"), config.get("r", _PEFT_DEFAULT)
    if not (base and isinstance(base, str) and isinstance(config.get("revision"), str | None)):
        raise InputError(f"{name} names no base model; set base_model_name_or_path in its {ADAPTER_CONFIG}")
    if not is_rank(rank):
        raise InputError(f"the rank of {name} is {rank!r:.40}; expected 1 to {RANK_MAX}")
    options = {"lora_alpha": _PEFT_DEFAULT} | {key: config[key] for key in OPTIONS if config.get(key) is not None}
    check_options(options, name)
    return rank, options


class EarlierAdapter:
    def __init__(self, name: str, files: ModelFiles, config_path: Path) -> None:
        self._name, self.files, self._config_path = name, files, config_path
        config = read_object(config_path)
        self.rank, self.options = parse_config(config, name)
        self.base_name: str = config["base_model_name_or_path"]
        self._base_revision: str | None = config.get("revision")

    def open_base(self, commit: str | None) -> ModelFiles:
        """`commit` is that of an unfinished run."""
        base = ModelFiles(self.base_name, commit or self._base_revision)
        try:
            base.find_config()
        except InputError as error:
            raise InputError(
                f"cannot open the base model of {self._name}: {error}. If it has moved, correct "
                f"base_model_name_or_path in {self._config_path}"
            ) from None
        return base

    def weights(self) -> Path:
        if not (path := self.files.find(ADAPTER_WEIGHTS)):
            raise InputError(
                f"{self._name} has no {ADAPTER_WEIGHTS}; a .bin file can hold code, so convert it with save_pretrained"
            )
        return path.absolute()

    def has_tokenizer(self) -> bool:
        return any(self.files.find(name, is_optional=True) for name in VOCABULARIES)

    def identity(self, base: Any) -> dict[str, Any]:
        if self.files.commit:
            return {**hub_model(self._name, self.files.commit), "base": base}
        return {"files": local_model([self._config_path, self.weights()]), "base": base}

    def check_arguments(self, options: FinetuneOptions) -> None:
        targets = self.options.get("target_modules")
        own_targets = {name.rpartition(".")[2] for name in targets} if isinstance(targets, list) else set()
        conflicts = {
            "--full": options.full,
            "--rank": options.rank not in (None, self.rank),
            "--alpha": options.alpha not in (None, self.options["lora_alpha"]),
            "--targets": options.targets and options.targets != targets and set(options.targets) != own_targets,
        }
        if flags := [flag for flag, differs in conflicts.items() if differs]:
            raise InputError(
                f"{self._name} is an adapter, which keeps its rank of {self.rank}, its alpha of "
                f"{self.options['lora_alpha']} and its targets; leave out {' and '.join(flags)}, or give "
                "a merged model"
            )

    def check_out(self, out: Path) -> None:
        own = [path for path in self._config_path.parent.iterdir() if path.is_file()]
        for directory in (out, out / "adapter", out / BEST, out / "model"):
            written = (directory.resolve() / name for name in (ADAPTER_CONFIG, ADAPTER_WEIGHTS))
            if any(path.exists() and any(map(path.samefile, own)) for path in written):
                raise InputError(
                    f"saving in {out} would change the adapter that is continued, in {directory}; choose "
                    "a different --out"
                )


def find_adapter(name: str, files: ModelFiles) -> EarlierAdapter | None:
    """Returns None for a whole model. `files` are those of `name`, which may also be the --out of a run."""
    try:
        if files.find(CONFIG):
            return None
    except InputError:  # offline or at a mirror, a file that does not exist looks like a failure
        path = None
        with contextlib.suppress(InputError):
            path = files.find(ADAPTER_CONFIG, is_optional=True)
        if not path:
            raise
    if path := files.find(ADAPTER_CONFIG, is_optional=True):
        return EarlierAdapter(name, files, path)
    if read_origin(Path(name)).is_full:  # an adapter there would be from an earlier run
        raise InputError(f"{name} holds a fully trained model; give {os.path.join(name, 'model')}")
    inner = os.path.join(name, "adapter")
    return find_adapter(inner, ModelFiles(inner)) if os.path.isdir(inner) else None
