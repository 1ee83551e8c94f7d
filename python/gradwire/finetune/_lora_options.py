# SPDX-License-Identifier: MIT
"""The options of PEFT's LoraConfig that a run may set. Others could name code, or need more than LoRA's matrices."""
import re
from collections.abc import Callable
from typing import Any

from ..errors import InputError

ALPHA_MAX, RANK_MAX = 1 << 16, 1 << 12

_Check = Callable[[Any], bool]


def _is_pattern(value: Any) -> bool:
    try:
        return isinstance(value, str) and bool(re.compile(value))
    except (re.error, RecursionError, OverflowError):
        return False


def _is_alpha(value: Any) -> bool:
    return type(value) in (int, float) and 0 < value <= ALPHA_MAX


def is_rank(value: Any) -> bool:
    return type(value) is int and 0 < value <= RANK_MAX


def _one_or_list(check: _Check) -> _Check:
    return lambda value: all(map(check, value)) if isinstance(value, list) else check(value)


def _by_pattern(check: _Check) -> _Check:
    return lambda value: isinstance(value, dict) and all(map(_is_pattern, value)) and all(map(check, value.values()))


_NAMES = _one_or_list(_is_pattern), "names or a regular expression"
OPTIONS: dict[str, tuple[_Check, str]] = {
    "lora_alpha": (_is_alpha, f"a number above 0 and up to {ALPHA_MAX}"),
    "lora_dropout": (lambda value: type(value) in (int, float) and 0 <= value < 1, "a number from 0 to below 1"),
    "use_rslora": (lambda value: type(value) is bool, "true or false"),
    "target_modules": _NAMES,
    "exclude_modules": _NAMES,
    "target_parameters": _NAMES,
    "layers_pattern": _NAMES,
    "layers_to_transform": (_one_or_list(lambda value: type(value) is int), "numbers of layers"),
    "rank_pattern": (_by_pattern(is_rank), "ranks by name"),
    "alpha_pattern": (_by_pattern(_is_alpha), "positive numbers by name"),
}


def check_options(options: Any, owner: str) -> None:
    if not isinstance(options, dict) or not options.keys() <= OPTIONS.keys():
        raise InputError(f"the LoRA options of {owner} are {options!r:.40}; expected some of {', '.join(OPTIONS)}")
    for name, value in options.items():
        is_valid, expected = OPTIONS[name]
        if not is_valid(value):
            raise InputError(f"{name} of {owner} is {value!r:.40}; expected {expected}")
