#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""New data that a model cannot use is refused, and single odd values are not. All data is synthetic."""

import csv
import json
import pathlib

import numpy as np
from columns import write
from gradwire import main
from user_files import Run, in_new_directory, put, run

RNG = np.random.default_rng(5)
UNCHECKED = ("--set", "data.check_values=false")
ROWS = 400


def parcels():
    kg, share = RNG.uniform(1, 20, ROWS).round(1), RNG.integers(0, 100, ROWS)
    town = RNG.choice(["Oslo", "Lima", "Rome"], ROWS)
    return {
        "kg": kg,
        "share": [f"{value}%" for value in share],
        "town": town,
        "year": RNG.integers(2020, 2023, ROWS),
        "rebate": np.where(RNG.random(ROWS) < 0.3, "5", ""),
        "y": 10 * kg + share + 50 * (town == "Oslo"),
    }


def trained(table, *words, epochs=2):
    run("init", write("t.csv", table), *(words or ("--target", "y")))
    return Run("--set", f"train.epochs={epochs}")


def first(table, count):
    return {name: values[:count] for name, values in table.items()}


def refusals(model, table):
    """What predict, eval and init's test file say, of which none may touch an earlier result."""
    write("new.csv", table)
    pathlib.Path("out.csv").write_text("earlier")
    pathlib.Path("out.npy").unlink(missing_ok=True)
    config = json.loads((model.dir / "config.json").read_text())
    config["data"] |= {"validation": 0, "test": {"table": str(pathlib.Path("new.csv").absolute()), "target": "y"}}
    pathlib.Path("tested.json").write_text(json.dumps(config))
    commands = (
        ("predict", model.dir, "new.csv", "-o", "out.csv"),
        ("predict", model.dir, "new.csv", "-o", "out.npy"),
        ("eval", model.dir, "new.csv"),
        ("train", "tested.json", "--standalone", 0, "--out", "refused"),
    )
    said = [run(*command, code=2).stderr for command in commands]
    assert pathlib.Path("out.csv").read_text() == "earlier" and not pathlib.Path("out.npy").exists()
    assert not pathlib.Path("refused/model.safetensors").exists()
    return said


def whole_columns():
    table = parcels()
    for encoding in ("robust", "basic"):
        model = trained(table, "--target", "y", "--set", f"data.columns.encoding={encoding}")
        for name, values, text in (
            ("share", [text[:-1] for text in table["share"]], "far outside its training range"),
            ("town", ["OSL", "LIM", "ROM", "OSL"] * (ROWS // 4), "not seen in training"),
            ("kg", ["", "light", "heavy", "light"] * (ROWS // 4), "all 300 values"),
        ):
            changed = table | {name: values}
            for said in refusals(model, changed):
                assert f"'{name}'" in said and text in said and UNCHECKED[1] in said, said
            assert len(model.predict("new.csv", *UNCHECKED)) == ROWS and name in model.log, model.log
            for count in (1, 3) if name != "share" else ():
                assert len(model.predict(write("few.csv", first(changed, count)))) == count
        ordinary = table | {"year": [2030] * ROWS, "rebate": [""] * ROWS, "kg": [""] * ROWS, "town": ["Bern"] * ROWS}
        assert len(model.predict(write("new.csv", ordinary))) == ROWS


def distant_values():
    table = parcels()
    model = trained(table, epochs=30)
    weights = {name: [values[0]] * 4 for name, values in table.items()} | {"kg": [20, 200, 215, 1e9]}
    heaviest, *limited = (float(row["prediction"]) for row in model.predict(write("new.csv", weights), *UNCHECKED))
    assert len(set(limited)) == 1 and limited[0] > heaviest, (heaviest, limited)

    scaled = {f"x{index}": RNG.normal(size=ROWS).round(2) for index in range(5)}
    model = trained(scaled | {"y": sum(scaled.values())})
    raw = {name: 10 + values for name, values in first(scaled, 2).items()}
    said = run("predict", model.dir, write("new.csv", raw), "-o", "out.csv", code=2).stderr
    assert "'x0'" in said and "most of the table" in said and UNCHECKED[1] in said, said
    assert len(model.predict("new.csv", *UNCHECKED)) == 2
    assert len(model.predict(write("new.csv", first(scaled, 5) | {"x0": [10] * 5, "x1": [10] * 5}))) == 5
    # These lie beyond the range by less than its width.
    lengths = {"x0": (scaled["x0"].max() + np.ptp(scaled["x0"]) * np.linspace(0.6, 0.8, 20)).round(2)}
    said = run("predict", model.dir, write("new.csv", first(scaled, 20) | lengths), code=2).stderr
    assert "'x0'" in said and "scale it as in training" in said, said
    check_rare_pixels()


def check_rare_pixels():
    """A column that was nearly always 0 in training may later have much larger values."""
    table = {"edge": np.where(np.arange(ROWS) % 50, 0, 2), "x": RNG.normal(size=ROWS).round(2)}
    for encoding in ("robust", "basic"):
        model = trained(table | {"y": table["x"] * 2}, "--target", "y", "--set", f"data.columns.encoding={encoding}")
        assert len(model.predict(write("new.csv", {"edge": [255], "x": [0.5]}))) == 1
        assert len(model.predict(write("new.csv", table | {"edge": np.where(np.arange(ROWS) % 20, 0, 255)}))) == ROWS


def names():
    table = parcels() | {"weight_unit": ["kg"] * ROWS}
    model = trained(table)
    said = run("predict", model.dir, write("new.csv", first(table, 1) | {"weight_unit": ["lb"]}), code=2).stderr
    assert "'weight_unit' has 'lb', but training had only 'kg'" in said, said

    table = parcels()
    model = trained(table)
    renamed = {name.replace("kg", "weight"): values for name, values in table.items()}
    assert all("lacks the column 'kg'" in said for said in refusals(model, renamed))
    run("eval", model.dir, "new.csv", *UNCHECKED, code=2)

    write("new.csv", {name.replace("y", "id") if name == "y" else name: values for name, values in table.items()})
    for answer in ("last", "#6"):
        test = ("--set", "data.test.table=new.csv", "--set", f"data.test.target={answer}", "--set", "data.validation=0")
        assert "lacks the column 'y'" in run("eval", model.dir, "run.json", *test, code=2).stderr

    rows = list(zip(*table.values(), strict=True))
    assert model.predict(put("bare.csv", rows)) == model.predict("t.csv")


def negative_values():
    amount = np.exp(RNG.normal(3, 2, ROWS)).round(2)
    table = {"amount": amount, "y": np.log1p(amount)}
    model = trained(table, "--target", "y", "--set", "data.columns.log=amount")
    assert all("negative values" in said for said in refusals(model, table | {"amount": -amount}))
    assert len(model.predict(write("new.csv", {"amount": [-1, *amount[1:]]}))) == ROWS


def bytes_and_floats():
    pixels = RNG.integers(0, 256, (60, 1, 8, 8)).astype("u1")
    forms = {"bytes": pixels, "whole": pixels.astype("f4"), "scaled": pixels.astype("f4") / 255}
    for name, values in forms.items():
        np.save(f"{name}.npy", values)
    for name, other, text in (("bytes", "scaled", "do not run from 0 to 255"), ("scaled", "bytes", "are uint8")):
        np.savez("t.npz", x=forms[name], y=np.arange(60) % 2)
        run("init", "t.npz")
        model = Run("--set", "train.epochs=1")
        assert text in run("predict", model.dir, f"{other}.npy", code=2).stderr
        assert len(model.predict(f"{other}.npy", *UNCHECKED)) == 60 and text in model.log, model.log
        if name == "bytes":
            assert model.predict("bytes.npy") == model.predict("whole.npy") and "warning" not in model.log


def formula_guards():
    classes = ["+ve", "-ve", "=x"]
    x = RNG.uniform(0, 3, ROWS).round(2)
    model = trained({"x": x, "result": [classes[int(value) % 3] for value in x]}, "--label", "result", epochs=40)
    written = [row["prediction"] for row in model.predict("t.csv")]
    assert set(written) == {f"'{name}" for name in classes}
    write("again.csv", {"x": x, "result": written})
    assert json.loads(run("eval", model.dir, "again.csv", "--json").stdout)["test_accuracy"] == 1
    assert trained({"x": x, "result": written}, "--label", "result").schema["classes"] == classes

    ids = ["-x3Fq", "+47 555", "'@shop", "'tis", "-5"]
    np.savez("ids.npz", e=np.eye(5, dtype="f4"), id=ids)
    np.save("unit.npy", np.eye(5, dtype="f4"))
    run("matmul", "ids.npz", "unit.npy", "--standalone", 0, "-o", "ids.csv")
    guarded = [row[0] for row in csv.reader(pathlib.Path("ids.csv").read_text().splitlines())][-5:]
    assert guarded == ["'-x3Fq", "'+47 555", "''@shop", "'tis", "-5"], guarded
    columns = ("--id", "#1", "--vectors", "#2:#6")
    run("nearest", "ids.csv", "ids.csv", *columns, "--top", 1, "--standalone", 0, "-o", "best.npz")
    assert any(values.tolist() == ids for values in np.load("best.npz").values())


if __name__ == "__main__":
    cases = (whole_columns, distant_values, names, negative_values, bytes_and_floats, formula_guards)
    main({case.__name__: in_new_directory(case) for case in cases})
