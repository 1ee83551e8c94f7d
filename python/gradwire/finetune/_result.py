# SPDX-License-Identifier: MIT
"""Completes the result that a member has saved. PyTorch is imported only to merge."""
import argparse
import os
import shutil
from pathlib import Path
from typing import NamedTuple

from .._json_files import read_object, write_object
from .._terminal import log
from ._summary import HeldOut

_IMPORTING = ("auto_mapping", "megatron_config", "megatron_core")  # keys by which PEFT imports a module


class Prepared(NamedTuple):
    """What the preparation leaves for the job and its result."""

    model_files: dict[str, Path]
    data_files: dict[str, Path]
    commit: str | None  # of a model on the hub
    tokenizer: Path  # a directory with the files that the result gets
    end_tokens: list[int]  # at which a saved model must stop; empty if those of the base model will do
    held_out: HeldOut
    reminders: list[str]  # warnings about the data that are repeated at the end


def complete_adapter(directory: Path, model: str, commit: str | None = None) -> None:
    """Names the base model, which a member knows only by its place in the job's directory."""
    path = directory / "adapter_config.json"
    config = {key: value for key, value in read_object(path).items() if key not in _IMPORTING}
    config["base_model_name_or_path"] = os.path.abspath(model) if os.path.isdir(model) else model
    if commit:
        config["revision"] = commit
    write_object(path, config)
    (directory / "README.md").unlink(missing_ok=True)


def _save_end_tokens(directory: Path, end_tokens: list[int]) -> None:
    path = directory / "generation_config.json"
    config = read_object(path) if path.exists() else {}
    config["eos_token_id"] = end_tokens
    config.pop("_from_model_config", None)  # with it, transformers may take the values of config.json again
    write_object(path, config)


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


def complete(args: argparse.Namespace, out: Path, prepared: Prepared) -> None:
    """It can be repeated after an interruption."""
    adapter, model = out / "adapter", out / "model"
    if args.full:
        _remove_older_layout(model)
    else:
        complete_adapter(adapter, args.model, prepared.commit)
        _copy_contents(prepared.tokenizer, adapter)
        print(f"saved the adapter in {adapter}", flush=True)
    if args.merge:
        log("merging; if that is interrupted, the same command completes it")
        from ..torch._lm._export import merge

        merge(prepared.model_files, adapter, model)
    if args.merge or args.full:
        _copy_contents(prepared.tokenizer, model)
        if prepared.end_tokens:
            _save_end_tokens(model, prepared.end_tokens)
        print(f"saved the model in {model}")
    other = adapter if args.full else model
    if not args.merge and other.exists():
        log(f"warning: {other} is not from this run")
