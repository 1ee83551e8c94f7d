# SPDX-License-Identifier: MIT
"""Gives a tokenizer the chat template that --template names."""
import os
import re
from pathlib import Path
from typing import Any

from ..._json_files import read_object
from ...errors import InputError
from ...torch._lm._files import ModelFiles
from ._chat import Chat, add_plain_template
from ._values import BadRecord, Conversation

_FILES = ("chat_template.jinja", "chat_template.json", "tokenizer_config.json")
_EXPECTED = "expected a Jinja file, a model with a chat template, or `plain`"
_EXCHANGE = Conversation([{"role": "user", "content": "a"}, {"role": "assistant", "content": "b"}], [1], None)


def _template_in(path: Path) -> str:
    if path.suffix != ".json":
        try:
            return path.read_text("utf-8-sig")
        except UnicodeError:
            raise InputError(f"the template {path} is not UTF-8") from None
    template = read_object(path).get("chat_template")
    if isinstance(template, list):  # of named templates
        defaults = (entry for entry in template if isinstance(entry, dict) and entry.get("name") == "default")
        template = next(defaults, {}).get("template")
    return template if isinstance(template, str) else ""


def _read_template(name: str) -> str:
    if os.path.isfile(name):
        return _template_in(Path(name))
    is_hub_name = name.count("/") == 1 and not name.endswith((".jinja", ".jinja2", ".j2", ".json", ".txt"))
    if not (os.path.isdir(name) or is_hub_name):
        raise InputError(f"--template {name} does not exist; {_EXPECTED}")
    model = ModelFiles(name)
    model.find("tokenizer_config.json")  # reports a wrong name, which the optional files would not
    paths = filter(None, (model.find(file, is_optional=True) for file in _FILES))
    return next(filter(None, map(_template_in, paths)), "")


def use_template(tokenizer: Any, name: str) -> list[str]:
    """Returns warnings."""
    if name == "plain":
        add_plain_template(tokenizer)
    elif template := _read_template(name):
        tokenizer.chat_template = template
    else:
        raise InputError(f"--template {name} has no template; {_EXPECTED}")
    try:
        tokens = Chat(tokenizer).encode(_EXCHANGE).tokens
    except BadRecord as error:
        raise InputError(f"--template {name} cannot render a question and its answer: {error}") from None
    markers = set(re.findall(r"<[^<>\s]+>", tokenizer.decode(tokens.tolist())))
    if unknown := sorted(markers - tokenizer.get_added_vocab().keys()):
        return [f"warning: the model has no tokens for {', '.join(unknown)} of --template, so it learns them as text"]
    return []
