# SPDX-License-Identifier: MIT
"""Times `gradwire finetune` with its defaults against TRL: one epoch, from the command to the saved adapter.

A side is trl:MICRO_BATCH or gradwire:MACHINES. A machine is one core in a network namespace, so times are valid for at
most as many machines as there are cores. All but the host have only the ticket. Run it as root after a release build,
with a Python that has gradwire, trl and psutil, and the model in its cache. The side tcp:MACHINES is Gradwire with UDP
dropped between the machines, and needs nftables.
"""
import argparse
import contextlib
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from datetime import datetime
from pathlib import Path

import chats
import psutil

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables  # noqa: E402
from training import TUNE_TCP, TUNED_MALLOC  # noqa: E402

_HERE = Path(__file__).resolve().parent
UNSEEN = 32  # records on which plain PEFT measures each side's loss
_TIMEOUT_S = 7200
_DROP_UDP = 'table inet race { chain in { type filter hook input priority 0; iif != "lo" meta l4proto udp drop; }; }'


def _trl_lines(micro_batch: str, dtype: str, machines: int) -> list[str]:
    """Several machines use DDP over Gloo, with the tuned BBR of the other suites."""
    variables = [f"{name}={value}" for name, value in TUNED_MALLOC.items()]
    command = shlex.join(["env", *variables, sys.executable, str(_HERE / "trl_peer.py"), micro_batch, dtype])
    if machines == 1:
        return [command]
    group = f"MASTER_ADDR=10.77.0.1 MASTER_PORT=29500 WORLD_SIZE={machines} LOCAL_RANK=0 LOCAL_WORLD_SIZE=1"
    return [f"{TUNE_TCP} && {group} RANK={rank} GLOO_SOCKET_IFNAME=link0 {command}" for rank in range(machines)]


def _shell_lines(side: str, args: argparse.Namespace) -> list[str]:
    """Returns the command of each machine."""
    kind, count = side.split(":")
    if kind == "trl":
        return _trl_lines(count, args.trl_dtype, args.trl_machines)
    gradwire = shlex.join([sys.executable, "-m", "gradwire"])
    wait = "until line=$(grep -som1 'gradwire join [^ ]*' 0.log); do sleep .2; done"
    hub_cache = "" if args.ready or args.cached else "HF_HOME=$PWD/hf$RACE_MACHINE "
    joiners = [f"{wait}; {hub_cache}{gradwire} ${{line#gradwire }}"] * (int(count) - 1)
    # The ticket is printed only into a private log.
    host = f"chmod 600 0.log; {gradwire} finetune {chats.MODEL} chats.jsonl --out out"
    host += f" --nodes {count}" if args.ready else ""
    firewall = f"nft {shlex.quote(_DROP_UDP)} || exit; " if kind == "tcp" else ""
    return [firewall + line for line in (host, *joiners)]


def _first_machine_bytes() -> int:
    """Returns the proportional memory of its processes."""
    total = 0
    for process in psutil.Process().children(recursive=True):
        with contextlib.suppress(psutil.Error):
            if process.environ().get("RACE_MACHINE") == "0":
                total += process.memory_full_info().pss
    return total


def _group_figures(out: Path, began: float) -> tables.Row:
    """Reads who computed from the coordinator's plans. `began` is the Unix time of the command."""
    events = (out / "coordinator/events.log").read_text()
    row: tables.Row = {"Validation loss": f"{json.loads((out / 'report.json').read_text())['after']['loss']:.4f}",
                       "Steps": json.loads((out / "coordinator/status.json").read_text())["step"]}
    counts = []
    for stamp, step, shares in re.findall(r"(?m)^(\S+) plan view=\d+ step=(\d+) .*shares=(\S+)", events):
        counts.append(len(re.findall(r":[1-9]", shares)))
        if counts[-1] > 1:
            seconds = datetime.fromisoformat(stamp).timestamp() - began
            row.setdefault("Divided from", f"step {int(step) + 1}, {seconds:.0f} s")
    return row | {"Computing, at most and last": f"{max(counts)}, {counts[-1]}"}


def job_directory(records: list[chats.Chat]) -> Path:
    directory = Path(tempfile.mkdtemp(prefix="race-"))
    (directory / "chats.jsonl").write_text(chats.json_lines(records))
    return directory


def _link_options(link: str) -> list[str]:
    """Every side gets the same seed."""
    if "=" not in link:
        return ["--profile", link, "--link", "seed=0"]
    return ["--link", link if ",seed=" in f",{link}" else f"{link},seed=0"]


def run(args: argparse.Namespace, side: str, directory: Path) -> tables.Row:
    lines, cores = _shell_lines(side, args), sorted(os.sched_getaffinity(0))
    if len(lines) == 1:
        lines.append("true")  # the emulator needs two nodes
    command = ["timeout", str(_TIMEOUT_S), str(_HERE.parents[1] / "netem/net"), "run", "--nodes", str(len(lines)),
               *_link_options(args.link)]
    for number, line in enumerate(lines):
        command += ["--", "taskset", "-c", str(cores[number % len(cores)]), "env", f"RACE_MACHINE={number}",
                    f"GRADWIRE_CACHE={directory}/cache{number}",
                    "sh", "-c", f"{{ {line}; }} >{number}.log 2>&1 </dev/null"]
    start, began, peak = time.perf_counter(), time.time(), 0
    with (directory / "net.log").open("w") as log:
        job = subprocess.Popen(command, cwd=directory, stdout=log, stderr=log,
                               env={**os.environ, "OMP_NUM_THREADS": "1", "HF_HUB_OFFLINE": "1"})
    try:
        while job.poll() is None:
            time.sleep(1)
            peak = max(peak, _first_machine_bytes())
    finally:
        job.terminate()
        job.wait()
    if job.returncode:
        sys.exit(f"{side} has failed; see {directory}")
    row: tables.Row = {"Side": side, "Seconds": round(time.perf_counter() - start), "Host's peak, MiB": peak >> 20}
    return row if side.startswith("trl") else row | _group_figures(directory / "out", began)


def loss_of(adapter: Path, unseen: list[chats.Chat]) -> float:
    import peft
    import torch
    import transformers

    transformers.logging.disable_progress_bar()
    tokenizer = transformers.AutoTokenizer.from_pretrained(chats.MODEL)
    base = transformers.AutoModelForCausalLM.from_pretrained(chats.MODEL, dtype=torch.float32)
    model, losses = peft.PeftModel.from_pretrained(base, adapter).merge_and_unload(), []
    with torch.no_grad():
        for context, answer in (chats.tokens(tokenizer, chat) for chat in unseen):
            logits = model(torch.tensor([context + answer[:-1]]), logits_to_keep=len(answer)).logits[0]
            losses.append(torch.nn.functional.cross_entropy(logits, torch.tensor(answer), reduction="none"))
    return float(torch.cat(losses).mean())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    chats.add_arguments(parser)
    parser.add_argument("records", type=int)
    parser.add_argument("sides", nargs="+")
    parser.add_argument("--link", default="wifi", help="a profile or a link of tools/netem")
    parser.add_argument("--ready", action="store_true", help="all have the weights, and the host waits for them")
    parser.add_argument("--cached", action="store_true", help="all have the weights, but the host does not wait")
    parser.add_argument("--trl-machines", type=int, choices=(1, 2, 4, 8), default=1, help="several use DDP")
    parser.add_argument("--trl-dtype", choices=("float32", "bfloat16"), default="float32",
                        help="bfloat16 is faster on a CPU that has instructions for it")
    args = parser.parse_args()
    records, directories, rows = chats.load(args), [], []
    for side in args.sides:
        directories.append(directory := job_directory(records[UNSEEN:UNSEEN + args.records]))
        rows.append(run(args, side, directory))
        print(f"{side}: {rows[-1]['Seconds']} s; the logs are in {directory}", file=sys.stderr)
    # Only now is PyTorch imported. A side that shared its pages with this process would seem to need less memory.
    trl_seconds = [row["Seconds"] for row in rows if row["Side"].startswith("trl")]
    for row, directory in zip(rows, directories, strict=True):
        row["Loss"] = f"{loss_of(directory / 'out/adapter', records[:UNSEEN]):.4f}"
        if trl_seconds:
            row["Against TRL"] = f"{min(trl_seconds) / row['Seconds']:.2f}"
    tables.show(f"{args.records} records of {args.job} with seed {args.seed}, on {args.link}", rows)


if __name__ == "__main__":
    main()
