# SPDX-License-Identifier: MIT
"""usage: elastic_runs.py RELEASE COORDINATOR [save]

Uses Elastic as the release documents it, and prints the results.  `save` writes that release's checkpoints:
stopped/NAME of a run that got SIGTERM, and finished/NAME once it has resumed that run.
"""
import contextlib
import json
import os
import runpy
import shutil
import signal
import sys
from typing import NamedTuple

import torch
from gradwire import InputError
from gradwire.torch import Elastic, Stopped
from interface import members
from safetensors.torch import load_file
from torch import nn
from torch.utils.data import TensorDataset
from torch_runs import ADAM, RELEASE, assert_close, forked, initialized, scratch, values

SAVED = RELEASE / "elastic"
CHECKPOINT = "step-*.pt" if RELEASE.name == "ed2dce32" else "step-*.safetensors"


class Variant(NamedTuple):
    options: dict
    passes: tuple  # the epochs of each call of batches()
    stop: int  # the step after which the release was stopped
    is_bare: bool = False  # without batch norm, a frozen layer, a scheduler and a scaler
    has_costs: bool = False
    loss: dict | None = None  # options of the loss with which it is no mean over the samples
    gives_counts: bool = False


# An epoch has batches of 16, 16 and 12 samples.
SAMPLES, BATCH, MICRO_BATCH = 44, 16, 6
VARIANTS = {
    "bare": Variant({}, (3,), 4, is_bare=True),
    "sync": Variant({"mode": "sync", "clip": 0.5, "seed": 7}, (1, 2, 1), 5),
    "sync_between_passes": Variant({"mode": "sync"}, (1, 1, 1), 6),
    "local": Variant({"mode": "local", "clip": 0.5}, (1, 2, 1), 5),
    "own_data": Variant({"own_data": True, "name": "east"}, (1, 2, 1), 5),
}
if RELEASE.name not in ("ed2dce32", "0.3.0"):
    VARIANTS["costs"] = Variant({"mode": "sync", "seed": 7}, (1, 2, 1), 5, has_costs=True)
    VARIANTS["costs_auto"] = Variant({}, (3,), 4, is_bare=True, has_costs=True)
if RELEASE.name == "0.10.0":
    # Earlier releases weighted these micro-batches by their samples, and stored the same format number.
    VARIANTS["summed"] = Variant({"mode": "sync"}, (3,), 4, is_bare=True, loss={"reduction": "sum"})
    VARIANTS["class_weights"] = Variant({}, (3,), 4, is_bare=True, loss={"weight": torch.tensor([1.0, 4.0, 0.25])})


def parts(variant):
    """The model, and the optimizer with what else Elastic takes."""
    if variant.is_bare:
        model = initialized(nn.Sequential(nn.Linear(4, 6), nn.Tanh(), nn.Linear(6, 3)))
        return model, torch.optim.SGD(model.parameters(), lr=0.1, momentum=0.9), {}
    model = initialized(nn.Sequential(nn.Linear(4, 4).requires_grad_(False), nn.Linear(4, 6, bias=False),
                                      nn.BatchNorm1d(6), nn.Tanh(), nn.Linear(6, 3)))
    optimizer = torch.optim.AdamW([{"params": model[1:3].parameters()}, {"params": model[4].parameters(), "lr": 0.01}],
                                  **ADAM)
    return model, optimizer, {"scheduler": torch.optim.lr_scheduler.StepLR(optimizer, 4, 0.5),
                              "scaler": torch.amp.GradScaler("cpu", init_scale=256, growth_interval=4)}


def train(variant, directory, stop=None, join=None):
    """Returns the samples of each pass in their order, and what the run says about itself."""
    model, optimizer, extras = parts(variant)
    data = TensorDataset(values(20, SAMPLES, 4), torch.arange(SAMPLES) % 3, torch.arange(SAMPLES))
    costs = {"costs": 1 + torch.arange(SAMPLES) % 7} if variant.has_costs else {}
    samples, steps = [], []
    # The releases began with the seed 0 by default. A run that is resumed must keep it without being told.
    is_resumed = any(directory.rglob("step-*"))
    options = variant.options if is_resumed else {"seed": 0, **variant.options}
    # Likewise, they divided a batch for batch norm into parts of any size.
    gives_counts = variant.gives_counts or not (is_resumed or variant.is_bare)
    with contextlib.suppress(Stopped), Elastic(model, optimizer, **extras, **options, checkpoint=directory,
                                               progress=False, join=join) as run:
        for epochs in variant.passes:
            samples.append([])
            for x, y, numbers in run.batches(data, batch=BATCH, micro_batch=MICRO_BATCH, epochs=epochs, **costs):
                # The noise pins each micro-batch's seed.  Dropout would not do: its masks depend on PyTorch's build.
                loss = nn.functional.cross_entropy(model(x + torch.rand(x.shape) / 8), y, **variant.loss or {})
                steps.append(run.steps)
                (extras["scaler"].scale(loss) if extras else loss).backward()
                run.step(loss, count=len(x) if gives_counts else None)
                text = ",".join(map(str, numbers.tolist()))
                if len(set(steps)) == 1 and text in samples[-1][:1]:  # It is repeated after the trial of the loss.
                    samples[-1].clear()
                samples[-1].append(text)
                if run.steps == stop:
                    signal.raise_signal(signal.SIGTERM)
    if variant.loss:  # Elastic may try it on further micro-batches, which a release is free to choose.
        return {"first_step": steps[0], "steps": run.steps}
    return {"micro_batches": [" ".join(each) for each in samples], "steps": run.steps, "mode": run.mode,
            "is_main": run.is_main}


def pickled_state(variant, path):
    """Reads a .pt file as the guide shows."""
    saved = torch.load(path, weights_only=True)
    model, optimizer, extras = parts(variant)
    model.load_state_dict(saved["model"], strict=False)
    optimizer.load_state_dict(saved["optimizer"])
    for name, extra in extras.items():
        extra.load_state_dict(saved[name])
    return {"model": model.state_dict(), "optimizer": optimizer.state_dict()["state"], "step": saved["step"],
            "lr": [group["lr"] for group in optimizer.param_groups],
            **({"scheduler": extras["scheduler"].last_epoch, "scaler": extras["scaler"].state_dict()}
               if extras else {})}


def final_state(variant, directory):
    files = [path for path in directory.rglob("*") if path.is_file() and path.name != "adds-sums"]
    assert [path.name for path in files] == ["final.pt"], f"{files} are left after the run"
    return pickled_state(variant, files[0])


def checkpoint_state(variant, directory):
    """What the release's guide lets a user read from an interrupted run."""
    paths = list(directory.rglob(CHECKPOINT))
    assert len(paths) == 1, f"{directory} has {len(paths)} files named {CHECKPOINT}; expected one"
    if paths[0].suffix == ".pt":
        return pickled_state(variant, paths[0])
    return {name: tensor for name, tensor in load_file(paths[0]).items() if not name.startswith("/")}


def check_new_checkpoint(name):
    variant, directory = VARIANTS[name], scratch()
    forked((train, variant, directory, variant.stop))
    assert_close(f"a new checkpoint of {name}", checkpoint_state(variant, directory),
                 checkpoint_state(variant, SAVED / "stopped" / name))


def refusal(variant, directory):
    try:
        train(variant, directory)
    except InputError as error:
        return str(error)
    return ""


def check_sum_needs_a_choice(variant, directory):
    """Its checkpoint does not show whether the release added or averaged the sums. This chooses to add them."""
    before = {path: path.read_bytes() for path in directory.iterdir()}
    (message,) = forked((refusal, variant, directory))
    assert all(each in message for each in (str(directory), "adds-sums", "averages-sums")), message
    assert {path: path.read_bytes() for path in directory.iterdir()} == before, "the refusal has changed the checkpoint"

    # With counts it goes on, and a later checkpoint still knows that the choice is open.
    averaged = scratch(directory)
    forked((train, variant._replace(gives_counts=True), averaged, variant.stop + 1))
    assert (averaged / f"step-{variant.stop + 1}.safetensors").exists(), list(averaged.iterdir())
    assert "adds-sums" in forked((refusal, variant, averaged))[0]
    (directory / "adds-sums").touch()


def finished(name, source, count=1, join=None):
    """Trains to the end in a copy of `source`, and compares the state with the release's."""
    variant, directory = VARIANTS[name], scratch(source)
    if name == "summed" and source.parent.name == "stopped":
        check_sum_needs_a_choice(variant, directory)
    seen = forked(*[(train, variant, directory, None, join)] * count)
    assert_close(f"{name} from {source}", final_state(variant, directory),
                 final_state(variant, SAVED / "finished" / name))
    return seen


def resumed_by_two(coordinator):
    seen = finished("sync", SAVED / "stopped/sync", 2, coordinator)
    by_pass = zip(*(member["micro_batches"] for member in seen), strict=True)
    return {"micro_batches": [" ".join(sorted(set(" ".join(each).split()))) for each in by_pass],
            "steps": [member["steps"] for member in seen], "main_members": sum(member["is_main"] for member in seen)}


def run_script(directory, stop):
    """The default checkpoint directory is named after the script's text and arguments, and the run's settings."""
    os.chdir(directory)
    sys.argv = ["train.py", "--an-argument"]
    with contextlib.suppress(Stopped):
        return runpy.run_path("train.py", {"STOP": stop}, "__main__")["RESULT"]
    return None


def save():
    for name, variant in VARIANTS.items():
        forked((train, variant, SAVED / "stopped" / name, variant.stop))
        shutil.copytree(SAVED / "stopped" / name, SAVED / "finished" / name)
        forked((train, variant, SAVED / "finished" / name))
    forked((run_script, SAVED / "default", 3))


def observe(coordinator):
    seen = {"interface": members(Elastic) | members(Stopped), "resumed_by_two": resumed_by_two(coordinator),
            "default_directory": forked((run_script, scratch(SAVED / "default"), None))[0]}
    for name in VARIANTS:
        check_new_checkpoint(name)
        seen[f"{name} resumed"] = finished(name, SAVED / "stopped" / name)[0]
        # A directory with only final.pt starts a new run.
        seen[f"{name} started again"] = finished(name, SAVED / "finished" / name)[0]
    return seen


if sys.argv[3:] == ["save"]:
    save()
print(json.dumps(observe(sys.argv[2])))
