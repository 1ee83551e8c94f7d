# SPDX-License-Identifier: MIT
"""The merge rule and the codecs of mode local, with real processes."""
import os
import signal
import time
import unittest

import torch
from children import Child
from elastic_case import GroupCase
from gradwire import InputError, MismatchError
from gradwire.torch import Elastic
from torch import nn
from torch.nn import functional
from torch.testing import assert_close

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use


def equalized(delta):
    """The published formula, for a matrix that is one strip."""
    x = (delta / delta.norm()).double()
    for _ in range(3):
        gram = x @ x.T
        x = 3.4445 * x + (-4.775 * gram + 2.0315 * gram @ gram) @ x
    main = delta @ delta.T @ delta
    return (delta + x * (main * delta).sum() / (main * x).sum()).float() / 2


def gradients():
    """The same for every sample. One direction dominates each matrix."""
    generator = torch.Generator().manual_seed(1)
    shapes = {"wide.weight": (12, 40), "wide.bias": (12,), "tall.weight": (200, 4), "convolution.weight": (6, 2, 3, 3),
              "table.weight": (10, 8)}
    return {name: 1 + 0.3 * torch.randn(shape, generator=generator) for name, shape in shapes.items()}


def descend(**options):
    """Returns how far each parameter moves in one step of a linear loss."""
    model = nn.ModuleDict({"wide": nn.Linear(40, 12), "tall": nn.Linear(4, 200, bias=False),
                           "convolution": nn.Conv2d(2, 6, 3, bias=False), "table": nn.Embedding(10, 8)})
    for parameter in model.parameters():
        nn.init.zeros_(parameter)
    optimizer = torch.optim.SGD(model.parameters(), 1)
    with Elastic(model, optimizer, mode="local", codec="f32", checkpoint=False, progress=False, **options) as run:
        for _ in run.batches(torch.ones(2), batch=2):
            sum((model.get_parameter(name) * gradient).sum() for name, gradient in gradients().items()).backward()
            run.step()
    return {name: -value for name, value in model.state_dict().items()}


def regress(dies_at=None, **options):
    """Each step sleeps, so that an exchange on a slow link takes several. Returns the loss, over that at the start."""
    torch.manual_seed(0)
    teacher, model, inputs = nn.Linear(256, 256), nn.Linear(256, 256), torch.randn(120 * 96, 256)
    optimizer = torch.optim.SGD(model.parameters(), 12)

    def loss(batch):
        return functional.mse_loss(model(batch), teacher(batch).detach())

    before = loss(inputs[:500]).item()
    with Elastic(model, optimizer, mode="local", checkpoint=False, progress=False, **options) as run:
        for batch in run.batches(inputs, batch=96):
            time.sleep(0.02)
            loss(batch).backward()
            run.step()
            if dies_at and run.steps >= dies_at:
                os.kill(os.getpid(), signal.SIGKILL)
    return loss(inputs[:500]).item() / before, model.state_dict()


class Merge(GroupCase):
    def check_rule(self, members, equalizes, **options):
        address, expected = self.coordinator(members), gradients()
        for name in ("wide.weight", "tall.weight", "convolution.weight") if equalizes else ():
            expected[name] = equalized(expected[name].flatten(1)).view_as(expected[name])
        for child in [Child(self, descend, join=address, **options) for _ in range(members)]:
            assert_close(child.result(), expected, rtol=1e-3, atol=1e-3)

    def test_a_group_equalizes_matrices_but_not_vectors_or_embeddings(self):
        self.check_rule(2, True)

    def test_the_mean_is_plain(self):
        self.check_rule(2, False, merge="mean")

    def test_an_only_member_equalizes_only_on_request(self):
        self.check_rule(1, False)
        self.check_rule(1, True, merge="equalize")

    def test_a_member_with_a_different_rule_is_refused(self):
        address = self.coordinator(3)
        members = [Child(self, descend, join=address, merge=merge) for merge in ("auto", "auto", "mean")]
        with self.assertRaisesRegex(MismatchError, "its merge rule is mean, but the run's is auto"):
            members[2].result()

    def test_a_rule_that_cannot_be_used_is_an_error(self):
        with self.assertRaisesRegex(InputError, "merge is 'median'; expected one of auto, mean, equalize"):
            Child(self, descend, merge="median").result()

    def test_four_bits_on_a_slow_link_converge_through_the_loss_of_a_member(self):
        options = {"join": self.coordinator(4), "codec": "int4", "impair": "rate=4mbit"}
        dying = Child(self, regress, 20, **options)
        (loss, weights), *others = (child.result() for child in [Child(self, regress, **options) for _ in range(3)])
        self.assertEqual(dying.exit_code(), -signal.SIGKILL)
        self.assertLess(loss, 1e-2)
        for _, other in others:
            assert_close(other, weights, rtol=0, atol=0)


if __name__ == "__main__":
    unittest.main()
