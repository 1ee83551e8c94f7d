# SPDX-License-Identifier: MIT
"""The real `gradwire finetune` on a simulated GPU, with a second one joined by ticket. The oracle is a plain PEFT loop.

Every run has a config that names code and kernels, an empty Hugging Face cache, and a hub that records requests.
One test starts the installed command. The others fork its processes from this one, which has the libraries imported.
"""
# ruff: noqa: E402  # The libraries read the environment when they are imported.
import contextlib
import http.server
import importlib
import json
import os
import shutil
import sys
import threading
import unittest

from gradwire._hosting.local._machine import installed_version
from standin_imports import hide_optional_libraries


class EmptyHub(http.server.BaseHTTPRequestHandler):
    """Answers every request with an error."""

    def log_message(self, *_):
        self.server.requests.append(self.requestline)


if not all(map(installed_version, ("torch", "transformers", "peft"))):
    print("skipped: this Python lacks torch, transformers or peft")
    sys.exit(77)
HUB = http.server.HTTPServer(("127.0.0.1", 0), EmptyHub)  # the hub's client reads its address when it is imported
os.environ.update(HF_ENDPOINT=f"http://127.0.0.1:{HUB.server_port}", no_proxy="127.0.0.1", HF_HUB_OFFLINE="1",
                  HF_HUB_DISABLE_PROGRESS_BARS="1", OMP_NUM_THREADS="1", CUDA_VISIBLE_DEVICES="")
os.environ.pop("USE_HUB_KERNELS", None)
hide_optional_libraries()

from children import FORK, Child
from forked_python import forking
from gradwire._check._job import ARGUMENTS, MODEL, OUT, STEPS, write_job
from gradwire._check._reference import Reference
from join_case import JoinCase, wait_until
from standin_cards import Card, environment

CARDS = {"host": Card("New card", 8 << 30), "joiner": Card("Old card", 12 << 30, has_bfloat16=False)}
FETCHING = {"auto_map": {"AutoConfig": "planted.Config", "AutoModelForCausalLM": "someone/code--planted.Model"},
            "attn_implementation": "someone/attention", "_attn_implementation": "someone/attention",
            "experts_implementation": "someone/experts", "trust_remote_code": True, "use_kernels": True}
# With this prefix, the `gradwire` on PATH replaces `python -m gradwire`.
INSTALLED = ("sh", "-c", 'shift 3 && exec gradwire "$@"', "sh")
LEAVING_STEP = 3

PRELOAD = '''
import dataclasses, gc, os, signal
from standin_imports import after_import

def ignore_timing(host):
    """By their speed, the coordinator could leave a member on standby, or let each take steps of its own."""
    run = host.Host.run

    def run_in_step(self, job):
        settings = {**job.settings, "mode": "sync"}
        return run(self, dataclasses.replace(job, settings=settings, coordinator_options=["--use-all-nodes"]))

    host.Host.run = run_in_step

def equalize_layers(profile):
    """By its measured speed, a rank of Split could get no layer with an adapter."""
    measure = profile.Profiler.seconds
    profile.Profiler.seconds = lambda *arguments: [0.1] * len(measure(*arguments))

def watch_steps(_):
    from torch.optim.optimizer import register_optimizer_step_post_hook

    def after_step(optimizer, *_):
        if "GRADWIRE_JOIN" not in os.environ:  # the process is still preparing the job
            return
        parameter = optimizer.param_groups[0]["params"][0]
        step = int(optimizer.state[parameter]["step"])
        print(f"took step {step} on {parameter.device}", flush=True)
        if step == int(os.environ["LEAVING_STEP"]):
            os.kill(os.getpid(), signal.SIGTERM)

    register_optimizer_step_post_hook(after_step)

gc.set_threshold(200_000)  # speeds up the imports
after_import("gradwire._hosting.host._host", ignore_timing)
after_import("gradwire.torch.split._profile", equalize_layers)
after_import("torch", watch_steps)
'''


def setUpModule():
    """Compiles the device before any command's time limit runs. Each command adds its own card, so a child does it."""
    compiler = FORK.Process(target=importlib.import_module, args=["standin"])
    compiler.start()
    compiler.join()
    threading.Thread(target=HUB.serve_forever, daemon=True).start()


def difference_from_reference(job, adapter):
    """Runs in a child, because a process cannot be forked after a backward pass."""
    sys.modules["bitsandbytes"] = None  # PEFT would import it, for seconds
    return Reference(job).adapter_difference(adapter)


class TwoGpus(JoinCase):
    def setUp(self):
        super().setUp()
        write_job(self.root / "plain")
        shutil.copytree(self.root / "plain", self.root / "host")
        config = json.loads((self.root / "host" / MODEL / "config.json").read_text())
        self.write({f"{MODEL}/config.json": json.dumps({**config, **FETCHING}),
                    f"{MODEL}/planted.py": f"open({str(self.root / 'code has run')!r}, 'w')"})
        (self.root / "preload.py").write_text(PRELOAD)
        HUB.requests = []
        self.is_forked = True

    def command(self, machine, *words, leaving_step=0):
        variables = {**environment(CARDS[machine]), "STANDIN_PRELOAD": str(self.root / "preload.py"),
                     "LEAVING_STEP": str(leaving_step), "GRADWIRE_BIND": "127.0.0.1:0", "HF_HUB_OFFLINE": "0",
                     "HF_HOME": str(self.root / machine / "hf")}
        if self.is_forked:
            with forking():
                return self.start(machine, *words, environment=variables)
        is_installed = installed_version("gradwire") and shutil.which("gradwire")
        return self.start(machine, *words, environment=variables, prefix=INSTALLED if is_installed else ())

    def fine_tune(self, engine, *flags, tolerance, host_leaves=False):
        """Returns the output of the host and of the joiner."""
        host = self.command("host", *ARGUMENTS, "--nodes", 2, *flags, leaving_step=LEAVING_STEP if host_leaves else 0)
        joiner = self.command("joiner", "join", "--yes", host.ticket())

        def logs():
            return f"\nthe host:\n{host.log()}\nthe joiner:\n{joiner.log()}"

        wait_until(lambda: host.process.poll() is not None or joiner.process.poll(), logs)
        self.assertEqual(host.process.poll(), 0, logs())
        last_step = f"took step {STEPS} on standin:0"
        joiner.expect(0, "training on Old card", last_step)
        host.expect(0, f"{engine} on 2 devices", "training on New card", "Old card", "took step 2 on standin:0")
        self.assertEqual(last_step not in host.log(), host_leaves, logs())

        out = self.root / "host" / OUT
        with contextlib.chdir(self.root):
            comparison = Child(self, difference_from_reference, self.root / "plain", out / "adapter")
            self.assertLess(comparison.result(), tolerance)
        report = json.loads((out / "report.json").read_text())
        self.assertLess(report["after"]["loss"], report["before"]["loss"])
        self.assertEqual(HUB.requests, [])
        self.assertFalse((self.root / "code has run").exists())
        return host.log(), joiner.log()

    def check_own_types(self, engine, *flags):
        host, joiner = self.fine_tune(engine, *flags, tolerance=0.1)
        self.assertIn("New card in bfloat16", host)
        self.assertIn("Old card in float16", joiner)
        for log in (host, joiner) if engine == "Elastic" else ():
            self.assertIn("evaluating", log)
            self.assertNotIn("validation alone", log)

    def test_elastic_with_each_card_in_its_own_type(self):
        self.is_forked = False
        self.check_own_types("Elastic")

    def test_split_with_each_card_in_its_own_type(self):
        self.check_own_types("Split", "--split")

    def test_the_joiner_finishes_under_elastic(self):
        self.fine_tune("Elastic", "--frozen-f32", tolerance=1e-3, host_leaves=True)

    def test_the_joiner_finishes_under_split(self):
        self.fine_tune("Split", "--split", "--frozen-f32", tolerance=1e-3, host_leaves=True)


if __name__ == "__main__":
    unittest.main()
