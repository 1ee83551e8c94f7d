# SPDX-License-Identifier: MIT
"""Gives a saved model the files that its base has beside the weights, and a Modelfile.

They are copied, because transformers would write them in a layout that other programs and its older versions misread.
"""
import shutil
from pathlib import Path
from typing import Any

from ..._json_files import read_object, write_object
from ..._terminal import log
from ...errors import InputError
from ...torch._lm._files import COMPANIONS, GENERATION, PROCESSORS, ModelFiles
from ..data._ending import end_tokens, stop_tokens
from ..data._values import BadRecord
from ._modelfile import modelfile
from ._usage import MODELFILE

_TOKENIZER_CONFIG, _TEMPLATE, _PROCESSOR_TEMPLATE = "tokenizer_config.json", "chat_template.jinja", "chat_template.json"


def _update(path: Path, **values: Any) -> None:
    if path.exists():
        write_object(path, read_object(path) | values)


def _original_tokenizer(base: ModelFiles, tokenizer: Any) -> Any:
    """Returns None if the result has a vocabulary of its own, which an earlier adapter may have brought."""
    try:
        original = base.load_tokenizer()
    except InputError:
        return None
    return original if original.get_vocab() == tokenizer.get_vocab() else None


def _copy_with_tokenizer(base: ModelFiles, tokenizer: Any, out: Path) -> None:
    files, original = base.find_side_files(), _original_tokenizer(base, tokenizer)
    for name in (*COMPANIONS, *PROCESSORS, _PROCESSOR_TEMPLATE, MODELFILE):  # of an earlier result
        (out / name).unlink(missing_ok=True)
    tokenizer.save_pretrained(out)  # for the files that the base lacks
    for name, path in files.items():
        if original is not None or name == GENERATION or name not in COMPANIONS:
            shutil.copyfile(path, out / name)
    if original is None:
        return
    if isinstance(tokenizer.chat_template, str) and tokenizer.chat_template != original.chat_template:
        (out / _TEMPLATE).write_text(tokenizer.chat_template, "utf-8")
        for name in (_TOKENIZER_CONFIG, _PROCESSOR_TEMPLATE):
            _update(out / name, chat_template=tokenizer.chat_template)
    if tokenizer.eos_token != original.eos_token:
        for name in (_TOKENIZER_CONFIG, "special_tokens_map.json"):
            _update(out / name, eos_token=tokenizer.eos_token)


def _save_end_tokens(path: Path, tokens: list[int]) -> None:
    config = read_object(path) if path.exists() else {}
    config["eos_token_id"] = tokens
    config.pop("_from_model_config", None)  # with it, transformers may take the values of config.json again
    write_object(path, config)


def write_side_files(base: ModelFiles, tokenizer: Any, system: str, out: Path) -> None:
    """`tokenizer` is the one that was trained with. Only its chat template and its end token change a file."""
    _copy_with_tokenizer(base, tokenizer, out)
    ends = end_tokens(out, base.read_config())
    if (stops := stop_tokens(tokenizer, ends)) != ends:
        _save_end_tokens(out / GENERATION, stops)
    adds_start = bool(read_object(out / _TOKENIZER_CONFIG).get("add_bos_token"))
    try:
        text = modelfile(tokenizer, ends, system, adds_start=adds_start)
    except BadRecord as error:
        log(f"warning: no {MODELFILE} is written, because {error}")
    else:
        (out / MODELFILE).write_text(text, "utf-8")
