# SPDX-License-Identifier: MIT
"""Predictions as arrays, in the caller's process, against those of the command."""

import csv
import io
import multiprocessing
import os
import pickle
import signal
import subprocess
import tempfile
import threading
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import gradwire
import numpy as np
from gradwire import _loaded_model, layers
from gradwire._native import program

X = np.random.default_rng(1).normal(size=(150, 4)).astype(np.float32)  # three batches, of which the last is short
BEST = X[:, :3].argmax(1)
NAMES = np.array(["=sum", "a,b", "prediction"])
REGRESSIONS = ("one target", "targets")
# The loss, the outputs, the answers, and the number of columns that hold predictions.
TASKS = {
    "classes": ("cross_entropy", 3, BEST, 1),
    "names": ("cross_entropy", 3, NAMES[BEST], 1),
    "scores": ("mse", 3, BEST, 1),
    "binary": ("bce", 1, BEST % 2, 1),
    "binary target": ("bce", 1, (BEST % 2).astype(np.float32), 1),
    "classes with bce": ("bce", 3, BEST, 1),
    "labels": ("bce", 2, (X[:, :2] > 0).astype(np.float32), 2),
    "one target": ("mse", 1, X[:, 0] * 100, 1),
    "targets": ({"huber": 1.0}, 3, X[:, :3] * 100, 3),
}


class PredictionsTest(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(warnings.catch_warnings(action="ignore"))
        np.save(self.dir / "x.npy", X)

    def predict(self, *words):
        command = [program("coordinator"), "predict", *words]
        return subprocess.run(command, cwd=self.dir, capture_output=True, text=True, check=False)

    def scores_of_the_command(self, run, samples):
        done = self.predict(run, samples, "-o", "scores.npy")
        self.assertEqual(done.returncode, 0, done.stderr)
        return np.load(self.dir / "scores.npy")[:, 1:]

    def train(self, task):
        loss, outputs, y, _ = TASKS[task]
        model = gradwire.Model(4, [layers.dense(outputs)], loss)
        model.fit(X, y, classes=y.dtype.kind != "f", epochs=3, lr=0.1, data={"standardize": True}, out=self.dir / task)
        return model

    def test_arrays_have_the_values_of_the_csv(self):
        for task, (_, _, y, answer_count) in TASKS.items():
            with self.subTest(task):
                model = self.train(task)
                cells = np.array(list(csv.reader(io.StringIO(self.predict(task, "x.npy").stdout)))[1:])
                answers = model.predict(X)
                self.assertEqual(answers.shape, y.shape)
                self.assertEqual(answers.dtype.kind, "U" if task == "names" else "f" if task in REGRESSIONS else "i")
                self.assertTrue(answers.flags.writeable)
                expected = np.char.lstrip(cells[:, :answer_count], "'").astype(answers.dtype)
                np.testing.assert_array_equal(answers, expected.reshape(y.shape))
                if cells.shape[1] > answer_count:
                    np.testing.assert_array_equal(model.predict_proba(X), cells[:, answer_count:].astype(np.float32))

    def test_the_file_is_the_same_on_any_number_of_threads(self):
        model = self.train("names")
        for threads in "13":
            self.predict("names", "x.npy", "-o", "out.npy", "--threads", threads)
            rows = np.load(self.dir / "out.npy")
            np.testing.assert_array_equal(NAMES[rows[:, 0].astype(int)], model.predict(X))
            np.testing.assert_array_equal(rows[:, 1:], model.predict_proba(X))

    def test_a_failure_keeps_the_earlier_file(self):
        self.train("targets")
        huge = X.copy()
        huge[[70, 140]] = 3e38
        np.save(self.dir / "huge.npy", huge)
        (self.dir / "out.npy").write_text("earlier")
        done = self.predict("targets", "huge.npy", "-o", "out.npy")
        self.assertEqual(done.returncode, 5, done.stderr)
        self.assertIn("row 71 is not finite", done.stderr)
        self.assertEqual([path.read_text() for path in self.dir.glob("out.npy*")], ["earlier"])
        self.assertIn("cannot be written", self.predict("targets", "x.npy", "-o", "missing/out.npy").stderr)

    def test_every_type_and_layout_gets_the_bits_of_the_command(self):
        images = np.random.default_rng(2).integers(0, 256, (70, 6, 6, 3))
        for dtype, data in ("u1", {}), ("u1", {"standardize": True}), ("f4", {"normalize": {"scale": 0.01, "mean": 1}}):
            model = gradwire.Model([3, 6, 6], [layers.dense(3)])
            run = self.dir / f"{dtype}-{len(data)}"
            model.fit(images.astype(dtype), BEST[:70], epochs=1, data=data, out=run)
            for other in {dtype} | ({"f8", ">f4", "i2"} if dtype == "f4" else set()):
                x = images.astype(other)
                np.save(self.dir / "images.npy", x)
                expected = self.scores_of_the_command(run, "images.npy")
                np.testing.assert_array_equal(model.predict_proba(self.dir / "images.npy"), expected)
                for given in x, np.asfortranarray(x), np.repeat(x, 2, 0)[::2], x.transpose(0, 3, 1, 2).copy():
                    given.flags.writeable = False
                    np.testing.assert_array_equal(model.predict_proba(given), expected)
                np.testing.assert_array_equal(x, images)

    def test_bad_arrays_are_refused(self):
        model = self.train("targets")
        for text, x in (
            ("empty", X[:0]),
            ("is nan", X * np.nan),
            ("float32 range", X.astype(float) * 1e300),
            ("strings", X.astype(str)),
            ("dtype", X * 1j),
            ("shape", 1.0),
        ):
            self.assertRaisesRegex(gradwire.InputError, f"^x: .*{text}", model.predict, x)
        self.assertRaisesRegex(gradwire.NumericError, "row 2 is not finite", model.predict, [X[0], [3e38] * 4])

    def test_the_model_is_loaded_once_for_its_weights_and_starts_no_process(self):
        model = self.train("classes")
        api = _loaded_model._api()
        opened = self.enterContext(
            mock.patch.object(api, "gradwire_compute_model_open", wraps=api.gradwire_compute_model_open)
        )
        with mock.patch.object(subprocess, "Popen", side_effect=AssertionError):
            before = model.predict_proba(X)
            np.testing.assert_array_equal(model.predict(X[:1]), before[:1].argmax(1))
            self.assertEqual(opened.call_count, 1)
            copy = pickle.loads(pickle.dumps(model))
        model.fit(X, BEST, epochs=1, lr=0.5)
        self.assertFalse(np.array_equal(model.predict_proba(X), before))
        np.testing.assert_array_equal(copy.predict_proba(X), before)
        model.load_weights(self.dir / "classes")
        np.testing.assert_array_equal(model.predict_proba(X), before)


class SharedModelTest(unittest.TestCase):
    """The model has enough work for several threads."""

    @classmethod
    def setUpClass(cls):
        cls.enterClassContext(warnings.catch_warnings(action="ignore"))
        cls.model = gradwire.Model(
            4, [layers.dense(512), layers.relu(), layers.dense(512), layers.relu(), layers.dense(3)]
        )
        cls.model.fit(X, BEST, epochs=1)
        with mock.patch.dict(os.environ, OMP_NUM_THREADS="1"):
            cls.expected = cls.model.predict_proba(X)

    def check(self, rows=None):
        np.testing.assert_array_equal(self.model.predict_proba(X[:rows]), self.expected[:rows])

    def test_threads_and_forked_children_get_the_same_bits(self):
        with ThreadPoolExecutor(4) as threads:
            checks = threads.map(self.check, range(1, len(X), 2))
            children = [multiprocessing.get_context("fork").Process(target=self.check, daemon=True) for _ in range(3)]
            for child in children:
                child.start()
            list(checks)
        for child in children:
            child.join(60)
            self.assertEqual(child.exitcode, 0)

    def test_a_thread_with_a_small_stack_loads_the_model_and_predicts(self):
        def check_on_small_stack():
            threading.stack_size(128 << 10)
            with ThreadPoolExecutor(1) as thread:
                thread.submit(self.check).result()

        child = multiprocessing.get_context("fork").Process(target=check_on_small_stack, daemon=True)
        child.start()
        child.join(60)
        self.assertEqual(child.exitcode, 0)

    def test_the_caller_keeps_its_subnormal_numbers(self):
        self.check()
        self.assertGreater((np.array([1e-38], "f4") / 16).view("u4"), 0)

    def test_a_limit_of_one_starts_no_thread(self):
        def count_threads():
            os.environ["OMP_NUM_THREADS"] = "1"
            self.check()
            os._exit(len(os.listdir("/proc/self/task")))

        child = multiprocessing.get_context("fork").Process(target=count_threads, daemon=True)
        child.start()
        child.join(60)
        self.assertEqual(child.exitcode, 1)

    def test_ctrl_c_ends_a_long_call_early(self):
        api, has_begun, progress = _loaded_model._api(), threading.Event(), []
        compute = api.gradwire_compute_predict

        def observed(model, samples, *rest):
            progress.append(samples)
            has_begun.set()
            return compute(model, samples, *rest)

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        threading.Thread(target=lambda: has_begun.wait(60) and os.kill(os.getpid(), signal.SIGINT), daemon=True).start()
        with (
            mock.patch.object(api, "gradwire_compute_predict", observed),
            mock.patch.dict(os.environ, OMP_NUM_THREADS="1"),
        ):
            self.assertRaises(KeyboardInterrupt, self.model.predict, np.zeros((2_000_000, 4), "f4"))
        self.assertLess(progress[0].done, 1_000_000)
        self.check()


if __name__ == "__main__":
    unittest.main()
