# SPDX-License-Identifier: MIT
"""gradwire.Elastic, against plain loops and against one process. test_plain_loop.py varies the losses."""

import contextlib
import io
import itertools
import os
import pickle
import random
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import children
import numpy as np
from elastic_case import GroupCase, pause_for_newcomer, wait_for
from gradwire import Elastic, InputError, MismatchError, NumericError, Stopped
from gradwire._native import program
from gradwire.elastic import _stored
from gradwire.elastic._session import Session
from numpy_networks import BATCH, STEPS, STYLES, Functional, InPlace, Replacing, X, Y, backpropagate, loss_of

QUIET = {"checkpoint": False, "progress": False, "seed": 0}
EPOCHS = 3


class Child(children.Child):
    save = staticmethod(lambda result, file: file.write_bytes(pickle.dumps(result)))
    load = staticmethod(lambda file: pickle.loads(file.read_bytes()))


def plain_loop(net, seed=None, epochs=EPOCHS):
    for epoch in range(epochs):
        order = np.arange(len(X)) if seed is None else np.random.default_rng([seed, epoch]).permutation(len(X))
        for rows in np.split(order, range(BATCH, len(X), BATCH)):
            net.update(backpropagate(net.weights, X[rows], Y[rows])[1])
    return net


def shares_gradients(net, after_step=lambda run: None, epochs=EPOCHS, **options):
    """It has dropout, and changes its state before and after each loop."""
    with Elastic(net.model, net.update, state=net.state, **QUIET | options) as run:
        for _ in run.epochs(epochs):
            net.state["rate"] *= 0.9
            for x, y in run.batches((X, Y), batch=BATCH, micro_batch=5):
                if run.step(*backpropagate(net.weights, x, y, dropout=0.2)):
                    after_step(run)
            net.state["rate"] *= 0.95
    return [np.asarray(array) for array in net.weights]


def averages_weights(net, after_step=lambda run: None, data=(X, Y), epochs=EPOCHS, shuffle=True, **options):
    with Elastic(net.model, state=net.state, **QUIET | options) as run:
        for x, y in run.batches(data, batch=BATCH, epochs=epochs, shuffle=shuffle):
            loss, gradient = backpropagate(net.weights, x, y)
            net.update(gradient)
            run.step(loss)
            after_step(run)
    return [np.asarray(array) for array in net.weights]


def signal_at(step, number=signal.SIGINT):
    return lambda run: run.steps >= step and os.kill(os.getpid(), number)


class Case(GroupCase):
    def setUp(self):
        super().setUp()
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))

    def assert_same(self, found, expected):
        found, expected = ([np.asarray(array) for array in side] for side in (found, expected))
        self.assertEqual([(a.dtype, a.tobytes()) for a in found], [(a.dtype, a.tobytes()) for a in expected])


class Alone(Case):
    def test_it_is_a_plain_loop(self):
        for style, dtype, micro_batch in itertools.product(STYLES, (np.float32, np.float64), (None, 5)):
            with self.subTest(style=style, dtype=dtype, micro_batch=micro_batch):
                net, expected = style(dtype), plain_loop(style(dtype)).weights
                with Elastic(net.model, net.update, state=net.state, **QUIET) as run:
                    for x, y in run.batches((X, Y), batch=BATCH, micro_batch=micro_batch, epochs=EPOCHS, shuffle=False):
                        run.step(*backpropagate(net.weights, x, y))
                self.assertEqual((run.steps, run.is_main), (EPOCHS * STEPS, True))
                if dtype is np.float32 and not micro_batch:
                    self.assert_same(net.weights, expected)
                for found, array in zip(net.weights, expected, strict=True):
                    self.assertEqual(np.asarray(found).dtype, dtype)
                    np.testing.assert_allclose(found, array, atol=1e-5)

    def test_large_gradients_are_added_in_the_order_of_the_tree(self):
        rows = np.random.default_rng(0).standard_normal((14, 300, 250), np.float32)
        weights, totals = [np.zeros((300, 250), np.float32), np.zeros((250, 300), np.float32)], {}

        def update(gradient, step):
            totals[step] = gradient
            for array, change in zip(weights, gradient, strict=True):
                array -= change

        with Elastic(weights, update, **QUIET) as run:
            for x in run.batches(rows, batch=7, micro_batch=1, shuffle=False):
                run.step(None, [x[0], x[0].T], count=1)
        for step, batch in enumerate(np.split(rows, 2)):
            a, b, c, d, e, f, g = batch * np.float32(1 / 7)
            expected = ((a + b) + (c + d)) + ((e + f) + g)
            np.testing.assert_allclose(totals[step][0], expected, rtol=2e-7)  # It is divided by the counts' sum.
            np.testing.assert_array_equal(totals[step][1], totals[step][0].T)

    def test_a_running_normalizer_is_not_taken_for_accumulation(self):
        weights, normalizer = [np.zeros(X.shape[1])], 100.0

        def update(gradient, _step):
            weights[0] -= 0.3 * gradient[0]

        with Elastic(weights, update, **QUIET) as run:
            for x in run.batches(X + 1, batch=BATCH, micro_batch=4, epochs=20):
                normalizer = 0.9 * normalizer + 0.1 * len(x)
                run.step(None, [(weights[0] - x).sum(0) / normalizer])
        np.testing.assert_allclose(weights[0], X.mean(0) + 1, atol=0.5)

    def test_own_steps_are_those_of_a_plain_loop(self):
        for style, dtype in itertools.product(STYLES, (np.float32, np.float64)):
            with self.subTest(style=style, dtype=dtype):
                self.assert_same(averages_weights(style(dtype), shuffle=False), plain_loop(style(dtype)).weights)

    def test_a_resumed_run_has_the_same_bits(self):
        trainings = shares_gradients, averages_weights
        for train, style, step in itertools.product(trainings, STYLES, (4, STEPS, EPOCHS * STEPS)):
            with self.subTest(train=train, style=style, step=step):
                dtype = np.float64 if step == STEPS else np.float32
                with self.assertRaises(Stopped):
                    train(style(dtype), signal_at(step), checkpoint="saved")
                self.assertEqual([path.name for path in Path("saved").glob("step-*")], [f"step-{step}.safetensors"])
                self.assert_same(train(style(dtype, seed=2), checkpoint="saved"), train(style(dtype)))
                self.assertEqual(os.listdir("saved"), ["final.safetensors"])

    def test_a_state_that_starts_as_the_model_itself(self):
        def train(after_step=lambda run: None, **options):
            net = Replacing()
            net.state["average"] = net.weights

            def update(gradient, _step):
                Replacing.update(net, gradient)
                net.state["average"] = [(a + b) / 2 for a, b in zip(net.state["average"], net.weights, strict=True)]

            net.update = update
            return shares_gradients(net, after_step, **options) + net.state["average"]

        self.assertRaises(Stopped, train, signal_at(4), checkpoint="saved")
        self.assert_same(train(checkpoint="saved"), train())

    def test_an_error_between_loops_keeps_the_state_of_the_last_step(self):
        def train(fails):
            net = InPlace()
            with Elastic(net.model, net.update, state=net.state, **QUIET | {"checkpoint": "saved"}) as run:
                for epoch in run.epochs(EPOCHS):
                    for x, y in run.batches((X, Y), batch=BATCH):
                        run.step(*backpropagate(net.weights, x, y))
                    net.weights[0] *= 0.5
                    if fails and epoch == 1:
                        raise ZeroDivisionError
            return net.weights

        self.assertRaises(ZeroDivisionError, train, fails=True)
        self.assert_same(train(fails=False), train(fails=False))
        self.assertEqual(self.log.getvalue().count("resuming from"), 1)

    def test_kinds_of_data_and_lengths_of_loops(self):
        def seen(data, **loop):
            model = [np.zeros(1)]
            with Elastic(model, **QUIET) as run:
                for batch in run.batches(data, **{"batch": 2, "shuffle": False, **loop}):
                    model[0] += 1
                    run.step()
                    yield batch

        rows = np.arange(5)
        self.assertEqual([each.tolist() for each in seen(rows)], [[0, 1], [2, 3], [4]])
        self.assertEqual([each.tolist() for each in seen(rows, drop_last=True, steps=3)], [[0, 1], [2, 3], [0, 1]])
        self.assertEqual(next(seen([(1, "a"), (2, "b"), (3, "c")])), [(1, "a"), (2, "b")])
        self.assertEqual(next(seen({"x": rows, "name": list("abcde")}))["name"], ["a", "b"])
        first, second = np.concatenate(list(seen(rows, shuffle=True, epochs=2))).reshape(2, -1).tolist()
        self.assertEqual((sorted(first), sorted(second), first != second), (list(rows), list(rows), True))

    def test_the_seed_comes_from_the_script_and_stays_with_the_run(self):
        def train(script_seed, *arguments, **options):
            np.random.seed(script_seed)
            return shares_gradients(InPlace(), *arguments, seed=None, **options)

        self.assert_same(train(1), train(1))
        self.assertFalse(np.array_equal(train(1)[0], train(2)[0]))
        self.assertRaises(Stopped, train, 1, signal_at(4), checkpoint="saved")
        self.assert_same(train(2, checkpoint="saved"), train(1))

    def test_a_state_that_grows_and_holds_strings(self):
        def train(stop=0):
            weights, state = [np.zeros(12)], {"mode": "warm-up", "scores": [], "gone": 1.0, "big": 2**70}

            def update(gradient, step):
                moments = state.setdefault("moments", {})
                moments[0, "first"] = 0.5 * moments.get((0, "first"), 0) + gradient[0]
                weights[0] -= (0.01 if state["mode"] == "warm-up" else 0.05) * moments[0, "first"]
                state["last"] = (step, np.float32(weights[0][0]), None)

            with Elastic(weights, update, state=state, **QUIET | {"checkpoint": "saved"}) as run:
                for _ in run.epochs(EPOCHS):
                    for x, y in run.batches((X, Y), batch=BATCH, micro_batch=8):
                        if run.step(None, [x.T @ (x @ weights[0] - y) / len(x)]) and run.steps == stop:
                            signal.raise_signal(signal.SIGINT)
                    state["scores"].append(float(np.square(X @ weights[0] - Y).mean()))
                    state["mode"] = "training"
                    state.pop("gone", None)
            return repr(state), weights[0].tobytes()

        for stop in (1, STEPS, 2 * STEPS + 1):
            self.assertRaises(Stopped, train, stop)
            self.assertEqual(train(), train())

    def test_convergence_a_rate_of_0_and_untrained_arrays_are_no_errors(self):
        for rate, has_update in itertools.product((0, 1), (False, True)):
            model = [np.zeros(2), np.ones(2)]

            def update(gradient, _step, model=model, rate=rate):
                model[0] -= rate * np.round(gradient[0])

            with Elastic(model, update if has_update else None, **QUIET) as run:
                for x in run.batches(np.linspace(2.9, 3.1, 8)[:, None], batch=4, steps=600):
                    errors = model[0] - x.mean()
                    if not has_update:
                        update([errors], 0)
                    run.step(errors @ errors, *[[errors, np.ones(2)]] * has_update)
            self.assertEqual((run.steps, model[0].tolist()), (600, [3 * rate] * 2))

    def test_the_loss_is_never_that_of_an_earlier_step(self):
        net, losses = InPlace(), []
        with Elastic(net.model, net.update, state=net.state, **QUIET) as run:
            for x, y in run.batches((X, Y), batch=BATCH, steps=3):
                run.step((5, None, 7)[run.steps], backpropagate(net.weights, x, y)[1])
                losses.append(run.loss)
        np.testing.assert_equal(losses, [5, np.nan, 7])

    def test_batches_stay_whole_if_their_parts_do_not_add_up(self):
        def train(micro_batch):
            net = InPlace()
            with Elastic(net.model, net.update, state=net.state, **QUIET) as run:
                for _ in run.epochs(2):
                    for x, y in run.batches((X, Y), batch=BATCH, micro_batch=micro_batch):
                        run.step(*backpropagate(net.weights, x - x.mean(0), y, dropout=0.1))
            return net.weights

        self.assert_same(train(6), train(None))
        self.assertEqual(self.log.getvalue().count("computes each batch whole"), 1)

    def test_a_summed_gradient_beside_a_mean_loss_and_a_read_only_one(self):
        def update(gradient, _step):
            gradient[0] *= 0.5
            model[0] -= gradient[0]

        for micro_batch in (None, 2):
            model = [np.zeros(2, np.float32)]
            with Elastic(model, update, **QUIET) as run:
                for x in run.batches(np.ones((8, 2), np.float32), batch=8, micro_batch=micro_batch):
                    run.step(3, [np.broadcast_to(x[:, 0].sum(), 2)])
            self.assertEqual((run.loss, model[0].tolist()), (3, [-4, -4]))

    def test_a_signal_waits_for_a_slow_step_of_the_script(self):
        net = InPlace()

        def slow_update(gradient):
            if next(steps) == 2:
                os.kill(os.getpid(), signal.SIGINT)
                time.sleep(1.2)
            InPlace.update(net, gradient)

        net.update, steps = slow_update, itertools.count()
        self.assertRaises(Stopped, averages_weights, net, checkpoint="saved")
        self.assertEqual(sorted(os.listdir("saved")), ["micro-batch.json", "step-3.safetensors"])

    def test_every_and_stop(self):
        reported = []

        def after_step(run):
            if run.every(4):
                reported.append(run.steps)
            if run.steps == 13:
                run.stop()

        for train in (shares_gradients, averages_weights):
            train(InPlace(), after_step)
        self.assertEqual(reported, [4, 8, 12] * 2)

    def test_the_script_keeps_its_random_numbers(self):
        np.random.seed(5)
        shares_gradients(InPlace())
        self.assertEqual(np.random.rand(), np.random.RandomState(5).rand())


class Refusals(Case):
    def test_a_change_outside_of_a_step(self):
        for train, key in itertools.product((shares_gradients, averages_weights), ("model", "state")):
            net = InPlace()
            array = net.weights[2] if key == "model" else net.state["velocities"][2]
            with self.subTest(train=train, key=key), self.assertRaisesRegex(InputError, rf"{key}.*\[2\] has changed"):
                train(net, lambda _, array=array: np.multiply(array, 0.99, out=array), checkpoint="saved")
            self.assertEqual(list(Path().glob("saved/*")), [])

    def test_an_update_with_a_state_of_its_own(self):
        net = InPlace()
        with self.assertRaisesRegex(InputError, "two different results.*as state="):
            with Elastic(net.model, net.update, **QUIET) as run:
                for x, y in run.batches((X, Y), batch=BATCH):
                    run.step(*backpropagate(net.weights, x, y))

    def test_gradients_and_counters_that_the_script_keeps(self):
        def train(fault):
            net, kept = InPlace(), {"gradient": [0] * 4, "bodies": 0}

            def update(gradient, _step):
                gradient = kept["gradient"] if fault == "does not use" else gradient
                net.update([each / kept["bodies"] for each in gradient] if fault == "two different" else gradient)

            with Elastic(net.model, update, state=net.state, **QUIET) as run:
                for x, y in run.batches((X, Y), batch=BATCH, micro_batch=8):
                    loss, gradient = backpropagate(net.weights, x, y, dropout=0.1)
                    if fault == "includes those before":
                        gradient = [old + new for old, new in zip(kept["gradient"], gradient, strict=True)]
                    kept |= {"gradient": gradient, "bodies": kept["bodies"] + 1}
                    run.step(loss, gradient)

        for fault in ("does not use", "two different", "includes those before"):
            self.assertRaisesRegex(InputError, fault, train, fault)

    def test_lists_that_the_script_replaces(self):
        for train in (shares_gradients, averages_weights):
            net = Replacing()
            net.model = net.weights
            with self.subTest(train), self.assertRaisesRegex(InputError, r"model\[0\].*pass a function"):
                train(net)

    def test_a_model_that_never_changes_beside_a_noisy_loss(self):
        net, generator = Replacing(), np.random.default_rng(0)
        with self.assertRaisesRegex(InputError, "pass a function"), Elastic(net.weights, **QUIET) as run:
            for x, y in run.batches((X, Y), batch=BATCH, epochs=EPOCHS):
                loss, gradient = backpropagate(net.weights, x, y)
                net.update(gradient)
                run.step(loss + generator.random())

    def test_a_state_that_could_not_be_restored(self):
        def train(state, key):
            net = InPlace()
            with Elastic(net.model, state=state, **QUIET) as run:
                for _ in run.batches(X, batch=BATCH):
                    held[key] = np.ones(2)
                    run.step()

        held = {"best": None}
        self.assertRaisesRegex(InputError, "could not be restored", train, lambda: dict(held), "best")
        self.assertRaisesRegex(InputError, "new key inf", train, held, np.inf)

    def test_each_call_of_a_shared_loop_gets_a_trial(self):
        def train(micro_batch):
            def epoch(factor):
                for x, y in run.batches((X, Y), batch=BATCH, micro_batch=micro_batch):
                    run.step(None, [factor(x) * each for each in backpropagate(net.weights, x, y)[1]])

            net = InPlace()
            with Elastic(net.model, net.update, state=net.state, **QUIET) as run:
                epoch(lambda _: 1)
                epoch(lambda x: len(x) / BATCH)
            return net.weights

        for found, expected in zip(train(6), train(None), strict=True):
            np.testing.assert_allclose(found, expected, atol=1e-5)

    def test_lists_that_are_replaced_after_an_epoch(self):
        net = InPlace()
        with self.assertRaisesRegex(InputError, "pass a function"), Elastic(net.model, **QUIET) as run:
            for _ in run.epochs(4):
                for x, y in run.batches((X, Y), batch=BATCH):
                    loss, gradient = backpropagate(net.weights, x, y)
                    net.update(gradient)
                    run.step(loss)
                net.weights = [np.clip(array, -5, 5) for array in net.weights]

    def test_arguments(self):
        net, rate = Functional(), 0.5
        cases = {
            "neither changed in place nor replaced": lambda: Elastic(tuple(net.weights)),
            r"state\['rate'\] can be neither": lambda: Elastic(net.weights, state=lambda: {"rate": rate}),
            "is a set": lambda: Elastic(net.weights, state=[{1}]),
            "has the type int64": lambda: Elastic([np.arange(3)]),
            "no weights": lambda: Elastic([]),
            "needs an update function": lambda: Elastic(net.weights, mode="sync"),
        }
        for text, make in cases.items():
            self.assertRaisesRegex(InputError, text, make)

    def test_calls(self):
        def train(step, data=(X, Y), **loop):
            net = InPlace()
            with Elastic(net.model, net.update, state=net.state, **QUIET) as run:
                for x, y in run.batches(data, **{"batch": BATCH, **loop}):
                    step(run, *backpropagate(net.weights, x, y))

        cases = {
            "was not called": lambda run, loss, gradient: None,
            "takes a gradient": lambda run, loss, gradient: run.step(loss),
            r"model\[0\] has the shape \(16, 12\)": lambda run, loss, gradient: run.step(loss, [gradient[0].T]),
            r"no array for model\[3\]": lambda run, loss, gradient: run.step(loss, gradient[:3]),
            "only some": lambda run, loss, gradient: run.step(loss, gradient, count=run.steps or None),
        }
        for text, step in cases.items():
            self.assertRaisesRegex(InputError, text, train, step)
        self.assertRaisesRegex(NumericError, "step 1 is nan", train, lambda run, _, slope: run.step(np.nan, slope))
        self.assertRaisesRegex(InputError, "as a tuple", train, Elastic.step, [X, Y])
        self.assertRaisesRegex(InputError, r"\[203, 202\] rows", train, Elastic.step, (X, Y[1:]))
        self.assertRaisesRegex(InputError, "batch is 0", train, Elastic.step, batch=0)

    def test_a_checkpoint_of_a_different_run(self):
        self.assertRaises(Stopped, averages_weights, InPlace(), signal_at(4), checkpoint="saved")
        self.assertRaisesRegex(MismatchError, "types", averages_weights, InPlace(np.float64), checkpoint="saved")
        changed = X.copy()
        changed[1, 1] += 1
        self.assertRaisesRegex(
            MismatchError, "data", averages_weights, InPlace(), data=(changed, Y), checkpoint="saved"
        )

    def test_mode_auto_takes_no_rule_that_mixes_values(self):
        net = InPlace()
        net.update = lambda gradient, _: InPlace.update(net, [np.roll(each, 1) + each for each in gradient])
        self.assertRaisesRegex(InputError, "as Muon", shares_gradients, net, mode="auto")
        shares_gradients(Functional(), mode="auto")


class Stored(unittest.TestCase):
    def test_any_damage_is_noticed(self):
        entries = {"model[0]": np.arange(6, dtype="f4").reshape(2, 3).T, "state[0]": np.int8(3), "state[1]": np.inf}
        state = {"entries": entries, "loop": {(0, 1): (None, 2)}, "progress": b"\xff"}
        content, generator = b"".join(_stored.pieces_of(state)), random.Random(1)
        np.testing.assert_equal(_stored.decode(content, "file"), state | {"entries": entries})
        for _ in range(2000):
            at = generator.randrange(len(content))
            damaged = (
                content[:at] + generator.choice((b"", b"1", b"[", b'"', generator.randbytes(1))) + content[at + 1 :]
            )
            with contextlib.suppress(InputError):
                np.testing.assert_equal(_stored.decode(damaged, "file"), state)


class Members(Case):
    def test_a_kill_and_a_join_change_no_bit(self):
        address = self.coordinator(2)

        def until_newcomer(run):
            if run.members < 2 and not Path("joined").exists():
                pause_for_newcomer("alone")

        def member(after_step, seed=1):
            return shares_gradients(Replacing(np.float64, seed), after_step, 6, join=address)

        first, killed = Child(self, member, until_newcomer), Child(self, member, signal_at(5, signal.SIGKILL))
        wait_for("alone")
        newcomer = Child(self, member, lambda _: Path("joined").touch(), seed=2)
        expected = shares_gradients(Replacing(np.float64), epochs=6)
        self.assertEqual(killed.exit_code(), -signal.SIGKILL)
        self.assert_same(first.result(), expected)
        self.assert_same(newcomer.result(), expected)
        self.assertIn("took the group's state", newcomer.log())

    def test_members_take_one_seed(self):
        def member(script_seed, **options):
            np.random.seed(script_seed)
            return shares_gradients(InPlace(), seed=None, **options)

        address = self.coordinator(2)
        host = Child(self, member, 1, join=address, environment={"GRADWIRE_IS_HOST": "1"})
        self.assert_same(Child(self, member, 2, join=address).result(), member(1))
        self.assert_same(host.result(), member(1))


class Rounds(Case):
    def in_group(self, train, nets, **options):
        address = self.coordinator(len(nets))
        results = [child.result() for child in [Child(self, train, net, join=address, **options) for net in nets]]
        for result in results[1:]:
            self.assert_same(result, results[0])
        return results[0]

    def test_members_start_from_equal_weights(self):
        found = self.in_group(shares_gradients, [InPlace(seed=1), InPlace(seed=2)])
        alone = [shares_gradients(InPlace(seed=seed)) for seed in (1, 2)]
        self.assert_same(found, min(alone, key=lambda weights: np.abs(weights[0] - found[0]).max()))

    def test_a_state_that_is_asked_for_early_includes_the_code_before_the_loop(self):
        def slow_host(**options):
            advance = Session.advance

            def advance_late(session):
                time.sleep(0.5)  # The other member's request is then there when joining ends.
                Session.advance = advance
                advance(session)

            Session.advance = advance_late
            return shares_gradients(InPlace(seed=1), **options)

        address = self.coordinator(2)
        host = Child(self, slow_host, join=address, environment={"GRADWIRE_IS_HOST": "1"})
        other = Child(self, shares_gradients, InPlace(seed=2), join=address)
        for member in (host, other):
            self.assert_same(member.result(), shares_gradients(InPlace(seed=1)))

    def test_averages_end_near_plain_loops(self):
        """The rounds follow the clock, and an adaptive rule moves less far on a part of the batch."""
        for style in STYLES:
            with self.subTest(style):
                worst = max(loss_of(plain_loop(style(seed=seed), seed, epochs=20).weights) for seed in range(1, 9))
                found = self.in_group(averages_weights, [style(seed=seed) for seed in (1, 2, 3)], epochs=20)
                self.assertLess(loss_of(found), 1.5 * worst)

    def test_gradients_that_are_sums_or_have_counts(self):
        def train(net, has_counts, **options):
            with Elastic(net.model, net.update, state=net.state, **QUIET | options) as run:
                for x, y in run.batches((X, Y), batch=BATCH, micro_batch=6, epochs=EPOCHS):
                    if has_counts:
                        run.step(*backpropagate(net.weights, x[y > 0], y[y > 0]), count=np.count_nonzero(y))
                    else:
                        loss, gradient = backpropagate(net.weights, x, y)
                        run.step(loss * len(x), [each * len(x) / BATCH for each in gradient])
            return net.weights

        for has_counts in (False, True):
            expected = train(InPlace(), has_counts)
            self.assert_same(self.in_group(train, [InPlace()] * 2, has_counts=has_counts), expected)
            in_rounds = self.in_group(train, [InPlace()] * 2, has_counts=has_counts, mode="local", merge="mean")
            self.assertAlmostEqual(loss_of(in_rounds) / loss_of(expected), 1, delta=0.2)

    def test_each_member_has_different_classes(self):
        address, parts = self.coordinator(2), [Y < 2, Y >= 2]
        options = {"join": address, "own_data": True, "epochs": 30}
        members = [Child(self, averages_weights, InPlace(), data=(X[rows], Y[rows]), **options) for rows in parts]
        self.assert_same(*(member.result() for member in members))
        alone = averages_weights(InPlace(), data=(X[parts[0]], Y[parts[0]]), epochs=30)
        self.assertLess(loss_of(members[0].result()), loss_of(alone) / 3)

    def test_a_rate_that_members_do_not_share_ends_one_of_them(self):
        def member(late_rate):
            net = InPlace()

            def update(gradient, step):
                InPlace.update(net, [each * (late_rate if step > 5 else 1) for each in gradient])

            net.update = update
            try:
                shares_gradients(net, epochs=10, join=address)
            except InputError as error:
                return "more than rounding" in str(error)
            return False

        address = self.coordinator(2)
        self.assertEqual(
            sorted(child.result() for child in [Child(self, member, rate) for rate in (1, 2)]), [False, True]
        )

    def test_mode_auto(self):
        found = self.in_group(shares_gradients, [InPlace()] * 2, mode="auto")
        self.assertLess(loss_of(found), 1.1 * loss_of(shares_gradients(InPlace())))


class Endings(Case):
    def test_a_stopped_group_resumes_on_fewer_members(self):
        for train in (shares_gradients, averages_weights):
            with self.subTest(train), contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory(dir="."))):
                self.stop_and_resume(train)

    def stop_and_resume(self, train):
        def dawdle(run):
            if run.steps > 2 * STEPS:
                pause_for_newcomer("training")

        def member(address, number, after_step):
            return train(Replacing(), after_step, epochs=60, join=address, checkpoint=f"saved{number}")

        address = self.coordinator(3)
        members = [Child(self, member, address, number, dawdle) for number in range(3)]
        wait_for("training")
        subprocess.run([program("coordinator"), "stop", next(Path().glob("*/run"))], check=True, capture_output=True)
        self.assertEqual([child.exit_code() for child in members], [4] * 3)
        address = self.coordinator(2)
        members = [Child(self, member, address, number, lambda _: None) for number in (0, 3)]
        found, expected = members[0].result(), train(Replacing(), epochs=60)
        self.assertIn("resuming from", members[0].log())
        self.assert_same(members[1].result(), found)
        if train is shares_gradients:
            self.assert_same(found, expected)
        self.assertLess(loss_of(found), 1.2 * loss_of(expected))

    def test_a_member_on_standby_reports_and_gets_the_result(self):
        address, reported = self.coordinator(2, use_all=False), []

        def member(delay_s):
            net = InPlace()
            with Elastic(net.model, net.update, state=net.state, join=address, checkpoint_every=0.1, **QUIET) as run:
                for x, y in run.batches((X, Y), batch=BATCH, epochs=20):
                    time.sleep(delay_s)
                    if run.step(*backpropagate(net.weights, x, y)) and run.every(60) and run.is_main:
                        reported.append(run.steps)
            return net.weights, run.is_main, reported

        fast, home = Child(self, member, 0.005), Child(self, member, 0.1, environment={"GRADWIRE_IS_HOST": "1"})
        weights, is_main, steps = home.result()
        self.assert_same(weights, fast.result()[0])
        self.assertEqual((is_main, steps[-1]), (True, 20 * STEPS))

    def test_after_a_loop_a_member_on_standby_has_the_weights_of_its_end(self):
        address = self.coordinator(2, use_all=False)

        def member(delay_s):
            net, seen = InPlace(), {}
            with Elastic(net.model, net.update, state=net.state, join=address, **QUIET) as run:
                for epoch in run.epochs(12):
                    for x, y in run.batches((X, Y), batch=BATCH):
                        time.sleep(delay_s)
                        run.step(*backpropagate(net.weights, x, y))
                    seen[epoch] = [array.copy() for array in net.weights]
                    net.weights[0] *= 0.5
            return seen, net.weights

        home, slow = Child(self, member, 0.005, environment={"GRADWIRE_IS_HOST": "1"}), Child(self, member, 0.15)
        (seen, weights), (expected, result) = slow.result(), home.result()
        self.assertIn("on standby", slow.log())
        self.assertTrue(0 < len(seen) < len(expected))
        for epoch, found in seen.items():
            self.assert_same(found, expected[epoch])
        self.assert_same(weights, result)

    def test_a_member_that_takes_over_between_loops_keeps_what_it_does_there(self):
        address = self.coordinator(2, use_all=False)

        def member(delay_s, *, leaves):
            net, ends = InPlace(), np.zeros(1)
            with Elastic(net.model, net.update, state=[net.state, ends], join=address, **QUIET) as run:
                for epoch in run.epochs(3):
                    for x, y in run.batches((X, Y), batch=BATCH, epochs=1 if epoch else 20):
                        time.sleep(0 if epoch else delay_s)
                        run.step(*backpropagate(net.weights, x, y))
                    if leaves:
                        signal.raise_signal(signal.SIGTERM)
                    ends += 1
            return ends[0]

        fast, slow = Child(self, member, 0.005, leaves=True), Child(self, member, 0.15, leaves=False)
        self.assertEqual((fast.exit_code(), slow.result()), (4, 3))
        self.assertIn("on standby", slow.log())


class Libraries(Case):
    def test_partial_fit_on_tables_and_sparse_matrices(self):
        import pandas as pd
        from scipy import sparse
        from sklearn.neural_network import MLPClassifier

        def train(x, y, **options):
            mlp = MLPClassifier((16,), learning_rate_init=0.01).partial_fit(x[:8], y[:8], classes=range(4))
            with Elastic((mlp.coefs_, mlp.intercepts_), **QUIET | options) as run:
                for rows, labels in run.batches((x, y), batch=BATCH, epochs=20):
                    run.step(mlp.partial_fit(rows, labels).loss_)
            return mlp.coefs_, mlp.score(x, y)

        index = np.arange(len(X))[::-1]
        for data in ((pd.DataFrame(X, index), pd.Series(Y, index)), (sparse.csr_matrix(X), Y)):
            address = self.coordinator(2)
            first, second = (child.result() for child in [Child(self, train, *data, join=address) for _ in range(2)])
            self.assert_same(first[0], second[0])
            self.assertGreater(first[1], Child(self, train, *data).result()[1] - 0.05)


if __name__ == "__main__":
    unittest.main()
