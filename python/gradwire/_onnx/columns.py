# SPDX-License-Identifier: MIT
"""The columns of a table as the inputs of an ONNX graph. Each method returns values of the shape (samples, 1)."""
import re

import numpy as np
from numpy.typing import DTypeLike

from .._coordinator import Json
from .graph import Graph

_NUMBER = re.compile(r"[+-]?([0-9]{1,15}(\.[0-9]*)?|\.[0-9]+)([eE][+-][0-9]+)?")
_UNKNOWN, _MISSING = -1, -2  # in place of a category's index


def features(schema: Json) -> list[Json]:
    return [column for column in schema["columns"] if column["role"] not in ("ignored", "answer")]


def _type(column: Json) -> DTypeLike:
    """Categories that are all numbers are given as numbers."""
    if column["role"] != "category":
        return np.float64 if column["role"] == "date" or "offset" in column else np.float32
    names = column.get("categories", [])
    if not names or not all(map(_NUMBER.fullmatch, names)):
        return str
    codes = np.array(names).astype(float)
    is_exact = np.abs(codes).max() < 2 ** 24 and len(np.unique(codes.astype(np.float32))) == len(codes)
    return np.float32 if is_exact else np.float64


def _matrix_columns(schema: Json) -> list[str]:
    """All columns but the answers, if they are numbers and have no real names. Otherwise none."""
    names = [column["name"] for column in schema["columns"] if column["role"] != "answer"]
    is_unnamed = not schema["header"] or all(name in (str(index), f"x{index}") for index, name in enumerate(names))
    return names if is_unnamed and all(_type(column) is np.float32 for column in features(schema)) else []


class Columns:
    def __init__(self, graph: Graph, schema: Json, markers: list[str]) -> None:
        """`markers` are those of data.csv.missing."""
        self._graph = graph
        self._markers = markers
        self._unknown: list[str] = []
        self._positions = {name: index for index, name in enumerate(_matrix_columns(schema))}
        if self._positions:
            self._matrix = graph.input("input", np.float32, [len(self._positions)], "Rows; NaN is a missing value")

    def _input(self, column: Json, meaning: str) -> str:
        if self._positions:
            return self._graph.add("Gather", self._matrix, [self._positions[column["name"]]], of=np.int64, axis=1)
        return self._graph.reshape(self._graph.input(column["name"], _type(column), [], meaning), [1])

    def number(self, column: Json, meaning: str = "A number; NaN if it is missing") -> str:
        """NaN where the value is missing."""
        add, dtype = self._graph.add, _type(column)
        values = self._input(column, meaning)
        for marker in filter(_NUMBER.fullmatch, self._markers):
            values = add("Where", add("Equal", values, float(marker), of=dtype), np.nan, values, of=dtype)
        return add("Where", add("Less", add("Abs", values), np.inf, of=dtype), values, np.nan, of=dtype)

    def category(self, column: Json) -> tuple[str, str]:
        """The category's index, which is negative if there is none, and whether the value is missing."""
        graph, names = self._graph, column.get("categories", [])
        if _type(column) is str:
            codes = dict.fromkeys(["", *self._markers], _MISSING) | {name: index for index, name in enumerate(names)}
            index = graph.add("LabelEncoder", self._input(column, 'A category; "" if it is missing'),
                              domain="ai.onnx.ml", keys_strings=list(codes), values_int64s=list(codes.values()),
                              default_int64=_UNKNOWN)
        else:
            values = self.number(column, "The number of a category; NaN if it is missing")
            matches = graph.cast(graph.add("Equal", values, list(map(float, names)), of=_type(column)), np.int32)
            is_known = graph.cast(graph.add("ReduceMax", matches, axes=[1]), bool)
            otherwise = graph.add("Where", graph.add("IsNaN", values), _MISSING, _UNKNOWN, of=np.int64)
            index = graph.add("Where", is_known, graph.add("ArgMax", matches, axis=1), otherwise)
        self._unknown.append(graph.cast(graph.add("Equal", index, _UNKNOWN, of=np.int64), np.int64))
        if column.get("marks_unseen"):
            return index, graph.add("Less", index, 0, of=np.int64)
        return index, graph.add("Equal", index, _MISSING, of=np.int64)

    def report_unknown(self) -> None:
        """A graph cannot warn as `predict` does, so it counts each row's unknown categories in an output."""
        if self._unknown:
            flags = self._graph.add("Concat", *self._unknown, axis=1)
            self._graph.output("unknown_categories", self._graph.add("ReduceSum", flags, [1], of=np.int64, keepdims=0),
                               np.int64, [])
