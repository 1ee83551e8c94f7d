# SPDX-License-Identifier: MIT
"""usage: record.py RELEASE_TREE [CASE...]

Writes the fixtures of the release built in RELEASE_TREE/build.  With cases, records only their results.
"""
import gzip
import json
import pathlib
import re
import shutil
import signal
import struct
import sys

import api
import numpy as np
import programs
import strategies
from releases import CASES, RELEASES
from workspace import FIXTURES, Workspace, finish


def files(**keys):
    return {part: {key: value.replace("*", f"../data/{part}") for key, value in keys.items()}
            for part in ("train", "test")}


def config(data, layers, optimizer, loss="cross_entropy", **train):
    return {"model": {"input": [4] if "table" in data["train"] else [6, 6], "layers": layers, "loss": loss},
            "data": data, "train": {"epochs": 3, "batch": 20, "leaf": 4, "seed": 3, "optimizer": optimizer, **train}}


IDX = files(images="*-images.idx", labels="*-labels.idx.gz")
NPY = files(images="*-u8.npy", labels="*-labels.npy")
CSV = files(table="*.csv", label="class")
MLP = [{"dense": 8}, "relu", {"dense": 3}]
REGULARIZED = [{"dense": 8}, "batch_norm", "relu", {"dropout": 0.25}, {"dense": 3}]
CNN = [{"conv": 4, "kernel": 3, "pad": 1, "bias": False}, "batch_norm", {"relu": True, "name": "a"},
       {"conv": 4, "kernel": 3, "pad": 1, "groups": 2}, {"add": "a"}, {"max_pool": 2}, "flatten", {"dropout": 0.1},
       {"dense": 3}, "softmax"]
BRANCHES = [{"conv": 3, "kernel": [3, 2], "stride": [1, 2], "name": "a"}, {"gelu": True, "name": "b"},
            {"silu": True, "from": "a"}, {"concat": "b"}, {"avg_pool": 2, "pad": 1}, "layer_norm", "global_pool",
            {"dense": 6}, {"leaky_relu": 0.1}, {"dense": 6}, {"sigmoid": 2}, {"dense": 3}]
INITIALIZERS = [layer for init in ("kaiming", "kaiming_uniform", "xavier", "xavier_normal", "lecun", "lecun_uniform",
                                   "orthogonal", {"normal": 0.5}, {"uniform": 0.5}, {"constant": 0.1})
                for layer in ({"dense": 3, "init": init}, "tanh")]
CONFIGS = {
    "defaults": {**config(IDX, MLP, {}), "train": {}},
    "default_large_leaf": {**config(IDX, MLP, {}), "train": {"batch": 256, "epochs": 2}},
    "sgd": {**config(IDX, MLP, {"name": "sgd"}, reduce="star"),
            "cluster": {"nodes": 1, "min_nodes": 1, "wait_s": 100, "dead_ms": 20000, "stuck_s": 100}},
    "momentum": config(NPY, MLP, {"name": "momentum", "momentum": 0.8, "weight_decay": 0.01, "schedule": "linear"},
                       {"cross_entropy": 0.1}, drop_last=True),
    "nesterov_cnn": config({**IDX, "normalize": {"scale": 0.004, "mean": 0.3, "deviation": 0.4},
                            "augment": {"shift": 1, "flip": 0.5}},
                           CNN, {"name": "nesterov", "lr": 0.05, "schedule": "cosine", "warmup": 3}),
    "adam_clip": config(CSV, REGULARIZED, {"name": "adam", "lr": 0.02, "beta1": 0.8, "beta2": 0.99, "epsilon": 1e-6,
                                           "clip": 0.3}, checkpoint_every=4, checkpoint_keep=1),
    "adamw": config(files(images="*-f4.npy", labels="*-labels.npy"), BRANCHES,
                    {"name": "adamw", "schedule": "step", "step_epochs": 1, "step_factor": 0.5}),
    "rmsprop": config(files(table="*.tsv.gz", label="first"), INITIALIZERS, {"name": "rmsprop"}, "bce"),
    "wide_clip": config(NPY, [{"dense": 600}, "batch_norm", "relu", {"dense": 400}, "relu", {"dense": 3}],
                        {"name": "adamw", "clip": 0.5}, epochs=1),
    "npy_targets": config(files(images="*-f4.npy", targets="*-targets.npy"), MLP, {}, {"huber": 0.5}),
    "table_targets": config(files(table="*.csv", target="a"), [{"dense": 4}, {"dense": 1}], {"lr": 0.01}, "mse"),
    "stop_on_loss": config(CSV, MLP, {"name": "momentum"}, epochs=30,
                           stop={"metric": "test_loss", "patience": 3, "min_delta": 0.2}),
    "local": config(IDX, REGULARIZED, {"name": "adam", "lr": 0.01, "clip": 0.5}, strategy="local", epochs=6,
                    sync_every=2, workers=3, outer={"momentum": 0.5}),
    "local_stop_on_accuracy": config(CSV, MLP, {"name": "momentum"}, strategy="local", epochs=30,
                                     stop={"metric": "test_accuracy", "patience": 2}),
}
STOPPED = ("adam_clip", "nesterov_cnn", "stop_on_loss", "local")
# Configurations that later versions save, read or check differently, and some close to those.
EDGES = {
    "named": config(CSV, [{"dense": 4, "name": "fc"}, {"layer_norm": True, "name": "norm"},
                          {"dense": 3, "name": "1"}], {"name": "adam"}, stop={"metric": "test_loss"}),
    "norm_of_one": config(IDX, [{"conv": 1, "kernel": 5}, "batch_norm", *REGULARIZED], {}, leaf=1),
    "constant_label": config(files(table="*-constant.csv"), MLP, {}),
    "constant_target": config(files(table="*-constant.csv", target="d,class"), [{"dense": 2}], {}, "mse"),
    "misread": config(files(table="*-misread.csv"), [{"dense": 5}], {}),
    "reordered": config({**CSV, "test": {"table": "../data/test-reordered.csv"}}, MLP, {}),
    "sigmoid_bce": config(CSV, [{"dense": 3}, "sigmoid"], {}, "bce"),
}
EDGES["constant_target"]["model"]["input"] = [3]

IDX_0_2_0 = {part: {key: f"../{path}" for key, path in keys.items()} for part, keys in IDX.items()}
ADAM = {"name": "adam", "lr": 0.01, "clip": 0.5, "schedule": "cosine", "warmup": 2}
CONFIGS_0_2_0 = {
    "plain": config(IDX_0_2_0, MLP, {"name": "sgd"}, epochs=2),
    "norm": config(IDX_0_2_0, REGULARIZED, ADAM, epochs=2),
    # Over 73,000 parameters: with up to four workers, each slice has at least three chunks of 8,000.
    "wide": config(IDX_0_2_0, [{"dense": 301}, "batch_norm", "relu", {"dense": 200}, "relu", {"dense": 3}], ADAM,
                   epochs=2),
    "many": config(IDX_0_2_0, [{"dense": 50}, "relu", {"dense": 3}], {"name": "momentum"}, epochs=2, batch=66),
    # Enough work in a step for `auto` to choose local steps.
    "conv": config(IDX_0_2_0, [{"conv": 8, "kernel": 5, "pad": 4}, "relu", {"conv": 64, "kernel": 5, "pad": 4}, "relu",
                               {"conv": 32, "kernel": 5, "pad": 4}, "relu", "global_pool", {"dense": 3}],
                   {"lr": 0.002}, batch=2, leaf=1),
}


def table_config(table, answer, inputs, layers, loss="cross_entropy", **train):
    data = {"train": {"table": f"../tables/{table}.csv", **answer}, "standardize": True, "validation": 0.2,
            "columns": {"drop": ["id"]}}
    value = config(data, layers, {"name": "momentum", "lr": 0.05}, loss, batch=8, **train)
    value["model"]["input"] = [inputs]
    return value


CONFIGS_0_2_0 |= {
    "classes": table_config("east", {"label": "outcome"}, 5, MLP),
    "targets": table_config("east", {"target": "dose"}, 7, [{"dense": 4}, "tanh", {"dense": 1}], "mse"),
    "federated": {**table_config("template", {"label": "outcome"}, 5, REGULARIZED, strategy="federated",
                                 federated={"dataset": "trial"}), "cluster": {"nodes": 3, "min_nodes": 3}},
}


def write(name, content):
    path = FIXTURES / name
    path.parent.mkdir(parents=True, exist_ok=True)
    data = content.encode() if isinstance(content, str) else content
    path.write_bytes(gzip.compress(data, mtime=0) if name.endswith(".gz") else data)


def write_json(name, value):
    """One top-level key a line."""
    write(name, "{\n" + ",\n".join(f'  "{key}": {json.dumps(item)}' for key, item in value.items()) + "\n}\n")


def idx(array):
    return struct.pack(f">HBB{array.ndim}I", 0, 8, array.ndim, *array.shape) + array.astype("u1").tobytes()


def write_data(part, count):
    """Noisy samples in which the class selects one bright row or one large column."""
    rng = np.random.RandomState(count)
    labels = rng.randint(3, size=count)
    images = rng.randint(128, size=(count, 6, 6)).astype("u1")
    images[np.arange(count), 2 * labels] += 100
    table = np.round(rng.normal(size=(count, 4)) + 2 * np.eye(4)[labels], 3)
    rows = list(zip(table.tolist(), labels.tolist(), strict=True))
    write(f"data/{part}-images.idx", idx(images))
    write(f"data/{part}-labels.idx.gz", idx(labels))
    write(f"data/{part}.csv", "a,b,c,d,class\n" + "".join(",".join(map(str, [*x, y])) + "\n" for x, y in rows))
    write(f"data/{part}.tsv.gz", "".join("\t".join(map(str, [y, *x])) + "\n" for x, y in rows))
    for name, array in (("u8", images), ("f4", np.asfortranarray(images / 200, "f4")), ("labels", labels),
                        ("targets", table[:, :3])):
        np.save(FIXTURES / f"data/{part}-{name}.npy", array)


def copy_sources(release):
    for path in release.glob("examples/*.json"):
        write(f"examples/{path.name}", path.read_text())
    for path in (release / "examples/predict.c", release / "rdt/examples/message.c"):
        write(f"programs/{path.name}", path.read_text())
    network = re.search(r"```c\n(.*?)```", (release / "README.md").read_text(), re.S)[1]
    write("programs/network.c", "/* SPDX-License-Identifier: MIT */\n" + network)
    headers = (release / header.split("/")[0] / "include" / header for header in api.HEADERS)
    write("declarations.txt", "".join(api.declarations(path.read_text()) for path in headers))


def copy_run(work, run):
    for path in work.path.glob(f"{run}/**/*"):
        if path.is_file():
            write(str(path.relative_to(work.path)), path.read_bytes())


def stop(work, process, run, steps):
    work.wait_for_steps(process, run, steps)
    process.send_signal(signal.SIGTERM)
    finish(process, 4)
    copy_run(work, run)


def write_stopped(work, source, run):
    # The delay leaves time to stop the run in the middle.
    stop(work, work.coordinator(f"train {source} --standalone 1 --impair delay=30ms --out {run}"), run, 6)


def write_runs(work):
    work.run("train configs/nesterov_cnn.json --standalone 1 --out finished/nesterov_cnn")
    copy_run(work, "finished/nesterov_cnn")
    for name in STOPPED:
        write_stopped(work, f"configs/{name}.json", f"stopped/{name}")


def write_edges(release):
    shutil.rmtree(FIXTURES / "edges", ignore_errors=True)
    for part, first_row in (("train", "0,1,2,3,4"), ("test", "1,,1,1,1")):
        text = (FIXTURES / f"data/{part}.csv").read_text()
        write(f"data/{part}-constant.csv", re.sub(r"\d\n", "0\n", text))
        write(f"data/{part}-misread.csv", text.replace("a,b,c,d,class", first_row))
    write("data/test-reordered.csv", text.replace("a,b", "b,a"))
    for name, value in EDGES.items():
        write_json(f"edges/{name}.json", value)
    with Workspace(release, release / "build") as work:
        for name in EDGES:
            write_stopped(work, f"edges/{name}.json", f"edges/{name}")


def write_0_1_0(release, names):
    if not names:
        for folder in ("configs", "data", "examples", "finished", "programs", "stopped"):
            shutil.rmtree(FIXTURES / folder, ignore_errors=True)
        write_data("train", 71)
        write_data("test", 23)
        for name, value in CONFIGS.items():
            write_json(f"configs/{name}.json", value)
        copy_sources(release)
        with Workspace(release, release / "build") as work:
            write_runs(work)
    if not names or "edges" in names:
        write_edges(release)


def write_tables():
    """Tables with a column to drop, missing values, categories and named classes."""
    header, wards, outcomes = "id,dose,age,ward,outcome\n", ("a", "b", "c"), ("better", "same", "worse")
    for site, count in zip(strategies.SITES, (62, 45, 53), strict=True):
        rng = np.random.RandomState(count)
        rows = (f"{row},{rng.normal(row % 3 + count / 10):.2f},{rng.randint(20, 90) if row % 7 else ''},"
                f"{wards[rng.randint(3)]},{outcomes[row % 3]}\n" for row in range(count))
        write(f"0.2.0/tables/{site}.csv", header + "".join(rows))
    rows = (f"{row},{row}.5,{row}.25,{wards[row]},{outcomes[row]}\n" for row in range(3))
    write("0.2.0/tables/template.csv", header + "".join(rows))
    write("0.2.0/tables/new.csv", "ward,outcome,age,dose,id\nb,same,33,4.5,1\nc,worse,,6.25,2\nunknown,same,70,3,3\n")


def write_adaptive(work):
    for name, (variant, wanted) in strategies.ADAPTIVE.items():
        run = f"0.2.0/adaptive/{name}"
        work.run(f"train {strategies.arguments(variant)} --standalone 2 --threads 1 --impair delay=2ms --out {name}")
        assert wanted in work.text(f"{name}/run.jsonl"), f"{name} never logged {wanted}; record on an idle machine"
        for file in ("config.json", "run.jsonl", "events.log", "summary.json"):
            write(f"{run}/{file}", work.text(f"{name}/{file}"))


def write_runs_0_2_0(work):
    for name in strategies.TABLES:
        work.run(f"train 0.2.0/configs/{name}.json --standalone 1 --out 0.2.0/finished/{name}")
        copy_run(work, f"0.2.0/finished/{name}")
    for name, variant in strategies.STOPPED.items():
        write_stopped(work, strategies.arguments(variant), f"0.2.0/stopped/{name}")
    run = "0.2.0/stopped/fedprox"
    command = f"train {strategies.arguments(strategies.FEDERATED['fedprox'])} --out {run} --impair delay=30ms"
    stop(work, strategies.start_federation(work, command)[0], run, 3)


def write_0_2_0(release, names):
    if names:
        return
    shutil.rmtree(FIXTURES / "0.2.0", ignore_errors=True)
    for name, value in CONFIGS_0_2_0.items():
        write_json(f"0.2.0/configs/{name}.json", value)
    write_tables()
    for header in programs.HEADERS:
        text = next(release.glob(f"*/include/{header}")).read_text()
        write(f"0.2.0/include/{header}", text)
    write("0.2.0/keys/passphrase", "a passphrase for the compatibility tests\n")
    with Workspace(release, release / "build") as work:
        work.run("keygen 0.2.0/keys/random")
        write("0.2.0/keys/random", work.text("0.2.0/keys/random"))
        write_adaptive(work)
        write_runs_0_2_0(work)
        (work.path / "0.2.0/saved").mkdir()
        programs.python(work, "save")
        programs.pytorch(work, "save")
        copy_run(work, "0.2.0/saved")


def main():
    if len(sys.argv) < 2 or not pathlib.Path(sys.argv[1], "build/bin").is_dir():
        sys.exit(__doc__)
    release, names = pathlib.Path(sys.argv[1]).resolve(), sys.argv[2:]
    with Workspace(release, release / "build") as work:
        version = re.search(r"\d+\.\d+\.\d+", work.run("--version"))[0]
    own = [case.__name__ for case in RELEASES[version]]
    if not set(names) <= set(own):
        sys.exit(f"The cases of release {version} are: {' '.join(own)}")
    {"0.1.0": write_0_1_0, "0.2.0": write_0_2_0}[version](release, names)
    for name in names or own:
        with Workspace(release, release / "build") as work:
            write_json(f"expected/{name}.json", CASES[name](work))


if __name__ == "__main__":
    main()
