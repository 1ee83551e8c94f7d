#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""The records that `nearest` and `matmul` read in C: formats, folders, ids and row numbers. NumPy is the oracle."""

import csv
import gzip
import io
import json
import os
import pickle
import re
import resource
import shlex
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path
from unittest import mock

import numpy as np
from gradwire import ROOT, finish, main, one_line, wait_for, wait_until
from matrix_files import WITHOUT_PYTHON, Files, assert_equal, integers
from unfinished_work import imitate_share

RANDOM = np.random.default_rng(7)
X = (RANDOM.integers(-100, 101, (60, 20)) / 128).astype("f4")  # bfloat16 holds these exactly
NAMES = [f"x{i}" for i in range(20)]
TEXTS = ["=1+1", "a,b", 'say "hi"', "two\nlines", " padded ", "007", "NA", "größe 日本 🙂", "@x", "# 1"]
TEXTS += [f"doc{i}" for i in range(50)]
AWKWARD = 'it\'s a "$(file)" [é] FILE'
WITH_PYTHON = {**os.environ, "GRADWIRE_RECORDS_PYTHON": sys.executable, "PYTHONPATH": str(ROOT / "python")}


def safetensors(**tensors):
    """Each is a dtype's name and an array of its bits."""
    header, data = {}, b""
    for name, (dtype, array) in tensors.items():
        header[name] = {"dtype": dtype, "shape": array.shape, "data_offsets": [len(data), len(data) + array.nbytes]}
        data += array.tobytes()
    text = json.dumps(header).encode()
    return len(text).to_bytes(8, "little") + text + data


def vecs(x):
    return b"".join(len(row).to_bytes(4, "little") + row.tobytes() for row in x)


def table(header, *columns, **dialect):
    """A column is a list, or a matrix that gives several."""
    text = io.StringIO()
    cells = np.column_stack([np.array(column, object) for column in columns]).tolist()
    csv.writer(text, lineterminator="\n", **dialect).writerows([header, *cells] if header else cells)
    return text.getvalue()


def protected(text):
    return "'" + text if text[0] in "=@" else text


class Records(Files):
    def put(self, name, content):
        path = self.path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, np.ndarray):
            np.save(path, content)
        elif isinstance(content, dict):
            np.savez_compressed(path, **content)
        else:
            path.write_bytes(content.encode() if isinstance(content, str) else content)
        return name

    def run(self, *words, expect=0, **keys):
        keys.setdefault("env", WITH_PYTHON)
        self.log = finish(self.coordinator(*words, "--standalone", 0, "--threads", 1, **keys), expect)[1]

    def search(self, *words, out="out.npz", **keys):
        self.run("nearest", *words, "--metric", "dot", "--top", 2, "-o", out, **keys)
        assert not (self.path / f"{out}.partial").exists()

    def finds(self, *words, a=X, b=None, **keys):
        self.search(*words, **keys)
        scores = a.astype("f8") @ (a if b is None else b).T
        if b is None:
            np.fill_diagonal(scores, -np.inf)
        found = dict(np.load(self.path / "out.npz"))
        assert_equal(found["indices"], np.argsort(-scores, kind="stable")[:, :2])
        assert_equal(found["scores"], -np.sort(-scores)[:, :2])
        return found

    def fails(self, *words, saying, expect=2, **keys):
        self.search(*words, expect=expect, **keys)
        one_line(self.log, saying)

    def said(self, pattern):
        found = re.search(pattern, self.log, re.MULTILINE)
        assert found, f"no {pattern} in:\n{self.log}"
        return found

    def advice(self):
        return shlex.split(self.said(r"(?:add (?:for example )?(?=--)|give this input: )(.*)")[1])

    def lines(self):
        with (self.path / "out.csv").open(newline="", encoding="utf-8") as file:
            return list(csv.reader(file))


def formats():
    with Records() as place:
        x = np.tile(X, 300)  # It takes several buffers, whose ends lie within rows.
        unsigned = (x * 128 + 100).astype("u1")
        shape = np.array(x.shape, "u4").tobytes()
        mask = ("U8", unsigned[0, :3])  # The next tensor is not aligned.
        files = {
            "x.fvecs": vecs(x),
            "x.fbin": shape + x.tobytes(),
            "x.safetensors": safetensors(mask=mask, e=("F32", x)),
            "brain.safetensors": safetensors(mask=mask, e=("BF16", (x.view("u4") >> 16).astype("u2"))),
            "x.npz": {"model": "name", "e": x.astype(">f2", "F")},
            "x.bvecs": vecs(unsigned),
            "x.u8bin": shape + unsigned.tobytes(),
        }
        place.save(v=np.ones(len(x), "f4"))
        for name, content in files.items():
            expected = unsigned if name in ("x.bvecs", "x.u8bin") else x
            assert set(place.finds(place.put(name, content), a=expected)) == {"indices", "scores"}
            assert_equal(place.compute("--transpose-a", inputs=(name, "v.npy")), expected.sum(0))
            place.fails(place.put(name, place.bytes(name)[:-3]), saying=f"{name}: (truncated|the header describes)")

        with mock.patch.object(zipfile, "ZIP64_LIMIT", 100):
            np.savez(place.path / "large.npz", np.tile(X, 30))
        content = bytearray(place.bytes("large.npz"))
        assert b"PK\6\6" in content
        place.finds("large.npz", a=np.tile(X, 30))
        content[100000] ^= 1
        place.fails(place.put("large.npz", content), saying="'arr_0' is corrupt")
        place.fails(
            place.put("x.fvecs", vecs([X[0], X[1, :9], X[2, :10], X[3]])), saying="row 1.* length 9; expected 20"
        )
        place.fails(place.put("x.safetensors", safetensors(e=("F8_E4M3", unsigned))), saying="F8_E4M3")
        place.fails(place.put("x.npz", {"e": X[:0]}), saying="no rows")
        place.fails(place.put("x.fvecs.gz", gzip.compress(vecs(X))), saying="decompress it first")


def choices():
    with Records() as place:
        long = "encoder.embeddings.word_embeddings.weight"
        name = place.put("x.safetensors", safetensors(**{AWKWARD: ("F32", X), long: ("F32", X[:9])}))
        place.fails(name, saying="several arrays")
        place.finds(name, *place.advice())
        place.finds(name, name, "--vectors", AWKWARD, "--vectors-a", long, a=X[:9], b=X)
        place.said(f"vectors from array '{long}'")
        place.fails(name, "--vectors", "e", saying=f"nothing named 'e'.*{long}")
        place.fails(place.put("x.npy", X), "--id", "id", saying="no names")
        place.fails("x.npy", "--id-b", "id", saying="there is no B")

        place.put("b.csv", table([*NAMES[::-1], "sku", "title"], X[:, ::-1], range(60), TEXTS))
        found = place.finds("x.npy", "b.csv", "--id", "sku", "--vectors", ",".join(NAMES), b=X)
        assert "row_ids" not in found and found["index_ids"].tolist() == list(range(60))
        place.put("a/1.csv", table(["id", *NAMES], TEXTS, X))
        place.finds("a", "b.csv", "--vectors-a", "x0,x1:x2", "--vectors-b", "#20,#19,#18", a=X[:, :3], b=X[:, :3])
        for first in ("a", "a/1.csv"):
            place.fails(first, "b.csv", "--id-b", "sku", saying="different positions")
        place.fails("a", "--vectors", "x2:x1", saying="FIRST:LAST")
        place.fails("a", "--vectors", "x1,x0:x2", saying="'x1' twice")


def folders():
    with Records() as place:
        for i, part in enumerate(np.split(X, 12)):
            place.put(f"{AWKWARD}/part_{i:0{i % 3}}.npy", part.astype(("f2", ">f4", "f8")[i % 3], "CF"[i % 2]))
            place.put(f"{AWKWARD}/ids_{i}.npy", np.arange(5))
        place.put(f"{AWKWARD}/part_12.npy", X[:0])
        for stray in ("._part_0.npy", "_SUCCESS", "README.md", "state.json", "part_3.npy.tmp", "old/notes.txt"):
            place.put(f"{AWKWARD}/{stray}", "stray")
        place.put(f"{AWKWARD}/paths.pkl", pickle.dumps(["a.jpg", "b.jpg"]))
        place.put(f"{AWKWARD}/labels_1.npy", np.array(["cat", "dog"]))
        place.put(f"{AWKWARD}/names.npz", {"names": np.array(["cat", "dog"])})
        place.finds(AWKWARD)
        place.said("13 shards, from part_0.npy to part_12.npy")
        place.said("left out README.md, _SUCCESS, part_3.npy.tmp")
        place.said("found no such vectors in ids_0.npy")
        for name, content, saying in (
            ("old/part_0.npy", X, "seems to have records too, but is in a subfolder"),
            ("more.fvecs", vecs(X), "seems to have records too, but is not of the shards' kind"),
            ("labels.npy", np.eye(20, dtype="i4"), "seems to have records too"),
            ("more.npy.part", b"\x93NUMPY", "cannot be read and may have records"),
            ("more.csv.zst", b"\x28\xb5\x2f\xfd\0\0", "cannot be read and may have records"),
            ("more.json", str([{"embedding": row} for row in X.tolist()])[:-9], "cannot be read"),
            ("more.bin", X.astype("f4").tobytes()[80:], "cannot be read"),
            ("more.pkl", pickle.dumps(X), "cannot be read"),
            ("more.xlsx", b"PK\3\4\0\0\0", "cannot be read"),
            ("meta.npy", (place.path / AWKWARD / "part_0.npy").read_bytes()[:-2], "cannot be read"),
            ("meta.parquet", b"PAR1\x15" + bytes(40), "cannot be read"),
            ("labels.parquet", bytes(41), "cannot be read"),
            ("meta.fvecs", vecs(X)[:-2], "cannot be read"),
            ("meta.csv.gz", gzip.compress(table(NAMES, X).encode())[:-20], "cannot be read"),
            ("meta.npz", (place.path / AWKWARD / "names.npz").read_bytes()[:-20], "cannot be read"),
        ):
            path = place.path / place.put(f"{AWKWARD}/{name}", content)
            place.search(AWKWARD, expect=2)
            place.said(f"{name}: {saying}.*quoted pattern")
            path.unlink()
        place.fails(AWKWARD, out=f"{AWKWARD}/part_0.npy", saying="would replace an input")
        place.put(f"{AWKWARD}/norms.npy", X[:, 0])
        place.fails(AWKWARD, saying="length 20, but norms.npy has 60")
        place.finds(*place.advice())
        place.put(f"{AWKWARD}/norms.npy", X[:1])
        (place.path / AWKWARD / "part_4.npy").unlink()
        place.finds(AWKWARD, a=X[np.r_[0, :20, 25:60]])
        place.said("the shards include norms.npy")
        place.said("warning:.*missing before part_05.npy")
        place.put(f"{AWKWARD}/part_4.npy", np.r_[X[:2], X[:1] * np.nan])
        place.fails(AWKWARD, saying="part_4.npy: row 2, column 0 is NaN")

        for i, part in enumerate(np.split(X, 20)):
            place.put(f"hex/{i:02x}.npy", part)
        place.put("hex/README.md", "stray")
        place.finds("hex")

        for i, rows in enumerate((slice(0), slice(25), slice(25, 60))):
            place.put(f"tables/day={i}/part.csv", table(["id", *NAMES], TEXTS[rows], X[rows]))
        place.fails("tables", saying="the partition day=1 is not read as a column .* --vectors")
        assert place.finds("tables", "--vectors", f"{NAMES[0]}:{NAMES[-1]}")["row_ids"].tolist() == TEXTS
        place.finds("tables/day=1", a=X[:25])
        place.put("tables/day=1/rest.csv", table(["id", *NAMES[::-1]], TEXTS[25:], X[25:, ::-1]))
        assert place.finds("tables/day=1")["row_ids"].tolist() == TEXTS
        place.put("tables/day=3/part.csv", table(["id", *NAMES[:-1], "other"], TEXTS, X))
        place.fails("tables", saying="day=3/part.csv: its columns differ")
        (place.path / "empty").mkdir()
        place.fails("empty", saying="without shards")
        place.put("splits/dataset_dict.json", '{"splits": ["test", "train"]}')
        for split in ("test", "train"):
            place.put(f"splits/{split}/0.npy", X)
        place.fails("splits", saying="subfolders .test, train")

        many = integers(2000, 20)
        paths = [place.put(f"many/{i}.npy", row) for i, row in enumerate(many)]
        few_files = {"preexec_fn": lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))}
        assert place.finds(place.put("x.npy", X), "many", b=many, **few_files)["index_ids"].tolist() == paths


def check_object_ids(place):
    """NumPy's versions differ in the pickle's protocol. These ids span several of its frames and batches."""
    many, texts = integers(2001, 20), [f"{i:060}" for i in range(1996)]
    values = np.array([*texts, texts[0], texts[-1], None, np.nan, 7], object)
    for protocol in (2, 3, 4):
        place.put("b.npz", {"e": many, "notes": np.array([{}] * len(many))})
        with zipfile.ZipFile(place.path / "b.npz", "a") as archive, archive.open("paths.npy", "w") as member:
            np.lib.format.write_array_header_1_0(member, np.lib.format.header_data_from_array_1_0(values))
            pickle.dump(values, member, protocol)
        found = place.finds(place.put("x.npy", X), "b.npz", b=many)
        assert found["index_ids"].tolist() == [*texts, texts[0], texts[-1], "", "", "7"]
        place.said("warning: b.npz: row 1996, .*repeats an earlier id")
    for others in ([*TEXTS[1:], Path("a")], [*TEXTS[1:], 0.5], [*TEXTS[1:], 2**64], TEXTS[1:], TEXTS * 2):
        assert "row_ids" not in place.finds(place.put("x.npz", {"e": X, "ids": np.array(others, object)}))
        place.said("warning:.*'ids' is not used")
    place.fails("x.npz", "--id", "ids", saying="for each vector")


def ids():
    with Records() as place:
        offsets = RANDOM.permutation(60).tolist()
        for values, dtype in (
            ([-(2**63) + i for i in offsets], ">i8"),
            ([2**64 - 1 - i for i in offsets], "u8"),
            ([f"{i:03}" for i in offsets], "S"),
            ([str(2**64 + i) for i in offsets], ">U"),
            (TEXTS, "U300"),
            ([(-2) ** i for i in range(4, 64)], object),
            ([2**i - 1 for i in range(5, 65)], object),
            (TEXTS, object),
        ):
            place.put("x.npz", {"e": X, "id": np.array(values, dtype)})
            place.put("x.csv", table(["id", *range(20)], values, X))
            for name in ("x.npz", "x.csv"):
                found = place.finds(name, "--id", "id")
                assert found["row_ids"].tolist() == found["index_ids"].tolist() == values, found
        shown = list(map(protected, TEXTS))
        for words, header in (
            ([], "row,index,score,row_id,index_id"),
            (["--groups"], "row,group,size,row_id,group_id"),
        ):
            place.run("nearest", "x.csv", "--within", 0.5, "-o", "out.csv", *words)
            first, *lines = place.lines()
            assert first == header.split(",") and any(line[0] != line[1] for line in lines)
            assert all(line[3:] == [shown[int(row)] for row in line[:2]] for line in lines), lines
        place.run("matmul", "x.csv", "x.npz", "--transpose-b", "-o", "out.csv")
        cells = np.array(place.lines())
        assert cells[0].tolist() == cells[:, 0].tolist() == ["", *shown]
        assert_equal(cells[1:, 1:].astype("f4"), X @ X.T)
        assert len(place.finds("x.csv", "--transpose-a", a=X.T)) == len(place.finds("x.npz", "--id", "none")) == 2

        check_object_ids(place)
        place.fails(place.put("x.csv", table(["id", *NAMES], ["a", "b" * 5000, "c"], X[:3])), saying="line 3: the id")

        # These exceed the cache of ids.
        many, values = integers(20000, 20), [f"{i:0{400 + i % 99}}" for i in range(20000)]
        place.search(
            place.put("x.npy", X), place.put("b.csv", table(["id", *NAMES], values, many)), "--id", "id", out="out.csv"
        )
        assert [line[3] == values[int(line[1])] for line in place.lines()[1:]] == [True] * 120


def id_columns():
    """Each message's advice gives the right neighbours."""
    with Records() as place:
        shuffled, small = RANDOM.permutation(5000)[:60], integers(60, 20)
        for text, x in (
            (table([AWKWARD, *NAMES], range(60), X), X),
            (table([*NAMES, "tweet"], X, shuffled + 2**62), X),
            (table([*NAMES[:5], "n", *NAMES[5:]], X[:, :5], shuffled, X[:, 5:]), X),
            (table(["doc", "chunk", *NAMES], np.arange(60) // 3, np.arange(60) % 3, X), X),
            (table(["id", "year", *NAMES], TEXTS, shuffled, X), X),
            (table([*NAMES, "Label"], X, np.arange(60) % 2), X),
            (table(["label", *NAMES], np.arange(60) % 10, small), small),
            (table(None, range(60), X[:, :2]), X[:, :2]),
            (table(None, shuffled.astype("f8"), X, delimiter=" "), X),
            (table(None, shuffled, small), small),
        ):
            place.fails(place.put("x.csv", text), saying="x.csv: column .* like (ids or )?labels")
            place.finds("x.csv", *shlex.split(place.said("otherwise (.*)")[1]), a=x)
            assert "warning" not in place.log, place.log
        for header in (None, ["word", *NAMES], ["word", *range(20)]):
            assert place.finds(place.put("x.csv", table(header, TEXTS, X)))["row_ids"].tolist() == TEXTS
            place.said("vectors from 20 columns.*ids from column")
            place.run("matmul", "x.csv", "x.csv", "--transpose-a", "-o", "c.npy")
            assert_equal(np.load(place.path / "c.npy"), X.T @ X)
        for text in (
            table(["", *NAMES], TEXTS, X),
            table(NAMES, TEXTS, X, delimiter=" ", quoting=csv.QUOTE_NONNUMERIC),
        ):
            assert place.finds(place.put("x.csv", text))["row_ids"].tolist() == TEXTS
            assert "row_ids" not in place.finds("x.csv", "--id", "none")
        assert "row_ids" not in place.finds(place.put("x.csv", table(["", *NAMES], range(1, 61), X)))
        place.fails(place.put("x.npy", np.c_[X, shuffled]), saying="x.npy: column 20 .* ids")
        place.search("x.npy", *place.advice())
        for x in (X, small):
            place.finds(place.put("x.csv", table(None, x)), a=x)
            assert "x.csv" not in place.log, place.log


def row_numbers():
    with Records() as place:
        for separator in ",\t ":
            for header, line in ((NAMES, 2), (NAMES, 7), (None, 1), (NAMES, 62)):
                lines = table(header, X, delimiter=separator).splitlines()
                lines.insert(line - 1, separator * 19)
                place.put("x.csv", "\r\n".join(lines))
                if line < len(lines):
                    place.search("x.csv", expect=2)
                    place.said(f"x.csv: line {line}: a row has no values")
            place.finds("x.csv")
        place.finds(place.put("x.csv", table(NAMES, X[:3]) + "\n# batch\n" + table(None, X[3:])))
        place.said("line 5: a blank line.*\n.*line 6: a comment")
        records = [dict(zip(NAMES, row, strict=True)) for row in X.tolist()]
        place.search(place.put("x.json", json.dumps([*records[:3], {}, *records[3:]], indent=1)), expect=2)
        place.said("x.json: record 4: a row has no values")
        place.search(place.put("x.csv", table(["id", *NAMES], [*TEXTS, "Total"], np.r_[X, [X.sum(0)]])), expect=2)
        place.said("x.csv: line 63: it holds the totals")
        place.finds(place.put("x.csv", table(["id", *NAMES], [*TEXTS[1:], "Total"], X)))
        place.said("warning: x.csv: line 62: .*totals")
        for batch in (
            table(["", *range(20)], range(60), X),
            table(range(20), X),
            table(["id", *range(20)], TEXTS[-1:] * 60, X),
        ):
            place.search(place.put("x.csv", batch * 3), expect=2)
            place.said("x.csv: line (62: it repeats the header|1: its numbers may name the columns)")
            place.search("x.csv", "--header-a", "yes", expect=2)
            place.said("x.csv: line 62: it repeats the header")
        for header, x in ((range(1, 21), X), (range(1, 21), integers(60, 20)), (np.arange(400, 410, 0.5).tolist(), X)):
            place.fails(place.put("x.csv", table(header, x)), saying="x.csv: line 1: .*--header-a no.*--header-a yes")
            place.finds("x.csv", "--header-a", "yes", a=x)
            place.finds("x.csv", "--header-a", "no", a=np.r_[[list(header)], x])


def names():
    """Named rows and columns are paired only if their names agree."""
    with Records() as place:

        def compute(first, second, *words, expect=0):
            place.run(
                "matmul", place.put("a.csv", first), place.put("b.csv", second), *words, "-o", "c.npy", expect=expect
            )
            assert not (place.path / "c.npy.partial").exists()
            return np.load(place.path / "c.npy") if expect == 0 else place.log

        x, rows = X.astype("f8"), [f"doc{i}" for i in range(60)]
        for label in ("id", "gene", ""):
            a = table([label, *NAMES], rows, x)
            assert_equal(compute(a, a, "--op", "add"), 2 * x)
            assert_equal(compute(a, table(NAMES, x), "--op", "add"), 2 * x)
            assert_equal(compute(a, table([label, *NAMES], ["mean"], x[:1]), "--op", "sub"), x - x[0])
            for ids, saying in ((rows[::-1], "different orders"), (["new", *rows[1:]], "different names")):
                b = table([label, *NAMES], ids, x[::-1])
                for words in (("--op", "avg"), ("--transpose-a",)):
                    assert re.search(f"{saying}.*add --id-b none", compute(a, b, *words, expect=2))
                assert_equal(compute(a, b, "--op", "add", "--id-b", "none"), x + x[::-1])
                assert_equal(compute(a, b, "--transpose-b"), x @ x[::-1].T)

            weights = x[0]
            for ids in (NAMES, [name.upper() for name in NAMES]):
                assert_equal(compute(a, table([label, "w"], ids, weights)).ravel(), x @ weights)
            log = compute(a, table([label, "w"], NAMES[::-1], weights), expect=2)
            assert "the columns of a.csv and the rows of b.csv" in log, log
        assert_equal(compute(a, table(["", "w"], range(20), weights)), x @ weights)


def missing_shards():
    with Records() as place:
        for folder, files, saying in (
            ("gap", ("p0", "p1", "p3"), "missing before p3.npy"),
            ("few", ("p-0-of-4", "p-1-of-4", "p-2-of-4"), "has only 3 of the shards"),
            ("cut", ("p0", "p1", "p2"), "p3.npy is an empty file"),
        ):
            for name, part in zip(files, np.split(X, 3), strict=True):
                place.put(f"{folder}/{name}.npy", part)
            place.put("cut/p3.npy", b"")
            place.search(folder, expect=2)
            place.said(f"{saying}.*quoted pattern")
            place.finds(f"{folder}/*.npy")
            place.put(f"{folder}/_SUCCESS", b"")
            place.finds(folder)


def resumed():
    """On a share, a folder resumes after it was copied, but not with different vectors."""
    imitate_share()
    with Records() as place:
        expected = place.tall()
        parts = np.split(np.load(place.path / "a.npy"), 12)
        folder = place.path / "a.npy"
        folder.unlink()
        for i, part in enumerate(parts):
            place.put(f"a.npy/{i}.safetensors", safetensors(e=("I8", part), f=("I8", -part), id=("I8", part[:, 0])))
        run = place.start_and_record("--vectors", "e")
        run.terminate()
        is_hashed = "not completely hashed" not in finish(run, 4)[1]
        kept = shutil.copytree(place.partial, place.path / "kept")
        assert_equal(place.compute("--vectors", "f"), -expected)
        if is_hashed:
            shutil.copytree(folder.rename(place.path / "moved"), folder)
        assert_equal(place.compute("--vectors", "e"), expected)
        assert place.report["blocks_resumed"] > 0, place.log

        kept.rename(place.partial)
        (folder / "0.safetensors").rename(folder / "12.safetensors")
        assert_equal(place.compute("--vectors", "e"), np.roll(expected, -len(parts[0]), 0))
        place.said("the first input has changed")


def reordered():
    """Release 0.9.0 joined 0a, 01 and 02 in that order. Work with the names 0, 1 and 2 is the same as its work."""
    with Records() as place:
        a, b = integers(6144, 512), integers(512, 4).astype("f4")
        place.put("b.npy", b)
        parts, folder = np.split(a, [1000, 3000]), place.path / "a.npy"
        for i, part in enumerate(parts):
            place.put(f"a.npy/{i}.npy", part)
        run = place.start_and_record()
        run.terminate()
        finish(run, 4)
        journal = (place.partial / "matmul.journal").read_bytes()
        for i, name in enumerate(("0a", "01", "02")):
            (folder / f"{i}.npy").rename(folder / f"{name}.npy")
        assert_equal(place.compute(), np.roll(a, -len(parts[0]), 0) @ b)
        place.said("because the shards of the first input are now in a different order; releases up to 0.9.0")
        assert (place.path / "c.npy.earlier/1/matmul.journal").read_bytes() == journal


def python_child():
    """A shell script stands for the interpreter."""
    with Records() as place:

        def child(script):
            path = place.path / place.put("python", f"#!/bin/sh\n{script}\n")
            path.chmod(0o755)
            return {"env": {**os.environ, "GRADWIRE_RECORDS_PYTHON": str(path)}}

        def is_gone(pid):
            try:
                return "zombie" in Path(f"/proc/{pid}/status").read_text()
            except OSError:
                return True

        for name in (AWKWARD, "/".join(["long" * 50] * 4)):
            place.fails(place.put(name, b"PAR1\x15"), saying="Parquet needs the Python package", env=WITHOUT_PYTHON)
            assert shlex.split(place.said("gradwire nearest.*")[0])[2:5] == [name, "--metric", "dot"]
        place.fails(place.put("x.npy", X), out="out.parquet", saying="run: gradwire nearest x.npy", env=WITHOUT_PYTHON)
        place.put("answer", b"shape 60 20 f4 text\nrows 60\n" + X.tobytes() + "\0".join([*TEXTS, "end\n"]).encode())
        assert place.finds(AWKWARD, **child("cat answer"))["row_ids"].tolist() == TEXTS
        place.fails(AWKWARD, saying="ended early", expect=1, **child("head -c -4 answer"))
        place.fails(AWKWARD, saying="invalid answer", expect=1, **child("head -1 answer; echo rows 61"))
        place.fails(AWKWARD, saying="line 7", **child("head -1 answer; echo error line 7"))
        for start in ("", "head -1 answer;"):
            waiting = child(f"{start} echo note child $$.; exec sleep 170")
            run = place.coordinator("nearest", AWKWARD, "--top", 1, "-o", "c.csv", "--standalone", 0, **waiting)
            pid = wait_for(run, r"child (\d+)\.")[1]
            run.terminate()
            finish(run, 4)
            wait_until(lambda pid=pid: is_gone(pid), "the end of the child")
            assert not list(place.path.glob("c.csv*"))


def conversions():
    """Runs the commands that the messages give for other formats."""
    import h5py
    import scipy.io
    import scipy.sparse
    from sklearn.datasets import dump_svmlight_file

    def matlab_7_3(file):
        with h5py.File(file, "w", userblock_size=512) as content:
            content["e"] = X.T
        file.seek(0)
        file.write(b"MATLAB 7.3 MAT-file")

    arff = "@relation r\n" + "".join(f"@attribute {name} numeric\n" for name in NAMES) + "@attribute c {a,b}\n@data\n"
    environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    for write in (
        lambda file: scipy.io.mmwrite(file, scipy.sparse.coo_matrix(X.astype("f8"))),
        lambda file: scipy.io.savemat(file, {"e": X}),
        matlab_7_3,
        lambda file: scipy.sparse.save_npz(file, scipy.sparse.csr_matrix(X)),
        lambda file: dump_svmlight_file(X, np.ones(60), file),
        lambda file: file.write((arff + table(None, X, ["a"] * 60)).encode()),
        X.tofile,
    ):
        with Records() as place:
            with (place.path / AWKWARD).open("w+b") as file:
                write(file)
            place.fails(AWKWARD, saying="python3 -c")
            suffix, command = place.said(r"(\.np[yz]) file beside it: (.*)").groups()
            subprocess.run(["sh", "-c", command], cwd=place.path, env=environment, input=b"float32\n20\n", check=True)
            place.finds(AWKWARD + suffix)
    with Records() as place:
        place.fails(place.put("dump", b"PGCOPY\n\xff\r\n" + bytes(9)), saying="FORMAT csv")
        for protocol in (2, 5):
            place.put("pickles/a.pkl", pickle.dumps(X, protocol))
            place.fails("pickles", saying="Python pickle")
        code = f"import numpy; ids, embeddings = {TEXTS!a}, {X.tolist()}; " + place.said("call (.*)")[1]
        subprocess.run([sys.executable, "-c", code], cwd=place.path, check=True)
        assert place.finds("records.npz")["row_ids"].tolist() == TEXTS


if __name__ == "__main__":
    cases = (
        formats,
        choices,
        folders,
        ids,
        id_columns,
        row_numbers,
        names,
        missing_shards,
        resumed,
        reordered,
        python_child,
        conversions,
    )
    main({case.__name__: case for case in cases})
