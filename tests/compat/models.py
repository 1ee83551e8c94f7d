# SPDX-License-Identifier: MIT
"""Cases about built-in models: fast math, `init`, saved preprocessing and models, and the estimators."""
import json
import os
import sys

from cases import shape
from programs import run_python
from strategies import saved_preprocessing, trained

FAST = ("fast", "fast_local")
TABLES = ("robust_classes", "robust_targets")
FINISHED_0_10_0 = ("fast", "bf16", "table", "images")
# A file, and keys of `data` that contradict it or each other.
DOUBTFUL_SETTINGS = (
    "table.csv columns.keep=dose,day columns.drop=day",
    "table.csv columns.categorical=day columns.dates=day",
    "table.csv columns.categorical=day columns.text=day",
    "table.csv columns.dates=day columns.text=day",
    "table.csv columns.drop=label",
    "table.csv columns.categorical=[]",
    "table.csv columns.log=key",
    "table.csv columns.binned=key columns.mark_missing=key",
    "table.csv columns.sentinels=key=-9",
    "table.csv columns.elapsed=key columns.mark_missing=key",
    "table.csv columns.encoding=basic columns.log=grade",
    "table.csv validation=0",
    "table.csv csv.sheet=Sales",
    "table.jsonl csv.header=false",
    "table.jsonl csv.skip_lines=1",
)


def train(work, name, run, options=""):
    work.run(f"train ed2dce32/configs/{name}.json --out {run} --threads 1 --standalone 0 {options}")
    return trained(work, run)


def fast_math(work):
    seen = {name: train(work, name, name) for name in FAST}
    assert train(work, "fast", "nodes", "--standalone 2") == seen["fast"], "the weights depend on the nodes"
    standard = train(work, "fast", "standard", "--set model.math=standard")
    assert standard["hashes"] != seen["fast"]["hashes"], "the model has no convolution that fast math applies to"
    return seen


def robust_preprocessing(work):
    seen = {}
    for name in TABLES:
        run = f"ed2dce32/finished/{name}"
        # Fitting the preprocessing to this table would give other quantiles and words.
        other = f"--set data.train.table={work.path}/ed2dce32/tables/other.csv"
        seen[name] = {"trained": train(work, name, name), "saved": saved_preprocessing(work, name),
                      "predict": work.run(f"predict {run} ed2dce32/tables/new.csv").splitlines(),
                      "eval": shape(work.result(f"eval {run} ed2dce32/configs/{name}.json {other}")),
                      "init": train(work, name, f"{name}-more",
                                    f"{other} --set train.init={work.path}/{run}/model.safetensors")}
        work.run(f"verify {run} {name}")
    return seen


def image_preprocessing(work):
    return {"trained": train(work, "pixels", "run"), "saved": saved_preprocessing(work, "run"),
            "predict": work.run("predict ed2dce32/finished/pixels ed2dce32/images/dim").splitlines()}


def init_settings(work):
    """`init` accepts the settings, and its configuration trains on as many inputs and samples."""
    rows = [{"key": f"k{row * 7919:x}", "dose": row * 7 % 31 / 8, "day": f"2020-01-{10 + row % 9}",
             "grade": "12x"[row % 3], "label": "pq"[row % 2]} for row in range(60)]
    lines = [rows[0].keys(), *(row.values() for row in rows)]
    (work.path / "table.csv").write_text("".join(",".join(map(str, line)) + "\n" for line in lines))
    (work.path / "table.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    seen = {}
    for index, variant in enumerate(DOUBTFUL_SETTINGS):
        table, *settings = variant.split()
        work.run(" ".join([f"init {table}", *(f"--set data.{setting}" for setting in settings)]))
        work.run(f"train run.json --set train.epochs=1 --out run{index} --threads 1 --standalone 0")
        config = json.loads(work.text(f"run{index}/config.json"))
        seen[variant] = {"input": config["model"]["input"], "samples": trained(work, f"run{index}")["samples"]}
    return seen


def finished_models(work, *arguments, release="0.9.0"):
    return run_python(work, sys.executable, "finished_models.py", release, *arguments)


def estimators(work, *arguments, release="ed2dce32"):
    return run_python(work, os.environ["GRADWIRE_PYTHON"], "estimators.py", release, *arguments)
