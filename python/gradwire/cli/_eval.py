# SPDX-License-Identifier: MIT
"""`gradwire eval`: its arguments. See docs/guide/finetune-result.md."""

import argparse
import json
from pathlib import Path
from typing import Any

from .._hosting.local._gpus import usable_gpus
from .._terminal import counted
from ..errors import InputError, PeerError
from ..finetune import positive
from ..finetune.evaluation._options import EvalOptions
from ..finetune.inference._conversation import check_text, show
from ..finetune.inference._open import open_result, require_packages
from ._data_options import encoding_name, field_names
from ._memory import add_memory_argument, apply_memory_limit

# A directory with one of these is an OUT, and any other one is DATA.
_RESULT_FILES = ("gradwire.json", ".gradwire", "adapter_config.json", "config.json", "adapter", "model/config.json")
_OPTIONAL_FIELDS = (
    "temperature",
    "max_tokens",
    "max_completion_tokens",
    "reasoning_effort",
    "tools",
    "model",
    "stream",
)


def _request_field(text: str) -> tuple[str, Any]:
    name, separator, given = text.partition("=")
    if not (name and separator) or name in ("messages", "model", "stream"):
        raise argparse.ArgumentTypeError(f"got {text!r}; expected NAME=VALUE, but not for messages, model or stream")
    try:
        return name, json.loads(given)
    except (ValueError, RecursionError):
        if given.lstrip().startswith(("{", "[", '"')):
            raise argparse.ArgumentTypeError(f"{name} is {given!r:.80}; expected valid JSON or a word") from None
        return name, given


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s OUT [OUT ...] [DATA ...] [options]"
    parser.epilog = (
        "These options are for fine-tuned models. For a run of `gradwire train`, use `gradwire eval RUN [DATA]`, "
        "whose options `gradwire eval RUN --help` lists."
    )
    add = parser.add_argument
    add(
        "paths",
        metavar="OUT, DATA",
        type=Path,
        nargs="+",
        help="each OUT is the --out of `gradwire finetune`, an adapter or a model. DATA is as for finetune "
        "(default: the held-out records)",
    )
    add("--answers", type=Path, metavar="FILE", help="where every answer goes (default: OUT/eval-answers.jsonl)")
    add("--limit", type=positive, metavar="N", help="take only so many records, from all over the data")
    add("--max-tokens", type=positive, metavar="N", help="the most tokens of an answer (default: chosen from the data)")
    add("--no-base", action="store_true", help="do not measure the original model")
    add("--system", metavar="TEXT", help="replace the instruction of every conversation")
    add("--fields", type=field_names, metavar="PROMPT,ANSWER", default=(), help="of DATA (default: as in training)")
    add("--encoding", type=encoding_name, metavar="NAME", help="of DATA that is not UTF-8, as in cp1252")
    add_memory_argument(parser)

    add = parser.add_argument_group("a served model").add_argument
    add("--url", help="also ask an OpenAI-style server, such as http://localhost:11434; a key goes in GRADWIRE_API_KEY")
    add("--model", metavar="NAME", help="the server's model (default: its only one, or the one that is named like OUT)")
    add("--server-only", action="store_true", help="load no model here; OUT only gives the records and the instruction")
    add(
        "--request-field",
        type=_request_field,
        action="append",
        metavar="NAME=VALUE",
        help="set a field of each request to JSON or a word, as in reasoning_effort=low; can be repeated",
    )
    add(
        "--drop-field",
        choices=_OPTIONAL_FIELDS,
        action="append",
        metavar="NAME",
        help="leave a field out of each request, such as temperature; can be repeated",
    )


def _is_result(path: Path) -> bool:
    is_of_unfinished_run = path.name in ("adapter", "best", "model") and (path.parent / ".gradwire").is_dir()
    return is_of_unfinished_run or any((path / name).exists() for name in _RESULT_FILES)


def main(args: argparse.Namespace) -> int:
    check_text("--system", args.system or "")
    if args.url is None and (args.model or args.server_only):
        raise InputError("--model and --server-only are for a served model; give its address with --url")
    if args.url is None and (args.request_field or args.drop_field):
        raise InputError("--request-field and --drop-field are for a served model; give its address with --url")
    outs = [path for path in dict.fromkeys(args.paths) if _is_result(path)]
    if not outs and args.url is None:
        outs = args.paths[:1]  # opening it reports what it lacks
        if not outs[0].is_dir():
            raise InputError(f"{outs[0]} is not a directory; expected the --out of `gradwire finetune` or of `train`")
    options = EvalOptions(
        data=tuple(path for path in args.paths if path not in outs),
        fields=args.fields,
        encoding=args.encoding,
        system=args.system,
        limit=args.limit,
        max_tokens=args.max_tokens,
        answers=args.answers,
        measures_base=not args.no_base,
        measures_results=not args.server_only,
        url=args.url,
        served_model=args.model,
        added_fields=tuple(args.request_field or ()),
        dropped_fields=tuple(args.drop_field or ()),
    )
    apply_memory_limit(args)
    usable_gpus()  # hides the others from PyTorch
    results = [open_result("eval", path) for path in outs]
    require_packages("eval")
    from ..finetune.evaluation._comparison import compare

    report = compare(results, options)
    show([report.text, "\n"])
    if report.failed_count:
        raise PeerError(f"the server failed on {counted(report.failed_count, 'record')}; see the lines below the table")
    return 0
