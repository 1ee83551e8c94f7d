# SPDX-License-Identifier: MIT
"""Converts the output of `gradwire-coordinator describe` to an ONNX model that computes what `predict` does."""
import json
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .._coordinator import Json
from . import layers, preprocessing
from .graph import Graph


def _add_outputs(graph: Graph, values: str, description: Json, classes: NDArray[Any] | None) -> None:
    """`values` has the shape (samples, outputs). The names are those of `serve`."""
    task, width = description["task"], int(np.prod(description["layers"][-1]["output"]))
    if task == "regression":
        values = preprocessing.restore_targets(graph, values, description["preprocessing"])
        graph.output("prediction", graph.reshape(values, []) if width == 1 else values, np.float32,
                     [] if width == 1 else [width])
        return
    if task == "binary":
        values, width = graph.add("Concat", graph.add("Neg", values), values, axis=1), 2
    if classes is None:
        graph.output("prediction", graph.cast(graph.add("Greater", values, 0), np.int64), np.int64, [width])
    else:
        best = graph.add("ArgMax", values, axis=1, keepdims=0)
        graph.output("prediction", graph.add("Gather", graph.constant(classes, classes.dtype), best), classes.dtype, [])
    if description["loss"] == "cross_entropy":
        graph.output("probabilities", graph.add("Softmax", values, axis=1), np.float32, [width])
    elif description["loss"] == "bce":
        graph.output("probabilities", graph.add("Sigmoid", values), np.float32, [width])
    else:
        graph.output("scores", values, np.float32, [width])


def convert(description: Json, weights: NDArray[np.float32], classes: NDArray[Any] | None) -> bytes:
    """`weights` is the vector that `describe` wrote. `classes` is None if the model has targets."""
    graph = Graph(outputs=("prediction", "probabilities", "scores", "unknown_categories"))
    samples = preprocessing.add_inputs(graph, description)
    _add_outputs(graph, layers.add_all(graph, samples, description, weights), description, classes)
    names = (description["preprocessing"] or {}).get("answers", [])
    metadata = {"targets": names} if classes is None else {"classes": classes.tolist()}
    return graph.serialize({key: json.dumps(value) for key, value in metadata.items()})
