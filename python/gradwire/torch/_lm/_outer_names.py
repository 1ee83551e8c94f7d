# SPDX-License-Identifier: MIT
"""Makes the adapter of a text model also load on the published class, which has further parts for images.

DESIGN: for Qwen 3.5 and its like, AutoModelForCausalLM gives only the text model, whose layers have shorter names. PEFT
translates neither name into the other, but it ignores a tensor that it has no place for. So the file has both.
"""
import re
from pathlib import Path
from typing import Any

from ..._json_files import read_object, write_object
from ..._shares import replace_file
from .._common._safetensors import assemble, contents, read_header, write_from_start
from ._architecture import build_outer, find_blocks, non_text_parts
from ._files import ADAPTER_CONFIG, ADAPTER_WEIGHTS

_PEFT_PREFIX = "base_model.model."


def _with_both(values: dict[str, Any], inner: str, outer: str) -> dict[str, Any]:
    renamed = {outer + name.removeprefix(inner): value for name, value in values.items() if name.startswith(inner)}
    return values | renamed


def add_outer_names(base: Any, directory: Path) -> None:
    """`directory` has the adapter as PEFT has saved it for `base`."""
    outer_model = build_outer(base)
    if outer_model is None:
        return
    inner, outer = (f"{(find_blocks(model) or '').rpartition('.')[0]}." for model in (base, outer_model))

    config = read_object(directory / ADAPTER_CONFIG)
    for key in ("target_modules", "target_parameters", "exclude_modules"):
        if isinstance(config.get(key), list):
            config[key] = list(_with_both(dict.fromkeys(config[key]), inner, outer))
    for key in ("rank_pattern", "alpha_pattern"):
        config[key] = _with_both(config.get(key) or {}, inner, outer)
    if not config.get("exclude_modules"):  # a part for images may also have a q_proj
        config["exclude_modules"] = "|".join(rf"{re.escape(name)}\..*" for name in non_text_parts(outer_model)) or None
    write_object(directory / ADAPTER_CONFIG, config)

    path, partial = directory / ADAPTER_WEIGHTS, directory / f"{ADAPTER_WEIGHTS}.partial"
    tensors = {name: assemble(stored.pieces(), stored.spec) for name, stored in read_header(path).items()}
    with partial.open("wb") as file:
        write_from_start(file.fileno(), contents(_with_both(tensors, _PEFT_PREFIX + inner, _PEFT_PREFIX + outer))[1])
    replace_file(partial, path)
