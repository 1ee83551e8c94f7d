# SPDX-License-Identifier: MIT
"""Cases of release 0.2.0 that train: strategies, codecs, replay, federated runs and the files that they store."""
import json
import math
import re
import shutil

import numpy as np
from cases import free_address, json_lines, moved_data, shape
from workspace import finish

CODECS = ("f32", "bf16", "f16", "int8", "topk")
LOCAL = "strategy=local sync_every=2"
MOMENTUM = "outer.momentum=0.5 outer.lr=0.8"
NESTEROV = "outer.momentum=0.9 outer.nesterov=true outer.lr=0.7"
# A variant is a file in 0.2.0/configs, then keys of its `train` section.  Each of these runs with every codec.
# An epoch has 71 samples: three batches of 20 and one of 11, or in `many` one of 66 and one of 5.
WITH_EVERY_CODEC = (
    "plain workers=3",
    "norm workers=3",
    "norm workers=1",
    "wide workers=3",
    "many workers=64",
    f"plain workers=3 {LOCAL}",
    f"plain workers=7 strategy=local sync_every=3 {MOMENTUM}",
    f"plain workers=4 {LOCAL} overlap=true",
    f"norm workers=3 {LOCAL} {NESTEROV}",
    f"norm workers=3 {LOCAL} inner_state=keep",
    f"norm workers=3 strategy=local sync_every=1 inner_state=keep overlap=true {MOMENTUM}",
    f"wide workers=3 {LOCAL} inner_state=keep {NESTEROV}",
    "wide workers=2 strategy=local sync_every=1 overlap=true",
    "many workers=64 strategy=local sync_every=1 inner_state=keep",
    "many workers=64 strategy=local sync_every=1 overlap=true",
)
OTHERS = (
    "plain workers=13 codec=topk topk=0.25",
    "plain workers=2 codec=topk topk=1",
    "plain workers=3 codec=int8 drop_last=true optimizer.name=nesterov optimizer.weight_decay=0.01",
    "norm workers=2 codec=bf16 optimizer.name=rmsprop",
    "wide workers=4 codec=topk topk=0.2",
    f"wide workers=4 codec=topk topk=0.2 {LOCAL} overlap=true",
    f"norm workers=1 codec=int8 {LOCAL} inner_state=keep overlap=true",
    f"plain workers=13 codec=f16 {LOCAL} inner_state=keep optimizer.name=momentum",
)
ON_NODES = (
    "norm workers=3 codec=bf16",
    "wide workers=3 codec=topk",
    "many workers=64 codec=int8",
    f"norm workers=3 {LOCAL} {NESTEROV} codec=f16",
    f"wide workers=3 {LOCAL} inner_state=keep {NESTEROV} codec=int8",
    f"norm workers=3 strategy=local sync_every=1 inner_state=keep overlap=true {MOMENTUM} codec=topk",
)
# Runs in 0.2.0/stopped whose checkpoints hold residuals, kept optimizer state or unsent deltas.
STOPPED = {
    "sync_topk": "norm epochs=4 workers=3 codec=topk topk=0.1 checkpoint_every=3 checkpoint_keep=1",
    "local_keep": f"norm epochs=6 workers=3 {LOCAL} inner_state=keep {NESTEROV}",
    "local_topk": f"plain epochs=6 workers=3 {LOCAL} codec=topk topk=0.1 {MOMENTUM}",
    "overlap_int8": "norm epochs=4 workers=2 strategy=local sync_every=1 inner_state=keep overlap=true codec=int8 "
                    "checkpoint_every=3 checkpoint_keep=1",
}
# Runs in 0.2.0/adaptive, and text that the recorded run.jsonl must contain.
ADAPTIVE = {
    "auto": ("conv strategy=auto optimizer.name=momentum", '"worker":1'),
    "auto_adam": ("conv strategy=auto optimizer.name=adam", '"batch_scale":2'),
    "auto_period": ("wide strategy=local sync_every=auto codec=auto workers=2 overlap=true batch=4", '"int8"'),
    "ssp_int8": ("norm strategy=ssp codec=int8 servers=2 batch=8", '"staleness":2'),
    "async_topk": ("wide strategy=async codec=topk servers=2 batch=8", '"staleness":2'),
    "switch": ("plain strategy=switch switch.window=4 switch.threshold=1 codec=bf16 batch=8 epochs=4", '"servers"'),
}
# Runs in 0.4.0/servers.  In one process, the order of their gradients does not depend on timing.
STOPPED_SERVERS = {
    "ssp": "plain strategy=ssp optimizer.name=momentum",
    "async": "norm strategy=async codec=int8",
    "switch": "plain strategy=switch switch.window=4 switch.threshold=1 optimizer.name=nesterov optimizer.lr=0.01",
}
# Their optimizers made them depend on a rule that no longer exists.
NOT_REPLAYABLE = ("auto_adam", "ssp_int8", "async_topk", "switch")
SITES = ("east", "north", "south")
FEDERATED = {
    "fedavg": "federated epochs=3 federated.aggregation=plain",
    "fedprox": f"federated epochs=9 federated.proximal=0.5 federated.local_epochs=2 {NESTEROV} checkpoint_keep=1 "
               "federated.aggregation=plain",
    "secure": "federated epochs=3 federated.aggregation=secure",
}
TABLES = ("classes", "targets")
# Lines of events.log whose presence and keys do not depend on timing.
EVENTS = {"run", "listening", "joining", "joined", "evaluated", "checkpoint", "aggregated", "replayed", "end"}


def arguments(variant):
    name, *settings = variant.split()
    if "codec=topk" in settings and " topk=" not in variant:
        settings.append("topk=0.01")  # Such short runs would choose a larger one.
    return " ".join([f"0.2.0/configs/{name}.json", *(f"--set train.{setting}" for setting in settings)])


def trained(work, run):
    """The weights after every step, and the results that follow from them."""
    steps, summary = json_lines(work.text(f"{run}/run.jsonl")), json.loads(work.text(f"{run}/summary.json"))
    return {"hashes": [step["weights_xxh3"] for step in steps],
            "loss_sum": math.fsum(step["loss"] for step in steps), "samples": sum(step["samples"] for step in steps),
            **{key: summary[key] for key in ("outcome", "steps", "test_loss", "weights_xxh3")}}


def events(work, run):
    """The keys of the last line of each event, in order."""
    lines = (re.sub(r'".*"', "", line).split() for line in work.text(f"{run}/events.log").splitlines())
    return {name: " ".join(pair.split("=")[0] for pair in pairs) for _, name, *pairs in lines if name in EVENTS}


def train_variants(work, variants, nodes):
    seen = {}
    for index, variant in enumerate(variants):
        work.run(f"train {arguments(variant)} --out run{index} --standalone {nodes} --threads 1")
        seen[variant] = trained(work, f"run{index}")
    return seen


def strategies(work):
    variants = [f"{variant} codec={codec}" for variant in WITH_EVERY_CODEC for codec in CODECS]
    # Uncompressed sync has no workers.
    variants = [variant.split()[0] if variant.endswith("f32") and "local" not in variant else variant
                for variant in variants]
    return train_variants(work, [*dict.fromkeys(variants), *OTHERS], 0)


def strategies_on_nodes(work):
    return train_variants(work, ON_NODES, 3)


def resume_workers(work):
    seen = {}
    for index, (name, variant) in enumerate(STOPPED.items()):
        run = f"0.2.0/stopped/{name}"
        assert list(work.path.glob(f"{run}/ckpt-*/workers.npy")), f"{run} has no worker state"
        before = work.text(f"{run}/run.jsonl")
        work.run(f"train {arguments(variant)} --out {name} --standalone 0 --threads 1")
        for nodes in (0, 2 + index % 2):
            copy = f"{name}-on-{nodes}"
            shutil.copytree(work.path / run, work.path / copy)
            work.run(f"resume {copy} --standalone {nodes} --threads 1 {moved_data(work, copy)}")
            seen[name] = trained(work, copy)
            assert seen[name] == trained(work, name), f"{copy} differs from an uninterrupted run"
            # The lines hold timings, so a run that started again from step 0 would differ.
            assert work.text(f"{copy}/run.jsonl").startswith(before), copy
    return seen


def assert_replay_is_refused(work, run):
    command = f"train {run}/config.json --standalone 0 --replay {run} --out refused {moved_data(work, run)}"
    error = finish(work.coordinator(command), 2)[1]
    assert "which no longer exists" in error, error
    assert not (work.path / "refused").exists()


def replay(work):
    seen = {}
    for name in ADAPTIVE:
        run = f"0.2.0/adaptive/{name}"
        if name in NOT_REPLAYABLE:
            assert_replay_is_refused(work, run)
            continue
        work.run(f"train {run}/config.json --standalone 0 --threads 1 --replay {run} --out {name} "
                 f"{moved_data(work, run)}")
        steps, logged = (json_lines(work.text(f"{folder}/run.jsonl")) for folder in (name, run))
        assert [step["weights_xxh3"] for step in steps] == [step["weights_xxh3"] for step in logged], name
        seen[name] = {"steps": len(steps), "model": work.run(f"hash {name}").strip(), "events": events(work, name),
                      "first_step": shape(steps[0]), "last_step": shape(steps[-1])}
        assert steps[-1]["weights_xxh3"] == seen[name]["model"], name
    return seen


def resume_servers(work):
    """They continue with today's rule, or with all-reduce if their rate is too high for stale gradients."""
    seen = {}
    for name in STOPPED_SERVERS:
        run = f"0.4.0/servers/{name}"
        options = f"--standalone 0 --threads 1 {moved_data(work, run)}"
        before = work.text(f"{run}/run.jsonl")
        work.run(f"resume {run} {options}")
        after = work.text(f"{run}/run.jsonl")
        assert after.startswith(before), name
        assert '"staleness":3' in before and ('"rule":3' in after) == (name == "switch"), name
        seen[name] = trained(work, run)
        assert seen[name]["test_loss"] < math.log(3), f"{name} does no better than a guess among its three classes"
        assert_replay_is_refused(work, run)
    return seen


def write_repeated_samples(work):
    """Since 0.9.0, `auto` takes local steps only with 2,000 samples.  Returns the options that train on 2,130."""
    for name in ("u8", "labels"):
        samples = np.load(work.path / f"data/train-{name}.npy")
        np.save(work.path / f"data/repeated-{name}.npy", np.concatenate([samples] * 30))
    return f"--set data.train.images={work.path}/data/repeated-u8.npy " \
           f"--set data.train.labels={work.path}/data/repeated-labels.npy"


def resume_auto(work, release="0.5.0"):
    """Its further rounds depend on timing, and have today's rule.  That of 0.5.0 no longer exists."""
    run = f"{release}/auto"
    write_repeated_samples(work)
    options = f"--threads 1 {moved_data(work, run)}"
    stored_log = work.text(f"{run}/run.jsonl")
    before = len(json_lines(stored_log))
    work.run(f"resume {run} --standalone 2 --impair delay=2ms {options}")
    assert work.text(f"{run}/run.jsonl").startswith(stored_log)
    steps = json_lines(work.text(f"{run}/run.jsonl"))
    if release == "0.5.0":
        assert_replay_is_refused(work, run)
    else:
        work.run(f"train {run}/config.json --replay {run} --out replayed --standalone 0 {options}")
        assert trained(work, "replayed")["hashes"] == trained(work, run)["hashes"]
    # Neither all-reduce nor the steps on one node that lead back to it have a rule.
    rounds = [step for step in steps if "rule" in step or (step.get("exchange") == "deltas" and step["workers"] > 1)]
    return {"steps": len(steps), "next_exchange": steps[before]["exchange"],
            "rules": sorted({step.get("rule", 0) for step in rounds})}


def start_federation(work, command, node_options=""):
    """Returns the coordinator, then three nodes that each offer their own table."""
    address, key = free_address(), work.private("0.2.0/keys/random")
    return [work.coordinator(f"{command} --listen {address} --token-file {key}"),
            *(work.node(f"--join {address} --name {site} --threads 1 --offer trial=0.2.0/tables/{site}.csv "
                        f"--token-file {key} {node_options}") for site in SITES)]


def federated(work):
    commands = {name: f"train {arguments(variant)} --out {name}" for name, variant in FEDERATED.items()}
    shutil.copytree(work.path / "0.2.0/stopped/fedprox", work.path / "resumed")
    commands["resumed"] = f"resume resumed --set data.train.table={work.path}/0.2.0/tables/template.csv"
    seen = {}
    for name, command in commands.items():
        options = "--approve any" + ("" if name == "secure" else " --require-secure 1")
        for process in start_federation(work, command, options):
            finish(process)
        seen[name] = {**trained(work, name), "preprocessing": json.loads(work.text(f"{name}/preprocessing.json")),
                      "events": events(work, name)}
    assert work.text("resumed/run.jsonl").startswith(work.text("0.2.0/stopped/fedprox/run.jsonl"))
    return seen


def saved_preprocessing(work, run):
    content = (work.path / run / "model.safetensors").read_bytes()
    header = json.loads(content[8:8 + int.from_bytes(content[:8], "little")])
    return json.loads(header["__metadata__"]["preprocessing"])


def preprocessing(work):
    seen = {}
    for name in TABLES:
        run, config = f"0.2.0/finished/{name}", f"0.2.0/configs/{name}.json"
        # Fitting the preprocessing to this table would give other means and categories.
        other = f"{work.path}/0.2.0/tables/south.csv"
        work.run(f"train {config} --out {name} --standalone 0 --threads 1")
        work.run(f"verify {run} {name}")
        work.run(f"train {config} --out {name}-more --standalone 0 --threads 1 --set data.train.table={other} "
                 f"--set train.init={work.path}/{run}/model.safetensors")
        seen[name] = {"saved": saved_preprocessing(work, name),
                      "predict": work.run(f"predict {run} 0.2.0/tables/new.csv").splitlines(),
                      "eval": shape(work.result(f"eval {run} {config} --set data.train.table={other}")),
                      "init": trained(work, f"{name}-more")}
    return seen


def status(work):
    """`status` shows the release's status.json unchanged, and a new one has the same keys and types."""
    stored = {run: work.result(f"status 0.2.0/{run}") for run in ("finished/classes", "stopped/sync_topk")}
    work.run(f"train {arguments('plain checkpoint_every=4')} --out run --standalone 1 --threads 1")
    written = json.loads(work.text("run/status.json"))
    fixed = ("version", "job", "state", "live", "step", "steps", "epoch", "epochs", "strategy", "loss", "test_loss",
             "test_accuracy", "throughput_unit")
    # Which numbers a short run measures depends on its timing.
    return {"stored": stored, "keys": dict.fromkeys(written, True), "values": {key: written[key] for key in fixed},
            "node_keys": dict.fromkeys(written["nodes"][0], True), "curves": dict.fromkeys(written["curves"], True),
            "loss_curve": written["curves"]["loss"], "event": shape(written["events"][0]),
            "summary": shape(json.loads(work.text("run/summary.json"))), "events": events(work, "run")}
