#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""federated_oracles.py PROPERTY FIRST_SEED COUNT: generated federated runs, with the default protection.

pooled     A run prepares its data and predicts as the same run on the pooled data does.
drift      It also predicts as well if the sites have different classes or units, and after resume.
unequal    A small site with very large targets does not make it diverge.
norms      With batch_norm, such sites decline.  They can use layer_norm, and sites that are alike can use either.
columns    They also decline if only one of many columns differs, or if they join late.
resumed    They do so in a resumed run too, which then stops.
sums       The same rows enter any run and give the same statistics. Other rows need the owner's consent.
"""

import csv
import json
import os
import re
import struct
import subprocess
import sys

import numpy as np
from gradwire import ENDLESS, Place, check, finish, listen, steps_done, wait_for

SITES = 3
COLUMNS = {
    "plain": lambda z, rng: 2 * z,
    "large": lambda z, rng: 50000 + 15000 * z,
    "small": lambda z, rng: z / 5000,
    "offset": lambda z, rng: 2020 + 3 * z,
    "skewed": lambda z, rng: np.exp(2 * z) / 100,
    "outliers": lambda z, rng: np.where(rng.random(len(z)) < 0.01, 1e6, 70 + 10 * z),
    "flag": lambda z, rng: 1.0 * (z > 1),
    "rating": lambda z, rng: np.clip(np.round(3 + z), 1, 5),
}
TARGETS = {
    "class": lambda signal, noise: (signal > 0).astype(int),
    "plain": lambda signal, noise: signal + noise / 5,
    "large": lambda signal, noise: 300000 + 80000 * (signal + noise / 5),
    "log": lambda signal, noise: np.exp(4 + 0.7 * signal + 0.8 * noise),
    "log with zeros": lambda signal, noise: np.maximum(np.exp(0.7 * signal + 0.8 * noise) - 0.3, 0) / 1000,
}


def write_table(path, header, rows, separator=","):
    with open(path, "w", newline="") as file:
        csv.writer(file, delimiter=separator).writerows([header, *rows])


def start_site(place, port, idx, offer, name=None, state="state"):
    """Each site has a state directory of its own, but for the secret behind the run's key."""
    variables = {"XDG_STATE_HOME": str(place.path / f"{state}{idx}")}
    words = ("--name", name or f"site{idx}", "--approve", "any", "--offer", offer)
    return place.node(port, *words, env=os.environ | variables)


def share_key(place):
    finish(place.coordinator("keygen", "key"))
    os.environ["GRADWIRE_KEY_FILE"] = str(place.path / "key")


# ---------- the pooled data as oracle ----------


def saved_schema(place, run):
    content = (place.path / run / "model.safetensors").read_bytes()
    header = json.loads(content[8 : 8 + struct.unpack("<Q", content[:8])[0]])
    return json.loads(header["__metadata__"]["preprocessing"])


def compare_schemas(pooled, federated, is_robust):
    """Quantiles come from buckets of a sixteenth of a scale, and the other statistics are exact."""
    for key in ("inputs", "classes", "version"):
        check(federated[key] == pooled[key] or not federated[key], f"{key}: {federated[key]}, not {pooled[key]}")
    units = [
        (ours["log"], theirs["log"])
        for ours, theirs in zip(federated["columns"], pooled["columns"], strict=True)
        if "log" in theirs
    ]
    check(all(0.5 < ours / theirs < 2 for ours, theirs in units), f"units of logarithms: {units}")
    columns = {
        key: [column for column in pooled["columns"] if (column["role"] == "answer") == (key == "targets")]
        for key in ("features", "targets")
    }
    for key in columns:
        for idx, (ours, theirs) in enumerate(zip(federated[key], pooled[key], strict=True)):
            column = columns[key][idx] if is_robust else {}
            tolerance = 0.15 if is_robust and (key == "features" or "log" in column) else 1e-4
            has_center = "log" in column or abs(ours[0] - theirs[0]) <= tolerance * (theirs[1] or abs(theirs[0]) + 1)
            check(has_center and abs(ours[1] - theirs[1]) <= tolerance * theirs[1], f"{key}: {ours}, not {theirs}")
    for ours, theirs in zip(federated["columns"], pooled["columns"], strict=True):
        for key in ("categories", "common", "filled") if is_robust else ():
            check(ours.get(key) == theirs.get(key), f"{ours}, not {theirs}")
        if is_robust and "range" in theirs and "log" not in theirs:
            low, high = theirs["range"]
            check(np.allclose(ours["range"], theirs["range"], 0, (high - low) / 2), f"{ours}, not {theirs}")
        if len(theirs.get("knots", ())) in range(1, 6):
            check(ours["knots"] == theirs["knots"], f"{ours}, not {theirs}")


def predict(place, run, samples):
    finish(place.coordinator("predict", run, samples, "-o", f"{run}.csv"))
    return np.array([float(row["prediction"]) for row in csv.DictReader((place.path / f"{run}.csv").open())])


def compare_predictions(target, pooled, federated, truth):
    if target == "class":
        scores = [np.mean(predicted == truth) for predicted in (pooled, federated)]
    elif target.startswith("log"):
        check(abs(federated.sum() / pooled.sum() - 1) < 0.1, f"totals: {federated.sum()}, not {pooled.sum()}")
        scores = [np.corrcoef(np.sqrt(predicted), np.sqrt(truth))[0, 1] for predicted in (pooled, federated)]
    else:
        scores = [1 - np.mean((predicted - truth) ** 2) / truth.var() for predicted in (pooled, federated)]
    check(scores[1] > scores[0] - 0.05, f"the score is {scores[1]}, not {scores[0]}")


def write_case(place, form, target, kinds, parts):
    """Returns the data of the pooled run and of the federated one, and the number of inputs."""
    if form == "arrays":
        for name, (x, y) in parts.items():
            np.savez(place.path / f"{name}.npz", x=x.astype("f4"), y=y)
        return {"train": {"images": "all.npz", "labels" if target == "class" else "targets": "all.npz"}}, {}, len(kinds)
    header = [*kinds, "y", "ward"]
    for name, (x, y) in parts.items():
        cells = [
            ["" if np.isnan(value) else f"{value:.6g}" for value in (*row, answer)]
            for row, answer in zip(x, y, strict=True)
        ]
        wards = np.where(np.arange(len(y)) % 5 == 0, "east", "west")  # unlike the template's, mostly west
        write_table(place.path / f"{name}.csv", header, [[*row, ward] for row, ward in zip(cells, wards, strict=True)])
    made_up = [[*[1.5 + i] * len(kinds), i % 2, "east" if i else "west"] for i in range(4)]
    write_table(place.path / "template.csv", header, made_up)
    columns = {"encoding": form}
    if form == "robust":
        columns |= {"log": [*({"skewed"} & set(kinds)), *["y"] * target.startswith("log")]}
        columns |= {"binned": [kinds[-1]], "bins": 8}
    answer = {"label" if target == "class" else "target": "y"}
    pooled, federated = (
        {"train": {"table": f"{name}.csv", **answer}, "columns": columns} for name in ("all", "template")
    )
    return pooled, federated, len(kinds) + (8 + 2 if form == "robust" else 1)


def pooled_case(seed):
    rng = np.random.default_rng(seed)
    form = ("robust", "arrays", "robust", "basic")[seed % 4]
    target = str(rng.choice([name for name in TARGETS if name.startswith("log") == (seed % 4 == 0)]))
    kinds = [str(kind) for kind in rng.choice(list(COLUMNS), rng.integers(1, 5), replace=False)]
    are_alike = rng.random() < 0.7  # otherwise each site has its own range of the first column
    print(f"seed {seed}: {form} with {kinds}, target {target}, sites alike: {are_alike}", flush=True)
    z = rng.normal(size=(2400, len(kinds)))
    if not are_alike:
        z[:1800] = z[np.argsort(z[:1800, 0])]
    x = np.column_stack([COLUMNS[kind](column, rng) for kind, column in zip(kinds, z.T, strict=True)])
    if form != "arrays":
        x[::17, 0] = np.nan
    y = TARGETS[target](z.sum(axis=1) / np.sqrt(len(kinds)), rng.normal(size=len(z)))
    rows = {
        "all": slice(1800),
        "new": slice(1800, None),
        "0": slice(400),
        "1": slice(400, 1000),
        "2": slice(1000, 1800),
    }
    suffix = ".npz" if form == "arrays" else ".csv"
    with Place(train=1, test=1) as place:
        share_key(place)
        *data, inputs = write_case(place, form, target, kinds, {name: (x[at], y[at]) for name, at in rows.items()})
        outputs, loss = (2, "cross_entropy") if target == "class" else (1, "mse")
        model = {"input": [inputs], "layers": [{"dense": 8}, "relu", {"dense": outputs}], "loss": loss}
        train = {"epochs": 10, "batch": 32, "optimizer": {"name": "adam", "lr": 0.01, "schedule": "cosine"}}
        place.config = {"model": model, "data": data[0], "train": train}
        place.write()
        place.train("pooled", "--standalone", 0, "--threads", 1)
        train |= {"strategy": "federated", "checkpoint_every": 0}
        place.config |= {"data": data[1], "train": train}
        place.write()
        run, port = listen(place, "sites", SITES)
        for process in (*(start_site(place, port, i, f"{i}{suffix}") for i in range(SITES)), run):
            finish(process)
        compare_schemas(saved_schema(place, "pooled"), saved_schema(place, "sites"), form == "robust")
        predictions = (predict(place, name, f"new{suffix}") for name in ("pooled", "sites"))
        compare_predictions(target, *predictions, y[1800:])


# ---------- sites whose data differ ----------

OPTIMIZERS = (
    {},
    {"name": "adam"},
    {"name": "momentum", "lr": 0.03},
    {"name": "adamw", "lr": 0.005, "weight_decay": 0.1, "schedule": "cosine"},
    {"name": "rmsprop"},
)


def rare_class(rng, site, count):
    y = (rng.random(count) < (0.3 if site == 0 else 0)).astype(int)
    return rng.normal(size=(count, 4)) + 3 * np.outer(y, [1, -1, 1, 0]), y


def skewed_labels(rng, site, count):
    y = np.where(rng.random(count) < 0.9, site % 3, rng.integers(0, 3, count))
    return rng.normal(size=(count, 4)) + 3 * np.eye(4)[y], y


def other_units(rng, site, count):
    x = rng.normal(size=(count, 4))
    y = (x[:, 0] + x[:, 1] / 2 > 0).astype(int)
    x[:, 0] = (5 + x[:, 0]) * (2.54 if site == 1 else 1)
    return x, y


def same_everywhere(rng, site, count):
    x = rng.normal(size=(count, 4))
    return x, (x[:, 0] * x[:, 1] + x[:, 2] / 3 > 0).astype(int)


def write_sites(place, rng, draw, sizes):
    """Returns the classes of new.npz, which holds new samples of all sites."""
    parts = {str(site): [draw(rng, site, count)] for site, count in enumerate(sizes)}
    parts["all"] = [part for (part,) in parts.values()]
    parts["new"] = [draw(rng, site, 2 * count) for site, count in enumerate(sizes)]
    for name, sets in parts.items():
        x, y = (np.concatenate(arrays) for arrays in zip(*sets, strict=True))
        np.savez(place.path / f"{name}.npz", x=x.astype("f4"), y=y)
    return y


def balanced_accuracy(place, run, truth):
    predicted = predict(place, run, "new.npz")
    return np.mean([np.mean(predicted[truth == label] == label) for label in np.unique(truth)])


def train_pooled(place, layers, optimizer, epochs):
    """Leaves the same configuration for a federated run."""
    inputs = np.load(place.path / "all.npz")["x"].shape[1]
    model = {"input": [inputs], "layers": [{"dense": 32}, *layers, {"dense": 3}], "loss": "cross_entropy"}
    train = {"epochs": epochs, "batch": 32, "optimizer": optimizer}
    data = {"standardize": True, "train": {"images": "all.npz", "labels": "all.npz"}}
    place.config = {"model": model, "data": data, "train": train}
    place.write()
    place.train("pooled", "--standalone", 0, "--threads", 1)
    del data["train"]
    train |= {"strategy": "federated", "checkpoint_every": 0}
    place.write()


def start_sites(place, port, count):
    return [start_site(place, port, i, f"{i}.npz") for i in range(count)]


def federate(place, count, *words):
    run, port = listen(place, "sites", count, *words)
    for process in (*start_sites(place, port, count), run):
        finish(process)
    return port


def compare_accuracies(place, truth, tolerance=0.02):
    pooled, federated = (balanced_accuracy(place, run, truth) for run in ("pooled", "sites"))
    print(f"balanced accuracy {federated:.3f}, pooled {pooled:.3f}", flush=True)
    check(federated > pooled - tolerance, "the federated run has lost accuracy")


def repeat_last_round(place, port, count):
    """As if the coordinator and the sites had been killed during it."""
    for name in ("summary.json", "model.safetensors", "status.json"):
        (place.path / "sites" / name).unlink()
    run = place.coordinator("resume", "sites", "--listen", f"127.0.0.1:{port}")
    wait_for(run, f"0/{count} nodes joined")
    for process in (*start_sites(place, port, count), run):
        finish(process)
    check(place.events("sites").count("aggregated task=probe") == 1, place.events("sites"))


def drift_case(seed):
    rng = np.random.default_rng(seed)
    draw = (rare_class, other_units, skewed_labels, same_everywhere)[seed % 4]
    optimizer = OPTIMIZERS[(seed + 1) % len(OPTIMIZERS)]
    sizes = [int(size) for size in rng.integers(200, 1000, rng.integers(SITES, 6))]
    print(f"seed {seed}: {draw.__name__} at sites of {sizes} with {optimizer}", flush=True)
    with Place(train=1, test=1) as place:
        share_key(place)
        truth = write_sites(place, rng, draw, sizes)
        train_pooled(place, ["relu"], optimizer, 30 if draw is other_units else 15)
        before_last = place.config["train"]["epochs"] - 1
        port = federate(place, len(sizes), "--set", f"train.checkpoint_every={before_last}")
        compare_accuracies(place, truth)
        repeat_last_round(place, port, len(sizes))
        compare_accuracies(place, truth, 0.03)


def unequal_case(seed):
    rng = np.random.default_rng(seed)

    def draw(count, shift):
        x = rng.normal([shift, 0, 0, 0], 1, (count, 4))
        return np.c_[x, np.exp(10 + 0.8 * x[:, 0] + 0.5 * x[:, 1] + rng.normal(0, 0.2, count))].round(3)

    sites = ((3000, -0.3), (600, 0), (60, 1.5))
    tables = {str(idx): draw(*site) for idx, site in enumerate(sites)}
    tables |= {"all": np.vstack(list(tables.values())), "new": np.vstack([draw(*site) for site in sites])}
    tables["template"] = np.array([[1.5 + i] * 5 for i in range(4)])
    print(f"seed {seed}", flush=True)
    with Place(train=1, test=1) as place:
        share_key(place)
        for name, rows in tables.items():
            write_table(place.path / f"{name}.csv", list("abcdy"), rows.tolist())
        model = {"input": [4], "layers": [{"dense": 32}, "relu", {"dense": 1}], "loss": "mse"}
        place.config = {"model": model, "data": {"train": {"table": "all.csv", "target": "y"}}, "train": {"epochs": 15}}
        place.write()
        place.train("pooled", "--standalone", 0, "--threads", 1)
        place.config["data"]["train"]["table"] = "template.csv"
        place.config["train"] = {"strategy": "federated", "epochs": 15, "checkpoint_every": 0}
        place.write()
        run, port = listen(place, "sites", SITES)
        for process in (*(start_site(place, port, i, f"{i}.csv") for i in range(SITES)), run):
            finish(process)
        predictions = (predict(place, name, "new.csv") for name in ("pooled", "sites"))
        compare_predictions("large", *predictions, tables["new"][:, -1])


def norms_case(seed):
    rng = np.random.default_rng(seed)
    draw = (skewed_labels, same_everywhere, other_units)[seed % 3]
    optimizer = OPTIMIZERS[seed % len(OPTIMIZERS)]
    sizes = [int(size) for size in rng.integers(400, 800, SITES)]
    print(f"seed {seed}: {draw.__name__} at sites of {sizes} with {optimizer}", flush=True)
    with Place(train=1, test=1) as place:
        share_key(place)
        truth = write_sites(place, rng, draw, sizes)
        train_pooled(place, ["batch_norm" if draw is same_everywhere else "layer_norm", "relu"], optimizer, 15)
        federate(place, SITES)
        compare_accuracies(place, truth)
        if draw is not same_everywhere:
            place.config["model"]["layers"][1] = "batch_norm"
            place.write()
            run, port = listen(place, "refused", SITES)
            start_sites(place, port, SITES)
            wait_for(run, "differ too much .* for batch_norm.*use layer_norm")
            check("task=train" not in "".join(re.findall("aggregated .*", place.events("refused"))), "it has trained")


def columns_case(seed):
    rng = np.random.default_rng(seed)
    noise_columns, is_late = ((16, False), (200, False), (0, True))[seed % 3]

    def draw(rng, site, count):
        x, y = other_units(rng, 1 if site >= (SITES if is_late else SITES - 1) else 0, count)
        return np.hstack([x, rng.normal(size=(count, noise_columns))]), y

    print(f"seed {seed}: {noise_columns} more columns, late: {is_late}", flush=True)
    sizes = [600] * (2 * SITES if is_late else SITES)
    with Place(train=1, test=1) as place:
        share_key(place)
        write_sites(place, rng, draw, sizes)
        train_pooled(place, ["batch_norm", "relu"], {"name": "adam", "lr": 0.01}, 10)
        run, port = listen(place, "sites", SITES, *("--set", f"train.epochs={ENDLESS}") * is_late)
        start_sites(place, port, SITES)
        if is_late:
            steps_done(place, "sites", 2)
        for idx in range(SITES, len(sizes)):
            start_site(place, port, idx, f"{idx}.npz")
        wait_for(run, "differ too much .* for batch_norm")
        has_trained = "aggregated task=train" in place.events("sites")
        check(noise_columns != 16 or not has_trained, "the first check has missed the column")


def resumed_case(seed):
    rng = np.random.default_rng(seed)
    with Place(train=1, test=1) as place:
        share_key(place)
        write_sites(place, rng, lambda rng, site, count: skewed_labels(rng, site // SITES, count), [100] * 2 * SITES)
        model = {"input": [4], "layers": [{"dense": 8}, "batch_norm", "relu", {"dense": 3}], "loss": "cross_entropy"}
        place.config = {"model": model, "data": {}, "train": {"strategy": "federated", "epochs": ENDLESS}}
        place.write()
        run, port = listen(place, "sites", SITES)
        sites = start_sites(place, port, SITES)
        steps_done(place, "sites", 1)
        run.terminate()
        finish(run, 4)
        for site in sites:
            finish(site)
        run = place.coordinator("resume", "sites", "--listen", f"127.0.0.1:{port}", "--nodes", 2 * SITES)
        wait_for(run, f"0/{2 * SITES} nodes joined")
        start_sites(place, port, 2 * SITES)
        check("batch_norm does not suit all sites" in finish(run, 6)[1], "the run did not name the cause")


# ---------- sums that differ by little ----------

HEADER = ["age", "weight", "hiv", "outcome"]
OTHER_COLUMNS = ("--set", "data.columns.drop=hiv", "--set", "model.input=[2]")


def patients(rng, count):
    return [
        (
            int(rng.integers(20, 90)),
            round(rng.normal(75, 12), 1),
            rng.choice(["negative", "positive"]),
            rng.choice(["a", "b"]),
        )
        for _ in range(count)
    ]


def changed(rng, rows, count):
    kind = rng.choice(["add", "remove", "edit"])
    if kind == "edit":
        return [(age, round(weight + 0.7, 1), *rest) for age, weight, *rest in rows[:count]] + rows[count:]
    return rows + patients(rng, count) if kind == "add" else rows[count:]


def save_anew(place, rng, name, rows):
    """With its rows and columns in a new order, and its numbers written differently."""
    order, digits = rng.permutation(len(HEADER)), rng.choice([1, 2, 4])
    cells = [(age, f"{weight:.{digits}f}", *rest) for age, weight, *rest in rows]
    shuffled = [[cells[row][i] for i in order] for row in rng.permutation(len(rows))]
    write_table(place.path / name, [HEADER[i] for i in order], shuffled, rng.choice([",", ";", "\t"]))
    return name


def take_part(place, out, offers, *words, **site):
    run, port = listen(place, out, SITES, *words)
    for process in (*(start_site(place, port, i, offer, **site) for i, offer in enumerate(offers)), run):
        finish(process)
    return json.loads((place.path / out / "preprocessing.json").read_text())["features"]


def consent_command(place, port, offer, **site):
    log = finish(start_site(place, port, 0, offer, **site), 3)[1]
    check("coordinator could work out" in log, log)
    return re.search(r".*gradwire-node .*--consent \w+", log)[0]


def check_regrouping(place, rng, tables):
    """All sites come back with other files and names.  They still admit no fourth site."""
    (place.path / "last").mkdir()
    offers = [save_anew(place, rng, f"last/{i}.csv", rows) for i, rows in enumerate([*tables, patients(rng, 100)])]
    run, port = listen(place, "four", SITES + 1)
    subprocess.run(consent_command(place, port, offers[0], name="renamed0"), shell=True, check=True)
    sites = [start_site(place, port, i, offer, f"renamed{i}") for i, offer in enumerate(offers)]
    for process in (*sites, run):
        finish(process)
    check(set(re.findall(r"aggregated .* nodes=(\d+)", place.events("four"))) == {"3"}, place.events("four"))
    check((place.path / "four/groups.txt").read_text() == "site0 site1 site2\n", "the group has changed")


def configure_patients(place):
    share_key(place)
    write_table(place.path / "template.csv", HEADER, [(30, 60.5, "negative", "a"), (60, 80.5, "positive", "b")])
    place.config = {
        "model": {"input": [4], "layers": [{"dense": 2}], "loss": "cross_entropy"},
        "data": {"train": {"table": "template.csv", "label": "outcome"}},
        "train": {"strategy": "federated", "epochs": 1},
    }
    place.write()


def sums_case(seed):
    rng = np.random.default_rng(seed)
    tables = [patients(rng, int(rng.integers(300, 400))) for _ in range(SITES)]
    with Place(train=1, test=1) as place:
        configure_patients(place)
        offers = [save_anew(place, rng, f"{i}.csv", rows) for i, rows in enumerate(tables)]
        first = take_part(place, "first", offers, "--set", "data.validation=0.2")
        exports = [save_anew(place, rng, f"export{i}.csv", rows) for i, rows in enumerate(tables)]
        settings = ("--set", f"data.validation={rng.uniform(0.01, 0.5)}", "--set", f"train.seed={seed + 2}")
        again = take_part(place, "again", exports, *settings, *OTHER_COLUMNS, state="container")
        check(again[:2] == first[:2], f"the statistics of the same rows differ: {again}, not {first}")

        run, port = listen(place, "changed", SITES)
        (place.path / "moved").mkdir()
        for offer, count, site in (
            ("moved/0.csv", 45, {"name": "renamed"}),
            ("april.csv", 1, {"state": "second"}),
            ("0.csv", 1, {"state": "third", "name": "renamed"}),
        ):
            rows = changed(rng, tables[0], count)
            command = consent_command(place, port, save_anew(place, rng, offer, rows), **site)
        wait_for(run, "refused node=site0 .*consent")
        check("--consent" not in place.events("changed"), "the coordinator has the hash of the rows")
        subprocess.run(command, shell=True, check=True)
        consent_command(place, port, save_anew(place, rng, "0.csv", rows + patients(rng, 1)))
        tiny = start_site(place, port, SITES, save_anew(place, rng, "tiny.csv", 40 * patients(rng, 7)))
        check("fewer than 8 distinct training samples" in finish(tiny, 3)[1], tiny.log.read_text())
        save_anew(place, rng, "0.csv", rows)
        for process in (*(start_site(place, port, i, offer) for i, offer in enumerate(offers)), run):
            finish(process)
        check_regrouping(place, rng, [rows[::2], *tables[1:]])


if __name__ == "__main__":
    first_seed, seeds = map(int, sys.argv[2:])
    cases = {"pooled": pooled_case, "sums": sums_case, "resumed": resumed_case}
    cases |= {"drift": drift_case, "norms": norms_case, "columns": columns_case, "unequal": unequal_case}
    for number in range(first_seed, first_seed + seeds):
        cases[sys.argv[1]](number)
