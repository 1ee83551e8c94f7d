# SPDX-License-Identifier: MIT
"""A trained built-in model in Python, in the commands and over HTTP, against scikit-learn's MLP with its weights."""

import http.client
import http.server
import json
import subprocess
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import safetensors.numpy
from files import read_csv, write_csv
from racing import BIN, Array, Case, Race, Setup, are_close, coordinator
from sklearn.neural_network import MLPClassifier, MLPRegressor

import gradwire
from gradwire import layers

_TRAINING_ROWS = 2400
_HEAD_LENGTH = "Inference-Header-Content-Length"


class Network(NamedTuple):
    inputs: int
    hidden: tuple[int, ...]
    outputs: int
    loss: str = "cross_entropy"


_SMALL = Network(50, (128, 128), 4)
_IMAGES = Network(784, (512, 256), 10)
_AUTOENCODER = Network(784, (256, 64, 256), 784, "mse")
_REGRESSOR = Network(100, (256, 256), 500, "mse")


class _Trained(NamedTuple):
    model: gradwire.Model  # Its run is in the directory "run".
    ours: Callable[[Array], Array]
    peer: Callable[[Array], Array]
    x: Array

    def __str__(self) -> str:
        return f"{len(self.x):,} x {self.x.shape[1]} to {self.peer(self.x[:1]).shape[1]} outputs"


def _train(setup: Setup, network: Network, rows: int) -> _Trained:
    """Fitting gives the peer its shapes. Its weights are then replaced."""
    inputs, outputs = setup.size(network.inputs), max(setup.size(network.outputs), 3)
    sizes, x = tuple(map(setup.size, network.hidden)), setup.normal(setup.size(_TRAINING_ROWS), inputs)
    y = setup.normal(len(x), outputs)
    if network.loss != "mse":
        y = (y > 0).astype(np.float32) if network.loss == "bce" else np.arange(len(x)) % outputs
    hidden = [layer for units in sizes for layer in (layers.dense(units), layers.relu())]
    model = gradwire.Model(inputs, [*hidden, layers.dense(outputs)], network.loss)
    model.fit(x, y, epochs=1, batch=16, optimizer="adam", lr=0.001, out="run")

    state = model.state_dict()
    weights = [state[name] for name in sorted(state, key=lambda name: (int(name.split(".")[0]), name.endswith("bias")))]
    peer = (MLPRegressor if network.loss == "mse" else MLPClassifier)(hidden_layer_sizes=sizes, max_iter=1).fit(x, y)
    peer.coefs_, peer.intercepts_ = [np.ascontiguousarray(weight.T) for weight in weights[::2]], weights[1::2]
    method = "predict" if network.loss == "mse" else "predict_proba"
    samples = setup.normal(setup.size(rows) if rows > 1 else 1, inputs)
    return _Trained(model, getattr(model, method), getattr(peer, method), samples)


def predict(setup: Setup, network: Network, rows: int) -> Race:
    own = _train(setup, network, rows)
    return Race(str(own), partial(own.ours, own.x), {"scikit-learn": partial(own.peer, own.x)}, are_close)


def evaluate(setup: Setup, rows: int, by_command: bool = False) -> Race:
    own = _train(setup, _SMALL, rows)
    y = setup.rng.integers(3, size=len(own.x))
    np.save("x.npy", own.x)
    np.save("y.npy", y)

    def ours() -> Any:
        if by_command:
            return json.loads(
                coordinator("eval run --json --set data.test.images=../x.npy --set data.test.labels=../y.npy")
            )
        return own.model.evaluate(own.x, y)

    def peer() -> dict[str, float]:
        scores = own.peer(np.load("x.npy") if by_command else own.x)
        return {"accuracy": np.mean(scores.argmax(axis=1) == y), "loss": -np.log(scores[np.arange(len(y)), y]).mean()}

    def agree(report: Any, expected: dict[str, float]) -> bool:
        return all(abs(report[f"test_{name}"] - value) < 1e-3 for name, value in expected.items())

    return Race(str(own), ours, {"scikit-learn": peer}, agree)


def predict_to_file(setup: Setup, network: Network, rows: int, suffix: str) -> Race:
    own = _train(setup, network, rows)
    np.save("x.npy", own.x)

    def ours() -> str:
        coordinator(f"predict run x.npy -o ours.{suffix}")
        return f"ours.{suffix}"

    def peer() -> str:
        outputs = own.peer(np.load("x.npy"))
        if suffix == "csv":
            return write_csv("peer.csv", list(outputs.T), [f"y{i}" for i in range(outputs.shape[1])])
        np.save("peer.npy", outputs)
        return "peer.npy"

    read: Callable[[str], Array] = read_csv if suffix == "csv" else np.load
    return Race(str(own), ours, {"scikit-learn": peer}, lambda *paths: are_close(*map(read, paths)))


def save_and_load(setup: Setup, network: Network) -> Race:
    """Gradwire also syncs the file, and stores the layers and the preprocessing."""
    model = _train(setup, network, 1).model
    state = model.state_dict()

    def ours() -> dict[str, Array]:
        model.save("ours.safetensors")
        return gradwire.Model.load("ours.safetensors").state_dict()

    def peer() -> dict[str, Array]:
        safetensors.numpy.save_file(state, "peer.safetensors")
        return dict(safetensors.numpy.load_file("peer.safetensors"))

    return Race(
        f"{sum(values.size for values in state.values()):,} weights",
        ours,
        {"safetensors": peer},
        lambda own, theirs: all(np.array_equal(own[name], theirs[name]) for name in theirs),
    )


def _serve_with_python(setup: Setup, scores: Callable[[Array], Array]) -> int:
    """Starts Python's HTTP server in a thread, for the same requests. Returns its port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            head_len = int(self.headers.get(_HEAD_LENGTH, len(body)))
            tensor = json.loads(body[:head_len])["inputs"][0]
            x = np.array(tensor["data"], "f4") if "data" in tensor else np.frombuffer(body[head_len:], "f4")
            answer = json.dumps({"outputs": [{"data": scores(x.reshape(tensor["shape"])).ravel().tolist()}]}).encode()
            self.send_response_only(200)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

    server = setup.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.handle_request, daemon=True).start()  # one connection
    return server.server_port


def request(setup: Setup, rows: int, is_binary: bool = False) -> Race:
    """Both sides include the client's time, apart from encoding the request."""
    own = _train(setup, _IMAGES, rows)
    tensor = {"name": "input", "datatype": "FP32", "shape": own.x.shape}
    if is_binary:
        head = json.dumps({"inputs": [tensor | {"parameters": {"binary_data_size": own.x.nbytes}}]}).encode()
        body, headers = head + own.x.tobytes(), {_HEAD_LENGTH: str(len(head))}
    else:
        body, headers = json.dumps({"inputs": [tensor | {"data": own.x.ravel().tolist()}]}).encode(), {}

    def client(port: int) -> Callable[[], Array]:
        connection = http.client.HTTPConnection("127.0.0.1", port)
        setup.callback(connection.close)

        def post() -> Array:
            connection.request("POST", "/v2/models/m/infer", body, headers)
            return np.array(json.load(connection.getresponse())["outputs"][-1]["data"])

        return post

    options = ["--model", "m=run", "--http", "127.0.0.1:0", "--standalone", 0, "--threads", 1, "--json"]
    server = setup.start(
        BIN / "gradwire-coordinator", "serve", *options, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    )
    assert server.stdout
    port = int(json.loads(server.stdout.readline())["http"].rpartition(":")[2])
    peers = {"http.server and scikit-learn": client(_serve_with_python(setup, own.peer))}
    return Race(str(own), client(port), peers, are_close)


CASES: dict[str, dict[str, Case]] = {
    "model": {
        "one-row": partial(predict, network=_SMALL, rows=1),
        "many-rows": partial(predict, network=_SMALL, rows=20_000),
        "autoencoder": partial(predict, network=_AUTOENCODER, rows=10_000),
        "1000-classes": partial(predict, network=Network(512, (512,), 1000), rows=10_000),
        "1000-labels": partial(predict, network=Network(512, (512,), 1000, "bce"), rows=10_000),
        "evaluate-few": partial(evaluate, rows=200),
        "evaluate-many": partial(evaluate, rows=100_000),
        "save-small": partial(save_and_load, network=_SMALL),
        "save-large": partial(save_and_load, network=Network(784, (1024, 1024), 10)),
    },
    "apply": {
        "to-npy": partial(predict_to_file, network=_REGRESSOR, rows=20_000, suffix="npy"),
        "to-csv": partial(predict_to_file, network=_REGRESSOR, rows=4000, suffix="csv"),
        "eval": partial(evaluate, rows=100_000, by_command=True),
    },
    "serve": {
        "json-1": partial(request, rows=1),
        "json-256": partial(request, rows=256),
        "binary-1": partial(request, rows=1, is_binary=True),
        "binary-256": partial(request, rows=256, is_binary=True),
    },
}
