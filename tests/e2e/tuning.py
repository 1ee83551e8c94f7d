#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Frozen layers, a new last layer and class weights on real nodes; and the baseline that ends a run."""
import json
import math

import numpy as np
from checkpoints import ADAM, begin, check_whole, resume, stop
from federated import federate
from gradwire import ALL_NODES, CLASSES, SIDE, Place, check, finish, main, one_line, workers
from strategies import DILOCO, check_replay, sets

WIDE = 200  # the frozen tensors take more than one message


def save(path, tensors):
    head, at = {}, 0
    for name, tensor in tensors.items():
        head[name] = {"dtype": "I64" if tensor.dtype == np.int64 else "F32", "shape": list(tensor.shape),
                      "data_offsets": [at, at := at + tensor.nbytes]}
    text = json.dumps(head).encode()
    path.write_bytes(b"".join([len(text).to_bytes(8, "little"), text, *(t.tobytes() for t in tensors.values())]))


def load(path):
    with path.open("rb") as file:
        head, data = json.loads(file.read(int.from_bytes(file.read(8), "little"))), file.read()
    return {name: np.frombuffer(data[slice(*entry["data_offsets"])], np.float32).reshape(entry["shape"])
            for name, entry in head.items() if name != "__metadata__"}


def tuned_place(**keys):
    """Fine-tunes start.safetensors, which has no last layer. Returns the place and those tensors."""
    place = Place(train=200, test=60, init="start.safetensors", new_head=True, freeze=["stem", "norm"],
                  class_weights={"1": 3}, optimizer=ADAM | {"lr": 0.03}, **keys)
    place.config["model"]["layers"] = [
        {"dense": WIDE, "name": "stem"}, {"batch_norm": True, "name": "norm"}, "relu",
        {"dense": 8, "name": "neck"}, {"dense": CLASSES, "name": "fc"}]
    place.write()
    rng = np.random.default_rng(1)
    shapes = {"stem.weight": (WIDE, SIDE * SIDE), "stem.bias": WIDE, "norm.weight": WIDE, "norm.bias": WIDE,
              "norm.running_mean": WIDE, "norm.running_var": WIDE, "neck.weight": (8, WIDE), "neck.bias": 8}
    start = {name: (rng.normal(0, 0.1, shape) + name.endswith(("norm.weight", "var"))).astype("f4")
             for name, shape in shapes.items()}
    save(place.path / "start.safetensors", start)
    return place, start


def check_frozen(path, start):
    after = load(path)
    for name, tensor in start.items():
        check(np.array_equal(after[name], tensor) != name.startswith("neck"), f"{path}: {name}")


def same_weights_on_nodes():
    trained_bytes = 4 * (8 * (WIDE + 1) + CLASSES * 9)
    for keys in ({}, DILOCO, {"codec": "topk", "topk": 0.1, "workers": 2}):
        place, start = tuned_place(**keys)
        with place:
            place.train("one", "--standalone", 0)
            place.train("two", "--standalone", 2, *ALL_NODES)
            check(len(workers(place, "two")) == 2, "a node had no work")
            check_whole(place, "two", "one")
            check_frozen(place.path / "two/model.safetensors", start)
            summary = place.summary("two")
            check(summary["weights_xxh3"] == place.hash("two"), f"{summary}")
            check(summary["trained_xxh3"] == place.steps("two")[-1]["weights_xxh3"], f"{summary}")
            # The whole model is 13 times as large, which leaves room for a repeated step.
            check(0 < summary["exchange_bytes"] < 8 * trained_bytes * summary["steps"], f"{summary}")


def servers_and_federated():
    place, start = tuned_place()
    with place:
        servers = sets("strategy=ssp", "optimizer.lr=0.002")  # A higher rate allows fewer workers.
        place.train("ssp", "--standalone", 2, *ALL_NODES, *servers)
        place.train("ssp-replay", "--standalone", 0, "--replay", "ssp", *servers)
        check_whole(place, "ssp-replay", "ssp")
        place.config["train"]["strategy"] = "auto"
        place.write()
        place.train("auto", "--standalone", 2)
        check_replay(place, "auto")
        place.train("local", "--standalone", 0, *sets("strategy=local", "workers=1", "inner_state=reset"))
        place.config = place.config | {"data": {}, "train": place.config["train"] | {"strategy": "federated"}}
        place.write()
        federate(place, "fed", ["train-images.gz,train-labels.gz"], *sets("federated.aggregation=plain"))
        check(place.hash("fed") == place.hash("local"), "one site differs from one local worker")
        check_frozen(place.path / "fed/model.safetensors", start)


def resumes_without_the_file():
    place, start = tuned_place(epochs=12, stop={"metric": "test_loss", "patience": 12})
    with place:
        place.train("whole", "--standalone", 0)
        one_line(place.train("whole", "--standalone", 0, expect=2)[1], "finished", "train.new_head=false")
        stop(begin(place, "parts", 6, "--standalone", 0))
        checkpoint = sorted((place.path / "parts").glob("ckpt-*"))[-1]
        check_frozen(checkpoint / "weights.safetensors", start)
        check({name.split(".")[1] for name in load(checkpoint / "optimizer.safetensors")} == {"3", "4"},
              "frozen layers have optimizer state")
        (place.path / "start.safetensors").unlink()
        resume(place, "parts", "--standalone", 2, *ALL_NODES)
        check_whole(place, "parts", "whole")
        scores = json.loads(finish(place.coordinator("eval", "parts", "run.json", "--json"))[0])
        summary = place.summary("parts")
        check(scores["test_accuracy"] == summary["test_accuracy"] > 0.8, f"{scores}, {summary}")
        check(math.isclose(np.mean(scores["recall"]), summary["test_balanced_accuracy"], abs_tol=1e-5), f"{summary}")


def refusals():
    place, start = tuned_place()
    with place:
        save(place.path / "ten.safetensors",
             start | {"fc.weight": np.ones((10, 8), "f4"), "fc.bias": np.ones(10, "f4")})
        save(place.path / "thin.safetensors", start | {"neck.bias": np.ones(3, "f4")})
        place.train("headless", "--standalone", 0)
        place.train("ten", "--standalone", 0, *sets("init=ten.safetensors"))
        check(place.hash("ten") == place.hash("headless"), "the file's last layer was used")
        for settings, *parts in (
                (["new_head=false"], "fc.weight .* missing", "train.new_head=true$"),
                (["new_head=false", "init=ten.safetensors"], "fc.weight is 10 x 8", "train.new_head=true$"),
                (["new_head=false", "init=thin.safetensors"], "neck.bias is 3, but the model needs 8$"),
                (["freeze=ste"], "train.freeze", 'called "ste"'),
                (["freeze=stem,fc"], "train.freeze", "the last layer"),
                (["new_head=false", "freeze=stem,norm,neck,fc"], "train.freeze", "nothing to train"),
                (["class_weights=[1,2]"], "has 2 weights", "5 classes are: 0, 1, 2, 3, 4"),
                (["class_weights.seven=2"], 'no class "seven"'),
                (["class_weights=[0,0,0,0,0]"], "every weight is 0"),
                (["class_weights=[1,-1]"], "numbers from 0"),
                (["class_weights=even"], '"balanced"')):
            one_line(place.train("refused", "--standalone", 0, *sets(*settings), expect=2)[1], *parts)
        del place.config["train"]["init"]
        place.write()
        one_line(place.train("refused", "--standalone", 0, expect=2)[1], "train.freeze", "with train.init")
        for moments, part in (({"mean": [0], "deviation": [1]}, "1 channels, but its input has 100"),
                              ({"mean": [0, 0], "deviation": [1]}, "a number for each")):
            place.config["model"]["layers"][0] = {"normalize": moments}
            place.write()
            one_line(finish(place.coordinator("plan", "run.json"), 2)[1], r"layers\[0\].normalize", part)


def fit(place, out, x, y, loss, *words, expect=0):
    """A linear model on the first 300 samples, tested on the others. Returns its stdout, summary and outputs."""
    answers = "labels" if y.dtype == np.int64 else "targets"
    data = {"standardize": True}
    for name, part in (("train", slice(300)), ("test", slice(300, None))):
        np.save(place.path / f"{name}-x.npy", x[part].astype("f4"))
        np.save(place.path / f"{name}-y.npy", y[part])
        data[name] = {"images": f"{name}-x.npy", answers: f"{name}-y.npy"}
    outputs = 2 if loss == "cross_entropy" else y[0].size
    place.config |= {"model": {"input": [x.shape[1]], "layers": [{"dense": outputs}], "loss": loss}, "data": data}
    place.write()
    text, error = place.train(out, "--standalone", 0, *words, expect=expect)
    if expect != 0:
        return error
    finish(place.coordinator("eval", out, "run.json", "--predictions", "out.npy"))
    return text, place.summary(out), np.load(place.path / "out.npy")


def baselines():
    rng = np.random.default_rng(2)
    x = rng.normal(size=(600, 3))
    rare = (rng.random(600) < 0.15 * (x[:, 0] > 0.5)).astype("i8")
    with Place(train=1, test=1, epochs=20, optimizer={"name": "adam", "lr": 0.05, "schedule": "linear"}) as place:
        for loss in ("cross_entropy", "bce"):
            text, summary, _ = fit(place, loss, x, rare, loss)
            check(f"baseline accuracy {100 - 100 * rare[300:].mean():.2f} % (always predicting class 0)" in text, text)
            check("no better than" in text and "never predicts class 1; try --set train.class_weights" in text, text)
            check(summary["classes_never_predicted"] == 1 and not summary["beats_baseline"], f"{summary}")
            text, summary, _ = fit(place, f"{loss}-balanced", x, rare, loss, *sets("class_weights=balanced"))
            check("warning" not in text and summary["test_balanced_accuracy"] > 0.7, text)

        both = np.c_[x[:, 1] > 0, rare].astype("f4")
        text, summary, _ = fit(place, "multi", x, both, "bce")
        expected = (both[300:] == (both[:300].mean(0) > 0.5)).all(1).mean()
        check(math.isclose(summary["baseline_accuracy"], expected, abs_tol=1e-6), f"{summary}, not {expected}")
        check(summary["beats_baseline"] and "never predicts class 1=1\n" in text, text)

        y = (1000 + 50 * x[:, 0] + rng.normal(0, 20, 600)).astype("f4")
        text, summary, outputs = fit(place, "linear", x, y, "huber")
        errors = outputs[:, 0] - y[300:]
        for key, expected in (("test_rmse", np.sqrt(np.mean(errors ** 2))), ("test_mae", np.abs(errors).mean()),
                              ("test_r2", 1 - np.mean(errors ** 2) / y[300:].var()),
                              ("baseline_rmse", np.sqrt(np.mean((y[300:] - y[:300].mean()) ** 2)))):
            check(math.isclose(summary[key], expected, rel_tol=1e-4), f"{key}: {summary}, not {expected}")
        check(summary["beats_baseline"] and f"R2 {summary['test_r2']:.3f}" in text and "warning" not in text, text)
        text, summary, _ = fit(place, "noise", x[:, 1:], y, "mse")
        check(not summary["beats_baseline"] and "no better than always predicting the mean" in text, text)
        one_line(fit(place, "refused", x, y, "mse", *sets("class_weights=[1]"), expect=2), "targets, not classes")


if __name__ == "__main__":
    main({function.__name__: function for function in (
        same_weights_on_nodes, servers_and_federated, resumes_without_the_file, refusals, baselines)})
