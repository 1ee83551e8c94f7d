# SPDX-License-Identifier: MIT
"""`Model.evaluate`, in the caller's process, against the command `eval`."""

import json
import os
import signal
import subprocess
import tempfile
import threading
import unittest
import warnings
from pathlib import Path
from typing import Any
from unittest import mock

import gradwire
import numpy as np
import pandas as pd
from gradwire import _loaded_model, layers
from gradwire._native import program

X = np.random.default_rng(1).normal(size=(513, 40)).astype(np.float32)
BEST = X[:, :7].argmax(1)


class EvaluationTest(unittest.TestCase):
    def setUp(self) -> None:
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(warnings.catch_warnings(action="ignore"))

    def fit(self, x: Any, y: Any, outputs: int = 7, loss: str = "cross_entropy", **data: Any) -> gradwire.Model:
        model = gradwire.Model(X.shape[1], [layers.dense(48), layers.relu(), layers.dense(outputs)], loss)
        model.fit(x, y, epochs=1, lr=0.01, data=data, out=self.dir / loss)
        return model

    def report_of_command(self, file: str, run: str = "cross_entropy") -> Any:
        command = [program("coordinator"), "eval", run, file, "--json"]
        return json.loads(subprocess.run(command, cwd=self.dir, capture_output=True, check=True).stdout)

    def test_arrays_give_the_commands_report_without_a_process(self) -> None:
        tasks = {"cross_entropy": (BEST, 7), "mse": (100 * X[:, :2] + 7, 2), "bce": (np.float32(X[:, :3] > 0), 3)}
        for loss, (y, outputs) in tasks.items():
            model = self.fit(X, y, outputs, loss, standardize=True)
            for rows in 1, 300, 513:  # A leaf of one sample has its own order of sums.
                np.savez(self.dir / "test.npz", x=X[:rows], y=y[:rows])
                expected = self.report_of_command("test.npz", loss)
                with self.subTest(loss=loss, rows=rows), mock.patch.object(subprocess, "Popen", None):
                    self.assertEqual(model.evaluate(X[:rows], y[:rows]), expected)
                    self.assertEqual(model.evaluate(self.dir / "test.npz"), expected)

    def test_either_array_may_be_a_file(self) -> None:
        model, x, y = self.fit(X, BEST), self.dir / "x.npy", self.dir / "y.npy"
        np.save(x, X)
        np.save(y, BEST)
        for pair in (x, y), (x, BEST), (np.asfortranarray(X), y):
            self.assertEqual(model.evaluate(*pair), model.evaluate(X, BEST))
        missing = self.dir / "missing.npy"
        self.assertRaisesRegex(gradwire.InputError, "^data.test.images: cannot read", model.evaluate, missing, BEST)
        self.assertRaisesRegex(gradwire.InputError, "^data.test.labels: cannot read", model.evaluate, X, missing)

    def test_a_frame_gives_the_report_of_its_file(self) -> None:
        frame = pd.DataFrame(X.astype(float).round(3)).add_prefix("x").assign(best=np.array(list("abcdefg"))[BEST])
        frame.to_csv(self.dir / "test.csv", index=False)
        model = self.fit(frame, "best", columns={"encoding": "basic"})
        expected = self.report_of_command("test.csv")
        self.assertEqual(model.evaluate(frame), expected)
        self.assertEqual(model.evaluate(self.dir / "test.csv", "best"), expected)

    def test_outputs_that_overflow_have_no_loss(self) -> None:
        model = self.fit(X, BEST, standardize=False)
        self.assertIsNone(model.evaluate(np.sign(X) * 3e38, BEST, check_values=False)["test_loss"])

    def test_ctrl_c_does_not_wait_for_the_scores(self) -> None:
        model, api = self.fit(X, BEST), _loaded_model._api()
        evaluate, has_returned, has_scored = api.gradwire_compute_evaluate, threading.Event(), threading.Event()

        def interrupt_and_evaluate(*arguments: object) -> int:
            os.kill(os.getpid(), signal.SIGINT)
            has_returned.wait(30)
            if evaluate(*arguments) == 0:
                has_scored.set()
            return 0

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        with mock.patch.object(api, "gradwire_compute_evaluate", interrupt_and_evaluate):
            self.assertRaises(KeyboardInterrupt, model.evaluate, np.tile(X, (40, 1)), np.tile(BEST, 40))
            self.assertFalse(has_scored.is_set())
            has_returned.set()
            self.assertTrue(has_scored.wait(30))


if __name__ == "__main__":
    unittest.main()
