# SPDX-License-Identifier: MIT
"""A process that resumes or joins must reproduce one micro-batch. test_same_function_torch.py has PyTorch's cases."""

import itertools
import os
import random
import shutil
import signal
import time
import unittest
from pathlib import Path

import numpy as np
from elastic_case import is_check, pause_for_newcomer, wait_for, wait_for_members
from gradwire import Elastic, InputError, MismatchError, Stopped
from gradwire._elastic._results import REPETITIONS, Position, Reference, Result
from test_numpy_elastic import Case, Child

X = np.random.default_rng(0).normal(size=(64, 4))
Y = X @ [1.0, 2.0, 3.0, 4.0]
OTHER_FUNCTION = "computes a different function"


def train(*, penalty=0.0, order=(0, 1, 2, 3), before=None, after=None, loop=None, **options):
    """Only the gradient has the penalty. `before(run, x)` may replace the samples. Also returns the bodies."""
    weights, bodies, between = [np.ones(4)], 0, options.pop("between", None)

    def update(gradient, _step):
        weights[0] -= 0.05 * gradient[0]

    has_own_step = options.pop("has_own_step", False)
    options = {"checkpoint": False, "progress": False, "seed": 0} | options
    with Elastic(weights, None if has_own_step else update, **options) as run:
        for epoch in run.epochs(2):
            for rows, y in run.batches((X, Y), **{"batch": 16, "epochs": 4} | (loop or {})):
                x, bodies = before(run, rows[:, order]) if before else rows[:, order], bodies + 1
                errors = x @ weights[0] - y
                loss, gradient = (errors**2).mean(), [2 * x.T @ errors / len(x) + 2 * penalty * weights[0]]
                if has_own_step:
                    update(gradient, 0)
                run.step(loss, None if has_own_step else gradient, count=None if has_own_step else len(x))
                if after:
                    after(run)
            if between:
                between(epoch)
    return weights, bodies


def interrupt_at(step, body=0):
    """Serves as `before` or `after`. It lets so many calls of that step pass."""
    calls = itertools.count()

    def interrupt(run, x=None):
        if run.steps == step and next(calls) == body:
            signal.raise_signal(signal.SIGINT)
        return x

    return interrupt


def with_own_noise(_run, x):
    return x + np.random.default_rng().normal(0, 0.5, x.shape)


def files():
    return {path.name: path.read_bytes() for path in Path("saved").iterdir()}


class Resuming(Case):
    def stop(self, **options):
        shutil.rmtree("saved", ignore_errors=True)
        self.assertRaises(Stopped, train, checkpoint="saved", **options)

    def test_a_changed_function_is_refused_until_the_user_chooses(self):
        parts = {"micro_batch": 4}
        for when, loop, change in itertools.product(
            ("after", "before", "later"), (None, parts), ({"penalty": 5.0}, {"order": (3, 2, 1, 0)})
        ):
            with self.subTest(when=when, loop=loop, change=change):
                interrupt = interrupt_at(6, 2 if when == "later" and loop else 0)
                self.stop(**{"after" if when == "after" else "before": interrupt}, loop=loop, **change)
                saved = files()
                with self.assertRaisesRegex(MismatchError, f"{OTHER_FUNCTION}.* delete step-[67].* delete micro-batch"):
                    train(checkpoint="saved", loop=loop)
                self.assertEqual(files(), saved)
                Path("saved/micro-batch.json").unlink()
                self.assertLess(train(checkpoint="saved", loop=loop)[1], train(loop=loop)[1])

    def test_a_checkpoint_that_no_micro_batch_has_followed_is_checked(self):
        def fail(run):
            if run.steps == 22:
                raise KeyError

        def interrupt(epoch):
            if epoch == 1:
                signal.raise_signal(signal.SIGINT)

        def scale(run, x):
            return x * (1 + run.steps % 2)

        for error, ending in ((KeyError, {"after": fail}), (Stopped, {"between": interrupt})):
            with self.subTest(error=error):
                self.assertRaises(error, train, checkpoint="saved", before=scale, **ending)
                saved = files()
                self.assertRaisesRegex(
                    MismatchError, OTHER_FUNCTION, train, checkpoint="saved", before=scale, penalty=5.0
                )
                self.assertEqual(files(), saved)
                self.assert_same(train(checkpoint="saved", before=scale)[0], train(before=scale)[0])
                self.assertEqual(os.listdir("saved"), ["final.safetensors"])

    def test_a_step_of_the_scripts_own_is_compared_by_its_loss(self):
        self.stop(after=interrupt_at(6), has_own_step=True)
        with self.assertRaisesRegex(MismatchError, "its loss is"):
            train(checkpoint="saved", has_own_step=True, order=(3, 2, 1, 0))
        self.assert_same(train(checkpoint="saved", has_own_step=True)[0], train(has_own_step=True)[0])

    def test_a_periodic_checkpoint_is_checked(self):
        def kill(run):
            if run.steps == 6:
                os.kill(os.getpid(), signal.SIGKILL)

        Child(self, train, after=kill, checkpoint="saved", checkpoint_every=0).exit_code()
        self.assertRaisesRegex(MismatchError, OTHER_FUNCTION, train, checkpoint="saved", penalty=5.0)

    def test_the_same_function_needs_no_extra_body(self):
        self.stop(after=interrupt_at(6))
        (weights, bodies), (expected, all_bodies) = train(checkpoint="saved"), train()
        self.assert_same(weights, expected)
        self.assertEqual(bodies, all_bodies - 6)
        self.assertEqual(os.listdir("saved"), ["final.safetensors"])

    def test_a_result_does_not_outlive_its_checkpoint(self):
        def fail(run):
            if run.steps == 6:
                raise KeyError

        self.stop(after=interrupt_at(6), penalty=5.0)
        Path("saved/step-6.safetensors").unlink()
        self.assertRaises(KeyError, train, after=fail, checkpoint="saved")
        self.assert_same(train(checkpoint="saved")[0], train()[0])

    def test_a_script_with_its_own_generator_resumes(self):
        for has_own_step in (False, True):
            self.stop(before=with_own_noise, after=interrupt_at(6), has_own_step=has_own_step)
            weights, _ = train(checkpoint="saved", before=with_own_noise, has_own_step=has_own_step)
            np.testing.assert_allclose(weights[0], [0.8, 1.6, 2.4, 3.2], atol=0.6)

    def test_a_body_that_differs_under_every_resumes(self):
        def scale(run, x):
            return 3 * x if run.every(6) else x

        self.stop(before=scale, after=interrupt_at(6))
        self.assert_same(train(checkpoint="saved", before=scale)[0], train(before=scale)[0])

    def test_a_converged_run_resumes_with_other_rounding(self):
        loop = {"epochs": 100}
        self.stop(after=interrupt_at(390), loop=loop)
        weights, _ = train(checkpoint="saved", loop=loop, before=lambda _, x: x.astype(np.float16))
        np.testing.assert_allclose(weights[0], [1, 2, 3, 4], atol=0.01)

    def test_a_damaged_result_is_named(self):
        self.stop(after=interrupt_at(6))
        Path("saved/micro-batch.json").write_text("[1, 2")
        self.assertRaisesRegex(InputError, "micro-batch.json: it is damaged", train, checkpoint="saved")

    def test_an_error_that_interrupts_a_change_leaves_an_earlier_step(self):
        def run_script(fails_at=None, fail=None, **options):
            weights, velocities = [np.zeros(4)], [np.zeros(4)]

            def update(gradient, step):
                velocities[0] += gradient[0]
                if step == fails_at:
                    fail()
                weights[0] -= 0.01 * velocities[0]

            with Elastic(weights, update, state=velocities, seed=0, progress=False, **options) as run:
                for x, y in run.batches((X, Y), batch=16, epochs=4):
                    run.step(None, [x.T @ (x @ weights[0] - y) / len(x)])
            return weights

        def run_out():
            raise MemoryError

        def interrupt_twice():
            signal.raise_signal(signal.SIGINT)
            signal.raise_signal(signal.SIGINT)

        for error, fail in ((MemoryError, run_out), (Stopped, interrupt_twice)):
            self.assertRaises(error, run_script, 9, fail, checkpoint="saved")
            self.assertRegex(self.log.getvalue().splitlines()[-1], r"earlier step is saved as \S+/step-[1-9].safetens")
            self.assert_same(run_script(checkpoint="saved"), run_script(checkpoint=False))


class Joining(Case):
    def test_a_member_of_the_first_step_is_refused_before_it_changes_anything(self):
        for options in ({"loop": {"micro_batch": 4}}, {"has_own_step": True}):
            with self.subTest(options=options):
                address = self.coordinator(2)
                host = Child(self, train, join=address, environment=[("GRADWIRE_IS_HOST", "1")], **options)
                other = Child(self, train, join=address, order=(3, 2, 1, 0), **options)
                self.assertRaisesRegex(MismatchError, OTHER_FUNCTION, other.result)
                tolerance = 0 if "loop" in options else 0.05
                np.testing.assert_allclose(host.result()[0], train(**options)[0], rtol=tolerance)

    def host_for_newcomers(self, **options):
        def wait(_run, x):
            if not Path("done").exists():
                pause_for_newcomer("started")
            return options.get("before", lambda _, x: x)(_run, x)

        for name in ("started", "done"):
            Path(name).unlink(missing_ok=True)
        host = Child(self, train, **options | {"before": wait})
        wait_for("started")
        return host

    def test_a_newcomer_is_refused(self):
        for mode, micro_batch in (("sync", 4), ("sync", None), ("local", 4)):
            with self.subTest(mode=mode, micro_batch=micro_batch):
                options = {"mode": mode, "loop": {"micro_batch": micro_batch, "epochs": 20}}
                address = self.coordinator(1)
                host = self.host_for_newcomers(join=address, **options)
                newcomer = Child(self, train, join=address, penalty=5.0, **options)
                self.assertRaisesRegex(MismatchError, "its gradient is", newcomer.result)
                Path("done").touch()
                np.testing.assert_allclose(
                    host.result()[0], train(**options)[0], atol=0 if mode == "sync" else 0.01, rtol=0
                )

    def test_a_newcomer_between_two_loops_is_refused(self):
        def evaluate(epoch):
            if epoch == 0:
                Path("started").touch()
                wait_for_members(2)
                time.sleep(0.5)

        def slowly(_run, x):
            time.sleep(0.05 * Path("started").exists())
            return x

        options = {"join": self.coordinator(1), "loop": {"micro_batch": 4}}
        host = Child(self, train, between=evaluate, before=slowly, **options)
        wait_for("started")
        self.assertRaisesRegex(MismatchError, OTHER_FUNCTION, Child(self, train, penalty=5.0, **options).result)
        self.assert_same(host.result()[0], train(loop=options["loop"])[0])

    def test_a_newcomer_with_its_own_generator_trains(self):
        def note_work(run, x):
            if run.members == 2:
                Path("done").touch()
            return with_own_noise(run, x)

        for mode in ("sync", "local"):
            with self.subTest(mode=mode):
                options = {"join": self.coordinator(1), "mode": mode, "loop": {"micro_batch": 4, "epochs": 20}}
                host = self.host_for_newcomers(before=with_own_noise, **options)
                self.assert_same(Child(self, train, before=note_work, **options).result()[0], host.result()[0])
                self.assertTrue(Path("done").exists())

    def test_a_checkpoint_of_rounds_is_checked(self):
        options = {"mode": "local", "checkpoint": "saved", "loop": {"micro_batch": 4, "epochs": 20}}

        def interrupt(run, x):
            time.sleep(0.02)
            if 0 < run.steps < 70 and not is_check(run):
                signal.raise_signal(signal.SIGTERM)
            return x

        address = self.coordinator(2)
        for member in [Child(self, train, join=address, before=interrupt, **options) for _ in range(2)]:
            self.assertEqual(member.exit_code(), 4)
        self.assertRaisesRegex(MismatchError, OTHER_FUNCTION, train, penalty=5.0, **options)
        np.testing.assert_allclose(train(**options)[0][0], [1, 2, 3, 4], atol=0.01)


class Results(unittest.TestCase):
    @staticmethod
    def reference(result):
        return Reference(Position(1, 2, 3), [4, 5], 6, result, [0.0, 0.0])

    def passes(self, expected, draw):
        own = []
        return any(not expected.find_miss(own := [*own, draw()]) for _ in range(REPETITIONS))

    def test_a_result_with_a_heavy_tail_is_rarely_refused(self):
        generator = np.random.default_rng(0)

        def draw():
            size = generator.lognormal()
            return Result.of(size, [size * generator.normal(size=50)])

        self.assertGreaterEqual(sum(self.passes(self.reference(draw()), draw) for _ in range(300)), 296)

    def test_a_result_far_outside_the_spread_is_refused(self):
        generator = np.random.default_rng(0)

        def draw(mean=1):
            return Result.of(generator.normal(mean, 0.05), [generator.normal(size=50)])

        self.assertFalse(any(self.passes(self.reference(draw(2)), draw) for _ in range(10)))

    def test_damaged_text_is_refused_or_usable(self):
        original = self.reference(Result.of(1.5, [np.arange(9.0)]))
        text, generator = original.to_text(), random.Random(0)
        self.assertEqual(Reference.from_text(text), original)
        for _ in range(2000):
            start = generator.randrange(len(text))
            piece = generator.choice(["", "-", "[", "]", ",", "null", "1e999", '"a"', "{}", "true", "[]"])
            try:
                damaged = Reference.from_text(text[:start] + piece + text[start + generator.randrange(8) :])
            except ValueError:
                continue
            self.assertIsInstance(damaged.find_miss([original.result]), str | None)


if __name__ == "__main__":
    unittest.main()
