# SPDX-License-Identifier: MIT
"""Cases of release ed2dce32 about built-in models: fast math, saved preprocessing and the estimators."""
import os

from cases import shape
from programs import run_python
from strategies import saved_preprocessing, trained

FAST = ("fast", "fast_local")
TABLES = ("robust_classes", "robust_targets")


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


def estimators(work, *arguments):
    return run_python(work, os.environ["GRADWIRE_PYTHON"], "estimators.py", *arguments)
