# SPDX-License-Identifier: MIT
"""Scripts that defeat the shared gradient are refused, and right ones are not."""

import contextlib
import importlib.util
import io
import random
import unittest
from unittest import mock

import numpy as np
import standin
import torch
from children import Child, forked
from elastic_case import SLOW_FOR_FLOATS, GroupCase
from gradwire import InputError
from gradwire._elastic._trial import ANNOUNCEMENT
from gradwire.torch import Elastic
from gradwire.torch.elastic._checks._findings import Findings
from torch import nn
from torch.testing import assert_close

torch.set_num_threads(1)
torch.manual_seed(0)
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use
DATA = torch.randn(64, 8)
BATCH, LATE = 8, 11
ANY_WARNING = "warning: |refused: "
CHANGED, DRIFTED = "refused: .*the gradient of .* before run.step", "refused: .*drifted apart"


class Script:
    """A right script. Its subclasses replace a part."""

    width = 16
    device = "cpu"
    calls_zero_grad = True

    def __init__(self):
        torch.manual_seed(1)
        self.model = nn.Sequential(nn.Linear(8, self.width), nn.Tanh(), nn.Linear(self.width, 8)).to(self.device)
        self.parameters = list(self.model.parameters())
        self.optimizer = torch.optim.SGD(self.parameters, 0.01)
        self.optimizer.register_step_pre_hook(lambda *_: self.before_optimizer())
        self.steps, self.is_main = 0, True

    def backward(self):
        (self.model(self.batch) - self.batch).square().mean().backward()

    def before_optimizer(self):
        pass

    def after_backward(self):
        pass

    def after_step(self):
        pass

    def plain(self, steps=14):
        for step in range(steps):
            self.steps, self.batch = step, DATA.split(BATCH)[step % BATCH]
            self.optimizer.zero_grad()
            self.backward()
            self.after_backward()
            self.optimizer.step()
            self.after_step()
        return self.model.state_dict()

    def elastic(self, steps=14, micro_batch=2, mode="sync", checkpoint=False, **options):
        """Returns what it has printed."""
        elastic = Elastic(self.model, self.optimizer, mode=mode, checkpoint=checkpoint, progress=False, **options)
        with contextlib.redirect_stderr(io.StringIO()) as log, elastic as self.run:
            for batch in self.run.batches(DATA, batch=BATCH, micro_batch=micro_batch, steps=steps, shuffle=False):
                self.steps, self.batch, self.is_main = self.run.steps, batch.to(self.device), self.run.is_main
                if self.calls_zero_grad:
                    self.optimizer.zero_grad()
                self.backward()
                self.after_backward()
                if self.run.step():
                    self.after_step()
        return log.getvalue().replace(f"gradwire: {ANNOUNCEMENT}\n", "")

    def outcome(self, **options):
        """Returns the refusal, or else what it has printed."""
        try:
            return self.elastic(**options)
        except InputError as error:
            return f"refused: {error}"


def changing(change, when=lambda script: script.steps == LATE):
    class Changing(Script):
        def after_backward(self):
            if when(self):
                change(self.parameters)

    return Changing


def clip(parameters, limit=0.01):
    nn.utils.clip_grad_norm_(parameters, limit)


class RebuildsGradient(Script):
    def before_optimizer(self):
        self.optimizer.zero_grad()
        with torch.enable_grad():
            self.backward()


class Case(GroupCase):
    def outcome(self, script, platforms=("one", "one"), **options):
        """Returns the members' refusals, or else what they have printed."""

        def member(platform):
            own = script()
            own.platform = platform
            with mock.patch("platform.machine", return_value=platform):
                return own.outcome(join=address, **options)

        address = self.coordinator(len(platforms))
        outcomes = [child.result() for child in [Child(self, member, platform) for platform in platforms]]
        return "\n".join([each for each in outcomes if each.startswith("refused: ")] or outcomes)


class Gradients(Case):
    @forked
    def test_a_change_in_one_late_step_is_refused(self):
        def clamp(parameters):
            for parameter in parameters:
                parameter.grad.data.clamp_(-0.001, 0.001)

        def assign(parameters):
            for parameter in parameters:
                parameter.grad = parameter.grad / parameter.grad.norm()

        for change in (clip, clamp, assign):
            for mode in ("auto", "sync"):
                self.assertRegex(changing(change)().outcome(mode=mode), CHANGED)
        one_layer = changing(lambda parameters: clip(parameters[2:]), lambda script: script.steps >= LATE)
        self.assertRegex(one_layer().outcome(), "the gradient of 2")

    @forked
    def test_right_scripts_get_no_warning(self):
        class Constrains(Script):
            def backward(self):
                for parameter in self.parameters:
                    parameter.data.clamp_(-0.1, 0.1)
                super().backward()
                super().backward()

        class ClipsTheStep(Script):
            def before_optimizer(self):
                clip(self.parameters)

        measures = changing(lambda parameters: clip(parameters, torch.inf))
        masks = changing(lambda parameters: [each.grad[0].zero_() for each in parameters])
        decays = changing(lambda parameters: [each.grad.add_(each.data.sign(), alpha=0.1) for each in parameters], bool)
        kinds = dict.fromkeys([Constrains, ClipsTheStep, measures, masks, decays], 2) | {changing(clip): BATCH}
        for kind, micro_batch in kinds.items():
            script = kind()
            self.assertEqual(script.elastic(micro_batch=micro_batch), "")
            assert_close(script.model.state_dict(), kind().plain())

    def test_a_member_that_is_not_the_main_one_is_refused_too(self):
        script = changing(clip, lambda script: script.steps >= LATE and not script.is_main)
        self.assertRegex(self.outcome(script, steps=LATE + 1), CHANGED)
        self.assertRegex(self.outcome(script, steps=200, mode="local", micro_batch=1), CHANGED)
        script.width = 6000  # Its gradient is sent during the backward pass.
        self.assertRegex(self.outcome(script, impair=SLOW_FOR_FLOATS), CHANGED)

    @forked
    def test_hooks_that_clip_or_step(self):
        def with_hook(register):
            script = Script()
            for parameter in script.parameters:
                register(parameter)
            return script.outcome()

        def descend(parameter):
            parameter.data.sub_(parameter.grad, alpha=0.01)
            parameter.grad = None

        def fuse_optimizer(parameter):
            optimizer = torch.optim.SGD([parameter], 0.01)
            parameter.register_post_accumulate_grad_hook(lambda _: optimizer.step())

        self.assertIn("batch whole", with_hook(lambda each: each.register_hook(lambda grad: grad.clamp(-0.1, 0.1))))
        self.assertEqual(with_hook(lambda each: each.register_hook(lambda grad: grad / 2)), "")
        self.assertIn("optimizer in a hook", with_hook(lambda each: each.register_post_accumulate_grad_hook(descend)))
        self.assertRegex(with_hook(fuse_optimizer), "refused: optimizer.step")

    @forked
    def test_the_equal_gradients_of_an_absolute_error_are_no_clipping(self):
        class Absolute(Script):
            def backward(self):
                (self.model(self.batch) - self.batch - 1).abs().mean().backward()

        script = Absolute()
        for parameter in script.parameters:
            parameter.register_hook(lambda _: None)  # as by a logger
        self.assertEqual(script.elastic(micro_batch=4), "")

    @forked
    def test_sam_is_refused_unless_it_sees_the_whole_step(self):
        class Sam(Script):
            def after_backward(self):
                kept = [parameter.data for parameter in self.parameters]
                for parameter in self.parameters:
                    parameter.data = parameter.data + 0.05 * parameter.grad
                self.optimizer.zero_grad()
                self.backward()
                for parameter, values in zip(self.parameters, kept, strict=True):
                    parameter.data = values

        self.assertIn("as by SAM", Sam().outcome())
        whole = Sam()
        self.assertEqual(whole.elastic(micro_batch=BATCH), "")
        assert_close(whole.model.state_dict(), Sam().plain())


class Device(Case):
    def on_device(self, script):
        return type("OnDevice", (script,), {"device": standin.DEVICE})

    def test_late_clipping_and_drift_are_refused(self):
        self.assertNotRegex(self.outcome(self.on_device(Script)), ANY_WARNING)
        self.assertRegex(self.outcome(self.on_device(changing(clip))), CHANGED)
        self.assertRegex(self.outcome(self.on_device(RebuildsGradient), steps=3), DRIFTED)

    @forked
    def test_watching_seldom_downloads(self):
        class Counts(Script):
            def after_step(self):
                downloaded.append(standin.downloaded_len())

        downloaded = []
        self.on_device(Counts)().elastic(steps=32, mode="auto")
        self.assertLessEqual(len(set(downloaded[17:])), 2)


class Drift(Case):
    def test_short_runs_are_refused(self):
        class LocalStatistics(Script):
            def before_optimizer(self):
                self.parameters[0].grad /= self.batch.square().mean(0) + 1

        class OwnNoise(Script):
            def before_optimizer(self):
                self.parameters[3].grad += random.SystemRandom().gauss()

        class EditsOneValueLate(Script):
            def after_step(self):
                if self.steps == LATE:
                    self.parameters[2].data[3, 5] = self.batch.mean()

        self.assertRegex(self.outcome(RebuildsGradient, steps=2), DRIFTED)
        self.assertRegex(self.outcome(LocalStatistics, steps=3, mode="auto", codec="rot6"), f"{DRIFTED}.*0.weight")
        self.assertRegex(self.outcome(OwnNoise, ["one"] * 3), f"{DRIFTED}.*2.bias")
        self.assertRegex(self.outcome(EditsOneValueLate), f"{DRIFTED}.*2.weight")

    def test_it_is_refused_before_the_weights_are_aligned(self):
        class Once(RebuildsGradient):
            def before_optimizer(self):
                if self.steps == 20:
                    super().before_optimizer()

        self.assertRegex(self.outcome(Once, steps=50), DRIFTED)

    def test_the_corrected_script_resumes(self):
        class OwnNoise(Script):
            def before_optimizer(self):
                self.parameters[3].grad += random.SystemRandom().gauss()

        def member():
            script = OwnNoise()
            try:
                script.elastic(steps=1000, join=address, checkpoint="saved")
            except InputError as error:
                return str(error), script.run.steps
            return None

        address = self.coordinator(2)
        ends = [end for child in [Child(self, member) for _ in range(2)] if (end := child.result())]
        self.assertTrue(ends)
        for message, steps in ends:
            self.assertRegex(message, "drifted apart.*2.bias")
            self.assertLess(steps, 200)
        self.assertRegex(Child(self, lambda: Script().elastic(steps=1000, checkpoint="saved")).result(), "resuming")

    def test_rounding_on_different_hardware_is_told_apart(self):
        class Rounds(Script):
            def before_optimizer(self):
                for parameter in self.parameters if self.platform == "other" else ():
                    parameter.grad = parameter.grad.bfloat16().float()

        log = self.outcome(Rounds, ("one", "other"), steps=200)
        self.assertNotRegex(log, ANY_WARNING)
        self.assertIn("the likely cause is rounding", log)
        self.assertRegex(self.outcome(RebuildsGradient, ("one", "other"), steps=5), DRIFTED)

    def test_state_may_differ_between_members_only_by_rounding(self):
        def holding(difference):
            """A member that has loaded its state has Python's numbers in place of NumPy's."""

            class Holds(Script):
                def outcome(self, **options):
                    self.best = {"loss": 1.0, "weights": torch.ones(3), "host": ""}
                    return super().outcome(state={"best": self.best}, **options)

                def after_step(self):
                    loss = np.float32(0.5 + difference) if self.platform == "other" else 0.5
                    self.best.update(loss=loss, host=self.platform)

            return self.outcome(Holds, ("one", "other"), steps=10)

        self.assertNotRegex(holding(1e-4), ANY_WARNING)
        self.assertRegex(holding(0.2), r"refused: .*state\['best'\] differs between the members")

    def test_fuzzed_findings_print_only_short_plain_lines(self):
        generator = random.Random(0)
        words = [b"refused ", b"realigned ", b"other ", b"\n", b"\x1b[2J", b"\xff", b"x" * 2000]
        for _ in range(200):
            findings, body = Findings(), b"".join(generator.choices([*words, generator.randbytes(9)], k=8))
            self.assertFalse(findings.receive(body))
            self.assertTrue(findings.receive(findings.encode() + body))
            with contextlib.redirect_stderr(io.StringIO()) as log:
                findings.show_received()
            lines = log.getvalue().splitlines()
            self.assertTrue(len(lines) <= 2 and all(line.isprintable() and len(line) < 1100 for line in lines), lines)


class PerSampleOptimizer(torch.optim.SGD):
    """Like Opacus's, it ignores .grad, and uses what its hooks have kept of the backward pass."""

    expected_batch_size = BATCH

    def __init__(self, parameters, noise_multiplier=0, generator=None):
        super().__init__(parameters, 0.01)
        self.parameters, self.noise_multiplier, self.generator = parameters, noise_multiplier, generator
        for parameter in parameters:
            parameter.grad_sample = None
            parameter.register_hook(lambda gradient, own=parameter: self.keep(own, gradient[None].clone()))

    @staticmethod
    def passes(parameter):
        return parameter.grad_sample if isinstance(parameter.grad_sample, list) else [parameter.grad_sample]

    def keep(self, parameter, sample):
        parameter.grad_sample = sample if parameter.grad_sample is None else [*self.passes(parameter), sample]

    def zero_grad(self):
        super().zero_grad(set_to_none=False)
        for parameter in self.parameters:
            parameter.grad_sample = None

    def step(self):
        for parameter in self.parameters:
            parameter.grad = torch.cat(self.passes(parameter)).clamp(-0.1, 0.1).mean(0)
        super().step()


class LikeOpacus(Case):
    """These run without Opacus, on a class that claims to be from there."""

    def private(self, module="opacus.optimizers", **options):
        script = Script()
        kind = type("DPOptimizer", (PerSampleOptimizer,), {"__module__": module})
        script.optimizer = kind(script.parameters, **options)
        return script

    @forked
    def test_alone_it_is_right_or_refused(self):
        script = self.private()
        self.assertNotRegex(script.elastic(micro_batch=BATCH), ANY_WARNING)
        assert_close(script.model.state_dict(), self.private().plain())
        self.assertRaisesRegex(InputError, "Opacus rebuilds.*leave out micro_batch", self.private().elastic)

    @forked
    def test_the_script_needs_no_zero_grad(self):
        whole, divided = self.private(), self.private()
        whole.calls_zero_grad = divided.calls_zero_grad = False
        self.assertNotRegex(whole.elastic(micro_batch=BATCH), ANY_WARNING)
        assert_close(whole.model.state_dict(), self.private().plain())
        self.assertRaisesRegex(InputError, "Opacus .*too small", divided.elastic)

    @forked
    def test_a_dropped_gradient_is_not_in_the_next_step(self):
        script = self.private()
        with Elastic(script.model, script.optimizer, checkpoint=False, progress=False) as run:
            for is_dropped in (True, False):
                for script.batch in run.batches(DATA, batch=BATCH, steps=2, shuffle=False):
                    if is_dropped:
                        script.model(script.batch).sum().backward()
                        break
                    script.backward()
                    run.step()
        assert_close(script.model.state_dict(), self.private().plain(steps=2))

    @forked
    def test_predictable_noise_is_refused(self):
        self.assertRaisesRegex(InputError, "predictably", self.private(noise_multiplier=1).elastic, micro_batch=BATCH)
        script = self.private(noise_multiplier=1, generator=torch.Generator())
        self.assertNotRegex(script.elastic(micro_batch=BATCH), ANY_WARNING)

    def test_a_group_is_refused_even_with_one_member(self):
        for mode in (None, "local"):
            outcome = self.outcome(self.private, platforms=["one"], micro_batch=BATCH, mode=mode)
            self.assertRegex(outcome, "refused: .*epsilon would not hold; train alone")

    def test_such_an_optimizer_of_an_unknown_library_is_refused(self):
        log = self.outcome(lambda: LikeOpacus.private(self, "other"), steps=3, micro_batch=4, mode="auto")
        self.assertRegex(log, f"{DRIFTED}.*train alone")


@unittest.skipUnless(importlib.util.find_spec("opacus"), "it needs Opacus; run .ci/full opacus")
class Opacus(LikeOpacus):
    @classmethod
    def setUpClass(cls):
        importlib.import_module("opacus")

    def private(self, **options):
        from opacus import GradSampleModule
        from opacus.optimizers import DPOptimizer

        script = Script()
        script.model = GradSampleModule(script.model)
        options = {"noise_multiplier": 0, "max_grad_norm": 0.1, "expected_batch_size": BATCH, **options}
        script.optimizer = DPOptimizer(script.optimizer, **options)
        return script


if __name__ == "__main__":
    unittest.main()
