# SPDX-License-Identifier: MIT
"""Parses single cells: lists of numbers as programs print them."""

import contextlib
import re
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..errors import InputError
from ._cell_text import CLOSING, bare_width, is_list_text, is_missing, is_number, split_list
from ._embeddings import numbers_in, packed_len
from ._source import Column, Kind

_CONSTRUCTOR = re.compile(r"(?:np\.)?(?:array|tensor|DenseVector)\((\[.*\])(?:,[^\[\]]*)?\)", re.DOTALL)
_SCALAR_TYPE = re.compile(r"np\.(?:float|u?int)[0-9]+\(([^()]*)\)")
_SPARK_FIELDS = {"type", "size", "indices", "values"}
_SPARSE_WIDTH_MAX = 1 << 24


def is_spark_vector(fields: Any) -> bool:
    return {"type", "values"} <= set(fields) <= _SPARK_FIELDS


def _parse_list(text: str) -> NDArray[Any]:
    text = text.strip()
    if found := _CONSTRUCTOR.fullmatch(text):
        text = found[1]
    if "np." in text:
        text = _SCALAR_TYPE.sub(r"\1", text)
    for _ in range(2):  # A model returns a batch of one row for a single text.
        if text[:1] in CLOSING:
            if text[-1] != CLOSING[text[0]]:
                raise InputError(f"ends with {text[-20:]!r}; expected {CLOSING[text[0]]!r}, so it may be cut off")
            text = text[1:-1].strip()
    words = split_list(text)
    if "_" not in text:
        with contextlib.suppress(ValueError):
            return np.fromiter(map(float, words), np.float64, len(words))
    wrong = next(word.strip() for word in words if not is_number(word))
    if wrong == "...":
        raise InputError("has '...' in place of most numbers; save the vectors again as lists (tolist()) or as Parquet")
    raise InputError(f"has {wrong!r:.40}; expected a number")


def _spark_vector(cell: dict[str, Any]) -> NDArray[Any]:
    values, size, indices = numbers_of(cell["values"]), cell.get("size"), cell.get("indices")
    if indices is None:
        return values
    has_shape = type(size) is int and 0 < size <= _SPARSE_WIDTH_MAX and isinstance(indices, list)
    if (
        not has_shape
        or len(indices) != len(values)
        or not all(type(i) is int and 0 <= i < cell["size"] for i in indices)
    ):
        raise InputError(f"is an invalid sparse vector; expected indices below a size of up to {_SPARSE_WIDTH_MAX}")
    dense = np.zeros(cell["size"])
    dense[indices] = values
    return dense


def numbers_of(cell: Any) -> NDArray[Any]:
    """Returns a vector, also for a single number. An error's text continues a sentence about the cell."""
    if isinstance(cell, np.ndarray) and cell.ndim == 1 and cell.dtype.kind == "f":
        return cell
    if is_missing(cell):
        raise InputError("is missing; fill it in, or remove the record")
    if isinstance(cell, str):
        return _parse_list(cell)
    if isinstance(cell, dict) and is_spark_vector(cell):
        return _spark_vector(cell)
    items = cell if isinstance(cell, list | tuple | np.ndarray) else [cell]
    with contextlib.suppress(ValueError, TypeError, OverflowError):
        array = np.asarray(items)
        if array.dtype.kind == "U" or (array.dtype == object and None not in array):  # quoted, or decimals
            array = array.astype(np.float64)
        if array.dtype.kind in "biuf" and array.size == array.shape[-1]:
            return array.ravel()
    wrong = next((item for item in items if not isinstance(item, int | float)), cell)
    raise InputError(f"has {wrong!r:.40}; expected a number")


def describe(cells: Sequence[Any], *, is_typed: bool = True) -> Column:
    """Judges a column by its first cells. In a file that is not typed, a number is text too."""
    present = [cell for cell in cells if not is_missing(cell)]
    lists = [cell for cell in present if isinstance(cell, list | dict | np.ndarray) or is_list_text(str(cell))]
    if 2 * len(lists) >= len(present) > 0:
        vectors = []
        for cell in lists:
            with contextlib.suppress(InputError):
                vectors.append(numbers_of(cell))
        if vectors := [vector for vector in vectors if vector.size]:
            has_integers = all(np.array_equal(vector, np.round(vector)) for vector in vectors)
            return Column(Kind.VECTORS, has_integers=has_integers, width=len(vectors[0]))
        if isinstance(lists[0], str):
            return Column(Kind.VECTORS)  # Reading it names the fault.
        has_only_words = any(map(len, lists)) and not any(map(numbers_in, lists))
        return Column(Kind.TEXT) if has_only_words else Column(Kind.OTHER, packed_len=packed_len(lists))
    numbers = [cell for cell in present if isinstance(cell, int | float) or (not is_typed and is_number(cell))]
    if 2 * len(numbers) > len(present):
        has_integers = all(str(cell).strip().lstrip("-").isdecimal() for cell in numbers)
        return Column(Kind.NUMBERS, has_integers=has_integers, sample=cells)
    return Column(Kind.TEXT, sample=cells, width=bare_width(present), packed_len=packed_len(present))
