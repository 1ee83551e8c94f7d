# SPDX-License-Identifier: MIT
"""The readers of gradwire._records, on files that the usual libraries wrote."""

import base64
import csv
import decimal
import errno
import gzip
import hashlib
import io
import itertools
import json
import os
import random
import re
import shlex
import tempfile
import types
import unittest
import uuid
from pathlib import Path
from unittest import mock

import h5py
import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import torch
from gradwire import InputError
from gradwire._records import _json, _kept_rows, _source, _vector_decoder
from gradwire._records._conversion import FORMATS, convert
from gradwire._records._stream import Stream

ROWS = 70  # more than the sample
X = np.random.default_rng(0).integers(-99, 99, (ROWS, 12)).astype("f4") / 64  # exact in bfloat16, and in six digits
IDS = [f"dö{row}" for row in range(ROWS)]
FRAME = pd.DataFrame({"text": 'a "b",\n[1] c; d', "id": IDS, "embedding": X.tolist()})
PLAIN = FRAME[["id", "embedding"]]
WIDE = pd.DataFrame(X).add_prefix("x")
GLOVE = pd.DataFrame(X, IDS).to_csv(sep=" ", header=False)
DESCRIPTIONS = {  # Each has a sign of an embedding.
    "attack_vector": ["NETWORK", "LOCAL"] * (ROWS // 2),
    "file": [f"/data/projects/speech/corpus2024/train/speaker001/session01/utterance{row:06}" for row in range(ROWS)],
    "scene": [f"S2A_MSIL2A_20240102T030405_N0509_R022_T32TQM_20240102T060708_TILE_{row:04}" for row in range(ROWS)],
    "geometry": ["POLYGON ((10.5 20.5, 11.5 20.5, 11.5 21.5, 10.5 21.5, 10.5 20.5))"] * ROWS,
}
ON_DISK = mock.patch.object(_kept_rows, "_MEMORY_LEN", 1)
OUTPUT = str(Path(tempfile.gettempdir(), "out.npz"))
SEED = int(os.environ.get("SEED", 1))


def read(kind, *contents, **options):
    """Converts files with these contents, and parses the stream."""
    pipe = io.BytesIO()
    with tempfile.TemporaryDirectory() as folder:
        paths = [Path(folder, f"part{number}") for number in range(len(contents))]
        for path, content in zip(paths, contents, strict=True):
            path.write_bytes(content.encode() if isinstance(content, str) else content)
        convert(FORMATS[kind], paths, _source.Request("input", **options), Stream(pipe))
    pipe.seek(0)
    result, parts = types.SimpleNamespace(ids=[], log=""), []
    while line := pipe.readline().decode():
        verb, *words = line.split()
        if verb == "shape":
            rows, width, dtype, result.id_type = int(words[0]), int(words[1]), np.dtype(words[2]), words[3]
        elif verb == "rows":
            parts.append(np.frombuffer(pipe.read(int(words[0]) * width * dtype.itemsize), dtype))
            for _ in range(0 if result.id_type == "none" else int(words[0])):
                result.ids.append(b"".join(iter(lambda: pipe.read(1) or b"\0", b"\0")).decode())
        elif verb != "column":
            assert verb in ("note", "warning", "doubt") and len(line.encode()) <= 1000, line
            result.log += line
    result.values = np.concatenate(parts).reshape(rows, width)
    return result


def written(write, *arguments, **options):
    file = io.BytesIO()
    write(*arguments, file, **options)
    return file.getvalue()


def parquet(**columns):
    return written(pq.write_table, pa.table(columns), row_group_size=25)


def arrow_stream(frame):
    file, table = io.BytesIO(), pa.table(frame)
    with pa.ipc.new_stream(file, table.schema) as writer:
        writer.write_table(table, 25)
    return file.getvalue()


def hdf5(**datasets):
    file = io.BytesIO()
    with h5py.File(file, "w", track_order=True) as root:
        root.update(datasets)
    return file.getvalue()


def json_lines(frame):
    return frame.to_json(orient="records", lines=True)


def word2vec(ending=b"\n"):
    return b"70 12\n" + b"".join(f"{word} ".encode() + row.tobytes() + ending for word, row in zip(IDS, X, strict=True))


def printed(form, **options):
    return FRAME.assign(embedding=list(map(form, X))).to_csv(**options)


def with_line(text, number, line):
    lines = text.splitlines()
    return "\n".join([*lines[: number - 1], line, *lines[number - 1 :]]) + "\n"


def batch_replies(size, encode):
    """OpenAI's batch output, with `size` texts in each request."""
    items = [{"object": "embedding", "index": row % size, "embedding": encode(X[row])} for row in range(ROWS)]
    return "\n".join(
        json.dumps({"custom_id": IDS[row], "response": {"status_code": 200, "body": {"data": items[row:][:size]}}})
        for row in range(0, ROWS, size)
    )


def as_base64(row):
    return base64.b64encode(row.tobytes()).decode()


def joined(separator):
    return [separator.join(map(str, row)) for row in X.tolist()]


def advice(error):
    """The options of `read` for each --vectors that the message proposes."""
    found = re.findall(r"--vectors ('[^']*'|[^\s,]+)(?: --id (\S+))?", str(error))
    return [{"vectors": shlex.split(vectors)[0], "id": name or None} for vectors, name in found]


def forms():
    """For each format, files that hold X and IDS."""
    tensor, pairs = torch.tensor(X, requires_grad=True), list(zip(IDS, X.tolist(), strict=True))
    spark = [{"type": 1, "size": None, "indices": None, "values": row} for row in X.tolist()]
    spark[3] = {"type": 0, "size": 12, "indices": list(range(12))[::-1], "values": X[3, ::-1].tolist()}
    replies = [{"id": "r", "custom_id": name, "body": {"data": [{"embedding": row}]}} for name, row in pairs]
    table = np.array([(name.encode(), row) for name, row in pairs], [("id", "S9"), ("v", "f4", 12)])
    return {
        "parquet": [
            FRAME.to_parquet(),
            WIDE.set_axis(IDS).to_parquet(),
            FRAME.astype({"id": "category", "embedding": str}).to_parquet(),
            parquet(id=IDS, v=pa.FixedSizeListArray.from_arrays(X.ravel().astype("f2"), 12), input_ids=[[1]] * ROWS),
            parquet(id=IDS, v=pa.FixedShapeTensorArray.from_numpy_ndarray(X)),
            parquet(id=IDS, v=X[:, None].tolist()),
            parquet(id=IDS, features=spark),
            parquet(at=pa.array(range(2**62, 2**62 + ROWS), pa.timestamp("us")), name=IDS, v=X.tolist()),
            parquet(record=FRAME.to_dict("records")),
            parquet(id=IDS, price=X[:, 0], embedding=joined(" ")),
        ],
        "arrow": [arrow_stream(FRAME), written(FRAME.to_feather)],
        "hdf5": [
            hdf5(ids=IDS, **{"group/v": X.astype(">f8")}, version=3),
            hdf5(table=table),
            hdf5(**dict(pairs)),
        ],
        "torch": [
            written(torch.save, {"ids": IDS, "embeddings": tensor.bfloat16()}),
            written(torch.save, (tensor, IDS)),
            written(torch.save, {"ids": IDS, "embeddings": tensor.split(1)}),
            written(torch.save, dict(zip(IDS, tensor, strict=True))),
            written(torch.save, [{"id": name, "v": torch.tensor(row)} for name, row in pairs]),
        ],
        "json": [
            json_lines(FRAME),
            gzip.compress(json_lines(FRAME).encode("utf-16"), mtime=0),
            *(FRAME.to_json(orient=orient, indent=1) for orient in ("records", "columns", "split", "table", "index")),
            PLAIN.set_index("id").to_json(orient="split"),
            *map(json.dumps, (FRAME.to_dict("list"), dict(pairs), pairs)),
            "\n".join(map(json.dumps, replies)),
            batch_replies(1, as_base64),
            json_lines(PLAIN.assign(price=0.5, embedding=joined(" "))),
        ],
        "lists": [
            *(printed(form) for form in (np.ndarray.tolist, str, repr, list, lambda row: str(row[None]))),
            printed(str, sep=";", lineterminator="\r\n").encode("utf-8-sig"),
            PLAIN.to_csv(index=False, header=False, sep="\t").replace(" ", ""),  # pgvector
            PLAIN.to_csv(index=False).replace("[", "{").replace("]", "}"),  # PostgreSQL's arrays
            PLAIN.to_csv(index=False).replace('"', ""),
            *(
                PLAIN.assign(price=0.5, embedding=joined(inner)).to_csv(index=False, sep=outer)
                for inner in " ,;"
                for outer in ",;\t"
            ),
            PLAIN.assign(embedding=joined(",")).to_csv(index=False, header=False, sep="\t"),
            PLAIN.assign(price=0.5, embedding=list(map(tuple, X.tolist()))).to_csv(index=False),
        ],
        "words": [
            GLOVE,
            word2vec(),
            gzip.compress(word2vec(b""), mtime=0),
            "70 12\r\n" + GLOVE.replace("\n", " \r\n"),
            GLOVE.replace(" ", "\t"),
        ],
    }


class Readers(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.object(_source, "_BATCH_ROWS_MAX", 16))

    def check(self, result, ids=IDS):
        np.testing.assert_array_equal(result.values, X)
        self.assertEqual(result.ids, list(ids))

    def test_every_form(self):
        for kind, contents in forms().items():
            for number, content in enumerate(contents):
                with self.subTest(kind=kind, number=number):
                    result = read(kind, content)
                    self.check(result)
                    self.assertNotIn("warning", result.log)

    def test_shards_may_be_empty_and_differ_in_type_and_order(self):
        first, last = WIDE[:9].assign(id=range(9)), WIDE[9:].astype("f8").assign(id=IDS[9:]).iloc[:, ::-1]
        result = read("parquet", b"", *(part.to_parquet() for part in (first[:0], first, last)))
        self.check(result, [*"012345678", *IDS[9:]])
        self.assertEqual((result.values.dtype, result.id_type), ("f8", "text"))
        with self.assertRaisesRegex(InputError, "part1: it lacks .* 'id'"):
            read("parquet", first.to_parquet(), WIDE.to_parquet())
        with self.assertRaisesRegex(InputError, "part1: row 0 .* 11 values; expected 12"):
            read("hdf5", hdf5(v=X), hdf5(v=X[:, 1:]))

    def test_an_index_that_pandas_stores_as_a_range(self):
        frame = WIDE.set_axis(pd.RangeIndex(5, 5 + 2 * ROWS, 2, name="sku"))
        self.check(read("parquet", frame[:40].to_parquet(), frame[40:].to_parquet()), map(str, frame.index))
        self.assertEqual(read("parquet", written(pq.write_table, pa.table(frame)[1:])).ids, [])

    def test_only_some_shards_have_an_unnamed_index(self):
        shards = [written(WIDE.to_parquet), written(WIDE.set_axis(np.arange(ROWS) ** 2).to_parquet)]
        for order in (shards, shards[::-1]):
            found = read("parquet", *order)
            np.testing.assert_array_equal(found.values, np.r_[X, X])
            self.assertEqual(found.id_type, "none")
            self.assertNotRegex(found.log, "doubt|warning")
        self.assertEqual(read("parquet", shards[1], shards[1]).id_type, "int")

    def test_a_file_for_each_record(self):
        result = read("torch", *(written(torch.save, torch.tensor(row)) for row in X[:3]))
        np.testing.assert_array_equal(result.values, X[:3])
        self.assertEqual([Path(name).name for name in result.ids], ["part0", "part1", "part2"])

    def test_each_embedding_of_a_reply_is_a_row(self):
        for size, encode in ((3, np.ndarray.tolist), (69, as_base64)):
            result = read("json", batch_replies(size, encode))
            self.check(result, [IDS[row - row % size] for row in range(ROWS)])
            self.assertRegex(result.log, "warning .*line 1: .*each counts as a row")
        cut = batch_replies(1, as_base64).replace(as_base64(X[66]), as_base64(X[66])[:-4])
        self.assertRaisesRegex(InputError, "line 67", read, "json", cut)

    def test_metadata_does_not_replace_unreadable_vectors(self):
        frame = pd.DataFrame({"chunks": [[{"v": [0.5, 1]}] * 2] * 2, "status": 200, "tokens": 8})
        for kind, content in (("json", json_lines(frame)), ("parquet", frame.to_parquet())):
            self.assertRaisesRegex(InputError, "'chunks'.*--vectors '#2:#3'", read, kind, content)
            self.assertEqual(read(kind, content, vectors="#2:#3").values.tolist(), [[200, 8]] * 2)

    def test_the_advice_names_the_largest_matrix(self):
        self.assertRaisesRegex(InputError, "--vectors train", read, "hdf5", hdf5(distances=X.T, test=X[:12], train=X))

    def test_a_bad_record_is_named(self):
        for row in (0, 67):
            for cell in (None, [], [0.5] * 11 + [None], [0.5] * 11 + [np.nan], *([[0.5] * 13] if row else [])):
                frame = PLAIN.assign(embedding=[*X[:row].tolist(), cell, *X[row + 1 :].tolist()])
                for kind, content, place in (
                    ("parquet", frame.to_parquet(), f"row {row} "),
                    ("json", json_lines(frame), f"line {row + 1}:"),
                    ("lists", frame.to_csv(), f"line {row + 2}:"),
                    ("lists", frame.to_csv(header=False), f"line {row + 1}:"),
                    ("lists", frame.embedding.to_csv(index=False), f"line {row + 2}:"),
                ):
                    with self.subTest(kind=kind, cell=cell), self.assertRaisesRegex(InputError, place):
                        read(kind, content)

    def test_refusals(self):
        for kind, content, text in (
            ("lists", printed(lambda row: np.tile(row, 100)), r"line 2: .*'\.\.\.'.*tolist"),
            ("lists", PLAIN.to_csv()[:-5], "line 71: .*cut off"),
            ("lists", 'a\t[1,2]\n"b\t[3,4]\nc"\t[5,6]\n', "line 2 has a quote"),
            ("lists", 'a,[1 2]\n"b,[3 4]\nc",[5 6]\n', "line 2 has a quote"),
            ("lists", 'a,[1,2]\n"b,[3,4]\nc",[5,6]\n', "line 2 has a quote"),
            ("json", json_lines(FRAME)[:-5], "line 70 is not JSON"),
            ("words", with_line(GLOVE, 5, "70 12"), "line 5: .*1 value; expected 12"),
            ("words", with_line(GLOVE, 5, "a" + " 1" * 13), "line 5: .*13 values"),
            ("words", word2vec()[:-5], "ends in record 70"),
            ("words", word2vec() * 2, "continues after"),
            ("arrow", arrow_stream(FRAME) * 2, "more data after its Arrow stream"),
            ("hdf5", hdf5(v=X.reshape(-1, 3, 4)), r"\(70, 3, 4\)"),
            ("hdf5", hdf5(embeddings=X.reshape(-1, 3, 4), mask=X > 0), "'embeddings' does not hold one list"),
            ("parquet", parquet(embedding=list(map(bytes, X)), price=X[:, 0]), "'embedding' does not hold one list"),
            ("parquet", WIDE.assign(tags=[[1, 2]] * ROWS).to_parquet(), "--vectors tags or --vectors '#1:#12'"),
            ("parquet", parquet(input_ids=[[1, 2]]), "looks like ids"),
            ("parquet", parquet(id=["a\0b"], v=[[0.5]]), "--id none"),
            ("torch", written(torch.save, torch.nn.Linear(2, 2)), "Linear, and loading that could run code"),
        ):
            with self.subTest(text), self.assertRaisesRegex(InputError, text):
                read(kind, content)

    def test_a_text_of_several_lines_may_cite_in_brackets(self):
        found = read("lists", 'id,v\na,[1 2]\n"as in,\n[1], and",[3 4]\n')
        self.assertEqual((found.ids, found.values.tolist()), (["a", "as in,\n[1], and"], [[1, 2], [3, 4]]))

    def test_a_line_that_is_no_row_is_named(self):
        for kind, text, number, line in (
            ("json", json_lines(FRAME), 9, ""),
            ("words", GLOVE, 9, ""),
            ("lists", PLAIN.to_csv(), 9, ""),
            ("lists", PLAIN.to_csv(), 9, ",id,embedding"),
            ("lists", PLAIN.to_csv(), 1, "A title,,"),
            ("lists", PLAIN.to_csv(), 72, ",,"),
        ):
            result = read(kind, with_line(text, number, line))
            self.check(result)
            self.assertRegex(result.log, f"warning .*line {number}:")
            self.assertEqual(result.log.count("warning"), 1)

    def test_choices(self):
        two = hdf5(a=-X, b=X, name=IDS, other_ids=[1, 2])
        self.assertRaisesRegex(InputError, "'a', 'b'.*--vectors-b a", read, "hdf5", two, vectors_flag="--vectors-b")
        self.assertRaisesRegex(InputError, "no dataset 'c'; it has 'a'", read, "hdf5", two, vectors="c")
        self.assertRaisesRegex(InputError, "2 rows; expected 70", read, "hdf5", two, vectors="b", id="other_ids")
        self.check(read("hdf5", two, vectors="/b"))
        self.assertRegex(read("hdf5", hdf5(**WIDE)).log, "doubt .*--vectors '#1:#12'")
        self.assertNotIn("doubt", read("hdf5", hdf5(**WIDE), vectors="vector").log)
        self.check(read("hdf5", hdf5(**WIDE), vectors="#1:#12"), [])
        self.check(read("hdf5", two, vectors="b", id="none"), [])
        self.check(read("parquet", WIDE.assign(price=0.5).to_parquet(), vectors="x0,x1:x11"), [])
        self.check(read("lists", FRAME.to_csv(), id="text"), FRAME.text)

    def test_an_id_never_enters_the_vectors_silently(self):
        numbers = np.arange(ROWS) * 37 % 101
        for name in ("id", "movieId", "user_id", "Unnamed: 0"):
            self.check(read("parquet", WIDE.assign(**{name: numbers}).to_parquet()), map(str, numbers))
        for dtype in (int, float):
            content = WIDE.assign(sku=numbers.astype(dtype)).to_parquet()
            self.assertRegex(
                read("parquet", content).log, "doubt .*'sku'.*--vectors '#1:#13'.*--vectors '#1:#12' --id sku"
            )
            self.check(read("parquet", content, vectors="#1:#12"), [])
            self.check(read("parquet", content, id="sku"), map(str, numbers))

    def test_a_label_never_enters_the_vectors_silently(self):
        content = WIDE.round().assign(label=np.arange(ROWS) % 2).to_parquet()
        for ids in (None, "none"):
            self.assertRegex(read("parquet", content, id=ids).log, "doubt .*'label' is named like labels")
        self.assertNotIn("doubt", read("parquet", content, vectors="#1:#13").log)

    def test_ids_keep_their_spelling(self):
        for last, id_type in (("-7", "int"), ("007", "text"), (str(2**63), "text"), ("NA", "text"), ("", "text")):
            ids = [*map(str, range(ROWS - 1)), last]
            result = read("lists", PLAIN.assign(id=ids).to_csv())
            self.check(result, ids)
            self.assertEqual((result.id_type, "line 71" in result.log), (id_type, not last))
        words = ['"', ". . .", "at a@b.c", "nan", "1990", "\xa0", "\x85", "#", ","]
        self.assertEqual(read("words", "".join(f"{word} 0.5 1\n" for word in words)).ids, words)
        key = uuid.UUID(int=2**127 + 5)
        self.assertEqual(read("parquet", parquet(id=[key.bytes], v=[[0.5]])).ids, [str(key)])

    def refusal(self, kind, content, text=""):
        with self.assertRaisesRegex(InputError, text) as caught:
            read(kind, content)
        return advice(caught.exception)

    def test_fractions_are_not_taken_as_ids(self):
        genes = WIDE.rename(columns={"x0": "IDS"}).set_axis(IDS)
        as_feature, as_ids = self.refusal("parquet", genes.to_parquet(), "'IDS' .* has fractions")
        result = read("parquet", genes.to_parquet(), **as_feature)
        self.check(result)
        self.assertNotIn("warning", result.log)
        self.assertEqual(read("parquet", genes.to_parquet(), **as_ids).values.shape, (ROWS, 11))
        self.refusal("parquet", genes.assign(IDS=[0] * (ROWS - 1) + [0.5]).to_parquet(), "has fractions")
        late = PLAIN.assign(id=[*range(ROWS - 1), 0.5])
        self.refusal("parquet", late.to_parquet(), "row 69 .*the fraction 0.5")
        scores = PLAIN.assign(id=np.arange(ROWS) + 0.25)
        for kind, content in (("lists", scores.to_csv(index=False)), ("json", json_lines(scores))):
            result = read(kind, content)
            self.check(result, [])
            self.assertIn("add --id id", result.log)
        papers = [f"0704.{row:04}" for row in range(ROWS)]
        self.check(read("lists", PLAIN.assign(id=papers).to_csv(index=False)), papers)

    def test_no_column_stands_in_for_the_embedding(self):
        wide = np.tile(X, 2)
        hidden = {
            "spaces": joined(" "),
            "colons": joined(":"),
            "shortened": [f"{row[0]} {row[1]} {row[2]} ... {row[3]}" for row in X],
            "base64": list(map(as_base64, wide)),
            "bytes": list(map(bytes, wide)),
            "nested": wide.reshape(ROWS, 2, -1).tolist(),
            "struct": pd.DataFrame(wide).add_prefix("e").to_dict("records"),
            "wrapped": [{"data": as_base64(row), "size": 24} for row in wide],
        }
        rivals = ({"year": X[:, 0], "price": X[:, 1]}, {"box": X[:, :2].tolist()})
        for (form, cells), rival, name in itertools.product(hidden.items(), rivals, ("text_embedding", "output")):
            with self.subTest(form=form, rival=list(rival), name=name):
                content = parquet(id=IDS, **rival, **{name: cells})
                options = self.refusal("parquet", content, name)
                widths = [read("parquet", content, **option).values.shape[1] for option in options]
                readable = {"spaces": [12], "struct": [24]}.get(form, [])
                fields = {"struct": 24, "wrapped": 1}.get(form, 0) if "price" in rival else 0
                self.assertCountEqual(widths, [*readable, 2 + fields])
        self.refusal("parquet", parquet(box=X[:, :4].tolist(), text_emb=(X * 64).astype("i1").tolist()), "text_emb")
        self.refusal("parquet", parquet(embedding=[{"indices": [1, 5], "values": [0.5, 0.25]}]), "sparse")
        self.refusal("hdf5", hdf5(embedding=X[0], landmarks=X[:5, :2]), "'embedding' or 'landmarks'")
        late = json_lines(WIDE[["x0", "x1"]]) + json.dumps({"x0": 1, "x1": 2, "embedding": [0.5, 1]})
        self.refusal("json", late, "first records lack it")

    def test_what_only_describes_a_record_is_left_out(self):
        others = {
            "embedding_model": ["text-embedding-3-small"] * ROWS,
            "sha256": [hashlib.sha256(row).hexdigest() for row in X],
            "image": [b"x" * (999 + row) for row in range(ROWS)],
            "time": ["2024-01-02 03:04:05.678+01:00"] * ROWS,
            "tags": [["a", "b"]] * ROWS,
            **DESCRIPTIONS,
        }
        result = read("parquet", parquet(id=IDS, lat=X[:, 0], lon=X[:, 1], **others))
        np.testing.assert_array_equal(result.values, X[:, :2])
        raw = {"pixels": [b"x" * 999] * ROWS, "boxes": X.reshape(ROWS, 3, 4).tolist()}
        self.check(read("parquet", parquet(id=IDS, clip=X.tolist(), **others, **raw)))

    def test_a_json_object_with_an_embedding_is_one_record(self):
        for extra in (X[:5, :2].tolist(), X.T[:, :2].tolist(), [{"x": 0.5, "y": 1.5}] * 5):
            faces = [{"id": name, "embedding": row, "landmarks": extra} for name, row in PLAIN.to_numpy()]
            self.check(read("json", *map(json.dumps, faces)))
        face = json.dumps({"descriptor": X[:2].ravel().tolist(), "landmarks": X[:5, :2].tolist()})
        shapes = [read("json", face, **option).values.shape for option in self.refusal("json", face, "one record")]
        self.assertEqual(shapes, [(1, 24), (5, 2)])
        self.check(read("json", json.dumps({"ids": IDS, "embeddings": X.tolist(), "mean_vector": X[0].tolist()})))

    def test_the_type_of_an_unused_column_does_not_matter(self):
        def categories(values):
            return pa.DictionaryArray.from_arrays(pa.array(range(ROWS), pa.uint32()), values)

        ids = categories(pa.array(IDS, pa.string_view()))
        for unused in (
            categories(pa.array([b"\xff"] * ROWS, pa.binary_view())),
            categories(pa.array([["a"]] * ROWS, pa.list_(pa.string_view()))),
            pa.array([[2**62]] * ROWS, pa.list_(pa.timestamp("us"))),
            pa.array([[("a", 1), ("a", 2)]] * ROWS, pa.map_(pa.string(), pa.int8())),
            pa.array([b"\xff"] * ROWS).view(pa.string()),
        ):
            with self.subTest(str(unused.type)):
                self.check(read("arrow", arrow_stream({"id": ids, "unused": unused, "v": X.tolist()})))
        saved = {"id": IDS, "v": torch.tensor(X), "graph": torch.eye(ROWS).to_sparse()}
        self.check(read("torch", written(torch.save, saved)))

    def test_a_changed_id_gets_a_warning(self):
        for kind, content, text, expected in (
            ("parquet", parquet(id=[7.0], v=[[0.5]]), "floats", "7"),
            ("parquet", parquet(id=[b"\0\1"], v=[[0.5]]), "hexadecimal", "0001"),
            ("json", '{"id": "\\ud800", "v": [0.5]}', "not UTF-8", "\\ud800"),
            ("json", '{"id": true, "v": [0.5]}', "bool", "True"),
            ("json", '{"a": [0.5], "b": [1.5], "a": [2.5]}', "'a'.*repeats", "a"),
        ):
            with self.subTest(text):
                result = read(kind, content)
                self.assertRegex(result.log, f"warning .*{text}")
                self.assertEqual(result.ids[0], expected)
        ids = ['"Blue" mug', "a\r\nb", "a\tb", "a, b ", *IDS[4:]]
        for separator, quoting in itertools.product(",\t", (csv.QUOTE_MINIMAL, csv.QUOTE_ALL)):
            result = read("lists", PLAIN.assign(id=ids).to_csv(sep=separator, quoting=quoting))
            self.check(result, ids)
            self.assertNotRegex(result.log, "warning|doubt")

    def test_an_id_keeps_its_spaces_and_stray_quotes(self):
        for text, expected in (('"Blue" mug\t[0.5,1]\n', '"Blue" mug'), ('  a,"[0.5,1]"\n', "  a")):
            result = read("lists", text)
            self.assertEqual(result.ids, [expected])
            self.assertNotRegex(result.log, "warning|doubt")
        self.assertIn("may belong to it", read("lists", '"Blue"\t[0.5,1]\n').log)

    def test_missing_records_and_columns_are_doubts(self):
        cut = with_line(GLOVE, 1, "99 12")
        self.assertRegex(read("words", cut).log, "doubt .*line 1: it announces 99 records, but 70 follow")
        self.assertNotIn("doubt", read("words", cut, header="yes").log)
        first, wider, titled = (part.to_parquet() for part in (WIDE, WIDE.assign(x12=0.5), WIDE.assign(title="a")))
        self.assertRegex(read("parquet", first, wider).log, "doubt .*part1: 'x12'.*--vectors")
        self.assertNotIn("doubt", read("parquet", first, wider, vectors="x0:x11").log)
        self.assertNotIn("doubt", read("parquet", first, titled).log)

    def test_slices_of_a_stored_batch_keep_their_rows(self):
        for kind in (pa.list_(pa.float32()), pa.large_list(pa.float32()), pa.list_(pa.float32(), X.shape[1])):
            content = arrow_stream({"embedding": pa.array(X.tolist(), kind)})
            with mock.patch.object(_source, "_BATCH_ROWS_MAX", 7):
                np.testing.assert_array_equal(read("arrow", content).values, X)

    def test_invalid_utf8_is_located_far_into_a_file(self):
        content = b'{"embedding": [0.5, 1.5]}\n' * 9000 + b'{"id": "\xff"}\n'
        for data in (content, gzip.compress(content)):
            with self.assertRaisesRegex(InputError, "line 9001 is not UTF-8"):
                read("json", data)

    def test_json_is_parsed_once(self):
        rows = np.tile(X, (9, 4)).tolist()  # The text exceeds the first buffer several times.
        vectors = {f"doc{number}": row for number, row in enumerate(rows)}
        records = [{"id": name, "embedding": row} for name, row in vectors.items()]
        decode = json.JSONDecoder.raw_decode

        def counting(decoder, text, start=0):
            end = len(text)
            try:
                value, end = decode(decoder, text, start)
                return value, end
            finally:
                parsed.append(end - start)

        for text in (*map(json.dumps, (vectors, {"data": records}, records)), "\n".join(map(json.dumps, records))):
            for content in (text, gzip.compress(text.encode())):
                parsed = []
                with mock.patch.object(json.JSONDecoder, "raw_decode", counting), ON_DISK:
                    result = read("json", content, content, output=OUTPUT)
                self.assertEqual((result.values.tolist(), result.ids), (rows * 2, [*vectors] * 2))
                self.assertLess(sum(parsed), 2.4 * len(text))  # The first records are also read as a sample.

    def test_numbers_in_json_lines_are_those_of_python(self):
        rng = np.random.default_rng(SEED)
        anything = rng.integers(0, 0x7FF << 52, 400).view("f8")
        usual = rng.standard_normal(400) * 10.0 ** rng.integers(-9, 19, 400)
        rows = [list(map(form.format, usual)) for form in ("{}", "{:.6f}", "{:.17f}", "{:.25f}", "{:.8E}")]
        rows += [
            list(map(str, values)) for values in (anything, usual.astype("f4"), rng.integers(-(2**63), 2**63, 400))
        ]
        rows.append(["5e-324", "-1.7976931348623157e308", "-0.0", "-0", "9007199254740993"] * 80)
        lines = [f'{{"id": 7, "reply": {{"embedding": [{", ".join(row)}]}}}}\n' for row in rows]
        expected = np.array([[float(value) for value in json.loads(line)["reply"]["embedding"]] for line in lines])
        decoder = _vector_decoder.VectorDecoder("reply.embedding", _json._fields)
        for line in lines:
            self.assertIsInstance(decoder.raw_decode(line)[0]["reply"]["embedding"], np.ndarray)
        self.assertEqual(read("json", "".join(lines), id="none").values.tobytes(), expected.tobytes())

    def test_fuzzed_json_lines_give_what_pythons_decoder_gives(self):
        def outcome(text):
            try:
                result = read("json", text, search=False)
                said = result.values.tobytes(), result.ids, result.log
            except InputError as error:
                said = str(error)
            return re.sub(r"/\S*/part0", "", repr(said))

        vector = '"embedding": [0.5, -12.25, 3e-7]'
        start = "".join(f'{{"id": "a{row}", {vector}}}\n' for row in range(ROWS))
        plain = f'{{"id": "b", {vector}, "more": 1}}'
        lines = [
            *(
                plain.replace("0.5", word)
                for word in "01 1. .5 +1 1e 1.e5 0x1p3 - NaN 1e999 -Infinity true [1]".split()
            ),
            plain.replace("0.5", "9" * 400),
            f'{{"id": "b", {vector}, "embedding": [1, 2, 3]}}',
            f'{{"id": "b", {vector}, "embedding": NaN}}',
            f'{{"id": {{{vector}}}, "embedding": [1, 2, 3]}}',
            f'{{"id": [{{{vector}}}, 1], "embedding": [1, 2, 3]}}',
            f'{{"id": NaN, {vector}}}',
            f'{{"id": 123456789012345678901234567890, "more": 1, "more": -Infinity, {vector}}}',
            f'{{"id": "b", {vector},\n"more": 1}}',
            f'{{"id": "b", "embedding": [1, 2, 3]}} {plain}',
            f'{{"id": "b", "embedding": null}} {plain}',
        ]
        draw = random.Random(SEED)
        for _ in range(60):
            place = draw.randrange(len(plain))
            lines.append(plain[:place] + draw.choice('\n\t ",:[]{}\\-.e0ö') + plain[place + draw.randrange(2) :])
        for line in lines:
            text = f"{start}{line}\n\n{plain}\n"
            with mock.patch.object(_vector_decoder.VectorDecoder, "raw_decode", json.JSONDecoder.raw_decode):
                expected = outcome(text)
            self.assertEqual(outcome(text), expected, line)

    def test_the_vectors_of_json_lines_may_be_named_object(self):
        text = json_lines(pd.DataFrame({"object": X.tolist(), "embedding": "minilm"}))
        np.testing.assert_array_equal(read("json", text, vectors="object").values, X)

    def test_a_full_disk_is_reported_for_json(self):
        full = mock.Mock(io.BufferedRandom, **{"write.side_effect": OSError(errno.ENOSPC, "No space left on device")})
        with ON_DISK, mock.patch.object(tempfile, "TemporaryFile", return_value=full) as create:
            with self.assertRaisesRegex(InputError, "output's folder 'results': No space left"):
                read("json", json_lines(PLAIN), output="results/out.npz")
        self.assertEqual(create.call_args.kwargs["dir"], "results")

    def test_late_fractions_among_ids_are_reported(self):
        for form in ("{}", "{}.0"):
            content = PLAIN.assign(id=[*map(form.format, range(ROWS - 1)), "0.5"]).to_csv(index=False)
            self.refusal("lists", content, "line 71: .*the fraction 0.5")
            self.assertEqual(read("lists", content, id="id").ids[-1], "0.5")
        for first in ("", "0704.0001", "a"):
            content = PLAIN.assign(id=[first] * (ROWS - 1) + ["1001.0001"]).to_csv(index=False)
            self.assertIn("line 71: an id looks like a fraction", read("lists", content).log)
        decimals = list(map(decimal.Decimal, [*range(ROWS - 1), "0.5"]))
        self.refusal("parquet", parquet(id=decimals, v=X.tolist()), "the fraction 0.5")

    def test_nested_columns_do_not_matter_once_the_vectors_are_known(self):
        small = {
            "counts": pa.array([[("a", 1), ("b", 2)]] * ROWS, pa.map_(pa.string(), pa.int8())),
            "pair": pa.array([[(1, 0.5)]] * ROWS, pa.map_(pa.int8(), pa.float32())),
            "spans": [[{"start": 1, "end": 5}]] * ROWS,
            "corners": X[:, :4].reshape(ROWS, 2, 2).tolist(),
            "geometry": X.reshape(ROWS, 6, 2).tolist(),
        }
        features = {"lat": X[:, 0], "lon": X[:, 1]}
        with_geometry = parquet(**features, geometry=small["geometry"])
        np.testing.assert_array_equal(read("parquet", with_geometry).values, X[:, :2])
        event = pa.struct({"time": pa.timestamp("us"), "value": pa.float32()})
        events = pa.array([[{"time": 2**62, "value": 0.5}]] * ROWS, pa.list_(event))  # Python cannot hold that time.
        content = parquet(**features, **small, events=events)
        [option] = self.refusal("parquet", content, "counts")
        np.testing.assert_array_equal(read("parquet", content, **option).values, X[:, :2])
        wide = np.tile(X, 2)
        content = parquet(**small, events=events, box=X[:, :4].tolist(), text_embedding=wide.tolist())
        np.testing.assert_array_equal(read("parquet", content).values, wide)

    def test_fuzzed_files_give_a_valid_stream_or_a_message(self):
        """In our own parsers, no message may come from an unexpected exception."""
        draw = random.Random(SEED)
        pieces = [b"", b"null", b"1e999", b"9" * 400, b"[]", b"{}", *(bytes([byte]) for byte in b'\0\xff\n\t ",:[]{}')]
        for kind, contents in forms().items():
            is_own = kind in ("json", "lists", "words")
            for number in range(100 if is_own else 20):
                content = draw.choice(contents)
                data = bytearray(content.encode() if isinstance(content, str) else content)
                for _ in range(draw.randint(1, 3)):
                    start, piece = draw.randrange(draw.choice((60, len(data)))), draw.choice(pieces)
                    data[start : start + (draw.randrange(9) if is_own else len(piece))] = piece
                with self.subTest(seed=SEED, kind=kind, number=number):
                    try:
                        self.assertTrue(np.isfinite(read(kind, bytes(data)).values).all())
                    except InputError as error:
                        if is_own and error.__cause__ and not data.startswith(b"\x1f\x8b"):
                            raise


if __name__ == "__main__":
    unittest.main()
