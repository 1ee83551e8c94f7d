# SPDX-License-Identifier: MIT
"""The ways in which DiLoCo's ranks could drift apart. tests/compat checks its bits."""
import copy
import io
import unittest
import warnings

import gradwire
import torch
from gradwire.torch import DiLoCo
from test_devices import load_standin
from test_faults import run_ranks
from torch import distributed as dist
from torch import nn


def network(seed=0):
    torch.manual_seed(seed)
    return nn.Sequential(nn.Linear(8, 8), nn.Tanh(), nn.Linear(8, 8))


def wrap(parameters, rate=0.01, **options):
    return DiLoCo(torch.optim.AdamW(parameters, rate, foreach=False), sync_every=4, **options)


def flat(model):
    return nn.utils.parameters_to_vector(model.parameters()).detach().cpu()


def train(model, optimizer, steps):
    for step in steps:
        x = torch.randn(4, 8, generator=torch.Generator().manual_seed(2 * step + dist.get_rank()))
        x = x.to(next(model.parameters()))
        model.zero_grad()
        (model(x) - x).square().mean().backward()
        optimizer.step()
    return flat(model)


def is_shared(own):
    dist.broadcast(first := own.clone(), 0)
    dist.all_reduce(same := torch.tensor(int(own.equal(first))), dist.ReduceOp.MIN)
    return bool(same)


def saved(*objects):
    torch.save([item.state_dict() for item in objects], file := io.BytesIO())
    return torch.load(io.BytesIO(file.getvalue()), weights_only=True)


torch.optim.SGD(network().parameters()).zero_grad()  # imports much of PyTorch, before the ranks are forked


class DiLoCoTest(unittest.TestCase):
    def test_all_cases_on_one_pair_of_ranks(self):
        def body(rank):
            load_standin()  # before any backward pass
            warnings.filterwarnings("error", "DiLoCo")
            for name in dir(self):
                if name.startswith("check_"):
                    getattr(self, name)(rank)

        self.assertEqual(run_ranks(body), [0, 0])

    def check_resuming_in_either_order(self, _):
        for stop in (2, 4, 6):
            train(model := network(), optimizer := wrap(model.parameters()), range(stop))
            weights, state = saved(model, optimizer)
            wanted = train(model, optimizer, range(stop, 12))
            for loads_first in (True, False):
                model = network(1)
                if loads_first:
                    model.load_state_dict(weights)
                optimizer = wrap(model.parameters())
                optimizer.load_state_dict(optimizer.state_dict())  # as Accelerate does
                optimizer.load_state_dict(copy.deepcopy(state))
                if not loads_first:
                    model.load_state_dict(weights)
                self.assertTrue(train(model, optimizer, range(stop, 12)).equal(wanted))
        (optimizer := wrap((model := network()).parameters())).load_state_dict(state)
        self.assertWarnsRegex(RuntimeWarning, "not those that were saved", train, model, optimizer, [0])

    def check_a_newcomer_takes_the_state_of_the_others(self, rank):
        for newcomer in (0, 1):
            train(model := network(), optimizer := wrap(model.parameters()), range(8))
            state, trained = saved(optimizer)[0], flat(model)
            optimizer = wrap((model := network(1) if rank == newcomer else model).parameters())
            if rank != newcomer:
                optimizer.load_state_dict(state)
            with self.assertWarnsRegex(RuntimeWarning, rf"ranks \[{newcomer}\] differed"):
                torch.testing.assert_close(train(model, optimizer, range(4)), trained, atol=0.15, rtol=0)
            self.assertTrue(is_shared(train(model, optimizer, range(8))))

    def check_weights_loaded_after_wrapping(self, rank):
        optimizer = wrap((model := network()).parameters(), 0)
        model.load_state_dict(network(1).state_dict())
        self.assertTrue(train(model, optimizer, range(10)).equal(flat(network(1))))
        model.load_state_dict(network(2 + rank).state_dict())
        self.assertWarnsRegex(RuntimeWarning, "call rebase", train, model, optimizer, [0])
        optimizer.rebase()
        self.assertTrue(train(model, optimizer, range(8)).equal(flat(network(2))))

    def check_frozen_and_added_parameters(self, rank):
        (model := network(rank))[0].requires_grad_(False)
        train(model, optimizer := wrap(model.parameters()), range(6))
        self.assertEqual(len(optimizer.state_dict()["outer"]["weights"]), 72)
        self.assertTrue(flat(model[0]).equal(flat(network()[0])))
        model.requires_grad_()
        self.assertTrue(is_shared(train(model, optimizer, range(2))))
        self.assertFalse(flat(model[0]).equal(flat(network()[0])))
        model.append(network(5 + rank)[0])
        optimizer.optimizer.add_param_group({"params": model[3].parameters()})
        with self.assertWarnsRegex(RuntimeWarning, "differed"):
            self.assertTrue(is_shared(train(model, optimizer, range(8))))

    def check_parameters_on_a_device(self, rank):
        wanted = train(model := network(rank), wrap(model.parameters()), range(8))
        optimizer = wrap((model := network(rank).to(load_standin().DEVICE)).parameters())
        self.assertTrue(train(model, optimizer, range(8)).equal(wanted))
        self.assertTrue(all(vector.is_cpu for vector in optimizer.state_dict()["outer"].values()))

    def check_bad_settings_and_states(self, rank):
        optimizer = wrap((model := network()).parameters(), outer_lr=1 + rank)
        self.assertRaisesRegex(gradwire.MismatchError, "outer_lr is 2 on rank 1", train, model, optimizer, range(4))
        self.assertRaisesRegex(ValueError, "144 outer weights; expected 72",
                               wrap(model[0].parameters()).load_state_dict, optimizer.state_dict())
        self.assertRaisesRegex(ValueError, "of a DiLoCo", optimizer.load_state_dict, optimizer.optimizer.state_dict())

    def check_a_scheduler_and_ddp(self, _):
        model = nn.parallel.DistributedDataParallel(network())
        self.assertWarnsRegex(RuntimeWarning, "DistributedDataParallel", train, model, wrap(model.parameters()), [0])
        model.require_backward_grad_sync = False
        torch.optim.lr_scheduler.ConstantLR(optimizer := wrap(model.parameters()), 0.5)
        self.assertEqual(optimizer.optimizer.param_groups[0]["lr"], 0.005)
        self.assertFalse(is_shared(train(model, optimizer, range(2))))

    def check_large_strided_and_narrow_parameters(self, rank):
        parameters = [nn.Parameter(torch.zeros(1, 700, 400).transpose(1, 2)), nn.Parameter(torch.tensor(0.0)),
                      nn.Parameter(torch.zeros(5, dtype=torch.bfloat16)), nn.Parameter(torch.zeros(0))]
        optimizer = DiLoCo(torch.optim.SGD(parameters, 1), sync_every=1, outer_lr=1, outer_momentum=0, codec=None)
        ramps = [torch.arange(parameter.numel()).view(parameter.shape).to(parameter) for parameter in parameters]
        for parameter, ramp in zip(parameters, ramps, strict=True):
            parameter.grad = -2 * rank * ramp
        optimizer.step()
        self.assertTrue(all(map(torch.equal, parameters, ramps)))
        self.assertTrue(optimizer.state_dict()["outer"]["weights"].equal(torch.cat([x.flatten() for x in ramps])))

    def check_a_failed_exchange_keeps_the_start_of_the_round(self, _):
        group = dist.new_group()
        start = train(model := network(), optimizer := wrap(model.parameters(), group=group), range(4))
        optimizer._codec = "bf16" if dist.get_rank() else "int8"
        self.assertRaises(gradwire.MismatchError, train, model, optimizer, range(4))
        self.assertTrue(flat(model).equal(start) and optimizer.state_dict()["outer"]["weights"].equal(start))
