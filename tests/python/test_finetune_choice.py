# SPDX-License-Identifier: MIT
"""What `gradwire finetune` plans for published models on people's cards."""
import functools
import math
import sys
import unittest
from pathlib import Path
from unittest import mock

from lm_case import Case, lora_for, saved

# isort: split
import transformers
from gradwire import InputError
from gradwire._devices import Device
from gradwire.finetune.plan import _choice
from gradwire.finetune.plan._context import fitting_context
from gradwire.finetune._settings import Settings, checked, why_unusable
from gradwire.finetune.train._training import planner_of
from gradwire.torch._lm import _footprint
from gradwire.torch._lm._files import read_config
from gradwire.torch.split import Estimate

SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tools/bench/finetune"))
import cards  # noqa: E402

WANTED = Settings(samples=800, batch=8, micro_batch=0, lr=5e-4, rank=8)
SMALL, LARGE = "Llama 3.2 1B", "Llama 3.1 8B"


def gpu(gib, has_bfloat16=True):
    return Device("cuda", f"GPU {gib}", int(gib * 2**30), has_bfloat16)


def cpu(gib):
    return Device("cpu", "CPU", int(gib * 2**30), False)


@functools.cache
def measured(name, tokens):
    settings = _choice.measured(WANTED, _choice.Task(cards.config_of(name), tokens, tokens, []))
    return settings._replace(process_bytes=800 << 20)


def plan(name, *devices, tokens=2048, **wanted):
    """Returns the choice, the first device's method, and the explanation."""
    task = _choice.Task(cards.config_of(name), min(tokens, 400), tokens, devices)
    choice = _choice.choose_anew(measured(name, tokens)._replace(**wanted), task)
    checked(choice.settings._asdict())
    with mock.patch.object(_choice, "measure_flops", return_value=1e13):
        return choice, planner_of(choice.settings, devices[0]).choose(), _choice.explain(choice, task)


class Plans(Case):
    def test_each_cpu_of_a_new_run_computes_in_its_fastest_type(self):
        newer, older = cpu(16)._replace(has_bfloat16=True), cpu(16)
        choice, _, text = plan(SMALL, newer, older, has_cpu_bfloat16=True)
        self.assertRegex(text, "free: bfloat16, .*\n.*free: float32, ")
        least = choice.settings.least_memory
        self.assertLess(least["bfloat16 cpu"], least["cpu"])
        self.assertEqual(str(plan(SMALL, newer)[1].dtype), "torch.float32")  # as in a run of release 0.8.0

    def test_an_8b_model_fits_an_8_gb_card_in_4_bits_without_streaming(self):
        for card, dtype in ((gpu(7), "bfloat16"), (gpu(7, has_bfloat16=False), "float16")):
            _, method, text = plan(LARGE, card)
            self.assertEqual(method.streamed_bytes, 0)
            self.assertRegex(text, f"(?s)^training on 1 .*has 4 bits .*because GPU 7 would .*free: {dtype},")
        self.assertTrue(plan(LARGE, gpu(3.5))[1].streamed_bytes)
        self.assertTrue(plan(LARGE, gpu(7), precision="bfloat16")[1].streamed_bytes)
        self.assertEqual(plan(LARGE, gpu(23))[0].settings.precision, "auto")

    def test_mode_local_rules_out_split_and_may_be_taken_up_by_an_unfinished_run(self):
        with mock.patch.object(_choice, "_is_pipeline_faster", return_value=True):
            self.assertRegex(plan(SMALL, gpu(7), gpu(7), mode="local")[2], "(?s)^Elastic.*mode local")
        earlier, task = plan(SMALL, gpu(7))[0].settings, _choice.Task(cards.config_of(SMALL), 400, 2048, [gpu(7)])
        wanted = earlier._replace(mode="local")
        self.assertEqual(_choice._resume(wanted, task, earlier).settings, wanted)
        with self.assertRaisesRegex(InputError, "leave out --mode"):
            _choice._resume(wanted, task, earlier._replace(split=True))

    def test_the_expected_time_includes_loading_and_both_validations(self):
        choice = plan(LARGE, gpu(23))[0]
        task = _choice.Task(cards.config_of(LARGE), 400, 2048, [gpu(23)], measuring_samples=80)
        with mock.patch.object(_choice, "_elastic_step_s", return_value=0.5):
            self.assertIn("about 92 s", _choice.explain(choice, task))  # 100 + 2 x 10 steps, and 32 s for the weights

    def test_the_default_context_is_the_longest_that_needs_no_concession(self):
        def choose(card, tokens):
            """Scales one footprint, since measuring each takes a second."""
            settings = measured(LARGE, 2048)
            scaled = {name: size * tokens // 2048 for name, size in settings.footprint.items()
                      if name.startswith(("tokens", "kept", "peak"))}
            task = _choice.Task(cards.config_of(LARGE), 400, tokens, [card])
            return _choice.choose_anew(settings._replace(footprint=settings.footprint | scaled), task)

        def context(card, longest):
            return fitting_context(longest, functools.partial(choose, card), [card])

        self.assertEqual([context(gpu(23), 3000), context(gpu(1), 3000), context(gpu(1), 700)], [3000, 1024, 700])
        found = context(gpu(23), 100_000)
        self.assertEqual([choose(gpu(23), tokens).settings.precision for tokens in (found, 2 * found)], ["auto", "nf4"])
        self.assertIn(context(gpu(7), 100_000), range(2048, found))

    def test_a_weak_device_changes_nothing_for_the_others(self):
        alone = plan(LARGE, gpu(23))[0].settings
        for weak in (cpu(1), gpu(2, has_bfloat16=False)):
            choice, _, text = plan(LARGE, weak, gpu(23))
            self.assertEqual(choice.settings, alone)
            self.assertIn(f"{weak.name} cannot help: {why_unusable(alone, weak)}", text)
        self.assertEqual(plan(LARGE, gpu(23), cpu(8), gpu(4))[0].settings, alone)

    def test_what_does_not_fit_says_how_much_is_missing(self):
        choice, _, text = plan(LARGE, gpu(2))
        self.assertFalse(choice.fits)
        self.assertRegex(text, "MiB of memory is missing: .* GPU 2 has 2.0 GiB free")

    def test_a_cpu_takes_4_bits_only_if_it_would_stream_from_the_disk(self):
        for free, precision in ((16 << 30, "auto"), (2 << 30, "nf4")):
            with mock.patch.object(_choice, "free_host_bytes", return_value=free):
                choice = plan(SMALL, cpu(2), tokens=256)[0]
            self.assertEqual((choice.fits, choice.settings.precision), (True, precision))

    def test_split_comes_only_if_it_is_faster_or_nothing_else_fits(self):
        with mock.patch.object(_choice, "estimate", return_value=Estimate(0, {}, "", 1, [1], math.nan, 0)):
            self.assertFalse(plan(LARGE, gpu(7), gpu(11))[0].settings.split)
            self.assertFalse(plan(LARGE, gpu(6), gpu(6))[0].settings.split)  # they stream little
            self.assertTrue(plan(LARGE, gpu(3), gpu(3), gpu(3), batch=3)[0].settings.split)  # few tokens for each copy
            self.assertTrue(plan(LARGE, gpu(2.5), gpu(2.5))[0].settings.split)

    def test_a_run_resumes_with_other_ways_to_compute_but_not_with_other_weights(self):
        task = _choice.Task(read_config(str(saved("llama"))), 10, 12, [gpu(1)], opening=4)
        earlier = _choice.choose(WANTED, task).settings
        self.assertEqual(_choice.choose(WANTED, task, earlier).settings, earlier)
        now = _choice.choose(WANTED._replace(micro_batch=1, precision="float32", split=True), task, earlier).settings
        self.assertEqual((now.shares_openings, now.samples_max, now.precision, now.split), (True, 1, "float32", False))
        in_4_bits = earlier._replace(precision="nf4")
        self.assertEqual(_choice.choose(WANTED, task, in_4_bits).settings.precision, "nf4")
        for precision, stored in (("nf4", earlier), ("bfloat16", in_4_bits)):
            self.assertRaisesRegex(InputError, "changes what is learned", _choice.choose,
                                   WANTED._replace(precision=precision), task, stored)

    def test_a_checkpoint_in_4_bits_cannot_be_trained_whole(self):
        config = transformers.LlamaConfig(quantization_config={"load_in_4bit": True})
        self.assertRaisesRegex(InputError, "files are in 4 bits", _choice.choose,
                               WANTED._replace(rank=0, precision="float32"), _choice.Task(config, 1, 1, [gpu(1)]))

    def test_a_model_that_cannot_be_traced_is_overestimated(self):
        arguments = read_config(str(saved("llama"))), lora_for(saved("llama")), 12
        traced = _footprint.measure_footprint(*arguments)
        with mock.patch.object(_footprint._Tracer, "run", side_effect=RuntimeError):
            guessed = _footprint.measure_footprint(*arguments)
        self.assertGreater(guessed.kept_16, traced.kept_16)
        self.assertGreater(guessed.peak_32, traced.peak_32)

    def test_the_guide_has_the_planners_row_for_the_8b_model(self):
        self.assertIn(cards.row(LARGE), (SOURCE / "docs/guide/finetune.md").read_text().splitlines())


if __name__ == "__main__":
    unittest.main()
