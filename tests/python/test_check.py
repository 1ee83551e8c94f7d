# SPDX-License-Identifier: MIT
"""`gradwire check` passes on a sound machine, and each of its checks fails when its fault is planted."""
import importlib.util
import json
import math
import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

if not all(map(importlib.util.find_spec, ("transformers", "peft"))):
    print("skipped: GRADWIRE_PYTHON lacks transformers or peft")
    sys.exit(77)
os.environ.update(HF_HUB_OFFLINE="1", HF_HUB_DISABLE_PROGRESS_BARS="1", OMP_NUM_THREADS="1")

import standin
import torch
from gradwire._check import _language as _check_language
from gradwire._check._job import OUT, write_job
from gradwire._check._language import LanguageChecks
from gradwire._check._reference import Reference
from gradwire._check._results import (
    FAILED,
    GRADIENT_CHECKS,
    GROUP_CHECKS,
    LANGUAGE_CHECKS,
    PASSED,
    SKIPPED,
    Results,
    Verdict,
    combined,
    compared,
)
from gradwire.torch._lm import _row_blocks, _whole
from gradwire.torch._lm._arithmetic import Arithmetic, scale_gradient
from standin_cards import Card, environment

WITH_4_BITS = {"4 bits", "4-bit streaming", "4-bit generation", "4-bit experts"}
UNAVAILABLE = set() if importlib.util.find_spec("bitsandbytes") else WITH_4_BITS
WITHOUT_TRANSFORMERS = "import sys; sys.modules['transformers'] = None\n"
ONE_PROCESS_IS_SLOW = """
import time
from standin_imports import after_import

def slow_down(module):
    step = module.Elastic.step

    def slow_step(run):
        time.sleep(0.5 * (run.mode == "local" and sys.argv[1] == "0"))
        return step(run)

    module.Elastic.step = slow_step

after_import("gradwire.torch.elastic", slow_down)
"""
STEPS_ARE_TOO_SHORT = """
from standin_imports import after_import

def shorten_steps(module):
    init = module.Elastic.__init__

    def with_lower_rate(run, model, optimizer, **options):
        for group in optimizer.param_groups:
            group["lr"] /= 8
        init(run, model, optimizer, **options)

    module.Elastic.__init__ = with_lower_rate

after_import("gradwire.torch.elastic", shorten_steps)
"""
STEPS_ARE_TOO_LONG = STEPS_ARE_TOO_SHORT.replace("/= 8", "*= 2")
A_WEIGHT_IS_HUGE = """
from standin_imports import after_import

def spoil_a_bias(module):
    init = module.Elastic.__init__

    def with_huge_bias(run, model, *arguments, **options):
        model[0].bias.data[0] = 1e4  # the next layer is a tanh, so the loss hardly shows it
        init(run, model, *arguments, **options)

    module.Elastic.__init__ = with_huge_bias

after_import("gradwire.torch.elastic", spoil_a_bias)
"""
NOTHING_IS_EXCHANGED = """
from standin_imports import after_import

def skip_reductions(torch):
    torch.distributed.all_reduce = lambda tensor: None
    torch.nn.parallel.DistributedDataParallel.forward = lambda self, inputs: self.module(inputs)

def train_alone(module):
    init = module.Elastic.__init__
    module.Elastic.__init__ = lambda *arguments, join, **options: init(*arguments, **options)

def lose_gradients(_):
    import torch

    backward = torch.autograd.backward

    def from_zeros(tensors, gradients=None, *arguments, **options):
        zeros = torch.utils._pytree.tree_map_only(torch.Tensor, torch.zeros_like, gradients)
        backward(tensors, zeros, *arguments, **options)

    torch.autograd.backward = from_zeros

after_import("torch", skip_reductions)
after_import("gradwire.torch.elastic", train_alone)
after_import("gradwire.torch.split", lose_gradients)
"""

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

PLAIN, _, ON_ONE_DEVICE = manual.commands("troubleshooting#check-a-gpu")


class Case(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))


class Command(Case):
    def check(self, code, *flags, cards, preload=""):
        """Returns the output, and the status of each check that needs PyTorch."""
        script = self.root / "preload.py"
        script.write_text(preload)
        done = subprocess.run([sys.executable, "-m", "gradwire", "check", *flags], text=True, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT,
                              env={**os.environ, **environment(*cards), "STANDIN_PRELOAD": str(script)})
        self.assertEqual(done.returncode, code, done.stdout)
        rows = re.findall(r"^(ok|FAILED|skipped) +(.+?)  ", done.stdout, re.MULTILINE)
        return done.stdout, {name: status for status, name in rows if not name.startswith("built-in")}

    def test_all_checks_pass_on_the_usable_gpus(self):
        cards = [Card("Too old", has_kernels=False), Card("First"), Card("Second", has_bfloat16=False)]
        output, statuses = self.check(0, *PLAIN[2:], cards=cards)
        self.assertEqual(statuses, {name: SKIPPED if name in UNAVAILABLE else PASSED
                                    for name in (*GROUP_CHECKS, *LANGUAGE_CHECKS)})
        self.assertRegex(output, "(?s)Too old .* is not used.*process 0: standin:0, First.*1: standin:1, Second")
        self.assertRegex(output, r"ran on First in bfloat16.*\nspeed: [1-9][\d,]* tokens/s; the estimate is [1-9]")

    def test_the_cpu_passes_without_transformers(self):
        output, statuses = self.check(0, *ON_ONE_DEVICE[2:-1], "cpu", cards=[Card()], preload=WITHOUT_TRANSFORMERS)
        self.assertEqual(statuses, {**dict.fromkeys(GROUP_CHECKS, PASSED), "finetune": SKIPPED})
        self.assertIn("pip install transformers", output)

    def test_processes_of_very_different_speeds_pass(self):
        """In rounds, the faster one then takes far more steps than the plain loop."""
        preload = WITHOUT_TRANSFORMERS + ONE_PROCESS_IS_SLOW
        _, statuses = self.check(0, "--device", "cpu", cards=[Card()], preload=preload)
        self.assertEqual(statuses["Elastic local"], PASSED)

    def test_each_check_of_elastic_fails_on_a_wrong_result(self):
        for fault in (STEPS_ARE_TOO_SHORT, STEPS_ARE_TOO_LONG, A_WEIGHT_IS_HUGE):
            output, _ = self.check(1, "--device", "cpu", cards=[Card()], preload=WITHOUT_TRANSFORMERS + fault)
            for name in ("sync", "bfloat16", "local"):
                self.assertRegex(output, f"FAILED +Elastic {name} +differs")

    def test_each_check_of_the_group_fails_when_nothing_is_exchanged(self):
        preload = WITHOUT_TRANSFORMERS + NOTHING_IS_EXCHANGED
        output, _ = self.check(1, "--device", "standin", cards=[Card()], preload=preload)
        for name in GROUP_CHECKS:
            self.assertRegex(output, f"FAILED +{name} +{'nothing that process' if 'Elastic' in name else 'differs'}")

    def test_a_check_needs_the_same_good_result_from_every_process(self):
        good = {"check": compared(0, 0)}
        self.assertEqual(combined("check", [good, good]).status, PASSED)
        for other in ({}, {"check": compared(math.nan, 1)}, {"check": Verdict(PASSED, "", checksum=1)}):
            self.assertEqual(combined("check", [good, other]).status, FAILED)


class LanguageModel(Case):
    def setUp(self):
        super().setUp()
        write_job(self.root)
        self.checks = LanguageChecks(self.root, standin.DEVICE)

    def assert_failing(self, *names, passing):
        for name in {*names, passing} - UNAVAILABLE:
            verdict = self.checks.gradient(name)
            self.assertEqual(verdict.status, PASSED if name == passing else FAILED, (name, verdict))

    def test_a_cpu_and_an_old_card_skip_only_what_they_never_use(self):
        self.enterContext(standin.without_bfloat16())
        for device, unused in ((torch.device("cpu"), {"float16", "offloading"}), (standin.DEVICE, set())):
            checks = LanguageChecks(self.root, device)
            for name in set(GRADIENT_CHECKS) - UNAVAILABLE - {"bfloat16"}:
                self.assertEqual(checks.gradient(name).status, SKIPPED if name in unused else PASSED, name)
        self.assertEqual(checks.gradient("bfloat16").status, SKIPPED)

    def test_a_kernel_that_is_wrong_in_one_type(self):
        silu = torch.nn.functional.silu
        for name in ("float32", "bfloat16"):
            def wrong_silu(x, *_, name=name, **__):
                return x.relu() if not x.is_cpu and x.dtype == getattr(torch, name) else silu(x)

            with mock.patch("torch.nn.functional.silu", wrong_silu):
                self.assert_failing(name, passing="float16")

    def test_a_loss_scale_that_stays_in_the_gradient_or_always_overflows(self):
        with mock.patch.object(Arithmetic, "unscale"):
            self.assert_failing("float16", passing="bfloat16")
        with mock.patch.object(Arithmetic, "unscale", lambda _, parameters: parameters[0].grad.fill_(math.inf)):
            self.assertIn("had to change to float32", self.checks.gradient("float16").text)

    @unittest.skipIf(UNAVAILABLE, "needs bitsandbytes")
    def test_4_bits_that_the_device_restores_wrongly(self):
        from bitsandbytes.functional import dequantize_4bit

        def reversed_on_device(codes, state):
            return dequantize_4bit(codes if codes.is_cpu else codes.flip(0), state)

        with mock.patch("bitsandbytes.functional.dequantize_4bit", reversed_on_device):
            self.assert_failing(*WITH_4_BITS, passing="streaming")

    def test_recomputation_that_loses_part_of_the_gradient(self):
        recomputed = _whole.recomputed
        for name, other in (("recomputation", "offloading"), ("offloading", "recomputation")):
            def lossy(*arguments, offloads, name=name, **options):
                is_hit = offloads == (name == "offloading")
                return scale_gradient(recomputed(*arguments, offloads=offloads, **options), 0.9 if is_hit else 1)

            with mock.patch.object(_whole, "recomputed", lossy):
                self.assert_failing(name, passing=other)

    def test_streamed_weights_that_are_overwritten(self):
        loss = _whole.WholeModel.loss

        def after_overwriting(whole, batch):
            for name, tensor in whole.model.tensors().items():
                if tensor.is_cpu and "layers.1.mlp.up_proj" in name:
                    tensor.data = whole.model.tensor(name.replace("layers.1", "layers.0"))
            return loss(whole, batch)

        with mock.patch.object(_whole.WholeModel, "loss", after_overwriting):
            self.assert_failing("streaming", "4-bit streaming", passing="offloading")

    def test_a_device_on_which_a_hybrid_loses_its_state(self):
        by_segments = _row_blocks.delta_rule_by_segments

        def forgetting(layout, rule, *vectors, **options):
            def without_state(*arguments, initial_state, **further):
                return rule(*arguments, **further)

            return by_segments(layout, rule if vectors[0].is_cpu else without_state, *vectors, **options)

        with mock.patch.object(_row_blocks, "delta_rule_by_segments", forgetting):
            self.assert_failing("hybrid", passing="shared prefix")

    def write_report(self, **figures):
        (self.root / OUT).mkdir(exist_ok=True)
        (self.root / OUT / "report.json").write_text(json.dumps({"member": figures}))

    def test_an_adapter_that_has_missed_a_step_or_the_device(self):
        reference = Reference(self.root)
        del reference.batches[0]
        reference._train(model := reference.model())
        model.save_pretrained(self.root / OUT / "adapter")
        for device, text in ((Card().name, "differs by"), ("CPU", "has trained on the CPU")):
            self.write_report(device=device)
            self.assertRegex(" ".join(self.checks.adapter()[:2]), f"FAILED .*{text}")

    def test_a_peak_above_the_plan(self):
        self.write_report(peak_bytes=2 << 30, estimated_bytes=1 << 30)
        self.assertEqual(self.checks.peak_memory().status, FAILED)

    def test_a_command_that_fails(self):
        with mock.patch.object(_check_language, "GRADIENT_CHECKS", ()):
            _check_language.main(self.root, "failed with exit code 1")
        self.assertEqual(combined("finetune", [Results(self.root, "language").read()]).status, FAILED)


if __name__ == "__main__":
    unittest.main()
