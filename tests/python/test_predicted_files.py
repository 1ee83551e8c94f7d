# SPDX-License-Identifier: MIT
"""Predictions for a path, in the caller's process, against those of the command."""

import gc
import gzip
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import unittest
import warnings
from pathlib import Path
from unittest import mock

import gradwire
import numpy as np
import pandas as pd
from gradwire import _loaded_model, _sample_file, layers
from gradwire._native import program

PHOTOS = Path(__file__).parents[1] / "compat/fixtures/0.8.0/data/images/dark"
RANDOM = np.random.default_rng(1)
X = RANDOM.normal(size=(150, 4)).astype(np.float32)
BEST = X[:, :3].argmax(1)
TABLE = pd.DataFrame(X.astype(float).round(3), columns=list("abcd"))


class PredictedFilesTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.dir = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        variables = {"GRADWIRE_CACHE": str(cls.dir / "cache"), "GRADWIRE_RECORDS_PYTHON": sys.executable}
        cls.enterClassContext(mock.patch.dict(os.environ, variables))
        cls.enterClassContext(warnings.catch_warnings(action="ignore"))
        cls.model = gradwire.Model(4, [layers.dense(3)])
        basic = {"columns": {"encoding": "basic"}}
        cls.model.fit(TABLE.assign(best=BEST), "best", epochs=1, data=basic, out=cls.dir / "table")
        cls.image_model = gradwire.Model([3, 6, 6], [layers.dense(3)])
        images = RANDOM.integers(0, 256, (30, 3, 6, 6), np.uint8)
        cls.image_model.fit(images, BEST[:30], epochs=1, out=cls.dir / "images")

    def photos(self, name):
        return shutil.copytree(PHOTOS, self.dir / name)

    def check_against_the_command(self, model, run, path):
        command = [program("coordinator"), "predict", self.dir / run, path, "-o", self.dir / "scores.npy"]
        subprocess.run(command, capture_output=True, check=True)
        with (
            mock.patch.object(subprocess, "Popen", wraps=subprocess.Popen) as start,
            mock.patch.object(gc, "disable", side_effect=AssertionError),  # It would affect the caller's threads.
            mock.patch.dict(os.environ, GRADWIRE_RECORDS_PYTHON="/missing"),
        ):
            np.testing.assert_array_equal(model.predict_proba(path), np.load(self.dir / "scores.npy")[:, 1:])
        self.assertEqual(start.call_count, path.suffix in (".xlsx", ".parquet", ".feather"))

    def test_only_formats_whose_libraries_can_crash_start_a_process(self):
        writers = {
            "x.csv": lambda path: TABLE.to_csv(path, index=False, sep=";", decimal=",", encoding="utf-16"),
            "x.csv.gz": lambda path: path.write_bytes(gzip.compress(TABLE.to_csv(index=False).encode())),
            "x.jsonl": lambda path: TABLE.to_json(path, orient="records", lines=True),
            "x.xlsx": lambda path: TABLE.to_excel(path, index=False),
            "x.parquet": TABLE.to_parquet,
            "x.feather": TABLE.to_feather,
            "x.npy": lambda path: np.save(path, X),
            "x.npz": lambda path: np.savez_compressed(path, x=X),
        }
        for name, write in writers.items():
            with self.subTest(name):
                write(self.dir / name)
                self.check_against_the_command(self.model, "table", self.dir / name)

    def test_images_start_no_process(self):
        folder = self.photos("photos")
        earlier = set(self.dir.glob("cache/images/*"))
        uncached = self.image_model.predict_proba(folder)
        self.assertEqual(len(set(self.dir.glob("cache/images/*")) - earlier), 1)
        np.testing.assert_array_equal(self.image_model.predict_proba(folder), uncached)
        with mock.patch.dict(os.environ, GRADWIRE_CACHE_MIB="0"):
            for path in folder, folder / "left-out.bmp":
                self.check_against_the_command(self.image_model, "images", path)

    def test_a_path_names_the_same_file_as_in_a_shell(self):
        folder = self.photos("linked/inner")
        shutil.copy(folder / "0.png", folder.parent / "upload")
        shutil.copy(folder / "9.png", self.dir / "upload")
        (self.dir / "link").symlink_to(folder)
        self.check_against_the_command(self.image_model, "images", self.dir / "link/../upload")
        expected = self.image_model.predict_proba(folder / "0.png")
        np.testing.assert_array_equal(self.image_model.predict_proba(self.dir / "link/../upload"), expected)
        (folder / "phone.HEIC").write_bytes(b"\0\0\0\x18ftypheic" + bytes(100))
        for x, text in ("", "not a path"), ([folder / "0.png"], "list of paths"), (folder / "phone.HEIC", "is a HEIC"):
            self.assertRaisesRegex(gradwire.InputError, text, self.image_model.predict, x)

    def test_each_note_is_a_warning_of_its_own(self):
        gaps = TABLE.copy()
        gaps.iloc[0, 0], gaps.iloc[1, 1] = np.nan, 1e9
        gaps.assign(extra=1).to_csv(self.dir / "gaps.csv", index=False)
        command = [program("coordinator"), "predict", self.dir / "table", self.dir / "gaps.csv"]
        lines = subprocess.run(command, capture_output=True, text=True, check=True).stderr.splitlines()
        self.assertGreater(len(lines), 1)
        with warnings.catch_warnings(record=True, action="always") as caught:
            self.model.predict(self.dir / "gaps.csv")
        self.assertEqual([str(each.message) for each in caught], [line.removeprefix("warning: ") for line in lines])

    def test_errors_name_the_files_and_leave_nothing_open(self):
        folder = self.photos("damaged")
        for name in "0.png", "6.png":
            os.truncate(folder / name, 40)
        self.assertRaisesRegex(
            gradwire.InputError, "(?s)0.png.*6.png.*remove the 2 of 5", self.image_model.predict, folder
        )
        TABLE.to_parquet(self.dir / "cut.parquet")
        whole = (self.dir / "cut.parquet").read_bytes()
        (self.dir / "cut.parquet").write_bytes(whole[:4] + whole[-200:])
        np.save(self.dir / "nan.npy", X * np.nan)
        for attempt in range(2):
            if attempt == 1:  # The first has loaded the libraries.
                descriptors = os.listdir("/proc/self/fd")
            for name in "cut.parquet", "nan.npy", "absent.csv":
                self.assertRaisesRegex(gradwire.InputError, f"{name}: ", self.model.predict, self.dir / name)
        self.assertEqual(os.listdir("/proc/self/fd"), descriptors)
        self.assertNotIn("nan.npy", Path("/proc/self/maps").read_text())

    def test_an_array_that_is_rewritten_meanwhile_is_an_error(self):
        path, api = self.dir / "rewritten.npy", _loaded_model._api()
        compute = api.gradwire_compute_predict
        many = np.tile(X, (20, 1))
        for rewrite in lambda: os.truncate(path, 0), lambda: np.save(path, many[:-1]), lambda: np.save(path, -many):

            def rewrite_and_compute(*arguments, rewrite=rewrite):
                rewrite()
                return compute(*arguments)

            np.save(path, many)
            with mock.patch.object(api, "gradwire_compute_predict", rewrite_and_compute):
                self.assertRaisesRegex(gradwire.Error, "was modified", self.model.predict, path)

    def test_damaged_offsets_in_an_arrow_file_are_an_error(self):
        path = self.dir / "offsets.feather"
        TABLE[:3].assign(name=["one", "two", "three"]).astype({"name": "string[pyarrow]"}).to_feather(
            path, compression="uncompressed"
        )
        whole, offsets = path.read_bytes(), np.array([0, 3, 6, 11], "<i8")
        self.assertIn(offsets.tobytes(), whole)
        path.write_bytes(whole.replace(offsets.tobytes(), (offsets + [0, 1 << 30, 0, 0]).tobytes()))
        self.assertRaisesRegex(gradwire.InputError, "offsets.feather: cannot be read", self.model.predict, path)

    def test_the_callers_handler_still_gets_other_bus_errors(self):
        np.save(self.dir / "mapped.npy", X)
        self.model.save(self.dir / "model.safetensors")
        script = """if True:
            import signal, gradwire
            signal.signal(signal.SIGBUS, lambda *_: print("handled"))
            gradwire.Model.load("model.safetensors").predict("mapped.npy")
            signal.raise_signal(signal.SIGBUS)
        """
        self.assertEqual(subprocess.check_output([sys.executable, "-c", script], cwd=self.dir), b"handled\n")

    def test_ctrl_c_does_not_wait_for_the_load(self):
        folder = self.photos("interrupted")
        for name in "0.png", "6.png":
            os.truncate(folder / name, 40)
        has_returned, has_closed, codes = threading.Event(), threading.Event(), []
        open_file, close_file = _sample_file.SampleFile.open, _sample_file.SampleFile.close

        def interrupt_and_open(*arguments):
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            has_returned.wait(30)
            codes.append(open_file(*arguments))
            return codes[0]

        def close(file):
            close_file(file)
            codes.append(file.bad_images)
            has_closed.set()

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        with mock.patch.multiple(_sample_file.SampleFile, open=interrupt_and_open, close=close):
            self.assertRaises(KeyboardInterrupt, self.image_model.predict, folder)
            self.assertEqual(codes, [])
            has_returned.set()
            self.assertTrue(has_closed.wait(30))
        self.assertEqual(codes, [1, b""])  # It has failed without reading an image.


if __name__ == "__main__":
    unittest.main()
