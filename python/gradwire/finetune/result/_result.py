# SPDX-License-Identifier: MIT
"""Completes the result that a member has saved. PyTorch is imported only to write a whole model."""
import os
import shutil
from pathlib import Path
from typing import NamedTuple

from ..._json_files import read_object, write_object
from ..._terminal import log
from .._options import FinetuneOptions
from ._origin import Origin
from ._summary import HeldOut

_IMPORTING = ("auto_mapping", "megatron_config", "megatron_core")  # keys by which PEFT imports a module


class Prepared(NamedTuple):
    """What the preparation leaves for the job and its result."""

    model_files: dict[str, Path]
    data_files: dict[str, Path]
    commit: str | None  # of a model on the hub
    tokenizer: Path  # a directory with the files that the result gets
    system: str  # the instruction that the conversations begin with
    held_out: HeldOut
    reminders: list[str]  # warnings about the data that are repeated at the end


def _lasting_name(model: str) -> str:
    return os.path.abspath(model) if os.path.isdir(model) else model


def complete_adapter(directory: Path, model: str, commit: str | None = None) -> None:
    """Names the base model, which a member knows only by its place in the job's directory."""
    path = directory / "adapter_config.json"
    config = {key: value for key, value in read_object(path).items() if key not in _IMPORTING}
    config["base_model_name_or_path"] = _lasting_name(model)
    if commit:
        config["revision"] = commit
    write_object(path, config)
    (directory / "README.md").unlink(missing_ok=True)


def _remove_older_layout(directory: Path) -> None:
    """If there is both a single file and an index of shards, one of them is left from an earlier result."""
    layouts = [directory / "model.safetensors", directory / "model.safetensors.index.json"]
    if all(path.exists() for path in layouts):
        min(layouts, key=lambda path: path.stat().st_mtime_ns).unlink()


def _copy_contents(source: Path, target: Path) -> None:
    """Unlike `shutil.copytree`, it leaves the target's permissions alone."""
    target.mkdir(exist_ok=True)
    for path in source.iterdir():
        if path.is_dir():
            _copy_contents(path, target / path.name)
        else:
            shutil.copyfile(path, target / path.name)


def _write_model(out: Path, prepared: Prepared, origin: Origin) -> None:
    import torch

    from ...torch._lm._export import merge, restore_layout
    from ...torch._lm._files import ModelFiles, load_tokenizer
    from ._side_files import write_side_files

    model = out / "model"
    if origin.is_full:
        marker = prepared.tokenizer.with_name("model-written")  # it is removed with the run's state
        if not marker.exists():
            _remove_older_layout(model)
        origin.write(model)  # first, so that `gradwire merge` never takes these weights for an earlier merge
        restore_layout(prepared.model_files, model, marker, torch.float32)
    else:
        merge(prepared.model_files, out / "adapter", model)
        origin.write(model)
    write_side_files(ModelFiles(origin.base, prepared.commit), load_tokenizer(prepared.tokenizer), origin.system, model)


def complete(options: FinetuneOptions, out: Path, prepared: Prepared, *, has_4_bits: bool) -> None:
    """It can be repeated after an interruption."""
    adapter, model = out / "adapter", out / "model"
    origin = Origin(_lasting_name(options.model), prepared.commit or "", prepared.system, has_4_bits, options.full)
    origin.write(out)
    if not options.full:
        complete_adapter(adapter, options.model, prepared.commit)
        _copy_contents(prepared.tokenizer, adapter)
        origin.write(adapter)
        print(f"saved the adapter in {adapter}", flush=True)
    if options.merge or options.full:
        log(f"{'merging' if options.merge else 'saving'}; if that is interrupted, the same command completes it")
        _write_model(out, prepared, origin)
        print(f"saved the model in {model}", flush=True)
    other = adapter if options.full else model
    if not options.merge and other.exists():
        log(f"warning: {other} is not from this run")
