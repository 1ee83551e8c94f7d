# SPDX-License-Identifier: MIT
"""One table in every format, through `gradwire init`, `train`, `eval` and `predict`. Its CSV file is the oracle."""

import datetime
import decimal
import gzip
import io
import json
import os
import random
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import unittest
import warnings
import zipfile
from pathlib import Path

import gradwire
import numpy as np
import openpyxl
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
from gradwire._entry_points import reader_variables
from gradwire._native import program
from gradwire._records._sheet_survey import survey_sheet
from gradwire.layers import dense
from gradwire.sklearn import Classifier
from python_calamine import CalamineWorkbook

ROWS = 240
RANDOM = np.random.default_rng(3)
SITES = ['Zürich, "old"', "two\nlines", "two apples", "# north"]
WORDS = np.array("green dry, wet\nsoft tall moss fern stone shade light".split(" "))


def with_gaps(values, dtype=None):
    return pd.Series(values, dtype=dtype).mask(RANDOM.random(ROWS) < 0.1)


def make_table():
    glow = RANDOM.normal(size=ROWS)
    start = pd.Timestamp("2021-03-01")
    return pd.DataFrame(
        {
            "id": [f"{number:03}" for number in range(ROWS)],
            "count": RANDOM.integers(-50, 500, ROWS),
            "visits": with_gaps(RANDOM.integers(0, 90, ROWS), "Int64"),
            "glow": with_gaps(glow),
            "tilt": RANDOM.normal(size=ROWS).astype(np.float32),
            "wet": RANDOM.random(ROWS) < 0.5,
            "checked": with_gaps(RANDOM.random(ROWS) < 0.5, "boolean"),
            "site": with_gaps(RANDOM.choice(SITES, ROWS)).astype("category"),
            "agent code": RANDOM.choice(["007", "042", "0815"], ROWS),
            "day": with_gaps(start + pd.to_timedelta(RANDOM.integers(0, 700, ROWS), "D")),
            "seen": start + pd.to_timedelta(RANDOM.integers(0, 10**7, ROWS), "s"),
            "clock": [datetime.time(minute // 60, minute % 60) for minute in RANDOM.integers(0, 1440, ROWS)],
            "remark": [" ".join(RANDOM.choice(WORDS, 7)) for _ in range(ROWS)],
            "kind": np.where(glow > 0, "fern", "moss, dry"),
        }
    )


def write_json_lines(frame, path):
    """pandas would round the numbers."""
    records = frame.astype(object).where(frame.notna(), None).to_dict("records")
    path.write_text("".join(json.dumps(record, default=str) + "\n" for record in records))


TABLE = make_table()
WRITERS = {
    "csv": lambda frame, path: frame.to_csv(path, index=False),
    "jsonl": write_json_lines,
    "xlsx": lambda frame, path: frame.to_excel(path, index=False),
    "parquet": lambda frame, path: frame.to_parquet(path, row_group_size=100),
    "feather": lambda frame, path: frame.to_feather(path, chunksize=70),
}


class Case(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(warnings.catch_warnings(action="ignore"))
        self.environment = os.environ | reader_variables()

    def command(self, *words, code=0, program=(program("coordinator"),)):  # noqa: B008
        done = subprocess.run(
            [*program, *map(str, words)], cwd=self.dir, env=self.environment, capture_output=True, text=True, timeout=99
        )
        self.assertEqual(done.returncode, code, done.stderr)
        return done

    def save(self, frame, stem="t"):
        for suffix, write in WRITERS.items():
            write(frame, self.dir / f"{stem}.{suffix}")
        return [f"{stem}.{suffix}" for suffix in WRITERS]

    def train(self, name, *options):
        """Returns the hash of the weights, which are in NAME.run."""
        self.command("init", name, "-o", f"{name}.json", *options)
        self.command("train", f"{name}.json", "--out", f"{name}.run", "--standalone", 0, "--set", "train.epochs=2")
        return json.loads((self.dir / f"{name}.run/summary.json").read_text())["weights_xxh3"]

    def assert_all_equal(self, results):
        self.assertEqual(results, dict.fromkeys(results, next(iter(results.values()))))


class SameResults(Case):
    def test_every_format_gives_the_same_weights_and_predictions(self):
        names = self.save(TABLE)
        hashes = {name: self.train(name, "--label", "kind") for name in names}
        estimator = Classifier(epochs=2).fit(TABLE.drop(columns="kind"), TABLE.kind)
        self.assert_all_equal(hashes | {"frame": estimator.summary_["weights_xxh3"]})

        answers = [self.command("predict", "t.csv.run", name) for name in names]
        answers += [self.command("predict", f"{name}.run", "t.csv") for name in names[1:]]
        self.assertEqual(len({answer.stdout for answer in answers}), 1)
        self.assertNotIn("warning", "".join(answer.stderr for answer in answers))
        self.assert_all_equal({name: self.command("eval", "t.csv.run", name, "--json").stdout for name in names})

        expected = pd.read_csv(io.StringIO(answers[0].stdout)).iloc[:, 1:].to_numpy(np.float32)
        model = gradwire.Model.load(self.dir / "t.csv.run")
        for table in (TABLE, pq.read_table(self.dir / "t.parquet"), *(self.dir / name for name in names[2:])):
            np.testing.assert_array_equal(model.predict_proba(table), expected)
        np.testing.assert_array_equal(estimator.model_.predict_proba(self.dir / "t.csv"), expected)

    def test_a_model_fits_files_like_a_frame(self):
        frame = TABLE[["glow", "tilt", "wet", "site", "kind"]]
        tables = {name: self.dir / name for name in self.save(frame)} | {"frame": frame}
        fit = lambda table: gradwire.Model(7, [dense(2)]).fit(table, "kind", epochs=2)["weights_xxh3"]  # noqa: E731
        self.assert_all_equal({name: fit(table) for name, table in tables.items()})

    def test_an_index_of_pandas_is_no_feature_and_no_label(self):
        frame = TABLE[["id", "glow", "tilt", "kind"]].sample(frac=0.9, random_state=1)
        frame.to_csv(self.dir / "plain.csv", index=False)
        hashes = {"plain": self.train("plain.csv")}
        frame.to_parquet(self.dir / "shuffled.parquet")
        frame.to_feather(self.dir / "shuffled.feather")
        frame.to_excel(self.dir / "shuffled.xlsx")
        frame.set_index("id").to_parquet(self.dir / "named.parquet")
        frame.set_axis(pd.MultiIndex.from_arrays([frame.index // 10, frame.index % 10])).to_csv(self.dir / "levels.csv")
        names = ("shuffled.parquet", "shuffled.feather", "shuffled.xlsx", "named.parquet", "levels.csv")
        self.assert_all_equal(hashes | {name: self.train(name) for name in names})

    def test_boolean_labels_match_in_every_spelling(self):
        frame = TABLE[["glow", "tilt", "wet"]]
        names = self.save(frame)
        self.assert_all_equal({name: self.train(name, "--label", "wet") for name in names})
        self.assertEqual(*(self.command("predict", f"t.{kind}.run", "t.csv").stdout for kind in ("csv", "parquet")))
        correct = gradwire.Model.load(self.dir / "t.xlsx.run").evaluate(frame)["correct"]
        self.assertEqual(
            correct, json.loads(self.command("eval", "t.jsonl.run", "t.feather", "--json").stdout)["correct"]
        )
        model = gradwire.Model(2, [dense(2)])
        model.fit(frame, "wet", epochs=1)
        self.assertEqual(model.evaluate(self.dir / "t.csv", "wet"), model.evaluate(frame))

    def test_times_as_categories_match_in_every_spelling(self):
        times = pd.to_datetime(["2024-03-01 00:00", "2024-03-01 06:30", "2024-03-02 00:00"])
        names = self.save(TABLE[["glow", "kind"]].assign(shift=np.resize(times, ROWS)))
        self.train("t.csv", "--label", "kind", "--set", 'data.columns.categorical=["shift"]')
        self.assert_all_equal({name: self.command("predict", "t.csv.run", name).stdout for name in names})

    def test_periods_are_read_as_pandas_writes_them(self):
        days = TABLE.day.dt
        frame = pd.DataFrame({"month": days.to_period("M"), "quarter": days.to_period("Q-MAR"), "kind": TABLE.kind})
        names = [f"t.{suffix}" for suffix in ("csv", "parquet", "feather")]
        for name in names:
            WRITERS[name[2:]](frame, self.dir / name)
        self.assert_all_equal({name: self.train(name, "--label", "kind") for name in names})
        model = gradwire.Model.load(self.dir / "t.csv.run")
        np.testing.assert_array_equal(model.predict_proba(self.dir / "t.parquet"), model.predict_proba(frame))

    def test_further_types_of_arrow(self):
        numbers = RANDOM.integers(0, 10**6, ROWS).tolist()
        zone = datetime.timezone(datetime.timedelta(hours=2))
        times = [datetime.datetime.fromtimestamp(16e8 + 40.25 * number, zone) for number in numbers]
        columns = {
            "zoned": (times, pa.timestamp("ns", "+02:00"), times),
            "took": ([datetime.timedelta(seconds=number) for number in numbers], pa.duration("ms"), numbers),
            "price": (prices := [decimal.Decimal(number) / 100 for number in numbers], pa.decimal128(9, 2), prices),
            "card": (cards := [2**60 + number % 3 if number % 7 else None for number in numbers], pa.uint64(), cards),
            "raw": ([b"ab"[: number % 2 + 1] for number in numbers], pa.binary(), ["ab"[: n % 2 + 1] for n in numbers]),
            "tags": ([[number % 2, 5] for number in numbers], pa.list_(pa.int8()), [f"[{n % 2},5]" for n in numbers]),
            "nothing": ([None] * ROWS, pa.null(), [None] * ROWS),
            "kind": (kinds := TABLE.kind.tolist(), pa.string_view(), kinds),
        }
        table = pa.table({name: pa.array(values, kind) for name, (values, kind, _) in columns.items()})
        texts = pd.DataFrame({name: column[2] for name, column in columns.items()}, dtype=object)
        texts.to_csv(self.dir / "t.csv", index=False)
        with pa.ipc.new_stream(self.dir / "t.arrows", table.schema) as stream:
            stream.write_table(table, 50)
        (self.dir / "t.gz").write_bytes(gzip.compress((self.dir / "t.arrows").read_bytes()))
        options = ("--label", "kind", "--set", 'data.columns.categorical=["card"]')
        self.assert_all_equal({name: self.train(name, *options) for name in ("t.csv", "t.arrows", "t.gz")})
        self.assertIn("such as those of 'tags', were read as text", self.command("predict", "t.csv.run", "t.gz").stderr)


class Sites(Case):
    """Each node is started as the package's `gradwire-node` starts it."""

    def start(self, *words):
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        process = self.enterContext(subprocess.Popen(words, cwd=self.dir, env=self.environment, **options))
        self.addCleanup(process.kill)
        return process

    def finish(self, process):
        output = process.communicate(timeout=99)[0]
        self.assertEqual(process.returncode, 0, output)
        return output

    def federate(self, out, suffixes):
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{probe.getsockname()[1]}"
        words = ("train", "run.json", "--nodes", "3", "--listen", address, "--out", out, "--token-file", "key")
        coordinator = self.start(program("coordinator"), *words)
        node = (sys.executable, "-c", "from gradwire._entry_points import node; node()", "--join", address)
        node += ("--token-file", "key")
        sites = [(*node, "--name", f"s{i}", "--offer", f"trial=s{i}.{suffix}") for i, suffix in enumerate(suffixes)]
        approval = re.search(r"run hash: (\w+)", self.finish(self.start(*sites[0], "--doctor")))[1]
        for process in [*(self.start(*site, "--approve", approval) for site in sites), coordinator]:
            self.finish(process)
        return json.loads((self.dir / out / "summary.json").read_text())["weights_xxh3"]

    def test_federated_sites_read_their_own_files(self):
        del self.environment["GRADWIRE_RECORDS_PYTHON"]
        self.environment["XDG_STATE_HOME"] = str(self.dir / "state")
        self.command("keygen", "key")
        frame = TABLE[["glow", "tilt", "kind"]]
        for site in range(3):
            self.save(frame[site::3], f"s{site}")
        config = {
            "model": {"input": [2], "layers": [{"dense": 2}], "loss": "cross_entropy"},
            "data": {"train": {"table": "s0.csv", "label": "kind"}, "standardize": True},
            "train": {"strategy": "federated", "epochs": 2, "federated": {"dataset": "trial"}},
        }
        (self.dir / "run.json").write_text(json.dumps(config))
        self.assertEqual(self.federate("mixed", ["xlsx", "parquet", "feather"]), self.federate("text", ["csv"] * 3))


class Outputs(Case):
    def test_the_suffix_names_the_format(self):
        labels = {"text": ["007", "=x", "-a,\nb", "NA "], "integers": [3, 7, 20, -1]}
        for name, classes in labels.items():
            frame = TABLE[["glow", "tilt"]].assign(y=np.resize(classes, ROWS))
            frame.to_parquet(self.dir / name)
            self.train(name, "--label", "y", "--set", 'data.csv.missing=["?"]')
            model = gradwire.Model.load(self.dir / f"{name}.run")
            for output, read in (("p.parquet", pd.read_parquet), ("p.FEATHER", pd.read_feather)):
                self.command("predict", f"{name}.run", name, "-o", output)
                found = read(self.dir / output)
                self.assertEqual(found.prediction.tolist(), model.predict(frame).tolist())
                np.testing.assert_array_equal(found.iloc[:, 1:], model.predict_proba(frame), strict=True)
        TABLE[["glow", "tilt"]].to_csv(self.dir / "t.csv", index=False)
        self.train("t.csv", "--target", "tilt")
        for output in ("p.arrow", "p.npy"):
            self.command("predict", "t.csv.run", "t.csv", "-o", output)
        np.testing.assert_array_equal(pd.read_feather(self.dir / "p.arrow"), np.load(self.dir / "p.npy"), strict=True)


class Mistakes(Case):
    def refused(self, name, *parts):
        message = self.command("init", name, "--label", "kind", code=2).stderr
        self.assertTrue(message.count("\n") == 1 and all(part in message for part in parts), message)

    def test_damaged_and_empty_files(self):
        for name in self.save(TABLE)[2:]:
            (self.dir / name).write_bytes((self.dir / name).read_bytes()[:-40])
            self.refused(name, f"{name}: ")
        with pa.ipc.new_stream(self.dir / "t.arrows", pa.table(TABLE).schema) as stream:
            stream.write_table(pa.table(TABLE))
        (self.dir / "twice.arrows").write_bytes((self.dir / "t.arrows").read_bytes() * 2)
        self.refused("twice.arrows", "more data after its Arrow stream")
        TABLE[:0].to_parquet(self.dir / "empty.parquet")
        self.refused("empty.parquet", "has no rows")

    def test_a_bad_cell_is_named_by_its_row(self):
        frame = TABLE[["site", "tilt", "kind"]].astype({"tilt": str})
        frame.loc[9, "tilt"] = "1e99"
        frame.to_parquet(self.dir / "t.parquet")
        self.refused("t.parquet", "row 10: '1e99' in column 'tilt'")

    def test_formulas_that_openpyxl_has_not_calculated(self):
        book = openpyxl.Workbook()
        book.active.append(["a", "twice", "kind"])
        for row in range(2, 42):
            book.active.append([row % 7, f"=2*A{row}", "ab"[row % 2]])
        book.save(self.dir / "t.xlsx")
        self.refused("t.xlsx", "column 'twice' has formulas that were never calculated")
        self.train("t.xlsx", "--label", "kind", "--set", "data.columns.drop=twice")
        book.active.delete_cols(2)
        book.active.append(["=SUM(A2:A41)", None])
        book.save(self.dir / "totals.xlsx")
        self.train("totals.xlsx", "--label", "kind")

    def edited_workbook(self, edit):
        """`edit` maps the name and the bytes of each part. There are five formulas without a value."""
        book, saved, edited = openpyxl.Workbook(), io.BytesIO(), io.BytesIO()
        for row in [["a", "twice", "kind"], *([row, "=2*A2" if row < 5 else 1, "ab"[row % 2]] for row in range(20))]:
            book.active.append(row)
        book.save(saved)
        with zipfile.ZipFile(saved) as source, zipfile.ZipFile(edited, "w") as target:
            for name in source.namelist():
                target.writestr(*edit(name, source.read(name)))
        return edited

    def test_formulas_are_found_in_a_sheet_with_an_unusual_name(self):
        for edit in (
            lambda name, xml: (name.replace("sheet1", "Sheet1"), xml),
            lambda name, xml: (name, xml.replace(b'name="Sheet"', b'name="a\tb"')),
        ):
            book = self.edited_workbook(edit)
            [name] = CalamineWorkbook.from_filelike(io.BytesIO(book.getvalue())).sheet_names
            self.assertEqual(survey_sheet(book, name).uncalculated, 5)

    def test_the_search_for_formulas_takes_any_bytes(self):
        draw = random.Random(int(os.environ.get("SEED", 1)))
        pieces = (b"", b"<f>", b"<f/>", b"</f>", b"<x:c ", b"<v>0", b"row>", b' r="', b"9" * 5000, b"\xff", b"<", b">")

        def mutate(name, xml):
            data = bytearray(xml)
            for _ in range(draw.randint(1, 20) if name.endswith("sheet1.xml") else 0):
                start = draw.randrange(len(data) + 1)
                data[start : start + draw.randrange(9)] = draw.choice(pieces)
            return name, bytes(data)

        for _ in range(200):
            book = self.edited_workbook(mutate)
            xml = zipfile.ZipFile(book).read("xl/worksheets/sheet1.xml")
            self.assertLessEqual(survey_sheet(book, "Sheet").uncalculated, len(re.findall(rb"[<:]f\b", xml)))

    def test_a_missing_library_is_named_before_any_work(self):
        self.train(self.save(TABLE)[0])
        hider = "import sys; sys.modules.update(pyarrow=None, python_calamine=None)"
        (self.dir / "sitecustomize.py").write_text(hider)
        self.environment["PYTHONPATH"] = f"{self.dir}:{self.environment.get('PYTHONPATH', '')}"
        self.refused("t.xlsx", "a workbook needs python-calamine; run: ", "install")
        self.refused("t.parquet", "Parquet needs pyarrow; run: ", "install")
        self.assertIn("needs pyarrow", self.command("predict", "t.csv.run", "absent", "-o", "p.feather", code=2).stderr)

    def test_the_advice_of_a_plain_coordinator_works(self):
        TABLE.to_excel(self.dir / "my table.xlsx")
        del self.environment["GRADWIRE_RECORDS_PYTHON"]
        message = self.command("init", "my table.xlsx", "--label", "kind", code=2).stderr
        name, *words = shlex.split(message.partition("; run: ")[2])
        self.command(*words, program=(sys.executable, "-m", name))
        self.command(
            "train", "run.json", "--set", "train.epochs=1", "--out", "run", program=(sys.executable, "-m", name)
        )
        self.command("eval", "run", "my table.xlsx", program=(sys.executable, "-m", name))

    def test_a_stopped_run_names_the_command_that_resumes_it(self):
        self.save(TABLE)
        self.command("init", "t.xlsx")
        words = ("train", "run.json", "--out", "run", "--standalone", "0", "--json", "--set", "train.stop={}")
        words += ("--set", "train.epochs=100000")
        with subprocess.Popen(
            [program("coordinator"), *words], cwd=self.dir, env=self.environment, stderr=subprocess.PIPE, text=True
        ) as training:
            next(line for line in training.stderr if '"loss"' in line)
            training.terminate()
            training.communicate()
        del self.environment["GRADWIRE_RECORDS_PYTHON"]
        words = ("resume", "run", "--standalone", "0")
        self.assertEqual(shlex.split(self.command(*words, code=2).stderr.partition("; run: gradwire ")[2]), list(words))

        self.environment |= reader_variables()
        book = openpyxl.load_workbook(self.dir / "t.xlsx")
        book.copy_worksheet(book.active)
        book.save(self.dir / "t.xlsx")
        self.assertIn("choose one with data.csv.sheet", self.command(*words, code=2).stderr)
        resuming = [program("coordinator"), *words, "--json", "--set", "data.csv.sheet=Sheet1"]
        with subprocess.Popen(resuming, cwd=self.dir, env=self.environment, stderr=subprocess.PIPE, text=True) as run:
            self.assertTrue(any('"loss"' in line for line in run.stderr))
            run.terminate()
            run.communicate()

    def test_a_stop_during_the_conversion(self):
        self.train(self.save(TABLE)[2])
        child = self.dir / "python"
        child.write_text("#!/bin/sh\nkill -INT $PPID\nexec sleep 99\n")
        child.chmod(0o700)
        self.environment["GRADWIRE_RECORDS_PYTHON"] = str(child)
        self.command("train", "t.xlsx.json", "--out", "stopped", "--standalone", 0, code=4)


class Cost(Case):
    def test_a_command_converts_a_table_once_and_imports_little(self):
        self.save(TABLE)
        log = self.dir / "children"
        report = f"print(*sorted({{'numpy', 'pandas'}} & set(sys.modules)) or ['-'], file=open({str(log)!r}, 'a'))"
        hook = "import sys\nfrom gradwire._records._stream import Stream\nline = Stream.line\n"
        hook += f"Stream.line = lambda self, text: (text == 'end' and {report}, line(self, text))\n"
        (self.dir / "sitecustomize.py").write_text(hook)
        self.environment["PYTHONPATH"] = f"{self.dir}:{self.environment.get('PYTHONPATH', '')}"
        for name, imports in (("t.xlsx", "-"), ("t.parquet", "numpy")):
            self.train(name)
            self.command("predict", f"{name}.run", name)
            self.assertEqual(log.read_text().splitlines(), [imports] * 3)
            log.unlink()


if __name__ == "__main__":
    unittest.main()
