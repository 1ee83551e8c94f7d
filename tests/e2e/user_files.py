#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Users' own tables, arrays and image folders, from init to predict.  All data is synthetic."""
import csv
import gzip
import io
import json
import os
import pathlib
import re
import signal
import struct
import subprocess
import tempfile
import zlib

import numpy as np
from gradwire import COORDINATOR, PATIENCE, main, wait_until
from PIL import Image, ImageOps

HEADER = ["glow", "tilt", "hum", "kind"]
RNG = np.random.default_rng(1)
Y = np.arange(40) % 2
X = (np.outer(2 * Y - 1, [1.2, -0.7, 0]) + RNG.uniform(-0.3, 0.3, (40, 3))).round(2)
ROWS = [[*map(str, x), str(y)] for x, y in zip(X, Y, strict=True)]
NAMES = ["fern", "moss"]


def run(*words, code=0):
    done = subprocess.run([COORDINATOR, *map(str, words)], capture_output=True, text=True,
                          timeout=PATIENCE, check=False)
    assert done.returncode == code, f"{words}: exit {done.returncode}\n{done.stderr}"
    return done


def text_of(rows, separator=",", end="\n"):
    return "".join(separator.join(map(str, row)) + end for row in rows)


def put(name, content):
    content = text_of(content) if isinstance(content, list) else content
    pathlib.Path(name).write_bytes(content.encode() if isinstance(content, str) else content)
    return name


def changed(row, column, value):
    rows = [list(r) for r in ROWS]
    rows[row][column] = value
    return rows


def table(content, **keys):
    return {"train": {"table": put("t.csv", content), **keys}}


def configure(data, shape=(3,), layers=({"dense": 2},), loss="cross_entropy", **keys):
    if "table" in data["train"] and "image_column" not in data["train"]:  # Its inputs are the file's own numbers.
        data = data | {"columns": {"encoding": "basic"} | data.get("columns", {})}
    put("run.json", json.dumps({"model": {"input": shape, "layers": layers, "loss": loss},
                                "data": data, "train": {"epochs": 10, "batch": 8, **keys}}))


class Run:
    def __init__(self, *words, nodes=0):
        self.dir = pathlib.Path(tempfile.mkdtemp(dir="."))
        self.log = run("train", "run.json", "--out", self.dir, "--standalone", nodes,
                       "--threads", 1, *words).stderr
        self.summary = json.loads((self.dir / "summary.json").read_text())
        self.hash = self.summary["weights_xxh3"]
        self.model = self.dir / "model.safetensors"
        self.tensors, metadata = read_tensors(self.model)
        self.schema = json.loads(metadata["preprocessing"])

    def predict(self, path, *words):
        done = run("predict", self.dir, path, *words)
        self.log = done.stderr
        return list(csv.DictReader(io.StringIO(done.stdout)))

    def evaluate(self, *words):
        return json.loads(run("eval", self.dir, "run.json", "--json", *words).stdout)


def train(data, **keys):
    configure(data, **keys)
    return Run()


def refused(data, *parts, **keys):
    configure(data, **keys)
    error = run("train", "run.json", "--standalone", 0, code=2).stderr
    assert error.count("\n") == 1 and all(part in error for part in parts), error


def read_tensors(path):
    data = path.read_bytes()
    start = 8 + struct.unpack_from("<Q", data)[0]
    header = json.loads(data[8:start])
    metadata = header.pop("__metadata__")
    return {name: np.frombuffer(data[start:][slice(*t["data_offsets"])], "<f4").reshape(t["shape"])
            for name, t in header.items()}, metadata


def write_tensors(path, tensors):
    header, data = {}, b""
    for name, tensor in tensors.items():
        header[name] = {"dtype": "F32", "shape": tensor.shape,
                        "data_offsets": [len(data), len(data) + 4 * tensor.size]}
        data += tensor.astype("<f4").tobytes()
    text = json.dumps(header).encode()
    return put(path, struct.pack("<Q", len(text)) + text + data)


def arrays(x, y=Y):
    np.save("x.npy", x)
    np.save("y.npy", y)
    return {"train": {"images": "x.npy", "labels": "y.npy"}}


def spellings():
    """Every way to save one table gives the weights of the same numbers as arrays."""
    rows = [HEADER, *ROWS]
    clean = text_of(rows)
    accented = clean.replace("glow", "glühen")
    named = {
        "tabs": text_of(rows, "\t"), "pipes": text_of(rows, "|"), "spaces": text_of(rows, "  \t"),
        "padded": text_of(rows, " , "), "cr": text_of(rows, end="\r"),
        "trailing": text_of(rows, end=",,\r\n"), "blank": text_of(rows, end="\n\n,,,\n"),
        "decimal comma": text_of(rows, ";").replace(".", ","),
        "quoted comma": text_of([[f'"{c}"' for c in r] for r in rows]).replace(".", ","),
        "sep": "sep=;\n" + text_of(rows, ";"), "title": "Survey, plot 4\nPlants,,,\n\n" + clean,
        "comments": '# a "note\n' + clean + "#end\n", "savetxt": "# " + clean,
        "case": clean.replace("kind", " KIND "), "gzip": gzip.compress(clean.encode()),
        "pandas": [["", *HEADER]] + [[i, *r] for i, r in enumerate(ROWS)],
        "R": [HEADER] + [[f'"{i}"', *r] for i, r in enumerate(ROWS)],
        "totals": clean + text_of([["Total", *X.sum(0)[1:].round(2), 20]]),
        "unlabelled row": clean + "1,2,3,\n",
        **{e: accented.encode(e) for e in ("utf-8-sig", "utf-16", "utf-32")},
        **{str(pair): [HEADER] + [[*x, pair[y]] for x, y in zip(X, Y, strict=True)]
           for pair in (NAMES, (1, 2), (-1, 1), (9, 10), (0.0, 1.0), (False, True))}}
    expected = train(arrays(X)).hash
    for name, content in named.items():
        assert train(table(content, label="kind")).hash == expected, name
    for content in (ROWS, clean, text_of(ROWS, " "), [range(4), *ROWS], "Plants\n" + text_of(ROWS),
                    [[1, 2, "no", "yes"], *ROWS],
                    [["", 400, 410, 420, 430]] + [[i, *r] for i, r in enumerate(ROWS)]):
        assert train(table(content)).hash == expected, content
    wide = table([["id", *HEADER]] + [[f"p{i}", *r] for i, r in enumerate(ROWS)])
    for columns in ({"drop": ["ID"]}, {"drop": "#1"}, {"keep": HEADER[:3]}):
        assert train({**wide, "columns": columns}).hash == expected, columns
    explicit = {"header": True, "skip_lines": 1}
    assert train({**table([[5], [7, 8, 9, 1], *ROWS]), "csv": explicit}).hash == expected
    comment_marks()


def mistakes():
    refused({**table([HEADER, *changed(5, 1, "1.2x")]), "impute": False}, "t.csv:7:", "'1.2x' in column 'tilt'")
    refused({**table([HEADER, *changed(5, 1, "yes")]), "impute": False}, "t.csv:7:", "not a number")
    refused(table([HEADER, *changed(5, 3, "l")]), "t.csv:7:", "unlike the other labels")
    refused({**table(changed(0, 1, "")), "impute": False}, "t.csv:1:", "missing value")
    refused(table([["label", "a", "b", "c"]] + [[r[3], *r[:2], 0] for r in ROWS]),
            "same value in every row", "did you mean 'label'")
    refused(table('a,b,c,d\n"1,234",1,1,0\n2,2,2,1\n'), "t.csv:2:", "--set data.csv.decimal=point")
    refused(table([HEADER, *ROWS], label="sort"), "glow, tilt, hum, kind")
    refused({**table(ROWS), "validation": 0.001}, "too few samples", "add samples, or raise data.validation")
    refused(table([[f"{r[0]} mm", *r[1:]] for r in ROWS]), "t.csv:1:1:", "with a unit")
    refused(table([HEADER] + [[*r[:3], ""] for r in ROWS]), "'kind' is empty")
    assert "'b.' occurs only once" in train(table([["ab"[y], y] for y in Y] + [["b.", 1]])).log
    refused(table(b"PK\3\4 archive"), "unpack it")
    refused(table(ROWS), "batch_norm over one value", layers=["batch_norm", {"dense": 2}], leaf=1)
    assert "read as a header" in train(table(changed(0, 1, "x"))).log
    assert "read as a row of data" in train(table([[0, 1], [3, 0], [4, 1]]), shape=[1]).log
    scales = {**table([[*(x * [0.01, 0.01, 900] + [0, 0, 3000]), y] for x, y in zip(X, Y, strict=True)]),
              "validation": 0.25}
    assert "set data.standardize" in train({**scales, "standardize": False}).log
    assert train(scales).summary["test_accuracy"] == 1
    logits = train(table(ROWS, target="last"), layers=[{"dense": 1}], loss="bce")
    fused = train(table([[*x, NAMES[y]] for x, y in zip(X, Y, strict=True)]), layers=[{"dense": 1}, "sigmoid"],
                  loss="bce")
    assert fused.hash == logits.hash
    assert [row["prediction"] for row in fused.predict("t.csv")] == [NAMES[y] for y in Y]


def warnings():
    assert "column 'hum' is empty" in train(table([HEADER, *([*row[:2], "", row[3]] for row in ROWS)])).log
    assert "warning" not in train(table([HEADER, *changed(3, 2, "")])).log
    grouped = [HEADER, *([f"{1 + i}.370", i, i % 7, i % 2] for i in range(40))]
    refused(table(text_of(grouped, ";")), "'1.370' in column 'glow' is ambiguous", "data.csv.decimal")
    assert "separates thousands" not in train(table(grouped)).log
    assert "separates thousands" not in train(table(text_of([HEADER, *ROWS], ";"))).log


def limits():
    refused(table("1," * 2**20 + "1\n"), "too many columns", "1048576")
    refused(table([[f"v{i}", i % 2] for i in range(1001)]), "more than 1000 categories")
    refused(table(gzip.compress(bytes(2**23)) * 2000), "decompression limit", "256 MiB")
    sparse = gzip.compress(np.eye(2048, dtype="u1").tobytes())
    assert 2048**2 / len(sparse) > 400
    data = arrays(X, np.arange(66 * 2048) % 2)
    data["train"]["images"] = put("x.gz", gzip.compress(struct.pack(">3I", 0x802, 66 * 2048, 2048)) + 66 * sparse)
    assert train({**data, "train_limit": 8}, shape=[2048]).summary["steps"] == 10
    np.savez_compressed("a.npz", x=X, y=Y)
    data = bytearray(pathlib.Path("a.npz").read_bytes())
    struct.pack_into("<I", data, data.index(b"PK\1\2") + 24, 2**31)
    refused({"train": {"images": put("a.npz", data), "labels": "a.npz"}}, "decompression limit")
    image_folder(2)
    data = bytearray(pathlib.Path("images/fern/00.png").read_bytes())
    struct.pack_into(">II", data, 16, 9000, 9000)
    struct.pack_into(">I", data, 29, zlib.crc32(data[12:29]))
    put("images/fern/00.png", data)
    refused({"train": {"folder": "images"}}, "00.png", "9000 x 9000", shape=[3, 4, 4])


def close(a, b):
    """The last bits of a prediction depend on the number of rows."""
    a, b = (np.array([list(row.values()) for row in rows], float) for rows in (a, b))
    return a.shape == b.shape and np.allclose(a, b)


def columns_by_name():
    reordered = [[r[3], "x", r[1], r[0], r[2]] for r in [[h.upper() for h in HEADER], *ROWS]]
    data = {**table([HEADER, *ROWS]), "test": {"table": put("test.csv", reordered)}, "test_limit": 9}
    model = train(data)
    assert model.summary["test_accuracy"] == 1
    expected = model.predict("t.csv")
    assert [row["prediction"] for row in expected] == list(map(str, Y))
    features = [r[:3] for r in ROWS]
    for content in (reordered, features, ROWS, [range(3), *features]):
        assert model.predict(put("new.csv", content)) == expected, content
    assert "read as a header" in model.log
    assert len(model.predict(put("new.csv", changed(0, 1, "")))) == 40
    assert "imputed 1 missing value" in model.log
    for gap in (["", "", ""], ["NA"] * 3, ["", 0, 1], [1, "", ""]):
        filled = model.predict(put("new.csv", [HEADER[:3], gap]))
        for at in (0, 7, 40):
            found = model.predict(put("new.csv", [*features[:at], gap, *features[at:], []]))
            assert close(found, expected[:at] + filled + expected[at:]) and "imputed" in model.log, (gap, at)
    put("new.csv", [["glow", "tilt", "buzz"], *features])
    assert "lacks the column 'hum'" in run("predict", model.dir, "new.csv", code=2).stderr
    assert "would replace" in run("predict", model.dir, "t.csv", "-o", "t.csv", code=2).stderr
    for name in ("run.json", model.model, "p.xlsx", "p.csv.gz", "p.tsv"):
        assert "does not write this format" in run("predict", model.dir, "absent.csv", "-o", name, code=2).stderr
    assert "run: gradwire predict" in run("predict", model.dir, "absent.csv", "-o", "p.parquet", code=2).stderr
    run("predict", model.dir, "t.csv", "-o", "p.txt")
    write_tensors(model.model, model.tensors)  # as version 0.1 saved it
    assert model.predict("test.csv") == expected
    put("test.csv", [["tilt", "glow", "buzz", "kind"], *ROWS])
    refused(data, "lacks the column 'hum'")
    model = train(table([r[::3] for r in [HEADER, *ROWS]]), shape=[1])
    expected = model.predict(put("new.csv", "glow\n1\nNA\n-1\nNA\n"))
    for end in ("\n", "\r\n", "\r\r\n"):
        assert model.predict(put("new.csv", 'glow\n1\n\n-1\n""\n\n'.replace("\n", end))) == expected
    for values in (["0,25", "0,75"], ["Old Town", "New Town"]):
        rows = [["the place", "kind"]] + [[values[y], y] for y in Y]
        model = train(table(text_of(rows, ";")), shape=[1])
        for start in (0, 1):
            assert model.predict(put("new.csv", [r[:1] for r in rows[start:]])) == model.predict("t.csv"), values
    model = train(table([["ab"[y], "cd"[y], y] for y in Y]), shape=[2])
    expected = model.predict(put("new.csv", "b,d\na,\n"))
    assert model.predict(put("new.csv", "a,\nb,d\n")) == expected[::-1]
    assert close(model.predict(put("new.csv", "a,\n")), expected[1:])


def preprocessing():
    """NumPy computes the same statistics and predictions from the training rows alone."""
    size = np.arange(40.0) ** 2
    price = 5000 + 3 * size + 100 * Y
    sites = ["east", "north", "west"]
    rows = [["size", "site", "wet", "price"]]
    rows += [[size[i], sites[i % 3], ["no", "Yes"][Y[i]], price[i]] for i in range(40)]
    configure({**table(rows, target="price"), "standardize": True, "validation": 0.25},
              shape=[5], layers=[{"dense": 1}], loss="mse", epochs=40)
    model = Run("--set", "train.seed=7")
    score = model.evaluate("--predictions", "held.npy")
    assert score["samples"] == 10 and score["absolute_error"][0] < 0.5, score
    held = np.abs(np.load("held.npy") - price).argmin(axis=1)
    kept = np.setdiff1d(range(40), held)
    x = np.column_stack([size, np.eye(3)[np.arange(40) % 3], Y])[kept]
    mean, deviation = x.mean(0), x.std(0) * [1, 0, 0, 0, 1]
    np.testing.assert_allclose(model.schema["features"], np.column_stack([mean, deviation]))
    np.testing.assert_allclose(model.schema["targets"], [[price[kept].mean(), price[kept].std()]])
    assert Run().schema["features"] != model.schema["features"], "the seed does not affect the split"
    os.remove("t.csv")
    found = model.predict(put("new.csv", "wet,site,size\ntrue,West,NA\n0,south,\"1,000.0\"\n"))
    assert "'south'" in model.log and "imputed 2" in model.log, model.log
    np.testing.assert_allclose([float(row["prediction"]) for row in found],
                               [5100 + 3 * mean[0], 8000], atol=0.5)
    put("t.csv", [row for row in rows if row[1] != "east"])
    tuned = Run("--set", f"train.init={model.model}")
    assert tuned.schema["features"] == model.schema["features"]
    assert json.loads((tuned.dir / "preprocessing.json").read_text()) == tuned.schema
    os.remove("run.json")
    regression_files()


def dtypes():
    x = RNG.integers(0, 2, (40, 3))
    expected = train(arrays(x.astype("f4"))).hash
    for dtype in ("?", "i1", "u2", ">i4", "i8", "u8", "f2", ">f4", ">f8", np.longdouble):
        assert train(arrays(x.astype(dtype), Y.astype(dtype))).hash == expected, dtype
    for y in (np.eye(2)[Y], np.asfortranarray(np.eye(2, dtype="?")[Y]), Y + 1, Y[:, None],
              np.array(NAMES)[Y], np.array(NAMES, "S")[Y]):
        assert train(arrays(x, y)).hash == expected, y
    refused(arrays(x, np.ones((40, 2))), "not one-hot")
    refused(arrays(x.astype("c8")), "'<c8' is not supported")
    npz = {"images": "a.npz", "labels": "a.npz"}
    np.savez("a.npz", x, Y)
    assert train({"train": npz}).hash == expected
    np.savez_compressed("a.npz", X_test=x[:7], y_test=Y[:7], X_train=x, y_train=Y)
    model = train({"train": npz, "test": npz})
    assert model.hash == expected and model.evaluate()["samples"] == 7
    np.savez("a.npz", x_train=x, y_train=Y)
    assert "has no test arrays" in train({"train": npz, "test": npz}).log
    np.savez("a.npz", q=Y, p=x)
    refused({"train": npz}, "(q, p)")
    assert train({"train": {**npz, "arrays": ["p", "q"]}}).hash == expected
    last = RNG.integers(0, 256, (40, 6, 5, 3), "u1")
    first = train(arrays(last.transpose(0, 3, 1, 2)), shape=[3, 6, 5])
    assert train(arrays(last), shape=[3, 6, 5]).hash == first.hash
    refused(arrays(last), "write [3, 6, 5]", shape=[6, 5, 3], layers=[{"conv": 2, "kernel": 3}, {"dense": 2}])


def image_folder(count):
    for i in range(count):
        pixels = RNG.integers(0, 100, (12 + i % 3, 12, 3), "u1")
        pixels[..., i % 2] += 150
        os.makedirs(f"images/{NAMES[i % 2]}", exist_ok=True)
        Image.fromarray(pixels).save(f"images/{NAMES[i % 2]}/{i:02}.{'JPG' if i % 3 else 'png'}")


def images():
    """An identity model shows the loaded pixels, which Pillow must agree with."""
    image_folder(2)
    os.mkdir("new")
    source = Image.fromarray(RNG.integers(0, 256, (8, 12, 3), "u1"))
    for mode in ("RGB", "RGBA", "L", "LA", "P", "1"):
        source.convert(mode).save(f"new/{mode}.png")
    for mode in ("L", "CMYK"):
        source.convert(mode).save(f"new/{mode}.jpeg", progressive=True)
    for orientation in range(1, 9):
        exif = Image.Exif()
        exif[0x112] = orientation
        source.save(f"new/turned{orientation}.jpg", exif=exif)
    source.resize((2, 2)).save("new/small.png")
    opened = [ImageOps.exif_transpose(Image.open(p)) for p in sorted(pathlib.Path("new").iterdir())]
    Image.fromarray(np.full((4, 4), 100 * 257, "u2")).save("new/y-16-bit.png")
    Image.new("RGBA", (5, 7)).save("new/z-transparent.png")
    opened += [Image.new("L", (4, 4), 100), Image.new("L", (4, 4), 255)]
    folder = {"train": {"folder": "images"}, "normalize": {"scale": 1}}
    for mode in ("RGB", "L"):
        size = 16 * len(mode)
        configure(folder, shape=[len(mode), 4, 4], layers=[{"dense": size, "bias": False}])
        write_tensors("eye", {"0.weight": np.eye(size)})
        run("eval", "eye", "run.json", "--samples", "new", "--predictions", "p.npy")
        expected = [np.atleast_3d(image.convert("RGB").convert(mode).resize((4, 4), Image.BOX))
                    .transpose(2, 0, 1).ravel() for image in opened]
        np.testing.assert_allclose(np.load("p.npy"), expected, atol=1)
    refused(folder, "[3, height, width]", shape=[48])
    put("images/moss/cut.jpg", pathlib.Path("new/turned1.jpg").read_bytes()[:-40])
    refused(folder, "cut.jpg: invalid JPEG", shape=[3, 4, 4])


def state_dicts():
    long = "encoder.blocks.0.feed_forward.norm"
    tensors = {"fc1.weight": RNG.normal(size=(4, 3)), "fc1.bias": RNG.normal(size=4),
               f"{long}.bias": RNG.normal(size=4), f"{long}.weight": RNG.normal(size=4)}
    layers = [{"dense": 4, "name": "fc1"}, {"layer_norm": True, "name": long}]
    frozen = {"optimizer": {"lr": 1e-20}, "init": "w"}
    old = {name.replace("fc1", "0").replace(long, "1"): t[:, None, None] if long in name else t
           for name, t in tensors.items()}
    for saved in (old, tensors):
        write_tensors("w", saved)
        found = train(table(ROWS), layers=layers, **frozen).tensors
        assert found.keys() == tensors.keys(), found.keys()
        for name, tensor in tensors.items():
            np.testing.assert_array_equal(found[name], tensor.astype("f4"))
    refused(table(ROWS), "0.weight of the model is missing", "fc1.weight", **frozen)
    write_tensors("w", {f"{i}.{part}": RNG.normal(size=shape) for i in (0, 1)
                        for part, shape in (("weight", (3, 3)), ("bias", 3))})
    plain = train(table(ROWS), layers=[{"dense": 3}] * 2, **frozen)
    crossed = train(table(ROWS), layers=[{"dense": 3, "name": name} for name in "10"], **frozen)
    assert crossed.hash == plain.hash and crossed.predict("t.csv") == plain.predict("t.csv")


def matmul():
    def compute(a, b, *words, nodes=0):
        np.save("a.npy", a)
        np.save("b.npy", b)
        log = run("matmul", "a.npy", "b.npy", "-o", "c.npy", "--standalone", nodes, *words).stderr
        return np.load("c.npy"), log

    m, v = np.arange(6).reshape(2, 3) - 2, np.array([1, 2, 3], "u1")
    for a, b in ((m, v), (v, m.T), (v, v), (m > 0, m.T.astype("f2"))):
        assert np.array_equal(compute(a, b)[0], a @ b), (a, b)
    for a, b in ((m, v), (v, v), (v[:, None], v)):
        assert np.array_equal(compute(a, b, "--op", "add")[0], a + b), (a, b)
    tiny, huge = np.float32([[1e-39]]), np.float32([[1e30]])
    for nodes in (0, 2):
        assert compute(tiny, huge, nodes=nodes)[0] == tiny @ huge != 0
        column, row = np.full((600, 1), 1e-39), huge.repeat(600, 1)
        found, log = compute(column, row, "--dtype", "float32", "--check", "--threads", 2, nodes=nodes)
        assert (found == tiny @ huge).all() and "incorrect" not in log, log
    assert compute(tiny, tiny, "--op", "add")[0] == tiny + tiny != 0
    assert "are rounded" in compute([4097], [4097], "--dtype", "float32")[1]
    run("matmul", put("a.csv", "0,1,2\n3.5,4,5\n"), put("b.csv", "v\n1\n2\n3\n"), "-o", "c.csv",
        "--standalone", 0)
    assert pathlib.Path("c.csv").read_text() == "8\n26.5\n"

    def tables(a, b, *words, code=0):
        return run("matmul", a, b, "-o", "c.csv", "--standalone", 0, *words, code=code)

    np.save("v.npy", v)
    assert "c.csv, a vector of 3:" in tables("v.npy", "b.csv", "--op", "add").stdout
    assert np.array_equal(np.loadtxt("c.csv"), v + v)
    tables("b.csv", put("a.csv", "4,5,6\n"))
    assert np.array_equal(np.loadtxt("c.csv", delimiter=","), np.outer(v, [4, 5, 6]))
    assert "are rounded" in tables(put("a.csv", "16777217,1,1\n"), "v.npy", "--dtype", "float32").stderr
    for text in ("1,2O,3\n4,5,6\n", "0,1,2O\n4,5,6\n", "2O\n1\n2\n3\n"):
        assert "'2O'" in tables(put("a.csv", text), "v.npy", code=2).stderr


def comment_marks():
    def weights(mark, marked, head):
        rows = [[f"{mark} {i % 2}" if i in marked else "z", *row[1:]] for i, row in enumerate(ROWS)]
        notes = "# a note\n# one, two, three, four\n# padded,,,\n" if len(marked) < 40 else ""
        return train(table(head + text_of(rows) + notes)).hash

    header = "# version,1,2,3\n" + text_of([HEADER])
    for marked, head in (((0, 8), header), ((0, 8), ""), (range(40), header)):
        assert weights("#", marked, head) == weights("a", marked, head), (marked, head)
    assert train(table([*ROWS, ["# 1", 2, 3, 0]])).hash == train(table(ROWS)).hash


def regression_files():
    np.savez("o.npz", price=X[:, 0], feats=X)
    np.savez("usual.npz", x=X, z=Y)
    for words in ([], ["--set", "data.train.arrays=feats,price"]):
        run("init", "o.npz", "--target", "price", *words)
        model = Run("--set", "train.epochs=1")
        assert model.predict("o.npz") == model.predict("usual.npz") != []
    run("predict", model.dir, "usual.npz", "--set", "data.train.arrays=typo", code=2)
    assert "\n price " in run("eval", model.dir, "run.json").stdout
    np.save("one.npy", X[0])
    assert "shape [3] (save a single" in run("predict", model.dir, "one.npy", code=2).stderr
    np.save("bytes.npy", np.ones((2, 3), "u1"))
    assert "values are uint8" in run("predict", model.dir, "bytes.npy", code=2).stderr

    put("y.csv", [["n", "year", "sales"], *([i + 1, 1950 + i, x[0]] for i, x in enumerate(X))])
    done = run("init", "y.csv", "--target", "sales")
    assert "input [1]" in done.stdout and "run init again with --set data.columns.drop='[]'" in done.stderr, done
    out = run("init", "y.csv", "--target", "sales", "--set", "data.columns.drop=[]").stdout
    assert "input [2]" in out, out
    out = run("train", "run.json", "--standalone", 0, "--out", "r", "--set", "train.epochs=1").stdout
    assert "in standardized units" in out, out
    assert "\n sales " in run("eval", "r", "run.json").stdout
    assert "run.json: not a trained model" in run("predict", "run.json", "y.csv", code=2).stderr
    assert " init " in run("train", "y.csv", "--standalone", 0, code=2).stderr


def people():
    classes = ["=1+1", '"a,""b"""']
    return put("people.csv", [["PersonId", "name", "label", "glow", "site", "doors"]] + [
        [7 * i, f"person {i}", classes[Y[i]], X[i, 0] * 1000, ["n", "s", "w", ""][i // 10],
         ["2", "4", "5more"][i % 3]] for i in range(40)])


def init_and_predict():
    assert run("init", people()).stdout.count("looks like an identifier") == 2
    model = Run("--set", "train.epochs=60")
    assert model.summary["test_accuracy"] == 1
    assert model.evaluate()["classes"] == ["=1+1", 'a,"b"']
    run("predict", model.dir, "people.csv", "-o", "out.csv")
    header, *rows = csv.reader(pathlib.Path("out.csv").read_text().splitlines())
    assert header == ["prediction", "probability_=1+1", 'probability_a,"b"'], header
    assert [row[0] for row in rows] == [["'=1+1", 'a,"b"'][y] for y in Y]
    run("eval", model.dir, "run.json", "--samples", "people.csv", "--predictions", "p.npy")
    odds = np.exp(np.load("p.npy"))
    np.testing.assert_allclose(np.array(rows)[:, 1:].astype(float), odds / odds.sum(1)[:, None], 1e-5)

    run("init", put("t.csv", [HEADER, *ROWS]), "--target", "tilt,glow")
    assert list(Run("--set", "train.epochs=1").predict("t.csv")[0]) == ["prediction_tilt",
                                                                        "prediction_glow"]
    np.savez("a.npz", x=X, y=X[:, 0])
    assert "regression: input [3]" in run("init", "a.npz").stdout
    image_folder(20)
    put("images/fern/notes.txt", "not an image")
    assert "skipped 1 file" in run("init", "images").stdout
    training = json.loads(re.sub("//.*", "", pathlib.Path("run.json").read_text()))["train"]
    assert training["batch"] >= 2 * training["leaf"], "a second node would have no leaf"
    model = Run("--set", "train.epochs=10")
    rows = model.predict("images")
    assert len(rows) == 20 and all(row["file"].startswith(row["prediction"]) for row in rows), rows
    assert model.predict("images/moss/01.JPG")[0]["prediction"] == "moss"
    edited = pathlib.Path("run.json").read_text().replace("adamw", "adam")
    assert "already exists" in run("init", "images", "-o", put("run.json", edited), code=2).stderr
    assert pathlib.Path("run.json").read_text() == edited


def interrupt(out, *words):
    """Stops a long run after its first steps.  Returns the lines of its log."""
    log = pathlib.Path(out, "run.jsonl")
    before = log.read_text().count("\n") if log.exists() else 0
    with subprocess.Popen([COORDINATOR, *words], stdout=subprocess.DEVNULL) as process:
        try:
            wait_until(lambda: process.poll() is not None or
                       log.exists() and log.read_text().count("\n") > before + 2, "steps")
            process.send_signal(signal.SIGTERM)
            assert process.wait(PATIENCE) == 4, words
        finally:
            process.kill()
    return log.read_text().splitlines()


def nodes_and_resume():
    """Each kind of data gives the same weights on nodes and after a resume as in one process."""
    image_folder(20)
    np.savez_compressed("a.npz", images=RNG.normal(size=(40, 8, 8, 3)), labels=Y + 5)
    common = ["--set", "train.stop={}", "--set", "train.leaf=8"]
    for i, data in enumerate((people(), "a.npz", "images")):
        run("init", data)
        alone, spread = (Run(*common, "--set", "train.epochs=3", nodes=n) for n in (0, 2))
        run("verify", alone.dir, spread.dir)
        assert abs(spread.evaluate()["test_loss"] - alone.summary["test_loss"]) < 1e-6, data
        interrupt(f"r{i}", "train", "run.json", "--out", f"r{i}", "--standalone", "0", *common,
                  "--set", "train.epochs=1000000", "--set", f"train.init={spread.model}")
        os.remove(spread.model)
        lines = interrupt(f"r{i}", "resume", f"r{i}", "--standalone", "1")
        last = [step for step in map(json.loads, lines) if "weights_xxh3" in step][-1]
        whole = Run(*common, "--set", f"train.epochs={last['step'] + 1}",  # one step per epoch
                    "--set", f"train.init={alone.model}")
        assert whole.hash == last["weights_xxh3"], data


def text_encodings():
    """Each refusal names a line and an option, with which the file gives what it gives in UTF-8."""
    text = text_of([HEADER] + [[*x, ["fern", "möss"][y]] for x, y in zip(X, Y, strict=True)])

    def trained(out, *options):
        run("init", "t.csv", "--label", "kind", "-o", f"{out}.json", *options)
        run("train", f"{out}.json", "--standalone", 0, "--out", out, "--set", "train.epochs=3")
        return run("hash", out).stdout, run("predict", out, "t.csv").stdout

    put("t.csv", text)
    expected = trained("plain")
    assert "möss" in expected[1]
    for name, line in (("Windows-1252", 3), ("UTF-16LE", 1)):
        put("t.csv", text.encode(name))
        option = f"data.csv.encoding={name}"
        for command in map(str.split, ("init t.csv --label kind", "predict plain t.csv", "eval plain t.csv")):
            said = run(*command, code=2).stderr
            assert f"line {line} is not UTF-8" in said and f"--set {option}" in said, said
            run(*command, "--set", option)
        os.remove("run.json")
        assert trained(name, "--set", option) == expected, name
        for other in ("utf-8", "utf-8-sig", "utf-16"):
            assert run("predict", name, put("u.csv", text.encode(other))).stdout == expected[1], (name, other)
    put("u.csv", text.encode("utf-8-sig") + "1,2,3,möss\n".encode("cp1252"))
    assert "line 42 is not valid in UTF-8" in run("predict", "Windows-1252", "u.csv", code=2).stderr
    put("u.csv", text.encode("cp1252") + b"1,2,3,\x81\n")
    assert "line 42 is not Windows-1252" in run("predict", "Windows-1252", "u.csv", code=2).stderr
    assert "iconv -l" in run("predict", "plain", "u.csv", "--set", "data.csv.encoding=none", code=2).stderr

    put("t.csv", text.replace("möss", "苔").encode("iso2022_jp"))  # These bytes are valid UTF-8 too.
    japanese = trained("seven_bits", "--set", "data.csv.encoding=ISO-2022-JP")
    assert japanese == (expected[0], expected[1].replace("möss", "苔")), japanese
    assert run("predict", "seven_bits", put("u.csv", text)).stdout == japanese[1]

    put("a.csv", "id,x,y\nnorth,0.5,1\nsüd,0.25,1\n".encode("cp1252"))
    put("b.csv", "id,x,y\nköln,0.5,1\n")
    search = ["nearest", "a.csv", "b.csv", "--id", "id", "--vectors", "x,y", "--top", 1]
    search += ["--metric", "cosine", "--standalone", 0, "-o", "o.csv"]
    said = run(*search, code=2).stderr
    assert "line 3 is not UTF-8" in said and "--encoding Windows-1252" in said, said
    run(*search, "--encoding", "Windows-1252")
    assert "süd,köln" in pathlib.Path("o.csv").read_text("utf-8")


def in_new_directory(case):
    def wrapped():
        with tempfile.TemporaryDirectory(prefix="gradwire-e2e-") as directory:
            os.chdir(directory)
            case()
    return wrapped


if __name__ == "__main__":
    main({case.__name__: in_new_directory(case) for case in (
        spellings, mistakes, warnings, limits, columns_by_name, preprocessing, dtypes, images, state_dicts,
        matmul, init_and_predict, nodes_and_resume, text_encodings)})
