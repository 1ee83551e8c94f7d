# SPDX-License-Identifier: MIT
"""Writes the fixtures of release 0.10.0: the stores that were new in it, or had a new number or meaning."""

import lzma
import shutil
import signal
import socket
import time
from pathlib import Path

import commands
import groups
import keys
import models
import products
import stopped
import studies
from cases import free_address
from recording import (
    copy_run,
    stop_and_store,
    store,
    write,
    write_auto,
    write_checkpoints,
    write_frames,
    write_interfaces,
    write_sites,
)
from workspace import FIXTURES, TIMEOUT_S, Workspace, finish

VERSION = "0.10.0"
# Its text is part of the name of its checkpoint directory.  The caller defines STOP.
NUMPY_SCRIPT = """\
# SPDX-License-Identifier: MIT
import signal

import gradwire
import numpy as np

weights, RESULT = np.zeros(1), []
with gradwire.Elastic([weights], progress=False) as run:
    for x in run.batches(np.arange(6.0), batch=1):
        weights += 1 + x
        run.step(weights[0])
        RESULT.append(int(x[0]))
        if run.steps == globals()["STOP"]:
            signal.raise_signal(signal.SIGTERM)
"""
WRITING_SCRIPT = """\
# SPDX-License-Identifier: MIT
import pathlib

pathlib.Path(__file__).with_name("first" + ".pt").write_text("weights")
"""


def wait_until(condition, process):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert process.poll() is None, f"{process.args} ended early: {process.stderr.read()}"
        assert time.monotonic() < deadline, f"{process.args} did not get far enough"
        time.sleep(0.005)


def write_ordered_product(work):
    """The node computes on the stand-in for NVIDIA's driver.  The slow link leaves time to stop the product."""
    products.write_ordered_inputs(work)
    address, directory = free_address(), work.path / products.ORDERED_PARTIAL
    coordinator = work.coordinator(f"{products.ORDERED} --listen {address} --nodes 1 --impair rate=8mbit")
    variables = work.environment | {"LD_LIBRARY_PATH": str(work.build / "stand-in")}
    node = work.start(work.build / "bin/gradwire-node", "--join", address, "--device", "gpu", env=variables)
    journal = directory / products.JOURNAL
    wait_until(lambda: journal.exists() and journal.stat().st_size > products.HEAD_LEN, coordinator)
    coordinator.send_signal(signal.SIGTERM)
    finish(coordinator, 4)
    commands.exit_code(node)
    recorded, blocks = products.blocks_of(directory)
    assert recorded < blocks, f"the product has finished all of its {blocks} blocks"
    for path in directory.iterdir():
        write(f"{products.ORDERED_FIXTURE}/{path.name}.xz", lzma.compress(path.read_bytes()))


def write_group(work):
    coordinator, address = groups.start_group(work, "group", 1)
    groups.member_program(work)("sync", address, "stop", "unused")
    coordinator.kill()
    finish(coordinator, -signal.SIGKILL)
    store(work, "group", keys.GROUP)


def write_jobs(release):
    """They share the user's secret, from which their tickets are derived."""
    with Workspace(release, release / "build") as work:
        for name, source in stopped.RUNS_0_10_0.items():
            stop_and_store(work, VERSION, name, f"train {source} --out {name}")
        write_ordered_product(work)
        write_group(work)
        store(work, "state", f"{VERSION}/secret")


def write_models(release):
    with Workspace(release, release / "build") as work:
        for name in models.FINISHED_0_10_0:
            work.run(f"train {stopped.RUNS_0_10_0[name]} --standalone 0 --threads 1 --out {name}")
            for checkpoint in work.path.glob(f"{name}/ckpt-*"):
                shutil.rmtree(checkpoint)
            store(work, name, f"{VERSION}/models/{name}/run")
        models.finished_models(work, "save", release=VERSION)
        models.estimators(work, "save", release=VERSION)
        for folder in ("models", "estimators"):
            copy_run(work, f"{VERSION}/{folder}")


def write_numpy_checkpoints(release):
    write(f"{VERSION}/numpy/default/train.py", NUMPY_SCRIPT)
    with Workspace(release, release / "build") as work:
        groups.numpy_elastic(work, "save")
        copy_run(work, f"{VERSION}/numpy")


def write_tunnel_key(release):
    with Workspace(release, release / "build") as work:
        listen, to = free_address(), free_address()
        listener, key = keys.start_listener(work, listen, to)
        listener.terminate()
        commands.exit_code(listener)
        name = keys.TUNNEL_KEY.format(host=socket.gethostname(), listen=listen, to=to)
        (work.path / "state" / name).rename(work.path / "state" / keys.TUNNEL_KEY)
        store(work, "state", f"{keys.TUNNEL}/state")
        write(f"{keys.TUNNEL}/printed-key", f"{key}\n")


def write_study(release):
    with Workspace(release, release / "build") as work:
        study = studies.start_study(work, RELEASE="released", STOP="delay-1ms_own_2")
        wait_until((work.path / "stopping").exists, study)
        study.send_signal(signal.SIGINT)
        finish(study, 130)
        store(work, "study", studies.STUDY)


def write_outputs(release):
    with Workspace(release, release / "build") as work:
        (work.path / "folder").mkdir()
        (work.path / "folder/train.py").write_text(WRITING_SCRIPT)
        finish(commands.gradwire(work, f"run --listen {free_address()} --out runs/first folder/train.py"))
        store(work, "runs/first", commands.OUTPUTS)


def write_0_10_0(release: Path, names: list[str]) -> None:
    if "resume_auto_0_10_0" in names:
        write_auto(release, VERSION)
    if names:
        return
    shutil.rmtree(FIXTURES / VERSION, ignore_errors=True)
    write_interfaces(release)
    for writer in (write_jobs, write_models, write_numpy_checkpoints, write_tunnel_key, write_study, write_outputs):
        writer(release)
    for writer in (write_frames, write_sites, write_checkpoints, write_auto):
        writer(release, VERSION)
