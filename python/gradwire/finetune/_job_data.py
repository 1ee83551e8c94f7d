# SPDX-License-Identifier: MIT
"""Writes the token files of a job from the command's arguments, with a report from which a run resumes."""
import argparse
import shutil
from pathlib import Path
from typing import Any, NamedTuple

from .._json_files import read_object, write_object
from ._chat import add_plain_template
from ._prepare import Reading, prepare_files
from ._sources import find_data
from ._template import use_template

_REPORT = "report.json"  # written last


class JobData(NamedTuple):
    """Release 0.3.0 stored only the first two fields."""

    lines: list[str]
    is_plain: bool  # whether the model had no template, and has got the plain one
    template: str | None = None  # from --template
    reminders: list[str] = []
    longest: int = 0  # the context that would cut no conversation; 0 if the user has chosen one
    context: int = 0  # at which the conversations are cut, if `longest` is set


def _write(args: argparse.Namespace, tokenizer: Any, context_max: int | None, directory: Path) -> JobData:
    warnings = use_template(tokenizer, args.template) if args.template else []
    had_template = bool(tokenizer.chat_template)
    files = find_data(args)
    (directory / _REPORT).unlink(missing_ok=True)
    shutil.rmtree(directory, ignore_errors=True)  # earlier token files may still be mapped
    reading = Reading(args.context, context_max, args.validation, args.fields, args.encoding, args.system)
    report = prepare_files(files.training, files.validation, tokenizer, reading, directory)
    longest = 0 if args.context else report.longest
    return JobData(lines=[*files.notes, *warnings, *report.lines],
                   is_plain=bool(tokenizer.chat_template) != had_template,
                   template=tokenizer.chat_template if args.template else None,
                   reminders=report.reminders, longest=longest, context=longest)


def open_data(args: argparse.Namespace, tokenizer: Any, context_max: int | None, directory: Path) -> JobData:
    """Writes the token files unless they exist, and gives the tokenizer the template that they were made with."""
    if not (directory / _REPORT).exists():
        write_object(directory / _REPORT, _write(args, tokenizer, context_max, directory)._asdict())
    data = JobData(**read_object(directory / _REPORT))
    if data.is_plain:
        add_plain_template(tokenizer)
    elif data.template:
        tokenizer.chat_template = data.template
    return data


def cut_data(args: argparse.Namespace, tokenizer: Any, data: JobData, context: int, directory: Path) -> JobData:
    """Writes the token files again for a different context. The tokenizer must be as the model's files have it."""
    data = _write(args, tokenizer, context, directory)._replace(longest=data.longest, context=context)
    write_object(directory / _REPORT, data._asdict())
    return data
