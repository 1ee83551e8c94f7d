# SPDX-License-Identifier: MIT
"""One table gives the same neighbours and ids in every format and as a data frame. NumPy is the oracle."""

import itertools
import os
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import gradwire
import numpy as np
import pandas as pd
import pyarrow as pa

ROWS = 80  # more than the sample
RANDOM = np.random.default_rng(0)
X = RANDOM.integers(-400, 400, (ROWS, 20)) / 64  # Every format holds these exactly.
WIDE = pd.DataFrame(X).add_prefix("x")
NUMBERS = (1000 + RANDOM.permutation(5000)[:ROWS]).tolist()
TEXTS = [f"doc {number}" for number in NUMBERS]
CODES = [f"{number:06}" for number in NUMBERS]
COORDINATOR = Path(os.environ.get("GRADWIRE_BIN", Path(__file__).parents[2] / "build/bin"), "gradwire-coordinator")


def has_index(frame):
    return not isinstance(frame.index, pd.RangeIndex)


WRITERS = {
    "csv": lambda frame, path: frame.to_csv(path, index=has_index(frame)),
    "indexed.csv": pd.DataFrame.to_csv,
    "european.csv": lambda frame, path: frame.to_csv(path, sep=";", decimal=","),
    "jsonl": lambda frame, path: frame.reset_index(drop=not has_index(frame)).to_json(
        path, orient="records", lines=True
    ),
    "xlsx": pd.DataFrame.to_excel,
    "parquet": pd.DataFrame.to_parquet,
    "feather": pd.DataFrame.to_feather,
}


def best_of(x):
    distances = ((x[:, None] - x) ** 2).sum(2).astype(float)
    np.fill_diagonal(distances, np.inf)
    return distances.argmin(1).tolist()


def options_in(message):
    """Each reading that a refusal offers."""
    return [shlex.split(found) for found in re.findall(r"--vectors (?:'[^']*'|\w+)(?: --id (?:'[^']*'|\w+))?", message)]


class TableCase(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def files(self, frame, suffixes=WRITERS):
        for suffix in suffixes:
            WRITERS[suffix](frame, self.folder / f"t.{suffix}")
            yield f"t.{suffix}"

    def command(self, *words, python=sys.executable):
        variables = {"GRADWIRE_RECORDS_PYTHON": python, "HOME": str(self.folder), "XDG_STATE_HOME": str(self.folder)}
        words = [COORDINATOR, *words, "--standalone", "0", "--threads", "1"]
        return subprocess.run(words, cwd=self.folder, env=os.environ | variables, capture_output=True, text=True)

    def search(self, *words, **keys):
        return self.command("nearest", *words, "--top", "1", "--metric", "euclidean", "-o", "out.npz", **keys)

    def check(self, x, ids, *words, **keys):
        result = self.search(*words, **keys)
        self.assertEqual(result.returncode, 0, result.stderr)
        with np.load(self.folder / "out.npz") as found:
            self.assertEqual(found["indices"][:, 0].tolist(), best_of(x), result.stderr)
            self.assertEqual(found["row_ids"].tolist() if "row_ids" in found else None, ids, result.stderr)
        (self.folder / "out.npz").unlink()

    def refusal(self, *words, **keys):
        result = self.search(*words, **keys)
        self.assertEqual(result.returncode, 2, result.stderr)
        self.assertEqual(list(self.folder.glob("out.*")), [])
        return result.stderr

    def check_frame(self, x, frame, **options):
        found = gradwire.nearest(frame, top=1, metric="euclidean", **options)
        self.assertEqual(found.indices[:, 0].tolist(), best_of(x))

    def check_all(self, frame, ids, x=X):
        for name in self.files(frame):
            with self.subTest(name):
                self.check(x, ids, name)
        self.check_frame(x, frame)
        self.check_frame(x, pa.Table.from_pandas(frame))


class Formats(TableCase):
    def test_only_numbers(self):
        self.check_all(WIDE, None)

    def test_ids_of_integers(self):
        self.check_all(pd.DataFrame({"id": NUMBERS, **WIDE}), NUMBERS)

    def test_ids_of_text(self):
        self.check_all(WIDE.assign(title=TEXTS), TEXTS)

    def test_the_columns_that_hudi_adds_are_no_ids(self):
        writes = [f"20240102000000000_0_{row}" for row in range(ROWS)]
        self.check_all(pd.DataFrame({"_hoodie_commit_seqno": writes, "title": TEXTS, **WIDE}), TEXTS)

    def test_ids_with_leading_zeros(self):
        for name in ("id", "sku"):
            self.check_all(pd.DataFrame({name: CODES, **WIDE}), CODES)

    def test_an_unnamed_index(self):
        for ids in (NUMBERS, TEXTS):
            self.check_all(WIDE.set_axis(ids), ids)

    def test_an_unnamed_index_with_several_levels(self):
        levels = pd.MultiIndex.from_product([range(4), range(5), range(ROWS // 20)])
        for ids in (None, NUMBERS):
            frame = WIDE.iloc[:, :8].assign(**({"id": ids} if ids else {})).set_axis(levels)
            for name in self.files(frame, ("csv", "european.csv", "xlsx", "parquet", "feather")):
                with self.subTest(name):
                    self.check(X[:, :8], ids, name, *([] if ids else ["--id", "none"]))

    def test_formulas_that_were_never_calculated(self):
        formulas = [f"=B{row}*2" for row in range(2, ROWS + 2)]
        for column in ("twice", "id"):
            WIDE.assign(**{column: formulas}).to_excel(self.folder / "t.xlsx")
            self.assertIn(f"column '{column}' has formulas that were never calculated", self.refusal("t.xlsx"))
            self.check(X, None, "t.xlsx", "--vectors", "x0:x19", "--id", "none")

    def test_records_on_several_sheets(self):
        def write(header=True, **sheets):
            with pd.ExcelWriter(self.folder / "t.xlsx") as book:
                for name, frame in sheets.items():
                    frame.to_excel(book, sheet_name=name, index=False, header=header)

        for frame, header in ((WIDE.assign(title=TEXTS), True), (pd.DataFrame({"v": X.tolist()}), True), (WIDE, False)):
            write(header, a=frame[:50], notes=pd.DataFrame({"note": ["none"]}), b=frame.iloc[50:, ::-1])
            self.assertIn("the sheets 'a' and 'b' have the same columns", self.refusal("t.xlsx"))
        write(a=WIDE.assign(title=TEXTS), lookup=pd.DataFrame({"title": TEXTS, "year": NUMBERS}), empty=pd.DataFrame())
        self.check(X, TEXTS, "t.xlsx")

    def test_a_column_of_lists(self):
        self.check_all(pd.DataFrame({"doc_id": NUMBERS, "price": X[:, 0], "embedding": X.tolist()}), NUMBERS)
        self.check_all(pd.DataFrame({"name": TEXTS, "position": X[:, :4].tolist()}), TEXTS, X[:, :4])
        self.check_all(pd.DataFrame({"embedding": X.tolist()}), None)

    def test_many_columns(self):
        x = RANDOM.integers(-400, 400, (ROWS, 600)) / 64
        self.check_all(pd.DataFrame(x).add_prefix("e").assign(movieId=NUMBERS), NUMBERS, x)

    def test_further_columns_of_text(self):
        days = pd.date_range("2024-01-01", periods=ROWS).date
        texts = {"day": days, "kind": ["a", "b"] * (ROWS // 2), "body": [300 * "é" + text for text in TEXTS]}
        frame = pd.DataFrame({**texts, "url": TEXTS, **WIDE, "note": ["seen", None] * (ROWS // 2)})
        for name in self.files(frame, WRITERS.keys() - {"jsonl"}):  # pandas would write the days as numbers there.
            with self.subTest(name):
                self.check(X, TEXTS, name)
        self.check_all(frame.astype({"day": str}).assign(id=NUMBERS), NUMBERS)

    def test_a_suspect_is_refused_with_both_readings(self):
        frame = pd.DataFrame({"sku": NUMBERS, **WIDE})
        for name in self.files(frame):
            with self.subTest(name):
                as_feature, as_ids = options_in(self.refusal(name))
                self.check(frame.to_numpy(), None, name, *as_feature)
                self.check(frame.to_numpy(), None, name, "--id", "none")
                self.check(X, NUMBERS, name, *as_ids)

    def test_a_name_decides_whatever_the_columns_hold(self):
        counts = WIDE.round().astype(int)
        for features, labels in ((counts, np.arange(ROWS) % 2), (WIDE.iloc[:, :4], X[:, 5])):
            frame = features.assign(true_label=labels)
            for name in self.files(frame, ("csv", "parquet")):
                self.check(features.to_numpy(), None, name, *options_in(self.refusal(name, "--id", "none"))[1])
            self.assertIn("'true_label'", self.refusal("t.csv", python=""))
            self.assertRaisesRegex(gradwire.InputError, "'true_label' is named like", gradwire.nearest, frame, top=1)
        frame = WIDE.assign(age=np.arange(ROWS) % 50 + 18, population=NUMBERS)
        for name in self.files(frame, ("csv", "parquet")):
            self.check(frame.to_numpy(), None, name)
        self.check_frame(frame.to_numpy(), frame)
        self.check_frame(frame.to_numpy(), pa.Table.from_pandas(frame))


class Frames(TableCase):
    def test_a_suspect_is_refused_with_both_readings(self):
        frame = pd.concat([WIDE.iloc[:, :5], pd.Series(NUMBERS, name="sku"), WIDE.iloc[:, 5:]], axis=1)
        with self.assertRaisesRegex(gradwire.InputError, "'sku'") as caught:
            gradwire.nearest(frame, top=1)
        for code, x in zip(re.findall(r"\.iloc.*?\(\)", str(caught.exception)), (frame.to_numpy(), X), strict=True):
            self.check_frame(x, eval(f"frame{code}", {"frame": frame, "np": np}), check_ids=False)

    def test_an_array_is_refused_like_its_frame(self):
        def is_refused(search, rows):
            try:
                search(rows, top=1, metric="euclidean")
            except gradwire.InputError as error:
                self.assertRegex(str(error), "look like ids.*check_ids=False")
                return True
            return False

        verdicts = set()
        with gradwire.Cluster.start() as cluster:
            for width, scale, column, values in itertools.product(
                (3, 20), (1, 64), (0, 1, -1), (NUMBERS, np.arange(ROWS), np.arange(ROWS) % 5, np.zeros(ROWS))
            ):
                x = scale * X[:, :width]
                x[:, column] = values
                expected = is_refused(gradwire.nearest, pd.DataFrame(x).add_prefix("x"))
                self.assertEqual(is_refused(gradwire.nearest, x), expected, x[:3])
                self.assertEqual(is_refused(cluster.nearest, cluster.cache(x)), expected, x[:3])
                self.check_frame(x, x, check_ids=False)
                verdicts.add(expected)
        self.assertEqual(verdicts, {False, True})

    def test_queries_are_aligned_without_their_ids(self):
        queries, passages = WIDE.iloc[:3, ::-1].assign(qid=[7, 8, 9]), WIDE.assign(id=TEXTS)
        self.assertEqual(gradwire.nearest(queries, passages, top=1).indices.tolist(), [[0], [1], [2]])

    def test_lists_may_be_arrays_or_printed(self):
        for cells in (list(X), list(X[:, None]), list(map(str, X.tolist()))):
            self.check_frame(X, pd.DataFrame({"id": NUMBERS, "embedding": cells}))

    def test_a_mistyped_column_is_not_left_out(self):
        with self.assertRaisesRegex(gradwire.InputError, "'x3'"):
            gradwire.nearest(WIDE.assign(x3=["oops", *map(str, X[1:, 3])]), top=1)

    def test_a_cached_frame_with_ids_is_refused(self):
        with (
            gradwire.Cluster.start() as cluster,
            self.assertRaisesRegex(gradwire.InputError, r"drop\(columns='id'\)"),
        ):
            cluster.nearest(cluster.cache(WIDE.assign(id=NUMBERS)), top=1)


class WithoutPython(TableCase):
    def test_the_coordinator_takes_exactly_what_the_chooser_takes_whole(self):
        """Parquet always reaches the chooser. The coordinator must neither take more, nor refuse more numbers."""
        small = pd.DataFrame(RANDOM.integers(0, 9, (ROWS, 5))).add_prefix("n")
        large = pd.DataFrame(RANDOM.integers(0, 10**6, (ROWS, 5))).add_prefix("n")
        columns = (NUMBERS, np.array(NUMBERS, float), range(ROWS), [1, 0] * (ROWS // 2), [2019, 2020] * (ROWS // 2))
        frames = [base.assign(n=cells) for base in (WIDE, WIDE.iloc[:, :3], small, large) for cells in columns]
        frames += [WIDE.iloc[:rows, :width].assign(n=NUMBERS[:rows]) for rows in (9, 10) for width in (1, 14, 15)]
        names = ("ID", "user_IDS", "movieId", "a/id", "uuids", "rowid", "Unnamed: 3", "__index_level_1__", "key")
        frames += [WIDE.assign(**{name: [1, 0] * (ROWS // 2)}) for name in (*names, "paid", "valid", "rows")]
        outcomes = set()
        for number, frame in enumerate(frames):
            with self.subTest(number):
                text, parquet = self.files(frame, ("csv", "parquet"))
                chosen = self.search(parquet)
                is_whole = chosen.returncode == 0 and f"vectors from {frame.shape[1]} columns" in chosen.stderr
                self.assertEqual(self.search(text, python="").returncode, 0 if is_whole else 2, chosen.stderr)
                outcomes.add(is_whole)
        self.assertEqual(outcomes, {True, False})

    def test_a_table_of_numbers_does_not_start_python(self):
        for name in self.files(WIDE, ("csv", "indexed.csv", "jsonl")):
            self.check(X, None, name, python="/bin/false")
        for name in self.files(WIDE.assign(id=TEXTS), ("csv", "jsonl")):
            self.check(X, TEXTS, name, "--id", "id", python="/bin/false")

    def test_the_refusal_gives_options_and_a_command(self):
        for frame, ids in ((WIDE.assign(id=NUMBERS), NUMBERS), (WIDE.assign(title=TEXTS, kind="a"), TEXTS)):
            for name in self.files(frame, ("csv", "jsonl")):
                message = self.refusal(name, python="")
                self.assertIn(f"run: gradwire nearest {name} --top 1", message)
                self.check(X, ids, name, *options_in(message)[0], python="")

    def test_the_first_shard_decides_for_a_folder(self):
        python = self.folder / "python"
        python.write_text(f'#!/bin/sh\necho "$4" >> verbs\nexec {shlex.quote(sys.executable)} "$@"\n')
        python.chmod(0o755)
        (self.folder / "shards").mkdir()
        for number in range(4):
            WIDE.assign(id=NUMBERS)[20 * number :][:20].to_csv(self.folder / f"shards/{number}.csv", index=False)
        self.check(X, NUMBERS, "shards", python=str(python))
        self.assertEqual((self.folder / "verbs").read_text().split().count("choose_columns"), 1)


class PickledIds(TableCase):
    def test_shards_may_mix_objects_and_strings(self):
        (self.folder / "shards").mkdir()
        for number, dtype in enumerate((str, object, object, "S")):
            rows = slice(20 * number, 20 * number + 20)
            np.savez(self.folder / f"shards/{number}.npz", e=X[rows], ids=np.array(TEXTS[rows], dtype))
        self.check(X, TEXTS, "shards")
        self.assertRegex(self.refusal("shards", python=""), "dtype object .*--id none, or run: gradwire nearest shards")
        self.check(X, None, "shards", "--id", "none", python="")

    def test_no_other_class_is_loaded(self):
        class Marker:
            def __reduce__(self):
                return os.mkdir, ("loaded",)

        np.savez(self.folder / "x.npz", e=X, ids=np.array([*TEXTS[1:], Marker()], object))
        self.check(X, None, "x.npz")
        self.assertIn("'ids' does not hold a plain integer or string", self.refusal("x.npz", "--id", "ids"))
        self.assertFalse((self.folder / "loaded").exists())


if __name__ == "__main__":
    unittest.main()
