#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Whole runs with a node on a device. Each must report the steps of the same run on the CPU."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "e2e"))
import federated  # noqa: E402
from checkpoints import ADAM, check_whole, stop  # noqa: E402
from gradwire import (  # noqa: E402
    ALL_NODES,
    BIN,
    ENDLESS,
    Place,
    check,
    finish,
    free_port,
    listen,
    main,
    more_steps,
    one_line,
    shares,
    steps_done,
    stop_and_compare,
    wait_for,
    wait_until,
)

Process = subprocess.Popen[bytes]
GPU = ("--device", "gpu")
CPU = ("--device", "cpu")
IN_USE = re.compile(r"computing on (gpu:\d+|opencl) \(")
FALLBACK = "warning: computing on the CPU instead of gpu:0"
LAUNCHES_BEFORE_LOSS = 45  # more than the opening needs, and fewer than 60 steps
DILOCO = {"sync_every": 2, "inner_state": "keep", "overlap": True, "codec": "int8", "outer": {"momentum": 0.5}}


def small(**train: object) -> Place:
    """Returns a place whose epochs have five steps. The last step and the last test leaf are short."""
    place = Place(train=70, test=260, **{"batch": 16, "leaf": 4, **train})
    place.config["model"]["layers"][0] = {"dense": 8}
    place.write()
    return place


def card(**settings: int) -> dict[str, str]:
    """Returns the environment for a stand-in with these faults."""
    return {**os.environ, **{f"STAND_IN_{name.upper()}": str(value) for name, value in settings.items()}}


def on_cpu(place: Place, *words: object, expect: int = 0) -> str:
    return str(place.train("cpu", "--standalone", 0, "--threads", 1, *words, expect=expect)[1])


def on_device(place: Place, out: str, cpu_nodes: int = 0, device: str = "gpu", **faults: int) -> str:
    """Trains to the end, compares with the run `cpu`, and returns the log of the node with the device."""
    run, port = listen(place, out, 1 + cpu_nodes, *ALL_NODES)
    node = place.node(port, "--device", device, env=card(**faults))
    others = [place.node(port, *CPU) for _ in range(cpu_nodes)]
    finish(run)
    for other in others:
        finish(other)
    check_whole(place, out, "cpu")
    log: str = finish(node)[1]
    check(IN_USE.search(log), log)
    return log


def check_strategy(cpu_nodes: int, device: str = "gpu", **train: object) -> None:
    with small(**train) as place:
        on_cpu(place)
        log = on_device(place, "device", cpu_nodes, device)
        check("instead of" not in log, f"{train}: {log}")


def sync() -> None:
    check_strategy(0, optimizer={**ADAM, "clip": 0.5}, stop={"metric": "test_loss", "patience": 5})
    check_strategy(1)


def strategies() -> None:
    check_strategy(1, strategy="local", workers=3, sync_every=2, inner_state="reset")
    check_strategy(1, strategy="local", workers=2, optimizer=ADAM, **DILOCO)
    check_strategy(1, codec="topk", topk=0.01, workers=2)
    check_strategy(0, strategy="async", workers=1)


def replays() -> None:
    """These strategies depend on timing, so the CPU repeats the recorded run."""
    for train in ({"strategy": "ssp", "workers": 2, "staleness": 1, "optimizer": ADAM}, {"strategy": "auto"}):
        with small(**train) as place:
            run, port = listen(place, "device", 2, *ALL_NODES)
            nodes = [place.node(port, *GPU), place.node(port, *CPU)]
            finish(run)
            log = finish(nodes[0])[1]
            check(IN_USE.search(log) and "instead of" not in log, log)
            on_cpu(place, "--replay", "device")
            check_whole(place, "device", "cpu")


def opencl() -> None:
    check_strategy(0, "opencl", optimizer=ADAM)


def federation() -> None:
    with small(optimizer=ADAM) as place:
        federated.configure(place, data={"test": place.config["data"]["test"]}, federated={"proximal": 0.5})
        offer = "train-images.gz,train-labels.gz --offer-test test-images.gz,test-labels.gz --device"
        federated.federate(place, "cpu", [f"{offer} cpu"])
        federated.federate(place, "device", [f"{offer} gpu"])
        log = place.running[-1].log.read_text()
        check(IN_USE.search(log) and "instead of" not in log, log)
        for key in ("weights_xxh3", "final_loss", "test_loss", "test_accuracy"):
            check(place.summary("device")[key] == place.summary("cpu")[key], f"{key}: {place.summary('device')}")


def federated_regression() -> None:
    """The proof comes before the site's table is standardized, and so before it has its final samples."""
    with small(optimizer=ADAM) as place:
        rows = [f"{i % 7},{federated.WARDS[i % 3]},{i * i % 11}.5" for i in range(40)]
        (place.path / "site.csv").write_text("\n".join(["dose,ward,outcome", *rows, ""]))
        model = {"input": [4], "layers": [{"dense": 4}, "relu", {"dense": 1}], "loss": "mse"}
        federated.configure(
            place,
            model,
            {
                "train": {"table": "site.csv", "target": "outcome"},
                "standardize": True,
                "columns": {"encoding": "basic"},
            },
        )
        for device in ("cpu", "gpu"):
            federated.federate(place, device, [f"site.csv --device {device}"])
        log = place.running[-1].log.read_text()
        check(IN_USE.search(log) and "instead of" not in log, log)
        check(place.hash("gpu") == place.hash("cpu"), "the weights differ")


def benchmark() -> None:
    with small(optimizer=ADAM) as place:
        on_cpu(place)
        command = [BIN / "nn-bench", *GPU, "train", "run.json", "1"]
        out = subprocess.run(command, input="3\n7\n", cwd=place.path, capture_output=True, text=True, check=True).stdout
        answer = json.loads(out.splitlines()[-1])
        check(answer["weights_xxh3"] == place.hash("cpu") and answer["device"].startswith("gpu:"), out)


def evaluation() -> None:
    with small(epochs=1) as place:
        on_cpu(place)
        results = []
        for device in ("cpu", "gpu", "auto"):
            out, error = finish(
                place.coordinator("eval", "cpu", "--json", "--predictions", f"{device}.npy", "--device", device)
            )
            check(error == "", error)
            results.append((json.loads(out), (place.path / f"{device}.npy").read_bytes()))
        check(results[0] == results[1] == results[2], f"{[scores for scores, _ in results]}")
        one_line(finish(place.coordinator("eval", "cpu", "--device", "tpu"), 2)[1], "--device: expected .*, got tpu")


def divergence() -> None:
    with small(optimizer={"name": "sgd", "lr": 1000}) as place:
        place.config["model"] = {"input": [100], "layers": [{"dense": 8}, {"dense": 5}], "loss": "mse"}
        place.write()
        errors = {}
        for device in ("cpu", "gpu"):
            run, port = listen(place, device, 1)
            place.node(port, "--name", "only", "--device", device)
            errors[device] = [line for line in finish(run, 5)[1].splitlines() if line.startswith("gradwire-")]
        check(errors["gpu"] == errors["cpu"] and "finite" in errors["cpu"][0], str(errors))
        check(len(place.steps("gpu")) == len(place.steps("cpu")) > 0, "they end at different steps")
        check(place.hash("gpu") == place.hash("cpu"), "they keep different weights")


def stop_and_resume() -> None:
    """The device continues a checkpoint of the CPU, and the CPU one of the device."""
    with small(epochs=12, optimizer=ADAM) as place:
        on_cpu(place)
        run = place.coordinator("train", "run.json", "--out", "parts", "--standalone", 0, paced=True)
        steps_done(place, "parts", 5)
        stop(run)
        port = free_port()
        run = place.coordinator("resume", "parts", "--nodes", 1, "--listen", f"127.0.0.1:{port}", paced=True)
        wait_for(run, "0/1 nodes joined")
        node = place.node(port, *GPU)
        more_steps(place, "parts", 5)
        stop(run)
        check(IN_USE.search(node.log.read_text()), node.log.read_text())
        finish(place.coordinator("resume", "parts", "--standalone", 0))
        check_whole(place, "parts", "cpu")


def lost_card() -> None:
    """It is lost after its proof, in the middle of the run."""
    with small(epochs=12) as place:
        on_cpu(place)
        for cpu_nodes in (0, 1):
            log = on_device(place, f"lost-{cpu_nodes}", cpu_nodes, lost_after_launches=LAUNCHES_BEFORE_LOSS)
            check(log.count(FALLBACK) == 1, log)
            events = place.events(f"lost-{cpu_nodes}")
            check(len(re.findall(r"warning: node \S+: computing on the CPU instead of gpu:0", events)) == 1, events)
        for nodes, who in ((0, ""), (1, "node n1: ")):
            out, faults = f"own-{nodes}", card(lost_after_launches=LAUNCHES_BEFORE_LOSS)
            run = place.coordinator("train", "run.json", "--out", out, "--standalone", nodes, *GPU, env=faults)
            for text in (finish(run)[1], place.events(out)):
                for notice in ("opening gpu; ", "computing on gpu:0 (", "computing on the CPU instead of gpu:0"):
                    check(text.count(notice) == text.count(who + notice) == 1, text)


def full_card() -> None:
    """The model does not fit on one of two cards."""
    with small() as place:
        on_cpu(place)
        for nodes, full in ((0, 0), ("auto", 0), ("auto", 1)):
            out, faults = f"run-{nodes}-{full}", card(cards=2, faulty_card=full, taken_mib=4090)
            run = place.coordinator("train", "run.json", "--out", out, "--standalone", nodes, *GPU, env=faults)
            log = finish(run)[1]
            check(IN_USE.findall(log) == [f"gpu:{1 - full}"], log)
            check(log.count(f"instead of gpu:{full} (") == (nodes == "auto"), log)
            check_whole(place, out, "cpu")
        finish(place.coordinator("eval", "cpu", *GPU, env=card(cards=2, faulty_card=0, taken_mib=4090)))
        words = ("train", "run.json", "--out", "none", "--standalone", "auto", *GPU)
        error = finish(place.coordinator(*words, env=card(cards=2, taken_mib=4090)), 3)[1]
        one_line(error, "cannot use gpu:", '"cpu" or "auto"')


def refusals() -> None:
    with small() as place:
        run, port = listen(place, "run", 1)
        one_line(finish(place.node(port, "--device", "tpu"), 2)[1], "--device: expected .*, got tpu")
        one_line(finish(place.node(port, "--device", "gpu:1"), 3)[1], "--device gpu:1: this machine has 1 card")
        one_line(finish(place.node(port, *GPU, env=card(cards=0)), 3)[1], "--device gpu: ")
        one_line(finish(place.node(port, *GPU, env=card(wrong_bits=1)), 3)[1], "cannot use gpu:0 .*bits")
        check("1/1 nodes joined" not in run.log.read_text(), run.log.read_text())
        node = place.node(port, "--device", "auto", env=card(cards=0))
        finish(run)
        check("computing on" not in finish(node)[1], node.log.read_text())
        one_line(finish(place.coordinator("eval", "run", *GPU, env=card(wrong_bits=1)), 3)[1], "gpu:0 .*bits")
        one_line(finish(place.coordinator("eval", "run", "--device", "gpu:1"), 3)[1], "gpu:1: this machine has 1 card")

        federated.configure(place)
        run, port = listen(place, "federated", 1)
        site = place.node(
            port, *federated.TRUSTING, "--offer", "train-images.gz,train-labels.gz", *GPU, env=card(wrong_bits=1)
        )
        one_line(finish(site, 3)[1], "cannot use gpu:0 .*bits")
        check("1/1 nodes joined" not in run.log.read_text(), run.log.read_text())


def status() -> None:
    """The status of a live run shows the card of the node that has one."""
    with small(epochs=ENDLESS) as place:
        run, port = listen(place, "run", 2, *ALL_NODES)
        place.node(port, "--name", "card", *GPU)
        place.node(port, "--name", "plain", *CPU)
        steps_done(place, "run", 1)

        def show(*words: str) -> str:
            command = [str(BIN / "gradwire-coordinator"), "status", str(place.path / "run"), *words]
            return subprocess.run(command, capture_output=True, text=True, check=True, timeout=30).stdout

        def nodes() -> dict[str, dict[str, object]]:
            return {node["name"]: node for node in json.loads(show("--json"))["nodes"]}

        wait_until(lambda: nodes()["card"].get("card_load"), "the card's load")
        check("card" not in nodes()["plain"], nodes())
        text = " ".join(show().split())
        check(re.search(r"card: gpu:\d+ \(.+\), memory [\d.]+ of [\d.]+ GiB, load \d+ %", text), text)
        stop_and_compare(place, run, "run")


def cluster() -> None:
    """A small LeNet on one device and two CPUs, at 5 % loss. The node with the device is killed, and returns."""
    with Place(train=256, test=64, epochs=ENDLESS, batch=64, leaf=8, optimizer={"name": "adam", "lr": 0.01}) as place:
        layers = [{"conv": 3, "kernel": 5, "pad": 2}, "tanh", {"max_pool": 2}, {"dense": 12}, "tanh", {"dense": 5}]
        place.config["model"] |= {"input": [10, 10], "layers": layers}
        place.write()
        run, port = listen(place, "run", 3, *ALL_NODES, "--impair", "loss=5%")

        def start(name: str, *device: str) -> Process:
            node: Process = place.node(port, "--name", name, "--impair", "loss=5%", *device)
            return node

        def wait_for_share(name: str) -> None:
            wait_until(lambda: shares(place, "run").get(name, 0) > 0, f"a share for {name}")
            more_steps(place, "run", 10)

        nodes = [start("card", *GPU), start("left", *CPU), start("right", *CPU)]
        steps_done(place, "run", 1)
        wait_for_share("card")
        nodes[0].kill()
        wait_until(lambda: "lost node=card" in place.events("run") and "card" not in shares(place, "run"), "the loss")
        more_steps(place, "run", 10)
        returned = start("card", *GPU)
        wait_for_share("card")
        stop_and_compare(place, run, "run")
        log = returned.log.read_text()
        check(IN_USE.search(log) and "instead of" not in log, log)


if __name__ == "__main__":
    cases = (
        sync,
        strategies,
        replays,
        opencl,
        federation,
        federated_regression,
        benchmark,
        evaluation,
        divergence,
        stop_and_resume,
        lost_card,
        full_card,
        refusals,
        status,
        cluster,
    )
    main({case.__name__: case for case in cases})
