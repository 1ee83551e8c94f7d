# SPDX-License-Identifier: MIT
"""gradwire.Model against the command line and NumPy."""
import json
import os
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import gradwire
import numpy as np
from gradwire import layers
from gradwire._native import program

X = np.random.default_rng(1).normal(size=(256, 4)).astype(np.float32)
Y = X[:, :3].argmax(1)
ENDLESS = {"epochs": 1000000, "batch": len(X), "test": (X, Y)}  # one step and one event per epoch


def classifier():
    return gradwire.Model(4, [layers.dense(512), layers.relu(), layers.dense(3)])


class ModelTest(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.scratch = self.dir / "scratch"
        self.scratch.mkdir()
        tempfile.tempdir = str(self.scratch)
        self.addCleanup(setattr, tempfile, "tempdir", None)
        np.save(self.dir / "x.npy", X)
        np.save(self.dir / "y.npy", Y)

    def command_line_hash(self, **train):
        config = {"model": {"input": [4], "layers": [{"dense": 512}, "relu", {"dense": 3}], "loss": "cross_entropy"},
                  "data": {"train": {"images": "x.npy", "labels": "y.npy"}}, "train": train}
        (self.dir / "run.json").write_text(json.dumps(config))
        command = [program("coordinator"), *"train run.json --standalone 0 --json --out cli".split()]
        return json.loads(subprocess.run(command, cwd=self.dir, check=True, capture_output=True).stdout)["weights_xxh3"]

    def test_arrays_and_files_give_the_command_lines_hash(self):
        expected = self.command_line_hash(epochs=2, optimizer={"name": "adam", "lr": 0.01})
        np.savez(self.dir / "both.npz", x=X, y=Y)
        for data, nodes in (((X, Y), 0), ((X.tolist(), list(Y)), 2), ((self.dir / "both.npz",), 0),
                            ((self.dir / "x.npy", str(self.dir / "y.npy")), 0)):
            model = classifier()
            summary = model.fit(*data, epochs=np.int64(2), optimizer="adam", lr=0.01, nodes=nodes)
            self.assertEqual((summary["weights_xxh3"], model.weights_xxh3), (expected, expected))
            self.assertEqual(len(summary["losses"]), 8)
        self.assertEqual(list(self.scratch.iterdir()), [])

    def test_fast_math_reaches_nodes_and_saved_models(self):
        network = [layers.conv(16, 3, pad=1), layers.relu(), layers.conv(17, 3, pad=1), layers.dense(3)]
        images, labels = X.reshape(-1, 1, 4, 4), Y[:64]
        standard, fast, on_nodes = (gradwire.Model([1, 4, 4], network, **options)
                                    for options in ({"math": "standard"}, {"math": "fast"}, {}))
        for model, nodes in ((standard, 0), (fast, 0), (on_nodes, 2)):
            model.fit(images, labels, epochs=1, nodes=nodes)
        self.assertEqual(fast.weights_xxh3, on_nodes.weights_xxh3)
        self.assertNotEqual(fast.weights_xxh3, standard.weights_xxh3)
        fast.save(self.dir / "fast.safetensors")
        loaded = gradwire.Model.load(self.dir / "fast.safetensors")
        np.testing.assert_array_equal(loaded.predict_proba(images[5:8]), fast.predict_proba(images)[5:8])
        older = {"format": 2}  # That format had another default.
        for model, state, expected in ((on_nodes, {}, fast), (on_nodes, older, standard), (fast, older, fast)):
            model.__setstate__(model.__getstate__() | state)
            copy = model.__sklearn_clone__()
            copy.fit(images, labels, epochs=1)
            self.assertEqual(copy.weights_xxh3, expected.weights_xxh3)
        with self.assertRaisesRegex(gradwire.InputError, 'model.math.*must be "fast", .* or "bf16", got "quick"'):
            gradwire.Model([1, 4, 4], network, math="quick")

    def test_remote_node(self):
        with classifier().start(X, Y, nodes=gradwire.Nodes(1, listen="127.0.0.1:0")) as run:
            node = self.enterContext(subprocess.Popen([program("node"), "--join", run.address, "--wait", "60"]))
            self.addCleanup(node.kill)
            self.assertEqual(run.wait()["weights_xxh3"], self.command_line_hash())

    def test_second_fit_starts_from_the_weights(self):
        model = classifier()
        model.fit(X, Y)
        model.save(self.dir / "first.safetensors")
        self.assertEqual(model.fit(X, Y)["weights_xxh3"], self.command_line_hash(init="first.safetensors"))

    def test_a_failed_save_leaves_only_the_earlier_file(self):
        model, path = classifier(), self.dir / "saved/m.safetensors"
        model.fit(X, Y, epochs=1)
        path.parent.mkdir()
        path.write_bytes(b"earlier")
        with mock.patch("os.fsync", side_effect=OSError("disk full")):
            self.assertRaisesRegex(OSError, "disk full", model.save, path)
        self.assertEqual([file.read_bytes() for file in path.parent.iterdir()], [b"earlier"])

    def test_predictions_match_numpy_after_saving(self):
        model = classifier()
        model.fit(X, Y, data={"normalize": {"deviation": 2}})
        model.save(self.dir / "m.safetensors")
        self.assertNotIn(bytes(self.dir), (self.dir / "m.safetensors").read_bytes())
        w = model.state_dict()
        odds = np.exp(np.maximum(X / 2 @ w["0.weight"].T + w["0.bias"], 0) @ w["2.weight"].T + w["2.bias"])
        rebuilt = classifier()
        rebuilt.load_weights(self.dir / "m.safetensors")
        for loaded in (gradwire.Model.load(self.dir / "m.safetensors"), rebuilt):
            np.testing.assert_allclose(loaded.predict_proba(X), odds / odds.sum(1, keepdims=True), atol=1e-5)
            np.testing.assert_array_equal(loaded.predict(X), odds.argmax(1))
        self.assertAlmostEqual(model.evaluate(X, Y)["test_accuracy"], (odds.argmax(1) == Y).mean(), 5)

    def test_class_names_survive(self):
        names = np.array(["=a", "b, c", "é"], object)[Y]
        table = self.dir / "t.csv"
        table.write_text("kind,a,b,c,d\n" + "".join(f'"{name}",{",".join(map(str, row))}\n'
                                                    for name, row in zip(names, X, strict=True)), "utf-8")
        for x, y, test in ((table, "kind", table), (X, names, (X, names))):
            model = classifier()
            accuracy = model.fit(x, y, epochs=5, test=test)["test_accuracy"]
            self.assertGreater(accuracy, 0.9)
            self.assertAlmostEqual((model.predict(x) == names).mean(), accuracy, 5)

    def test_labels_keep_their_type(self):
        for number, names in enumerate((["0", "1", "2"], ["1", "2", "30"], ["00", "01", "02"], [1, 2, 30])):
            y, out = np.array(names)[Y], self.dir / f"run{number}"
            np.savez(self.dir / "both.npz", x=X, y=y)
            model, from_file = classifier(), classifier()
            model.fit(X, y, epochs=5, out=out)
            from_file.fit(self.dir / "both.npz", epochs=5)
            model.save(self.dir / "m.safetensors")
            for loaded in (model, from_file, *map(gradwire.Model.load, (out, self.dir / "m.safetensors"))):
                self.assertEqual(loaded.predict(3 * np.eye(3, 4)).tolist(), names)

    def test_targets(self):
        for outputs, y in ((1, 100 * X[:, 0] + 7), (2, X[:, :2] - 3)):
            model = gradwire.Model(4, [layers.dense(outputs)], "mse")
            model.fit(X, y, epochs=40, data={"standardize": True})
            np.testing.assert_allclose(model.predict(X), y, atol=1e-2)
        for outputs, y in ((1, X[:, 0] > 0), (2, X[:, :2] > 0)):
            model = gradwire.Model(4, [layers.dense(outputs)], "bce")
            model.fit(X, y, epochs=20, lr=1)
            self.assertGreater((model.predict(X) == y).mean(), 0.95)

    def test_every_layer_is_accepted(self):
        plain = "relu leaky_relu sigmoid tanh gelu silu batch_norm layer_norm global_pool flatten softmax".split()
        model = gradwire.Model((1, 8, 8), [
            layers.conv(2, 3, name="a"), layers.conv(2, (1, 1), from_="a"), layers.add("a"), layers.concat("a"),
            layers.max_pool(2), layers.avg_pool((1, 3)), layers.dropout(0.1), *(getattr(layers, n)() for n in plain)])
        self.assertIn("concat", model.plan())

    def test_stop_resume_and_ctrl_c_lose_nothing(self):
        model = classifier()
        with model.start(X, Y, **ENDLESS) as run:
            next(event for event in run if "test_loss" in event)
            stopped = run.stop()
        self.assertEqual((stopped["outcome"], stopped["weights_xxh3"]), ("stopped", model.weights_xxh3))

        def interrupt(event):
            if event.get("epoch", 0) > stopped["steps"]:
                signal.raise_signal(signal.SIGINT)

        signal.signal(signal.SIGINT, signal.default_int_handler)
        with self.assertRaises(KeyboardInterrupt) as caught:
            model.resume(progress=interrupt)
        self.assertIn(str(run.directory), caught.exception.__notes__[0])
        steps = json.loads((run.directory / "summary.json").read_text())["steps"]
        self.assertGreater(steps, stopped["steps"])
        self.assertEqual(model.weights_xxh3, self.command_line_hash(epochs=steps, batch=len(X)))

    def test_stop_before_the_first_step(self):
        run = classifier().start(X, Y, nodes=gradwire.Nodes(1, listen="127.0.0.1:0"))
        self.assertEqual(run.stop()["steps"], 0)
        self.assertEqual(list(self.scratch.iterdir()), [])

    def test_run_directory_resumes_and_is_never_overwritten(self):
        out = self.dir / "run"
        expected = classifier().fit(X, Y, out=out, checkpoint_every=3)["weights_xxh3"]
        files = sorted(os.listdir(out))
        self.assertRaises(gradwire.Error, classifier().fit, -X, Y, out=out)
        self.assertEqual(sorted(os.listdir(out)), files)
        (out / "model.safetensors").unlink()
        (out / "summary.json").unlink()
        self.assertEqual(classifier().resume(out)["weights_xxh3"], expected)
        self.assertEqual(gradwire.Model.load(out).resume()["weights_xxh3"], expected)

    def test_the_same_call_continues_a_crashed_run(self):
        out, model = self.dir / "it's mine", classifier()
        expected = classifier().fit(X, Y, out=out, checkpoint_every=3)["weights_xxh3"]
        (out / "model.safetensors").unlink()
        (out / "summary.json").unlink()
        with self.assertRaisesRegex(gradwire.Error, "the data has changed"):
            model.fit(-X, Y, out=out, checkpoint_every=3)
        with self.assertWarnsRegex(UserWarning, "continuing the unfinished run"):
            model.fit(X, Y, out=out, checkpoint_every=3)
        self.assertEqual(model.weights_xxh3, expected)

    def test_the_printed_resume_call_keeps_the_nodes(self):
        out, model = self.dir / "it's mine", mock.Mock()
        nodes = gradwire.Nodes(2, listen="127.0.0.1:0", threads=1, token_file="a 'key'")
        classifier().fit(X, Y, out=out, checkpoint_every=3)
        (out / "summary.json").unlink()
        with self.assertRaises(gradwire.Error) as caught:
            classifier().fit(X, Y, out=out, checkpoint_every=3, nodes=nodes)
        eval(str(caught.exception).split("resume with: ")[1], {"model": model, "gradwire": gradwire})
        model.resume.assert_called_once_with(str(out), nodes=nodes)

    def test_errors_name_arguments_not_flags_or_temporary_files(self):
        model, out = classifier(), self.dir / "my run"
        model.fit(X, Y, out=out, checkpoint_every=3)
        other = gradwire.Model(4, [layers.dense(3)])
        other.load_weights(out)

        def expect(text, call, *arguments, **options):
            with self.subTest(text):
                with self.assertRaisesRegex(gradwire.Error, text) as caught:
                    call(*arguments, **options)
                self.assertNotRegex(str(caught.exception), r"--|gradwire-|\.npy|config\.json")

        expect("x: 256 samples, but 255 labels in y$", model.fit, X, Y[1:])
        expect(r"255 labels in test\[1\]$", model.fit, X, Y, test=(X, Y[1:]))
        expect("255 labels in y$", model.evaluate, X, Y[1:])
        expect("x: ", model.predict, X[:, :3])
        expect("the model's weights", other.predict, X)
        expect("^nodes", model.fit, X, Y, nodes=-1)
        expect("^Nodes.threads", model.fit, X, Y, nodes=gradwire.Nodes(threads=0))
        expect("^Nodes.impair needs nodes: nodes=0", model.fit, X, Y, nodes=gradwire.Nodes(impair="loss=1%"))
        expect("^key file absent", model.fit, X, Y, nodes=gradwire.Nodes(1, token_file="absent"))
        expect("a different out.* init=", model.fit, X, Y, out=out)
        (out / "model.safetensors").unlink()
        (out / "summary.json").unlink()
        expect(r"model.resume\('.*/my run'\)$", model.fit, X, Y, out=out)
        expect("^cluster.wait_s", model.resume, out, cluster={"wait_s": -1})

    def test_a_missing_optional_package_is_named(self):
        model = classifier()
        model.fit(X, Y)
        with mock.patch.dict(sys.modules, {"onnx": None, "sklearn": None}):
            self.assertRaisesRegex(ImportError, "pip install onnx", model.save, self.dir / "m.onnx")
            self.assertRaisesRegex(ImportError, "pip install .*scikit-learn", __import__, "gradwire.sklearn")
        self.assertFalse((self.dir / "m.onnx").exists())

    def test_a_saved_model_keeps_the_encoding_of_its_table(self):
        text = "size,kind\n" + "1,süß\n-1,sauer\n" * 8
        (self.dir / "old.csv").write_text(text, "cp1252")
        (self.dir / "new.csv").write_text(text, "utf-8")
        model, data = gradwire.Model(1, [gradwire.layers.dense(2)]), {"csv": {"encoding": "Windows-1252"}}
        with self.assertRaises(gradwire.InputError) as refusal:
            model.fit(self.dir / "old.csv", "kind")
        self.assertIn('data={"csv": {"encoding": "Windows-1252"}}', str(refusal.exception))
        model.fit(self.dir / "old.csv", "kind", data=data, epochs=20, lr=1)
        model.save(self.dir / "sweet.safetensors")
        loaded = gradwire.Model.load(self.dir / "sweet.safetensors")
        for name in ("old.csv", "new.csv"):
            self.assertEqual(list(loaded.predict(self.dir / name)[:2]), ["süß", "sauer"])

    def test_errors(self):
        model = classifier()
        for text, call in (("^model.layers.*dence", lambda: gradwire.Model(4, [{"dence": 3}])),
                           ("^train.epoch.*epochs", lambda: model.fit(X, Y, epoch=1)),
                           ("255", lambda: model.fit(X, Y[1:])),
                           ("y is missing", lambda: model.fit(X)),
                           ("rectangular", lambda: model.fit([[1], [1, 2]], [0, 1])),
                           ("absent.csv", lambda: model.fit("absent.csv")),
                           ("no weights", lambda: model.predict(X)),
                           ("no interrupted run", model.resume),
                           ("x.npy is not a safetensors file", lambda: gradwire.Model.load(self.dir / "x.npy"))):
            with self.subTest(text):
                self.assertRaisesRegex(gradwire.InputError, text, call)
        with self.assertRaises(gradwire.NumericError):
            gradwire.Model(4, [layers.dense(4)], "mse").fit(X, X, lr=1000, epochs=50)
        self.assertEqual(list(self.scratch.iterdir()), [])


if __name__ == "__main__":
    unittest.main()
