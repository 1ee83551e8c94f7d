# SPDX-License-Identifier: MIT
"""Parses --fields and --encoding, which `gradwire finetune` and `gradwire eval` share."""

import argparse
import codecs


def field_names(text: str) -> tuple[str, ...]:
    names = tuple(name.strip() for name in text.split(","))
    if len(names) > 2 or not all(names):
        raise argparse.ArgumentTypeError(f"expected PROMPT,ANSWER or one field of text, not {text!r}")
    return names


def encoding_name(text: str) -> str:
    try:
        "".encode(text)
    except LookupError:
        raise argparse.ArgumentTypeError(f"expected an encoding such as cp1251 or gbk, not {text!r}") from None
    return codecs.lookup(text).name
