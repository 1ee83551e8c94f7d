#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The time of a request to `serve` with a tensor in JSON, against the binary form and against `json.loads` of its text.

The model is 784-512-256-10, and the server has one thread. Needs the package in PYTHONPATH.
"""

import functools
import http.client
import json
import pathlib
import subprocess
import sys
import tempfile
import timeit
import warnings

import numpy as np
from numpy.typing import NDArray

import gradwire
from gradwire._native import program
from gradwire.layers import dense, relu

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1] / "common"))
import tables

ROUNDS = 5
CALLS = {1: 200, 256: 4}  # in a round, by the number of samples


def measure(connection: http.client.HTTPConnection, x: NDArray[np.float32]) -> dict[str, object]:
    def post(body: bytes, headers: dict[str, str]) -> None:
        connection.request("POST", "/v2/models/m/infer", body, headers)
        response = connection.getresponse()
        answer = response.read()
        if response.status != 200:
            raise RuntimeError(answer)

    tensor = {"name": "input", "datatype": "FP32", "shape": x.shape}
    text = json.dumps({"inputs": [tensor | {"data": x.ravel().tolist()}]}).encode()
    head = json.dumps({"inputs": [tensor | {"parameters": {"binary_data_size": x.nbytes}}]}).encode()
    sides = {
        "JSON": functools.partial(post, text, {}),
        "binary": functools.partial(post, head + x.tobytes(), {"Inference-Header-Content-Length": str(len(head))}),
        "json.loads": functools.partial(json.loads, text),
    }
    calls = CALLS[len(x)]
    rounds = [[1000 * timeit.timeit(side, number=calls) / calls for side in sides.values()] for _ in range(ROUNDS)]
    return {"samples": len(x)} | {name: tables.spread([ms[i] for ms in rounds], 2) for i, name in enumerate(sides)}


def main() -> None:
    warnings.simplefilter("ignore")  # The model learns nothing.
    x = np.random.default_rng(1).standard_normal((max(CALLS), 784), np.float32)
    with tempfile.TemporaryDirectory() as directory:
        model = gradwire.Model(784, [dense(512), relu(), dense(256), relu(), dense(10)])
        model.fit(x, x[:, :10].argmax(1), epochs=1, out=f"{directory}/run")
        options = ["--model", f"m={directory}/run", "--http", ":0", "--standalone", "0", "--threads", "1", "--json"]
        command = [str(program("coordinator")), "serve", *options]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as server:
            try:
                assert server.stdout
                connection = http.client.HTTPConnection(json.loads(server.stdout.readline())["http"])
                tables.show("Milliseconds for a request", [measure(connection, x[:count]) for count in CALLS])
            finally:
                server.terminate()


if __name__ == "__main__":
    main()
