# SPDX-License-Identifier: MIT
"""Mode auto's choices, with real processes. Computing is a sleep, so that they do not depend on the machine's speed."""
import contextlib
import re
import time
import unittest
from pathlib import Path

import torch
from children import Child
from elastic_case import GroupCase, wait_for
from gradwire.errors import InputError
from gradwire.torch import Elastic
from torch import nn
from torch.testing import assert_close

SLOW_LINK = "rate=8mbit"  # a gradient takes 0.4 s
SAMPLE_S = 0.02
EXACT_OR_ROUNDS = {"codec": "int8"}  # a codec for deltas rules out compressed gradients
torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use


def train(is_done, sample_s=SAMPLE_S, is_pretrained=False, batch=12, micro_batch=2, **options):
    """Until `is_done(run, modes)`, where those are the modes of its steps without repetitions."""
    torch.manual_seed(0)
    model, data, modes = nn.Sequential(nn.Linear(320, 320), nn.BatchNorm1d(320)), torch.randn(6000, 320), []
    optimizer, sizes = torch.optim.AdamW(model.parameters()), set()
    for tensor in (model[1].weight, model[1].bias, model[1].running_mean) if is_pretrained else ():
        nn.init.uniform_(tensor)
    with Elastic(model, optimizer, checkpoint=False, progress=False, **options) as run:
        for rows in run.batches(data, batch=batch, micro_batch=micro_batch):
            time.sleep(sample_s * len(rows))
            sizes.add(len(rows))
            model(rows).pow(3).mean().backward()
            if run.step(count=len(rows)) and modes[-1:] != [run.mode]:
                modes.append(run.mode)
            if is_done(run, modes):
                run.stop()
    return {"modes": modes, "weights": model.state_dict(), "optimizer": optimizer.state_dict()["state"],
            "sizes": sizes}


class Auto(GroupCase):
    def test_a_codec_for_gradients_needs_mode_auto(self):
        for mode in ("sync", "local"):
            with self.assertRaisesRegex(InputError, f"rot4 compresses gradients, so it needs mode auto, not {mode}"):
                train(None, mode=mode, codec="rot4")

    def test_a_fast_link_keeps_synchronous_steps(self):
        """A starved member's probe makes any link look slow, so the probe alone must not begin rounds."""
        address = self.coordinator(2)
        members = [Child(self, train, lambda run, _: run.steps >= 6, join=address) for _ in range(2)]
        self.assertEqual([member.result()["modes"] for member in members], [["sync"]] * 2)

    def test_fine_tuning_on_a_slow_link_gets_compressed_gradients(self):
        """It is enough that one member has loaded weights."""
        address = self.coordinator(2)
        members = [Child(self, train, lambda run, _: run.steps >= 3, join=address, impair=SLOW_LINK, is_pretrained=each,
                         mode="auto") for each in (True, False)]
        first, second = (member.result() for member in members)
        self.assertEqual(first["modes"], ["sync"])
        self.assertRegex(members[0].log(), "gradients now travel in [468] bits")
        assert_close(first["weights"], second["weights"], rtol=0, atol=0)

    def test_rounds_follow_a_measurement_and_keep_whole_micro_batches(self):
        """The round trip makes rounds the fastest plan, also on a busy machine."""
        def member(address, sample_s):
            torch.manual_seed(0)
            model, data, sizes, local_steps = nn.Linear(64, 64), torch.randn(48000, 64), set(), []
            with Elastic(model, torch.optim.Adam(model.parameters()), state={"losses": []}, join=address, mode="auto",
                         impair="rate=1mbit,delay=100ms", checkpoint=False, progress=False) as run:
                for rows in run.batches(data, batch=48, micro_batch=16):
                    time.sleep(sample_s * len(rows))
                    sizes |= {len(rows)} if run.steps else set()  # The trial comes before the first step.
                    model(rows).square().mean().backward()
                    run.step()
                    local_steps += [run.steps] * (run.mode == "local")
                    if len(set(local_steps)) > 2:
                        run.stop()
            return sizes, local_steps[0]

        address = self.coordinator(2)
        for child in [Child(self, member, address, sample_s) for sample_s in (0.0005, 0.002)]:
            sizes, first_local_step = child.result()
            self.assertEqual(sizes, {16})
            self.assertGreaterEqual(first_local_step, 8)

    def test_the_default_takes_no_rounds_and_says_what_they_would_gain(self):
        """The job is like that of the test above."""
        def member(address):
            torch.manual_seed(0)
            model, data, modes = nn.Linear(64, 64), torch.randn(48000, 64), set()
            with Elastic(model, torch.optim.Adam(model.parameters()), join=address, impair="rate=1mbit,delay=50ms",
                         checkpoint=False, progress=False) as run:
                for rows in run.batches(data, batch=48, micro_batch=16):
                    time.sleep(0.001 * len(rows))
                    model(rows).square().mean().backward()
                    run.step()
                    modes.add(run.mode)
                    if "local" in modes or " hint " in next(Path().glob("*/run/events.log")).read_text():
                        run.stop()
            return modes

        address = self.coordinator(2)
        members = [Child(self, member, address) for _ in range(2)]
        self.assertEqual([each.result() for each in members], [{"sync"}] * 2)
        logs = "".join(each.log() for each in members)
        self.assertEqual(len(re.findall(r"mode=auto would use 2 members and be up to [\d.]+x as fast", logs)), 1, logs)

    def test_a_run_that_was_stopped_in_rounds_resumes_with_shared_gradients(self):
        def run_until(step, **options):
            options |= {"join": self.coordinator(2)}
            members = [Child(self, train_and_fail, step, checkpoint=name, **options) for name in "ab"]
            return [each for member in members for each in member.result()]

        def train_and_fail(step, checkpoint, **options):
            torch.manual_seed(0)
            model, data, seen = nn.Linear(8, 8), torch.randn(4000, 8), []
            with contextlib.suppress(KeyError), Elastic(model, torch.optim.Adam(model.parameters()), progress=False,
                                                        checkpoint=checkpoint, **options) as run:
                for rows in run.batches(data, batch=4):
                    model(rows).square().mean().backward()
                    seen.append((run.steps, run.mode))
                    run.step()
                    if run.steps >= step:
                        raise KeyError
            return seen

        stopped = run_until(100, mode="auto")
        resumed = run_until(300)
        self.assertEqual(max(stopped)[1], "local")
        self.assertGreaterEqual(min(resumed)[0], 100)
        self.assertEqual({mode for step, mode in resumed if step > 200}, {"sync"})

    def test_a_batch_without_micro_batches_is_never_divided(self):
        for use_all in (False, True):
            address = self.coordinator(2, use_all=use_all)
            members = [Child(self, train, lambda run, _: run.steps >= 12, 0.001, micro_batch=None, join=address,
                             mode="auto") for _ in range(2)]
            self.assertEqual(set().union(*(member.result()["sizes"] for member in members)), {12})

    def test_a_slow_link_never_carries_an_exact_gradient(self):
        address = self.coordinator(2)
        members = [Child(self, train, lambda _, modes: modes, join=address, impair=SLOW_LINK, **EXACT_OR_ROUNDS)
                   for _ in range(2)]
        first, second = (member.result() for member in members)
        self.assertEqual({*first["modes"], *second["modes"]}, {"local"})
        assert_close(first["weights"], second["weights"], rtol=0, atol=0)

    def test_an_only_member_of_a_large_model_takes_plain_steps_until_another_joins(self):
        def member(address):
            model, state, shared = nn.ParameterList([torch.zeros(17 << 10, 1 << 10)]), {"steps": 0}, 0
            with Elastic(model, torch.optim.SGD(model.parameters(), 1), join=address, state={"own": state},
                         checkpoint=False, progress=False, **EXACT_OR_ROUNDS) as run:
                for _ in run.batches(torch.ones(4000), batch=4, micro_batch=2):
                    model[0][-1].sum().backward()
                    if run.step():
                        state["steps"] += 1
                        shared += run.members == 2
                        Path("started").touch()
                    if run.mode == "sync":
                        self.assertEqual([state["steps"], -model[0][-1, 0].item()], [run.steps] * 2)
                    if shared >= 2:
                        run.stop()
            return model[0][-2:].detach().clone()

        address = self.coordinator(1)
        first = Child(self, member, address)
        wait_for("started")
        assert_close(Child(self, member, address).result(), first.result(), rtol=0, atol=0)

    def test_it_goes_local_for_a_newcomer_and_returns_when_that_has_left(self):
        def has_returned(run, modes):
            Path("started").touch()
            return modes == ["sync", "local", "sync"]

        def leaves(_, modes):
            if "local" in modes:
                raise SystemExit(7)

        address = self.coordinator(2, use_all=False)
        members = [Child(self, train, has_returned, 2.5 * SAMPLE_S, join=address, **EXACT_OR_ROUNDS) for _ in range(2)]
        wait_for("started")
        newcomer = Child(self, train, leaves, join=address, impair="rate=12mbit", **EXACT_OR_ROUNDS)
        self.assertEqual(newcomer.exit_code(), 7)
        first, second = (member.result() for member in members)
        self.assertEqual(first["modes"], ["sync", "local", "sync"])
        assert_close(first["weights"], second["weights"], rtol=0, atol=0)
        assert_close(first["optimizer"], second["optimizer"], rtol=0, atol=0)


if __name__ == "__main__":
    unittest.main()
