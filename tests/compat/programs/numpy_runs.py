# SPDX-License-Identifier: MIT
"""usage: numpy_runs.py RELEASE [save]

Continues the release's checkpoints of gradwire.Elastic, and prints the results.  `save` writes them: stopped/NAME of a
run that got SIGTERM, and finished/NAME of one that was not interrupted.
"""

import contextlib
import json
import os
import pathlib
import runpy
import shutil
import signal
import sys

import gradwire
import numpy as np

SAVED = pathlib.Path(sys.argv[1], "numpy").absolute()
# An epoch has batches of 16, 16 and 12 samples, so the stop is in the middle of the second loop's first epoch.
SAMPLES, BATCH, MICRO_BATCH, EPOCHS, STOP = 44, 16, 8, (1, 2), 4
VARIANTS = {
    "mean": {"seed": 7},
    "sum": {},
    "own_step": {},
    "own_data": {"own_data": True, "name": "east"},
}
TOLERANCE = {"rtol": 1e-5, "atol": 1e-6}  # A step changes a weight by about 1e-2.


def values(seed, *shape):
    """The same bits on every CPU, because a checkpoint holds a hash of the data."""
    index = np.arange(np.prod(shape))
    return ((index * index * 31 + index * 7919 + seed * 104729) % 2003 - 1001).reshape(shape) / 1024


def loss_and_gradient(model, x, y, is_sum):
    x = x + np.random.rand(*x.shape) / 8  # The noise pins each micro-batch's seed.
    errors, divisor = x @ model["weights"] + model["biases"][0] - y, BATCH if is_sum else len(x)
    gradient = {"weights": (x.T @ errors / divisor).astype("f4"), "biases": [errors.sum(0) / divisor]}
    return (errors**2).sum() / divisor / 2, gradient


def train(name, directory, stop=None):
    """Returns the arrays at the end, and the step at which the loop's body first ran."""
    model = {"weights": values(1, 4, 3).astype("f4"), "biases": [values(2, 3)]}
    state = {"velocities": (np.zeros((4, 3), "f4"), np.zeros(3)), "rate": 0.1, "updates": 0}

    def arrays(tree):
        return tree["weights"], tree["biases"][0]

    def update(gradient, _step):
        for array, velocity, part in zip(arrays(model), state["velocities"], arrays(gradient), strict=True):
            velocity[...] = 0.9 * velocity + part
            array -= state["rate"] * velocity
        state["rate"] *= 0.95
        state["updates"] += 1

    has_own_step, steps = name == "own_step", []
    options = {"state": state, "checkpoint": directory, "progress": False, **VARIANTS[name]}
    # The release began with the seed 0 by default. A run that is resumed must keep it without being told.
    options = options if any(pathlib.Path(directory).rglob("step-*")) else {"seed": 0, **options}
    sizes = {"batch": BATCH} if has_own_step else {"batch": BATCH, "micro_batch": MICRO_BATCH}
    with (
        contextlib.suppress(gradwire.Stopped),
        gradwire.Elastic(model, None if has_own_step else update, **options) as run,
    ):
        for epochs in EPOCHS:
            for x, y in run.batches((values(3, SAMPLES, 4), values(4, SAMPLES, 3)), epochs=epochs, **sizes):
                steps.append(run.steps)
                loss, gradient = loss_and_gradient(model, x, y, is_sum=name == "sum")
                if has_own_step:
                    update(gradient, run.steps)
                    run.step(loss)
                else:
                    run.step(loss, gradient)
                if run.steps == stop:
                    signal.raise_signal(signal.SIGTERM)
    numbers = np.concatenate([np.ravel(each) for each in (*arrays(model), *state["velocities"], state["rate"])])
    return numbers, {"first_step": steps[0], "steps": run.steps, "updates": state["updates"]}


def run_script(directory, stop):
    """The default checkpoint directory is named after the script's text and arguments, and the run's settings."""
    os.chdir(directory)
    sys.argv = ["train.py", "--an-argument"]
    with contextlib.suppress(gradwire.Stopped):
        return runpy.run_path("train.py", {"STOP": stop}, "__main__")["RESULT"]
    return None


def save():
    for name in VARIANTS:
        train(name, SAVED / "stopped" / name, STOP)
        np.save(SAVED / f"{name}.npy", train(name, SAVED / "finished" / name)[0])
    run_script(SAVED / "default", 3)


def finished(name, source):
    """Trains to the end in a copy of the release's directory, and compares the arrays with the release's."""
    directory = shutil.copytree(SAVED / source / name, f"{source}-{name}")
    numbers, seen = train(name, directory)
    np.testing.assert_allclose(numbers, np.load(SAVED / f"{name}.npy"), **TOLERANCE, err_msg=f"{source}/{name}")
    return seen | {"files": sorted(path.name for path in pathlib.Path(directory).rglob("*") if path.is_file())}


def observe():
    seen = {f"{name} resumed": finished(name, "stopped") for name in VARIANTS}
    assert all(each["first_step"] == STOP for each in seen.values()), f"a run has not kept its steps: {seen}"
    # A directory with only the result starts a new run.
    seen["started again"] = finished("mean", "finished")
    return seen | {"default_directory": run_script(SAVED / "default", None)}


print(json.dumps(save() if sys.argv[2:] == ["save"] else observe()))
