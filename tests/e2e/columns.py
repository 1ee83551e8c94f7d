#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Awkward columns, from init's defaults to predictions for new rows.  All data is synthetic."""
import csv
import datetime
import json
import pathlib

import numpy as np
from federated import federate, predictions, preprocessing
from gradwire import Place, main
from user_files import Run, in_new_directory, run

RNG = np.random.default_rng(1)


def noise(count):
    return RNG.normal(size=count).round(2)


def write(name, columns):
    with open(name, "w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows([columns, *zip(*columns.values(), strict=True)])
    return name


class Flow:
    """Trains on the first three quarters of the rows, and predicts the rest."""

    def __init__(self, columns, *words, epochs=20, predict=(), **changed):
        cut = len(next(iter(columns.values()))) * 3 // 4
        self.new = {name: values[cut:] for name, values in columns.items()}
        self.new.update({name: [change(v) for v in self.new[name]] for name, change in changed.items()})
        done = run("init", write("t.csv", {name: values[:cut] for name, values in columns.items()}), *words)
        self.said = done.stdout + done.stderr
        self.model = Run("--set", f"train.epochs={epochs}")
        self.columns = json.loads((self.model.dir / "config.json").read_text())["data"]["columns"]
        self.rows = self.model.predict(write("new.csv", self.new), *predict)

    def accuracy(self, name="y", key="prediction"):
        return np.mean([row[key] == str(y) for row, y in zip(self.rows, self.new[name], strict=True)])

    def numbers(self):
        return np.array([float(row["prediction"]) for row in self.rows])

    def r2(self, scale=np.asarray):
        y = scale(self.new["y"])
        return 1 - np.mean((scale(self.numbers()) - y) ** 2) / np.var(y)


def constants_and_ranges():
    b = noise(320)
    columns = {"year": [2023] * 320, "nearly": [0.001 * (i == 5) for i in range(320)],
               "narrow": (5e4 + noise(320) / 10).round(2), "site": ["east"] * 320, "b": b, "y": (b > 0).astype(int)}
    flow = Flow(columns, "--label", "y", year=lambda _: 2024, nearly=lambda _: 9, site=lambda _: "west",
                narrow=lambda value: 52000 if value > 5e4 + 0.2 else value)
    assert flow.accuracy() > 0.9 and "without effect: year, nearly" in flow.said, flow.said
    assert "far outside its training range (49999" in flow.model.log, flow.model.log

    share = RNG.integers(0, 100, 320)
    for encoding in ("robust", "basic"):
        flow = Flow({"share": [f"{s}%" for s in share], "b": b, "c": [1] * 320, "y": 100 + share}, "--target", "y",
                    "--set", f"data.columns.encoding={encoding}", share=lambda text: text[:-1],
                    predict=("--set", "data.check_values=false"))
        assert "'share' has" in flow.model.log and "training range (0 to 0.9" in flow.model.log, flow.model.log
        assert ("distort predictions: c" in flow.said) == (encoding == "basic"), flow.said
        assert encoding == "basic" or 50 < flow.numbers().min() < flow.numbers().max() < 280


def gaps_and_sentinels():
    marked = RNG.random(320) < 0.4
    for mark in ("x", "1"):
        flow = Flow({"member": np.where(marked, mark, ""), "b": noise(320), "y": marked.astype(int)}, "--label", "y")
        assert flow.accuracy() == 1, flow.said
    level = noise(480)
    for share, sentinel in ((0.05, -9999), (0.4, 999.9)):
        lost = RNG.random(480) < share
        flow = Flow({"level": np.where(lost, sentinel, level), "b": noise(480),
                     "y": np.where(lost, 2, level > 0)}, "--label", "y")
        assert flow.columns["sentinels"] == [f"level={sentinel}"] and flow.accuracy() > 0.9, flow.said
        assert "far outside" not in flow.model.log, flow.model.log
    lost[360:] = False
    flow = Flow({"level": level, "y": np.where(lost, -999, 5 + level)}, "--target", "y")
    assert flow.r2() > 0.95 and f"skipped {lost.sum()} rows" in flow.said, flow.said
    np.save("new.npy", np.array(flow.new["level"])[:, None])
    assert flow.model.predict("new.npy") == flow.rows


def dates_and_amounts():
    days = [datetime.datetime(2021, 1, 1) + datetime.timedelta(days=i) for i in range(560)]
    sold = np.array([40 + 40 * (day.weekday() >= 5) for day in days]) + noise(560)
    for spelling in ("%Y-%m-%d", "%d.%m.%Y", "%m/%d/%y", "%b %d, %Y", "%Y%m%d"):
        flow = Flow({"when": [day.strftime(spelling) for day in days], "b": noise(560), "y": sold}, "--target", "y")
        assert flow.columns["dates"] == ["when"] and flow.r2() > 0.9, (spelling, flow.r2(), flow.said)
    times = [days[0] + datetime.timedelta(minutes=int(m)) for m in RNG.integers(0, 10**6, 800)]
    flow = Flow({"at": times, "y": [int(8 <= time.hour < 18) for time in times]}, "--label", "y")
    assert flow.accuracy() > 0.95, flow.said
    minutes = RNG.integers(1, 60, 800)
    ends = [time + datetime.timedelta(minutes=int(m)) for time, m in zip(times, minutes, strict=True)]
    flow = Flow({"start": times, "end": ends, "y": minutes}, "--target", "y")
    assert flow.columns["elapsed"] == ["end"] and flow.r2() > 0.9, (flow.r2(), flow.said)

    a, size = noise(480), np.exp(2 * noise(480))
    flow = Flow({"a": a, "size": size, "y": 100 * np.exp(a) * np.sqrt(size)}, "--target", "y")
    assert flow.columns["log"] == ["size", "y"] and flow.numbers().min() > 0 and flow.r2(np.log) > 0.95, flow.said
    days = np.arange(1, 321)
    flow = Flow({"day": days, "b": noise(320), "y": days / 10 + noise(320)}, "--target", "y")
    assert "drop" not in flow.columns, flow.said


def codes_and_words():
    shop, good = RNG.integers(0, 40, 640), RNG.integers(0, 2, 1100)
    for name in ("storeId", "shop"):
        flow = Flow({name: shop, "age": RNG.integers(20, 60, 640), "y": good[shop]}, "--label", "y")
        assert flow.columns["categorical"] == [name] and flow.accuracy() > 0.95, flow.said
    town = RNG.integers(0, 1100, 6000)
    flow = Flow({"town": [f"t{t}" for t in town], "y": good[town]}, "--label", "y", epochs=3)
    assert flow.accuracy() > 0.9, flow.said
    filler = ["box", "late", "order", "seller", "lid", "week", "colour", "size"]
    reviews = [" ".join(RNG.choice(filler, 5)) + (", Broken!", ', "great"')[y] for y in good[:400]]
    flow = Flow({"review": reviews, "y": good[:400]}, "--label", "y")
    assert flow.columns["text"] == ["review"] and flow.accuracy() == 1, flow.said
    np.save("new.npy", np.ones((2, 1)))
    assert "'review' is not numeric" in run("predict", flow.model.dir, "new.npy", code=2).stderr
    texts = [" ".join(f"w{i}" for i in RNG.integers(0, 1500, 80)) + " refund" * y for y in good[:400]]
    assert Flow({"note": texts, "y": good[:400]}, "--label", "y").accuracy() > 0.95
    names = [f"N{i} {('Garage', 'Bakery')[y]}" for i, y in enumerate(good[:200])]
    assert Flow({"name": names, "b": noise(200), "y": good[:200]}, "--label", "y").accuracy() > 0.95


def labels():
    a, b = noise(320), noise(320)
    columns = {"a": a, "b": b, "wet": (a > 0).astype(int), "cold": (b > 0).astype(int)}
    for flag in ("--label", "--target"):
        flow = Flow(columns, flag, "wet,cold")
        assert min(flow.accuracy(name, f"prediction_{name}") for name in ("wet", "cold")) > 0.9, flow.rows
        assert all(0 <= float(row["probability_wet"]) <= 1 for row in flow.rows)
    assert "use --target" in run("init", "t.csv", "--label", "a,wet", code=2).stderr

    y, serial = np.repeat(["p", "q"], 160), 1000 + np.cumsum(RNG.integers(1, 30, 320))
    done = run("init", write("t.csv", {"sample": serial, "b": b, "y": y}), "--label", "y", code=2)
    assert "'sample' alone gives the answer away" in done.stderr, done
    assert "input [18]" in run("init", "t.csv", "--label", "y", "--set", "data.columns.keep=sample,b").stdout
    order = RNG.permutation(320)
    done = run("init", write("t.csv", {"sample": serial[order], "b": b, "y": y[order]}), "--label", "y", code=2)
    assert "'sample' alone gives the answer away" in done.stderr, done.stderr
    done = run("init", write("t.csv", {"sample": serial, "b": b, "y": y[order]}), "--label", "y")
    assert "input [18]" in done.stdout and not done.stderr, done

    answers = ((np.where(a > 0, "yes", "no"), "--label"), ((a > 0).astype(int), "--label"), (a, "--target"))
    for answer, option in answers:
        write("t.csv", {"b": b, "outcome": answer, "y": answer})
        error = run("init", "t.csv", option, "y", code=2).stderr
        assert "'outcome' alone gives the answer away; if it is a copy" in error, error
        for remedy in ("drop=outcome", "keep=b,outcome"):
            run("init", "t.csv", option, "y", "--set", f"data.columns.{remedy}")
        run("init", write("t.csv", {"b": b, "earlier": np.roll(answer, 1), "y": answer}), option, "y")

    dose = np.arange(1, 321)
    response = {"b": b, "y": 2 * dose + 20 * a}
    done = run("init", write("t.csv", {"dose": dose} | response), "--target", "y", code=2)
    assert "'dose' alone gives the answer away" in done.stderr, done.stderr
    run("init", "t.csv", "--target", "y", "--set", "data.columns.keep=dose,b")
    rows = Run().predict(write("new.csv", {"dose": [50, 250], "b": [0, 0]}))
    assert np.allclose([float(row["prediction"]) for row in rows], [100, 500], atol=30), rows
    for name in ("id", "order_id", ""):
        done = run("init", write("t.csv", {name: dose} | response), "--target", "y")
        assert "looks like an identifier" in done.stdout, done

    write("t.csv", {"a": a, "region": ["EU", "NA", "APAC", "EU"] * 80})
    error = run("init", "t.csv", "--label", "region", code=2).stderr
    assert "the label 'NA' in 80 rows" in error and """--set 'data.csv.missing=[""]'""" in error, error
    assert "3 classes" in run("init", "t.csv", "--label", "region", "--set", 'data.csv.missing=[""]').stdout
    write("t.csv", {"a": a, "price": (200 + 50 * a).astype(int)})
    assert "--target" in run("init", "t.csv", "--label", "price").stderr


def guesses():
    """What init loses is named with its key, doubtful values stay, and a setting that is not obeyed gets a warning."""
    b = noise(60)
    write("t.csv", {"row": range(60), "level": np.where(np.arange(60) % 7, noise(60), -200),
                    "price": [*range(10, 69), 999], "grade": ["1", "2", "x"] * 20,
                    "y": np.where(np.arange(60) % 9, b, -999)})

    def init(*settings):
        words = [word for setting in settings for word in ("--set", f"data.{setting}")]
        return run("init", "t.csv", "--target", "y", *words)

    said = init().stderr
    for part in ("'row' looks like an identifier and is left out; to use it as a number",
                 "-999 in column 'y' counts as missing, so its rows are skipped; if it is a real value",
                 "-200 in column 'level' stands apart", "999 in column 'price' stands apart"):
        assert part in said, said
    assert '"sentinels": ["y=-999"]' in pathlib.Path("run.json").read_text()
    assert not init("columns.drop=[]", "columns.sentinels=[]").stderr
    assert "'row'" not in init("columns.log=row").stderr
    assert "column 'grade' mixes numbers and text" in init("columns.categorical=[]").stderr
    init("columns.categorical=level")
    assert '"categorical": ["level", "grade"]' in pathlib.Path("run.json").read_text()
    init("columns.keep=level", "columns.drop=row,y", "columns.categorical=y,row")
    assert "'y' is in data.columns.drop" in run("init", "t.csv", "--set", "data.columns.drop=y").stderr
    warning = init("validation=0").stderr
    assert "warning: data.validation is 0" in warning and "to train on all samples" in warning
    assert '"validation": 0.2' in pathlib.Path("run.json").read_text()
    assert "data.csv.sheet does not apply" in init("csv.sheet=2023").stderr

    write("t.csv", {"day": [f"2020-01-{10 + row % 9}" for row in range(60)], "level": noise(60), "y": b})
    for first, second in (("dates", "text"), ("categorical", "dates"), ("categorical", "text")):
        said = init(f"columns.{first}=#1", f"columns.{second}=day").stderr
        assert f"{second} does not apply to column 'day', which is also in data.columns.{first}" in said, said
    assert "keep does not apply to column 'day'" in init("columns.keep=day,level", "columns.drop=day").stderr

    write("t.csv", {"part_id": [7 * row if row % 3 else f"A{row}" for row in range(60)], "level": noise(60), "y": b})
    assert "'part_id' looks like an identifier" in init("columns.mark_missing=part_id").stderr

    pathlib.Path("t.csv").write_text("".join(f'{{"a": {row % 7}, "y": {row % 5}}}\n' for row in range(60)))
    assert "data.csv.skip_lines does not apply" in init("csv.skip_lines=1").stderr
    assert "data.csv.header does not apply" in init("csv.header=false").stderr


def shared_bins():
    def chosen(count, option, setting=""):
        columns = {f"x{i}": noise(1000) for i in range(count)} | {"flag": RNG.integers(0, 2, 1000)}
        columns["y"] = noise(1000) if option == "--target" else RNG.integers(0, 3, 1000)
        run("init", write("t.csv", columns), option, "y", *(("--set", f"data.columns.{setting}") if setting else ()))
        line = next(line for line in pathlib.Path("run.json").read_text().splitlines() if '"columns"' in line)
        written = json.loads(line.partition(":")[2].rstrip(","))
        return len(written.get("binned", [])), written.get("bins")

    assert [chosen(count, "--label") for count in (3, 5, 32, 33)] == [(3, 16), (5, 12), (32, 2), (0, None)]
    assert chosen(33, "--target") == (33, 7)
    assert chosen(33, "--label", "bins=5") == (33, 5)
    assert chosen(33, "--label", "binned=x0,x1,x2,x3,x4") == (5, 16)


def mixed_table(count, shift=0):
    dose, day = noise(count), RNG.integers(0, 700, count)
    return {"dose": np.where(RNG.random(count) < 0.1, -999, shift + dose),
            "seen": np.datetime64("2020-01-01") + day, "ward": RNG.choice(["east", "north", "west"], count),
            "note": [" ".join(RNG.choice(list("abcdefghijkl"), RNG.integers(3, 9))) for _ in range(count)],
            "y": np.where(dose > 0, "better", "worse")}


def on_nodes():
    """Packed samples travel to nodes, and federated sites encode their own."""
    binned = ("--set", "data.columns.binned=dose,seen")
    run("init", write("t.csv", mixed_table(200)), "--label", "y", *binned)
    alone, spread = (Run("--set", "train.epochs=2", "--set", "train.leaf=8", nodes=n) for n in (0, 2))
    assert alone.hash == spread.hash and alone.schema["version"] == 2
    config = json.loads((alone.dir / "config.json").read_text())
    with Place(train=1, test=1) as place:
        sites = [mixed_table(200, shift=500) for _ in range(2)]  # far from the template's doses
        offers = [pathlib.Path(write(place.path / f"{i}.csv", site)).name for i, site in enumerate(sites)]
        place.config = {"model": config["model"], "data": {**config["data"], "validation": 0},
                        "train": {"strategy": "federated", "epochs": 10, "batch": 16, "checkpoint_every": 0,
                                  "optimizer": {"name": "adam", "lr": 0.003}, "federated": {"aggregation": "plain"}}}
        place.write()
        error = place.train("bad", "--listen", "127.0.0.1:0", expect=2)[1]
        assert "column 'note' needs the most frequent words" in error, error
        federate(place, "words", offers, "--set", f"train.init={alone.dir.resolve()}/model.safetensors")
        assert preprocessing(place, "words")["features"] == alone.schema["features"]
        words = next(column for column in alone.schema["columns"] if column["role"] == "text")
        place.config["model"]["input"][0] -= len(words["categories"])
        place.config["data"]["columns"] |= {"text": [], "drop": ["note"]}
        place.write()
        federate(place, "fed", offers)
        doses = np.concatenate([site["dose"] for site in sites])
        low, median, high = np.percentile(doses[doses != -999], [25, 50, 75])
        scale = (high - low) / 1.349
        np.testing.assert_allclose(preprocessing(place, "fed")["features"][0], [median, scale], 0, scale / 10)
        assert np.mean(predictions(place, "fed", offers[0]) == sites[0]["y"]) > 0.85


if __name__ == "__main__":
    main({case.__name__: in_new_directory(case) for case in (
        constants_and_ranges, gaps_and_sentinels, dates_and_amounts, codes_and_words, labels, guesses, shared_bins,
        on_nodes)})
