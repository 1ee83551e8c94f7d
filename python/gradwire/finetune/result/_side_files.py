# SPDX-License-Identifier: MIT
"""Gives a saved model the files that its base has beside the weights, and a Modelfile.

They are copied, because transformers would write them in a layout that other programs and its older versions misread.
"""
import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ..._json_files import read_object, write_object
from ..._terminal import log
from ...errors import InputError
from ...torch._lm._files import COMPANIONS, GENERATION, PROCESSORS, ModelFiles
from ..data._ending import end_tokens, stop_tokens
from ._modelfile import write_modelfile
from ._origin import Origin
from ._staging import staged
from ._usage import GGUF, MODELFILE

TOKENIZER_CONFIG, TEMPLATE, _PROCESSOR_TEMPLATE = "tokenizer_config.json", "chat_template.jinja", "chat_template.json"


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


@contextlib.contextmanager
def replacing_side_files(out: Path) -> Iterator[Path]:
    """Is like `staged`. The files of an earlier model would be used with the new weights, or in their place."""
    with staged(out, obsolete=(*COMPANIONS, *PROCESSORS, _PROCESSOR_TEMPLATE, MODELFILE, GGUF)) as stage:
        yield stage
        if (out / GGUF).exists():
            log(f"removing {out / GGUF}, which has the earlier weights")


def _copy_with_tokenizer(base: ModelFiles, tokenizer: Any, out: Path) -> None:
    files, original = base.find_side_files(), _original_tokenizer(base, tokenizer)
    tokenizer.save_pretrained(out)  # for the files that the base lacks
    for name, path in files.items():
        if original is not None or name == GENERATION or name not in COMPANIONS:
            shutil.copyfile(path, out / name)
    if original is None:
        return
    if isinstance(tokenizer.chat_template, str) and tokenizer.chat_template != original.chat_template:
        (out / TEMPLATE).write_text(tokenizer.chat_template, "utf-8")
        for name in (TOKENIZER_CONFIG, _PROCESSOR_TEMPLATE):
            _update(out / name, chat_template=tokenizer.chat_template)
    if tokenizer.eos_token != original.eos_token:
        for name in (TOKENIZER_CONFIG, "special_tokens_map.json"):
            _update(out / name, eos_token=tokenizer.eos_token)


def _save_end_tokens(path: Path, tokens: list[int]) -> None:
    config = read_object(path) if path.exists() else {}
    config["eos_token_id"] = tokens
    config.pop("_from_model_config", None)  # with it, transformers may take the values of config.json again
    write_object(path, config)


def write_side_files(base: ModelFiles, tokenizer: Any, origin: Origin, out: Path) -> None:
    """`tokenizer` is the one that was trained with. Only its chat template and its end token change a file."""
    _copy_with_tokenizer(base, tokenizer, out)
    config = base.read_config()
    ends = end_tokens(out, config)
    if (stops := stop_tokens(tokenizer, ends)) != ends:
        _save_end_tokens(out / GENERATION, stops)
    adds_start = bool(read_object(out / TOKENIZER_CONFIG).get("add_bos_token"))
    write_modelfile(out, tokenizer, ends, config, origin, adds_start=adds_start)
