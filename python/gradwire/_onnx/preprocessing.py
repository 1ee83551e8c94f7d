# SPDX-License-Identifier: MIT
"""The saved preprocessing as ONNX operators. docs/reference/input-formats.md describes its keys."""
import numpy as np
from numpy.typing import ArrayLike

from .._coordinator import Json
from ..errors import InputError
from . import robust
from .columns import Columns, features
from .graph import Graph

# A key that is not listed might change the samples, so it is refused. `pixels` concerns only decoding.
_KEYS = {"version", "inputs", "bytes", "header", "decimal", "columns", "answers", "classes", "features", "targets",
         "split", "pixels", "grouped_separator"}
# These only decide what `predict` refuses.
_CHECK_KEYS = {"filled", "extent", "drifts", "unknown", "symbols", "line_breaks"}
_COLUMN_KEYS = {1: {"name", "role", "categories", "range"} | _CHECK_KEYS, 2: robust.KEYS | _CHECK_KEYS}


def _check(schema: Json) -> None:
    unknown = schema.keys() - _KEYS
    for column in schema["columns"]:
        unknown |= column.keys() - _COLUMN_KEYS.get(schema["version"], set())
    if unknown:
        raise InputError(f"cannot export to ONNX: the preprocessing has unknown keys: {', '.join(sorted(unknown))}")
    texts = [column["name"] for column in schema["columns"] if column["role"] == "text"]
    if texts:
        raise InputError(f"cannot export to ONNX: free text is not supported, and the model reads it from "
                         f"{', '.join(map(repr, texts))}; train without it (see data.columns.drop), or use serve")


def _standardized(graph: Graph, values: str, mean: ArrayLike, deviation: ArrayLike) -> str:
    """The mean is subtracted in two parts, because rounding it to float32 would shift a column with a large offset."""
    rounded = np.asarray(mean, np.float32)
    for part in (rounded, np.asarray(mean, float) - rounded):
        if part.any():
            values = graph.add("Sub", values, part)
    return values if np.all(np.equal(deviation, 1)) else graph.add("Div", values, deviation)


def _statistics(moments: list[list[float]]) -> tuple[ArrayLike, ArrayLike]:
    """What to subtract and to divide by. A saved deviation of 0 leaves the value as it is."""
    mean, deviation = np.transpose(moments)
    return np.where(deviation > 0, mean, 0), np.where(deviation > 0, deviation, 1)


def _basic_table(graph: Graph, schema: Json, columns: Columns) -> str:
    parts = []
    for column in features(schema):
        if column["role"] == "number":
            parts.append(columns.number(column))
            continue
        count, (index, _) = len(column["categories"]), columns.category(column)
        codes = graph.cast(graph.add("Equal", index, range(count) if count > 2 else [1], of=np.int64), np.float32)
        parts.append(graph.add("Where", graph.add("Less", index, 0, of=np.int64), np.nan, codes))
    values = graph.add("Concat", *parts, axis=1)
    is_gap = graph.add("IsNaN", values)
    mean, deviation = np.transpose(schema["features"])
    return graph.add("Where", is_gap, np.where(deviation > 0, 0, mean),
                     _standardized(graph, values, *_statistics(schema["features"])))


def _array(graph: Graph, schema: Json | None, shape: list[int]) -> str:
    is_bytes = bool(schema and schema["bytes"])
    values = graph.input("input", np.uint8 if is_bytes else np.float32, shape, "Samples as in the training data")
    values = graph.cast(values, np.float32) if is_bytes else values
    if not schema or not schema["features"]:
        return values
    each = int(np.prod(shape)) // len(schema["features"])  # a channel's pixels share their statistics
    layout = (-1, 1, 1) if len(shape) > 1 and len(schema["features"]) == shape[0] else None
    mean, deviation = (np.reshape(value, layout) if layout else np.repeat(value, each).reshape(shape)
                       for value in _statistics(schema["features"]))
    return _standardized(graph, values, mean, deviation)


def add_inputs(graph: Graph, description: Json) -> str:
    """Returns the samples as the first layer gets them."""
    schema, normalize = description["preprocessing"], description["normalize"]
    shape = description["input"][:1] if description["input"][1:] == [1, 1] else description["input"]
    if schema:
        _check(schema)
    if schema and schema["columns"]:
        columns = Columns(graph, schema, description["missing"])
        values = (_basic_table if schema["version"] == 1 else robust.encode)(graph, schema, columns)
        values = graph.reshape(values, shape) if len(shape) > 1 else values
        columns.report_unknown()
    else:
        values = _array(graph, schema, shape)
    if normalize["scale"] != 1:
        values = graph.add("Mul", values, normalize["scale"])
    return _standardized(graph, values, normalize["mean"], normalize["deviation"])


def restore_targets(graph: Graph, values: str, schema: Json | None) -> str:
    """From the model's outputs to the units of the training data."""
    if schema and schema["targets"]:
        mean, deviation = np.transpose(schema["targets"])
        values = graph.add("Add", graph.add("Mul", values, deviation), mean)
    return robust.undo_logs(graph, values, schema) if schema else values
