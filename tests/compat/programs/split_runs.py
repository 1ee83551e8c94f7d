# SPDX-License-Identifier: MIT
"""usage: split_runs.py RELEASE [save]

Uses Split as the release documents it, and prints the results.

`save` writes that release's files: stopped/NAME, the checkpoint of two ranks that got SIGTERM, and finished/NAME, the
result and the losses of a run that was not interrupted.
"""
import contextlib
import datetime
import json
import os
import signal
import sys

import torch
from gradwire.torch import Split, Stopped
from gradwire.torch.split import _run
from interface import members, signature
from peft import LoraConfig, get_peft_model
from safetensors.torch import load_file
from torch import distributed as dist
from torch import nn
from torch.utils.data import TensorDataset
from torch_runs import ADAM, RELEASE, assert_close, forked, initialized, scratch, values
from transformers import GPT2Config, GPT2LMHeadModel

SAVED = RELEASE / "split"
_run.NORMALIZED_SAMPLES_MIN = 2  # The releases' results are with batch norm on micro-batches of 3.
SAMPLES, VOCABULARY, STOP = 22, 16, 4  # an epoch has batches of 8, 8 and 6 samples


def sequential():
    model = initialized(nn.Sequential(nn.Linear(4, 6).requires_grad_(False), nn.Linear(6, 6, bias=False),
                                      nn.BatchNorm1d(6), nn.Tanh(), nn.Linear(6, 2)))
    return model, {"loss": nn.functional.mse_loss}, TensorDataset(values(20, SAMPLES, 4), values(21, SAMPLES, 2))


def masked_mean(outputs, targets):
    mask = (targets > -0.25).float()
    return ((outputs - targets).square() * mask).sum() / mask.sum()


def masked():
    """Releases before 0.10.0 weighted its micro-batches by their samples, and stored the same format number."""
    model = initialized(nn.Sequential(nn.Linear(4, 6), nn.Tanh(), nn.Linear(6, 6), nn.Tanh(), nn.Linear(6, 4)))
    return model, {"loss": masked_mean}, TensorDataset(values(20, SAMPLES, 4), values(21, SAMPLES, 4))


def lora():
    windows = (values(22, SAMPLES, 7) * 1024).long() % VOCABULARY
    return SAVED / "gpt2", {"lora": LoraConfig(r=2, target_modules=["c_attn", "c_fc"])}, windows


MODELS = {"sequential": (sequential, "model.safetensors"), "lora": (lora, "adapter_model.safetensors")}
if RELEASE.name == "0.10.0":
    MODELS["masked"] = (masked, "model.safetensors")


def train(name, checkpoint, out, stop):
    model, options, data = MODELS[name][0]()
    losses = []
    with Split(model, **options, seed=5, checkpoint=checkpoint, progress=False) as run:
        for loss in run.train(data, batch=8, micro_batch=3, epochs=3, clip=0.5,
                              optimizer=lambda parameters: torch.optim.AdamW(parameters, **ADAM),
                              scheduler=lambda optimizer: torch.optim.lr_scheduler.StepLR(optimizer, 3, 0.5)):
            losses.append(loss)
            if run.steps + 1 == stop and run.is_main:
                signal.raise_signal(signal.SIGTERM)
        validation = run.evaluate(data)
        run.save(out)
        return {"losses": losses, "validation": validation, "steps": run.steps, "is_main": run.is_main,
                "ranks": sorted({stage.rank for stage in run.plan.stages})}


def run_rank(store, rank, ranks, *arguments):
    if ranks > 1:
        dist.init_process_group("gradwire", f"file://{store}", datetime.timedelta(seconds=60), ranks, rank)
    result = None
    with contextlib.suppress(Stopped):
        result = train(*arguments)
    if ranks > 1:
        dist.barrier()
        dist.destroy_process_group()
    return result


def on_ranks(ranks, name, checkpoint, out, stop=None):
    store = scratch().absolute() / "store"
    return forked(*[(run_rank, store, rank, ranks, name, checkpoint, out, stop) for rank in range(ranks)])[0]


def finished(name, ranks, source):
    """Trains to the end in a copy of `source`, and compares the losses and the saved result with the release's."""
    out, released, file = scratch() / "out", SAVED / "finished" / name, MODELS[name][1]
    seen = on_ranks(ranks, name, scratch(source), out)
    losses, validation = seen.pop("losses"), seen.pop("validation")
    expected = json.loads(released.with_suffix(".json").read_text())
    assert_close(f"the result of {name}", load_file(out / file), load_file(released / file))
    assert_close(f"the losses of {name}", [*losses, validation],
                 [*expected["losses"][-len(losses):], expected["validation"]])
    return {**seen, "steps_taken": len(losses), "files": dict.fromkeys(sorted(os.listdir(out)), True)}


def save():
    config = GPT2Config(vocab_size=VOCABULARY, n_positions=8, n_embd=8, n_layer=2, n_head=2, bos_token_id=0,
                        eos_token_id=0, resid_pdrop=0, embd_pdrop=0, attn_pdrop=0)
    initialized(GPT2LMHeadModel(config)).save_pretrained(SAVED / "gpt2")
    for name in MODELS:
        on_ranks(2, name, SAVED / "stopped" / name, None, STOP)
        result = on_ranks(1, name, False, SAVED / "finished" / name)
        (SAVED / f"finished/{name}.json").write_text(json.dumps(result) + "\n")


def interface():
    """make_elastic is here because this program has imported transformers already."""
    if RELEASE.name == "ed2dce32":
        return members(Split)
    from gradwire.torch.split import Estimate, estimate, free_bytes
    from gradwire.transformers import make_elastic

    functions = {function.__name__: signature(function) for function in (estimate, free_bytes, make_elastic)}
    return members(Split) | members(Estimate, constructed=False) | functions


def observe():
    seen = {"interface": interface()}
    for name in MODELS:
        assert len(list(SAVED.glob(f"stopped/{name}/step-*/part-*"))) == 2, f"{name} has no checkpoint of two ranks"
        seen[f"{name} started"] = finished(name, 1, None)
        seen |= {f"{name} resumed on {ranks}": finished(name, ranks, SAVED / "stopped" / name) for ranks in (1, 2)}
    return seen


# The first adapter imports bitsandbytes; doing that once, before the forks, saves seconds.
get_peft_model(nn.Sequential(nn.Linear(1, 1)), LoraConfig(target_modules=["0"]))
if sys.argv[2:] == ["save"]:
    save()
print(json.dumps(observe()))
