# SPDX-License-Identifier: MIT
"""The commands that use a result, as a shell takes them."""
import re
import shlex
from pathlib import Path

from ._metrics import BEST

MODELFILE = "Modelfile"
_NAME_MAX = 80  # of a model in Ollama


def merged_directory(adapter: Path) -> Path:
    """Returns where `gradwire merge` writes by default."""
    adapter = adapter.resolve() if adapter.name in ("", "..") else adapter
    return adapter.with_name("model" if adapter.name == "adapter" else f"{adapter.name}-model")


def _word(path: Path) -> str:
    return shlex.quote(f"./{path}" if str(path).startswith("-") else str(path))


def _ollama_command(model: Path) -> str:
    place = model.resolve()
    is_in_run = place.name in ("model", f"{BEST}-model")
    title = f"{place.parent.name}-{place.name}".removesuffix("-model") if is_in_run else place.name
    name = re.sub(r"[^a-z0-9]+", "-", title.lower())[-_NAME_MAX:].strip("-") or "tuned"
    return f"ollama create {name} -f {_word(model / MODELFILE)} && ollama run {name}"


def usage_text(result: Path, model: Path, *, is_merged: bool, best: Path | None = None) -> str:
    """`model` is the directory that has the whole model, or that will have it after a merge."""
    lines = ["to talk to the result, or with --base to the original:", f"  gradwire chat {_word(result)}"]
    if best:
        lines += ["to make a whole model of the best adapter:", f"  gradwire merge {_word(best)}"]
    if not is_merged:
        lines += ["to make a whole model of the last adapter, and run that in Ollama:",
                  f"  gradwire merge {_word(result)}", f"  {_ollama_command(model)}"]
    elif (model / MODELFILE).exists():
        lines += ["to run the saved model in Ollama:", f"  {_ollama_command(model)}"]
    return "\n".join(lines)
