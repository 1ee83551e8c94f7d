# SPDX-License-Identifier: MIT
"""Cases of release 0.3.0 that use the `gradwire` command as a user does."""
import contextlib
import hashlib
import json
import os
import shlex
import socket

import numpy as np
import unfinished
from cases import free_address, shape
from programs import python_environment
from workspace import finish

FINETUNE = "0.3.0/finetune"
MODEL = f"{FINETUNE}/llama"
MODEL_TIME_S = 1_700_000_000  # a run resumes only if the model's files have the same modification times
FINETUNE_ARGUMENTS = {
    "elastic": f"{FINETUNE}/chat.jsonl --epochs 2 --batch 4 --rank 2 --lr 0.01 --merge",
    "split": f"{FINETUNE}/chat.jsonl --steps 10 --batch 4 --micro-batch 2 --rank 2 --lr 0.01 --split --out out",
    "nf4": f"{FINETUNE}/text.txt --steps 10 --context 12 --validation 2 --rank 2 --lr 0.01 --frozen-nf4 --out out",
}
# PyTorch's kernels round differently on other CPUs and in other builds.  The last step changes a weight by about 1e-3.
TOLERANCE = {"rtol": 1e-4, "atol": 2e-5}


def free_port_pair():
    """Returns the first of the two ports that a host listens at."""
    while True:
        port = int(free_address().rpartition(":")[2])
        with socket.socket(type=socket.SOCK_DGRAM) as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port + 1))
            return port


def gradwire(work, arguments, **variables):
    return work.start(os.environ["GRADWIRE_PYTHON"], "-m", "gradwire", *shlex.split(arguments),
                      env=python_environment(work) | variables)


def assert_same_tensors(path, released_path):
    from safetensors.numpy import load_file  # the cases without PyTorch run in a Python that lacks it

    tensors, released = load_file(path), load_file(released_path)
    assert sorted(tensors) == sorted(released), f"{path} has {sorted(tensors)}; the release had {sorted(released)}"
    for name, tensor in released.items():
        np.testing.assert_allclose(tensors[name], tensor, **TOLERANCE, err_msg=f"{name} differs from the release")


# ---------- gradwire finetune ----------

def finetune_out(work, name):
    """The default name holds a hash of the data's absolute path, so it differs in each workspace."""
    if "--out" in FINETUNE_ARGUMENTS[name]:
        return work.path / "out"
    place = hashlib.sha256(os.fsencode(f"{MODEL}\0{work.path}/{FINETUNE}/chat.jsonl")).hexdigest()
    return work.path / f"runs/llama-chat-{place[:6]}"


def start_finetune(work, name, port, **variables):
    for path in (work.path / MODEL).iterdir():
        os.utime(path, (MODEL_TIME_S, MODEL_TIME_S))
    return gradwire(work, f"finetune {MODEL} {FINETUNE_ARGUMENTS[name]} --listen 127.0.0.1:{port}", **variables)


def resume_finetune(work, name):
    """Repeats the interrupted command, and returns its --out."""
    out, port = finetune_out(work, name), free_port_pair()
    unfinished.restore(work, f"{FINETUNE}/stopped/{name}", out)
    ticket = unfinished.move_to_port(out, port)
    printed, log = finish(start_finetune(work, name, port))
    assert f"gradwire join {ticket}" in printed.splitlines(), f"the run did not keep its ticket:\n{printed}{log}"
    return out


def finetune(work, name):
    out, released = resume_finetune(work, name), work.path / FINETUNE / "finished" / name
    weights = sorted(released.glob("*/*.safetensors"))
    assert weights, f"{released} has no result"
    for path in weights:
        assert_same_tensors(out / path.relative_to(released), path)

    report = json.loads((out / "report.json").read_text())
    for moment, measured in json.loads((released / "report.json").read_text()).items():
        np.testing.assert_allclose(report[moment]["loss"], measured["loss"], **TOLERANCE, err_msg=f"the loss {moment}")

    adapter = json.loads((out / "adapter/adapter_config.json").read_text())
    files = sorted(str(path.relative_to(out)) for path in (*out.glob("adapter/*"), *out.glob("model/*")))
    return {"report": shape(report, {"answer"}), "files": dict.fromkeys(files, True),
            "adapter": {key: adapter[key] for key in ("peft_type", "task_type", "r", "lora_alpha", "lora_dropout")},
            "base_model": adapter["base_model_name_or_path"].replace(str(work.path), "WORKSPACE")}


def finetune_elastic(work):
    return finetune(work, "elastic")


def finetune_split(work):
    return finetune(work, "split")


def finetune_nf4(work):
    return finetune(work, "nf4")
