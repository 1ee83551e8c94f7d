# SPDX-License-Identifier: MIT
"""The cases of release 0.7.0 on the output bits of `predict` and `serve`, which are the same on every machine."""

import hashlib
import http.client
import json
import shutil
from typing import Any

import numpy as np
from workspace import Workspace

INPUT = (3, 10, 10)
OUTPUTS = 5
# A batch has up to 64 samples, so the last two counts leave a lone sample and a pair.
COUNTS = (1, 2, 3, 7, 17, 33, 64, 65, 130)
PREDICTED_COUNTS = (1, 7, 65, 130)
LONE_SAMPLES = 5
RESIDUAL = [
    {"conv": 16, "kernel": 3, "pad": 1, "bias": False},
    "batch_norm",
    "relu",
    {"conv": 16, "kernel": 3, "pad": 1, "bias": False},
    "batch_norm",
    {"add": "input"},
    "relu",
]
# Few widths are multiples of a vector's, so that each kernel has a remainder.
LAYERS = {
    "dense": [{"dense": 37}, "relu", {"dense": 70}, "tanh", {"dropout": 0.25}, {"dense": 16, "bias": False}, "relu"],
    "dense_norm": [{"dense": 9}, "batch_norm", "relu", {"dense": 530}, "layer_norm", "gelu", {"dense": 1}, "sigmoid"],
    "pooling": [
        {"conv": 17, "kernel": 5, "pad": 3},
        "relu",
        {"max_pool": 2},
        {"conv": 19, "kernel": 3, "pad": 1},
        "relu",
        {"max_pool": 2},
        {"dense": 11},
        "relu",
    ],
    "residual": [
        {"normalize": {"mean": [0.1, 0, -0.2], "deviation": [0.9, 1.1, 1.3]}},
        {"conv": 16, "kernel": 3, "pad": 1, "bias": False},
        "batch_norm",
        "relu",
        {"block": "residual", "name": "first"},
        {"max_pool": 3, "stride": 2, "pad": 1},
        {"block": "residual", "name": "second"},
        "global_pool",
    ],
    "branches": [
        {"conv": 6, "kernel": [3, 2], "stride": [1, 2], "name": "stem"},
        {"conv": 6, "kernel": 3, "pad": 1, "groups": 6},
        {"silu": True, "name": "depthwise"},
        {"conv": 10, "kernel": 1, "groups": 2, "from": "stem"},
        {"leaky_relu": 0.1},
        {"concat": "depthwise"},
        {"conv": 33, "kernel": 3, "stride": 2, "pad": 1},
        {"avg_pool": 2, "pad": 1},
        "flatten",
    ],
    "classes": [{"conv": 4, "kernel": 3}, "relu", {"avg_pool": 2}],
}
# The same weights with other keys in the section `model`.
VARIANTS = {
    "pooling_fast": ("pooling", {"math": "fast"}),
    "residual_fast": ("residual", {"math": "fast"}),
    "residual_unfused": ("residual", {"fuse": False}),
}
MODELS = (*LAYERS, *VARIANTS)


def config(name: str) -> dict[str, Any]:
    """All but one model are regressions, whose outputs no softmax rounds."""
    loss, answers = ("cross_entropy", "labels") if name == "classes" else ("mse", "targets")
    model = {"input": INPUT, "layers": [*LAYERS[name], {"dense": OUTPUTS}], "loss": loss}
    return {
        "model": model | ({"blocks": {"residual": {"layers": RESIDUAL}}} if name == "residual" else {}),
        "data": {"train": {"images": "samples.npy", answers: f"{answers}.npy"}},
        "train": {"epochs": 1, "batch": 26, "leaf": 13, "optimizer": {"name": "adam", "lr": 0.01}},
    }


def samples() -> np.ndarray:
    """Division is exactly rounded, and fills the mantissas.  Kernels may treat zeros and tiny values specially."""
    x = np.random.RandomState(7).randint(-1000, 1001, (max(COUNTS), *INPUT)).astype("f4") / np.float32(613)
    x[1] = np.maximum(x[1], 0)
    x[2] = 0
    x[3] = -0.0
    x[4] *= np.float32(2.0**-126)
    return x


def add_variants(work: Workspace) -> None:
    for name, (original, settings) in VARIANTS.items():
        path = shutil.copytree(work.path / "0.7.0/models" / original, work.path / "0.7.0/models" / name) / "config.json"
        changed = json.loads(path.read_text())
        changed["model"] |= settings
        path.write_text(json.dumps(changed))


def bits(outputs: np.ndarray) -> str:
    """The first row in full, which shows how far a build is off, and a digest of all rows."""
    first = " ".join(f"{word:08x}" for word in outputs[0].view("<u4"))
    return f"{first}, {len(outputs)} rows {hashlib.sha256(outputs.tobytes()).hexdigest()[:16]}"


def first_rows_are_close(old: str, new: str) -> bool:
    """Compares two results of `bits`."""
    rows = [np.array([int(word, 16) for word in text.split(",")[0].split()], "<u4").view("<f4") for text in (old, new)]
    return bool(np.allclose(rows[0], rows[1], rtol=0, atol=1e-5))


def batches(counts: tuple[int, ...]) -> dict[str, np.ndarray]:
    x = samples()
    return {f"first {count}": x[:count] for count in counts} | {
        f"only {i}": x[i : i + 1] for i in range(1, LONE_SAMPLES)
    }


def predicted_bits(work: Workspace) -> dict[str, Any]:
    """The nine digits of the CSV determine a float32."""
    add_variants(work)
    seen: dict[str, Any] = {name: {} for name in MODELS}
    for label, x in batches(PREDICTED_COUNTS).items():
        np.save(work.path / "x.npy", x)
        for name in MODELS:
            header, *lines = work.run(f"predict 0.7.0/models/{name} x.npy").splitlines()
            outputs = np.array([line.split(",")[-OUTPUTS:] for line in lines], "<f4")
            seen[name] |= {"header": header, label: bits(outputs)}
    return seen


def infer(connection: http.client.HTTPConnection, name: str, x: np.ndarray) -> tuple[np.ndarray, bool]:
    """Returns the outputs, and whether a node has computed them."""
    tensor = {"name": "input", "datatype": "FP32", "shape": x.shape, "parameters": {"binary_data_size": x.nbytes}}
    wanted = {"name": "probabilities" if name == "classes" else "prediction", "parameters": {"binary_data": True}}
    head = json.dumps({"inputs": [tensor], "outputs": [wanted]}).encode()
    headers = {"Inference-Header-Content-Length": str(len(head))}
    connection.request("POST", f"/v2/models/{name}/infer", head + x.astype("<f4").tobytes(), headers)
    response = connection.getresponse()
    body = response.read()
    assert response.status == 200, body
    head_len = int(response.headers["Inference-Header-Content-Length"])
    outputs = np.frombuffer(body, "<f4", offset=head_len).reshape(len(x), OUTPUTS)
    return outputs, json.loads(body[:head_len])["parameters"]["on_nodes"]


def serve(work: Workspace, options: str) -> dict[str, Any]:
    models = " ".join(f"--model {name}=0.7.0/models/{name}" for name in MODELS)
    service = work.coordinator(f"serve {models} --http 127.0.0.1:0 --json {options}")
    ready = service.stdout.readline()
    assert ready, f"serve has ended: {service.stderr.read()}"
    connection = http.client.HTTPConnection(json.loads(ready)["http"])
    work.callback(connection.close)
    seen: dict[str, Any] = {name: {} for name in MODELS}
    used_node = False  # The coordinator computes a batch itself if the node is late.
    for label, x in batches(COUNTS).items():
        for name in MODELS:
            outputs, on_nodes = infer(connection, name, x)
            seen[name][label] = bits(outputs)
            used_node |= on_nodes
    assert used_node == ("--distribute" in options), f"used_node is {used_node} with {options}"
    return seen


def served_bits(work: Workspace) -> dict[str, Any]:
    add_variants(work)
    places = ("--standalone 0 --threads 1", "--standalone 0 --threads 3", "--standalone 1 --threads 1 --distribute")
    seen, *others = (serve(work, options) for options in places)
    for options, other in zip(places[1:], others, strict=True):
        differing = [
            f"{name}: {label}" for name in seen for label in seen[name] if other[name][label] != seen[name][label]
        ]
        assert not differing, f"the bits change with {options}: {differing}"
    return seen
