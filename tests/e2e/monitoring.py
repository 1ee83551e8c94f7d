#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""status, top, stop and drain.  Nodes run under --cpu-limit, so that watching them costs little CPU time."""
import json
import math
import os
import re
import shlex
import shutil
import signal
import socket
import stat
import subprocess
import time

from gradwire import (
    ALL_NODES,
    COORDINATOR,
    ENDLESS,
    PATIENCE,
    ROOT,
    Place,
    check,
    finish,
    listen,
    main,
    more_steps,
    one_line,
    steps_done,
    stop_and_compare,
    wait_for,
)

POSITIVE = ("gflops", "step_p50_s", "step_p99_s", "wait_share", "cpu_cores", "resident_bytes", "free_bytes",
            "goodput_in_bytes_per_s", "goodput_out_bytes_per_s", "rtt_s")
SLOW = ("--cpu-limit", 1)


def command(place, *words, expect=0):
    return finish(place.coordinator(*words), expect)[expect != 0]


def status(place, out):
    return json.loads(command(place, "status", out, "--json"))


def until(read, condition):
    end = time.monotonic() + PATIENCE
    while not condition(value := read()):
        check(time.monotonic() < end, f"still: {value}")
        time.sleep(0.3)
    return value


def watch(place, out, condition):
    return until(lambda: status(place, out), condition)


def check_curves(place, out):
    """run.jsonl is the oracle."""
    shown, first = status(place, out), 0
    losses = [step["loss"] for step in place.steps(out)]
    for end, *values in shown["curves"]["loss"]:
        part, first = losses[first:end], end
        check(all(map(math.isclose, values, (sum(part) / len(part), min(part), max(part)))), f"point at {end}")
    check(first == shown["step"] == len(losses) and len(shown["curves"]["loss"]) <= 512, f"ends at {first}")
    return shown


def metrics_and_drain():
    with Place(epochs=ENDLESS) as place:
        run, port = listen(place, "a", 3, *ALL_NODES)
        check(status(place, "a")["bottleneck"]["kind"] == "nodes", "gathering")
        nodes = [place.node(port, "--name", name, *SLOW) for name in ("one", "twin", "twin")]
        shown = watch(place, "a", lambda s: s["throughput"] and len(s["links"]) >= 10 and
                      all(node[key] for node in s["nodes"] for key in POSITIVE))
        check(abs(sum(shown["split"].values()) - 1) < 0.01 and shown["pid"] == run.pid, shown)
        check(stat.S_IMODE((place.path / "a/control.sock").stat().st_mode) == 0o600, "the socket's mode")
        one_line(command(place, "drain", "a", "x\x1b", expect=2), r"no node x\? .*one twin twin")
        one_line(command(place, "drain", "a", "twin", expect=2), "2 nodes are named twin.* 127.0.0.1:")
        check(command(place, "drain", "a", "one") == "one has left\n", "drain")
        check("drained" in finish(nodes[0])[1], "the node's reason")
        command(place, "drain", "a", shown["nodes"][1]["address"])
        one_line(command(place, "drain", "a", "twin", expect=2), "would leave 0 nodes")
        stop_and_compare(place, run, "a")
        saved = status(place, "a")
        check([node["state"] for node in saved["nodes"]] == ["left", "left", "active"], saved["nodes"])
        check(saved["state"] == "stopped" and not saved["live"] and saved["nodes"][2]["gflops"], saved)

        run, port = listen(place, "b", 2, "--set", "cluster.dead_ms=60000")
        frozen = place.node(port, "--name", "frozen")
        wait_for(run, "1/2 nodes joined")
        frozen.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, frozen.pid, os.WSTOPPED)
        drain = place.coordinator("drain", "b", "frozen")
        watch(place, "b", lambda s: s["nodes"][0]["state"] == "draining")
        run.kill()
        check("has left" not in finish(drain, 1)[0], "drain after a kill")


def stop_kill_resume():
    out = "d" * 200 + "/\u009b31mé"
    with Place(epochs=ENDLESS) as place:
        run = place.coordinator("train", "run.json", "--out", out, "--standalone", 0, "--threads", 1)
        steps_done(place, out, 600)
        watch(place, out, lambda s: s["nodes"] and s["nodes"][0]["gflops"])
        directory = os.open(place.path / out, os.O_PATH)
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as silent, \
             socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as deaf:
            for viewer in (silent, deaf):
                viewer.connect(f"/proc/self/fd/{directory}/control.sock")
            deaf.send(b"status 7")
            more_steps(place, out)
            check("/??31mé: stopped" in command(place, "stop", out), "stop")
            check(place.summary(out)["outcome"] == "stopped", "stop returned early")
            finish(run, 4)
        os.close(directory)
        check("nothing to stop" in command(place, "stop", out), "a second stop")
        check_curves(place, out)
        run = place.coordinator("resume", out, "--standalone", 0, "--threads", 1)
        more_steps(place, out)
        run.kill()
        run.wait()
        check((place.path / out / "control.sock").exists(), "no stale socket")
        check(status(place, out)["state"] == "interrupted", "after a kill")
        one_line(command(place, "drain", out, "n1", expect=1), "no coordinator is running")
        run = place.coordinator("resume", out, "--standalone", 0, "--threads", 1)
        more_steps(place, out)
        command(place, "stop", out)
        finish(run, 4)
        curve = status(place, out)["curves"]["loss"]
        ends = [point[0] for point in curve]
        check(ends == sorted(set(ends)) and ends[-1] == place.summary(out)["steps"], ends)
        check(curve[0][3] >= place.steps(out)[0]["loss"] - 1e-9, "the steps before the resume are missing")


def resumed_run_gathers():
    with Place(epochs=ENDLESS) as place:
        run, port = listen(place, "a", 1, paced=True)
        place.node(port, "--name", "holder")
        steps_done(place, "a", 30)
        run.kill()
        run.wait()
        run = place.coordinator("resume", "a", "--listen", f"127.0.0.1:{port}", "--nodes", 2)
        wait_for(run, "1/2 nodes joined")
        watch(place, "a", lambda s: s["nodes"])
        one_line(command(place, "drain", "a", "holder", expect=2), "may hold steps that no checkpoint has")
        command(place, "stop", "a")
        finish(run, 4)


def drain_as_the_run_begins():
    with Place(epochs=ENDLESS) as place:
        run, port = listen(place, "a", 1)
        place.node(port, "--name", "only", *SLOW)
        wait_for(run, "1/1 nodes joined")
        one_line(command(place, "drain", "a", "only", expect=2), "would leave 0 nodes")


def killed_while_stopping():
    """An unfinished request keeps the service from ending."""
    with Place(train=64, test=1) as place:
        place.train("model", "--standalone", 0)
        run = place.coordinator("serve", "--standalone", 0, "--out", "a", "--model", "m=model", "--http", ":0")
        port = int(re.search(rb"127\.0\.0\.1:(\d+)", run.stdout.readline())[1])
        with socket.create_connection(("127.0.0.1", port)) as client:
            client.sendall(b"POST /v2/models/m/infer HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n"
                           b"Expect: 100-continue\r\n\r\n")
            check(b" 100 " in client.recv(99), "the request was not admitted")
            stop = place.coordinator("stop", "a")
            watch(place, "a", lambda s: s["state"] == "stopping")
            run.kill()
            one_line(finish(stop, 1)[1], "was killed")


def saved_runs():
    with Place(train=64, test=1) as place:
        shutil.copytree(ROOT / "tests/compat/fixtures/finished/nesterov_cnn", place.path / "old")
        shown, accuracy = check_curves(place, "old"), place.summary("old")["test_accuracy"]
        check(shown["state"] == "done" and shown["nodes"][0]["name"] == "n1", shown)
        check(shown["test_accuracy"] == shown["curves"]["test_accuracy"][-1][1] == accuracy, shown)
        (place.path / "old/status.json").write_text("{")
        check(status(place, "old") == shown, "a damaged status.json")
        (place.path / "old/status.json").write_text(json.dumps({
            "version": 1, "log_bytes": (place.path / "old/run.jsonl").stat().st_size, "step": "x", "seconds": 1e300,
            "nodes": [3, {"name": "\x1b]0;x\x07", "rtt_s": 1e300}], "events": [{"time": -1e300, "text": "\x9b"}]}))
        text = command(place, "status", "old")
        check("?]0;x?" in text and text.replace("\n", "").isprintable(), text)
        for name in ("status", "stop", "top"):
            one_line(command(place, name, ".", expect=2), "not a run directory")
        one_line(command(place, "status", "absent", expect=2), "absent: No such file")
        one_line(command(place, "top", "old", expect=2), "needs a terminal")
        one_line(command(place, "serve", "--standalone", 0, "--out", "old", expect=2), "already contains")
        run, _ = listen(place, "a", 1)
        check("nothing was saved" in command(place, "stop", "a"), "stop while gathering")
        finish(run, 4)
        check(not (place.path / "a").exists(), "an empty run was kept")


def top():
    with Place(epochs=ENDLESS, strategy="async", workers=2, optimizer={"name": "adam"}) as place:
        def tmux(*words):
            return subprocess.run(["tmux", "-S", "tmux.sock", *words], cwd=place.path, capture_output=True,
                                  text=True, check=True).stdout

        def sees(*patterns):
            until(lambda: tmux("capture-pane", "-p"), lambda text: all(re.search(p, text) for p in patterns))

        out = "a\x1b[2J"
        (place.path / out).symlink_to("run")
        run, port = listen(place, "run", 1)
        place.node(port, "--name", "a-long-host-name-17", *SLOW)
        server = place.start("tmux", "-S", "tmux.sock", "-f", "/dev/null", "-D", stdin=subprocess.DEVNULL)
        until(lambda: subprocess.run(["tmux", "-S", "tmux.sock", "list-sessions"], cwd=place.path,
                                     capture_output=True, check=False).returncode, lambda code: code == 0)
        view = shlex.join([COORDINATOR, "top", out])
        tmux("set", "-g", "status", "off", ";", "new-session", "-d", "-x", "80", "-y", "24",
             "sh", "-c", f"trap : INT; for i in 1 2; do {view}; echo view $i: $?; read line; done")
        sees(r"^a\?\[2J: running", r"\|.*[-_']{3}", r"NODE .* STL", r"~.*-17 active( +\d\S*){12}",
             r"EVENTS\n(.*\n)*.* evaluated", r"^(.*\n){23}q: quit")
        tmux("send-keys", "q")
        sees("view 1: 0")
        watch(place, out, lambda s: s["live"] and s["nodes"][0]["staleness_steps"] > 0)
        tmux("send-keys", "Enter")
        sees("running")
        command(place, "stop", out)
        finish(run, 4)
        tmux("resize-window", "-x", "9", "-y", "3")
        sees(r"^~.*\n.*\nq: quit")
        tmux("resize-window", "-x", "120", "-y", "40")
        sees(": stopped", "a-long-host-name-17 ended")
        tmux("send-keys", "C-c")
        sees("view 2: 0")
        server.terminate()
        server.wait()


def federated():
    with Place(train=64, test=1, epochs=ENDLESS, strategy="federated", checkpoint_every=0,
               federated={"aggregation": "plain"}) as place:
        place.config["data"] = {}
        place.write()
        run, port = listen(place, "a", 2)
        offer = ("--offer", "train-images.gz,train-labels.gz", "--require-secure", 1, "--approve", "any")
        far = place.node(port, "--name", "far", "--impair", "delay=100ms", *offer)
        place.node(port, "--name", "near", *offer)
        watch(place, "a", lambda s: (s["bottleneck"]["kind"], s["bottleneck"]["node"]) == ("slow_link", "far") and
              all(node["gflops"] for node in s["nodes"]))
        for number, state in ((signal.SIGSTOP, "lost"), (signal.SIGCONT, "active")):
            far.send_signal(number)
            watch(place, "a", lambda s, state=state: [node["state"] for node in s["nodes"]] == [state, "active"])
        check(place.events("a").count("joined node=far") == 1, "a pause cost the node its connection")
        command(place, "drain", "a", "far")
        finish(far)
        more_steps(place, "a", 2)
        command(place, "stop", "a")
        finish(run, 4)
        check_curves(place, "a")


def bottlenecks():
    """Each fault is so severe that it outweighs any other load on the machine."""
    for kind, fault, size in (("slow_node", SLOW, 4096), ("slow_link", ("--impair", "delay=100ms"), 64),
                              ("lossy_link", ("--impair", "loss=20%,delay=20ms"), 64)):
        with Place(train=4096, test=1, epochs=ENDLESS, batch=size, leaf=size // 3 + 1, reduce="mesh") as place:
            _, port = listen(place, "a", 3, *ALL_NODES)
            for name in ("first", "bad", "last"):
                place.node(port, "--name", name, *(fault if name == "bad" else ()))
            watch(place, "a", lambda s, kind=kind: (s["bottleneck"]["kind"], s["bottleneck"]["node"]) == (kind, "bad"))


if __name__ == "__main__":
    main({case.__name__: case
          for case in (metrics_and_drain, stop_kill_resume, resumed_run_gathers, drain_as_the_run_begins,
                       killed_while_stopping, saved_runs, top, federated, bottlenecks)})
