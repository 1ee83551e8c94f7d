#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""operate.py BUILD: an elastic group of the C example, with a key, as its operator sees it."""
import contextlib
import fcntl
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "python"))
from ports import free_port  # noqa: E402

BUILD = Path(sys.argv[1])
LIMIT_S = 300  # only ends a hang
COORDINATOR, NODE = BUILD / "bin/gradwire-coordinator", BUILD / "bin/gradwire-node"
EXAMPLE = BUILD / "bin-examples/elastic_fit"
ENDLESS = "1000000"


def run(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)


class Group:
    def __init__(self, cleanup):
        self.cleanup = cleanup
        self.root = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.key, self.out = self.root / "key", self.root / "run"
        self.address, self.http = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        assert run(COORDINATOR, "keygen", self.key).returncode == 0

    def start(self, *command, **options):
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, **options)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        return process

    def coordinator(self):
        return self.start(COORDINATOR, "group", "--listen", self.address, "--nodes", "2", "--use-all-nodes",
                          "--out", self.out, "--token-file", self.key, "--http", self.http, "--impair", "delay=1ms")

    def first_status(self):
        """Asks a coordinator that is blocked on a full stderr before its event loop runs, and then kills it."""
        reader, writer = os.pipe()
        self.cleanup.callback(os.close, reader)
        self.cleanup.callback(os.close, writer)
        os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
        blocked = self.start(COORDINATOR, "group", "--listen", "127.0.0.1:0", "--out", self.out, stderr=writer)
        status = self.wait_for(0, after_step=-1, state="gathering")
        blocked.kill()
        blocked.wait()
        return status

    def member(self, epochs):
        return self.start(EXAMPLE, self.address, epochs, env={"GRADWIRE_KEY_FILE": str(self.key)},
                          stderr=subprocess.PIPE)

    def wait_for(self, members, after_step=0, state="running"):
        """Returns the status once so many are active and measured, and have gone past the step."""
        deadline = time.monotonic() + LIMIT_S
        while time.monotonic() < deadline:
            status = json.loads(run(COORDINATOR, "status", self.out, "--json").stdout or "{}")
            active = [node for node in status.get("nodes", []) if node["state"] == "active" and node["step_p50_s"]]
            if status.get("state") == state and len(active) == members and status["step"] > after_step:
                return status
            time.sleep(0.05)
        raise AssertionError(f"not {members} members after step {after_step}: {status}")


def stored_step(group):
    return int((group.out / "group.step").read_text().split()[3], 16)


def check_restart_status(group, step, mode):
    """Both the files and a restarted coordinator's first answer give the stored step and the last plan's mode."""
    with (group.out / "events.log").open("a") as events:
        events.write(f"2026-01-01T00:00:00.000Z plan view=9 step=0 nodes=2 mode={mode}\n")
    from_files = json.loads(run(COORDINATOR, "status", group.out, "--json").stdout)
    first_answer = group.first_status()
    assert first_answer["bottleneck"]["text"].startswith("Too few nodes are ready; start"), first_answer
    for status in (from_files, first_answer):
        assert (status["step"], status["strategy"]) == (step, mode), (step, mode, status)


def explain(group):
    """Returns the answer, after checking that the whole log can be read and replayed."""
    done = run(COORDINATOR, "explain", group.out, "--json")
    assert done.returncode == 0, done
    answer = json.loads(done.stdout)
    assert (answer["differing"], answer["skipped"]) == (0, 0), answer
    return answer


def operate(group):
    coordinator, members = group.coordinator(), [group.member(ENDLESS) for _ in range(2)]
    status = group.wait_for(2)
    assert status["job"] == "group" and 0 <= status["loss"] < 2, status
    working = explain(group)["decision"]["plan"]["members"]
    assert sorted(working) == sorted(node["name"] for node in status["nodes"]), working
    with urllib.request.urlopen(f"http://{group.http}/metrics", timeout=LIMIT_S) as response:
        assert re.search(r"^gradwire_\w*loss\S* \d", response.read().decode(), re.MULTILINE)

    node = [NODE, "--join", group.address, "--token-file", group.key]
    assert "an elastic group" in run(*node, "--doctor").stdout
    declined = run(*node)
    assert declined.returncode == 3 and "GRADWIRE_JOIN" in declined.stderr, declined
    keyless = run(EXAMPLE, group.address)
    assert keyless.returncode == 1 and "refused" in keyless.stderr, keyless

    while stored_step(group) == 0:
        assert coordinator.poll() is None
        time.sleep(0.05)
    coordinator.kill()
    coordinator.wait()
    killed = json.loads(run(COORDINATOR, "status", group.out, "--json").stdout)
    assert (killed["job"], killed["state"], killed["live"]) == ("group", "interrupted", False), killed
    assert killed["step"] == stored_step(group) and killed["strategy"] == status["strategy"], killed
    assert "--out" in killed["bottleneck"]["text"], killed

    with (group.out / "decisions.jsonl").open("a") as decisions:
        decisions.write('{"time":"20')
    first_plan = explain(group)["timeline"][0]

    for mode in ("split", "local", "sync"):
        check_restart_status(group, killed["step"], mode)
    coordinator = group.coordinator()
    status = group.wait_for(2, max(status["step"], killed["step"]))

    name = next(node["name"] for node in status["nodes"] if node["name"].endswith(f"-{members[0].pid}"))
    drain = run(COORDINATOR, "drain", group.out, name)
    assert drain.returncode == 0, (drain, status)
    assert "drained" in members[0].communicate(timeout=LIMIT_S)[1]
    group.wait_for(1, status["step"])

    stop = run(COORDINATOR, "stop", group.out)
    assert stop.returncode == 0 and ": stopped" in stop.stdout, stop
    assert coordinator.wait(LIMIT_S) == 4
    assert "the run is over" in members[1].communicate(timeout=LIMIT_S)[1]
    assert json.loads(run(COORDINATOR, "status", group.out, "--json").stdout)["state"] == "stopped"
    answer = explain(group)
    assert answer["timeline"][0] == first_plan and name not in answer["decision"]["plan"]["members"], answer

    # A new run in the directory takes nothing from the plans of the one that has ended.
    group.first_status()
    new_run = json.loads(run(COORDINATOR, "status", group.out, "--json").stdout)
    assert (new_run["state"], new_run["step"], new_run["strategy"]) == ("interrupted", 0, ""), new_run


def finish(group):
    coordinator, members = group.coordinator(), [group.member("5") for _ in range(2)]
    alone = run(EXAMPLE, "", "5").stdout
    assert alone.startswith("y = ")
    assert [member.communicate(timeout=LIMIT_S)[0] for member in members] == [alone] * 2
    assert coordinator.communicate(timeout=LIMIT_S)[0] == "done after 80 steps and 5000 samples\n"
    assert coordinator.returncode == 0
    answer = explain(group)
    assert all(plan["step"] < 80 for plan in [*answer["timeline"], answer["decision"]]), answer


with contextlib.ExitStack() as stack:
    shared = Group(stack)
    operate(shared)
    finish(shared)
