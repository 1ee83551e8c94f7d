# SPDX-License-Identifier: MIT
"""The verb that finds the current files of a folder or a pattern. The rules are in docs/reference/input-formats.md."""

import os
import struct
import sys

from ..errors import InputError
from . import _saved_dataset, _shard_sets, _table_files
from ._stream import Stream


def shards(arguments: list[str], stream: Stream) -> None:
    """Stdin is a file with the paths that the coordinator has found, and is overwritten with the answer."""
    (name,) = arguments
    with open(sys.stdin.fileno(), "r+b", closefd=False) as exchange:
        found = [os.fsdecode(path) for path in exchange.read().split(b"\0")[:-1]]
        try:
            parts, others = _table_files.select(name, found)
            others = _saved_dataset.drop_stale(name, others, stream)
            _shard_sets.check(name, others, stream)
        except InputError as error:
            raise InputError(f"{name}: {error}") from None
        exchange.seek(0)
        exchange.truncate()
        exchange.write(struct.pack("=Q", _table_files.log_hash(parts)))
        exchange.writelines(os.fsencode(path) + b"\0" for path in (*parts, *others))
