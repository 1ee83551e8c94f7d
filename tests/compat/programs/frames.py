# SPDX-License-Identifier: MIT
"""usage: frames.py RELEASE [save]

Uses what a release stored of models that it trained on a data frame.  Only `save`, which writes them, needs pandas.
"""

import json
import pathlib
import sys
import time

import gradwire
import numpy as np
from gradwire.layers import dense, relu

FOLDER = pathlib.Path("frames")
ROWS = np.arange(60)
COLUMNS = {
    "dose": ROWS % 3 * 4 + ROWS * 37 % 101 / 101,
    "age": np.where(ROWS % 7, ROWS * 13 % 60, np.nan),
    "ward": np.array(["a", "b"])[ROWS % 2],
}
LABELS = np.array(["01", "02", "10"])[ROWS % 3]  # The programs read these as numbers, so Python stores their spelling.
INPUTS = 3 if sys.argv[1] in ("0.6.0", "0.8.0") else 4  # Since 0.9.0, `ward` takes two.


def new_model():
    return gradwire.Model(INPUTS, [dense(8), relu(), dense(3)])


def save():
    import pandas as pd

    frame = pd.DataFrame(COLUMNS)
    data = {"standardize": True, "validation": 0.2}
    options = {"epochs": 12, "batch": 16, "optimizer": "adam", "lr": 0.05, "data": data}
    model = new_model()
    model.fit(frame, LABELS, out=FOLDER / "finished", **options)
    model.save(FOLDER / "saved.safetensors")
    slow_node = gradwire.Nodes(1, impair="delay=30ms")  # leaves time to stop the run in the middle
    with new_model().start(frame, LABELS, out=FOLDER / "stopped", nodes=slow_node, **options) as run:
        log = FOLDER / "stopped/run.jsonl"
        while not log.exists() or log.read_text().count("\n") < 12:
            time.sleep(0.005)
        assert run.stop()["outcome"] == "stopped"


def observe():
    """An array stands for the frame's columns in their order, which the model must therefore know."""
    samples = np.array([column[:9].astype(object) for column in COLUMNS.values()]).T
    models = {name: gradwire.Model.load(FOLDER / name) for name in ("finished", "saved.safetensors")}
    models["stopped"] = new_model()
    models["stopped"].resume(FOLDER / "stopped")
    return {name: model.predict(samples).tolist() for name, model in models.items()}


print(json.dumps(save() if sys.argv[2:] == ["save"] else observe()))
