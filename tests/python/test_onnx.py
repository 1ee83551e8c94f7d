# SPDX-License-Identifier: MIT
"""Exported models under onnxruntime, with `predict` as the oracle."""
import contextlib
import io
import json
import re
import subprocess
import sys
import tempfile
import unittest
import warnings
from pathlib import Path
from unittest import mock

import gradwire
import numpy as np
import onnx
import onnxruntime
import pandas as pd
from gradwire import export, layers
from gradwire._native import program
from gradwire._onnx.layers import KINDS
from gradwire.sklearn import Classifier, Regressor

RANDOM = np.random.default_rng(0)
ROWS = 48
X = RANDOM.normal(size=(ROWS, 4)).astype(np.float32)
IMAGES = RANDOM.integers(0, 256, (ROWS, 3, 9, 8), np.uint8)
Y = np.arange(ROWS) % 3
TYPES = {"tensor(float)": np.float32, "tensor(double)": np.float64, "tensor(string)": object}


def feed(series, kind):
    if series.dtype.kind == "M":
        series = (series - pd.Timestamp(0)).dt.total_seconds()
    return (series.fillna("") if kind == "tensor(string)" else series).to_numpy(TYPES[kind])


class OnnxTest(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.file = self.dir / "m.onnx"
        self.enterContext(warnings.catch_warnings(action="ignore"))

    def infer(self, x):
        onnx.checker.check_model(self.file, full_check=True)
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = 1
        session = onnxruntime.InferenceSession(self.file, options, ["CPUExecutionProvider"])
        inputs = {"input": x} if isinstance(x, np.ndarray) else {
            each.name: feed(x[each.name], each.type) for each in session.get_inputs()}
        return dict(zip((each.name for each in session.get_outputs()), session.run(None, inputs), strict=True))

    def check(self, model, x):
        model.save(self.file)
        outputs, predictions = self.infer(x), model.predict(x)
        self.assertEqual(outputs["prediction"].shape, predictions.shape)
        if model._ready()._loaded.score_count:
            scores = model.predict_proba(x)
            self.assertGreater(scores.std(0).min(), 1e-4, "constant outputs would prove nothing")
            np.testing.assert_allclose(outputs.get("probabilities", outputs.get("scores")), scores, atol=1e-5)
            self.assertEqual(outputs["prediction"].tolist(), predictions.tolist())
        else:
            np.testing.assert_allclose(outputs["prediction"], predictions, rtol=1e-4, atol=1e-5 * predictions.std())
        return outputs

    def main(self, *arguments):
        """The exit code and the error message."""
        errors = io.StringIO()
        with (mock.patch.object(sys, "argv", ["gradwire-export", *map(str, arguments)]),
              contextlib.redirect_stderr(errors), contextlib.redirect_stdout(io.StringIO())):
            try:
                export.main()
            except SystemExit as ended:
                return ended.code, errors.getvalue()
        return 0, errors.getvalue()

    def test_every_layer(self):
        model = gradwire.Model((3, 9, 8), [
            layers.normalize([0.1, -0.5, 0.3], [0.5, 1, 2]),
            layers.conv(4, (3, 2), stride=(2, 1), pad=(1, 0), bias=False, name="a"),
            layers.batch_norm(), layers.gelu(), layers.conv(4, 3, pad=1, groups=2), layers.add("a"),
            layers.layer_norm(name="b"), layers.softmax(from_="a"), layers.concat("b"), layers.silu(),
            layers.max_pool((3, 2), stride=1, pad=1), layers.avg_pool((2, 3), stride=(1, 2), pad=1, name="c"),
            layers.global_pool(name="d"), layers.flatten(from_="c"), layers.dropout(0.3), layers.dense(8),
            layers.tanh(1.5), layers.add("d"), layers.batch_norm(), layers.leaky_relu(0.2), layers.conv(6, 1),
            layers.concat("d"), layers.sigmoid(2), layers.layer_norm(), layers.relu(), layers.dense(3), "softmax"])
        with self.assertRaises(gradwire.InputError) as caught:
            gradwire.Model(1, ["absent"])
        built_in = set(re.findall(r"\w+", str(caught.exception).partition("the types are:")[2]))
        self.assertEqual(built_in, KINDS)
        self.assertLessEqual(built_in, set(model.plan().split()))
        model.fit(IMAGES, Y, epochs=3, batch=16, data={"normalize": {"mean": 0.5, "deviation": 0.25}})
        self.check(model, IMAGES)
        self.assertEqual(self.infer(IMAGES[:1])["probabilities"].shape, (1, 3))

    def test_losses_and_array_preprocessing(self):
        names, scaled = np.array(["01", "02", "10"])[Y], {"standardize": True, "normalize": {"scale": 3, "mean": 1}}
        for outputs, last, loss, x, y, data in (
                (3, [], "cross_entropy", X + 1e5, names, scaled), (3, ["softmax"], "mse", X, Y + 5, {}),
                (1, ["sigmoid"], "bce", X, Y > 0, {}), (2, [], "bce", X, X[:, :2] > 0, scaled),
                (1, [], "huber", X, 100 * X[:, 0], scaled),
                (2, [], "mse", IMAGES, X[:, :2] + 7, {"standardize": True})):
            with self.subTest(loss=loss, outputs=outputs):
                model = gradwire.Model(x.shape[1:], [layers.dense(outputs), *last], loss)
                model.fit(x, y, classes=True if outputs == 3 else None, lr=0.001, data=data)
                self.check(model, x)

    def test_basic_table(self):
        frame = pd.DataFrame({"size": np.where(Y == 0, np.nan, X[:, 0] + 9), "level": np.where(Y == 1, -99, X[:, 1]),
                              "soil": RANDOM.choice(["clay", "é", "sand", None], ROWS), "id": range(ROWS),
                              "side": RANDOM.choice(["l", "r", None], ROWS), "code": RANDOM.choice([3, 1.5, 20], ROWS)})
        later = frame.copy()
        later.loc[0, ["soil", "code"]], later.loc[1, "code"] = ("loam", 4), np.nan
        for standardize in (False, True):
            model = gradwire.Model(9, [layers.dense(3)])
            model.fit(frame, Y, lr=0.001, data={"standardize": standardize, "csv": {"missing": ["-99"]},
                                                "columns": {"encoding": "basic", "drop": ["id"],
                                                            "categorical": ["code"]}})
            self.assertEqual(self.check(model, later)["unknown_categories"].tolist(), [2] + [0] * (ROWS - 1))

    def test_robust_table(self):
        rows = 600

        def table(first_s, last_s, spread):
            times = pd.to_datetime(RANDOM.integers(first_s, last_s, rows), unit="s")
            return pd.DataFrame({
                "when": times.where(RANDOM.random(rows) > 0.1), "flat": RANDOM.random(rows) * (spread > 2),
                "until": times + pd.to_timedelta(RANDOM.integers(0, 1000 * spread ** 2, rows), unit="s"),
                "income": np.exp(spread * RANDOM.normal(size=rows)) - (spread > 2),
                "level": np.where(RANDOM.random(rows) < 0.1, -9999, RANDOM.normal(size=rows) * spread ** 3),
                "meter": 5e9 + RANDOM.choice([np.nan, *range(100)], rows),
                "gaps": RANDOM.choice([np.nan, *range(50)], rows), "code": RANDOM.choice([7, 8, 9, np.nan], rows),
                "town": RANDOM.choice(["a", "b", "c", None, "d" if spread > 2 else "a"], rows)})

        train = table(-10 ** 9, 2 * 10 ** 9, 2)
        y = pd.DataFrame({"cost": np.exp(RANDOM.normal(size=rows)), "heat": train.gaps.fillna(0) - 20})
        columns = {"dates": ["when", "until"], "elapsed": ["until"], "log": ["income", "cost"],
                   "binned": ["level", "gaps", "when"],
                   "sentinels": ["level=-9999"], "mark_missing": ["when", "level", "town", "code"], "drop": [],
                   "categorical": ["code"]}
        settings = {f"data.columns.{key}": columns[key] for key in columns} | {"data.check_values": False}
        model = Regressor(epochs=1, settings=settings).fit(train, y)
        for x in (train, table(-3 * 10 ** 9, 5 * 10 ** 9, 6), train.assign(gaps=1e6, level=-1e6)):
            self.check(model.model_, x)

    def test_estimator_fitted_on_an_array_takes_one_matrix(self):
        self.check(Classifier(epochs=1).fit(X, Y).model_, np.where(X > 1, np.nan, X))

    def test_run_directory_with_blocks_and_named_tensors(self):
        block = [{"dense": 4, "name": "fc"}, "tanh", {"add": "input"}]
        body = {"block": "residual", "name": "body", "repeat": 2}
        config = {"model": {"input": [4], "blocks": {"residual": {"layers": block}}, "fuse": False, "loss": "mse",
                            "math": "fast", "layers": [body, {"dense": 1, "name": "head"}]},
                  "data": {"train": {"images": "x.npy", "targets": "y.npy"}, "standardize": True}}
        (self.dir / "run.json").write_text(json.dumps(config))
        np.save(self.dir / "x.npy", X)
        np.save(self.dir / "y.npy", Y)
        for command in ("train run.json --standalone 0 --out run", "predict run x.npy"):
            done = subprocess.run([program("coordinator"), *command.split()], cwd=self.dir, check=True, text=True,
                                  capture_output=True)
        self.assertEqual(self.main(self.dir / "run", "-o", self.file), (0, ""))
        np.testing.assert_allclose(self.infer(X)["prediction"], np.array(done.stdout.split()[1:], float), atol=1e-5)
        for text, model, out in (("ends in .onnx", "run", "m.pt"), ("absent", "absent", "m.onnx"),
                                 ("not a safetensors file", "m.onnx", "again.onnx")):
            code, message = self.main(self.dir / model, "-o", self.dir / out)
            self.assertEqual(code, 2)
            self.assertIn(text, message)

    def test_free_text_is_refused_and_nothing_is_written(self):
        frame = pd.DataFrame({"note": [f"leaf {'wet' if label else 'dry'}" for label in Y], "size": X[:, 0]})
        model = Classifier(epochs=1, settings={"data.columns.text": ["note"]}).fit(frame, Y)
        self.assertRaisesRegex(gradwire.InputError, "free text.*'note'", model.save, self.file)
        self.assertEqual(list(self.dir.iterdir()), [])


if __name__ == "__main__":
    unittest.main()
