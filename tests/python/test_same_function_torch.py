# SPDX-License-Identifier: MIT
"""A process of PyTorch's Elastic that resumes or joins must reproduce one micro-batch."""

import signal
import unittest
from pathlib import Path

import torch
from children import Child
from elastic_case import GroupCase, pause_for_newcomer, wait_for
from gradwire import MismatchError
from gradwire.torch import Elastic
from torch import nn
from torch.nn import functional
from torch.testing import assert_close
from torch.utils.data import TensorDataset

X = torch.randn(64, 6, generator=torch.Generator().manual_seed(0))
DATA = TensorDataset(X, X[:, :3].argmax(1))
OTHER_FUNCTION = "computes a different function"


def train(labels=(0, 1, 2), each=None, before=None, *, micro_batch=8, is_narrow=False, has_noise=False, **options):
    """With whole batches, it may update its average and its generator in every body."""
    torch.manual_seed(0)
    model = nn.Sequential(nn.Linear(6, 32), nn.Dropout(0.05), nn.ReLU(), nn.Linear(32, 3))
    average, generator = torch.zeros(3), torch.Generator().manual_seed(1)
    options = {"checkpoint": False, "mode": "sync", "state": {"average": average, "noise": generator}} | options
    with Elastic(model, torch.optim.Adam(model.parameters(), 0.02), **options) as run:
        for x, y in run.batches(DATA, batch=16, micro_batch=micro_batch, epochs=20):
            if before:
                before(run)
            noise = 0.1 * torch.randn(x.shape, generator=generator) if has_noise else 0
            with torch.autocast("cpu", enabled=is_narrow):
                loss = functional.cross_entropy(model(x + noise), torch.tensor(labels)[y])
            loss.backward()
            if run.step(loss, count=len(x)) or not micro_batch:
                average.lerp_(model[3].bias.detach(), 0.01)
            if each:
                each(run)
    return [model.state_dict(), average]


def interrupt(run):
    if run.steps == 30:
        signal.raise_signal(signal.SIGTERM)


def wait_for_newcomer(_run):
    if not Path("done").exists():
        pause_for_newcomer("started")


def note_work(run):
    if run.members == 2 and run.role == "active":
        Path("done").touch()


class SameFunction(GroupCase):
    def test_a_checkpoint_of_other_labels_is_refused(self):
        def noisy(*arguments, is_in_group=False, **options):
            join = self.coordinator(1) if is_in_group else None
            return Child(self, train, *arguments, micro_batch=None, has_noise=True, join=join, **options)

        whole = noisy().result()
        for is_in_group in (False, True):
            with self.subTest(is_in_group=is_in_group):
                options = {"checkpoint": f"saved-{is_in_group}", "is_in_group": is_in_group}
                self.assertEqual(noisy(before=interrupt, **options).exit_code(), 4)
                with self.assertRaisesRegex(MismatchError, f"{OTHER_FUNCTION}.*step-31.safetensors and step-31.pt"):
                    noisy((2, 0, 1), **options).result()
                assert_close(noisy(**options).result(), whole, rtol=0, atol=0)

    def test_a_checkpoint_after_an_error_is_checked(self):
        def fail(run):
            if run.steps == 30:
                raise KeyError

        options = {"checkpoint": "saved", "micro_batch": None, "has_noise": True}
        self.assertRaises(KeyError, Child(self, train, each=fail, **options).result)
        self.assertRaisesRegex(MismatchError, OTHER_FUNCTION, Child(self, train, (2, 0, 1), **options).result)
        resumed = Child(self, train, join=self.coordinator(1), **options).result()
        assert_close(resumed, Child(self, train, **options | {"checkpoint": False}).result(), rtol=0, atol=0)

    def test_a_newcomer_with_other_labels_is_refused_and_changes_nothing(self):
        options = {"join": self.coordinator(1), "micro_batch": None}
        host = Child(self, train, each=wait_for_newcomer, **options)
        wait_for("started")
        self.assertRaisesRegex(MismatchError, OTHER_FUNCTION, Child(self, train, (2, 0, 1), **options).result)
        Path("done").touch()
        assert_close(host.result(), Child(self, train, micro_batch=None).result(), rtol=0, atol=0)

    def test_a_newcomer_in_bfloat16_trains(self):
        for mode in ("sync", "local"):
            with self.subTest(mode=mode):
                for name in ("started", "done"):
                    Path(name).unlink(missing_ok=True)
                options = {"join": self.coordinator(1), "mode": mode}
                host = Child(self, train, each=wait_for_newcomer, **options)
                wait_for("started")
                newcomer = Child(self, train, each=note_work, is_narrow=True, **options)
                assert_close(newcomer.result()[0], host.result()[0], rtol=0, atol=0)
                self.assertTrue(Path("done").exists())


if __name__ == "__main__":
    unittest.main()
