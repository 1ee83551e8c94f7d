#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Training over real processes: the same weights, however they were computed."""
from gradwire import *  # noqa: F403
import shutil
import socket


def same_weights(place, outs):
    hashes = {out: place.hash(out) for out in outs}
    check(len(set(hashes.values())) == 1, f"weights differ: {hashes}")
    for out in outs:
        check(place.summary(out)["weights_xxh3"] == hashes[out], f"{out}: summary.json differs")
        steps = place.steps(out)
        check(steps[-1]["weights_xxh3"] == hashes[out], f"{out}: run.jsonl differs")
        check([step["step"] for step in steps] == list(range(len(steps))), f"{out}: steps")
    first = [(s["loss"], s["weights_xxh3"], s["samples"]) for s in place.steps(outs[0])]
    for out in outs[1:]:
        other = [(s["loss"], s["weights_xxh3"], s["samples"]) for s in place.steps(out)]
        check(first == other, f"{out}: the curve differs")


def quickstart():
    """Three nodes through 5 % loss train what one process trains."""
    with Place() as place:
        out, error = place.train("a", "--standalone", 3, "--impair", "loss=5%,seed=3")
        check("test accuracy" in out and "weights_xxh3" in out, out)
        check("3/3 nodes joined" in error, error)
        check(re.search(r"^(1 node is loading|[23] nodes are loading) data before joining$", error, re.M), error)
        place.train("b", "--standalone", 0)
        same_weights(place, ["a", "b"])
        summary = place.summary("a")
        for key in ("steps", "final_loss", "test_accuracy", "samples_per_s", "seconds", "nodes",
                    "bytes_sent", "bytes_retransmitted", "weights_xxh3"):
            check(key in summary, f"summary.json lacks {key}")
        check(summary["steps"] == 20 and summary["nodes"] == 3, str(summary))
        check(summary["test_accuracy"] > 0.8, f"learned nothing: {summary}")
        check(summary["bytes_retransmitted"] > 0, "5 % loss and nothing was sent again")
        for name in ("config.json", "events.log", "nodes.csv", "n1.log", "n3.log"):
            check((place.path / "a" / name).exists(), f"run directory lacks {name}")
        verified = finish(place.coordinator("verify", "a", "b"))[0]
        check(verified.startswith("same weights"), verified)


def b07_prime_samples():
    """Sample count prime, batch and leaf that divide nothing: any N."""
    with Place(train=211, test=103, batch=37, leaf=5) as place:
        outs = []
        for nodes in (0, 1, 2, 4, 7):
            outs.append(f"n{nodes}")
            place.train(outs[-1], "--standalone", nodes)
        same_weights(place, outs)
        check(sum(s["samples"] for s in place.steps("n4")) == 2 * 211, "samples of two epochs")


def evaluations(place, out):
    """(epoch, accuracy) of each."""
    found = re.findall(r"evaluated epoch=(\d+) step=\d+ accuracy=(\S+)", place.events(out))
    return [(int(epoch) + 1, float(accuracy)) for epoch, accuracy in found]


def stops_rightly(place, out, patience):
    """By its own evaluations, in whole epochs of 10 steps or 5 rounds."""
    seen, best, summary = evaluations(place, out), (0, -1), place.summary(out)
    for epoch, accuracy in seen:
        check(epoch - 1 - best[0] < patience, f"{out} went on: {seen}")
        best = (epoch, accuracy) if accuracy > best[1] else best
    check(len(seen) == best[0] + patience, f"{out} ended too early: {seen}")
    check(summary["outcome"] == "done" and summary["stopped_early"] is True and
          summary["best_step"] * len(seen) == best[0] * summary["steps"] and summary["test_accuracy"] == best[1], str(summary))
    steps = place.steps(out)
    check(len(steps) == summary["steps"] and steps[-1]["epoch"] == len(seen) - 1, str(summary))
    check(steps[summary["best_step"] - 1]["weights_xxh3"] == place.hash(out) ==
          summary["weights_xxh3"], f"{out}: other weights than the best")
    evaluated = finish(place.coordinator("eval", f"{out}/model.safetensors", "run.json", "--json"))
    check(round(json.loads(evaluated[0])["test_accuracy"], 6) == best[1], str(evaluated))


def b03_stops_early():
    """No better for so many epochs: done, after the same step and with the same best weights."""
    stop = {"metric": "test_accuracy", "patience": 4}
    rounds = {"strategy": "local", "workers": 3, "sync_every": 2, "inner_state": "reset"}
    optimizer = {"name": "nesterov", "lr": 0.02, "clip": 1, "schedule": "cosine", "warmup": 15}
    for keys in ({}, {**rounds, "optimizer": optimizer}):
        with Place(epochs=200, stop=stop, **keys) as place:
            for nodes in (0, 1, 3):
                out, _ = place.train(f"n{nodes}", "--standalone", nodes)
                stops_rightly(place, f"n{nodes}", 4)
                last = out.splitlines()[-1]
                check(re.match(r"stopped early: .* epoch \d+, which had the best test_acc", last), out)
                check(" stopped-early step=" in place.events(f"n{nodes}"), "events.log")
                verified = finish(place.coordinator("verify", "n0", f"n{nodes}"))[0]
                check(verified.startswith("same weights"), verified)
            again = finish(place.coordinator("resume", "n0", "--standalone", 0))[0]
            check(again.startswith("nothing to do"), again)


def b08_b17_unequal_shares():
    """3, 5 and 7 nodes share 8 leaves; the remainder is nobody's problem."""
    with Place() as place:
        outs = []
        for nodes in (0, 3, 5, 7):
            outs.append(f"n{nodes}")
            place.train(outs[-1], "--standalone", nodes)
        same_weights(place, outs)


def b10_evaluation():
    """Evaluation over three nodes counts like one process, on a number nothing divides."""
    with Place(test=10007) as place:
        place.train("a", "--standalone", 3)
        place.train("b", "--standalone", 0)
        a, b = place.summary("a"), place.summary("b")
        check(a["test_accuracy"] == b["test_accuracy"] and a["test_loss"] == b["test_loss"],
              f"{a} {b}")
        out = finish(place.coordinator("eval", "a/model.safetensors", "run.json", "--json"))[0]
        check(json.loads(out)["test_accuracy"] == a["test_accuracy"], f"{out} {a}")


def b07_averaging():
    """Rounds of virtual workers: the same curve for any nodes and loss, with one killed; a round is
    a line."""
    with Place(train=2011, epochs=12, batch=61, strategy="local", sync_every=4, workers=5,
               inner_state="reset", outer={"momentum": 0.3}) as place:
        place.train("n0", "--standalone", 0)
        place.train("n2", "--standalone", 2, "--impair", "loss=10%,seed=2")
        place.train("n6", "--standalone", 6)
        run = place.coordinator("train", "run.json", "--out", "k3", "--standalone", 3, paced=True)
        steps_done(place, "k3", 2)
        table = (place.path / "k3" / "nodes.csv").read_text().splitlines()
        os.kill(int(dict(zip(table[0].split(","), table[2].split(",")))["pid"]), signal.SIGKILL)
        finish(run)
        check("lost node=" in place.events("k3"), place.events("k3"))
        same_weights(place, ["n0", "n2", "n6", "k3"])
        steps = place.steps("n2")
        check([s["samples"] for s in steps] == 12 * (8 * [244] + [59]), f"{steps}")
        check([s["epoch"] for s in steps] == [i // 9 for i in range(108)], f"{steps}")
        check("warning nodes=6 workers=5 idle=1" in place.events("n6"), place.events("n6"))
        summary = place.summary("n2")
        check(summary["strategy"] == "local" and summary["workers"] == 5 and
              summary["sync_every"] == 4 and summary["steps"] == 108, f"{summary}")
        check(summary["test_accuracy"] > 0.8, f"learned nothing: {summary}")
        out = finish(place.coordinator("verify", "n0", "k3"))[0]
        check(out.startswith("same weights"), out)
        out = finish(place.coordinator("eval", "n2/model.safetensors", "run.json", "--json"))[0]
        check(json.loads(out)["test_accuracy"] == summary["test_accuracy"], out)


def b15_dropout():
    """What is dropped depends on sample and step, not on who computes: any N, averaging too."""
    with Place(train=211, batch=37, leaf=5) as place:
        place.config["model"]["layers"] = [{"dense": 48}, "batch_norm", "relu", {"dropout": 0.3},
                                           {"dense": CLASSES}]
        place.write()
        for strategy in ("sync", "local"):
            outs = [f"{strategy}-{nodes}" for nodes in (0, 1, 3)]
            for nodes, out in zip((0, 1, 3), outs):
                place.train(out, "--standalone", nodes, "--set", f"train.strategy={strategy}")
            same_weights(place, outs)
        with_dropout = place.hash("sync-0")
        place.config["model"]["layers"][3] = {"dropout": 0}
        place.write()
        place.train("without", "--standalone", 0)
        check(place.hash("without") != with_dropout, "nothing was dropped")


def averaging_costs_fewer_bytes():
    """Rounds of ten batches: a tenth of the bytes of sync, and nobody learns much less."""
    os.environ["GRADWIRE_PACK"] = "off"  # Whether a run packs depends on its timing.
    with Place(train=5000, epochs=4, batch=50,
               optimizer={"name": "sgd", "lr": 0.1}) as place:
        words = ("--standalone", 4)
        place.train("sync", *words)
        place.train("local", *words, "--set", "train.strategy=local")
        sync, local = place.summary("sync"), place.summary("local")
        check(sync["steps"] == 400 and local["steps"] == 40, f"{sync} {local}")
        check(8 * local["bytes_sent"] < sync["bytes_sent"], f"{sync} {local}")
        check(local["test_accuracy"] > sync["test_accuracy"] - 0.01, f"{sync} {local}")


def trained_weights_go_on():
    """train.init: the same weights on any nodes, and its run directory tells where they came from."""
    with Place(epochs=1) as place:
        place.train("first", "--standalone", 0)
        place.config["train"].update(init="first/model.safetensors", optimizer={"name": "adam"})
        place.write()
        for nodes in (0, 2):
            place.train(f"n{nodes}", "--standalone", nodes)
        finish(place.coordinator("train", "n0/config.json", "--out", "again", "--standalone", 1))
        same_weights(place, ["n0", "n2", "again"])
        begun, trained = place.steps("first")[0]["loss"], place.steps("n0")[0]["loss"]
        check(trained < begun / 2, f"it begins anew: loss {trained}, and the first time {begun}")
        place.config["model"]["layers"][0] = {"dense": 40}
        place.write()
        one_line(place.train("b", "--standalone", 0, expect=2)[1], r"run\.json:\d+: train\.init: first/model",
                 "0.weight is 48 x 100, but the model needs 40 x 100")
        check(not (place.path / "b").exists(), "something was started")


def b24_one_line_a_step():
    with Place() as place:
        for nodes in (0, 1, 3):
            place.train(f"n{nodes}", "--standalone", nodes)
            steps = [step["step"] for step in place.steps(f"n{nodes}")]
            check(steps == list(range(20)), f"{nodes} nodes: {steps}")


def json_lines():
    """--json: every line of both outputs is one object."""
    with Place() as place:
        out, error = place.train("a", "--standalone", 1, "--json")
        result = json.loads(out)
        check(result["weights_xxh3"] == place.hash("a") and result["steps"] == 20, out)
        lines = [json.loads(line) for line in error.splitlines()]
        check({"nodes": 1, "wanted": 1} in lines, error)
        check(lines[-1]["epoch"] == 2 and "test_accuracy" in lines[-1], error)
        # Not the loss of the last, short batch: the mean of the epoch, by samples.
        said = {line["epoch"]: line["train_loss"] for line in lines if "train_loss" in line}
        for epoch in (1, 2):
            steps = [step for step in place.steps("a") if step["epoch"] == epoch - 1]
            check({step["samples"] for step in steps} == {64, 24}, str(steps))
            mean = sum(step["loss"] * step["samples"] for step in steps) / 600
            check(abs(said[epoch] - mean) <= 1e-5 * mean, f"{said} {mean}")
        check(result["final_loss"] == place.steps("a")[-1]["loss"], out)


def installed():
    """What `cmake --install` puts somewhere works there: the programs, which find each other, and rdt."""
    with Place() as place:
        prefix = place.path / "usr"

        def must(*command):
            done = subprocess.run([str(word) for word in command], capture_output=True, text=True,
                                  check=False)
            check(done.returncode == 0, done.stdout + done.stderr)
            return done.stdout
        must("cmake", "--install", BIN.parent, "--prefix", prefix)
        pc = next(prefix.rglob("rdt.pc"))
        must("c++", "-std=c++17", ROOT / "tests/embed/api.cc", "-o", place.path / "api",
             *must("pkg-config", "--cflags", "--libs", pc).split())
        must(place.path / "api")
        finish(place.start(prefix / "bin/gradwire-coordinator", "train", "run.json", "--out", "a",
                           "--standalone", 1))
        place.train("b", "--standalone", 0)
        same_weights(place, ["a", "b"])


def both_protocols():
    """One coordinator, a node over IPv4 and one over IPv6."""
    with Place() as place:
        port = free_port()
        try:
            with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
                probe.bind(("::1", 0))
        except OSError:
            print("both_protocols: skipped, no IPv6 here")
            sys.exit(77)
        run = place.coordinator("train", "run.json", "--out", "a", "--nodes", 2, *ALL_NODES, "--listen",
                                f"[::]:{port}")
        nodes = [place.node(port),
                 place.start(NODE, "--join", f"[::1]:{port}", "--threads", 1)]
        finish(run)
        for node in nodes:
            finish(node)
        table = (place.path / "a" / "nodes.csv").read_text()
        check("[::1]:" in table and "127.0.0.1:" in table, table)


def bad_links():
    """Loss, duplicates, another order and damage on both sides of the link."""
    with Place() as place:
        port = free_port()
        spec = "loss=10%,duplicate=2%,reorder=2%,corrupt=2%,seed="
        run = place.coordinator("train", "run.json", "--out", "a", "--nodes", 2, *ALL_NODES, "--listen",
                                f"127.0.0.1:{port}", "--impair", spec + "1")
        nodes = [place.node(port, "--impair", spec + str(i)) for i in (2, 3)]
        finish(run)
        for node in nodes:
            finish(node)
        place.train("b", "--standalone", 0)
        place.train("c", "--standalone", 2, "--impair", "mtu=576")
        same_weights(place, ["a", "b", "c"])


def samples_are_sent():
    """Nodes without the data, or with other data of that name, get it from the coordinator; --data
    finds a copy elsewhere."""
    with Place() as place:
        place.train("b", "--standalone", 0)
        port = free_port()
        run = place.coordinator("train", "run.json", "--out", "a", "--nodes", 2, *ALL_NODES, "--listen",
                                f"127.0.0.1:{port}")
        wait_for(run, "0/2 nodes joined")
        elsewhere = place.path / "elsewhere"
        elsewhere.mkdir()
        for file in place.path.glob("*.gz"):
            shutil.move(str(file), elsewhere)
        wrong = place.path / "wrong"
        wrong.mkdir()
        make_set(wrong, "train", 600, 7)
        make_set(wrong, "test", 300, 8)
        nodes = [place.node(port, "--name", "poor", "--data", wrong),
                 place.node(port, "--name", "rich", "--data", elsewhere)]
        finish(run)
        for node in nodes:
            finish(node)
        same_weights(place, ["a", "b"])
        table = (place.path / "a" / "nodes.csv").read_text().splitlines()
        rows = {row.split(",")[0]: dict(zip(table[0].split(","), row.split(",")))
                for row in table[1:]}
        check(rows["poor"]["train_data"] == "sent" and rows["rich"]["train_data"] == "own",
              str(rows))
        check(0 < int(rows["poor"]["samples_sent"]) <= 900, str(rows))
        check(rows["rich"]["samples_sent"] == "0", str(rows))


def verify_names_the_difference():
    with Place() as place:
        place.train("a", "--standalone", 0)
        place.train("b", "--standalone", 0, "--set", "train.optimizer.lr=0.04")
        out = finish(place.coordinator("verify", "a", "b"), expect=1)[0]
        check("first step that differs: 0" in out, out)
        check(re.search(r"tensor 0\.weight, element \d+", out), out)
        # Parted and met again: the end is the same, a step is not.
        place.train("c", "--standalone", 0)
        out = finish(place.coordinator("verify", "a", "c"))[0]
        check(re.search("same weights: [0-9a-f]{16}; all 20 steps match", out), out)
        log = place.path / "c/run.jsonl"
        lines = log.read_text().splitlines(keepends=True)
        changed = lines[7].replace(place.steps("c")[7]["weights_xxh3"], "0123456789abcdef")
        for text, said in ((lines[:7] + [changed] + lines[8:], "first step that differs: 7 "),
                           (lines[:-1], "the first 19 steps match; only a/run.jsonl has more steps"),
                           (lines[:7] + lines[8:], "line 8: step 7 vs step 8"),
                           (lines[:7] + ["what?\n"] + lines[8:], "c/run.jsonl:8: invalid step record")):
            log.write_text("".join(text))
            out = finish(place.coordinator("verify", "a", "c"), expect=1)[0]
            check(said in out and "same weights" not in out, out)
        log.unlink()
        one_line(finish(place.coordinator("verify", "a", "c"), expect=2)[1], "c/run.jsonl: No such")
        finish(place.coordinator("verify", "a", "nothing"), expect=2)
        finish(place.coordinator("verify", "a"), expect=2)
        place.train("a", "--standalone", 0, expect=2)
        check(len(place.steps("a")) == 20, "a second run wrote into the first one's directory")


def a_run_stands_for_its_weights():
    """eval and hash take its directory for model.safetensors; one without has a line of its own."""
    with Place() as place:
        place.train("a", "--standalone", 0)
        (place.path / "a b").mkdir()
        for command, *words in (("hash",), ("eval", "run.json")):
            said = [finish(place.coordinator(command, weights, *words))[0]
                    for weights in ("a", "a/", "a/model.safetensors")]
            check(said[0] and said.count(said[0]) == 3, str(said))
            one_line(finish(place.coordinator(command, "a b", *words), expect=2)[1],
                     "a b: model.safetensors not found")
            one_line(finish(place.coordinator(command, "nothing", *words), expect=2)[1], "nothing: ")
        before = (place.path / "a/model.safetensors").read_bytes()
        run = place.coordinator("eval", "a", "run.json", "--predictions", "a/model.safetensors")
        one_line(finish(run, expect=2)[1], "would replace ")
        check((place.path / "a/model.safetensors").read_bytes() == before, "the weights are lost")


def plan_counts_weights():
    """The part of the estimate that does not grow with the leaf is weights and their gradients."""
    with Place() as place:
        small, large = (json.loads(finish(place.coordinator("plan", "run.json", "--json", "--set",
                                                            f"train.leaf={leaf}"))[0])
                        for leaf in (32, 64))
        first, last = (SIDE * SIDE + 1) * 48, (48 + 1) * CLASSES
        for key, floats in (("forward_bytes", first + last), ("backward_bytes", first + 2 * last)):
            check(2 * small[key] - large[key] == 4 * floats, f"{key}: {small[key]}, {large[key]}")


def examples():
    """Each file of examples/ is a run, whether its data are here or not."""
    files = sorted((ROOT / "examples").glob("*.json"))
    check(len(files) > 4, f"only {files}")
    for file in files:
        run = subprocess.run([COORDINATOR, "plan", file, "--json"], capture_output=True, text=True,
                             check=False)
        check(run.returncode == 0, run.stderr)
        plan = json.loads(run.stdout)
        check(plan["layers"][-1]["output"] == [10, 1, 1], f"{file}: {run.stdout}")
        if file.name == "lenet5.json":
            moved, plain = (cost["forward_bytes"] + cost["backward_bytes"]
                            for cost in (plan, plan["unfused"]))
            check(moved <= 0.6 * plain, f"{moved} bytes moved, {plain} with each layer by itself")


if __name__ == "__main__":
    main({function.__name__: function for function in (
        plan_counts_weights,
        quickstart, b03_stops_early, b07_prime_samples, b08_b17_unequal_shares, b10_evaluation,
        b07_averaging, b15_dropout, averaging_costs_fewer_bytes, trained_weights_go_on, b24_one_line_a_step, json_lines, installed, both_protocols,
        bad_links, samples_are_sent, verify_names_the_difference,
        a_run_stands_for_its_weights, examples)})
