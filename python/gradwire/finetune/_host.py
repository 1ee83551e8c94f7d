# SPDX-License-Identifier: MIT
"""What the user's own process does: it prepares the job, hosts its run, and completes the result."""
import argparse
import hashlib
import json
import os
import sys
from pathlib import Path
from typing import Any

from .._terminal import log
from ..cli.host import Host, Job
from ..errors import InputError
from ..torch._common._checkpointing import RUNS
from ..torch._lm._files import (
    ADAPTER_CONFIG,
    CONFIG,
    INDEX,
    WEIGHTS,
    check_save,
    context_max,
    find_files,
    load_tokenizer,
    read_config,
    read_object,
    vocabulary,
)
from . import PACKAGES
from ._chat import add_plain_template
from ._choice import Task, choose, explain
from ._ending import adopt_end_token, end_tokens, save_end_tokens
from ._formats import check_is_file
from ._merge import merge
from ._prepare import Reading, prepare
from ._report import report_lines
from ._settings import Settings, checked
from ._tokens import FILES, TRAINING, VALIDATION, TokenSamples

_LR_LORA, _LR_FULL = 5e-4, 5e-5
_IMPORTING = ("auto_mapping", "megatron_config", "megatron_core")  # keys by which PEFT imports a module
# A run resumes only with the same values of these.
_IDENTIFYING = ("steps", "epochs", "full", "context", "validation", "fields", "encoding", "batch", "lr", "rank",
                "micro_batch", "precision", "split")


def _identity(args: argparse.Namespace, files: dict[str, Path]) -> list[Any]:
    with args.data.open("rb") as file:
        data = hashlib.file_digest(file, "sha256").hexdigest()
    model = [[str(path.resolve()), path.stat().st_size, path.stat().st_mtime_ns] for path in files.values()]
    return list(json.loads(json.dumps([model, data, {name: getattr(args, name) for name in _IDENTIFYING}])))


def _tokenize(args: argparse.Namespace, tokenizer: Any, config: Any, directory: Path) -> None:
    """Once for a run, since some chat templates write the date."""
    done = directory / "report.json"
    if not done.exists():
        had_template = bool(tokenizer.chat_template)
        reading = Reading(args.context, context_max(config), args.validation, args.fields, args.encoding)
        lines = prepare(args.data, tokenizer, reading, directory)
        partial = done.with_suffix(".partial")
        partial.write_text(json.dumps({"lines": lines, "is_plain": bool(tokenizer.chat_template) != had_template}))
        partial.replace(done)
    report = read_object(done)
    if report["is_plain"]:
        add_plain_template(tokenizer)
    for line in report["lines"]:
        log(line)


def _settle(args: argparse.Namespace, host: Host, config: Any, training: TokenSamples) -> Settings:
    if host.earlier_settings:
        return checked(host.earlier_settings)
    wanted = checked(Settings(
        samples=args.steps * args.batch if args.steps else args.epochs * len(training), batch=args.batch,
        micro_batch=args.micro_batch or 1, lr=args.lr or (_LR_FULL if args.full else _LR_LORA),
        rank=0 if args.full else args.rank, precision="float32" if args.full else args.precision or "auto",
        split=args.split or args.precision == "nf4")._asdict())._replace(micro_batch=args.micro_batch or 0)
    devices = [device for machine in host.wait_for_machines(args.nodes) for device in machine.devices]
    task = Task(config, training.mean_len, training.longest, devices)
    choice = choose(wanted, task)
    log(explain(choice, task))
    return choice.settings


def _complete_adapter(directory: Path, model: str) -> None:
    """A member knows the base model only by its place in the job's directory."""
    name = os.path.abspath(model) if os.path.isdir(model) else model
    config = {**read_object(directory / ADAPTER_CONFIG), "base_model_name_or_path": name}
    for key in _IMPORTING:
        config.pop(key, None)
    partial = directory / f"{ADAPTER_CONFIG}.partial"
    partial.write_text(json.dumps(config, indent=2) + "\n")
    partial.replace(directory / ADAPTER_CONFIG)
    (directory / "README.md").unlink(missing_ok=True)


def _complete(args: argparse.Namespace, out: Path, files: dict[str, Path], tokenizer: Any, ends: list[int]) -> None:
    if not args.full:
        _complete_adapter(out / "adapter", args.model)
        tokenizer.save_pretrained(out / "adapter")
        print(f"saved the adapter in {out / 'adapter'}", flush=True)
    if args.merge:
        log("merging; if that is interrupted, the same command completes it")
        merge(files, out / "adapter", out / "model")
    layouts = [path for path in (out / "model" / WEIGHTS, out / "model" / INDEX) if path.exists()]
    if args.full and len(layouts) > 1:  # the older is left from an earlier result
        min(layouts, key=lambda path: path.stat().st_mtime_ns).unlink()
    if args.merge or args.full:
        tokenizer.save_pretrained(out / "model")
        if ends:
            save_end_tokens(out / "model", ends)
        print(f"saved the model in {out / 'model'}")
    if not args.merge and (stale := out / ("adapter" if args.full else "model")).exists():
        log(f"warning: {stale} is not from this run")


def _default_out(args: argparse.Namespace) -> Path:
    """Files of one name in different directories must not replace each other's results."""
    place = hashlib.sha256(os.fsencode(f"{args.model}\0{args.data.absolute()}")).hexdigest()[:6]
    return RUNS / f"{Path(os.path.abspath(args.model)).name}-{args.data.name.partition('.')[0]}-{place}"


def fine_tune(args: argparse.Namespace) -> int:
    if args.full and args.precision in ("bfloat16", "nf4"):
        raise InputError("--frozen-bf16 and --frozen-nf4 are for frozen weights, and --full has none")
    out = args.out or _default_out(args)
    check_is_file(args.data)
    config, tokenizer = read_config(args.model), load_tokenizer(args.model)
    files = find_files(args.model)
    check_save({args.model}, False, out)
    for name in ["model"] if args.full else ["adapter", "model"] if args.merge else ["adapter"]:
        check_save({args.model}, name == "model", out / name)
    packages = [*PACKAGES, *["bitsandbytes"] * (args.precision == "nf4")]
    with Host(args, "finetune", out, identity=_identity(args, files), packages=packages) as host:
        data = host.scratch / "data"
        _tokenize(args, tokenizer, config, data)
        training, validation = (TokenSamples(data, part, vocabulary(config)) for part in (TRAINING, VALIDATION))
        is_chat = training.has_conversations()
        ends = adopt_end_token(tokenizer, end_tokens(files[CONFIG].parent, config)) if is_chat else []
        settings = _settle(args, host, config, training)
        named = {**{f"model/{name}": path for name, path in files.items()},
                 **{f"data/{name}": data / name for name in FILES}}
        job = Job(settings._asdict(), named, complete=lambda: _complete(args, out, files, tokenizer, ends))
        if code := host.run(job):
            return code
    report, encoding = "\n".join(report_lines(out, validation, tokenizer)), sys.stdout.encoding or "utf-8"
    print(report.encode(encoding, "backslashreplace").decode(encoding))
    return 0
