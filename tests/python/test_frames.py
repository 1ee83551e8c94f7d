# SPDX-License-Identifier: MIT
"""gradwire.Model with data frames, against the same data as arrays and as a CSV file."""
import pickle
import tempfile
import unittest
import warnings
from pathlib import Path

import gradwire
import numpy as np
import pandas as pd
from gradwire.layers import dense
from gradwire.sklearn import Classifier
from sklearn.base import clone
from sklearn.model_selection import cross_val_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler

RANDOM = np.random.default_rng(0)
X = pd.DataFrame(RANDOM.normal(size=(96, 2)), columns=["glow", "tilt"])
Y = np.where(X.glow > X.tilt, "fern", "moss")
SWAPPED = X[["tilt", "glow"]]


def new(inputs=2, outputs=2, loss="cross_entropy"):
    return gradwire.Model(inputs, [dense(outputs)], loss)


class FrameTest(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(warnings.catch_warnings(action="ignore"))

    def test_an_estimators_class_that_looks_like_a_gap_is_evaluated(self):
        frame, labels = pd.DataFrame({"a": np.linspace(-1, 1, 64)}), np.repeat(["EU", "NA"], 32)
        estimator = Classifier(epochs=1).fit(frame, labels)
        estimator.save(self.dir / "regions.safetensors")
        correct = (estimator.predict(frame) == labels).sum()
        for model in (estimator.model_, gradwire.Model.load(self.dir / "regions.safetensors")):
            report = model.evaluate(frame, labels)
            self.assertEqual((report["samples"], report["correct"]), (64, correct))

    def test_numbers_in_memory_get_the_bits_of_their_file(self):
        x = pd.DataFrame(np.random.default_rng(1).normal(size=(200, 3)), columns=["a", "b", "c"]).assign(d=range(200))
        x.loc[::9, "b"] = np.nan
        for bins in 0, 5, 40:
            columns = {"encoding": "robust", "binned": ["a", "b"] if bins else [], "mark_missing": ["b"], "drop": []}
            settings = {f"data.columns.{key}": value for key, value in columns.items()}
            settings |= {"data.columns.bins": bins} if bins else {}
            estimator = Classifier(epochs=1, settings=settings).fit(x[:150], x.a[:150] > 0)
            new_rows = x[100:].assign(c=x.c * 3)
            new_rows.to_csv(self.dir / "new.csv", index=False)
            expected = estimator.model_.predict_proba(self.dir / "new.csv")
            matrix = new_rows.to_numpy()
            for given in new_rows, new_rows[list("dcba")], matrix, matrix.copy("C"), matrix.tolist():
                np.testing.assert_array_equal(estimator.model_.predict_proba(given), expected)
            np.testing.assert_array_equal(estimator.model_.predict_proba(new_rows[8:9]), expected[8:9])

    def test_rows_that_are_copied_whole_get_the_bits_of_single_cells(self):
        x = np.random.default_rng(2).standard_t(5, size=(200, 70)).astype(np.float32)
        model = Classifier(epochs=1).fit(x, x[:, 0] > 0).model_
        x[::7, 3], x[::11, 69] = np.nan, np.inf
        # Reversed columns are reordered cell by cell, and a column of text rules out reading whole rows.
        by_cells = pd.DataFrame(x).add_prefix("x").iloc[:, ::-1].assign(extra="a")
        expected = model.predict_proba(by_cells)
        for given in x, np.asfortranarray(x), x.astype(np.float64):
            np.testing.assert_array_equal(model.predict_proba(given), expected)

    def test_columns_are_matched_by_name(self):
        model, rebuilt = new(), new()
        with warnings.catch_warnings(action="error"):
            accuracy = model.fit(X, Y, epochs=20, lr=1, out=self.dir / "run", test=(SWAPPED, Y))["test_accuracy"]
            expected = model.predict_proba(X.to_numpy())
        self.assertGreater(accuracy, 0.95)
        model.save(self.dir / "m.safetensors")
        rebuilt.load_weights(self.dir / "m.safetensors")
        loaded = map(gradwire.Model.load, (self.dir / "run", self.dir / "m.safetensors"))
        for each in (model, rebuilt, pickle.loads(pickle.dumps(model)), *loaded):
            np.testing.assert_array_equal(each.predict_proba(SWAPPED.assign(extra="a")), expected)
        self.assertAlmostEqual(model.evaluate(SWAPPED, Y)["test_accuracy"], accuracy, 5)
        self.assertEqual(model.fit(SWAPPED, Y)["weights_xxh3"], rebuilt.fit(X, Y)["weights_xxh3"])

    def test_numeric_frames_keep_the_weights_and_labels_of_arrays(self):
        is_fern, scaled = Y == "fern", {"data": {"standardize": True, "validation": 0.25}}
        pixels = (X.abs() * 50).astype(np.uint8)
        cases = {"text": (X, Y, scaled), "padded": (X, np.char.add(" ", Y), {}), "bool": (X, is_fern, {}),
                 "marker": (X, np.where(is_fern, "NA", "EU"), {}), "digits": (X, np.where(is_fern, "01", "02"), {}),
                 "whole floats": (X, is_fern * 7.0, {}), "one-hot": (X, pd.get_dummies(Y), {}),
                 "scaled bytes": (pixels, Y, scaled),
                 "mixed types": (X.assign(glow=X.glow > 0, tilt=pixels.tilt.astype("category")), Y, {}),
                 "numbered": (pd.DataFrame(X.to_numpy()), Y, {}), "repeated": (X.set_axis(["a", "a"], axis=1), Y, {}),
                 "reordered by trimming": (X, np.where(is_fern, " b", "a"), {}), "one label": (X, [1] * len(X), {})}
        for name, (x, y, options) in cases.items():
            with self.subTest(name):
                model, control = new(), new()
                data = options.get("data", {"standardize": False})
                basic = {"columns": {"encoding": "basic"}} if options else {}
                self.assertEqual(model.fit(x, y, data=data | basic)["weights_xxh3"],
                                 control.fit(x.to_numpy(), y, data=data)["weights_xxh3"])
                self.assertEqual(model.predict(x).tolist(), control.predict(x.to_numpy()).tolist())

    def test_a_frame_of_bytes_is_a_table_and_not_an_image(self):
        flags = (X > 0).astype(np.uint8)
        self.assertEqual(new().fit(flags, Y)["weights_xxh3"], new().fit(flags.astype(float), Y)["weights_xxh3"])

    def test_second_fit_keeps_the_first_standardization(self):
        hashes = set()
        for first, second in ((np.asarray, np.asarray), (np.asarray, pd.DataFrame), (pd.DataFrame, np.asarray),
                              (pd.DataFrame, pd.DataFrame)):
            model = new(loss="mse")
            basic = {"columns": {"encoding": "basic"}} if first is pd.DataFrame else {}
            model.fit(first(X), first(X * 3), data={"standardize": True} | basic)
            hashes.add(model.fit(second(X + 1), second(X * 3))["weights_xxh3"])
        self.assertEqual(len(hashes), 1)

    def test_targets_are_matched_by_name(self):
        model, y = new(loss="mse"), pd.DataFrame({"up": X.glow, "down": -X.glow})
        self.assertLess(model.fit(X, y, epochs=30, test=(X, y[["down", "up"]]))["test_loss"], 0.01)
        self.assertLess(model.evaluate(X, y[["down", "up"]])["test_loss"], 0.01)

    def test_matching_by_position_is_announced(self):
        model = new()
        model.fit(X.to_numpy(), Y)
        with self.assertWarnsRegex(UserWarning, "matched by position"):
            model.fit(X, Y)

    def test_text_gaps_and_a_named_label_give_the_weights_of_the_csv_file(self):
        frame = X.mask(X > 1.5).assign(kind=Y, soil=RANDOM.choice(['"wet", dark', "# dry", "é", None], len(X)),
                                       count=pd.array([1, None, 3] * 32, "Int64"))
        frame.to_csv(self.dir / "t.csv", index=False)
        model, control = new(6), new(6)
        self.assertEqual(model.fit(frame, "kind", test=frame)["test_loss"],
                         control.fit(self.dir / "t.csv", "kind", test=self.dir / "t.csv")["test_loss"])
        self.assertEqual(model.weights_xxh3, control.weights_xxh3)
        expected = control.predict_proba(self.dir / "t.csv")
        for each, x in ((model, frame), (control, frame.iloc[:, ::-1]), (model, frame.drop(columns="kind").to_numpy())):
            np.testing.assert_array_equal(each.predict_proba(x), expected)
        self.assertEqual(model.evaluate(frame)["test_loss"], control.evaluate(self.dir / "t.csv")["test_loss"])

    def test_a_row_of_gaps_gets_a_prediction(self):
        model = new(1)
        model.fit(X[["glow"]], Y)
        self.assertEqual(len(model.predict(pd.DataFrame({"glow": [np.nan, 1, np.nan]}))), 3)

    def test_dates_become_features(self):
        days = pd.DataFrame({"day": pd.date_range("2023-01-01", periods=400)})
        is_weekend = days.day.dt.weekday >= 5
        with self.assertRaisesRegex(gradwire.InputError, r"a sample has (\d+) values") as caught:
            new(1).fit(days, is_weekend)
        model = new(int(str(caught.exception).split("a sample has ")[1].split()[0]))
        for _ in range(2):
            model.fit(days, is_weekend, epochs=10, lr=1)
        later = days + pd.Timedelta(days=7)
        for x in (later, later.day.dt.date.to_frame(), later.day.dt.tz_localize("UTC").to_frame()):
            np.testing.assert_array_equal(model.predict(x), is_weekend)

    def test_only_columns_without_names_are_matched_by_position(self):
        model = new()
        model.fit(X, Y)
        np.testing.assert_array_equal(model.predict_proba(pd.DataFrame(X.to_numpy())), model.predict_proba(X))
        for renamed in (X.rename(columns={"tilt": "t"}), X.set_axis(["tilt", "t"], axis=1), X.add_prefix("new ")):
            self.assertRaisesRegex(gradwire.InputError, "lacks", model.predict, renamed)
            self.assertRaisesRegex(gradwire.InputError, "lacks", model.evaluate, renamed, Y)
            self.assertRaisesRegex(gradwire.InputError, "lacks", new().fit, X, Y, test=(renamed, Y))

    def test_names_count_with_answers_in_a_file_or_a_frame(self):
        model, y, file = new(loss="mse"), pd.DataFrame({"up": X.glow, "down": -X.glow}), self.dir / "y.npy"
        np.save(file, y.to_numpy())
        model.fit(X, y)
        self.assertEqual(model.evaluate(X, file)["test_loss"], model.evaluate(X, y)["test_loss"])
        self.assertRaisesRegex(gradwire.InputError, "^x: has the columns", model.evaluate, X.iloc[:, ::-1], file)
        self.assertRaisesRegex(gradwire.InputError, "^test: has the columns", model.fit, X, y,
                               test=(X.iloc[:, ::-1], file))
        self.assertRaisesRegex(gradwire.InputError, "^y: has the columns", model.evaluate, X, y.add_prefix("new "))

    def test_an_unusable_column_is_refused_unless_that_is_turned_off(self):
        model, recoded = new(), X.assign(tilt=np.where(X.tilt > X.tilt.median(), "steep", "flat"))
        model.fit(X, Y)
        self.assertRaisesRegex(gradwire.InputError, "'tilt' are text.*check_values=False", model.predict, recoded)
        self.assertRaisesRegex(gradwire.InputError, "'tilt' are text", model.evaluate, recoded, Y)
        self.assertEqual(len(model.predict(recoded, check_values=False)), len(X))
        self.assertIn("test_loss", model.evaluate(recoded, Y, check_values=False))

    def test_a_word_among_numbers_is_a_gap_in_any_subset(self):
        model, words, gaps = new(), X.astype(object), X.copy()
        words.iloc[:3, 1], gaps.iloc[:3, 1] = "n.a.", np.nan
        model.fit(words, Y)
        expected = model.predict_proba(gaps)
        for rows in ([0], [0, 1, 2], [2, 50], [0] * 12):
            np.testing.assert_array_equal(model.predict_proba(words.iloc[rows]), expected[rows])

    def test_errors_name_the_argument(self):
        model = new()
        model.fit(X, Y)
        for text, call in (("^x: lacks the column 'tilt'", lambda: model.predict(X[["glow"]])),
                           ("no rows", lambda: model.predict(X[:0])),
                           ("x: no column is named 'kind'", lambda: model.fit(X, "kind")),
                           ("^x: 96 samples, but 95 labels in y$", lambda: model.fit(X, Y[1:])),
                           ("^y is missing", lambda: model.fit(X))):
            with self.subTest(text):
                self.assertRaisesRegex(gradwire.InputError, text, call)
        self.assertRaisesRegex(TypeError, "not list", model.predict, X.assign(tilt=[[1]] * len(X)))

    def test_model_works_in_scikit_learn(self):
        pipeline = make_pipeline(StandardScaler(), new()).fit(X, Y)
        self.assertEqual(pipeline.classes_.tolist(), ["fern", "moss"])
        self.assertEqual(set(pipeline.predict(X)), {"fern", "moss"})
        self.assertRaisesRegex(gradwire.InputError, "no weights", clone(pipeline[-1]).predict, X)
        scores = cross_val_score(pipeline[-1], X, Y, scoring="accuracy", cv=2, params={"epochs": 20, "lr": 1})
        self.assertGreater(scores.min(), 0.9)


if __name__ == "__main__":
    unittest.main()
