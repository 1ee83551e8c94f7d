# SPDX-License-Identifier: MIT
"""Completes the result that a member has saved. PyTorch is imported only to write a whole model."""
import shutil
from pathlib import Path
from typing import NamedTuple

from ..._json_files import read_object, write_object
from ..._terminal import log
from .._options import FinetuneOptions
from ._merge_options import MergeOptions
from ._origin import Origin, warn_of_needs
from ._staging import naming_failed_writes
from ._summary import HeldOut

_IMPORTING = ("auto_mapping", "megatron_config", "megatron_core")  # keys by which PEFT imports a module


class Prepared(NamedTuple):
    """What the preparation leaves for the job and its result."""

    model_files: dict[str, Path]
    data_files: dict[str, Path]
    tokenizer: Path  # a directory with the files that the result gets
    origin: Origin
    held_out: HeldOut | None
    reminders: list[str]  # warnings about the data that are repeated at the end


def complete_adapter(directory: Path, model: str, commit: str | None = None) -> None:
    """Names the base model, which a member knows only by its place in the job's directory."""
    path = directory / "adapter_config.json"
    config = {key: value for key, value in read_object(path).items() if key not in _IMPORTING}
    config["base_model_name_or_path"] = model
    if commit:
        config["revision"] = commit
    write_object(path, config)
    (directory / "README.md").unlink(missing_ok=True)


def _remove_older_layout(directory: Path) -> None:
    """If there is both a single file and an index of shards, one of them is left from an earlier result."""
    layouts = [directory / "model.safetensors", directory / "model.safetensors.index.json"]
    if all(path.exists() for path in layouts):
        min(layouts, key=lambda path: path.stat().st_mtime_ns).unlink()


def copy_contents(source: Path, target: Path) -> None:
    """Unlike `shutil.copytree`, it leaves the target's permissions alone."""
    target.mkdir(exist_ok=True)
    for path in source.iterdir():
        if path.is_dir():
            copy_contents(path, target / path.name)
        else:
            shutil.copyfile(path, target / path.name)


def describe_adapter(adapter: Path, tokenizer: Path, origin: Origin) -> None:
    """Adds what the host knows to the files that PEFT has saved."""
    complete_adapter(adapter, origin.base, origin.revision)
    copy_contents(tokenizer, adapter)
    origin.write(adapter)


def describe_full_model(model: Path, tokenizer: Path, origin: Origin, marker: Path) -> None:
    """Gives trained weights the layout and the other files of their base. `marker` is for `restore_layout`."""
    import torch

    from ...torch._lm._export import restore_layout
    from ...torch._lm._files import GENERATION, ModelFiles, load_tokenizer
    from ._side_files import replacing_side_files, write_side_files

    base = ModelFiles(origin.base, origin.revision or None)
    with naming_failed_writes(model):
        if not marker.exists():
            _remove_older_layout(model)
        origin.write(model)  # first, so that `gradwire merge` never takes these weights for an earlier merge
        restore_layout(base.find_all(), model, marker, torch.float32)
        (model / GENERATION).unlink(missing_ok=True)  # Training has just written it, so it is not the user's edit.
    with replacing_side_files(model) as stage:
        write_side_files(base, load_tokenizer(tokenizer), origin, stage)


def _write_model(out: Path, tokenizer: Path, origin: Origin) -> None:
    from ...torch._lm._files import ModelFiles, load_tokenizer
    from ._merging import Trained, write_merged

    if origin.is_full:
        marker = tokenizer.with_name("model-written")  # it is removed with the run's state
        describe_full_model(out / "model", tokenizer, origin, marker)
    else:
        base = ModelFiles(origin.base, origin.revision or None)
        write_merged(Trained(base, out / "adapter", load_tokenizer(tokenizer), origin), MergeOptions(), out / "model")
    warn_of_needs(origin)


def complete(options: FinetuneOptions, out: Path, prepared: Prepared) -> None:
    """It can be repeated after an interruption."""
    adapter, model, origin = out / "adapter", out / "model", prepared.origin
    origin.write(out)
    if not options.full:
        describe_adapter(adapter, prepared.tokenizer, origin)
        print(f"saved the adapter in {adapter}", flush=True)
    if options.merge or options.full:
        log(f"{'merging' if options.merge else 'saving'}; if that is interrupted, the same command completes it")
        _write_model(out, prepared.tokenizer, origin)
        print(f"saved the model in {model}", flush=True)
    other = adapter if options.full else model
    if not options.merge and other.exists():
        log(f"warning: {other} is not from this run, or not from its last step")
