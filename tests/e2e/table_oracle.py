#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""A generated table gives the result of its plain twin, or is refused with a remedy that gives that result.

The twin has words for the codes and the blanks, the units of training, and UTF-8. Its words sort as the codes do, so
both tables must train to the same bits. Usage: table_oracle.py SEEDS [CASE...]
"""

import json
import pathlib
import re
import shlex
import sys

import numpy as np
from columns import write
from gradwire import main
from user_files import Run, in_new_directory, put, run, write_tensors

ROWS = 480
UNCHECKED = ("--set", "data.csv.check=false")


def trained(table, *words):
    run("init", write("t.csv", table), *words)
    return Run("--set", "train.epochs=1")


def refusal(table, *words):
    pathlib.Path("run.json").unlink(missing_ok=True)
    said = run("init", write("t.csv", table), *words, code=2).stderr
    assert not pathlib.Path("run.json").exists()
    return said


def remedies(said):
    return [shlex.split(option) for option in re.findall(r"--set (?:'[^']*'|\S+)", said)]


def measured(rng):
    return rng.normal(size=ROWS).round(3)


def renamed(codes, picks):
    """The codes that `picks` selects, and words in their place. A pick of -1 is a gap."""
    words = [f"c{rank:03}" for rank in range(len(codes))]
    return [np.array([*map(str, names), ""])[picks] for names in (codes, words)]


def without_rows(table, is_left_out):
    return {name: values[~is_left_out] for name, values in table.items()}


def long_codes(rng, seed):
    """Barcodes and account numbers. They are codes even if the answer does not show that."""
    digits = (13, 9, 20, 11, 16, 10)[seed % 6]
    makers = rng.choice(np.arange(300, 999), rng.integers(2, 5), replace=False).tolist()
    items = rng.choice(30, rng.integers(2, 20), replace=False).tolist()
    codes = sorted(maker * 10 ** (digits - 3) + item for maker in makers for item in [*items, items[0] + 30])
    picks, x = rng.integers(-(seed % 2), len(codes), ROWS), measured(rng)
    effect = rng.normal(size=len(codes))[picks]
    y = (effect * x if rng.random() < 0.5 else effect + x).round(3)
    coded, plain = renamed(codes, picks)
    assert trained({"item": coded, "x": x, "y": y}, "--target", "y").hash == (
        trained({"item": plain, "x": x, "y": y}, "--target", "y").hash
    )
    if digits > 9:  # A list of the user's replaces the choice of init.
        said = refusal({"item": coded, "x": x, "y": y}, "--target", "y", "--set", "data.columns.categorical=[]")
        assert "'item'" in said and "data.columns.categorical" in said, said


def unordered_codes(rng, seed):
    """Diagnoses, and the items of one maker. Only the answers tell them from measurements."""
    numbers = np.sort(rng.choice(np.arange(10_000, 99_999), 60, replace=False)).tolist()
    codes = [400_000_000 + number // 100 for number in numbers] if seed % 2 else [number / 100 for number in numbers]
    codes = sorted(set(codes))
    picks, x = rng.integers(len(codes), size=ROWS), measured(rng)
    effect = rng.normal(size=len(codes))[picks]
    option, y = ("--target", (effect + x / 5).round(3)) if seed % 3 else ("--label", np.where(effect > 0, "p", "q"))
    coded, plain = renamed(codes, picks)
    assert trained({"item": coded, "x": x, "y": y}, option, "y").hash == (
        trained({"item": plain, "x": x, "y": y}, option, "y").hash
    )
    amounts = {"item": coded, "x": x, "y": (picks / 10 + x).round(3)}
    of_groups = {"town": plain, "ozone": (1 + picks / 50).round(2), "x": x, "y": effect.round(3)}
    prices = {"product": plain, "unit_price": picks * 5 + 4.99, "x": x, "y": effect.round(3)}
    claims = {"claim": np.where(x > 0, picks + 0.5, 0), "x": x, "y": (x > 0) * 1.5}
    times = {"at": [f"{8 + pick // 6}:{pick % 6}0" for pick in picks], "x": x, "y": (picks / 10 + x).round(3)}
    days = {"on": [f"{1 + pick // 20}/{1 + pick % 20}/21" for pick in picks], "x": x, "y": effect.round(3)}
    for table in (amounts, of_groups, prices, claims, times, days):
        assert "categorical feature" not in run("init", write("t.csv", table), "--target", "y").stdout


def shaped_codes(rng, seed):
    """Codes that could be read as numbers, times, dates or spellings of each other."""
    steps = range(rng.integers(20, 41))
    families = (
        [617700169958293503 + 262144 * step for step in steps],
        [f"{4001 + step // 3}.0{1 + step % 3}" for step in steps],
        sorted(f"{1 + step // 10}:{10 + step % 10}" for step in steps),
        [f"0{1 + step // 16}-0{1 + step // 4 % 4}-0{1 + step % 4}" for step in steps],
        [f"192.168.{100 + step // 10}.{100 + step % 10}" for step in steps],
        [*range(400, 400 + len(steps)), *("V10", "V20", "V30")[: 1 + seed % 3]],
        [*range(400, 400 + len(steps)), "unclear", "void"],
        sorted(first + second for first in "aAbBcC" for second in "xXyY"),
        [100 + 7 * step for step in range(60)],
    )
    for codes in families[seed % 5 :: 5]:
        shares = rng.permutation(np.arange(1, len(codes) + 1)) ** (-1.3 if codes is families[-1] else 0.0)
        picks, x = rng.choice(len(codes), 2 * ROWS, p=shares / shares.sum()), np.tile(measured(rng), 2)
        rest = {"x": x, "y": (rng.normal(size=len(codes))[picks] + x / 5).round(3)}
        coded, plain = ({"cost_center": column} | rest for column in renamed(codes, picks))
        assert trained(coded, "--target", "y").hash == trained(plain, "--target", "y").hash, codes
    unrelated = {"item": rng.choice(families[3 + seed % 3], ROWS), "y": measured(rng)}
    run("init", write("t.csv", unrelated), "--target", "y")


def decimal_labels(rng, _seed):
    numbers = np.sort(rng.choice(np.arange(1000, 9999), rng.integers(2, 12), replace=False))
    codes = [f"{number / 10:.{rng.integers(1, 3)}f}" for number in numbers]
    picks, x = rng.integers(len(codes), size=ROWS), measured(rng)
    coded, plain = renamed(codes, picks)
    model = trained({"x": x, "y": coded}, "--label", "y")
    assert model.hash == trained({"x": x, "y": plain}, "--label", "y").hash and model.schema["classes"] == codes
    assert "use target" in refusal({"x": x, "y": measured(rng)}, "--label", "y")


def labels_in_two_cases(rng, seed):
    """Short ones are refused, whatever the features are."""
    codes = sorted((("a", "A", "b", "B"), ("Co", "CO", "Ni"), ("mM", "mm", "other", "none"))[seed % 3])
    picks, x = rng.integers(len(codes), size=ROWS), measured(rng)
    coded, plain = renamed(codes, picks)
    features = {"x": x, "z": measured(rng)}
    assert "different classes" in refusal(features | {"y": coded}, "--label", "y")
    assert trained(features | {"y": coded}, "--label", "y", *UNCHECKED).hash == (
        trained(features | {"y": plain}, "--label", "y", *UNCHECKED).hash
    )
    rows, words = np.arange(ROWS), np.where(x > 0, "yes", "no")
    features, later = {"day": rows // 4, "x": x}, np.where(rows < 0.7 * ROWS, words, np.char.upper(words))
    assert trained(features | {"y": later}, "--label", "y").schema["classes"] == ["no", "yes"]


def weak_codes(rng, _seed):
    """Many codes that explain an eighth of the variance. A measurement stays one even if rows are repeated."""
    picks, x = rng.integers(400, size=4000), rng.normal(size=4000).round(3)
    y = (0.4 * rng.normal(size=400)[picks] + rng.normal(size=4000)).round(3)
    repeated = np.r_[:2000, :2000]
    amounts = {"item": picks[repeated], "x": x, "y": (picks / 400 + x)[repeated].round(3)}
    codes = {"item": picks, "x": x, "y": y}
    readings = {"item": rng.normal(1000, 40, 4000).astype(int)[repeated], "x": x, "y": y[repeated]}
    days = {name: column[np.argsort(picks)] for name, column in codes.items()}
    for table in (codes, amounts, readings, days):
        said = run("init", write("t.csv", table), "--target", "y").stdout
        assert ("categorical feature" in said) == (table is codes), said


def prices(rng, seed):
    """Each price has its own answer, as where it stands for a product. But later rows will have new prices."""
    picks, x = rng.integers(30, size=ROWS), measured(rng)
    rest = {"x": x, "y": (rng.normal(size=30)[picks] + x / 5).round(3)}
    name = ("price", "unitCost", "fee_usd", "rent_per_month")[seed % 4]
    for column in ({name: 100 + 7 * picks}, {name: 2 + picks / 4}, {"preis": (picks / 2 + 0.99).round(2)}):
        assert "categorical feature" not in run("init", write("t.csv", column | rest), "--target", "y").stdout
    for name in ("cost_center", "price_code"):
        assert "categorical feature" in run("init", write("t.csv", {name: picks} | rest), "--target", "y").stdout


def written(*words, code=0):
    """Trains on t.csv, which has one feature, with a configuration that init did not write."""
    model = {"input": [1], "layers": [{"dense": 1}], "loss": "mse"}
    data = {"train": {"table": "t.csv", "target": "y"}}
    put("run.json", json.dumps({"model": model, "data": data, "train": {"epochs": 1, "batch": 32}}))
    return run("train", "run.json", "--standalone", 0, *words, code=code) if code else Run(*words)


def padded_codes(rng, seed):
    """Codes that are the same number."""
    major = rng.integers(1, 500)
    codes = [f"{major}.{minor}" for minor in (1, 10, 2, 3)[: rng.integers(3, 5)]]
    picks = rng.integers(len(codes), size=ROWS)
    table = {"version": renamed(codes, picks)[0], "y": (picks + measured(rng)).round(3)}
    words = ("--label", "version") if seed % 2 else ("--target", "y")
    assert "in several spellings" in refusal(table, *words)
    run("init", "t.csv", *words, *UNCHECKED)


def respelled_numbers(rng, seed):
    """One number in two spellings is refused if they may be codes, among few or many others."""
    number, others = rng.integers(1, 10), list(range(1000, 1000 + (2, 40)[seed % 2]))

    def table_with(*spellings):
        codes = [*spellings, *others]
        return {"item": renamed(codes, np.arange(ROWS) % len(codes))[0], "y": measured(rng)}

    for twins in (
        (f"0{number}", f"00{number}", number),
        (f"{number}E2", f"{number}0E1"),
        (f"0{number}.5", number + 0.5),
    ):
        assert "in several spellings" in refusal(table_with(*twins), "--target", "y")
        assert "in several spellings" in written(code=2).stderr
    pathlib.Path("run.json").unlink()
    ordinary = table_with(number, f"{number}.0", f"+{number}", "0", "-0", "010", "2E4")
    assert "categorical" not in run("init", write("t.csv", ordinary), "--target", "y").stdout


def category_na(rng, seed):
    """Namibia, beside rows without a country."""
    codes = ["DE", "FR", ("NA", "Na")[seed % 2], "US"]
    picks, x = rng.integers(-1, len(codes), ROWS), measured(rng)
    coded, plain = renamed(codes, picks)
    rest = {"x": x, "y": (rng.normal(size=len(codes) + 1)[picks] + x).round(3)}
    as_category, as_missing = remedies(refusal({"country": coded} | rest, "--target", "y"))
    for remedy, twin in ((as_category, plain), (as_missing, np.where(picks == 2, "", plain))):
        assert trained({"country": coded} | rest, "--target", "y", *remedy).hash == (
            trained({"country": twin} | rest, "--target", "y").hash
        )
    for ordinary in (np.where(picks < 0, "NA", coded), np.where(picks == 2, "NULL", coded)):
        run("init", write("t.csv", {"country": ordinary} | rest), "--target", "y")


def amounts_named_like_codes(rng, seed):
    amounts, x = rng.integers(10, 70, ROWS), measured(rng)
    rest = {"x": x, "y": (amounts / 10 + x).round(3)}
    expected = trained({"amount": amounts} | rest, "--target", "y").hash
    name = ("lines_of_code", "code_size", "ordersPerId", "zip_bytes")[seed % 4]
    assert trained({name: amounts} | rest, "--target", "y").hash == expected, name
    unordered = rest | {"y": (rng.normal(size=70)[amounts] + x).round(3)}
    for codes in ({"store_id": amounts} | rest, {"id_store": amounts} | unordered):
        assert "categorical" in run("init", write("t.csv", codes), "--target", "y").stdout


def blank_answers(rng, seed):
    x = measured(rng)
    is_blank = x < np.quantile(x, rng.uniform(0.12, 0.9))
    picks = rng.integers(1, 4, ROWS)
    option, answers, blank = (
        ("--label", np.array(["", "crack", "dent", "rust"])[picks], ""),
        ("--target", rng.uniform(10, 90, ROWS).round(1), ""),
        ("--label", picks, ""),
        ("--target", rng.uniform(10, 90, ROWS).round(1), "-"),
        ("--label", picks, "N/A"),
    )[seed % 5]
    table = {"x": x, "y": np.where(is_blank, blank, answers.astype(str))}
    said = refusal(table, option, "y")
    assert f"{is_blank.sum()} " in said, said
    skipping = trained(table, option, "y", *remedies(said)[-1])
    bins = ("--set", "data.columns.binned=x")  # init would count the skipped rows
    assert skipping.hash == trained(without_rows(table, is_blank), option, "y", *bins).hash

    few = {"x": x, "y": np.where(np.arange(ROWS) % 20, answers.astype(str), "")}
    unanswered = {"x": x, "y": np.where(is_blank, "", (picks % 2).astype(str))}
    for ordinary in (few, unanswered):
        assert "rows without a label or target" in run("init", write("t.csv", ordinary), option, "y").stderr


def sentinel_answers(rng, seed):
    sentinel = (999, -999, 9999, 999.9, 32767)[seed % 5]
    x, is_marked = measured(rng), rng.random(ROWS) < rng.uniform(0.02, 0.3)
    answers = np.sign(sentinel) * rng.uniform(10, 90, ROWS).round(1)
    table = {"x": x, "y": np.where(is_marked, sentinel, answers)}
    as_real, as_missing = remedies(refusal(table, "--target", "y"))
    assert "skipped" not in trained(table, "--target", "y", *as_real).log
    skipping = trained(table, "--target", "y", *as_missing)
    assert skipping.hash == trained(without_rows(table, is_marked), "--target", "y").hash


def written_sentinels(rng, seed):
    sentinel = (-999, 999, -9999, 32767)[seed % 4]
    is_marked = rng.random(ROWS) < rng.uniform(0.02, 0.3)
    table = {"x": measured(rng), "y": np.where(is_marked, sentinel, rng.uniform(10, 90, ROWS).round(1))}
    write("t.csv", without_rows(table, is_marked))
    expected = written().hash
    write("t.csv", table)
    assert f'["y={sentinel}"]' in written(code=2).stderr
    assert "data.csv.missing" in written("--set", "data.columns.encoding=basic", code=2).stderr
    assert written("--set", f'data.columns.sentinels=["y={sentinel}"]').hash == expected
    assert "skipped" not in written("--set", "data.columns.sentinels=[]").log


def units(rng, seed):
    """Other units are refused, whereas any part of the data in the unit of training is not."""
    values, factors = (
        (rng.uniform(20_000, 200_000, ROWS).round(), (1e-3, 0.1, 2.54, 1e3)),
        (rng.integers(0, 101, ROWS), (0.01, 1 / 60, 100)),
        ((1000 * rng.lognormal(size=ROWS)).round(2), (1e-3, 0.01, 100)),
        ((500 * measured(rng)).round(), (1e-3, 0.01, 1e3)),
        (np.where(rng.random(ROWS) < 0.6, 0, rng.integers(100, 5000, ROWS)), (1e-3, 1e3)),
        (rng.normal(72, 10, ROWS).round(1), (2.2046,)),
        (-rng.uniform(200, 900, ROWS).round(), (1e-3, 0.1, 10)),
    )[seed % 7]
    table = {"size": values, "x": measured(rng), "y": measured(rng)}
    model = trained(table, "--target", "y")
    for factor in factors:
        write("new.csv", table | {"size": values * factor})
        said = run("predict", model.dir, "new.csv", code=2).stderr
        assert "'size'" in said and "data.check_values=false" in said, said
    for count in (1, 3) if np.median(values) != 0 else ():
        largest = np.argsort(np.abs(values))[-count:]
        write("few.csv", {name: column[largest] for name, column in table.items()} | {"size": values[largest] * 60})
        assert "unit of the training data" in run("predict", model.dir, "few.csv", code=2).stderr
    order = np.argsort(np.abs(values))
    for rows in (order[:12], order[: ROWS // 4], order[-12:], rng.choice(ROWS, 12)):
        assert len(model.predict(write("new.csv", {name: column[rows] for name, column in table.items()}))) == len(rows)


def sorted_rest(rng, seed):
    """The last rows of a table that is sorted by a column are in its unit, however small they are."""
    values = np.sort(np.exp(rng.uniform(0, 8, ROWS)).round(2))[::-1] * (-1) ** seed
    table = {"size": values, "x": measured(rng), "y": measured(rng)}
    is_new = np.arange(ROWS) >= 0.8 * ROWS
    model, rest = trained(without_rows(table, is_new), "--target", "y"), without_rows(table, ~is_new)
    assert len(model.predict(write("new.csv", rest))) == is_new.sum()
    said = run("predict", model.dir, write("new.csv", rest | {"size": rest["size"] / 1000}), code=2).stderr
    assert "unit of the training data" in said, said


def passes_for_utf8(data):
    return "\ufffd" not in data.decode(errors="replace")


def words_in(encoding, rng):
    """Two words of that encoding, of which only the first is also valid UTF-8."""
    first, last = (0x400, 0x460) if encoding == "cp1251" else (0x4E00, 0x9FA5)
    length = 2 if encoding == "cp1251" else 1
    found = {}
    while len(found) < 2:
        word = "".join(map(chr, rng.integers(first, last, length)))
        if b"?" not in (data := word.encode(encoding, "replace")):
            found[passes_for_utf8(data)] = word
    return found[True], found[False]


def encodings(rng, seed):
    encoding = ("gbk", "big5", "cp1251", "gb18030", "euc-kr")[seed % 5]
    named = ("--set", f"data.csv.encoding={encoding}")
    doubtful, clear = words_in(encoding, rng)
    x, picks = measured(rng), rng.integers(2, size=ROWS)

    def text(words, rows=ROWS):
        return "kind,x,y\n" + "".join(
            f"{words[picks[row]]},{x[row]},{picks[row] + x[row]:.3f}\n" for row in range(rows)
        )

    put("t.csv", text([doubtful, clear]).encode(encoding))
    run("init", "t.csv", "--target", "y", *named)
    model = Run("--set", "train.epochs=1")
    for words in ([doubtful, doubtful], [clear, clear], [doubtful, clear]):
        expected = model.predict(put("new.csv", text(words, 8)), "--set", "data.csv.encoding=UTF-8")
        for saved_in, options in ((encoding, named), (encoding, ()), ("utf-8", ())):
            assert model.predict(put("new.csv", text(words, 8).encode(saved_in)), *options) == expected, saved_in
    if encoding != "cp1251":
        put("t.csv", text([doubtful, "other"]).encode(encoding))
        assert "valid both in UTF-8 and" in run("init", "t.csv", "--target", "y", *named, code=2).stderr


def earlier_weights(rng, _seed):
    """Weights without preprocessing read their table as they did, although a new run refuses that table."""
    codes = [maker * 10**10 + item for maker in (400, 700) for item in range(5)]
    picks = rng.integers(len(codes), size=ROWS)
    table = {
        "item": renamed(codes, picks)[0],
        "y": np.where(picks % 2, rng.uniform(1, 2, ROWS).round(2).astype(str), ""),
    }
    numeric = ("--set", "data.columns.categorical=[]")
    model = trained(table, "--target", "y", *numeric, *UNCHECKED)
    checked = ("--set", "data.csv.check=true")
    run("train", "run.json", "--standalone", 0, *checked, code=2)
    bare = run("eval", write_tensors("bare.safetensors", model.tensors), "run.json", "--json", *checked).stdout
    assert json.loads(bare)["test_loss"] == model.evaluate()["test_loss"]


def for_seeds(case, count):
    def each():
        for seed in range(count):
            try:
                case(np.random.default_rng(seed), seed)
            except AssertionError as error:
                raise AssertionError(f"seed {seed}: {error}") from error

    return in_new_directory(each)


if __name__ == "__main__":
    SEEDS = int(sys.argv.pop(1))
    CASES = (
        long_codes,
        unordered_codes,
        shaped_codes,
        decimal_labels,
        labels_in_two_cases,
        weak_codes,
        prices,
        padded_codes,
        respelled_numbers,
        category_na,
        amounts_named_like_codes,
        blank_answers,
        sentinel_answers,
        written_sentinels,
        units,
        sorted_rest,
        encodings,
        earlier_weights,
    )
    main({case.__name__: for_seeds(case, SEEDS) for case in CASES})
