# SPDX-License-Identifier: MIT
"""Runs the README's commands at full size in a clone of the last commit, and checks the results that it shows.

It needs root and two idle cores. Only the placeholders are replaced, and tools/install gets a temporary prefix.
tools/test is left to the gate. The examples run in a network namespace that has only loopback.
With the names of examples as arguments, it runs just those, in the current directory and network.
"""

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

LIMIT_S = 3600  # only ends a hang
ISOLATED = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
DOWNLOAD = """import sys, huggingface_hub
huggingface_hub.snapshot_download(sys.argv[1], allow_patterns=["*.json", "*.txt", "*.jinja", "*.safetensors"])"""


@contextlib.contextmanager
def started(words, **options):
    """The command must succeed."""
    print("==", shlex.join(words), flush=True)
    # A ticket is printed only to a pipe of the program's parent, so `timeout` cannot be in between.
    options["preexec_fn"] = lambda: signal.alarm(LIMIT_S)
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, **options) as process:
        try:
            yield process
            print(process.stdout.read(), end="", flush=True)
            assert process.wait() == 0, f"{words} exited with {process.returncode}"
        finally:
            process.terminate()


def run(words):
    with started(words) as process:
        output = process.stdout.read()
        print(output, end="", flush=True)
    return output


def on_machine(number, words):
    """A core of its own stands in for a machine."""
    return ["taskset", "--cpu-list", str(sorted(os.sched_getaffinity(0))[number]), *words]


def assert_shown(text):
    assert text in manual.opening("README"), f"README.md does not show {text!r}"


def cluster():
    train = manual.command("README", "build/bin/gradwire-coordinator")
    with started(train, stderr=subprocess.STDOUT) as coordinator:
        ticket = next(line.split()[-1] for line in coordinator.stdout if " --join gw1" in line)
        join = manual.command("README", "build/bin/gradwire-node", {r"gw1\S+": ticket})
        with started(on_machine(0, join)), started(on_machine(1, join)):
            print(coordinator.stdout.read(), end="", flush=True)
    out = max(Path("runs").glob("cluster-*"))
    summary = json.loads((out / "summary.json").read_text())
    assert_shown(summary["weights_xxh3"])
    plans = re.findall(r" plan .* step=(\d+) nodes=(\d+)", (out / "events.log").read_text())
    ends = [int(step) for step, _ in plans[1:]] + [summary["steps"]]
    shared = sum(end - int(step) for (step, nodes), end in zip(plans, ends, strict=True) if nodes == "2")
    print(f"both nodes worked in {shared} of {summary['steps']} steps")
    assert shared > summary["steps"] / 2  # other processes can put a node on standby for a while


def finetune():
    run(manual.command("README", "gradwire finetune"))
    run(manual.command("README", "gradwire eval"))
    answers = list(map(json.loads, Path("orders/eval-answers.jsonl").read_text().splitlines()))
    before = [answer["match"] for answer in answers if answer["model"] == "base"]
    after = [answer["match"] for answer in answers if answer["model"] != "base"]
    assert sum(before) / len(before) < 0.2, before
    assert sum(after) / len(after) >= 0.8, after


EXAMPLES = {example.__name__: example for example in (cluster, finetune)}


def from_a_clone(work):
    run(["git", "clone", manual.ROOT.as_uri(), "gradwire"])
    os.chdir("gradwire")
    assert_shown(re.search(r"1 node, no loss: .*", run(manual.command("README", "tools/quickstart")))[0])
    run([*manual.command("README", "tools/install"), "--prefix", work])
    model = manual.command("README", "gradwire finetune")[2]
    run([f"{work}/lib/gradwire-env/bin/python", "-c", DOWNLOAD, model])
    os.environ.pop("PYTHONPATH", None)
    os.environ.update(PATH=f"{work}/bin:{os.environ['PATH']}", HF_HUB_OFFLINE="1")
    os.environ.update(GRADWIRE_CACHE=f"{work}/cache", XDG_STATE_HOME=f"{work}/state")
    subprocess.run([*ISOLATED, sys.executable, "-B", __file__, *EXAMPLES], check=True)


def main():
    for name in sys.argv[1:]:
        EXAMPLES[name]()
    if len(sys.argv) == 1:
        with tempfile.TemporaryDirectory(dir="/var/tmp") as work, contextlib.chdir(work):
            from_a_clone(work)


if __name__ == "__main__":
    main()
