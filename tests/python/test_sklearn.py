# SPDX-License-Identifier: MIT
"""gradwire.sklearn against scikit-learn's own checks and the command line."""
import importlib.util
import json
import pickle
import re
import subprocess
import tempfile
import unittest
import warnings

import gradwire
import numpy as np
import onnxruntime
import pandas as pd
from gradwire._native import program
from gradwire.sklearn import Classifier, Regressor
from sklearn.datasets import load_iris
from sklearn.model_selection import TimeSeriesSplit, cross_val_predict, cross_val_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler
from sklearn.utils.estimator_checks import check_estimator

RANDOM = np.random.default_rng(0)
ROWS = 400
SALES = pd.DataFrame({"day": pd.date_range("2023-01-01", periods=ROWS),
                      "shop": RANDOM.choice(["a", "b, c", None], ROWS),
                      "heat": np.where(RANDOM.random(ROWS) < 0.1, np.nan, RANDOM.normal(size=ROWS).round(2))})
SOLD = (50 + 20 * (SALES.day.dt.weekday >= 5) + 10 * (SALES.shop == "a") + 5 * SALES.heat.fillna(0)).rename("sold")
# By scikit-learn itself; docs/guide/python.md gives the reasons.
SKIPPED = ("check_array_api_input", "check_classifiers_multilabel_output_format_decision_function")
QUICK = {"epochs": 6, "lr": 0.01}


class EstimatorTest(unittest.TestCase):
    def setUp(self):
        self.enterContext(warnings.catch_warnings(action="ignore"))
        self.dir = self.enterContext(tempfile.TemporaryDirectory())

    def test_check_estimator(self):
        for estimator in (Classifier(**QUICK), Regressor(**QUICK)):
            results = check_estimator(estimator, on_fail=None)
            self.assertGreater(len(results), 40)
            for result in results:
                with self.subTest(estimator=estimator, check=result["check_name"]):
                    if result["status"] == "failed":
                        raise result["exception"]
                    self.assertTrue(result["status"] == "passed" or result["check_name"] in SKIPPED)

    def test_defaults_give_the_weights_of_init_and_train(self):
        with tempfile.TemporaryDirectory() as directory:
            SALES.assign(sold=SOLD).to_csv(f"{directory}/t.csv", index=False)
            for command in ("init t.csv --target sold", "train run.json --standalone 0 --out run --json"):
                done = subprocess.run([program("coordinator"), *command.split()], cwd=directory, check=True,
                                      capture_output=True)
        model = pickle.loads(pickle.dumps(Regressor().fit(SALES, SOLD)))
        self.assertEqual(model.model_.weights_xxh3, json.loads(done.stdout)["weights_xxh3"])
        self.assertGreater(model.score(SALES.iloc[:, ::-1], SOLD), 0.9)
        self.assertEqual(model.feature_names_in_.tolist(), ["day", "shop", "heat"])
        self.assertRegex(model.report_, "day .*date")
        self.assertNotIn(".csv", model.report_)

    def test_each_fit_starts_afresh(self):
        model = Classifier(**QUICK)
        first = model.fit(SALES, SOLD > 60).summary_["weights_xxh3"]
        model.fit(SALES[["heat"]].to_numpy(), SOLD > 50)
        self.assertEqual(model.fit(SALES, SOLD > 60).summary_["weights_xxh3"], first)
        self.assertNotEqual(model.set_params(random_state=2).fit(SALES, SOLD > 60).summary_["weights_xxh3"], first)

    def test_pipeline_and_cross_validation(self):
        scores = cross_val_score(make_pipeline(Classifier(**QUICK)), SALES, np.where(SOLD > 62, "high", "low"), cv=2,
                                 scoring="roc_auc")
        self.assertGreater(scores.min(), 0.85)

    def test_folds_in_the_order_of_time_get_scores(self):
        heat = RANDOM.uniform(0, 30, ROWS).round(1)
        x = pd.DataFrame({"month": SALES.day.dt.strftime("%Y %B sale"), "week": np.arange(ROWS) // 7, "heat": heat})
        y, model = 50 + 4 * heat, Regressor(epochs=30, lr=0.01)
        self.assertGreater(cross_val_score(model, x, y, cv=2).min(), 0.5)
        errors = cross_val_score(make_pipeline(model), x, y, cv=TimeSeriesSplit(2), scoring="neg_mean_absolute_error")
        self.assertTrue(np.isfinite(errors).all(), errors)
        self.assertEqual(len(cross_val_predict(Classifier(**QUICK), x, y > 100, cv=2, method="predict_proba")), ROWS)
        self.assertRaisesRegex(ValueError, "'heat'.*unit of the training data", model.fit(x, y).predict,
                               x.assign(heat=heat / 100))

    def test_decimal_codes_are_labels_only_as_text(self):
        x, codes = SALES[["heat"]].fillna(0), np.where(SOLD > 62, "250.00", "401.9")
        for samples in (x, x.to_numpy()):
            model = gradwire.Model(1, [gradwire.layers.dense(2)])
            self.assertRaisesRegex(ValueError, "to predict a number", model.fit, samples, codes.astype(float))
            model.fit(samples, codes)
            self.assertEqual(model.classes_.tolist(), ["250.00", "401.9"])

    def test_labels_come_back_as_they_were(self):
        x = np.repeat([[-1.0], [1.0]], 40, axis=0)
        for pair in ([False, True], [" a", " b"], ["10", "9"], ["EU", "NA"], [-1.0, 30.0], [2 ** 60, 2 ** 60 + 1]):
            with self.subTest(pair):
                y = np.repeat(pair, 40)
                model = Classifier(**QUICK).fit(x, y)
                model.save(f"{self.dir}/m.safetensors")
                model.save(f"{self.dir}/m.onnx")
                for predicted in (model.predict(x), gradwire.Model.load(f"{self.dir}/m.safetensors").predict(x)):
                    self.assertEqual((predicted.dtype, predicted.tolist()), (y.dtype, y.tolist()))
                exported = onnxruntime.InferenceSession(f"{self.dir}/m.onnx")
                self.assertEqual(exported.run(["prediction"], {"input": x.astype("f4")})[0].tolist(), y.tolist())

    def test_two_samples_are_refused_with_a_remedy(self):
        with self.assertRaisesRegex(ValueError, "too few samples.*add samples"):
            Classifier(**QUICK).fit([[0.5], [1.5]], [0, 1])

    def test_raw_values_are_refused_by_a_model_of_standardized_ones(self):
        x, y = load_iris(return_X_y=True)
        model = Classifier(**QUICK).fit(StandardScaler().fit_transform(x), y)
        self.assertRaisesRegex(ValueError, "'x0'.*scale it as in training", model.score, x, y)

    def test_guesses_that_lose_data_are_warnings(self):
        area = np.sort(RANDOM.choice(900, 60, replace=False))
        x = pd.DataFrame({"id": range(60), "area": area, "level": np.where(area % 5, area % 7, -999)})
        with self.assertRaisesRegex(ValueError, "'area' alone gives the answer away.*data.columns.keep"):
            Regressor(**QUICK).fit(x, 2 * area)
        with warnings.catch_warnings(record=True, action="always") as seen:
            model = Regressor(**QUICK).fit(x, 2 * area + 200 * (area % 2))
        said = "\n".join(str(warning.message) for warning in seen)
        self.assertRegex(said, "'id' looks like an identifier.*data.columns.drop")
        self.assertRegex(said, "-999 in column 'level' counts as missing.*data.columns.sentinels")
        self.assertRegex(model.report_, r"area +integer +0 +feature")

    def test_overlapping_settings_name_the_one_that_applies(self):
        x = pd.DataFrame({"day": pd.date_range("2023-01-01", periods=60), "heat": SALES.heat[:60]})
        settings = {"data.columns.dates": ["day"], "data.columns.text": "#1"}
        with self.assertWarnsRegex(UserWarning, "text does not apply to column '#1', .* data.columns.dates"):
            model = Regressor(epochs=1, settings=settings).fit(x, SOLD[:60])
        self.assertRegex(model.report_, "day .* date or time")

    def test_a_list_of_columns_may_be_an_index(self):
        x = SALES[["heat", "shop"]][:60].assign(noise=np.sin(np.arange(60)))
        model = Regressor(epochs=1, settings={"data.columns.drop": x.columns[1:]}).fit(x, SOLD[:60])
        self.assertEqual(re.findall(r"(\w+) .* left out", model.report_), ["shop", "noise"])

    def test_every_format_gives_the_same_predictions(self):
        x = pd.DataFrame({"at": pd.date_range("1969-11-01", periods=60, freq="7001h", tz="+09:00"),
                          "shop": SALES.shop[:60].astype("category"), "heat": SALES.heat[:60], "wet": SOLD[:60] > 55})
        model = Regressor(**QUICK).fit(x, x["at"].dt.hour).model_
        x.to_csv(f"{self.dir}/x.csv", index=False)
        x.assign(at=x["at"].dt.as_unit("ms").astype("int64")).to_json(f"{self.dir}/x.json", orient="records")
        tables = [f"{self.dir}/x.csv", f"{self.dir}/x.json", x.assign(at=x["at"].dt.tz_convert("UTC"))]
        if importlib.util.find_spec("pyarrow"):
            tables.append(importlib.import_module("pyarrow").Table.from_pandas(x))
            self.assertEqual(Regressor(**QUICK).fit(tables[-1], x["at"].dt.hour).model_.weights_xxh3,
                             model.weights_xxh3)
        expected = model.predict(x)
        for table in tables:
            np.testing.assert_array_equal(model.predict(table), expected)

    def test_a_category_column_leaves_other_codes_to_init(self):
        frame = pd.DataFrame({"shop": pd.Categorical(np.arange(120) % 3), "zip": 10115 + np.arange(120) * 7 % 10})
        report = Classifier(**QUICK).fit(frame, np.arange(120) % 2).report_
        self.assertIn("categorical columns: shop (3), zip (10)", report)

    def test_classes_that_differ_only_in_case_stay_apart(self):
        y = np.array(["Yes", "no", "yes"] * 40)
        x = pd.DataFrame({"code": ["p", "q", "r"] * 40})
        self.assertEqual(Classifier(**QUICK).fit(x, y).predict(x).tolist(), y.tolist())

    def test_numbers_of_type_category_are_categories(self):
        shop = pd.DataFrame({"shop": RANDOM.integers(0, 30, ROWS)})
        y = shop.shop % 2
        self.assertEqual(Classifier(**QUICK).fit(shop.astype("category"), y).score(shop, y), 1)

    def test_regression_on_zeros_and_ones_gives_means(self):
        y = RANDOM.integers(0, 2, (ROWS, 2))
        model = Regressor(**QUICK, settings={"data.columns.binned": []})  # bins would follow the noise
        np.testing.assert_allclose(model.fit(SALES[["heat"]], y).predict(SALES), 0.5, atol=0.3)

    def test_a_failed_fit_leaves_no_model(self):
        model = Regressor(epochs=1).fit(SALES, SOLD)
        for text, settings in (("train.epoch", {"train.epoch": 1}), ("absent", {"data.columns.drop": ["absent"]})):
            self.assertRaisesRegex(gradwire.InputError, text, model.set_params(settings=settings).fit, SALES, SOLD)
        self.assertRaisesRegex(ValueError, "not fitted", model.predict, SALES)


if __name__ == "__main__":
    unittest.main()
