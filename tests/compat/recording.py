# SPDX-License-Identifier: MIT
"""Writes the kinds of fixtures that several releases have."""

import gzip
import json
import lzma
import os
import shutil
import signal
import subprocess
import time

import commands
import groups
import products
import programs
import stopped
import strategies
import transport
import unfinished
from workspace import FIXTURES, Workspace, finish

# Its text is part of the name of its checkpoint directory.  The caller defines STOP.
DEFAULT_DIRECTORY_SCRIPT = """\
# SPDX-License-Identifier: MIT
import signal

import torch
from gradwire.torch import Elastic

model, RESULT = torch.nn.Linear(1, 1), []
with Elastic(model, torch.optim.SGD(model.parameters(), lr=0.01), progress=False) as run:
    for x in run.batches(torch.arange(6.0)[:, None], batch=1):
        model(x).sum().backward()
        run.step()
        RESULT.append(int(x))
        if run.steps == globals()["STOP"]:
            signal.raise_signal(signal.SIGTERM)
"""


def write(name, content):
    path = FIXTURES / name
    path.parent.mkdir(parents=True, exist_ok=True)
    data = content.encode() if isinstance(content, str) else content
    path.write_bytes(gzip.compress(data, mtime=0) if name.endswith(".gz") else data)


def write_json(name, value):
    """One top-level key a line."""
    write(name, "{\n" + ",\n".join(f'  "{key}": {json.dumps(item)}' for key, item in value.items()) + "\n}\n")


def copy_run(work, run):
    for path in work.path.glob(f"{run}/**/*"):
        if path.is_file():
            write(str(path.relative_to(work.path)), path.read_bytes())


def stop(work, process, run, steps):
    work.wait_for_steps(process, run, steps)
    process.send_signal(signal.SIGTERM)
    finish(process, 4)
    copy_run(work, run)


def store(work, directory, fixture):
    for root in (FIXTURES, work.path):
        shutil.rmtree(root / fixture, ignore_errors=True)
    unfinished.store(work, work.path / directory, fixture)
    copy_run(work, fixture)


def interrupt(work, processes, run, steps):
    work.wait_for_steps(processes[0], run, steps)
    processes[0].send_signal(signal.SIGTERM)
    finish(processes[0], 4)
    for node in processes[1:]:
        commands.exit_code(node)


def stop_and_store(work, version, name, command, steps=6):
    slowly = "--impair delay=30ms" + ("" if name in stopped.KEY_OPTIONS else " --standalone 1")
    interrupt(work, stopped.start_run(work, name, f"{command} {slowly}"), name, steps)
    store(work, name, f"{version}/runs/{name}")


def write_partial(work, command, name, fixture, records=3):
    """Stops a product or search with the output `name`.  The command's slow link leaves time for that."""
    process = work.coordinator(f"{command} --standalone 1")
    directory = work.path / f"{name}.partial"
    journal = directory / products.JOURNAL
    while not journal.exists() or journal.stat().st_size < products.HEAD_LEN + records * products.RECORD_LEN:
        assert process.poll() is None, f"{name} ended early: {process.stderr.read()}"
        time.sleep(0.005)
    process.send_signal(signal.SIGTERM)
    finish(process, 4)
    recorded, blocks = products.blocks_of(directory)
    assert recorded < blocks, f"{name} has finished all of its {blocks} blocks"
    for path in directory.iterdir():
        write(f"{fixture}/{path.name}.xz", lzma.compress(path.read_bytes()))


def write_auto(release, version):
    run = f"{version}/auto"
    shutil.rmtree(FIXTURES / run, ignore_errors=True)
    with Workspace(release, release / "build") as work:
        source = strategies.arguments(f"{strategies.ADAPTIVE['auto_adam'][0]} epochs=5")
        if version in ("0.9.0", "0.10.0"):
            source += f" {strategies.write_repeated_samples(work)} --set train.epochs=1 --set train.batch=8"
        # Each layer enlarges the image, which makes a step slow and keeps the checkpoint small.
        kernel = 17 if version == "0.8.0" else 9
        enlarging = [{"conv": 1, "kernel": kernel, "pad": kernel - 1}, "tanh"]
        layers = json.dumps(enlarging * 12 + ["global_pool", {"dense": 3}])
        options = f"--set 'model.layers={layers}' --standalone 2 --threads 1 --impair delay=5ms --out {run}"
        stop(work, work.coordinator(f"train {source} {options}"), run, 1)
        assert '"workers":2' in work.text(f"{run}/run.jsonl"), "the run took no local steps; record on an idle machine"


def write_interfaces(release):
    for header in programs.HEADERS:
        write(f"include/{header}", next(release.glob(f"*/include/{header}")).read_text())
    paths = (".", ":!docs", ":!man", ":!examples", ":!README.md")
    archive = subprocess.check_output(["git", "-C", release / "rdt", "archive", "HEAD", *paths])
    write(transport.SOURCE, lzma.compress(archive))


def write_frames(release, version):
    with Workspace(release, release / "build") as work:
        programs.run_python(work, os.environ["GRADWIRE_PYTHON"], "frames.py", version, "save")
        store(work, "frames", f"{version}/frames")


def write_sites(release, version):
    with Workspace(release, release / "build") as work:
        interrupt(
            work, stopped.start_federation(work, f"train {stopped.FEDERATED} --out run --impair delay=30ms"), "run", 3
        )
        store(work, "run", f"{version}/runs/federated")
        for site in strategies.SITES:
            store(work, f"sites/{site}", f"{version}/sites/{site}")


def write_checkpoints(release, version):
    write(f"{version}/elastic/default/train.py", DEFAULT_DIRECTORY_SCRIPT)
    with Workspace(release, release / "build") as work:
        groups.elastic(work, "save", release=version)
        groups.split(work, "save", release=version)
        copy_run(work, version)
