#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tools/import-ono: run files of another program's two, with every key and value that those may have."""
import array
import contextlib
import copy
import json
import os
import pathlib
import struct
import subprocess
import tempfile

from gradwire import COORDINATOR, ROOT, check, main

# A 1 among zeros for each sample, as their classifiers have it.
SAMPLES = [0.5, 1.0, -2.0, 0.25, 3.0, 0.0, -0.75, 8.0]
LABELS = [0, 1, 0, 1, 0, 0, 0, 0, 1, 0, 0, 1]
CLASSES = [1, 0, 2, 2]
TRAINING = {
    "addrs": ["10.0.0.1:40000", "10.0.0.2:40000", "node-3:40001"],
    "algorithm": "all_reduce",
    "dataset": {"src": {"inline": {"samples": SAMPLES, "labels": LABELS}}, "x_size": 2, "y_size": 3},
    "optimizer": {"gradient_descent": {"lr": 0.3}},
    "loss_fn": "mse", "batch_size": 2, "max_epochs": 7, "offline_epochs": 0,
}
SERVERS = {"nservers": 1, "synchronizer": "barrier", "store": "blocking"}


def dense(size, init="xavier", **keys):
    return {"dense": {"output_size": size, "init": init, **keys}}


MODEL = {"layers": [dense(4, act_fn={"tanh": {"amp": 1.0}}), dense(3, act_fn="softmax")]}


class Desk:
    """A directory where files are imported."""

    def __init__(self, path):
        self.path = pathlib.Path(path)

    def run(self, model, training, *words):
        (self.path / "model.json").write_text(json.dumps(model))
        (self.path / "training.json").write_text(json.dumps(training))
        return subprocess.run([ROOT / "tools/import-ono", "model.json", "training.json", *words],
                              cwd=self.path, capture_output=True, text=True, check=False)

    def imported(self, model=None, **keys):
        """The run file, what was said, and the plan that the coordinator makes of it."""
        result = self.run(model or MODEL, {**TRAINING, **keys}, "-o", "run.json")
        check(result.returncode == 0, f"{keys}: exit {result.returncode}\n{result.stderr}")
        plan = subprocess.run([COORDINATOR, "plan", "run.json", "--json"], cwd=self.path,
                              capture_output=True, text=True, check=False)
        text = (self.path / "run.json").read_text()
        check(plan.returncode == 0, f"refused: {plan.stderr}\n{text}")
        return json.loads(text), result.stderr, json.loads(plan.stdout)


@contextlib.contextmanager
def desk():
    with tempfile.TemporaryDirectory(prefix="gradwire-import-") as path:
        yield Desk(path)


def same(got, expected, what):
    check(got == expected, f"{what}: {got}, expected {expected}")


def initializers():
    """All of them, on layers of their own."""
    table = {
        "kaiming": ("kaiming", "kaiming"), "xavier": ("xavier", "xavier_normal"),
        "lecun": ("lecun", "lecun"), "xavier_uniform": ("xavier_uniform", "xavier"),
        "lecun_uniform": ("lecun_uniform", "lecun_uniform"),
        "const": ({"const": {"value": 0.25}}, {"constant": 0.25}),
        "uniform": ({"uniform": {"low": -0.5, "high": 0.5}}, {"uniform": 0.5}),
        "inclusive": ({"uniform_inclusive": {"low": 0.0, "high": 0.5}}, {"uniform": 0.25}),
        "normal": ({"normal": {"mean": 0.0, "std_dev": 0.1}}, {"normal": 0.1}),
        "moved": ({"normal": {"mean": 1.0, "std_dev": 0.1}}, {"normal": 0.1}),
    }
    layers = [dense(3, theirs) for theirs, _ in table.values()]
    with desk() as place:
        run, said, plan = place.imported({"layers": layers})
    same([layer["init"] for layer in run["model"]["layers"]], [ours for _, ours in table.values()],
         "init")
    same((said.count("centered on 0"), said.count("a mean of 0")), (1, 1), "what is moved to 0 is said")
    same(plan["parameters"], 9 + 9 * 12, "parameters")


def activations():
    table = [
        ({"sigmoid": {"amp": 1.0}}, "sigmoid"), ({"sigmoid": {"amp": 2.5}}, {"sigmoid": 2.5}),
        ({"tanh": {"amp": 1}}, "tanh"), ({"tanh": {"amp": 1.7159}}, {"tanh": 1.7159}),
        ({"relu": {"slope": 0.0}}, "relu"), ({"re_l_u": {"slope": 0.0}}, "relu"),
        ({"re_l_u": {"slope": 0.1}}, {"leaky_relu": 0.1}), (None, None), ("softmax", "softmax"),
    ]
    with desk() as place:
        run, _, plan = place.imported({"layers": [dense(3, act_fn=theirs) for theirs, _ in table]})
    ours = [layer for layer in run["model"]["layers"] if "dense" not in layer]
    same(ours, [ours for _, ours in table if ours], "activations")
    same(len(plan["layers"]), 17, "layers")


def images():
    """Convolutions and pools, by the shapes that the coordinator computes itself."""
    model = {"layers": [
        {"conv": {"input_dim": [2, 9, 8], "kernel_dim": [6, 2, 3], "stride": 1, "padding": 1,
                  "init": "kaiming", "act_fn": {"re_l_u": {"slope": 0.0}}}},
        {"max_pooling": {"input_dim": [6, 9, 8], "filter_size": 2, "stride": 2, "padding": 0,
                         "act_fn": {"tanh": {"amp": 1.0}}}},
        {"conv": {"input_dim": [6, 4, 4], "kernel_dim": [5, 6, 2], "stride": 2, "padding": 0,
                  "init": "lecun"}},
        {"max_pooling": {"input_dim": [5, 2, 2], "filter_size": 2, "stride": 1, "padding": 1}},
        dense(3, act_fn="softmax")]}
    dataset = {"src": {"inline": {"samples": [0.5] * 288, "labels": [0, 1, 0, 1, 0, 0]}},
               "x_size": 144, "y_size": 3}
    with desk() as place:
        run, _, plan = place.imported(model, dataset=dataset)
    same(run["model"]["input"], [2, 9, 8], "input")
    same([(layer["kind"], layer["output"]) for layer in plan["layers"]],
         [("conv", [6, 9, 8]), ("relu", [6, 9, 8]), ("max_pool", [6, 4, 4]), ("tanh", [6, 4, 4]),
          ("conv", [5, 2, 2]), ("max_pool", [5, 3, 3]), ("dense", [3, 1, 1]),
          ("softmax", [3, 1, 1])], "layers")


def trainings():
    """Every way to train, and one line for each thing that is done in another way here."""
    cases = [
        ({}, {}, ["addrs", "all_reduce"]),
        ({"algorithm": {"parameter_server": SERVERS}}, {"strategy": "ssp", "batch": 2},
         ["parameter_server"]),
        ({"algorithm": {"strategy_switch": {**SERVERS, "synchronizer": "non_blocking", "store": "wild"}}},
         {"strategy": "switch"}, ["strategy_switch", "store"]),
        ({"batch_size": 50}, {"batch": 50, "leaf": 16}, []),
        ({"offline_epochs": 2}, {"strategy": "local", "workers": 3, "batch": 6}, ["offline_epochs"]),
        ({"offline_epochs": 2, "algorithm": {"parameter_server": SERVERS}},
         {"strategy": "local", "workers": 2, "batch": 4}, ["offline_epochs"]),
        ({"optimizer": {"gradient_descent_with_momentum": {"lr": 0.3, "mu": 0.8}}},
         {"optimizer": {"name": "momentum", "lr": 0.3, "momentum": 0.8}}, []),
        ({"optimizer": {"adam": {"lr": 0.01, "b1": 0.8, "b2": 0.99, "eps": 1e-7}}},
         {"optimizer": {"name": "adam", "lr": 0.01, "beta1": 0.8, "beta2": 0.99, "epsilon": 1e-7}}, []),
        # Their cross entropy is the mean over the outputs, too.
        ({"loss_fn": "cross_entropy"}, {"optimizer": {"name": "sgd", "lr": 0.3 / 3}}, ["optimizer"]),
        ({"serializer": "base", "seed": 42, "early_stopping": None}, {"seed": 42, "epochs": 7}, []),
        ({"serializer": {"sparse_capable": {"r": 0.95}}, "seed": None,
          "early_stopping": {"tolerance": 1e-4}},
         {"seed": 1, "stop": {"metric": "test_loss", "patience": 1, "min_delta": 1e-4}},
         ["sparse_capable", "early_stopping"]),
    ]
    with desk() as place:
        for keys, expected, said in cases:
            run, lines, _ = place.imported(**keys)
            same({key: run["train"][key] for key in expected}, expected, keys)
            # As many nodes as the step or round has work for, and no server among them.
            train, workers = run["train"], 3 - ("algorithm" in keys)
            same(run["cluster"]["nodes"], min(workers, train["batch"]), f"{keys}: nodes")
            check(train.get("workers") == workers or -(-train["batch"] // train["leaf"]) >= min(workers, train["batch"]),
                  f"{keys}: somebody has no work: {train}")
            for key in said:
                same(sum(f"training.json: {key}" in line or f".{key}: " in line
                         for line in lines.splitlines()), 1, f"{keys}: lines about {key}\n{lines}")


def strategies():
    """Each algorithm and serializer becomes its strategy and codec, and the result learns on two nodes."""
    free = {**SERVERS, "synchronizer": "non_blocking"}
    half = {"serializer": {"sparse_capable": {"r": 0.5}}}
    cases = [
        ({"serializer": "base"}, {"strategy": "sync", "codec": None, "workers": None}),
        ({"serializer": {"sparse_capable": {"r": 0.7}}}, {"strategy": "sync", "codec": "topk", "topk": 0.3, "workers": 2}),
        ({"algorithm": {"parameter_server": SERVERS}}, {"strategy": "ssp", "staleness": 0, "servers": 1, "workers": 2}),
        ({"algorithm": {"parameter_server": free}, **half}, {"strategy": "async", "codec": "topk"}),
        ({"algorithm": {"strategy_switch": SERVERS}, **half}, {"strategy": "switch", "staleness": 0, "codec": "topk"}),
        ({"algorithm": {"strategy_switch": {**free, "nservers": 2}}}, {"staleness": 1000, "servers": 1, "workers": 1}),
        ({"algorithm": {"parameter_server": free}, "offline_epochs": 1, **half},
         {"strategy": "local", "servers": None, "codec": "topk"}),
    ]
    with desk() as place:
        for number, (keys, expected) in enumerate(cases):
            train = place.imported(loss_fn="cross_entropy", max_epochs=50, **keys)[0]["train"]
            same({key: train.get(key) for key in expected}, expected, keys)
            trained = subprocess.run([COORDINATOR, "train", "run.json", "--standalone", "2", "--json", "--out", f"{number}"],
                                     cwd=place.path, capture_output=True, text=True, check=False)
            same(trained.returncode, 0, trained.stderr)
            check(json.loads(trained.stdout)["final_loss"] < 0.8, f"{keys}: guessing gives 1.1: {trained.stdout}")
        train = place.imported(addrs=["node:1"] * 70, batch_size=100, serializer={"sparse_capable": {"r": 1}})[0]["train"]
        same((train["workers"], train["topk"]), (64, 1e-6), "limits")


def read_npy(path):
    data = path.read_bytes()
    length = struct.unpack("<H", data[8:10])[0]
    check(data[:8] == b"\x93NUMPY\x01\x00" and (10 + length) % 64 == 0, f"{path}: no .npy")
    head = data[10:10 + length].decode()
    kind = "f" if "'<f4'" in head else "I"
    return head[head.index("("):head.index(")") + 1], list(array.array(kind, data[10 + length:]))


def samples():
    """The same numbers from a list, packed floats, and tables with and without a line of names."""
    def table(values, width, separator, head=""):
        return head + "".join(separator.join(map(str, values[at:at + width])) + "\n"
                              for at in range(0, len(values), width))

    with desk() as place:
        here = place.path
        (here / "x.bin").write_bytes(array.array("f", SAMPLES).tobytes())
        (here / "y.raw").write_bytes(array.array("f", LABELS).tobytes())
        (here / "x.csv").write_text(table(SAMPLES, 2, ",", "width,height\n"))
        (here / "y.tsv").write_text(table(LABELS, 3, "\t") + "\n")
        sources = [{"local": {"samples_path": x, "labels_path": y}}
                   for x, y in (("x.bin", "y.raw"), ("x.csv", "y.tsv"))]
        for source in [TRAINING["dataset"]["src"], *sources]:
            run, _, _ = place.imported(dataset={**TRAINING["dataset"], "src": source})
            files = run["data"]["train"]
            same(read_npy(here / files["images"]), ("(4, 2)", SAMPLES), source)
            same(read_npy(here / files["labels"]), ("(4,)", CLASSES), source)
            os.remove(here / files["images"])
        inline = {"inline": {"samples": SAMPLES, "labels": [0.5] * 12}}
        run, _, _ = place.imported(dataset={**TRAINING["dataset"], "src": inline})
        same(read_npy(here / run["data"]["train"]["targets"]), ("(4, 3)", [0.5] * 12), "targets")
        result = place.run(MODEL, {**TRAINING, "dataset": {**TRAINING["dataset"], "src": inline},
                                   "loss_fn": "cross_entropy"}, "-o", "run.json")
        check(result.returncode == 2 and "labels: cross_entropy requires one-hot" in result.stderr,
              result.stderr)


def learned():
    """The coordinator reads what was written, and learns it."""
    with desk() as place:
        place.imported(max_epochs=300, optimizer={"adam": {"lr": 0.05, "b1": 0.9, "b2": 0.999, "eps": 1e-8}},
                       loss_fn="cross_entropy")
        subprocess.run([COORDINATOR, "train", "run.json", "--standalone", "0", "--out", "out"],
                       cwd=place.path, capture_output=True, check=True)
        loss = json.loads((place.path / "out/summary.json").read_text())["final_loss"]
    check(loss < 0.1, f"loss {loss}")


def numbers():
    """One number for each sample, from each kind of source and with each algorithm."""
    model = {"layers": [dense(8, "kaiming", act_fn={"sigmoid": {"amp": 1.0}}), dense(1, "kaiming")]}
    yes_or_no = {"layers": [dense(8, act_fn={"tanh": {"amp": 1.0}}), dense(1, act_fn={"sigmoid": {"amp": 1.0}})]}
    rows = [(x / 8, y / 8) for x in range(-8, 9, 2) for y in range(-8, 9, 2)]
    one = {"src": {"inline": {"samples": [0.5, 1.0, 1.5, 2.0], "labels": [1.5, 3.0, 4.5, 6.0]}},
           "x_size": 1, "y_size": 1}
    two = {"src": {"local": {"samples_path": "x.csv", "labels_path": "y.csv"}}, "x_size": 2, "y_size": 1}
    steps = {"adam": {"lr": 0.01, "b1": 0.9, "b2": 0.999, "eps": 1e-8}}
    cases = [
        (model, one, {"algorithm": {"parameter_server": SERVERS}, "batch_size": 4, "max_epochs": 3000,
                      "early_stopping": {"tolerance": 1e-7}}, lambda x, y: 0, 0.01),
        (model, two, {"batch_size": 16, "max_epochs": 300}, lambda x, y: x - y / 2, 0.01),
        (yes_or_no, two, {"algorithm": {"strategy_switch": SERVERS}, "loss_fn": "cross_entropy",
                          "batch_size": 16, "offline_epochs": 1, "max_epochs": 300},
         lambda x, y: float(x > y), 0.1),
    ]
    with desk() as place:
        for net, dataset, keys, function, bound in cases:
            (place.path / "x.csv").write_text("".join(f"{x},{y}\n" for x, y in rows))
            (place.path / "y.csv").write_text("".join(f"{function(x, y)}\n" for x, y in rows))
            run, said, _ = place.imported(net, dataset=dataset, optimizer=steps, **keys)
            check("targets" in run["data"]["train"], str(run["data"]))
            same(run["model"]["loss"], "bce" if "loss_fn" in keys else "mse", said)
            out = f"out{bound}{len(run['data'])}"
            trained = subprocess.run([COORDINATOR, "train", "run.json", "--standalone", "0", "--out", out],
                                     cwd=place.path, capture_output=True, text=True, check=False)
            same(trained.returncode, 0, trained.stderr)
            summary = json.loads((place.path / out / "summary.json").read_text())
            check(summary["final_loss"] < bound, str(summary))


def faults():
    """Exit 2, and one line with the file, the key and what is wrong."""
    def changed(value, path, new):
        value = copy.deepcopy(value)
        inner = value
        for key in path[:-1]:
            inner = inner[key]
        inner[path[-1]] = new
        return value

    model = [
        (["bias"], 1, "bias: unknown key"),
        (["layers"], [], "layers: must be a list"),
        (["layers", 0], {"dance": {}}, r"layers[0]: must be one of dense, conv, max_pooling"),
        (["layers", 0, "dense", "units"], 3, "layers[0].dense.units: unknown key"),
        (["layers", 0, "dense"], {"output_size": 4}, "layers[0].dense.init: is missing"),
        (["layers", 0, "dense", "output_size"], 0, "layers[0].dense.output_size: must be an integer"),
        (["layers", 1, "dense", "act_fn"], "gelu", "layers[1].dense.act_fn: must be one of"),
        (["layers", 1, "dense", "output_size"], 5, "dataset.y_size: is 3, but the model outputs 5"),
        (["layers", 0], {"max_pooling": {"input_dim": [1, 2, 2], "filter_size": 2, "stride": 1,
                                         "padding": 0}}, "dataset.x_size: is 2, but the model takes 4"),
    ]
    training = [
        (["servers"], 2, "servers: unknown key"),
        (["algorithm"], "gossip", "algorithm: must be one of all_reduce"),
        (["algorithm"], {"parameter_server": {**SERVERS, "nservers": 3}}, "algorithm: no workers remain"),
        (["optimizer"], {"adam": {"lr": 0.1}}, "optimizer.adam.b1: is missing"),
        (["loss_fn"], "huber", "loss_fn: must be one of mse, cross_entropy"),
        (["batch_size"], "4", "batch_size: must be an integer"),
        (["dataset", "src", "inline", "samples"], [1, 2, 3], "inline.samples: has 3 values; expected a multiple of 2"),
        (["dataset", "src", "inline", "samples"], [1, 2], "inline.labels: 4 labels for 1 samples"),
    ]
    with desk() as place:
        for path, new, text in model + training:
            of_model = (path, new, text) in model
            result = place.run(changed(MODEL, path, new) if of_model else MODEL,
                               TRAINING if of_model else changed(TRAINING, path, new), "-o", "run.json")
            last = result.stderr.splitlines()[-1]
            same(result.returncode, 2, text)
            check(text in last and ".json: " in last, f"no {text} in: {last}")
            check(not (place.path / "run.json").exists(), f"{text}: and yet there is a run file")
        (place.path / "model.json").write_text("{")
        result = subprocess.run([ROOT / "tools/import-ono", place.path / "model.json", "none"],
                                capture_output=True, text=True, check=False)
        check(result.returncode == 2 and "model.json" in result.stderr, result.stderr)


if __name__ == "__main__":
    main({case.__name__: case for case in (initializers, activations, images, trainings, samples, learned,
                                                 numbers, faults, strategies)})
