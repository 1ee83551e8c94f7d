#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Applies each remedy and command that init, or train on its configuration, prints.  All data is synthetic."""

import gzip
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess

import numpy as np
from columns import noise, write
from gradwire import COORDINATOR, PATIENCE, main
from PIL import Image
from user_files import in_new_directory, put, run

ROWS = 120
RNG = np.random.default_rng(3)
AWKWARD = """it's "a", b\\ $x"""
ONE_EPOCH = "--standalone 0 --threads 1 --set train.epochs=1"


def shell(command, code=0):
    done = subprocess.run(["sh", "-c", command], capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == code, f"{command}: exit {done.returncode}\n{done.stderr}"
    return done.stdout + done.stderr


def printed(text, pattern):
    match = re.search(pattern, text)
    assert match, f"{pattern}\n{text}"
    return match[1]


class Init:
    """A run of init, to whose command a remedy can be added."""

    def __init__(self, arguments, code=0):
        self.arguments = arguments
        self.said = shell(f"{shlex.quote(str(COORDINATOR))} init {arguments}", code)
        if code == 0:
            text = re.sub(r"(^|  )// .*", "", pathlib.Path("run.json").read_text(), flags=re.MULTILINE)
            self.columns = json.loads(text)["data"].get("columns", {})
            self.uses = dict(re.findall(r"^  (\S.*?) +\w+ +\d+  (.*)", self.said, re.MULTILINE))

    def apply(self, warning):
        """Adds the option that ends the warning, which must then be gone."""
        options = printed(self.said, re.escape(warning) + ".*run init again with (.*)")
        again = Init(f"{self.arguments} {options}")
        assert warning not in again.said, again.said
        return again

    def changes(self, warning):
        """The columns whose use the remedy changes, with their new uses."""
        again = self.apply(warning)
        assert "left out the unnamed" not in again.said, again.said
        return {
            name: use
            for name, use in again.uses.items()
            if use != self.uses[name] and not (use.startswith("left out") and self.uses[name].startswith("left out"))
        }

    def train(self, options="", code=0):
        command = printed(self.said, r"train it with:\n(.*)")
        return shell(f"{command} {ONE_EPOCH} {options}", code)


def with_marker(values, marker):
    return np.where(np.arange(ROWS) % 9, values, marker)


def identifiers():
    key = f"{AWKWARD} id"
    common = {"shop_id": RNG.integers(5, size=ROWS), "a": noise(ROWS), "empty": [""] * ROWS, "y": noise(ROWS)}
    numbers = {"": range(ROWS), key: RNG.permutation(ROWS), "2024": range(1, ROWS + 1)}
    categories = {
        "user_id": np.arange(ROWS) % 100,
        "serial, printed": [f"s{row}" for row in range(ROWS)],
        "part": [7 * row if row % 3 else f"A{row}" for row in range(ROWS)],
    }
    write("t.csv", numbers | categories | common)
    first = Init("t.csv --target y")
    for name in ("#1", key, "2024"):
        assert first.changes(f"column '{name}' looks like an identifier") == {name: "feature"}
    for name in categories:
        assert first.changes(f"column '{name}' looks like an identifier") == {name: "categorical feature"}
    first.apply(f"column '{key}' looks like an identifier").train()

    write("t.csv", {key: RNG.permutation(ROWS)} | common)
    for arguments in ("t.csv --target y", "t.csv --target y --set data.columns.drop=a"):
        assert Init(arguments).changes("looks like an identifier") == {key: "feature"}
    write("t.csv", {"": range(ROWS)} | common)
    assert Init("t.csv --target y").changes("looks like an identifier") == {"#1": "feature"}


def sentinels():
    doubtful = f"{AWKWARD}=2"
    columns = {
        AWKWARD: with_marker(noise(ROWS), -999),
        doubtful: with_marker(noise(ROWS), -200),
        "amount": with_marker(np.exp(2 * noise(ROWS)), -9999),
        "y": with_marker(noise(ROWS), -999),
    }
    write("t.csv", columns)
    first = Init("t.csv --target y")
    assert first.columns["log"] == ["amount"], first.said
    assert first.changes(f"-999 in column '{AWKWARD}' counts as missing") == {AWKWARD: "feature"}
    assert first.changes("-999 in column 'y' counts as missing") == {"y": "target"}
    assert first.changes("-9999 in column 'amount' counts as missing") == {"amount": "feature"}
    assert first.changes("stands apart") == {doubtful: "-200 means missing, with a flag for missing values"}
    first.apply("stands apart").train()

    many = {f"the sensor with the number {idx}": with_marker(noise(ROWS), -999) for idx in range(40)}
    write("t.csv", many | {doubtful: columns[doubtful], "y": noise(ROWS)})
    first = Init("t.csv --target y")
    item = printed(first.said, "add (.*) to data.columns.sentinels in the configuration")
    config = pathlib.Path("run.json")
    config.write_text(config.read_text().replace('"sentinels": [', f'"sentinels": [{json.dumps(item)}, '))
    first.train()
    config.unlink()
    assert first.apply("counts as missing").columns["sentinels"] == []


def leaks():
    serial = 1000 + np.cumsum(RNG.integers(1, 30, ROWS))
    others = {"row_id": RNG.permutation(ROWS), "a": noise(ROWS), "b": noise(ROWS)}
    write("t.csv", {AWKWARD: serial, **others, "y": np.repeat(["p", "q"], ROWS // 2)})
    for options in ("", "--set data.columns.drop=a", "--set 'data.columns.drop=[]'", "--set data.columns.keep=#1,a"):
        first = Init(f"t.csv --label y {options}", code=0 if "keep" in options else 2)
        assert first.apply("gives the answer away").uses[AWKWARD] == "left out as requested", options
    kept = Init("t.csv --label y", code=2).apply("is a real feature")
    assert kept.columns["keep"] == [AWKWARD, "a", "b"], kept.columns


def notations():
    """Numbers within text are not lost silently, and text that says nothing about the answer is still left out."""
    sizes, other = RNG.uniform(100, 9000, ROWS), noise(ROWS)
    for spell in (
        lambda size: f"USD {size:,.2f}",
        lambda size: f"np.float64({size:.2f})",
        lambda size: f"{size / 1000:.2f}K" if size > 1000 else f"{size:.1f}",
        lambda size: f"{size / 1000:.3f} kg" if size > 2000 else f"{size:.1f} g",
        lambda size: f"{abs(size - 5000):.2f}" + "-" * int(size < 5000),
        lambda size: f"{int(size // 60)}:{int(size % 60):02}",
    ):
        write("t.csv", {"size": list(map(spell, sizes)), "a": other, "y": sizes / 1000 + other})
        advice = "write them as plain numbers"
        again = follow("t.csv --target y", advice, "--set data.columns.drop=size", code=2)
        assert again.uses["size"] == "left out as requested"
    for keys in ([f"v{size:.2f}" for size in sizes[::-1]], [f"K{size:.0f}" for size in sizes]):
        write("t.csv", {"size": keys, "a": other, "y": sizes / 1000 + other})
        assert "identifier" in Init("t.csv --target y").uses["size"]


def follow(arguments, advice, options, code=0):
    """The advice names a setting in words.  It must be gone once `options` apply that setting."""
    first = Init(arguments, code)
    assert advice in first.said, first.said
    again = Init(f"{arguments} {options}")
    assert advice not in again.said, again.said
    return again


def formats():
    rows = "".join(f"{row % 7}.5,{row % 5},{'pq'[row % 2]}\n" for row in range(40))
    exact = "--set data.csv.layout=exact"
    put("t.csv", f"a,b,y\n{rows}Total,80,q\n".replace(".5", "x"))
    assert "41 rows" in follow("t.csv --label y", "to keep it, set data.csv.layout to exact", exact).said
    put("t.csv", f"a,b,y\n{rows}" + "# 7,1,p\n" * 10)
    assert "50 rows" in follow("t.csv --label y", "as rows, set data.csv.layout to exact", exact).said
    put("t.csv", f"one,two,three\na,b,y\n{rows}")
    follow("t.csv --label y", "set data.csv.skip_lines to 1", "--set data.csv.skip_lines=1", code=2)
    put("t.csv", "a;b;y\n" + "".join(f"1.{200 + row};{row % 5};{'pq'[row % 2]}\n" for row in range(40)))
    follow("t.csv --label y", "--set data.csv.decimal=comma", "--set data.csv.decimal=comma", code=2)
    write("t.csv", {"a": [f"1,{200 + row}" for row in range(40)], "y": noise(40).astype(int)})
    for mark, kind in (("point", "integer"), ("comma", "number")):
        option = f"--set data.csv.decimal={mark}"
        assert re.search(rf"a +{kind}", follow("t.csv --target y", option, option, code=2).said)
    put("t.csv", f"0,1,2\n{rows}".replace("p", "0").replace("q", "1"))
    for answer, count in (("yes", 40), ("no", 41)):
        again = follow("t.csv --label last", "set data.csv.header to yes or no", f"--set data.csv.header={answer}")
        assert f"{count} rows" in again.said, again.said
    put("t.csv", f"a,b,y\n{rows}".replace("p", "表").encode("shift_jis"))
    again = follow("t.csv --label y", "--set data.csv.encoding=", "--set data.csv.encoding=SHIFT_JIS", code=2)
    assert "表" in again.said, again.said
    write("t.csv", {"day": [f"0{1 + row % 9}/0{1 + row % 7}/2020" for row in range(40)], "y": noise(40)})
    option = "--set data.columns.date_order=day_first"
    follow("t.csv --target y", option, option, code=2)
    write("t.csv", {"kind": ["a", "b", "c", "#DIV/0!"] * 10, "y": noise(40)})
    unset = "t.csv --target y --set data.csv.errors_missing=false"
    follow(unset, "set data.csv.errors_missing", "--set data.csv.errors_missing=true")


def cells():
    write("t.csv", {"a": [*noise(120), *["1.2x"] * 10], "b": noise(130), "y": noise(130)})
    for options in ("data.csv.missing=1.2x", "data.columns.categorical=a", "data.columns.drop=a"):
        follow("t.csv --target y", options.partition("=")[0], f"--set {options}", code=2)
    write("t.csv", {"grade": ["1", "2", "x"] * 20, "b": ["NA", *noise(59)], "y": noise(60)})
    empty = "t.csv --target y --set 'data.columns.categorical=[]'"
    follow(empty, "list it and the file's other markers in data.csv.missing", "--set data.csv.missing=x,NA")
    write("t.csv", {"a": ["?", "\\N", *noise(58)], "region": ["EU", "NA", "APAC"] * 20})
    option = r"""--set 'data.csv.missing=["","?","\\N"]'"""
    again = follow("t.csv --label region", f"for a class, use {option}", option, code=2)
    assert "3 classes" in again.said and re.search(r"a +number +2", again.said), again.said


def passed_to_train():
    """A setting that changes the model's size gets an error whose remedy works."""
    write("t.csv", {"kind": ["u", "NA", "w"] * 20, "b": noise(60), "y": noise(60)})
    first, markers = Init("t.csv --target y"), """--set 'data.csv.missing=[""]'"""
    assert "unless data.csv.missing lists other markers" in first.train()
    size = printed(first.train(markers, code=2), r"set model.input to (\[\d+\]), or run init again")
    first.train(f"{markers} --set 'model.input={size}'")
    Init(f"t.csv --target y {markers}").train()


def encodings():
    write("t.csv", {"nearly": [0.001 * (row == 5) for row in range(320)], "b": noise(320), "y": noise(320)})
    advice = "to use them, set data.columns.encoding to basic"
    follow("t.csv --target y", advice, "--set data.columns.encoding=basic").train()
    write("t.csv", {AWKWARD: [f"t{row % 1100}" for row in range(3300)], "b": noise(3300), "y": noise(3300)})
    basic = "t.csv --target y --set data.columns.encoding=basic"
    assert "more than 1000 different values, the limit for categories\n" in Init(basic).said
    kept = f"{basic} --set 'data.columns.drop=[]'"
    follow(kept, "add it to data.columns.drop", "--set data.columns.drop=#1", code=2)
    follow(kept, "set data.columns.encoding to robust", "--set data.columns.encoding=robust", code=2)


def answers():
    write("t.csv", {"a": noise(ROWS), "same": [1] * ROWS, AWKWARD: ["p", "q"] * (ROWS // 2)})
    error = Init("t.csv --label same", code=2).said
    name, option = printed(error, "did you mean '(.*)'"), printed(error, r"Set (\S+)")
    assert Init(f"t.csv {option} {shlex.quote(name)}").uses[AWKWARD] == "label"
    assert "use label instead of target" in Init(f"t.csv --target {shlex.quote(AWKWARD)}", code=2).said

    write("t.csv", {"a": noise(ROWS), "price": (200 + 50 * noise(ROWS)).astype(int)})
    assert "use init --target instead of --label" in Init("t.csv --label price").said
    first = Init("t.csv --target price --set data.validation=0")
    assert "test_loss" not in first.train(printed(first.said, "to train on all samples, pass (.*) to train"))

    write("t.csv", {"a": noise(ROWS), "y": ["rare" if row % 8 == 0 else "usual" for row in range(ROWS)]})
    first = Init("t.csv --label y")
    options = printed(first.train("--set train.epochs=5"), "never predicts class rare; try (.*)")
    assert "never predicts class rare" not in first.train(f"--set train.epochs=5 {options}")


def images():
    os.mkdir("photos")
    names = [f"{row}.png" for row in range(20)]
    for name in names:
        Image.fromarray(RNG.integers(256, size=(8, 8), dtype=np.uint8)).save(f"photos/{name}")
    write("t.csv", {AWKWARD: [f"photos/{name}" for name in names], "a": noise(20), "y": ["p", "q"] * 10})
    uses = Init("t.csv --label y").apply("other columns are not features").uses
    assert uses[AWKWARD] == "left out as requested" and uses["a"] == "feature", uses
    os.mkdir("lists")
    write("lists/t.csv", {"image": names, "y": ["p", "q"] * 10})
    os.rename("photos", "lists/first")
    shutil.copytree("lists/first", "lists/second")
    error = Init("lists/t.csv --label y", code=2).said
    folder, option = printed(error, "could be in '(.*?)'"), printed(error, "use (--set .*=)FOLDER")
    Init(f"lists/t.csv --label y {option}{folder}")
    os.rename("lists/first", "photos")
    put("photos/3.png", "not an image")
    error = Init("t.csv --label y", code=2).said
    Init("t.csv --label y " + printed(error, "cannot be read, use (--set .*)")).train()


def several_machines():
    """The command has `auto` only for data on which that keeps the quality."""
    out = shlex.quote(f"-{AWKWARD}.json")

    def command_for(labels):
        write("t.csv", {"a": labels + noise(len(labels)) / 4, "y": labels})
        report = shell(f"{shlex.quote(str(COORDINATOR))} init t.csv --label y -o {out}")
        return printed(report, r"on several machines.*\n(.*)")

    assert "auto" not in command_for(np.arange(2000) % 2)
    assert "auto" not in command_for((np.arange(4000) < 300).astype(int))
    assert command_for((np.arange(4000) < 500).astype(int)).endswith("--nodes 4 --set train.strategy=auto")
    command = command_for(np.arange(26000) % 2)
    assert command.endswith("--nodes 4 --set train.strategy=auto"), command
    shell(command.replace("--nodes 4", "--standalone 4 --threads 1 --set train.epochs=1 --out run"))
    assert json.loads(pathlib.Path("run/config.json").read_text())["train"]["strategy"] == "auto"


def table_parts():
    header, rows = "a,b,y\n", [f"{row}.5,{row % 5},{'pq'[row % 2]}\n" for row in range(30)]
    thirds = ["".join(rows[start : start + 10]) for start in (0, 10, 20)]
    headed = [header + third for third in thirds]
    reordered = "".join(",".join(reversed(line.split(","))) + "\n" for line in headed[1].splitlines())

    def folder(name, files):
        for path, text in files.items():
            pathlib.Path(name, path).parent.mkdir(parents=True, exist_ok=True)
            put(f"{name}/{path}", gzip.compress(text.encode()) if path.endswith(".gz") else text)
        return name

    def joined(error):
        assert "is a folder of CSV files" in error and error.count("\n") == 1, error
        command = printed(error, "use the result: (.*)")
        shell(command)
        return pathlib.Path(shlex.split(command)[-1]).read_text()

    def parts(pattern, texts):
        return {pattern.format(idx): text for idx, text in enumerate(texts)}

    spark = {"_SUCCESS": "", ".part-00000.csv.crc": "x", "part-00009.csv": ""}
    cases = {
        "spark.csv": (spark | parts("part-0000{}-c000.csv", thirds), "".join(rows)),
        "spark with a header": (spark | parts("part-0000{}.csv", [header, *headed]), header + "".join(rows)),
        "dask": (parts("{}.part", headed), header + "".join(rows)),
        f"[{AWKWARD}]": (parts("month {}.csv", [text.rstrip() for text in headed]), header + "".join(rows)),
        "packed": (parts("part-0000{}.csv.gz", headed), header + "".join(rows)),
        "packed rows": (parts("part-0000{}.csv.gz", thirds), "".join(rows)),
        "years": (parts("year=202{}/part-00000.csv", headed), header + "".join(rows)),
        "splits": (parts("train/{}.csv", headed) | {"test/0.csv": headed[0]}, header + "".join(rows)),
    }
    for name, (files, expected) in cases.items():
        assert joined(run("init", folder(name, files), code=2).stderr) == expected, name
    error = run("init", folder("other columns", parts("{}.csv", [headed[0], reordered])), code=2).stderr
    assert "their columns differ" in error and "pandas.concat" in error, error
    error = run("init", folder("contest", {"train.csv": headed[0], "test.csv": headed[1]}), code=2).stderr
    assert shlex.split(printed(error, "use this one: (.*)")) == [os.path.realpath("contest/train.csv")], error
    put("contest/0.png", "an image")
    assert "CSV" not in run("init", "contest", code=2).stderr

    model = {"input": [2], "layers": [{"dense": 2}], "loss": "cross_entropy"}
    for key in ("table", "folder"):
        put("run.json", json.dumps({"model": model, "data": {"train": {key: "dask"}}}))
        assert joined(run("train", "run.json", "--standalone", 0, code=2).stderr) == header + "".join(rows)

    table = put("whole.csv", header + "".join(rows))
    put("run.json", json.dumps({"model": model, "data": {"train": {"table": table}}, "train": {"epochs": 1}}))
    run("train", "run.json", "--standalone", 0, "--out", "run")
    test_set = f"data.test.table={os.path.abspath('dask')}"
    for words in (("predict", "run", "dask"), ("eval", "run", "dask"), ("eval", "run", "--set", test_set)):
        assert joined(run(*words, code=2).stderr) == header + "".join(rows), words

    # Looking for the cause must not open a named pipe again.
    os.mkfifo("pipe")
    for text in ("{", json.dumps({"model": model | {"input": [3]}, "data": {"train": {"table": table}}})):
        put("text", text)
        shell(f"cat text > pipe & exec {shlex.quote(str(COORDINATOR))} train pipe --standalone 0", code=2)


if __name__ == "__main__":
    CASES = (
        identifiers,
        sentinels,
        leaks,
        notations,
        formats,
        cells,
        passed_to_train,
        encodings,
        answers,
        images,
        several_machines,
        table_parts,
    )
    main({case.__name__: in_new_directory(case) for case in CASES})
