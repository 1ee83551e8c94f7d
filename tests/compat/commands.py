# SPDX-License-Identifier: MIT
"""Cases of release 0.3.0 that run the `gradwire` command and a Trainer script as a user does."""
import contextlib
import hashlib
import json
import os
import re
import shlex
import socket
import sys
import zlib

import numpy as np
import unfinished
from cases import free_address, shape
from programs import python_environment
from workspace import TIMEOUT_S, finish

FINETUNE, RUN, TICKETS, TRAINER = "0.3.0/finetune", "0.3.0/run", "0.3.0/tickets", "0.3.0/trainer"
MODEL = f"{FINETUNE}/llama"
MODEL_TIME_S = 1_700_000_000  # a run resumes only if the model's files have the same modification times
FINETUNE_ARGUMENTS = {
    "elastic": f"{FINETUNE}/chat.jsonl --epochs 2 --batch 4 --rank 2 --lr 0.01 --merge",
    "split": f"{FINETUNE}/chat.jsonl --steps 10 --batch 4 --micro-batch 2 --rank 2 --lr 0.01 --split --out out",
    "nf4": f"{FINETUNE}/text.txt --steps 10 --context 12 --validation 2 --rank 2 --lr 0.01 --frozen-nf4 --out out",
}
HOST_FLAGS = "--nodes 2 --out out --listen :7171 --address localhost --address [::1]:7000"
COMMAND_LINES = (
    "",
    f"finetune MODEL DATA {HOST_FLAGS} --steps 3 --merge --context 64 --validation 4 --fields a,b --encoding cp1251",
    "finetune MODEL DATA --epochs 2 --full --fields text --batch 4 --lr 2e-4 --micro-batch 2 --frozen-f32",
    "finetune MODEL DATA --rank 4 --frozen-bf16 --split",
    "finetune MODEL DATA --frozen-nf4",
    f"run {HOST_FLAGS} --max-size 300M",
    "join TICKET --yes --max-size 2G --wait 0",
    "check --device cuda:1",
)
MISTAKES = ("unknown", "finetune", "finetune MODEL DATA --steps 0", "run missing.py", "join not-a-ticket")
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
    python = os.environ.get("GRADWIRE_PYTHON") or sys.executable  # `flags` and `tickets` need no PyTorch
    return work.start(python, "-m", "gradwire", *shlex.split(arguments), env=python_environment(work) | variables)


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


# ---------- gradwire run and gradwire join ----------

def run_out(work):
    """The default name holds a hash of the script's absolute path and its arguments."""
    identity = ascii([f"{work.path}/{RUN}/folder/train.py", ["data.json"]])
    return work.path / f"runs/train-run-{zlib.crc32(identity.encode()):08x}"


def start_run(work, port, **variables):
    return gradwire(work, f"run --nodes 2 --listen 127.0.0.1:{port} {RUN}/folder/train.py data.json",
                    GRADWIRE_CACHE=str(work.path / "cache-of-host"), **variables)


def start_join(work, ticket, **variables):
    return gradwire(work, f"join --yes --wait {TIMEOUT_S:.0f} {ticket}", **variables)


def cached_copies(work):
    """Identifies the files in the joiner's cache that have the contents of the job's data."""
    content = (work.path / RUN / "folder/data.json").read_bytes()
    files = (path for path in (work.path / "cache").rglob("*") if path.is_file())
    return {(path.stat().st_ino, path.stat().st_mtime_ns) for path in files if path.read_bytes() == content}


def run_and_join(work):
    """A host and a joiner repeat their commands.  The script's arithmetic is exact, so the results must be equal."""
    out, port = run_out(work), free_port_pair()
    unfinished.restore(work, f"{RUN}/out", out)
    unfinished.restore(work, f"{RUN}/cache", work.path / "cache")
    ticket, copies = unfinished.move_to_port(out, port), cached_copies(work)
    for process in (start_run(work, port), start_join(work, ticket)):
        finish(process)
    assert cached_copies(work) <= copies, "the joiner received a file that was in its cache"
    finish(start_join(work, ticket))  # the cache remembers that the run has finished
    return {"host": json.loads(work.text(f"{RUN}/folder/result.json")),
            "joiner": [json.loads(path.read_text()) for path in out.glob("from-*/result.json")]}


def exit_code(process):
    process.communicate(timeout=TIMEOUT_S)
    return process.returncode


def tickets(work):
    """The ticket has an IPv4 address, an IPv6 address and a name.  The cache says that its run has finished."""
    unfinished.restore(work, f"{TICKETS}/cache", work.path / "cache")
    ticket = work.text(f"{TICKETS}/ticket").strip()
    forms = {"as printed": ticket, "in capitals": ticket.upper(), "wrapped": f"{ticket[:40]}\n {ticket[40:]}",
             "with the command": f"gradwire join {ticket}", "truncated": ticket[:-9]}
    seen = {form: exit_code(gradwire(work, f"join '{text}'")) for form, text in forms.items()}
    seen["in the environment"] = exit_code(gradwire(work, "join", GRADWIRE_TICKET=ticket))

    (work.path / "cache").rename(work.path / "gradwire")
    seen["default cache"] = exit_code(gradwire(work, f"join {ticket}", GRADWIRE_CACHE="", XDG_CACHE_HOME=work.path))
    return seen


def flags(work):
    """Values are checked as they are read, so a final --help shows that they are accepted without starting a run."""
    seen = {}
    for line in COMMAND_LINES:
        usage = finish(gradwire(work, f"{line} --help"))[0]
        listed = re.findall(r"^  (?:-\w, )?(--[\w-]+)", usage, re.M)
        seen[line.partition(" ")[0] or "gradwire"] = dict.fromkeys(listed, True)
    seen["version"] = re.sub(r"\d+", "N", finish(gradwire(work, "--version"))[0])
    seen["exit_codes"] = {line: exit_code(gradwire(work, line)) for line in MISTAKES}
    return seen


# ---------- make_elastic ----------

def start_trainer(work, **variables):
    return work.start(os.environ["GRADWIRE_PYTHON"], f"{TRAINER}/train.py", MODEL,
                      env=python_environment(work) | variables)


def resume_trainer(work):
    unfinished.restore(work, f"{TRAINER}/stopped", work.path / "out")
    finish(start_trainer(work))
    return work.path / "out/model.safetensors"


def trainer(work):
    assert_same_tensors(resume_trainer(work), work.path / TRAINER / "finished/model.safetensors")
    return json.loads(work.text("result.json"))
