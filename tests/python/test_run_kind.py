# SPDX-License-Identifier: MIT
"""What a script tells the planner about its run: the optimizer's kind, the length, and whether it fine-tunes."""

import copy
import functools
import runpy
import unittest
from pathlib import Path
from unittest import mock

import torch
import transformers
from accelerate import Accelerator
from children import forked
from elastic_case import GroupCase
from gradwire.torch import Elastic
from gradwire.torch._lm._adapter import default_lora
from gradwire._elastic._loops import Loops
from gradwire._elastic._member import Member
from gradwire.torch.elastic._migration import upgrade_checkpoint
from gradwire.torch.elastic._rounds._run_length import planned_steps
from gradwire.torch.elastic._session import Session
from gradwire.transformers import make_elastic
from peft import get_peft_model
from torch import nn, optim
from torch.optim import lr_scheduler
from transformers import AutoConfig, AutoModelForCausalLM, LlamaConfig, LlamaForCausalLM, Trainer, TrainingArguments

UNKNOWN, SGD, ADAPTIVE, ORTHOGONAL = range(4)  # as in gradwire/elastic.h
NEVER_DIALLED = "127.0.0.1:1"
torch.set_num_threads(1)


class Joining(Exception):
    pass


def options_of(start):
    """Returns the options with which that call would join a group."""
    with mock.patch.object(Session, "join", side_effect=Joining) as join:
        unittest.TestCase().assertRaises(Joining, start)
    return join.call_args.args[0]


def script_options(model, optimizer=None, checkpoint=False, **options):
    optimizer = optimizer or optim.SGD(model.parameters(), 0.1)
    return options_of(Elastic(model, optimizer, join=NEVER_DIALLED, checkpoint=checkpoint, **options).__enter__)


def llama(width=16):
    sizes = {"hidden_size": width, "intermediate_size": width, "num_hidden_layers": 1, "num_attention_heads": 2}
    return LlamaForCausalLM(LlamaConfig(vocab_size=32, tie_word_embeddings=True, **sizes))


class Optimizers(GroupCase):
    @forked
    def test_kinds(self):
        import bitsandbytes

        class Preset(optim.AdamW):
            def __init__(self, parameters, lr):
                super().__init__(parameters, lr, betas=(0.8, 0.9))

        class OwnStep(optim.AdamW):
            def step(self):
                pass

        class OwnUpdate(bitsandbytes.optim.AdamW):
            def update_step(self, *_):
                pass

        class AdamW(optim.Optimizer):
            def __init__(self, parameters, lr):
                super().__init__(parameters, {"lr": lr})

        def patched(parameters, lr):
            optimizer = optim.SGD(parameters, lr)
            optimizer.step = functools.partial(optimizer.step)
            return optimizer

        def scheduled(parameters, lr):
            return lr_scheduler.StepLR(optim.Adam(parameters, lr), 1).optimizer

        def accelerated(parameters, lr):
            return Accelerator(cpu=True).prepare(optim.AdamW(parameters, lr))

        adafactor = functools.partial(transformers.Adafactor, relative_step=False)
        cases = {
            SGD: [optim.SGD, functools.partial(bitsandbytes.optim.SGD8bit, momentum=0.9)],
            ADAPTIVE: [Preset, optim.RMSprop, scheduled, accelerated, adafactor, bitsandbytes.optim.AdamW8bit],
            ORTHOGONAL: [optim.Muon],
            UNKNOWN: [OwnStep, OwnUpdate, AdamW, patched, optim.Rprop],
        }
        model = nn.Linear(2, 2, bias=False)
        for kind, makers in cases.items():
            for make in makers:
                self.assertEqual(script_options(model, make(model.parameters(), lr=0.1)).optimizer, kind, make)

    @forked
    def test_the_most_sensitive_of_a_list_wins(self):
        model = nn.Linear(2, 2)
        for make, kind in {optim.SGD: ADAPTIVE, optim.Rprop: UNKNOWN, optim.Muon: ORTHOGONAL}.items():
            optimizers = [make([model.weight]), optim.Adam([model.bias])]
            for ordered in (optimizers, optimizers[::-1]):
                self.assertEqual(script_options(model, ordered).optimizer, kind)


class FineTuning(GroupCase):
    @forked
    def test_loaded_weights_count_and_a_loaded_configuration_does_not(self):
        llama().save_pretrained("saved")
        loaded = AutoModelForCausalLM.from_pretrained("saved")
        self.assertTrue(script_options(loaded).is_fine_tuning)
        self.assertTrue(script_options(nn.Sequential(loaded.model, nn.Linear(16, 999))).is_fine_tuning)
        built = AutoModelForCausalLM.from_config(AutoConfig.from_pretrained("saved"))
        built.resize_token_embeddings(40)
        self.assertFalse(script_options(built).is_fine_tuning)

    @forked
    def test_trained_norm_layers_count_unless_they_are_from_the_checkpoint(self):
        for norm in (nn.LayerNorm, nn.RMSNorm, nn.BatchNorm1d):
            model = nn.Sequential(nn.Linear(4, 4), norm(4))
            model(torch.randn(3, 4))
            fresh, directory = copy.deepcopy(model), norm.__name__
            elastic = Elastic(model, optim.SGD(model.parameters(), 0.1), checkpoint=directory)
            with self.assertRaises(ZeroDivisionError), elastic as run:
                for batch in run.batches(torch.randn(16, 4), batch=4):
                    model(batch).exp().mean().backward()
                    run.step(1 / (2 - run.steps))
            self.assertTrue(script_options(model).is_fine_tuning)
            self.assertFalse(script_options(fresh, checkpoint=directory).is_fine_tuning)
            self.assertTrue(torch.equal(fresh[1].weight, model[1].weight))

    @forked
    def test_frozen_layers_count_and_a_table_of_positions_does_not(self):
        model = nn.Sequential(nn.Embedding(8, 8), nn.Linear(8, 8), nn.BatchNorm1d(8), nn.Linear(8, 8))
        nn.init.normal_(model[2].weight, 1, 0.02)
        model[0].requires_grad_(False)
        self.assertFalse(script_options(model).is_fine_tuning)
        model[1].requires_grad_(False)
        model[0].requires_grad_(True)
        self.assertTrue(script_options(model).is_fine_tuning)

    @forked
    def test_a_trainer_is_judged_by_the_model_that_it_was_given(self):
        def trainer(model, steps):
            arguments = TrainingArguments("out", max_steps=steps, use_cpu=True, disable_tqdm=True, learning_rate=0.1)
            return Trainer(model, arguments, train_dataset=[{"input_ids": [1, 2, 3], "labels": [1, 2, 3]}] * 16)

        def judge(model, resumes=None):
            options = options_of(lambda: make_elastic(trainer(model, 3), join=NEVER_DIALLED).train(resumes))
            return options.is_fine_tuning, options.optimizer

        trainer(llama(), 1).train()
        self.assertEqual(judge(llama()), (False, ADAPTIVE))
        self.assertEqual(judge(llama(), resumes=True), (False, ADAPTIVE))
        self.assertEqual(judge(AutoModelForCausalLM.from_pretrained("out/checkpoint-1")), (True, ADAPTIVE))
        self.assertEqual(judge(get_peft_model(llama(), default_lora(2, None))), (True, ADAPTIVE))


class Rounds(GroupCase):
    """The option is_fine_tuning keeps mode auto from rounds, as test_elastic_auto.py shows."""

    @forked
    def test_optimizers_that_follow_the_steps_get_none(self):
        def avoids_rounds(make_options, kind=optim.SGD):
            optimizer = kind(model.parameters(), 0.1)
            return script_options(model, optimizer, **make_options(optimizer)).is_fine_tuning

        def with_hook(optimizer):
            optimizer.register_step_post_hook(print)
            return {}

        model = nn.Linear(2, 2)
        one_cycle = functools.partial(lr_scheduler.OneCycleLR, max_lr=1, total_steps=200)
        self.assertTrue(avoids_rounds(with_hook))
        self.assertTrue(avoids_rounds(lambda _: {}, optim.ASGD))
        self.assertFalse(avoids_rounds(lambda each: {"state": {"schedule": lr_scheduler.StepLR(each, 1)}}))
        self.assertFalse(avoids_rounds(lambda each: {"scheduler": one_cycle(each), "scaler": torch.GradScaler("cpu")}))

    @forked
    def test_a_script_that_awaits_an_exact_step_gets_none(self):
        exact = ["job.steps % 9", "(job.steps + 1) % 9", "9 == job.steps", "job.steps in marks", "n = job.steps; n % 9"]
        others = ["job.every(9)", "job.steps >= 9", "'%d' % job.steps", "args.steps % 9", "rate(job.steps)"]
        model = nn.Linear(2, 2)
        for index, line in enumerate(exact + others):
            Path(f"{index}.py").write_text(f"with elastic as job:\n    {line}\n")
            elastic = Elastic(model, optim.SGD(model.parameters()), join=NEVER_DIALLED, checkpoint=False)
            options = options_of(functools.partial(runpy.run_path, f"{index}.py", {"elastic": elastic}))
            self.assertEqual(options.is_fine_tuning, line in exact, line)

    @forked
    def test_a_new_model_gets_none_if_its_trainer_saves_or_acts_by_steps(self):
        class Averages(transformers.TrainerCallback):
            def on_step_end(self, *_, **__):
                pass

        def avoids_rounds(callbacks=None, **settings):
            arguments = TrainingArguments("out", max_steps=200, use_cpu=True, disable_tqdm=True, **settings)
            data = [{"input_ids": [1, 2, 3], "labels": [1, 2, 3]}] * 16
            trainer = Trainer(llama(), arguments, train_dataset=data, eval_dataset=data, callbacks=callbacks)
            return options_of(make_elastic(trainer, join=NEVER_DIALLED, divide=False).train).is_fine_tuning

        self.assertTrue(avoids_rounds(save_steps=50))
        self.assertTrue(avoids_rounds(save_steps=0.25))
        self.assertFalse(avoids_rounds(save_steps=200))
        self.assertFalse(avoids_rounds(save_steps=50, save_strategy="epoch"))
        self.assertTrue(avoids_rounds(save_strategy="best", eval_strategy="steps", metric_for_best_model="loss"))
        self.assertTrue(avoids_rounds([Averages]))


class Length(GroupCase):
    def plans(self, loops, schedule=lambda _: None):
        """Returns the planned steps of each loop, and the steps taken. An epoch of the data has three."""
        model = nn.Linear(1, 1)
        optimizer = optim.SGD(model.parameters(), 0.1)
        elastic = Elastic(model, optimizer, scheduler=schedule(optimizer), join=self.coordinator(1), checkpoint=False)
        with mock.patch.object(Member, "begin", autospec=True, side_effect=Member.begin) as begin, elastic as run:
            for arguments in loops(run):
                for _ in run.batches(torch.ones(5), **{"batch": 2, **arguments}):
                    run.step()
                self.assertEqual(run._status().steps_total, run.steps)
        return [call.args[1].planned_steps for call in begin.call_args_list], run.steps

    @forked
    def test_epochs(self):
        def after_a_warm_up(run):
            yield {"steps": 1}
            for _ in run.epochs(2):
                yield from ({}, {"steps": 2})

        self.assertEqual(self.plans(lambda run: ({} for _ in run.epochs(2) for _ in run.epochs(2))), ([12] * 4, 12))
        self.assertEqual(self.plans(after_a_warm_up), ([0, 7, 11, 11, 11], 11))

    @forked
    def test_epochs_with_dropped_or_given_batches(self):
        given = {"batch": None, "batch_sampler": [[0], [1, 2, 3, 4]], "micro_batch": 1}
        self.assertEqual(self.plans(lambda run: ({"drop_last": True} for _ in run.epochs(2))), ([4, 4], 4))
        self.assertEqual(self.plans(lambda run: (given for _ in run.epochs(2))), ([4, 4], 4))
        self.assertEqual(self.plans(lambda _: [given]), ([0], 2))

    def test_a_resumed_loop_may_be_older_than_the_argument_steps(self):
        loops, saved = Loops(), {"samples": 5, "batch": 2, "epochs": 1, "data_hash": 1}
        path = Path("checkpoint")
        state = {"format": 1, "step": 1, "passes": [saved], "description": "seed: 0"}
        loops.restore(upgrade_checkpoint(state, path), path)
        loops.check_pass({**saved, "steps": 0}, 1)
        self.assertEqual(planned_steps(loops, []), 0)

    @forked
    def test_a_schedule_counts_if_epochs_would_fill_it(self):
        def cosine(optimizer):
            parts = [lr_scheduler.LinearLR(optimizer), lr_scheduler.CosineAnnealingLR(optimizer, 4)]
            return lr_scheduler.SequentialLR(optimizer, parts, [2])

        def linear(optimizer):
            return transformers.get_linear_schedule_with_warmup(optimizer, 1, 900)

        self.assertEqual(self.plans(lambda _: [{}, {}], cosine), ([6, 6], 6))
        self.assertEqual(self.plans(lambda _: [{}, {"steps": 3}, {"epochs": 2}], linear)[0], [900, 0, 0])


class Alpha(GroupCase):
    @forked
    def test_a_lower_rank_keeps_the_effect_of_a_step_only_with_the_same_alpha(self):
        def fall_of_loss(rank, **options):
            torch.manual_seed(0)
            tokens = torch.randint(32, (8, 16))
            model = get_peft_model(llama(64), default_lora(rank, None, **options))
            before = model(tokens, labels=tokens).loss
            before.backward()
            optim.AdamW(model.parameters(), 1e-4).step()
            return (before - model(tokens, labels=tokens).loss).item()

        usual = fall_of_loss(8)
        self.assertAlmostEqual(fall_of_loss(2, lora_alpha=16) / usual, 1, delta=0.2)
        self.assertAlmostEqual(fall_of_loss(2) / usual, 0.25, delta=0.05)


if __name__ == "__main__":
    unittest.main()
