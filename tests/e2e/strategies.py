#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Codecs, local steps, parameter servers and the adaptive strategies, with real processes."""
import json
import os
import re
import signal

import numpy as np
from auto_quality import start as start_assumed_cluster
from checkpoints import ADAM, check_whole, checkpoints, resume, stop
from gradwire import ALL_NODES, Place, check, finish, main, node_rows, one_line, steps_done

ADAM_FOR_FOUR = ADAM | {"lr": 0.001}  # With a higher rate, parameter servers have fewer workers.
TOPK = {"codec": "topk", "topk": 0.1}
DILOCO = {"strategy": "local", "workers": 3, "sync_every": 2, "inner_state": "keep", "overlap": True,
          "codec": "int8", "outer": {"lr": 0.7, "momentum": 0.5, "nesterov": True}}


def sets(*pairs):
    return [word for pair in pairs for word in ("--set", f"train.{pair}")]


def start(place, out, steps):
    run = place.coordinator("train", "run.json", "--out", out, "--standalone", 3, paced=True)
    steps_done(place, out, steps)
    return run


def kill(place, out, name):
    os.kill(int(node_rows(place, out)[name]["pid"]), signal.SIGKILL)


def check_replay(place, out):
    log = place.train(f"{out}-replay", "--standalone", 0, "--replay", out)[1]
    steps = len(place.steps(out))
    check(f'replayed steps={steps} of={steps} result="the weights match' in log, log)
    check_whole(place, f"{out}-replay", out)


def codecs():
    """batch_norm's running variance must survive them too."""
    with Place(epochs=4) as place:
        place.config["model"]["layers"].insert(1, "batch_norm")
        place.write()
        vector = 4 * (101 * 48 + 4 * 48 + 49 * 5)
        for codec, ratio in (("bf16", 1.9), ("f16", 1.9), ("int8", 3.5), ("topk", 15)):
            words = sets(f"codec={codec}", "workers=2", *["topk=0.01"] * (codec == "topk"))
            place.train(f"{codec}-0", "--standalone", 0, *words)
            place.train(codec, "--standalone", 2, "--impair", "loss=3%", *ALL_NODES, *words)
            check_whole(place, codec, f"{codec}-0")
            summary = place.summary(codec)
            # A stalled node causes a segment, at most one of the four epochs, to be sent again.
            sent_steps = summary["steps"] * (1 + place.events(codec).count(" straggler ") / 4)
            check(0 < summary["exchange_bytes"] < 2 * vector * sent_steps / ratio, f"{summary}")
            check(summary["test_accuracy"] > 0.9, f"{summary}")
            logged = sum(step["seconds"] for step in place.steps(codec))
            check(summary["seconds"] >= logged - 0.001, f"the summary leaves out steps: {logged}, {summary}")


def chosen_fraction():
    """topk stores the fraction that it chooses, and keeps one that is stated."""
    with Place(epochs=4, codec="topk", optimizer={"name": "sgd"}) as place:
        def stored(out):
            return json.loads((place.path / out / "config.json").read_text())["train"]["topk"]

        log = place.train("chosen", "--standalone", 0)[1]
        check(0.01 < stored("chosen") < 1 and f"train.topk is {stored('chosen'):g}," in log, log)
        place.train("nodes", "--standalone", 2, *ALL_NODES)
        check_whole(place, "nodes", "chosen")
        log = place.train("stated", "--standalone", 0, *sets("topk=0.01"))[1]
        check(stored("stated") == 0.01 and "a train.topk of 0.01 may lose accuracy" in log, log)

        # Release 0.10.0 stored this fraction for a command that gave none, and a further key.
        run = place.coordinator("train", "run.json", "--out", "old", "--standalone", 0, *sets("topk=0.01"), paced=True)
        steps_done(place, "old", 3)
        stop(run)
        place.train("old", "--resume", "--standalone", 0, *sets("check_topk=false"))
        check_whole(place, "old", "stated")


def worker_state_survives():
    for keys in (DILOCO, TOPK):
        with Place(epochs=14, optimizer=ADAM, **keys) as place:
            place.train("whole", "--standalone", 0)
            stop(start(place, "parts", 12))
            saved = place.path / "parts" / checkpoints(place, "parts")[-1]
            check("workers.npy" in (saved / "MANIFEST").read_text(), "no workers in the checkpoint")
            resume(place, "parts", "--standalone", 2)
            check_whole(place, "parts", "whole")
            run = start(place, "killed", 12)
            kill(place, "killed", "n2")
            finish(run)
            check_whole(place, "killed", "whole")


def one_worker_is_sync():
    with Place(optimizer={**ADAM, "clip": 0.5, "schedule": "cosine"}) as place:
        place.train("sync", "--standalone", 0)
        place.train("async", "--standalone", 0, *sets("strategy=async", "workers=1"))
        check(place.hash("sync") == place.hash("async"), "a server with one worker differs from sync")


def stale_gradients():
    """Least squares, whose minimum sync finds.  In one process, the order of the gradients is fixed."""
    for name, rate in (("momentum", 0.01), ("nesterov", 0.002), ("adam", 0.002)):
        with Place(epochs=20, batch=8, optimizer={"name": name, "lr": rate}) as place:
            place.config["model"] |= {"layers": [{"dense": 5}], "loss": "mse"}
            place.write()
            place.train("sync", "--standalone", 0, "--threads", 1)
            wanted = place.summary("sync")["test_loss"]
            for out, keys in (("few", ("strategy=ssp", "workers=3", "staleness=0")),
                              ("many", ("strategy=async", "workers=6"))):
                place.train(out, "--standalone", 0, "--threads", 1, *sets(*keys))
                check(max(step["staleness"] for step in place.steps(out)) > 0, f"{name}, {keys}: one worker")
                loss = place.summary(out)["test_loss"]
                check(loss < 1.5 * wanted, f"{name}, {keys}: the loss is {loss}, and {wanted} with sync")


def defaults_of_workers():
    """A run of 760 steps gets a warm-up of 76, and repeating its command continues it."""
    def stored(out, *keys):
        place.train(out, "--standalone", 0, "--threads", 1, *sets(*keys))
        train = json.loads((place.path / out / "config.json").read_text())["train"]
        return train["optimizer"]["warmup"], train.get("inner_state"), train.get("sync_every")

    with Place(epochs=20, batch=16, optimizer={"name": "adamw"}) as place:
        cases = (
            (["strategy=local"], (76, "keep", 10)),
            (["strategy=local", "workers=16"], (76, "keep", 3)),
            (["strategy=local", "workers=8", "sync_every=9", "inner_state=reset", "optimizer.warmup=0"],
             (0, "reset", 9)),
            (["strategy=local", "optimizer.name=momentum"], (0, "keep", 1)),
            (["strategy=local", "optimizer.name=nesterov", "optimizer.lr=0.01"], (0, "keep", 10)),
            (["strategy=local", "optimizer.name=sgd"], (0, "reset", 10)),
            (["strategy=local", "optimizer.name=rmsprop"], (0, "keep", 10)),
            (["strategy=local", "optimizer.name=rmsprop", "optimizer.lr=0.01"], (76, "keep", 4)),
            (["strategy=ssp"], (0, None, None)),
            (["strategy=local", "init=run0/model.safetensors"], (76, "keep", 10)),
        )
        for index, (keys, expected) in enumerate(cases):
            found = stored(f"run{index}", *keys)
            check(found == expected, f"{keys}: {found}")
        stored("automatic", "strategy=local", "sync_every=auto", "epochs=1")
        check(place.steps("automatic")[0]["sync_every"] >= 4, "a low rate allows rounds of several steps")
        old = place.config | {"format": 3}
        (place.path / "old.json").write_text(json.dumps(old))
        plan = place.coordinator("plan", "old.json", "--json", *sets("strategy=local", "optimizer.lr=0.05"))
        check(json.loads(finish(plan)[0])["configuration"]["train"]["sync_every"] == 10, "format 3 has a new default")
        words = ("train", "run.json", "--out", "again", "--standalone", 1, *sets("strategy=local"))
        run = place.coordinator(*words, paced=True)
        steps_done(place, "again", 2)
        stop(run)
        finish(place.coordinator(*words, "--resume"))
        check_whole(place, "again", "run0")


def strategies_keep_the_accuracy():
    """On this table, workers with the optimizer settings of `sync` end 3 to 20 points below it."""
    random = np.random.default_rng(1)
    x = random.standard_normal((50000, 20))
    scores = np.tanh(x @ random.standard_normal((20, 16)) / 2) @ random.standard_normal((16, 4))
    labels = (scores + random.standard_normal(scores.shape) / 2).argmax(1)
    with Place(train=1, test=1) as place:
        header = ",".join([*(f"x{i}" for i in range(20)), "label"])
        np.savetxt(place.path / "table.csv", np.c_[x, labels], "%.5g", ",", header=header, comments="")
        finish(place.coordinator("init", "table.csv", "--label", "label", "-o", "table.json"))

        def accuracy(strategy, *keys):
            words = ("train", "table.json", "--out", strategy, "--standalone", 0, "--threads", 1)
            finish(start_assumed_cluster(place, *words, *sets(f"strategy={strategy}", *keys)))
            return 100 * place.summary(strategy)["test_accuracy"]

        wanted = accuracy("sync")
        for keys, points in ((["auto"], 0.5), (["local"], 1.5), (["async", "workers=8"], 2)):
            found = accuracy(*keys)
            check(found > wanted - points, f"{keys}: {found} %, and {wanted} % with sync")


def server_dies():
    with Place(epochs=12, batch=16, optimizer=ADAM_FOR_FOUR, strategy="ssp", staleness=1, servers=2) as place:
        run = start(place, "run", 50)
        kill(place, "run", re.findall(r" server node=(\w+) ", place.events("run"))[-1])
        finish(run)
        check(" lost node=" in place.events("run"), place.events("run"))
        worst = max(step["staleness"] for step in place.steps("run"))
        check(0 < worst <= 3 * 3, f"staleness {worst} with four workers")
        check_replay(place, "run")


def stop_resume_replay():
    for keys in ({"strategy": "async", **TOPK, "workers": 4}, {**DILOCO, "sync_every": "auto"},
                 {"strategy": "switch", "switch": {"window": 5, "threshold": 1}},
                 {"strategy": "auto"}, {"codec": "auto"}):
        with Place(epochs=10, batch=32, optimizer=ADAM_FOR_FOUR, **keys) as place:
            stop(start(place, "run", 25))
            place.train("part", "--standalone", 0, "--replay", "run", expect=4)
            check(place.hash("part") == place.hash("run"), f"{keys}: the replay ends elsewhere")
            stopped_at = len(place.steps("run"))
            resume(place, "run", "--standalone", 2)
            events = place.events("run")
            if "workers" in keys and " straggler " not in events:  # which takes its workers with it
                check(place.steps("run")[stopped_at]["segment"] == "keep", f"{keys}: workers were reset:\n{events}")
            check(re.search(r' decision step=0 strategy=\w+ .*reason="\w', events), events)
            check("switch" not in keys or " strategy=ssp " in events, f"no switch:\n{events}")
            check_replay(place, "run")


def auto_keeps_the_accuracy():
    """A plain mean of eight workers ends about two points below one node."""
    example = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../examples/lenet5-fashion.json")
    with Place() as place:
        for strategy in ("sync", "auto"):
            words = ("train", example, "--out", strategy, "--standalone", 0, "--threads", 1)
            finish(start_assumed_cluster(place, *words, *sets("epochs=2", "seed=2", f"strategy={strategy}")))
        check(place.steps("auto")[0].get("workers", 0) >= 8, place.events("auto"))
        alone, together = (place.summary(out)["test_accuracy"] for out in ("sync", "auto"))
        check(together > alone - 0.005, f"accuracy {together} against {alone} on one node")


def refusals():
    with Place() as place:
        for pairs, text in (
                (["staleness=2", "strategy=async"], "train.staleness: does not apply to train.strategy async"),
                (["servers=2"], "train.servers: does not apply to train.strategy sync"),
                (["workers=2"], "train.workers: does not apply to train.strategy sync"),
                (["sync_every=auto"], "train.sync_every: does not apply"),
                (["strategy=auto", "workers=2"], "train.workers: does not apply to train.strategy auto"),
                (["strategy=ssp", "overlap=true"], "train.overlap: does not apply"),
                (["codec=int8", "topk=0.1"], "train.topk: does not apply to train.codec int8"),
                (["strategy=ssp", "reduce=ring"], "train.reduce: ring cannot be combined with this train.strategy"),
                (["codec=int8", "batch=2000", "workers=1025"], "train.workers: .*at most 1024 with train.codec"),
                (["strategy=ssp", "workers=65"], "train.workers: .*at most 64"),
                (["strategy=ssp", "workers=2", "servers=3"], "train.servers: .*at most train.workers"),
                (["strategy=local", "codec=auto", "sync_every=1001"], "train.sync_every: .*at most 1000"),
                (["strategy=local", "outer.nesterov=true"], "train.outer.nesterov: .*momentum")):
            one_line(place.train("no", "--standalone", 0, *sets(*pairs), expect=2)[1], text)
        words = ("--standalone", 0, "--replay", "run")
        one_line(place.train("no", *words, expect=2)[1], "expected a run directory")
        place.train("run", "--standalone", 0, *sets("strategy=async"))
        one_line(place.train("no", *words, expect=2)[1], "run.jsonl:1: .*does not fit")
        one_line(place.train("other", *words, *sets("strategy=async", "seed=6"), expect=1)[1], "weights differ")
        for pair in ("strategy=async", "codec=int8"):
            words = ("--standalone", 2, "--set", "model.loss=mse", *sets(pair, "optimizer.lr=1000"))
            one_line(place.train(pair, *words, "--set", "data.normalize.scale=1e9", expect=5)[1], "not finite")


if __name__ == "__main__":
    main({case.__name__: case for case in (codecs, chosen_fraction, worker_state_survives, one_worker_is_sync,
                                           server_dies, stale_gradients, defaults_of_workers,
                                           strategies_keep_the_accuracy, stop_resume_replay, auto_keeps_the_accuracy,
                                           refusals)})
