# SPDX-License-Identifier: MIT
"""Runs one of the verbs that the package lists."""

import importlib
from typing import BinaryIO

from ..errors import InputError
from ._stream import Stream

# Each verb is a function of the same name, which takes the further arguments and the stream. Only its own module is
# imported, because NumPy alone takes longer to load than a small workbook to read.
_MODULE_OF = {
    "sheet": "_table_verbs",
    "parquet": "_table_verbs",
    "arrow": "_table_verbs",
    "predictions": "_table_verbs",
    "shards": "_folders",
    "examine": "_other_files",
    "read": "_vector_verbs",
    "choose_columns": "_described_table",
    "pickled_ids": "_pickled_ids",
    "check": "_vector_verbs",
    "write": "_vector_verbs",
}


def run(words: list[str], answer: BinaryIO) -> None:
    verb, *arguments = words
    stream = Stream(answer)
    try:
        getattr(importlib.import_module(f".{_MODULE_OF[verb]}", __package__), verb)(arguments, stream)
    except InputError as error:
        stream.line(f"error {error}")
    else:
        stream.line("end")
