# SPDX-License-Identifier: MIT
"""Cases on stopped trainings of built-in models, which must keep their steps and finish.  They pin no weights."""

import hashlib
import json
import os
import re
import subprocess
import sys

import numpy as np
import programs
import unfinished
from cases import free_address, json_lines
from strategies import SITES, arguments
from workspace import TIMEOUT_S, finish

SECRET = "state/gradwire/launcher.key"
KEY = "0.2.0/keys/random"
TABLE = "0.2.0/configs/classes.json --set data.train.table=WORKSPACE/0.8.0/data"
# The release read the last three by default rules: the workbook's first sheet, Windows-1252, and only the PNG files.
RUNS = {
    "without_key": f"{arguments('norm epochs=4')} --set cluster.kernel=Haswell",
    "with_key": arguments("norm epochs=4"),
    "switched_to_auto": arguments("plain epochs=8"),
    "workbook": f"{TABLE}/table.xlsx",
    "windows_1252": f"{TABLE}/windows-1252.csv",
    "mixed_images": "ed2dce32/configs/pixels.json --set data.train.folder=WORKSPACE/0.8.0/data/images "
    "--set train.epochs=8",
}
OLD_FAST = "ed2dce32/configs/fast.json"  # Its format is older, so release 0.9.0 stored its `fast` as `fast-0.8`.
RUNS_0_9_0 = {
    "default_key": arguments("norm epochs=4"),
    "with_key": arguments("norm epochs=4"),
    "fast": "0.9.0/configs/fast.json",
    "bf16": "0.9.0/configs/fast.json --set model.math=bf16",
    "fast_0_8": f"{OLD_FAST} --set train.epochs=3",
    "local": "0.9.0/configs/local.json",
    "table": "0.9.0/configs/table.json",
    "images": "0.9.0/configs/images.json",
}
RUNS_0_10_0 = {name: source for name, source in RUNS_0_9_0.items() if name != "fast_0_8"} | {
    "local_momentum": arguments("plain epochs=8 strategy=local workers=2 sync_every=2 optimizer.name=momentum"),
    "servers": arguments("plain epochs=4 strategy=ssp workers=4 batch=8 optimizer.name=momentum optimizer.lr=0.005"),
}
CONTINUED = "continued_fast"  # Release 0.9.0 resumed 0.8.0/runs/fast, and stopped it again.
# Of the runs whose node was started by hand.
KEY_OPTIONS = {"without_key": "", "default_key": "", "with_key": f"--token-file {KEY}"}
FEDERATED = arguments("federated epochs=6 federated.aggregation=secure checkpoint_keep=1")


def start_run(work, name, command):
    """Returns the coordinator, and the node if it is not the coordinator's own."""
    if name not in KEY_OPTIONS:
        return [work.coordinator(f"{command} --threads 1")]
    address = free_address()
    work.private(KEY)
    return [
        work.coordinator(f"{command} --listen {address} --nodes 1 {KEY_OPTIONS[name]}"),
        work.node(f"--join {address} --threads 1 {KEY_OPTIONS[name]}"),
    ]


def completed(work, run, stored_log):
    """The lines of the log hold timings, so a run that had started again would not begin with the stored ones."""
    log, summary = work.text(f"{run}/run.jsonl"), json.loads(work.text(f"{run}/summary.json"))
    assert log.startswith(stored_log), f"{run} has not kept its steps"
    assert log != stored_log, f"{run} had no steps left"
    return {
        "outcome": summary["outcome"],
        "stored_steps": len(json_lines(stored_log)),
        "steps": summary["steps"],
        "samples": sum(step["samples"] for step in json_lines(log)),
    }


def assert_like_uninterrupted(work, run):
    """This shows that the checkpoint was read whole.  The tolerance allows a release to round differently."""
    work.run(f"train {run}/config.json --out {run}-again --standalone 0 --threads 1")
    logs = (json_lines(work.text(f"{folder}/run.jsonl")) for folder in (run, f"{run}-again"))
    np.testing.assert_allclose(*([step["loss"] for step in log] for log in logs), rtol=1e-3, err_msg=run)


def resume_stored(work, name, release="0.8.0"):
    unfinished.restore(work, f"{release}/runs/{name}", work.path / name)
    unfinished.reseal_run(work.path / name)
    stored_log = work.text(f"{name}/run.jsonl")
    for process in start_run(work, name, f"resume {name} {'' if name in KEY_OPTIONS else '--standalone 0'}"):
        finish(process)
    seen = completed(work, name, stored_log)
    if name not in ("switched_to_auto", "servers"):  # Their steps depend on timing.
        assert_like_uninterrupted(work, name)
    return seen


def stopped_runs(work):
    """The coordinator and the nodes share a home directory, which has the secret that a launcher's rank made."""
    unfinished.restore(work, "0.8.0/secret", work.path / "state")
    secret = work.text(SECRET)
    seen = {name: resume_stored(work, name) for name in RUNS if name != "workbook"}
    assert work.text(SECRET) == secret, "the user's secret was replaced"
    return seen


def stopped_fast_math(work):
    return resume_stored(work, "fast")


def stopped_runs_0_9_0(work):
    """The runs whose node was started by hand have stored which key they use."""
    unfinished.restore(work, "0.9.0/secret", work.path / "state")
    return {name: resume_stored(work, name, "0.9.0") for name in (*RUNS_0_9_0, CONTINUED)}


def stopped_runs_0_10_0(work):
    """In format 4, the workers of `local` keep their momentum and adapt their rate."""
    unfinished.restore(work, "0.10.0/secret", work.path / "state")
    return {name: resume_stored(work, name, "0.10.0") for name in RUNS_0_10_0}


def stopped_workbook(work):
    """This Python must have python-calamine.  The coordinator gets it as it would from the command `gradwire`."""
    work.environment |= {"GRADWIRE_RECORDS_PYTHON": sys.executable, "PYTHONPATH": str(work.source / "python")}
    return resume_stored(work, "workbook")


# ---------- encodings that the release guessed ----------

# Windows-1252 lacks the byte 0x81, so the release took the last table for Latin-1.
GUESSED = {"utf-16-le": "Süd", "utf-16-be": "Süd", "latin-1": "S\x81\x80d"}


def guessed_table(encoding):
    return f"0.8.0/data/{encoding}.csv"


def guessed_encodings(work):
    """Each run resumes, and its model reads the table as it did, and the same table in UTF-8."""
    seen = {}
    for encoding in GUESSED:
        unfinished.restore(work, f"0.8.0/runs/{encoding}", work.path / encoding)
        unfinished.reseal_run(work.path / encoding)
        table, stored_log = guessed_table(encoding), work.text(f"{encoding}/run.jsonl")
        (work.path / "utf-8.csv").write_text((work.path / table).read_text(encoding), "utf-8")
        predictions = work.run(f"predict {encoding} {table}")
        assert work.run(f"predict {encoding} utf-8.csv") == predictions, encoding
        work.run(f"resume {encoding} --standalone 0 --threads 1")
        classes = [line.partition(",")[0] for line in predictions.splitlines()]
        seen[encoding] = completed(work, encoding, stored_log) | {"classes": classes}
    return seen


# ---------- federated sites ----------


def site_table(site):
    return f"0.2.0/tables/{site}.csv"


def start_site(work, site, address, options, table=None):
    offer = f"trial={table or site_table(site)}"
    options += f" --join {address} --token-file {KEY} --threads 1 --offer {offer} --require-secure 3"
    variables = {"XDG_STATE_HOME": str(work.path / "sites" / site)}
    return work.start(work.build / "bin/gradwire-node", *options.split(), env=work.environment | variables)


def start_federation(work, command, name_prefix=""):
    """Returns the coordinator and the sites.  Their approval is new, because a run's hash may change with a release."""
    address = free_address()
    coordinator = work.coordinator(f"{command} --listen {address} --token-file {work.private(KEY)}")
    for site in SITES:  # A site of an earlier release is asked for consent once.
        review = "".join(start_site(work, site, address, "--doctor").communicate(timeout=TIMEOUT_S))
        if consent := re.search(r".* --consent \w+", review):
            subprocess.run(consent[0], shell=True, check=True, stdout=subprocess.DEVNULL)
    approval = re.search(r"run hash: (\w+)", review)[1]
    sites = (start_site(work, site, address, f"--name {name_prefix}{site} --approve {approval}") for site in SITES)
    return [coordinator, *sites]


def restore_site(work, site, release):
    """The release named the records of a site's group and rows after the absolute path of its table."""
    unfinished.restore(work, f"{release}/sites/{site}", work.path / "sites" / site)
    (record,) = work.path.glob(f"sites/{site}/gradwire/group-*")
    digest = hashlib.blake2b(b"gradwire digest\0" + os.fsencode(work.path / site_table(site)), digest_size=32)
    for sketches in record.parent.glob("rows-*"):
        sketches.rename(record.with_name(f"rows-{digest.hexdigest()[:32]}"))
    return record.rename(record.with_name(f"group-{digest.hexdigest()[:32]}"))


def federated_sites(work, release="0.8.0"):
    """The sites return under new names, so only their records can lead them back to the run's group."""
    records = [restore_site(work, site, release) for site in SITES]
    unfinished.restore(work, f"{release}/runs/federated", work.path / "run")
    unfinished.reseal_run(work.path / "run")
    stored_log = work.text("run/run.jsonl")
    for process in start_federation(work, "resume run", name_prefix="renamed-"):
        finish(process)
    sums = re.findall(r"aggregated task=train round=(\d+)", work.text("run/events.log"))
    assert sums.count(sums[-1]) == 1, "the rounds of a stopped run have become longer"
    return completed(work, "run", stored_log) | {
        "groups": work.text("run/groups.txt"),
        "records": [record.read_text() for record in records],
    }


def site_sketches(work):
    """A site that has sketches declines a copy of its table that lacks one row."""
    site, address = SITES[0], free_address()
    restore_site(work, site, "0.10.0")
    lines = work.text(site_table(site)).splitlines(keepends=True)
    (work.path / "copy.csv").write_text("".join(lines[:-1]))
    work.coordinator(f"train {FEDERATED} --out run --listen {address} --token-file {work.private(KEY)}")
    for other in SITES[1:]:  # With these, the run ends even if the site takes part.
        start_site(work, other, address, f"--name {other} --approve any")
    node = start_site(work, site, address, f"--name {site} --approve any", "copy.csv")
    log = node.communicate(timeout=TIMEOUT_S)[1]
    assert "--consent" in log, log
    return {"exit_code": node.returncode}


# ---------- data frames ----------


def frames(work, release="0.8.0"):
    unfinished.restore(work, f"{release}/frames", work.path / "frames")
    unfinished.reseal_run(work.path / "frames/stopped")
    stored_log = work.text("frames/stopped/run.jsonl")
    seen = programs.run_python(work, sys.executable, "frames.py", release)
    return seen | {"resumed": completed(work, "frames/stopped", stored_log)}
