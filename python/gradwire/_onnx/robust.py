# SPDX-License-Identifier: MIT
"""The encoding `robust` of a table's columns as ONNX operators. It follows nn/src/readers/loader/robust.c."""
import functools
import math

import numpy as np

from .._coordinator import Json
from .columns import Columns, features
from .graph import Graph

KEYS = {"name", "role", "categories", "range", "sentinel", "log", "bins", "knots", "mark_missing", "common", "open",
        "calendar", "clock", "day_first", "lacks_order", "elapsed", "zone", "unit", "word_scale", "key_words",
        "zone_months", "zone_name", "spelling", "log_factor", "offset", "limits_distant", "marks_unseen"}
_DISTANT_SPANS = 10  # without "limits_distant", a value so many ranges outside the training range counts as missing
_LINEAR_MAX = 3  # deviations beyond which a value grows logarithmically
_DAY_S = 86400
_EPOCH_DAYS = 719468  # from 1 March of the year 0 to 1 January 1970


def _rounded(graph: Graph, value: str) -> str:
    return graph.cast(graph.cast(value, np.float32), np.float64)


def _number(graph: Graph, x: str, column: Json, center: float, scale: float) -> list[str]:
    """`x` is float64, and NaN where it is missing. Returns the scaled value and the bins."""
    add = functools.partial(graph.add, of=np.float64)
    if column.get("log"):
        positive = add("Where", add("Less", x, 0), 0, x)
        x = _rounded(graph, add("Log", add("Add", add("Div", positive, column["log"]), 1)))
    is_absent = add("IsNaN", x)
    if "range" in column:
        low, high = column["range"]
        span = high - low
        if column["role"] != "date" and not column.get("limits_distant"):
            is_absent = add("Or", is_absent, add("Or", add("Less", x, low - _DISTANT_SPANS * span),
                                                 add("Greater", x, high + _DISTANT_SPANS * span)))
        x = add("Clip", x, low - span / 2, high + span / 2)
    x = add("Where", is_absent, center, x)
    z = add("Mul", add("Sub", x, center), 1 / scale if scale > 0 else 0)
    linear = add("Clip", z, -_LINEAR_MAX, _LINEAR_MAX)
    tail = add("Mul", add("Sign", z), add("Log", add("Add", add("Abs", add("Sub", z, linear)), 1)))
    parts = [add("Add", linear, tail)]
    if bins := column.get("bins", 0):
        knots = np.array(column.get("knots", []), float)
        starts, slopes, used = np.zeros(bins), np.zeros(bins), max(len(knots) - 1, 0)
        starts[:used], slopes[:used] = knots[:used], 1 / np.diff(knots)
        parts.append(add("Clip", add("Mul", add("Sub", x, starts), slopes), 0, 1))
    return parts


def _calendar(graph: Graph, days: str) -> list[str]:
    """`days` count from 1 March of the year 0. See Howard Hinnant, "chrono-compatible low-level date algorithms"."""
    add = functools.partial(graph.add, of=np.int64)
    of_era = add("Mod", days, 146097)
    leap_days = add("Add", add("Sub", add("Div", of_era, 1460), add("Div", of_era, 36524)), add("Div", of_era, 146096))
    year = add("Div", add("Sub", of_era, leap_days), 365)
    of_year = add("Sub", of_era, add("Sub", add("Add", add("Mul", year, 365), add("Div", year, 4)),
                                     add("Div", year, 100)))
    month = add("Div", add("Add", add("Mul", of_year, 5), 2), 153)  # March is 0
    of_month = add("Sub", of_year, add("Div", add("Add", add("Mul", month, 153), 2), 5))  # from 0
    return [add("Equal", add("Mod", add("Add", days, 2), 7), range(7)),
            add("Equal", add("Mod", add("Add", month, 2), 12), range(12)),
            graph.add("Div", graph.add("Sub", graph.cast(of_month, np.float32), 15), 15)]


def _clock(graph: Graph, second: str) -> list[str]:
    angle = graph.add("Mul", graph.cast(second, np.float32), 2 * math.pi / _DAY_S)
    return [graph.add("Equal", graph.add("Div", second, 3600, of=np.int64), range(24), of=np.int64),
            graph.add("Sin", angle), graph.add("Cos", angle)]


def _date(graph: Graph, column: Json, given: str, previous: str | None, moments: list[float]) -> tuple[list[str], str]:
    """`given` and `previous` are the seconds of this date column and of the one before it."""
    add = functools.partial(graph.add, of=np.float64)
    counted = add("Sub", add("Floor", given), add("Floor", previous)) if previous and column.get("elapsed") else given
    is_missing = add("IsNaN", counted)
    seconds = graph.cast(add("Add", add("Where", is_missing, 0, given), _EPOCH_DAYS * _DAY_S), np.int64)
    parts = _number(graph, _rounded(graph, add("Div", add("Floor", counted), _DAY_S)), column, *moments)
    cycles = _calendar(graph, graph.add("Div", seconds, _DAY_S, of=np.int64)) if column.get("calendar") else []
    cycles += _clock(graph, graph.add("Mod", seconds, _DAY_S, of=np.int64)) if column.get("clock") else []
    return parts + [graph.add("Where", is_missing, 0, graph.cast(part, np.float32)) for part in cycles], is_missing


def _column(graph: Graph, column: Json, columns: Columns, moments: list[float]) -> tuple[list[str], str]:
    """The column's inputs to the model, in any type, and whether its value is missing."""
    if column["role"] == "category":
        index, is_missing = columns.category(column)
        count = max(len(column.get("categories", [])), 1)
        codes = [count if code == column.get("common") else code for code in range(count)]  # no index is `count`
        return [graph.add("Equal", index, codes, of=np.int64)], is_missing
    x = columns.number(column)
    if "offset" in column:
        x = graph.cast(graph.add("Sub", x, column["offset"], of=np.float64), np.float32)
    if "sentinel" in column:
        x = graph.add("Where", graph.add("Equal", x, column["sentinel"]), np.nan, x)
    return _number(graph, graph.cast(x, np.float64), column, *moments), graph.add("IsNaN", x)


def encode(graph: Graph, schema: Json, columns: Columns) -> str:
    inputs = []
    previous = None
    for column, moments in zip(features(schema), schema["features"], strict=True):
        if column["role"] == "date":
            given = columns.number(column, "Seconds since 1970-01-01 00:00 on the local clock; NaN if it is missing")
            parts, is_missing = _date(graph, column, given, previous, moments)
            previous = given
        else:
            parts, is_missing = _column(graph, column, columns, moments)
        inputs += parts + [is_missing] * bool(column.get("mark_missing"))
    return graph.add("Concat", *(graph.cast(part, np.float32) for part in inputs), axis=1)


def undo_logs(graph: Graph, values: str, schema: Json) -> str:
    logs = {column["name"]: column.get("log", 0) for column in schema["columns"]}
    units = np.array([logs.get(name, 0) for name in schema["answers"]], float)
    if not units.any():
        return values
    factors = {column["name"]: column.get("log_factor", 1) for column in schema["columns"]}
    units *= [factors[name] for name in schema["answers"]]
    add = functools.partial(graph.add, of=np.float64)
    restored = add("Mul", add("Sub", add("Exp", graph.cast(values, np.float64)), 1), units)
    return graph.add("Where", graph.constant(units > 0, bool), graph.add("Relu", graph.cast(restored, np.float32)),
                     values)
