#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Federated training with real nodes, each on its own files."""
import csv
import ctypes
import json
import os
import pathlib
import pty
import re
import select
import shutil
import signal
import struct
import subprocess
import sys
import zlib

import numpy as np
from gradwire import (ENDLESS, NODE, PATIENCE, Place, check, finish, listen, main, make_set, more_steps, node_rows,
                      one_line, steps_done, wait_for, wait_until)

sys.path.append(str(pathlib.Path(__file__).parents[1] / "compat"))
from unfinished import reseal_run, xxh3  # noqa: E402

SECURE = ("--set", "train.federated.aggregation=secure")
ANY_SUM = ("--require-secure", "1")
TRUSTING = (*ANY_SUM, "--approve", "any")
TEMPLATE = "dose,visit,ward,outcome\n1.5,1.5,east,better\n2.5,2.5,north,same\n3.5,3.5,west,worse\n"
WARDS, OUTCOMES = ("east", "north", "west"), ("better", "same", "worse")


def configure(place, model=None, data=None, **train):
    """Sums are plain unless the caller chooses."""
    train["federated"] = {"aggregation": "plain", **train.get("federated", {})}
    place.config = {"model": model or place.config["model"], "data": data or {},
                    "train": {**place.config["train"], "strategy": "federated", "checkpoint_every": 0, **train}}
    place.write()


def linear(inputs, outputs, loss="cross_entropy"):
    return {"input": inputs, "layers": [{"dense": outputs}], "loss": loss}


def join(place, port, offers):
    """The sites accept any sum and any run, unless their words choose otherwise."""
    return [place.node(port, "--name", f"site{i}", *(ANY_SUM if "--approve" in offer else TRUSTING),
                       "--offer", *offer.split()) for i, offer in enumerate(offers)]


def share_key(place):
    """For sites that start before the coordinator, stay for several runs, or lack its state directory."""
    finish(place.coordinator("keygen", "key"))
    os.environ["GRADWIRE_KEY_FILE"] = str(place.path / "key")


def send_clear_text():
    """So that a capture shows all that the coordinator can read."""
    os.environ["GRADWIRE_PLAIN"] = "1"


def federate(place, out, offers, *words, expect=0):
    run, port = listen(place, out, len(offers), *words)
    nodes = join(place, port, offers)
    _, error = finish(run, expect)
    for node in nodes:
        finish(node)
    return error


def shards(place, count):
    for i in range(count):
        make_set(place.path, f"s{i}", 60 + 30 * i, 10 + i)
    return [f"s{i}-images.gz,s{i}-labels.gz" for i in range(count)]


def weights(place, out):
    data = (place.path / out / "model.safetensors").read_bytes()
    return np.frombuffer(data[8 + struct.unpack("<Q", data[:8])[0]:], "<f4")


def preprocessing(place, out):
    return json.loads((place.path / out / "preprocessing.json").read_text())


def predictions(place, out, samples):
    finish(place.coordinator("predict", out, samples, "-o", f"{out}.csv"))
    return [row["prediction"] for row in csv.DictReader((place.path / f"{out}.csv").read_text().splitlines())]


def one_node_equals_local():
    """The weights take more than one message."""
    optimizer = {"name": "adam", "schedule": "step", "step_epochs": 1, "warmup": 2}
    with Place(train=150, test=40, optimizer=optimizer, outer={"momentum": 0.5}) as place:
        place.config["model"]["layers"][0] = {"dense": 200}
        place.write()
        place.train("local", "--standalone", 0, "--set", "train.strategy=local", "--set", "train.workers=1",
                    "--set", "train.inner_state=reset")
        configure(place, data={"test": place.config["data"]["test"]})
        federate(place, "fed", ["train-images.gz,train-labels.gz --offer-test test-images.gz,test-labels.gz"])
        for key in ("weights_xxh3", "final_loss", "test_loss", "test_accuracy"):
            check(place.summary("fed")[key] == place.summary("local")[key], f"{key}: {place.summary('fed')}")
        result = json.loads(finish(place.coordinator("eval", "fed", "run.json", "--json"))[0])
        check(place.summary("fed")["test_accuracy"] in result.values(), str(result))


def fedprox_equals_numpy():
    """Linear regression on whole batches, with standardized inputs and targets.  All rows together fit one batch."""
    send_clear_text()
    rng = np.random.default_rng(1)
    xs = [rng.normal(50 * i, 40, (count, 3)).astype("f4") for i, count in enumerate((10, 15, 39))]
    ys = [(x @ [1, -2, 3] + 1000).astype("f4") for x in xs]
    pooled_x, pooled_y = np.concatenate(xs).astype("f8"), np.concatenate(ys).astype("f8")
    expected, corrections, counts = np.zeros(4), np.zeros((3, 4)), [len(x) for x in xs]
    pooled_velocity = np.zeros(4)
    for _ in range(3):
        ends, means = [], np.zeros((3, 4))
        for x, y, correction, mean in zip(xs, ys, corrections, means, strict=True):
            inputs, w = np.c_[(x - pooled_x.mean(0)) / pooled_x.std(0), np.ones(len(x))], expected.copy()
            velocity = pooled_velocity
            for _ in range(4):
                gradient = 2 * inputs.T @ (inputs @ w - (y - pooled_y.mean()) / pooled_y.std()) / len(x)
                gradient += correction + 3 * (w - expected)
                velocity = 0.5 * velocity + gradient
                w -= 0.05 * (gradient + 0.5 * velocity)
            coasted = 0.05 * (0.25 + 0.125 + 0.0625 + 0.03125) * pooled_velocity
            mean += (expected - w - coasted) / (0.05 * (1.5 + 1.75 + 1.875 + 1.9375)) - correction
            ends.append(w)
        expected = np.average(ends, axis=0, weights=counts)
        corrections = np.average(means, axis=0, weights=counts) - means
        pooled_velocity = 0.0625 * pooled_velocity + 1.875 * np.average(means, axis=0, weights=counts)
    with Place(train=1, test=1, epochs=3, optimizer={"name": "nesterov", "lr": 0.05, "momentum": 0.5}) as place:
        for i, (x, y) in enumerate(zip(xs, ys, strict=True)):
            np.savez(place.path / f"{i}.npz", x=x, y=y)
        configure(place, {"input": [3], "layers": [{"dense": 1, "init": {"constant": 0}}], "loss": "mse"},
                  {"standardize": True}, federated={"local_epochs": 4, "proximal": 3})
        offers = ["0.npz", "1.npz", "2.npz"]
        for out, words in (("plain", ()), ("secure", SECURE)):
            check("evaluation=skipped" in federate(place, out, offers, *words, "--pcap", f"{out}.pcap"), "no warning")
            capture = (place.path / f"{out}.pcap").read_bytes()
            check(b"site0" in capture, "the capture is not plain text")
            check(not any(row.tobytes() in capture for x in xs for row in x), "samples were sent")
            check(np.allclose(weights(place, out), expected, atol=1e-5), f"{weights(place, out)}, not {expected}")
        check(preprocessing(place, "plain") == preprocessing(place, "secure"), "the statistics differ")
        error = federate(place, "diverged", offers, *SECURE, "--set", "train.optimizer.lr=1000",
                         "--set", "train.federated.local_epochs=50", expect=5)
        one_line(error, "round 1: .* not finite")
        check(not (place.path / "diverged/model.safetensors").exists(), "the untrained weights were saved")


def secure_batch_norm():
    """Running statistics change by far more than the clip, and one variance falls to 0."""
    rng = np.random.default_rng(4)
    with Place(train=1, test=1, epochs=3, batch=8, optimizer={"lr": 0.001}) as place:
        for i in range(3):
            x = rng.normal([500, 0, 0], [100, 0.01, 0], (32 + 8 * i, 3)).astype("f4")
            np.savez(place.path / f"{i}.npz", x=x, y=(x[:, 0] > 500).astype("i4"))
        configure(place, {"input": [3], "layers": ["batch_norm", {"dense": 2}], "loss": "cross_entropy"},
                  {"standardize": False}, federated={"local_epochs": 40})
        offers = ["0.npz", "1.npz", "2.npz"]
        federate(place, "plain", offers)
        check("clipped" not in federate(place, "secure", offers, *SECURE), "statistics were clipped")
        plain, secure = weights(place, "plain"), weights(place, "secure")
        check(plain.max() > 5000 and np.allclose(secure, plain, rtol=1e-4, atol=3e-5), f"{secure}, not {plain}")
        federate(place, "coarse", offers, *SECURE, "--set", "train.federated.clip=1000", "--set", "train.epochs=1")
        variances = weights(place, "coarse")[plain.argmax():][:3]
        check(variances.min() == 0, str(variances))
        error = place.train("bad", "--listen", "127.0.0.1:0", *SECURE, "--set", "train.federated.clip=1e9", expect=2)[1]
        one_line(error, "train.federated.clip: .*1000")


def write_tables(place):
    """Each site has one class, two of the categories, and its own column order and format."""
    rng, doses, visits = np.random.default_rng(2), [], []
    for i, outcome in enumerate(OUTCOMES):
        rows = [["patient", "dose", "visit", "ward", "outcome"]]
        for k in range(40):
            dose = np.nan if k == 7 else round(rng.normal(i - 2, 0.1) / 1000, 6)
            visit = 1700000000 + 256 * int(rng.integers(1000))
            rows.append([f"PRIVATE{k}", "" if k == 7 else f"{dose:f}", str(visit), WARDS[(i + k % 2) % 3], outcome])
            doses.append(dose)
            visits.append(visit)
        text = "".join(",".join(row[i:] + row[:i]) + "\n" for row in rows)
        (place.path / f"{i}.csv").write_text(text.replace(",", ";").replace(".", ",") if i == 1 else text)
    (place.path / "template.csv").write_text(TEMPLATE)
    configure(place, linear([5], 3),
              {"train": {"table": "template.csv"}, "standardize": True, "columns": {"encoding": "basic"}},
              federated={"dataset": "trial"})
    return [[np.nanmean(column), np.nanstd(column)] for column in (doses, visits)]


def tables():
    send_clear_text()
    with Place(train=1, test=1, epochs=12, batch=8) as place:
        moments = write_tables(place)
        offers = [f"trial={i}.csv --offer-test trial={i}.csv --require-secure 3" for i in range(3)]
        offers[1] += " --set data.csv.decimal=comma"
        strict = (*SECURE, "--set", "cluster.min_nodes=3")
        federate(place, "run", offers, *strict, "--pcap", "run.pcap", "--set", "train.checkpoint_every=11")
        features = preprocessing(place, "run")["features"]
        check(np.allclose(features[:2], moments, rtol=1e-5, atol=0), f"{features}, not {moments}")
        check(np.allclose(features[2:], [[1 / 3, 0]] * 3), str(features))
        check(place.summary("run")["test_accuracy"] > 0.95, str(place.summary("run")))
        capture = (place.path / "run.pcap").read_bytes()
        check(b"ward" in capture and not re.search(rb"PRIVATE|patient|[012]\.csv", capture), "private text was sent")
        check(predictions(place, "run", "1.csv").count("same") >= 38, "wrong predictions")
        out, _ = finish(place.coordinator("eval", "run/ckpt-000011/weights.safetensors", "run.json", "--json",
                                          "--set", "data.test.table=2.csv"))
        check(json.loads(out)["test_accuracy"] > 0.9, out)
        federate(place, "more", ["trial=0.csv"], "--set", "train.init=run/model.safetensors")
        check(preprocessing(place, "more") == preprocessing(place, "run"), "train.init lost its preprocessing")


def unchecked_tables():
    """The migration gives a stored run data.csv.check=false.  Its layout was only that of the template."""
    with Place(train=1, test=1, epochs=1) as place:
        (place.path / "template.csv").write_text("place;dose;n;outcome\nSüd;1,5;1;better\nNord;2,5;2;worse\n")
        rows = "place;dose;n;outcome\n" + "Süd;1.500;1;better\nNord;2.250;2;worse\n" * 4 + "Gesamt;15.000;12;worse\n"
        (place.path / "site.csv").write_text(rows, "cp1252")
        configure(place, linear([2], 2), {"train": {"table": "template.csv"},
                                          "columns": {"drop": ["place"], "encoding": "basic"},
                                          "csv": {"check": False, "layout": "detect"}})
        run, port = listen(place, "run", 1)
        error = finish(join(place, port, ["site.csv"])[0], 3)[1]
        site = "site.csv " + re.search(r"--set data.csv.encoding=[\w-]+", error)[0]
        shown = "".join(finish(place.node(port, *ANY_SUM, "--offer", *site.split(), "--doctor")))
        check("reads with: data.csv.check=false data.csv.layout=basic data.csv.errors_missing=false" in shown, shown)
        error = finish(join(place, port, [f"{site} --set data.csv.check=true"])[0], 3)[1]
        check("is ambiguous" in error, error)
        join(place, port, [site])
        finish(run)
        mean = preprocessing(place, "run")["features"][0][0]
        check(abs(mean - 30 / 9) < 1e-6, f"the mean of all nine rows is not {mean}")
        federate(place, "own", [f"{site} --set data.csv.layout=detect"])
        check(preprocessing(place, "own")["features"][0][0] == 1.875, "the site's own layout has kept the totals")


def own_decimal_mark():
    """The template's decimal comma would make 1500 of 1.500, but only the site knows its own mark."""
    with Place(train=1, test=1, epochs=1) as place:
        (place.path / "template.csv").write_text("dose;outcome\n1,5;better\n2,5;worse\n")
        (place.path / "site.csv").write_text("dose;outcome\n" + "1.500;better\n2.250;worse\n" * 4)
        configure(place, linear([1], 2), {"train": {"table": "template.csv"}, "columns": {"encoding": "basic"}})
        run, port = listen(place, "run", 1)
        one_line(finish(join(place, port, ["site.csv"])[0], 3)[1], "is ambiguous.*--set data.csv.decimal=point")
        join(place, port, ["site.csv --set data.csv.decimal=point"])
        finish(run)
        check(preprocessing(place, "run")["features"][0][0] == 1.875, str(preprocessing(place, "run")))


def log_targets():
    """The factor belongs to the weights that are saved, which are not the last, and is fitted after a resume too."""
    rng = np.random.default_rng(5)
    with Place(train=1, test=1, epochs=ENDLESS, batch=16, optimizer={"name": "adam", "lr": 0.3}) as place:
        x = rng.normal(size=400)
        cost = np.exp(3 + x + rng.normal(size=400))
        (place.path / "site.csv").write_text("x,cost\n" + "".join(f"{a},{b}\n" for a, b in zip(x, cost, strict=True)))
        (place.path / "template.csv").write_text("x,cost\n1.5,1000\n2.5,2000\n")
        configure(place, linear([1], 1, "mse"),
                  {"train": {"table": "template.csv", "target": "cost"}, "columns": {"log": ["cost"]}},
                  stop={"metric": "test_loss", "patience": 40}, checkpoint_every=1)
        offers = ["site.csv --offer-test site.csv"]
        run, port = listen(place, "run", 1, paced=True)
        node, = join(place, port, offers)
        steps_done(place, "run", 2)
        run.terminate()
        check("predicts below the mean" in finish(run, 4)[1], "an uncalibrated model was saved silently")
        finish(node)
        run = place.coordinator("resume", "run", "--listen", f"127.0.0.1:{port}")
        wait_for(run, "0/1 nodes joined")
        join(place, port, offers)
        finish(run)
        check(place.summary("run")["stopped_early"], str(place.summary("run")))
        total = sum(map(float, predictions(place, "run", "site.csv")))
        check(abs(total / cost.sum() - 1) < 1e-3, f"the predictions add up to {total}, not {cost.sum()}")


def replace_best_weights(checkpoint, best_hash, last_hash):
    """With the last weights, and so that the checkpoint stays valid."""
    state = (checkpoint / "state.json").read_bytes().replace(best_hash.encode(), last_hash.encode())
    last_weights = (checkpoint / "weights.safetensors").read_bytes()
    listed = "".join((checkpoint / "MANIFEST").read_text().splitlines(keepends=True)[:-1])
    for name, content in (("best.safetensors", last_weights), ("state.json", state)):
        listed = listed.replace(xxh3((checkpoint / name).read_bytes()), xxh3(content))
        (checkpoint / name).write_bytes(content)
    (checkpoint / "MANIFEST").write_text(f"{listed}{xxh3(listed.encode())} {len(listed)} MANIFEST\n")


def calibrates_after_the_last_round():
    """A run that has lost its sites just before calibration resumes with nothing else left to do."""
    rng = np.random.default_rng(5)
    with Place(train=1, test=1, epochs=ENDLESS, batch=16, optimizer={"name": "adam", "lr": 0.3}) as place:
        x = rng.normal(size=200)
        cost = np.exp(3 + x + rng.normal(size=200))
        (place.path / "site.csv").write_text("x,cost\n" + "".join(f"{a},{b}\n" for a, b in zip(x, cost, strict=True)))
        (place.path / "template.csv").write_text("x,cost\n1.5,1000\n2.5,2000\n")
        configure(place, linear([1], 1, "mse"),
                  {"train": {"table": "template.csv", "target": "cost"}, "columns": {"log": ["cost"]}},
                  stop={"metric": "test_loss", "patience": 10000, "min_delta": 1000}, checkpoint_every=1)
        share_key(place)
        offer = "site.csv --offer-test site.csv"
        run, port = listen(place, "run", 1, paced=True)

        def resume(out):
            run = place.coordinator("resume", out, "--listen", f"127.0.0.1:{port}")
            wait_for(run, "0/1 nodes joined")
            return run

        def run_hash():
            shown = finish(place.node(port, "--doctor", *ANY_SUM, "--offer", *offer.split()))[0]
            return re.search("run hash: ([0-9a-f]{64})", shown)[1]

        def resumed_hash(out):
            run = resume(out)
            found = run_hash()
            run.terminate()
            finish(run, 4)
            return found

        node, = join(place, port, [f"{offer} --approve {run_hash()}"])
        steps_done(place, "run", 3)
        run.terminate()
        finish(run, 4)
        finish(node)
        saved, = place.path.glob("state/gradwire/saved-*")
        check(resumed_hash("run") in saved.read_text(), "the site was not told the hash with the best weights")
        shutil.copytree(place.path / "run", place.path / "edited")
        first, *_, last = (step["weights_xxh3"] for step in place.steps("run"))
        replace_best_weights(max(place.path.glob("edited/ckpt-*")), first, last)
        check(resumed_hash("edited") not in saved.read_text(), "the approval covers edited best weights")
        config = json.loads((place.path / "run/config.json").read_text())
        config["train"]["epochs"] = len(place.steps("run"))
        (place.path / "run/config.json").write_text(json.dumps(config))
        reseal_run(place.path / "run")
        run = resume("run")
        finish(join(place, port, [offer])[0])
        finish(run)
        check(place.summary("run")["best_step"] == 1, str(place.summary("run")))
        total = sum(map(float, predictions(place, "run", "site.csv")))
        check(abs(total / cost.sum() - 1) < 1e-3, f"the predictions add up to {total}, not {cost.sum()}")


def refusals_of_pooled_runs():
    """A site declines what a run on its rows refuses, and tells the coordinator none of its values."""
    steps = np.arange(40)
    bounded = {"input": [1], "layers": [{"dense": 1}, "sigmoid"], "loss": "mse"}
    plain, basic = linear([1], 1, "mse"), {"columns": {"encoding": "basic"}}
    cases = ((bounded, {}, steps, 777 + steps, "can only be 0 to 1, but its values are 777"),
             (bounded, {"columns": {"log": ["y"]}}, steps, 777 * 1.3**steps, "data.columns.log rescales the targets"),
             (plain, {"normalize": {"scale": 1e-4}}, 777 + steps, steps, "almost constant.* 777 to"),
             (plain, basic, 7770000000.5 + steps, steps, "column 'x' .*differ too little"),
             (plain, basic, steps, 7770000000.5 + steps, "column 'y' .*differ too little"),
             (plain, {}, steps, np.where(steps % 10, steps, -999), "-999 in column 'y' may be a real value"),
             (plain, basic, steps, np.where(steps % 10, steps, 9999), "9999 in column 'y' may be a real value"),
             (plain, {}, steps, [step if step % 3 else "" for step in steps], "column 'y' is blank in 14 of 40"),
             (plain, {}, 4 * ["1.1", "1.10", "1.2", "1.3", "1.4"], steps[:20], "column 'x' .*several spellings"))
    with Place(train=1, test=1, epochs=1) as place:
        def write(name, x, y):
            (place.path / name).write_text("x,y\n" + "".join(f"{a},{b}\n" for a, b in zip(x, y, strict=True)))

        def declines(out, message):
            run, port = listen(place, out, 1)
            one_line(finish(join(place, port, ["site.csv"])[0], 3)[1], message)
            reason = wait_for(run, "reason=.*see the node's log.*")[0]
            check("777" not in reason, reason)
            run.kill()

        write("template.csv", [0.25, 0.5], [0.25, 0.5])
        for idx, (model, data, x, y, message) in enumerate(cases):
            write("site.csv", x, y)
            place.config = {"model": model, "data": {"train": {"table": "site.csv", "target": "y"}, **data},
                            "train": {"epochs": 1}}
            place.write()
            one_line(place.train(f"pooled{idx}", "--standalone", 0, expect=2)[1], message)
            configure(place, model, {"train": {"table": "template.csv", "target": "y"}, **data})
            declines(f"sites{idx}", message)

        write("site.csv", steps, np.where(steps % 10, steps, -999))
        for name, data, samples in (("real", {"columns": {"sentinels": []}}, 40),
                                    ("skipped", {"columns": {"sentinels": ["y=-999"]}}, 36),
                                    ("unchecked", {"csv": {"check": False}}, 40)):
            configure(place, plain, {"train": {"table": "template.csv", "target": "y"}, **data})
            federate(place, name, ["site.csv"])
            check(re.search(f"task=train .* samples={samples}\n", place.events(name)), place.events(name))

        # A pooled run would subtract an offset from these numbers, which the template must supply.
        write("site.csv", 7770000000.5 + 1000 * steps, steps)
        configure(place, plain, {"train": {"table": "template.csv", "target": "y"}})
        declines("uncentered", "template needs two numbers like these")
        write("template.csv", [7770000000.5, 7770000001.5], [0.25, 0.5])
        federate(place, "centered", ["site.csv"])
        check(preprocessing(place, "centered")["columns"][0]["offset"] == 7770000000.5, "the column has no offset")
        write("site.csv", steps, steps)
        declines("far", "template needs two numbers like these")


def avoids_leaves_of_one():
    """18 samples make two batches of 9, each of which would end in a leaf of one sample.  No site drops any."""
    with Place(train=1, test=1, epochs=1, batch=16, leaf=8) as place:
        configure(place, {"input": [1], "layers": ["batch_norm", {"dense": 2}], "loss": "cross_entropy"})
        np.savez(place.path / "site.npz", x=np.arange(18, dtype="f4")[:, None], y=np.arange(18) % 2)
        for out, setting in (("open", "train.leaf=8"), ("dropping", "train.drop_last=true"), ("less", "train.leaf=7")):
            federate(place, out, ["site.npz"], "--set", setting)
            check(place.steps(out)[0]["samples"] == 18, f"{out}: {place.steps(out)}")
        check(place.hash("open") == place.hash("dropping") == place.hash("less"), "the site kept leaves of 8")
        finish(place.coordinator("train", "run.json", "--out", "open", "--nodes", 1, "--resume"))


def records_of_a_site():
    """Images, test files, and a record that is kept elsewhere, damaged or newer."""
    rng = np.random.default_rng(7)
    with Place(train=1, test=1, epochs=1) as place:
        for site in ("a", "b", "test"):
            for k in range(10):
                write_png(place.path / site / "xy"[k % 2] / f"{k}.png", rng.integers(256, size=(4, 4), dtype="u1"))
        configure(place, linear([1, 4, 4], 2), federated={"aggregation": "secure", "classes": ["x", "y"]})
        place.config["cluster"] = {"min_nodes": 2}
        place.write()
        (place.path / "kept").mkdir()
        offers = ["a --require-secure 2 --record kept", "b --require-secure 2"]
        federate(place, "first", offers)
        record = place.path / "kept/.gradwire-sums"
        check(record.exists() and not (place.path / "a/.gradwire-sums").exists(), "--record was ignored")
        (place.path / "a/x/0.png").rename(place.path / "a/x/renamed.png")
        federate(place, "smaller", offers, "--set", "model.input=[1,2,2]")

        (place.path / "state/gradwire/sums").unlink()
        run, port = listen(place, "changed", 2)

        def declines(offer, message):
            error = finish(join(place, port, [offer])[0], 3)[1]
            check(re.search(message, error), error)

        declines(f"{offers[0]} --offer-test test", "--record .*/kept --consent")
        (place.path / "a/x/2.png").rename(place.path / "a/y/2.png")
        declines(offers[0], "--record .*/kept --consent")
        declines(offers[0].replace("kept", "none"), "none: No such file")
        text = record.read_text()
        for content, message in ((text[:-1], "damaged"), (text.replace("format 1", "format 2"), "newer release")):
            record.write_text(content)
            declines(offers[0], message)
            one_line(finish(place.node(port, "--record", "kept", "--consent", 32 * "0"), 2)[1], "command of its own")
            consent = subprocess.run([NODE, "--record", record.parent, "--consent", 32 * "0"], capture_output=True)
            check(consent.returncode == 3 and record.read_text() == content, "the record was changed")
        run.kill()
        run, port = listen(place, "single", 2, "--set", "train.batch=1", "--set", "train.leaf=1")
        declines(offers[1], "train.batch is 1")


def two_careful_sites(place):
    """Sites with the default protection but a group of two.  The first offers a link."""
    rng = np.random.default_rng(8)
    x = rng.normal(size=(61, 2)).astype("f4")
    for name, rows in (("jan", x[:30]), ("feb", x[:31]), ("other", x[31:])):
        (place.path / name).mkdir()
        np.savez(place.path / name / "p.npz", x=rows, y=np.arange(len(rows)) % 2)
    configure(place, linear([2], 2), federated={"aggregation": "secure"})
    place.config["cluster"] = {"min_nodes": 2}
    place.write()
    (place.path / "current.npz").symlink_to("jan/p.npz")
    return ["current.npz --require-secure 2", "other/p.npz --require-secure 2"]


def refusal_of(place, port, offer):
    return finish(join(place, port, [offer])[0], 3)[1]


def records_of_links():
    """A link that is pointed at other rows, in a new container."""
    rng = np.random.default_rng(9)
    with Place(train=1, test=1, epochs=1) as place:
        offers = two_careful_sites(place)
        federate(place, "first", offers)
        (place.path / "state/gradwire/sums").unlink()
        (place.path / "current.npz").unlink()
        (place.path / "current.npz").symlink_to("feb/p.npz")
        _, port = listen(place, "second", 2)
        error = refusal_of(place, port, offers[0])
        check("--consent" in error and "leaves out" in error and "held out" not in error, error)
        shutil.copy(place.path / "feb/p.npz", place.path / "jan/p.npz")
        (place.path / "feb/new.npz").symlink_to("../jan/p.npz")
        check("--consent" in refusal_of(place, port, "feb/new.npz --require-secure 2"), "the target's was not read")
    with Place(train=1, test=1, epochs=1) as place:
        for folder in ("jan", "feb", "other"):
            for k in range(10):
                write_png(place.path / folder / "xy"[k % 2] / f"{k}.png", rng.integers(256, size=(2, 2), dtype="u1"))
        configure(place, linear([1, 2, 2], 2), federated={"aggregation": "secure", "classes": ["x", "y"]})
        (place.path / "current").symlink_to("jan")
        pair = ("--set", "cluster.min_nodes=2")
        federate(place, "first", ["current/ --require-secure 2", "other --require-secure 2"], *pair)
        (place.path / "state/gradwire/sums").unlink()
        (place.path / "current").unlink()
        (place.path / "current").symlink_to("feb")
        _, port = listen(place, "second", 2, *pair)
        for spelling in ("current", "current/", "./current/."):
            check("--consent" in refusal_of(place, port, f"{spelling} --require-secure 2"), spelling)


def permissions_of_records():
    drop_from_bounding_set, overrides = 24, (1, 2)  # so that permissions also hold for the children of root
    for capability in overrides:
        ctypes.CDLL(None).prctl(drop_from_bounding_set, capability, 0, 0, 0)
    with Place(train=1, test=1, epochs=1) as place:
        offers = two_careful_sites(place)
        (place.path / "jan/p.npz").chmod(0o664)
        (place.path / "other/p.npz").chmod(0o600)
        federate(place, "first", offers)
        record = place.path / ".gradwire-sums"
        modes = [path.stat().st_mode & 0o777 for path in (record, place.path / "other/.gradwire-sums")]
        check(modes == [0o644, 0o600], str(modes))
        (place.path / "kept").mkdir()
        named = f"{offers[0]} --record kept"
        run, port = listen(place, "locked", 2)
        for mode, offer, remedy in ((0, named, "chmod .* read it"), (0o444, offers[0], "chmod .* --record DIR")):
            record.chmod(mode)
            check(re.search(remedy, refusal_of(place, port, offer)), remedy)
        join(place, port, [named, offers[1]])
        finish(run)


def consent_and_class_weights():
    """Class weights are declined, and the rows' hash outlasts a change of the group."""
    with Place(train=1, test=1, epochs=1) as place:
        offers = two_careful_sites(place)
        weighted = ("--set", "train.class_weights=[0,100]")
        _, port = listen(place, "weighted", 2, *weighted)
        one_line(refusal_of(place, port, offers[0]), "train.class_weights .* --require-secure 1")
        error = federate(place, "chosen", ["jan/p.npz", "other/p.npz"], *weighted)
        check("needs --offer-test" in error, error)
        federate(place, "first", offers)
        for record in (place.path / "state/gradwire/sums", *place.path.rglob(".gradwire-sums")):
            record.write_text(record.read_text().replace("\nsum ", "\nleft "))
        run, port = listen(place, "regrouped", 2)
        check("--consent" in refusal_of(place, port, "feb/p.npz --require-secure 2"), "the rows were forgotten")
        for name, offer in zip(("site0", "renamed"), offers, strict=True):
            place.node(port, "--name", name, "--approve", "any", "--offer", *offer.split())
        finish(run)


def old_runs_keep_their_batches():
    """30 samples at each site, in batches of 8.  The format of config.json tells the release."""
    with Place(train=1, test=1, epochs=ENDLESS, batch=8, leaf=4, drop_last=True, class_weights=[1, 2]) as place:
        offers = two_careful_sites(place)
        run, port = listen(place, "run", 2, paced=True)
        join(place, port, ["jan/p.npz", "other/p.npz"])
        steps_done(place, "run", 1)
        run.terminate()
        finish(run, 4)
        check(place.steps("run")[-1]["samples"] % 30 == 0, "a new run dropped samples")
        config = place.path / "run/config.json"
        config.write_text(re.sub(r'"format": \d+', '"format": 4', config.read_text(), count=1))
        reseal_run(place.path / "run")
        (place.path / "run/groups.txt").unlink(missing_ok=True)
        done = len(place.steps("run"))
        run = place.coordinator("resume", "run", "--listen", f"127.0.0.1:{port}")
        wait_for(run, "nodes joined")
        join(place, port, offers)
        steps_done(place, "run", done + 1)
        check(place.steps("run")[done]["samples"] == 2 * 24, str(place.steps("run")[done]))


def write_png(path, pixels):
    def chunk(kind, data):
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", struct.pack(">IIB4x", *pixels.shape, 8 * pixels.itemsize)) +
                     chunk(b"IDAT", zlib.compress(b"".join(b"\0" + row.tobytes() for row in pixels))) +
                     chunk(b"IEND", b""))


def deep_images():
    """Pooled images of 12 bits would choose their own white."""
    rng = np.random.default_rng(6)
    with Place(train=1, test=1, epochs=1) as place:
        for k in range(16):
            write_png(place.path / "site" / "ab"[k % 2] / f"{k}.png", rng.integers(4096, size=(3, 3)).astype(">u2"))
        configure(place, linear([1, 3, 3], 2), federated={"classes": ["a", "b"]})
        run, port = listen(place, "unset", 1)
        one_line(finish(join(place, port, ["site"])[0], 3)[1], "must set .*data.image.white; 0 and 4095 suit them")
        federate(place, "run", ["site"], "--set", "data.image.white=4095")


def image_folders():
    classes, rng = ["top", "middle", "bottom"], np.random.default_rng(3)
    with Place(train=1, test=1, epochs=50, batch=4) as place:
        for site, scale, label in (("a", 1, 0), ("a", 1, 1), ("b", 2, 2)):
            for k in range(16):
                pixels = rng.integers(60, size=(3 * scale, 3 * scale), dtype="u1")
                pixels[label * scale:(label + 1) * scale] += 190
                write_png(place.path / site / classes[label] / f"{k}.png", pixels)
        configure(place, linear([1, 3, 3], 3), {"validation": 0.5, "standardize": True},
                  federated={"classes": classes}, stop={"metric": "test_accuracy", "patience": 3})
        federate(place, "run", ["a", "b"])
        summary = place.summary("run")
        check(summary["stopped_early"] and summary["test_accuracy"] == 1, str(summary))
        check(place.hash("run") == place.steps("run")[summary["best_step"] - 1]["weights_xxh3"], "not the best")
        check(predictions(place, "run", "b") == ["bottom"] * 16, "wrong predictions")


def early_stopping_follows_the_test_samples():
    """The first site scores perfectly.  The second has wrong test labels, so no later score is as good."""
    with Place(train=1, test=1, epochs=ENDLESS) as place:
        x = np.array([[-1], [1]] * 20, "f4")
        np.savez(place.path / "right.npz", x=x, y=np.arange(40) % 2)
        np.savez(place.path / "wrong.npz", x=-x, y=np.arange(40) % 2)
        configure(place, linear([1], 2), stop={"metric": "test_accuracy", "patience": 100000}, checkpoint_every=1)
        first, second = "right.npz --offer-test right.npz", "right.npz --offer-test wrong.npz"
        run, port = listen(place, "run", 1, paced=True)
        nodes = join(place, port, [first])
        wait_until(lambda: "accuracy=1.0" in place.events("run"), "a perfect score")
        nodes.append(place.node(port, *TRUSTING, "--offer", *second.split()))
        restarted = wait_for(run, r"early-stopping=restarted round=(\d+) .* 80 test samples, not 40")[1]
        changed = re.search(r"task=evaluate round=(\d+) .*samples=80", place.events("run"))[1]
        check(int(restarted) == int(changed) + 1, "one differing evaluation may only lack a straggler")

        def stop():
            more_steps(place, "run", 4)
            run.terminate()
            finish(run, 4)
            for node in nodes:
                finish(node)
            return json.loads((max((place.path / "run").glob("ckpt-*")) / "state.json").read_text())

        best = stop()
        check(best["best_samples"] == 80 and best["best_correct"] * 2 == best["eval_samples"], str(best))
        run = place.coordinator("resume", "run", "--listen", f"127.0.0.1:{port}", "--nodes", 2, paced=True)
        wait_for(run, "0/2 nodes joined")
        nodes = join(place, port, [first, second])
        check(stop()["best_step"] == best["best_step"], "resuming with the same sites restarted early stopping")
        run = place.coordinator("resume", "run", "--listen", f"127.0.0.1:{port}", paced=True)
        wait_for(run, "0/1 nodes joined")
        nodes = join(place, port, ["right.npz"])
        check(stop()["best_step"] == 0, "a round that was not evaluated would lose to an old one")


def refusals():
    """The node's owner sees the offending value; the coordinator sees only its own names."""
    send_clear_text()
    with Place(train=20, test=1) as place:
        ordinary, port = listen(place, "ordinary", 1)
        one_line(finish(place.node(port, "--offer", "train-images.gz"), 3)[1], "joins only federated runs")
        wait_for(ordinary, "refused node=.*joins only federated runs")
        write_tables(place)
        trusting = " ".join(TRUSTING)
        text, offer = (place.path / "0.csv").read_text(), f"{trusting} --offer trial=bad.csv"
        run, port = listen(place, "run", 1, "--pcap", "run.pcap")
        for i, (table, words, here, there) in enumerate((
                (text.replace("dose", "PRIVATE"), offer, "lacks the column 'dose'.*PRIVATE", "missing column: 'dose'"),
                (text.replace("outcome", "PRIVATE"), offer, "'outcome'", "missing column: 'outcome'"),
                (text.replace("better", "PRIVATE", 1), offer, "PRIVATE", "none of: better, same, worse"),
                (text.replace("east", "PRIVATE", 1), offer, "PRIVATE", "'ward' is none of: east, north, west"),
                (re.sub(r",-0\.\d+,", ",PRIVATE,", text), offer, "bad.csv:2.*PRIVATE", "see the node's log"),
                (TEMPLATE, offer, "3 training samples", None),
                (text, f"{trusting} --offer other=bad.csv", "does not offer the data set 'trial'", None),
                (text, f"{trusting} --offer trial=train-images.gz,train-labels.gz", "trains on a table", None),
                (text, offer + " --require-secure 2", "aggregation secure", None),
                (text, "--offer trial=bad.csv --approve any", "at least 3 sites.*chooses --require-secure 1", None),
                (text, "", "offers no data", None))):
            (place.path / "bad.csv").write_text(table)
            one_line(finish(place.node(port, "--name", f"bad{i}", *words.split()), 3)[1], here)
            wait_for(run, f"refused node=bad{i} .*{there or here}")
        join(place, port, ["trial=0.csv"])
        finish(run)
        capture = (place.path / "run.pcap").read_bytes()
        check(b"ward" in capture and not re.search(rb"PRIVATE|bad\.csv", capture), "private text was sent")

        for words, expected in (("--offer none.csv", "No such file"), ("--require-secure 2", "requires --offer"),
                                ("--offer 0.csv --offer 1.csv", "already in use"),
                                ("--offer a=0.csv --offer-test 1.csv", "no --offer has the name"),
                                ("--offer 0.csv --set train.seed=1", "not a setting of a node"),
                                ("--offer 0.csv --require-secure 0", "from 1 to 255"),
                                ("--require-secure 1", "requires --offer"), ("--approve any", "requires --offer"),
                                ("--offer 0.csv --approve 12ab", "64 hexadecimal digits"),
                                ("--approve " + 64 * "0", "--approve requires --offer")):
            one_line(finish(place.node(port, *words.split()), 2)[1], expected)
        for setting in ("train.codec=int8", "data.train_limit=1", "data.validation=0.9", "train.workers=2",
                        "train.federated.classes=a,b,c", "train.federated.clip=1"):
            error = place.train("bad", "--listen", "127.0.0.1:0", "--set", setting, expect=2)[1]
            one_line(error, setting.split("=")[0] + ": ")
        one_line(place.train("bad", "--standalone", 0, expect=2)[1], "--offer")
        for name in ("adam", "adamw", "rmsprop"):
            words = ("--set", "train.federated.fraction=0.5", "--set", f"train.optimizer.name={name}")
            error = place.train("bad", "--listen", "127.0.0.1:0", *words, expect=2)[1]
            one_line(error, "train.federated.fraction: .*use sgd")
        words = (*SECURE, "--nodes", 256, "--set", "train.optimizer.name=adam")
        one_line(place.train("bad", "--listen", "127.0.0.1:0", *words, expect=2)[1], "cluster.nodes: .*at most 255")


def small_clip():
    """The sites pull in opposite directions, so their corrections grow by the clip in every round."""
    x = np.random.default_rng(1).normal(size=(8, 1)).astype("f4")
    with Place(train=1, test=1, epochs=150, optimizer={"lr": 0.1}) as place:
        for i, slope in enumerate((1, -1)):
            np.savez(place.path / f"{i}.npz", x=x, y=slope * x[:, 0])
        model = {"input": [1], "layers": [{"dense": 1, "init": {"constant": 0}}], "loss": "mse"}
        configure(place, model, federated={"aggregation": "secure", "clip": 0.001, "local_epochs": 3})
        federate(place, "run", ["0.npz", "1.npz"], "--set", "cluster.min_nodes=2")
        check(place.summary("run")["steps"] == 150, str(place.summary("run")))


def stop_and_resume():
    """One site trains in each round, so there are no corrections to lose.  federated_oracles.py resumes with those."""
    with Place(train=1, test=1, epochs=20, outer={"momentum": 0.5}) as place:
        configure(place, data={"validation": 0.2, "standardize": True}, federated={"fraction": 0.34})
        offers = shards(place, 3)
        federate(place, "whole", offers)
        check(len({step["samples"] for step in place.steps("whole")}) == 3, "not every site was chosen")
        run, port = listen(place, "parts", 3, paced=True)
        nodes = join(place, port, offers)
        steps_done(place, "parts", 3)
        run.send_signal(signal.SIGINT)
        check("resume with" in finish(run, 4)[0], "no checkpoint")
        for node in nodes:
            finish(node)
        resume = ("resume", "parts", "--listen", f"127.0.0.1:{port}")
        saved = place.path / "parts/preprocessing.json"
        text = saved.read_text()
        saved.write_text(text.replace("[[", "[[1", 1))
        one_line(finish(place.coordinator(*resume), 2)[1], "preprocessing.json was changed")
        saved.write_text(text)
        run = place.coordinator(*resume)
        wait_for(run, "0/3 nodes joined")
        join(place, port, offers)
        finish(run)
        for key in ("weights_xxh3", "steps", "test_loss"):
            check(place.summary("parts")[key] == place.summary("whole")[key], key)


def nodes_come_and_go():
    with Place(train=1, test=1, epochs=ENDLESS) as place:
        configure(place, data={"validation": 0.2})
        offers = shards(place, 3)
        run, port = listen(place, "run", 2, *SECURE, "--set", "cluster.min_nodes=2", paced=True)
        nodes = join(place, port, offers[:2])
        steps_done(place, "run", 2)
        np.savez(place.path / "floats.npz", x=np.ones((20, 100)), y=np.arange(20) % 2)
        place.node(port, *TRUSTING, "--offer", "floats.npz")
        wait_for(run, "its samples are floats, but the run's are uint8")
        place.node(port, "--name", "late", *TRUSTING, "--offer", offers[2])
        wait_until(lambda: "nodes=3 of=3 samples=216" in place.events("run"), "a round of three nodes")
        nodes[0].terminate()
        wait_for(run, "left node=site0")
        more_steps(place, "run", 2)
        check(place.steps("run")[-1]["samples"] == 168, place.events("run"))
        check("two nodes have this name" not in place.events("run"), place.events("run"))
        place.node(port, "--name", "site1", *TRUSTING, "--offer", offers[1])
        wait_for(run, "node=site1 .*two nodes have this name")
        run.terminate()
        finish(run, 4)
        check(int(node_rows(place, "run")["late"]["leaves"]) >= 3, "nodes.csv counts no rounds")


def sums(place, out):
    """The nodes and samples of the run's sums."""
    return set(re.findall(r"task=train .* nodes=(\d+) .* samples=(\d+)", place.events(out)))


def fixed_groups():
    """Three of four sites are never summed, whoever remembers the four: the coordinator or the sites."""
    with Place(train=1, test=1, epochs=ENDLESS) as place:
        configure(place, data={"validation": 0.2}, federated={"aggregation": "secure", "fraction": 0.75})
        place.config["cluster"] = {"min_nodes": 3}
        place.write()
        share_key(place)
        offers = [f"{shard} --require-secure 3" for shard in shards(place, 4)]
        run, port = listen(place, "run", 4, paced=True)
        nodes = join(place, port, offers)
        steps_done(place, "run", 3)
        nodes[3].terminate()
        wait_for(run, "left-out=3 .*missing: site3")
        wait_for(run, "waiting nodes=0 min_nodes=3")
        renamed = place.node(port, "--approve", "any", "--offer", *offers[3].split())
        wait_for(renamed, "summed only in its earlier group.* as site3 of: site0 site1 site2 site3")
        more_steps(place, "run", 2)
        run.terminate()
        finish(run, 4)
        for node in (*nodes[:3], renamed):
            finish(node)

        def starve(*words):
            nodes = join(place, port, offers[:3])
            run = place.coordinator(*words, "--nodes", 3, "--listen", f"127.0.0.1:{port}")
            wait_for(run, "(?s)missing: site3.*waiting nodes=0")
            run.terminate()
            finish(run, 4)
            for node in nodes:
                finish(node)

        starve("train", "run.json", "--out", "again")
        for record in ("state/gradwire/sums", ".gradwire-sums"):
            (place.path / record).unlink()
        starve("resume", "run")
        check(sums(place, "run") == {("4", "320")}, str(sums(place, "run")))
        (place.path / "run/groups.txt").write_text("site0 site1\nsite1\n")
        one_line(finish(place.coordinator("resume", "run", "--listen", f"127.0.0.1:{port}"), 2)[1],
                 "groups.txt: unreadable or damaged")

        run, port = listen(place, "three", 3, "--set", "train.epochs=1")
        for process in (run, *join(place, port, offers[:3])):
            finish(process)
        run, port = listen(place, "four", 4, "--set", "train.epochs=1")
        nodes = join(place, port, offers[:3])
        place.node(port, "--name", "site3", "--approve", "any", "--offer", *offers[3].split(),
                   env=os.environ | {"XDG_STATE_HOME": str(place.path / "fourth")})
        check("a new group has 1 of 3 sites" in finish(run)[1], "the fourth site is left out silently")
        check(sums(place, "four") == sums(place, "three") == {("3", "210")}, place.events("four"))


def a_group_outlives_the_other():
    """A sum of both groups cannot finish without one of them, so it is repeated at once."""
    with Place(train=1, test=1, epochs=ENDLESS) as place:
        configure(place, federated={"aggregation": "secure"})
        offers = [f"{shard} --require-secure 2" for shard in shards(place, 4)]
        for name, dead_ms in (("killed", 60000), ("silent", 500)):
            place.config["cluster"] = {"min_nodes": 2, "dead_ms": dead_ms}
            place.write()
            run, port = listen(place, name, 4, paced=True)
            nodes = join(place, port, offers)
            steps_done(place, name, 2)
            nodes[3].send_signal(signal.SIGKILL if name == "killed" else signal.SIGSTOP)
            wait_until(lambda name=name: re.search("task=train .*nodes=2 of=2", place.events(name)),
                       "the other group does not train")
            nodes[3].kill()
            run.terminate()
            finish(run, 4)
            for node in nodes[:3]:
                finish(node)
            check("straggler" not in place.events(name), place.events(name))


def approval():
    with Place(train=1, test=1, epochs=ENDLESS, outer={"momentum": 0.5}) as place:
        write_tables(place)
        offer = "trial=0.csv --offer-test trial=0.csv"
        run, port = listen(place, "run", 1, paced=True)
        shown = finish(place.node(port, "--doctor", *ANY_SUM, "--offer", *offer.split()))[0]
        for line in (r'model: .*"dense":3', "reads: 0.csv", "sums: plain", "columns: dose, visit, ward",
                     "predicts: outcome", "classes: better, same, worse", r"settings: .*train\.optimizer\.lr=0\.1\b",
                     r"initial weights: random, from seed 5 \(verified\)"):
            check(re.search(f"(?m)^{line}", shown), f"no {line} in {shown}")
        check(str(place.path) not in shown and "template" not in shown, shown)
        approved = re.search("run hash: ([0-9a-f]{64})", shown)[1]
        check(f"replace --doctor with --approve {approved}" in shown, shown)
        offer += f" --approve {64 * '0'} --approve {approved}"

        def train_and_stop(run):
            node, = join(place, port, [offer])
            more_steps(place, "run", 2)
            run.terminate()
            finish(run, 4)
            return finish(node)[1]

        def refused(run):
            one_line(finish(join(place, port, [offer])[0], 3)[1], "--approve does not cover this run.*[0-9a-f]{64}")
            wait_for(run, "refused node=site0 .*--approve")
            run.terminate()
            finish(run, 4)

        def start(*words, **keys):
            run = place.coordinator(*words, "--listen", f"127.0.0.1:{port}", **keys)
            wait_for(run, "0/1 nodes joined")
            return run

        check(shown.split("run hash")[0] in train_and_stop(run), "the node logs less than --doctor")
        log = train_and_stop(start("resume", "run", "--set", "cluster.wait_s=99", paced=True))
        check("initial weights: the coordinator's checkpoint" in log and approved not in log, log)
        for setting in ("train.init=run/model.safetensors", "train.seed=6", "train.federated.eval_every=2",
                        'data.columns.drop=["visit"] model.input=[4]'):
            refused(start("train", "run.json", "--out", "other",
                          *(word for one in setting.split() for word in ("--set", one))))
        for record in (place.path / "state/gradwire").glob("saved-*"):  # a checkpoint that the site never heard of
            record.unlink()
        refused(start("resume", "run"))


def approval_of_frozen_layers():
    """The trained layer comes from the seed, but the one that sees the samples does not."""
    with Place(train=64, test=1, epochs=1) as place:
        place.train("first", "--standalone", 0)
        configure(place, init="first/model.safetensors", freeze=["0"], new_head=True)
        run, port = listen(place, "run", 1)
        shown = finish(place.node(port, "--doctor", *ANY_SUM, "--offer", "train-images.gz,train-labels.gz"))[0]
        check("initial weights: from the coordinator's train.init" in shown and "train.freeze=" in shown, shown)
        approved = re.search("run hash: (.*)", shown)[1]
        for process in (*join(place, port, [f"train-images.gz,train-labels.gz --approve {approved}"]), run):
            finish(process)


def default_run(place):
    """Returns the options of three sites.  Neither they nor the configuration choose anything about privacy."""
    write_tables(place)
    share_key(place)
    del place.config["train"]["federated"]["aggregation"], place.config["train"]["checkpoint_every"]
    place.write()
    return [["--name", f"site{i}", "--offer", f"trial={i}.csv", "--set", f"data.csv.decimal={mark}"]
            for i, mark in enumerate(("point", "comma", "point"))]


def private_by_default():
    with Place(train=1, test=1, epochs=2) as place:
        sites = default_run(place)
        for count, remedy in ((1, "train.federated.aggregation=plain"), (2, "cluster.min_nodes=2")):
            error = place.train("few", "--listen", "127.0.0.1:0", "--nodes", count, expect=2)[1]
            one_line(error, f"needs 3 sites.*{remedy} if each site chooses --require-secure {count}")
            run, port = listen(place, f"less{count}", count, "--set", remedy)
            wait_for(run, f"sites refuse this run unless they choose --require-secure {count}")
            check("require-secure" not in wait_for(run, "join.* with: .*\n")[0], "the coordinator chose for the site")
            one_line(finish(place.node(port, *sites[0]), 3)[1], f"unless the site chooses --require-secure {count}")

        run = place.coordinator("train", "run.json", "--out", "run", "--listen", "127.0.0.1:0")
        wait_for(run, "0/3 nodes joined")
        port = re.search(r"listening address=\S+:(\d+)", place.events("run"))[1]
        (place.path / "file").touch()
        forgetful = place.node(port, *sites[0], env=os.environ | {"XDG_STATE_HOME": str(place.path / "file")})
        one_line(finish(forgetful, 3)[1], "must remember its group.*XDG_STATE_HOME")
        shown = finish(place.node(port, *sites[0]), 3)[1]
        for line in ("reads: 0.csv", "columns: dose, visit, ward", "sums: secure, in a fixed group of at least 3"):
            check(line in shown, shown)
        approval = re.search("no terminal.* adds (--approve [0-9a-f]{64})\n", shown)[1]
        service = place.node(port, *sites[0], "--stay")
        wait_for(service, f"{approval}; waiting for the next job")
        check(" joined " not in place.events("run"), place.events("run"))
        for process in (*(place.node(port, *site, *approval.split()) for site in sites), run):
            check("refuse this run" not in finish(process)[1], "a warning about the defaults")
        check((place.path / "run/groups.txt").read_text() == "site0 site1 site2\n", "not one group of three")
        check(sums(place, "run") == {("3", "120")}, place.events("run"))


class Terminal:
    """A site whose standard streams are a terminal."""

    def __init__(self, place, port, *words, wrapper=()):
        self.master, slave = pty.openpty()
        self.unread = ""
        self.process = subprocess.Popen([*wrapper, NODE, "--join", f"127.0.0.1:{port}", "--threads", "1", *words],
                                        cwd=place.path, stdin=slave, stdout=slave, stderr=slave)
        place.running.append(self.process)
        os.close(slave)

    def read_until(self, text):
        while text not in self.unread:
            check(select.select([self.master], [], [], PATIENCE)[0], f"no {text} in {self.unread}")
            self.unread += os.read(self.master, 4096).decode()
        before, self.unread = self.unread.split(text, 1)
        return before

    def answer(self, keys):
        shown = self.read_until("[y/N]")
        os.write(self.master, keys)
        return shown


def asks_at_a_terminal():
    with Place(train=1, test=1, epochs=ENDLESS) as place:
        sites = default_run(place)
        run, port = listen(place, "run", 3)
        for keys in (b"\n", b"yesterday\n", b"\x04"):
            site = Terminal(place, port, *sites[0])
            site.answer(keys)
            check(site.process.wait(PATIENCE) == 3, f"{keys} approved the run")
        wait_for(run, "refused node=site0 .*did not approve")
        site = Terminal(place, port, *sites[0])
        site.read_until("[y/N]")
        site.process.terminate()
        check(site.process.wait(PATIENCE) == 4, "a signal did not end the question")
        site = Terminal(place, port, *sites[0], wrapper=("setsid", "--ctty", "bash", "-mc", '"$@" & wait $!', "bash"))
        site.read_until("no terminal to ask at")

        undecided = Terminal(place, port, "--name", "undecided", "--offer", "trial=0.csv", "--stay")
        undecided.read_until("[y/N]")
        members = [Terminal(place, port, *site, "--stay") for site in sites]
        for site in members:
            check("columns: dose, visit, ward" in site.answer(b"y\n"), "it asks without showing the run")
        steps_done(place, "run", 2)
        run.terminate()
        finish(run, 4)
        undecided.read_until("waiting for the next job")
        os.write(undecided.master, b"y\n")  # too late for this run, and too early for the next

        run = place.coordinator("resume", "run", "--listen", f"127.0.0.1:{port}")
        more_steps(place, "run", 2)  # the first answers cover it
        check("the coordinator's checkpoint" in undecided.answer(b"n\n"), "it does not show the new run")
        undecided.read_until("did not approve")
        run.terminate()
        finish(run, 4)
        check("joined node=undecided" not in place.events("run"), place.events("run"))
        place.coordinator("train", "run.json", "--out", "other", "--listen", f"127.0.0.1:{port}",
                          "--set", "train.seed=6")
        check("from seed 6" in members[0].read_until("[y/N]"), "an answer covered a different run")


def resumes_with_groups_of_one():
    """Sites that chose less have been summed alone, which the configuration does not show."""
    with Place(train=1, test=1, epochs=ENDLESS) as place:
        configure(place, federated={"aggregation": "secure"})
        run, port = listen(place, "run", 3)
        offers = shards(place, 3)
        join(place, port, offers)
        steps_done(place, "run", 1)
        run.terminate()
        check("refuse this run" not in finish(run, 4)[1], "a warning about the defaults")
        run = place.coordinator("resume", "run", "--listen", f"127.0.0.1:{port}")
        wait_for(run, "unless they choose --require-secure 1; .*groups.txt")
        site = place.node(port, "--name", "site0", "--offer", offers[0], "--approve", "any")
        one_line(finish(site, 3)[1], "smaller than its --require-secure")


if __name__ == "__main__":
    main({case.__name__: case for case in (one_node_equals_local, fedprox_equals_numpy, tables, image_folders,
                                           refusals, stop_and_resume, nodes_come_and_go, own_decimal_mark,
                                           secure_batch_norm, early_stopping_follows_the_test_samples,
                                           fixed_groups, a_group_outlives_the_other, approval,
                                           approval_of_frozen_layers, private_by_default, asks_at_a_terminal,
                                           resumes_with_groups_of_one, unchecked_tables, log_targets, deep_images,
                                           calibrates_after_the_last_round, refusals_of_pooled_runs,
                                           avoids_leaves_of_one, records_of_a_site, small_clip, records_of_links,
                                           permissions_of_records, consent_and_class_weights,
                                           old_runs_keep_their_batches)})
