#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""nn-bench takes the steps of a real run, and infers with the weights that it is given. No time is judged."""

import json
import os
import struct
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[2]
sys.path[1:1] = [str(ROOT / "tools/bench" / folder) for folder in ("nn", "common")]
import cases  # noqa: E402
import workloads  # noqa: E402

BIN = Path(os.environ["GRADWIRE_BIN"])


class Bench(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.config, self.values = self.directory / "config.json", self.directory / "values.f32"

    def bench(self, *words, requests=""):
        return subprocess.run([BIN / "nn-bench", *words], input=requests, capture_output=True, text=True, check=False)

    def answers(self, *words, requests):
        done = self.bench(*words, requests=requests)
        self.assertEqual(done.returncode, 0, done.stderr)
        return list(map(json.loads, done.stdout.splitlines()))

    def write_dense_layer(self, values):
        model = {"input": [2], "layers": [{"dense": 2}], "loss": "mse"}
        config = workloads.config_of(cases.CASES["mlp-image"], self.directory)
        self.config.write_text(json.dumps(config | {"model": model}))
        self.values.write_bytes(struct.pack(f"={len(values)}f", *values))

    def test_its_steps_end_at_the_weights_of_a_real_run(self):
        config = workloads.config_of(cases.shortened(cases.CASES["table"]), self.directory)
        config["data"]["train_limit"] = 5 * config["train"]["batch"]
        self.config.write_text(json.dumps(config))
        train = [BIN / "gradwire-coordinator", "train", self.config, "--standalone", "0", "--json"]
        summary = json.loads(subprocess.check_output([*train, "--out", self.directory / "run"], timeout=60))

        for threads in ("1", "2"):
            first, last = self.answers("train", self.config, threads, requests="2\n3\n")
            self.assertEqual(last["weights_xxh3"], summary["weights_xxh3"])
            self.assertLess(last["loss"], first["loss"])
        self.assertIn("fewer steps", self.bench("train", self.config, "1", requests="6\n").stderr)

    def test_it_infers_with_the_given_weights_and_sample(self):
        self.write_dense_layer([1, 2, 3, 4, 0.5, -0.5, 10, 100])
        for threads in ("1", "2"):
            [answer] = self.answers("infer", self.config, threads, self.values, requests="2\n")
            self.assertEqual(answer["outputs"], [210.5, 429.5])

    def test_values_of_a_different_model_are_refused(self):
        for count in (7, 9):
            self.write_dense_layer([1] * count)
            done = self.bench("infer", self.config, "1", self.values)
            self.assertEqual((done.returncode, done.stdout), (1, ""))
            self.assertIn("VALUES must be", done.stderr)

    def test_wrong_arguments_are_refused(self):
        for words in ([], ["bake", "x", "1"], ["train", "x", "0"], ["infer", "x", "1"], ["train", self.config, "1"]):
            done = self.bench(*words)
            self.assertEqual((done.returncode, done.stdout, len(done.stderr.splitlines())), (2, "", 1), words)


if __name__ == "__main__":
    unittest.main()
