# SPDX-License-Identifier: MIT
"""JSON Lines, an array of records, or one object that holds all records."""

import base64
import collections
import contextlib
import functools
import itertools
import json
import re
import shlex
from collections.abc import Iterator
from typing import Any

import numpy as np

from .._json_values import JsonValues
from ..errors import InputError
from ._cells import is_spark_vector
from ._embeddings import EMBEDDING_LEN, MANY_NUMBERS, has_vector_name, is_usual_name, packed_len
from ._sequential import SKIPPED_BLANK, Record, SequentialFile
from ._source import Batch, Choice, Column, Request
from ._vector_decoder import VectorDecoder

_HEAD_LEN = 1 << 16
_DEPTH_MAX = 16  # of the objects whose fields get names


def _is_list_of(value: Any, kinds: Any) -> bool:
    return isinstance(value, list) and bool(value) and isinstance(value[0], kinds)


def _decoded(text: str) -> Any:
    """OpenAI's encoding_format="base64". Other text stays, and is reported when its numbers are needed."""
    with contextlib.suppress(ValueError):
        return np.frombuffer(base64.b64decode(text, validate=True), "<f4")
    return text


def _fields(record: dict[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Nested fields get dotted names. A list of one object, as embedding services reply, counts as that object."""
    for key, value in record.items():
        if _is_list_of(value, dict) and len(value) == 1:
            value = value[0]
        elif isinstance(value, str) and key == "embedding" == str(record.get("object")):
            value = _decoded(value)
        if isinstance(value, dict) and not is_spark_vector(value) and prefix.count(".") < _DEPTH_MAX:
            yield from _fields(value, f"{prefix}{key}.")
        else:
            yield prefix + key, value


def _split_reply(fields: dict[str, Any]) -> list[dict[str, Any]]:
    """A service's reply to several texts gives a record for each. They share the reply's other fields."""
    for name, items in fields.items():
        is_data = name.rpartition(".")[2] == "data" and _is_list_of(items, dict)
        if is_data and "embedding" in items[0] and "embedding" not in fields:
            shared = {other: value for other, value in fields.items() if other != name}
            return [shared | dict(_fields({name: item})) for item in items]
    return [fields]


def _from_columns(columns: dict[str, Any], rows: int) -> list[Any]:
    whole = {name: cells for name, cells in columns.items() if isinstance(cells, list) and len(cells) == rows}
    return [dict(zip(whole, cells, strict=True)) for cells in zip(*whole.values(), strict=True)]


def _own_vectors(document: dict[str, Any], rows: int) -> Iterator[str]:
    """Names the fields that look like one vector of the whole object, and not like a column of `rows` cells."""
    for name, value in _fields(document):
        if _is_list_of(value, int | float):
            is_vector = has_vector_name(name) or (len(value) >= EMBEDDING_LEN and isinstance(value[0], float))
            if is_usual_name(name) or (is_vector and len(value) != rows):
                yield name
        elif isinstance(value, str) and has_vector_name(name) and packed_len([value]) >= MANY_NUMBERS:
            yield name


def _has_own_embedding(document: dict[str, Any], table: list[dict[str, Any]]) -> bool:
    """Then a list of objects in it only describes it, unless those have embeddings too."""
    if any(has_vector_name(name) for name, _ in _fields(table[0])):
        return False
    return any(map(has_vector_name, _own_vectors(document, len(table))))


def _is_one_record(document: dict[str, Any], matrices: list[str], request: Request) -> bool:
    """A face has an embedding and a matrix of landmarks, whereas the rows of a matrix are usually the records."""
    own = list(_own_vectors(document, len(document[matrices[0]])))
    if not own or request.vectors:
        return request.vectors in own
    if any(map(is_usual_name, matrices)):
        return False
    widest = max(matrices, key=lambda name: len(document[name][0]))
    if any(map(is_usual_name, own)):
        return True
    if has_vector_name(widest):
        return False
    named = [name for name in own if has_vector_name(name)]
    if not named and len(document[widest][0]) >= EMBEDDING_LEN:
        return False
    flag, name = request.vectors_flag, (named or own)[0]
    raise InputError(
        f"it could be one record with the vector {name!r}, or have a record for each row of {widest!r}; "
        f"add {flag} {shlex.quote(name)} or {flag} {shlex.quote(widest)}"
    )


def _unpacked(document: dict[str, Any], request: Request) -> list[Any]:
    """Returns the records of a file that is a single object."""
    values = list(document.values())
    matrices = [name for name, value in document.items() if _is_list_of(value, list)]
    if {"columns", "data"} <= document.keys() and matrices:  # pandas' orient="split"
        records = [dict(zip(map(str, document["columns"]), row, strict=False)) for row in document["data"]]
        for record, label in zip(records, document.get("index") or (), strict=False):
            record.setdefault("index", label)
        return records
    if len({len(document[name]) for name in matrices}) == 1:  # {"ids": [...], "embeddings": [[...], ...]}
        is_one_record = _is_one_record(document, matrices, request)
        return [document] if is_one_record else _from_columns(document, len(document[matrices[0]]))
    tables = [value for value in values if _is_list_of(value, dict)]
    has_vector = any(_is_list_of(value, float) for value in values)
    if len(tables) == 1 and not has_vector and not _has_own_embedding(document, tables[0]):  # {"data": [{...}, ...]}
        return list(tables[0])
    if values and all(isinstance(value, dict) for value in values):
        if all(any(isinstance(cell, list) for cell in value.values()) for value in values) and len(values) > 2:
            return [{"key": key, **value} for key, value in document.items()]  # {"a": {"embedding": [...]}, ...}
        labels = dict.fromkeys(itertools.chain.from_iterable(values))  # pandas' default, an object for each column
        return [{"index": label, **{name: cells.get(label) for name, cells in document.items()}} for label in labels]
    if len(values) > 1 and all(value is None or _is_list_of(value, int | float) for value in values):
        return [{"key": key, "vector": value} for key, value in document.items()]
    return [document]


class JsonFile(SequentialFile):
    noun = "field"
    is_typed = True
    is_parsed_once = True
    _vector_name: str | None = None  # once it is chosen

    def _object(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        fields = dict(pairs)
        if len(fields) < len(pairs):
            [(key, _)] = collections.Counter(key for key, _ in pairs).most_common(1)
            self.warn(f"key {key!r:.50}", "an object repeats this key, and only its last value is read")
        return fields

    def _decoder(self, *, has_lines: bool) -> json.JSONDecoder:
        options: dict[str, Any] = {"strict": False, "object_pairs_hook": self._object}
        if has_lines and self._vector_name is not None:
            return VectorDecoder(self._vector_name, _fields, **options)
        return json.JSONDecoder(**options)

    def _values(self) -> Iterator[tuple[str, Any]]:
        with self.text() as file:
            head = file.read(_HEAD_LEN)
            file.seek(0)
            is_array = bool(re.match(r"\s*\[\s*([\[\]{]|null)", head))
            is_one_value = not (is_array or self._is_named_lines or re.search(r"[}\]]\s*\n[{\[]", head))
            decoder = self._decoder(has_lines=not (is_array or is_one_value))
            too_deep = "its lists and objects are nested too deeply"
            reader = JsonValues(file, 0, decoder, too_deep, is_one_value=is_one_value and len(head) == _HEAD_LEN)
            if is_array:
                for row, (line, value) in enumerate(reader.records(is_wrapped=False)):
                    yield f"line {line} (record {row + 1})", value
                return
            next_line = 1
            for line, value in reader.values():
                if line > next_line:
                    self.warn(f"line {next_line}", SKIPPED_BLANK)
                next_line = reader.line + 1
                yield f"line {line}", value

    @property
    def _is_named_lines(self) -> bool:
        return not {".jsonl", ".ndjson"}.isdisjoint(self.path.suffixes)

    @functools.cached_property
    def _document_records(self) -> list[Any] | None:
        """They are None unless the file is a single object."""
        first = [] if self._is_named_lines else list(itertools.islice(self._values(), 2))
        if len(first) != 1 or not isinstance(first[0][1], dict):
            return None
        return _unpacked(first[0][1], self.request)

    def _unpacked_values(self) -> Iterator[tuple[str, Any]]:
        if self._document_records is None:
            return self._values()
        return ((f"record {number}", value) for number, value in enumerate(self._document_records, 1))

    def open(self, cleanup: contextlib.ExitStack) -> dict[str, Column]:
        return {name: column._replace(struct=name.rpartition(".")[0]) for name, column in super().open(cleanup).items()}

    def batches(self, choice: Choice, size: int) -> Iterator[Batch]:
        self._vector_name = next((name for name in choice.vectors if name != choice.id), None)
        return super().batches(choice, size)

    def records(self) -> Iterator[Record]:
        for place, value in self._unpacked_values():
            if isinstance(value, dict):
                records = _split_reply(dict(_fields(value)))
                if len(records) > 1:
                    self.warn(place, "the reply has several embeddings, and each counts as a row")
                yield from ((place, record) for record in records)
            elif not isinstance(value, list):
                raise InputError(f"{place} is {json.dumps(value):.40}; expected an object or a list")
            elif list in map(type, value):  # ["a", [0.1, 0.2]]
                yield place, {f"#{number}": cell for number, cell in enumerate(value, 1)}
            else:
                yield place, {"vector": value}
