# SPDX-License-Identifier: MIT
"""usage: finished_models.py RELEASE [save]

Predicts with the models of a release: from their run directories, from `Model.save` and from pickles.
`save` writes the last two, and the release's predictions.  A later release may round them differently.
"""

import json
import pathlib
import pickle
import sys

import gradwire
import numpy as np

FOLDER = pathlib.Path(sys.argv[1], "models")
SAMPLES = {
    "fast": "data/test-u8.npy",
    "bf16": "data/test-u8.npy",
    "fast_0_8": "data/test-u8.npy",
    "table": "ed2dce32/tables/other.csv",
    "images": "ed2dce32/images/dim",
}
NAMES = [name for name in SAMPLES if name != "fast_0_8" or sys.argv[1] == "0.9.0"]


def outputs(model, name):
    return model.predict(SAMPLES[name]) if name == "table" else model.predict_proba(SAMPLES[name])


def save(name):
    model = gradwire.Model.load(FOLDER / name / "run")
    model.save(FOLDER / name / "saved.safetensors")
    (FOLDER / name / "model.pickle").write_bytes(pickle.dumps(model))
    np.save(FOLDER / name / "outputs.npy", outputs(model, name))


def observe(name):
    models = {form: gradwire.Model.load(FOLDER / name / form) for form in ("run", "saved.safetensors")}
    models["model.pickle"] = pickle.loads((FOLDER / name / "model.pickle").read_bytes())
    released = np.load(FOLDER / name / "outputs.npy")
    for form, model in models.items():
        np.testing.assert_allclose(outputs(model, name), released, rtol=1e-4, atol=1e-6, err_msg=f"{name}/{form}")
    return list(released.shape)


if sys.argv[2:] == ["save"]:
    for name in NAMES:
        save(name)
print(json.dumps({name: observe(name) for name in NAMES}))
