# SPDX-License-Identifier: MIT
"""Cases of releases 0.3.0 to 0.10.0 that run the `gradwire` command and a Trainer script as a user does."""
import hashlib
import json
import os
import re
import shlex
import subprocess
import sys
import zlib

import numpy as np
import unfinished
from cases import free_port, shape
from programs import python_environment
from workspace import TIMEOUT_S, finish

FINETUNE = "0.3.0/finetune"  # later releases use the same model and data
MODEL = f"{FINETUNE}/llama"
MODEL_TIME_S = 1_700_000_000  # a run resumes only if the model's files have the same modification times
FINETUNE_0_3_0 = {
    "elastic": f"{FINETUNE}/chat.jsonl --epochs 2 --batch 4 --rank 2 --lr 0.01 --merge",
    "split": f"{FINETUNE}/chat.jsonl --steps 10 --batch 4 --micro-batch 2 --rank 2 --lr 0.01 --split --out out",
    "nf4": f"{FINETUNE}/text.txt --steps 10 --context 12 --validation 2 --rank 2 --lr 0.01 --frozen-nf4 --out out",
}
# These validate once during training, after step 5.  Whether a second validation takes place would depend on timing.
TRACKED = f"{FINETUNE}/chat.jsonl --steps 10 --batch 4 --validation 2 --lr 0.01"
FINETUNE_0_4_0 = {
    "elastic": f"{TRACKED} --rank 2 --alpha 3 --targets q_proj,v_proj,down_proj --seed 5 --system plum --merge",
    "split": f"{TRACKED} --rank 2 --micro-batch 2 --split --out out",
    "nf4": f"{TRACKED} --rank 2 --frozen-nf4 --out out",
    "full": f"{FINETUNE}/text.txt --steps 10 --batch 4 --context 12 --validation 2 --lr 0.01 --full --out out",
}
FINETUNE_0_6_0 = {name: FINETUNE_0_4_0[name] for name in ("elastic", "split")}
FINETUNE_ARGUMENTS = {"0.3.0": FINETUNE_0_3_0, "0.4.0": FINETUNE_0_4_0, "0.5.0": FINETUNE_0_4_0,
                      "0.6.0": FINETUNE_0_6_0, "0.7.0": FINETUNE_0_6_0, "0.8.0": FINETUNE_0_6_0,
                      "0.9.0": FINETUNE_0_6_0}
OUTPUTS = "0.10.0/outputs"
LISTED_FLAG = r"^  (?:-\w, )?(--?[\w-]+)"
HOST_FLAGS = ("--nodes 2 --out out --listen :7171 --address localhost --address [::1]:7000 --pool lab-1 --http :8080 "
              "--http-token-file token --grace 5 --use-all-nodes --new-ticket --skip-absent")
COMMAND_LINES = (
    "",
    f"finetune MODEL DATA {HOST_FLAGS} --steps 3 --merge --context 64 --validation 4 --fields a,b --encoding cp1251",
    "finetune MODEL DATA --epochs 0.5 --full --fields text --batch 4 --lr 2e-4 --micro-batch 2 --frozen-f32",
    "finetune MODEL DATA --rank 4 --frozen-bf16 --split --ignore-launcher --validation 0 --mode sync",
    "finetune MODEL DATA MORE --frozen-nf4 --revision main --plan --memory 6GiB --validation-data A "
    "--validation-data B --fields a+b,c --system TEXT --template plain --alpha 0.5 --targets all-linear --seed 0",
    f"run {HOST_FLAGS} --max-size 300M -m --project . --include 'data/*' --exclude '*.log' --env A --env B=1",
    "join TICKET --yes --max-size 2G --wait 0 --address localhost:7171 --stay --doctor --memory 6GiB --tcp --idle "
    "--threads 2 --data DIR --device gpu",
    "check --device cuda:1",
    "chat OUT --base --system TEXT --max-tokens 8 --memory 6GiB",
    "eval OUT DATA --answers FILE --limit 5 --max-tokens 8 --no-base --system TEXT --fields a,b --encoding cp1251 "
    "--memory 6GiB --url http://localhost:8080/v1 --model NAME --server-only --request-field reasoning_effort=low "
    "--drop-field temperature",
    "merge OUT --out DIR --dtype bfloat16 --gguf auto --llama-cpp DIR --no-check",
    "status RUN --json",
    "top RUN",
    "stop RUN",
    "drain",
    "clean -n --results",
    "explain RUN --set link=1gbit --step 3 --thresholds --json",
    "train",
    "nearest",
)
MISTAKES = ("unknown", "finetune", "finetune MODEL DATA --steps 0", "run missing.py", "join not-a-ticket", "chat",
            "merge", "status missing", "stop", "run --pool a/b train.py", "eval", "drain", "clean now",
            "merge OUT --dtype int8", "explain missing", "merge OUT --gguf q1", "nearest a.npy --top 1 --pool lab",
            "matmul a.npy b.npy -o c.npy --new-ticket")
# PyTorch's kernels round differently on other CPUs and in other builds.  The last step changes a weight by about 1e-3.
TOLERANCE = {"rtol": 1e-4, "atol": 2e-5}


def gradwire(work, arguments, stdin=subprocess.DEVNULL, **variables):
    python = os.environ.get("GRADWIRE_PYTHON") or sys.executable  # `flags` and `tickets` need no PyTorch
    return work.start(python, "-m", "gradwire", *shlex.split(arguments), stdin=stdin,
                      env=python_environment(work) | variables)


def assert_same_tensors(path, released_path):
    from safetensors.numpy import load_file  # the cases without PyTorch run in a Python that lacks it

    tensors, released = load_file(path), load_file(released_path)
    assert sorted(tensors) == sorted(released), f"{path} has {sorted(tensors)}; the release had {sorted(released)}"
    for name, tensor in released.items():
        np.testing.assert_allclose(tensors[name], tensor, **TOLERANCE, err_msg=f"{name} differs from the release")


# ---------- gradwire finetune ----------

def finetune_out(work, release, name):
    """The default name holds a hash of the data's absolute path, so it differs in each workspace."""
    if "--out" in FINETUNE_ARGUMENTS[release][name]:
        return work.path / "out"
    place = hashlib.sha256(os.fsencode(f"{MODEL}\0{work.path}/{FINETUNE}/chat.jsonl")).hexdigest()
    return work.path / f"runs/llama-chat-{place[:6]}"


def start_finetune(work, release, name, port, **variables):
    for path in (work.path / MODEL).iterdir():
        os.utime(path, (MODEL_TIME_S, MODEL_TIME_S))
    arguments = FINETUNE_ARGUMENTS[release][name]
    return gradwire(work, f"finetune {MODEL} {arguments} --listen 127.0.0.1:{port}", **variables)


def resume_finetune(work, release, name):
    """Repeats the interrupted command, and returns its --out."""
    out, port = finetune_out(work, release, name), free_port()
    unfinished.restore(work, f"{release}/finetune/stopped/{name}", out)
    ticket = unfinished.move_to_port(out, port)
    search_path = f"{work.source}/python:{work.source}/tests/compat/without_bfloat16"
    printed, log = finish(start_finetune(work, release, name, port, PYTHONPATH=search_path))
    assert f"gradwire join {ticket}" in printed.splitlines(), f"the run did not keep its ticket:\n{printed}{log}"
    return out


def assert_same_result(out, released):
    weights = sorted(released.glob("*/*.safetensors"))
    assert weights, f"{released} has no result"
    for path in weights:
        assert_same_tensors(out / path.relative_to(released), path)

    report = json.loads((out / "report.json").read_text())
    released_report = json.loads((released / "report.json").read_text())
    for moment in ("before", "after"):
        np.testing.assert_allclose(report[moment]["loss"], released_report[moment]["loss"], **TOLERANCE,
                                   err_msg=f"the loss {moment}")


def finetune(work, name):
    out = resume_finetune(work, "0.3.0", name)
    assert_same_result(out, work.path / FINETUNE / "finished" / name)
    report = json.loads((out / "report.json").read_text())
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

def run_out(work, release):
    """The default name holds a hash of the script's absolute path and its arguments."""
    identity = ascii([f"{work.path}/{release}/run/folder/train.py", ["data.json"]])
    return work.path / f"runs/train-run-{zlib.crc32(identity.encode()):08x}"


def start_run(work, release, options, **variables):
    return gradwire(work, f"run --nodes 2 {options} {release}/run/folder/train.py data.json",
                    GRADWIRE_CACHE=str(work.path / "cache-of-host"), **variables)


def start_join(work, ticket, **variables):
    return gradwire(work, f"join --yes --wait {TIMEOUT_S:.0f} {ticket}", **variables)


def cached_copies(work, release):
    """Identifies the files in the joiner's cache that have the contents of the job's data."""
    content = (work.path / release / "run/folder/data.json").read_bytes()
    files = (path for path in (work.path / "cache").rglob("*") if path.is_file())
    return {(path.stat().st_ino, path.stat().st_mtime_ns) for path in files if path.read_bytes() == content}


def printed_ticket(host):
    line = host.stdout.readline()
    assert line, f"the host printed no ticket:\n{host.stderr.read()}"
    return line.removeprefix("gradwire join ").strip()


def keep_averaging_sums(work):
    """The script's loss is a sum, which these releases averaged.  The changelog gives this upgrade step."""
    for checkpoint in list(work.path.rglob("step-*.*")):
        checkpoint.with_name("averages-sums").touch()


def finish_run(work, release, options, ticket):
    """Returns what the script wrote on the host and on the joiner."""
    keep_averaging_sums(work)
    copies = cached_copies(work, release)
    host = start_run(work, release, options)
    assert printed_ticket(host) == ticket, "the run did not keep its ticket"
    for process in (start_join(work, ticket), host):
        finish(process)
    assert cached_copies(work, release) <= copies, "the joiner received a file that was in its cache"
    return {"host": json.loads(work.text(f"{release}/run/folder/result.json")),
            "joiner": [json.loads(path.read_text()) for path in run_out(work, release).glob("from-*/result.json")]}


def run_and_join(work, release="0.3.0"):
    """A host and a joiner repeat their commands.  The script's arithmetic is exact, so the results must be equal."""
    out, port = run_out(work, release), free_port()
    unfinished.restore(work, f"{release}/run/out", out)
    unfinished.restore(work, f"{release}/run/cache", work.path / "cache")
    ticket = unfinished.move_to_port(out, port)
    seen = finish_run(work, release, f"--listen 127.0.0.1:{port}", ticket)
    finish(start_join(work, ticket))  # the cache remembers that the run has finished
    return seen


def run_and_join_0_4_0(work):
    return run_and_join(work, "0.4.0")


def run_and_join_0_5_0(work):
    return run_and_join(work, "0.5.0")


def pool(work, release="0.4.0"):
    """The pool's interrupted run resumes, and its next run has the same ticket.  Neither command names the port."""
    fixtures = f"{release}/pool"  # has a run/ like that of a release
    out, port = run_out(work, fixtures), free_port()
    unfinished.restore(work, f"{fixtures}/run/out", out)
    unfinished.restore(work, f"{fixtures}/run/cache", work.path / "cache")
    unfinished.restore(work, f"{fixtures}/state", work.path / "state")
    unfinished.move_to_port(out, port)
    ticket = unfinished.move_pool_to_port(work.path / "state/gradwire/pools/lab", port)
    seen = finish_run(work, fixtures, "--pool lab", ticket)

    (work.path / "folder").mkdir()
    (work.path / "folder/empty.py").touch()
    host = gradwire(work, "run --pool lab folder/empty.py")
    assert printed_ticket(host) == ticket, "the pool's next run has a different ticket"
    finish(host)
    return seen


def pool_0_5_0(work):
    return pool(work, "0.5.0")


def written_outputs(work):
    """The release's run wrote first.pt beside its script, so a later run ships only the user's own weights."""
    unfinished.restore(work, OUTPUTS, work.path / "runs/first")
    written_ns = json.loads(work.text("runs/first/written.json"))[str(work.path / "folder/first.pt")]
    (work.path / "folder").mkdir()
    for name in ("empty.py", "first.pt", "given.pt"):
        (work.path / "folder" / name).touch()
        os.utime(work.path / "folder" / name, ns=(written_ns, written_ns))
    finish(gradwire(work, f"run --listen 127.0.0.1:{free_port()} --out runs/second folder/empty.py"))
    shipped = work.text("runs/second/shipped.txt").split()
    assert "first.pt" not in shipped, "the release's record of its outputs was not used"
    return {"shipped": shipped}


def exit_code(process):
    process.communicate(timeout=TIMEOUT_S)
    return process.returncode


def tickets(work, release="0.3.0"):
    """The ticket has an IPv4 address, an IPv6 address and a name.  The cache says that its run has finished."""
    unfinished.restore(work, f"{release}/tickets/cache", work.path / "cache")
    ticket = work.text(f"{release}/tickets/ticket").strip()
    forms = {"as printed": ticket, "in capitals": ticket.upper(), "wrapped": f"{ticket[:40]}\n {ticket[40:]}",
             "with the command": f"gradwire join {ticket}", "truncated": ticket[:-9]}
    seen = {form: exit_code(gradwire(work, f"join '{text}'")) for form, text in forms.items()}
    seen["in the environment"] = exit_code(gradwire(work, "join", GRADWIRE_TICKET=ticket))

    (work.path / "cache").rename(work.path / "gradwire")
    seen["default cache"] = exit_code(gradwire(work, f"join {ticket}", GRADWIRE_CACHE="", XDG_CACHE_HOME=work.path))
    return seen


def tickets_0_4_0(work):
    return tickets(work, "0.4.0")


def tickets_0_5_0(work):
    return tickets(work, "0.5.0")


def flags(work):
    """Values are checked as they are read, so a final --help shows that they are accepted without starting a run."""
    seen = {}
    for line in COMMAND_LINES:
        usage = finish(gradwire(work, f"{line} --help"))[0]
        listed = re.findall(LISTED_FLAG, usage, re.M)
        seen[line.partition(" ")[0] or "gradwire"] = dict.fromkeys(listed, True)
    for start in (work.coordinator, work.node):
        usage = finish(start("--help"))[0]
        seen[start.__name__] = dict.fromkeys(re.findall(LISTED_FLAG, usage, re.M), True)
    usage = finish(work.start(work.build / "bin/rdt-cat", "--help"))[0]
    seen["rdt-cat"] = dict.fromkeys(re.findall(r"--[\w-]+", usage), True)
    seen["version"] = re.sub(r"\d+", "N", finish(gradwire(work, "--version"))[0])
    seen["exit_codes"] = {line: exit_code(gradwire(work, line)) for line in MISTAKES}
    return seen


# ---------- make_elastic ----------

def start_trainer(work, release, **variables):
    return work.start(os.environ["GRADWIRE_PYTHON"], f"{release}/trainer/train.py", MODEL,
                      env=python_environment(work) | variables)


def resume_trainer(work, release):
    unfinished.restore(work, f"{release}/trainer/stopped", work.path / "out")
    finish(start_trainer(work, release))
    return work.path / "out/model.safetensors"


def trainer(work, release="0.3.0"):
    assert_same_tensors(resume_trainer(work, release), work.path / release / "trainer/finished/model.safetensors")
    return json.loads(work.text("result.json"))


def trainer_0_4_0(work):
    return trainer(work, "0.4.0")


def trainer_0_5_0(work):
    return trainer(work, "0.5.0")
