# SPDX-License-Identifier: MIT
"""usage: record.py RELEASE_TREE [CASE...]

Writes the fixtures of the release built in RELEASE_TREE/build.  With cases, records only their results.
"""
import io
import json
import lzma
import os
import pathlib
import re
import shutil
import signal
import struct
import subprocess
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor

import commands
import groups
import inference
import models
import nodes
import numpy as np
import products
import programs
import results
import searches
import stopped
import strategies
import unfinished
from record_0_10_0 import write_0_10_0
from recording import (DEFAULT_DIRECTORY_SCRIPT, copy_run, interrupt, stop, stop_and_store, store, write, write_auto,
                       write_checkpoints, write_frames, write_json, write_partial, write_sites)
from releases import CASES, COMMITS, RELEASES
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

# Winograd's algorithm applies to the second and third convolution: one with whole tiles, and one with partial ones.
WINOGRAD = [{"normalize": {"mean": [0.3], "deviation": [0.4]}}, {"conv": 16, "kernel": 3, "pad": 1}, "relu",
            {"conv": 20, "kernel": 3}, "batch_norm", "relu", {"conv": 16, "kernel": 3, "pad": 2, "bias": False},
            "relu", "global_pool", {"dense": 3}]
ROBUST = {"encoding": "robust", "drop": ["id"], "dates": ["admitted", "left"], "elapsed": ["left"], "text": ["note"],
          "date_order": "day_first", "vocabulary": 5, "log": ["cost"], "binned": ["level", "admitted"], "bins": 3,
          "mark_missing": ["level"], "sentinels": ["level=-9999"]}


def fast_config(**train):
    value = config(IDX_0_2_0, WINOGRAD, ADAM, epochs=2, **train)
    value["model"]["math"] = "fast"
    return value


def robust_config(answer, inputs, outputs, loss, **train):
    value = table_config("train", answer, inputs, [{"dense": 4}, "tanh", {"dense": outputs}], loss, **train)
    value["data"]["columns"] = ROBUST
    return value


CONFIGS_ED2DCE32 = {
    "fast": fast_config(),
    "fast_local": fast_config(strategy="local", sync_every=2, workers=2, codec="int8"),
    "robust_classes": robust_config({"label": "outcome"}, 85, 3, "cross_entropy", class_weights="balanced"),
    "robust_targets": robust_config({"target": "cost"}, 87, 1, "mse"),
    "pixels": config({"train": {"folder": "../images"}, "validation": 0.25,
                      "image": {"black": 1000, "white": 30000, "background": "gray"}}, MLP, {}, batch=4),
}
CONFIGS_ED2DCE32["pixels"]["model"]["input"] = [1, 4, 4]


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
        for folder in ("configs", "data", "examples", "finished", "stopped"):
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


def write_robust_tables():
    """Dates, times, free text, a skewed number, a sentinel and gaps."""
    header, words = "id,admitted,left,note,cost,level,ward,outcome\n", ("mild", "Fever", "cough", "pain", "rest", "ok")
    for name, count in (("train", 60), ("other", 41)):
        rng = np.random.RandomState(count)
        rows = (f"{row},{rng.randint(1, 29)}/{rng.randint(1, 13)}/2021,2022-01-{rng.randint(10, 29)}T{row % 24:02}:30,"
                f"{' '.join(rng.choice(words, 3))},{rng.lognormal(row % 3):.2f},"
                f"{rng.randint(count) if row % 6 else ('', -9999)[row % 12 // 6]},{'abc'[rng.randint(3)]},"
                f"{('better', 'same', 'worse')[row % 4 % 3]}\n" for row in range(count))
        write(f"ed2dce32/tables/{name}.csv", header + "".join(rows))
    write("ed2dce32/tables/new.csv", header + "1,03/04/2021,2022-01-12T08:15,fever and COUGH,2.5,17,b,same\n"
          "2,,2022-02-01T23:00,,900,-9999,unknown,worse\n3,31/12/2023,,rest,0,5000,,better\n")


def png(pixels):
    """(height, width, 2): gray and alpha, of 16 bits each."""
    rows = b"".join(b"\0" + row.astype(">u2").tobytes() for row in pixels)
    header = struct.pack(">2I5B", pixels.shape[1], pixels.shape[0], 16, 4, 0, 0, 0)
    chunks = (b"IHDR" + header, b"IDAT" + zlib.compress(rows), b"IEND")
    return b"\x89PNG\r\n\x1a\n" + b"".join(struct.pack(">I", len(chunk) - 4) + chunk
                                           + struct.pack(">I", zlib.crc32(chunk)) for chunk in chunks)


def write_images():
    rng = np.random.RandomState(1)
    for index in range(12):
        pixels = rng.randint((15000 * (1 + index % 3), 65536), size=(4, 4, 2))
        write(f"ed2dce32/images/{('dark', 'dim', 'light')[index % 3]}/{index}.png", png(pixels))


def together(member, *commands):
    with ThreadPoolExecutor(len(commands)) as pool:
        list(pool.map(lambda command: member(*command), commands))


def write_groups(work, version):
    member = groups.member_program(work)
    (work.path / version / "progress").mkdir()
    for mode in groups.MODES:
        member(mode, "-", "stop", f"{version}/progress/{mode}")
        coordinator, address = groups.start_group(work, f"{version}/groups/killed" if mode == "sync" else mode)
        together(member, (mode, address, "stop", f"{version}/progress/{mode}-of-group"),
                 (mode, address, "stop", "unused"))
        coordinator.kill()
        finish(coordinator, -signal.SIGKILL)
    coordinator, address = groups.start_group(work, f"{version}/groups/finished")
    together(member, *[("sync", address)] * 2)
    finish(coordinator)


def write_ed2dce32(release, names):
    if names:
        return
    shutil.rmtree(FIXTURES / "ed2dce32", ignore_errors=True)
    for name, value in CONFIGS_ED2DCE32.items():
        write_json(f"ed2dce32/configs/{name}.json", value)
    write_robust_tables()
    write_images()
    write("ed2dce32/elastic/default/train.py", DEFAULT_DIRECTORY_SCRIPT)
    with Workspace(release, release / "build") as work:
        for name in (*models.TABLES, "pixels"):
            work.run(f"train ed2dce32/configs/{name}.json --standalone 0 --out ed2dce32/finished/{name}")
        write_groups(work, "ed2dce32")
        for case in (groups.elastic, groups.split, models.estimators):
            case(work, "save")
        copy_run(work, "ed2dce32")


def write_finetune_inputs(release):
    words, rng = "red green blue pear plum fig one two three yes no".split(), np.random.RandomState(1)
    lines = []
    for _ in range(21):
        question = rng.choice(words, rng.randint(2, 6))
        messages = [{"role": "user", "content": " ".join(question)},
                    {"role": "assistant", "content": " ".join(reversed(question))}]
        lines.append(json.dumps({"messages": messages}) + "\n")
    write(f"{commands.FINETUNE}/chat.jsonl", "".join(lines))
    write(f"{commands.FINETUNE}/text.txt", "".join(" ".join(rng.choice(words, 12)) + "\n" for _ in range(25)))
    with Workspace(release, release / "build") as work:
        programs.run_python(work, os.environ["GRADWIRE_PYTHON"], "tiny_llama.py", commands.MODEL, *words)
        copy_run(work, commands.MODEL)


def write_finetune(release, version, name, stop_step, factor):
    stopped, finished = (f"{version}/finetune/{state}/{name}" for state in ("stopped", "finished"))
    variables = {"PYTHONPATH": f"{release / 'python'}:{programs.PROGRAMS / 'interrupting'}",
                 "STOP": str(stop_step), "FACTOR": str(factor)}
    with Workspace(release, release / "build") as work:
        finish(commands.start_finetune(work, version, name, commands.free_port(), **variables), 4)
        out = commands.finetune_out(work, version, name)
        assert list(out.rglob("step-*")), f"{name} left no checkpoint"
        unfinished.store(work, out, stopped)
        copy_run(work, stopped)
        commands.resume_finetune(work, version, name)
        if version == "0.3.0":
            for path in (out / "report.json", *out.glob("*/*.safetensors")):
                write(f"{finished}/{path.relative_to(out)}", path.read_bytes())
        else:
            unfinished.store(work, out, finished)
            copy_run(work, finished)


def write_run_and_join(release, version, options=""):
    write(f"{version}/run/folder/train.py", (programs.PROGRAMS / "run_script.py").read_text())
    write(f"{version}/run/folder/data.json", json.dumps([[row, row * row % 7] for row in range(10)]) + "\n")
    with Workspace(release, release / "build") as work:
        host = commands.start_run(work, version, f"--listen 127.0.0.1:{commands.free_port()} {options}", STOP="3")
        joiner = commands.start_join(work, commands.printed_ticket(host), STOP="3")
        for process in (host, joiner):
            finish(process, 4)
        unfinished.store(work, commands.run_out(work, version), f"{version}/run/out")
        unfinished.store(work, work.path / "cache", f"{version}/run/cache")
        copy_run(work, f"{version}/run")
        if "--pool" in options:
            unfinished.store(work, work.path / "state", f"{version}/state")
            copy_run(work, f"{version}/state")


def write_ticket(release, version):
    with Workspace(release, release / "build") as work:
        (work.path / "folder").mkdir()
        (work.path / "folder/empty.py").touch()
        host = commands.gradwire(work, f"run --listen 127.0.0.1:{commands.free_port()} --address 127.0.0.1 "
                                       "--address [::1] --address localhost folder/empty.py")
        ticket = commands.printed_ticket(host)
        finish(host)
        unfinished.store(work, work.path / "cache", f"{version}/tickets/cache")
        copy_run(work, f"{version}/tickets")
    write(f"{version}/tickets/ticket", ticket + "\n")


def write_trainer(release, version):
    write(f"{version}/trainer/train.py", (programs.PROGRAMS / "trainer_script.py").read_text())
    with Workspace(release, release / "build") as work:
        finish(commands.start_trainer(work, version, STOP="5"), 4)
        unfinished.store(work, work.path / "out", f"{version}/trainer/stopped")
        copy_run(work, f"{version}/trainer")
        write(f"{version}/trainer/finished/model.safetensors", commands.resume_trainer(work, version).read_bytes())


def write_0_3_0(release, names):
    if names:
        return
    shutil.rmtree(FIXTURES / "0.3.0", ignore_errors=True)
    write_finetune_inputs(release)
    for name in commands.FINETUNE_0_3_0:
        write_finetune(release, "0.3.0", name, stop_step=4, factor=0.75)
    for writer in (write_run_and_join, write_ticket, write_trainer, write_checkpoints):
        writer(release, "0.3.0")


def write_servers(release):
    shutil.rmtree(FIXTURES / "0.4.0/servers", ignore_errors=True)
    with Workspace(release, release / "build") as work:
        for name, variant in strategies.STOPPED_SERVERS.items():
            run = f"0.4.0/servers/{name}"
            source = strategies.arguments(f"{variant} workers=4 batch=8 epochs=8")
            stop(work, work.coordinator(f"train {source} --standalone 1 --impair delay=60ms --out {run}"), run, 16)


def write_hosted_runs(release, version):
    for name in commands.FINETUNE_ARGUMENTS[version]:
        # The factor spoils the weights after the validation, so that best/ can come only from the checkpoint.
        write_finetune(release, version, name, stop_step=7, factor=0.25)
    for writer in (write_run_and_join, write_ticket, write_trainer, write_checkpoints):
        writer(release, version)
    write_run_and_join(release, f"{version}/pool", "--pool lab")
    with Workspace(release, release / "build") as work:
        write_groups(work, version)
        copy_run(work, version)


def write_0_4_0(release, names):
    if "resume_servers" in names:
        write_servers(release)
    if names:
        return
    shutil.rmtree(FIXTURES / "0.4.0", ignore_errors=True)
    write_servers(release)
    write_hosted_runs(release, "0.4.0")


def write_products(release, version):
    with Workspace(release, release / "build") as work:
        for name, product in products.stored_by(version).items():
            elements = max(product.write_inputs(work).size, np.prod(product.a))
            slowness = 1000 if version in ("0.8.0", "0.9.0") else 200  # Those releases pack small integers.
            command = f"{product.command(name)} --impair rate={elements // slowness}kbit"
            write_partial(work, command, f"{name}.npy", f"{version}/products/{name}")


def write_0_5_0(release, names):
    if "resume_auto" in names:
        write_auto(release, "0.5.0")
    if names:
        return
    shutil.rmtree(FIXTURES / "0.5.0", ignore_errors=True)
    write_auto(release, "0.5.0")
    write_hosted_runs(release, "0.5.0")
    write_products(release, "0.5.0")


def write_searches(release, version, names):
    with Workspace(release, release / "build") as work:
        searches.write_records(work)
        for name in names:
            command = f"{searches.command(name)} --impair rate=500kbit"
            write_partial(work, command, f"{name}.npz", f"{version}/searches/{name}")


def write_answers(release):
    records = ({"prompt": f"Is {number} odd?", "completion": ("no", "yes")[number % 2]} for number in range(6))
    write("0.6.0/eval/questions.jsonl", "".join(json.dumps(record) + "\n" for record in records))
    with Workspace(release, release / "build") as work:
        assert results.ask_server(work, "yes", count=3)["exit_code"] == 3
        copy_run(work, "0.6.0/eval")


def write_old_tilings(release):
    with Workspace(release, release / "build") as work:
        searches.write_long_inputs(work)
        for name in searches.OLD_TILINGS:
            command = f"{searches.command(name)} --impair rate=200kbit"
            write_partial(work, command, f"{name}.npz", f"0.6.0/searches/{name}")


def write_0_6_0(release, names):
    if "old_tilings" in names:
        write_old_tilings(release)
    if "frames_0_6_0" in names:
        write_frames(release, "0.6.0")
    if "resume_auto_0_6_0" in names:
        write_auto(release, "0.6.0")
    if names:
        return
    shutil.rmtree(FIXTURES / "0.6.0", ignore_errors=True)
    write_auto(release, "0.6.0")
    write_hosted_runs(release, "0.6.0")
    write_products(release, "0.6.0")
    write_searches(release, "0.6.0", searches.SEARCHES)
    write_answers(release)
    write_old_tilings(release)
    write_frames(release, "0.6.0")


def write_models(release):
    """A few steps move the biases and the running statistics away from 0 and 1."""
    with Workspace(release, release / "build") as work:
        x = inference.samples()
        np.save(work.path / "samples.npy", x)
        np.save(work.path / "targets.npy", x[:, 0, 0, :inference.OUTPUTS])
        np.save(work.path / "labels.npy", np.arange(len(x)) % inference.OUTPUTS)
        for name in inference.LAYERS:
            (work.path / "model.json").write_text(json.dumps(inference.config(name)))
            work.run(f"train model.json --standalone 0 --threads 1 --out {name}")
            for file in ("config.json", "model.safetensors"):
                write(f"0.7.0/models/{name}/{file}", (work.path / name / file).read_bytes())


def write_cache_and_pool(release):
    with Workspace(release, release / "build") as work:
        nodes.write_inputs(work)
        for name in nodes.CACHED_JOBS:
            nodes.run_with_cache(work, name)
        for path in (work.path / "cache/panels").iterdir():
            write(f"0.7.0/panels/{path.name}.xz", lzma.compress(path.read_bytes()))
        finish(commands.gradwire(work, f"{nodes.POOL_JOB} --listen 127.0.0.1:{commands.free_port()}"))
        unfinished.store(work, work.path / "state", "0.7.0/builtin_pool")
        copy_run(work, "0.7.0/builtin_pool")


def write_0_7_0(release, names):
    if "resume_auto_0_7_0" in names:
        write_auto(release, "0.7.0")
    if names:
        return
    shutil.rmtree(FIXTURES / "0.7.0", ignore_errors=True)
    write_auto(release, "0.7.0")
    write_hosted_runs(release, "0.7.0")
    write_products(release, "0.7.0")
    write_searches(release, "0.7.0", searches.SEARCHES_0_7_0)
    write_models(release)
    write_cache_and_pool(release)


def write_data_0_8_0():
    """One table as a workbook and in Windows-1252, and a folder of PNG files that also has a BMP file."""
    import openpyxl  # No other recording needs it.

    text = (FIXTURES / "0.2.0/tables/east.csv").read_text().replace(",a,", ",Süd,").replace("worse", "détérioré")
    write("0.8.0/data/windows-1252.csv", text.encode("cp1252"))
    book, content = openpyxl.Workbook(), io.BytesIO()
    for line in text.splitlines():
        cells = line.split(",")
        book.active.append([float(cell) if re.fullmatch(r"[-.\d]+", cell) else cell or None for cell in cells])
    book.save(content)
    write("0.8.0/data/table.xlsx", content.getvalue())

    shutil.copytree(FIXTURES / "ed2dce32/images", FIXTURES / "0.8.0/data/images", dirs_exist_ok=True)
    pixels = bytes(range(3 * 4 * 4))
    header = struct.pack("<2sI4xI I2i2H2I16x", b"BM", 54 + len(pixels), 54, 40, 4, 4, 1, 24, 0, len(pixels))
    write("0.8.0/data/images/dark/left-out.bmp", header + pixels)


def write_fast_run(release):
    with Workspace(release, release / "build") as work:
        stop_and_store(work, "0.8.0", "fast", f"train {stopped.OLD_FAST} --set train.epochs=5 --out fast")


def write_stopped_runs(release):
    write_data_0_8_0()
    with Workspace(release, release / "build") as work:
        for name, source in stopped.RUNS.items():
            slowly = "--impair delay=30ms" + ("" if name in stopped.KEY_OPTIONS else " --standalone 1")
            command = f"train {source.replace('WORKSPACE', str(work.path))} --out {name} {slowly}"
            interrupt(work, stopped.start_run(work, name, command), name, 6)
            if name == "switched_to_auto":
                command = f"resume {name} --set train.strategy=auto {slowly}"
                interrupt(work, stopped.start_run(work, name, command), name, 12)
            store(work, name, f"0.8.0/runs/{name}")
        make_secret = "from gradwire._hosting.launcher import _secret; _secret._from_home()"
        finish(work.start(sys.executable, "-c", make_secret, env=programs.python_environment(work)))
        store(work, "state", "0.8.0/secret")


def write_guessed_encodings(release):
    text = (FIXTURES / "0.2.0/tables/east.csv").read_text().replace("worse", "détérioré")
    for encoding, ward in stopped.GUESSED.items():
        write(stopped.guessed_table(encoding), text.replace(",a,", f",{ward},").encode(encoding))
    with Workspace(release, release / "build") as work:
        for name in stopped.GUESSED:
            source = f"{stopped.TABLE}/{name}.csv".replace("WORKSPACE", str(work.path))
            stop_and_store(work, "0.8.0", name, f"train {source} --out {name}")


def write_searches_0_8_0(release):
    ids = io.BytesIO()
    np.save(ids, np.array([f"doc-{row}" for row in range(6000)], object))
    write(searches.OBJECT_IDS, lzma.compress(ids.getvalue()))
    with Workspace(release, release / "build") as work:
        searches.write_inputs_0_8_0(work)
        for name in searches.SEARCHES_0_8_0:
            earlier = products.blocks_of(searches.unpack(work, name, "0.6.0"))[0] if name in searches.OLD_TILINGS else 0
            command = f"{searches.command(name)} --impair rate=200kbit"
            write_partial(work, command, f"{name}.npz", f"0.8.0/searches/{name}", earlier + 1)


def write_doubtful_searches(release):
    import pandas as pd

    with Workspace(release, release / "build") as work:
        searches.write_doubtful_inputs(work)
        frame = pd.DataFrame(np.load(work.path / "suspect.npy"), columns=["sku", *"abcdefg"])
        frame.to_parquet(work.path / "suspect.parquet", compression="gzip")
        write(searches.SUSPECT_TABLE, (work.path / "suspect.parquet").read_bytes())
        for name in searches.DOUBTFUL:
            command = f"{searches.command(name)} --impair rate=200kbit"
            write_partial(work, command, f"{name}.npz", f"0.8.0/searches/{name}", 1)


def write_cache_of_service(release, version):
    with Workspace(release, release / "build") as work:
        nodes.write_inputs(work)
        for name in nodes.CACHED_JOBS:
            nodes.run_with_cache(work, name)
        assert nodes.serve_with_cache(work)["was_sent"], "a node with an empty cache must receive the matrix"
        for path in (work.path / "cache/panels").iterdir():
            write(f"{version}/panels/{path.name}.xz", lzma.compress(path.read_bytes()))


def write_pool_machines(release, version):
    with Workspace(release, release / "build") as work:
        nodes.write_inputs(work)
        finish(commands.gradwire(work, f"{nodes.POOL_JOB} --listen 127.0.0.1:{commands.free_port()}"))
        nodes.run_pool_job(work, work.text(f"{nodes.POOL}/ticket").strip())
        finish(commands.gradwire(work, nodes.POOL_JOB))
        for folder in ("state", "cache"):
            store(work, folder, f"{version}/pool_machines/{folder}")


def write_python_objects(release, version):
    with Workspace(release, release / "build") as work:
        models.estimators(work, "save", release=version)
        programs.diloco_state(work, "save", release=version)
        for folder in ("estimators", "diloco"):
            copy_run(work, f"{version}/{folder}")


WRITERS_SINCE_0_8_0 = (write_auto, write_products, write_frames, write_sites, write_cache_of_service,
                       write_pool_machines, write_python_objects)


def write_0_8_0(release, names):
    if "resume_auto_0_8_0" in names:
        write_auto(release, "0.8.0")
    if "guessed_encodings" in names:
        write_guessed_encodings(release)
    if "stopped_fast_math" in names:
        write_fast_run(release)
    if names:
        return
    shutil.rmtree(FIXTURES / "0.8.0", ignore_errors=True)
    write_hosted_runs(release, "0.8.0")
    for writer in WRITERS_SINCE_0_8_0:
        writer(release, "0.8.0")
    for writer in (write_stopped_runs, write_searches_0_8_0, write_guessed_encodings, write_doubtful_searches,
                   write_fast_run):
        writer(release)


def write_configs_0_9_0():
    """They have no format number, and so get the defaults of the release that reads them."""
    layers = [*WINOGRAD[:-1], {"dense": 8}, "layer_norm", "gelu", {"dense": 8}, "tanh", {"dense": 3}]
    table = {"train": {"table": "../../ed2dce32/tables/train.csv", "target": "cost"}, "validation": 0.2,
             "columns": {key: value for key, value in ROBUST.items() if key != "encoding"}}
    configs = {
        "fast": config(IDX_0_2_0, layers, ADAM),
        "local": config(IDX_0_2_0, REGULARIZED, {"name": "adam"}, strategy="local", workers=2, sync_every=2, epochs=8),
        "table": config(table, [{"dense": 4}, "tanh", {"dense": 1}], {"lr": 0.01}, "mse", batch=8),
        "images": config({"train": {"folder": "../../ed2dce32/images"}, "validation": 0.25}, MLP, {"lr": 0.01},
                         batch=4, epochs=8),
    }
    configs["table"]["model"]["input"], configs["images"]["model"]["input"] = [87], [1, 4, 4]
    for name, value in configs.items():
        write_json(f"0.9.0/configs/{name}.json", value)


def write_runs_0_9_0(release):
    write_configs_0_9_0()
    with Workspace(release, release / "build") as work:
        for name, source in stopped.RUNS_0_9_0.items():
            stop_and_store(work, "0.9.0", name, f"train {source} --out {name}")
        store(work, "state", "0.9.0/secret")

        run = work.path / stopped.CONTINUED
        unfinished.restore(work, "0.8.0/runs/fast", run)
        unfinished.reseal_run(run)
        stop_and_store(work, "0.9.0", run.name, f"resume {run.name}", 11)


def write_finished_models(release):
    with Workspace(release, release / "build") as work:
        for name in ("fast", "bf16", "fast_0_8", "table", "images"):
            work.run(f"train {stopped.RUNS_0_9_0[name]} --standalone 0 --threads 1 --out {name}")
            for checkpoint in work.path.glob(f"{name}/ckpt-*"):
                shutil.rmtree(checkpoint)
            store(work, name, f"0.9.0/models/{name}/run")
        models.finished_models(work, "save")
        copy_run(work, "0.9.0/models")


def write_searches_0_9_0(release):
    with Workspace(release, release / "build") as work:
        searches.use_python_readers(work)
        searches.write_records(work)
        for name in searches.SEARCHES_0_9_0:
            command = f"{searches.command(name)} --impair rate=200kbit"
            write_partial(work, command, f"{name}.npz", f"0.9.0/searches/{name}", 1)


def write_0_9_0(release, names):
    if "resume_auto_0_9_0" in names:
        write_auto(release, "0.9.0")
    if names:
        return
    shutil.rmtree(FIXTURES / "0.9.0", ignore_errors=True)
    for writer in (write_runs_0_9_0, write_finished_models, write_searches_0_9_0):
        writer(release)
    for writer in (write_hosted_runs, *WRITERS_SINCE_0_8_0):
        writer(release, "0.9.0")


def name_of(release):
    commit = subprocess.check_output(["git", "-C", release, "rev-parse", "HEAD"], text=True).strip()
    for name, start in COMMITS.items():
        if commit.startswith(start):
            return name
    sys.exit(f"{release} is at commit {commit}; expected one of {', '.join(COMMITS.values())}")


def main():
    if len(sys.argv) < 2 or not pathlib.Path(sys.argv[1], "build/bin").is_dir():
        sys.exit(__doc__)
    release, names = pathlib.Path(sys.argv[1]).resolve(), sys.argv[2:]
    version = name_of(release)
    own = [case.__name__ for case in RELEASES[version]]
    if not set(names) <= set(own):
        sys.exit(f"The cases of release {version} are: {' '.join(own)}")
    writers = {"0.1.0": write_0_1_0, "0.2.0": write_0_2_0, "ed2dce32": write_ed2dce32, "0.3.0": write_0_3_0,
               "0.4.0": write_0_4_0, "0.5.0": write_0_5_0, "0.6.0": write_0_6_0, "0.7.0": write_0_7_0,
               "0.8.0": write_0_8_0, "0.9.0": write_0_9_0, "0.10.0": write_0_10_0}
    writers[version](release, names)
    for name in names or own:
        with Workspace(release, release / "build") as work:
            write_json(f"expected/{name}.json", CASES[name](work))


if __name__ == "__main__":
    main()
