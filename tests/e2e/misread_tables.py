#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Tables that invite a wrong reading train like their clean twins, or are refused. All data is synthetic."""

import pathlib
import re
import shlex
import unicodedata

import numpy as np
from columns import Flow, noise, write
from gradwire import main
from user_files import Run, in_new_directory, put, run

RNG = np.random.default_rng(4)
UNCHECKED = ("--set", "data.csv.check=false")


def trained(*words):
    run("init", "t.csv", *words)
    return Run("--set", "train.epochs=2")


def refusal(*words):
    pathlib.Path("run.json").unlink(missing_ok=True)
    said = run("init", "t.csv", *words, code=2).stderr
    assert not pathlib.Path("run.json").exists()
    return said


def thousands():
    area = RNG.integers(40, 200, 100)
    write("t.csv", {"area": area, "y": 9 * area})
    clean = trained("--target", "y").hash
    for separator in ";\t":
        put("t.csv", f"area{separator}y\n" + "".join(f"{a}{separator}{9 * a:,}\n".replace(",", ".") for a in area))
        assert "--set data.csv.decimal=comma" in refusal("--target", "y")
        assert trained("--target", "y", "--set", "data.csv.decimal=comma").hash == clean
        assert "read with a decimal point" in trained("--target", "y", *UNCHECKED).log
    put("t.csv", "area;y\n" + "".join(f"{a};{a / 200:.3f}\n" for a in area))  # 0.350 has no thousands
    assert not run("init", "t.csv", "--target", "y").stderr


def markers():
    regions = ["EU", "NA", "APAC", "EU"] * 30
    write("t.csv", {"a": ["?", *noise(119)], "y": regions})
    as_class, as_gap = map(shlex.split, re.findall("--set '[^']*'", refusal("--label", "y")))
    assert trained("--label", "y", *as_class).schema["classes"] == ["APAC", "EU", "NA"]
    assert trained("--label", "y", *as_gap).schema["classes"] == ["APAC", "EU"]
    assert trained("--label", "y", *UNCHECKED).schema["classes"] == ["APAC", "EU"]
    for columns in (
        {"a": ["NA", *noise(119)], "y": regions},  # as R writes its gaps
        {"a": noise(120), "y": ["0", "NA", "1"] * 40},
        {"a": noise(120), "y": ["NA", *["p", "q"] * 59, "p"]},
    ):
        write("t.csv", columns)
        assert "counts as missing" in run("init", "t.csv", "--label", "y").stderr


def spellings():
    cities = RNG.choice(["Lima", "São Paulo", "Évora", "Київ", "1_11", "11_1"], 240).tolist()
    clean = {"city": cities, "a": noise(240), "y": ["Yes" if "a" in city else "No" for city in cities]}
    changes = (str.upper, str.lower, lambda text: unicodedata.normalize("NFD", text).replace(" ", " \u00a0"))
    messy = {
        name: [changes[row % 3](text) if row % 4 == 3 and name != "a" else text for row, text in enumerate(values)]
        for name, values in clean.items()
    }
    write("t.csv", clean)
    expected = trained("--label", "y")
    write("t.csv", messy)
    found = trained("--label", "y")
    assert found.hash == expected.hash and found.schema["classes"] == ["No", "Yes"], found.schema
    assert found.schema["columns"][0]["categories"] == sorted(set(cities))
    assert found.predict("t.csv") == found.predict(write("clean.csv", clean))
    assert trained("--label", "y", *UNCHECKED).schema["classes"] == sorted(set(messy["y"]))
    for classes, options in ((["AA", "Aa", "aa"], UNCHECKED), ([*"ABCDEFGHIJKLMNOP", *"abcdefghijklmnop"], ())):
        write("t.csv", {"a": noise(10 * len(classes)), "y": classes * 10})
        assert trained("--label", "y", *options).schema["classes"] == classes


def subtotals():
    def table(sizes, caption=None):
        rng, text, everything = np.random.default_rng(0), "region,a,y\n", []
        for group, size in enumerate(sizes):
            rows = rng.integers(10, 99, (size, 2))
            everything += rows.tolist()
            text += "".join(f"r{group},{a},{y}\n" for a, y in rows)
            if caption is not None:
                text += "{},{},{}\n".format(caption.format(group), *rows.sum(0))
        put("t.csv", text if caption is None else text + "All,{},{}\n".format(*np.sum(everything, 0)))

    for sizes, caption in (([30, 2, 25, 40], ""), ([1, 30, 3, 40], "r{} Total"), ([20, 30, 9, 40], "Summe")):
        table(sizes)
        clean = trained("--target", "y").hash
        table(sizes, caption)
        found = trained("--target", "y")
        assert found.hash == clean and "skipped 5 rows of totals" in found.log, found.log
        assert len(found.predict("t.csv")) == sum(sizes) + 5
    assert "is used as a sample" in trained("--target", "y", *UNCHECKED).log
    write("t.csv", {"brand": ["Shell", "Total", "BP"] * 40, "a": noise(120), "y": noise(120)})
    assert "totals" not in trained("--target", "y").log


def large_numbers():
    small = RNG.integers(0, 100, 480)
    flow = Flow({"x": 5_000_000_000 + small, "b": noise(480), "y": small}, "--target", "y")
    assert flow.r2() > 0.99 and flow.model.schema["columns"][0]["offset"] == 5e9 + small[:360].min(), flow.said
    assert "data.columns.encoding" in refusal("--target", "y", "--set", "data.columns.encoding=basic")
    assert "subtract 50000000" in refusal("--target", "x")
    assert "offset" not in trained("--target", "y", *UNCHECKED).schema["columns"][0]


def dates_and_units():
    days = [f"0{1 + row % 9}/0{1 + row % 7}/2020" for row in range(60)]
    write("t.csv", {"d": days, "y": noise(60)})
    assert "date_order=day_first or --set data.columns.date_order=month_first" in refusal("--target", "y")
    assert trained("--target", "y", "--set", "data.columns.date_order=day_first").schema["columns"][0]["day_first"]
    months = [f"01/{1 + month % 12:02}/{2015 + month // 12}" for month in range(60)]
    for column in ([day.replace("/", ".") for day in days], months):
        write("t.csv", {"d": column, "y": noise(60)})
        assert trained("--target", "y").schema["columns"][0]["day_first"]
    write("t.csv", {"d": [f"21-{1 + row % 12:02}-{1 + row % 28:02}" for row in range(60)], "y": noise(60)})
    assert "the year first or last" in refusal("--target", "y")

    write("t.csv", {"w": [f"{row} {('kg', 'g')[row % 2]}" for row in range(60)], "b": noise(60), "y": noise(60)})
    assert "several units (kg, g)" in refusal("--target", "y")
    run("init", "t.csv", "--target", "y", "--set", "data.columns.drop=w")
    write("t.csv", {"w": ["1 day", *(f"{row} days" for row in range(2, 61))], "y": noise(60)})
    assert "several units" not in run("init", "t.csv", "--target", "y").stderr


if __name__ == "__main__":
    cases = (thousands, markers, spellings, subtotals, large_numbers, dates_and_units)
    main({case.__name__: in_new_directory(case) for case in cases})
