# SPDX-License-Identifier: MIT
"""End tokens, validation during training, and earlier adapters. The oracle is plain PEFT."""
import contextlib
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import unittest
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import test_finetune as common  # first, since it skips these tests if a package is missing

# isort: split
import manual
import peft
import torch
import transformers
from children import Child, forked
from ports import free_port
from gradwire import InputError
from gradwire._native import program
from gradwire.finetune.job import _command
from gradwire.finetune.job._directory import fill_directory
from gradwire.finetune.train import _best_model, _history, _member
from gradwire.finetune.result import _metrics
from gradwire.finetune.result._chart import loss_chart
from gradwire.finetune.plan._earlier_adapter import parse_config
from gradwire.finetune.result._metrics import parse_history
from gradwire.finetune._settings import Settings
from gradwire.finetune.data._tokens import TRAINING, VALIDATION, TokenSamples
from gradwire.finetune.train._validation import plan_tracking
from join_case import InThisProcess
from safetensors.torch import load_file
from torch.testing import assert_close

WEIGHTS = "adapter_model.safetensors"
# The held-out answer has the trained letters in a different order, so its loss falls and then rises.
TRAINED, HELD_OUT = common.chat("q", "XYZW"), common.chat("q", "WZYX")
OVERFITTING = "base --steps 30 --batch 4 --lr 0.02"


class Case(common.Case):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, GRADWIRE_CACHE=os.path.abspath("cache"),
                                          XDG_STATE_HOME=os.path.abspath("state")))
        self.enterContext(mock.patch.object(_command, "Worker", InThisProcess))
        self.enterContext(mock.patch.object(_command.Host, "_train", lambda host, job: self.train(host, job)))
        self.enterContext(mock.patch.object(_history.History, "has_time", return_value=True))
        self.save_base()
        Path("chats.jsonl").write_text(common.lines([TRAINED] * 4))
        Path("held.jsonl").write_text(common.lines([{"messages": HELD_OUT}]))

    def save_base(self, **options):
        torch.manual_seed(0)
        model = transformers.LlamaForCausalLM(transformers.LlamaConfig(
            vocab_size=288, hidden_size=32, intermediate_size=32, num_hidden_layers=2, num_attention_heads=2,
            bos_token_id=0, eos_token_id=1, initializer_range=0.3, **options))
        model.lm_head.weight.data[280:] = model.lm_head.weight.data[280].clone()  # as for tokens that never occurred
        model.save_pretrained("base")
        self.tokenizer.save_pretrained("base")

    def train(self, host, job):
        fill_directory(host.directory, job.settings, job.files)
        signal.signal(signal.SIGINT, signal.default_int_handler)  # as in a member's own process
        try:
            return _member.main(host.directory)
        except SystemExit as stop:
            return stop.code

    def finetune(self, words, out="out", code=0):
        """Returns the log."""
        model, *options = words.split()
        with open("log.txt", "w") as log, contextlib.redirect_stderr(log):
            found = common.command("finetune", model, "chats.jsonl", "--validation-data", "held.jsonl", *options,
                                   "--out", out, *common.LOOPBACK)
        self.assertEqual(found, code, Path("log.txt").read_text())
        return Path("log.txt").read_text()

    def plain_loss(self, adapter):
        words = torch.tensor([self.words_of(HELD_OUT)])
        inputs, labels = words % common.NO_TARGET, words.where(words < common.NO_TARGET, -100)
        return common.adapted_model("base", adapter)(input_ids=inputs, labels=labels).loss.item()

    def curve(self, out, name="validation_loss"):
        rows = map(json.loads, Path(out, "metrics.jsonl").read_text().splitlines())
        return {row["step"]: row[name] for row in rows if name in row}

    def check_best(self, out):
        curve = self.curve(out)
        best_step = min(curve.keys() - {0}, key=curve.get)
        self.assertAlmostEqual(self.plain_loss(f"{out}/best"), curve[best_step], delta=1e-3)
        if Path(out, "last").exists():
            self.assertAlmostEqual(self.plain_loss(f"{out}/adapter"), curve[best_step], delta=1e-3)
        last = "last" if Path(out, "last").exists() else "adapter"
        self.assertAlmostEqual(self.plain_loss(f"{out}/{last}"), curve[max(curve)], delta=1e-3)
        return best_step

    def trust_one_sample(self):
        self.enterContext(mock.patch.object(_metrics, "_SAMPLE_NOISE", 0))

    def check_overfitting(self, engine):
        def record_step(history, step, loss, record=_history.History.record_step):
            record(history, step, loss)
            if step == 27:
                signal.raise_signal(signal.SIGINT)

        self.trust_one_sample()
        with mock.patch.object(_history.History, "record_step", record_step):
            self.assertIn("may be overfitting", self.finetune(f"{OVERFITTING} {engine}", code=4))
        log = self.finetune(f"{OVERFITTING} {engine}")
        self.assertNotIn("validation at step", log)
        self.assertRegex(log, f"the result is the adapter of step {self.check_best('out')}\\..* out/last")
        self.assertEqual(list(self.curve("out", "loss")), list(range(1, 31)))
        lines = ElementTree.parse("out/loss.svg").findall("{*}polyline")
        self.assertEqual([len(line.get("points").split()) for line in lines], [30, len(self.curve("out"))])

    def check_stopping(self, options=""):
        self.assertIn("answers end with </s>", self.finetune(f"{OVERFITTING} --merge {options}"))
        tokenizer = transformers.AutoTokenizer.from_pretrained("out/adapter")
        inputs = tokenizer.apply_chat_template(TRAINED[:1], add_generation_prompt=True, return_tensors="pt")
        for model in (common.adapted_model("base", "out/adapter"), common.load("out/model")):
            text = tokenizer.decode(model.generate(**inputs, max_new_tokens=9)[0])
            self.assertEqual(text, "<s>user\nq<end>\n<s>assistant\nXYZW</s>")

    def use_untrained_end(self):
        self.tokenizer.add_tokens(["<unused>", "<end>"], special_tokens=True)
        self.tokenizer.chat_template = common.MARKED.replace("</s>", "<end>")


class Parts(common.Case):
    def test_the_planned_validations_take_under_a_twentieth_of_the_work(self):
        chats = [common.chat(f"{prompt}{copy}", answer) for copy in range(30) for prompt, answer in common.PAIRS]
        self.prepare("a.jsonl", common.lines(chats))
        training, held_out = (TokenSamples(Path("data"), part, 280) for part in (TRAINING, VALIDATION))
        for samples, split in itertools.product((8, 342, 1000, 10**6), (False, True)):
            steps, parts = plan_tracking(Settings(samples, 8, 1, 0.1, 8, split=split), training, held_out)
            self.assertLess(len(steps) * sum(map(len, parts)) / 2, samples / 20)  # a forward pass is half of the work
            self.assertEqual(bool(steps), samples > 8)

    def test_validations_that_are_slower_than_planned_are_left_out(self):
        history, clock = _history.History(1000, [], False), mock.Mock(return_value=1)
        with mock.patch.object(_history, "time", monotonic=clock):
            for step in range(1, 1001):
                clock.return_value += 1
                history.record_step(step, 1.0)
                if step % 50 == 0 and history.has_time():
                    with history.timing():
                        clock.return_value += 10
        self.assertEqual(clock.return_value, 1041)

    def test_fuzzed_histories_and_adapter_configs_are_read_or_refused(self):
        history = {"training": [[1, 2.0], [2, float("nan")]], "validation": [[0, 2.0]], "samples": 1, "best_step": 0,
                   "last_step": 2}
        config = {"base_model_name_or_path": "a", "r": 2, "lora_alpha": 4, "target_modules": ["q"], "bias": "none",
                  "rank_pattern": {"q": 1}, "layers_to_transform": [0], "revision": None, "use_dora": False}

        def draw(value):
            metrics = parse_history(value)
            ElementTree.fromstring(loss_chart(metrics.training, metrics.validation, metrics.best_step))

        generator = random.Random(0)
        for parse, valid in ((draw, history), (lambda value: parse_config(value, "a"), config)):
            accepted = 0
            for _ in range(300):
                with contextlib.suppress(InputError):
                    parse({key: common.mutated(value, generator) for key, value in valid.items()})
                    accepted += 1
            self.assertIn(accepted, range(1, 300))


class Basics(Case):
    @forked
    def test_the_losses_and_the_best_adapter_outlast_an_interruption(self):
        self.check_overfitting("")


class Variants(Case):
    @forked
    def test_a_full_run_that_overfits_saves_its_best_weights(self):
        self.trust_one_sample()
        command = "base --full --steps 30 --batch 4 --lr 0.003"
        self.assertIn("the result has the weights of step", self.finetune(command))
        words, curve = torch.tensor([self.words_of(HELD_OUT)]), self.curve("out")
        inputs, labels = words % common.NO_TARGET, words.where(words < common.NO_TARGET, -100)
        loss = common.load("out/model")(input_ids=inputs, labels=labels).loss.item()
        self.assertAlmostEqual(loss, min(curve[step] for step in curve if step), delta=1e-3)
        with mock.patch.object(_best_model, "save", side_effect=OSError("No space left on device")):
            log = self.finetune(command, "full-disk", code=1)
        self.assertIn("only the last weights are left", log)

    @forked
    def test_a_result_that_is_worse_than_its_base_is_kept_and_fails(self):
        self.assertIn("is worse than the model", self.finetune("base --full --steps 2 --lr 0.9", code=1))
        self.assertTrue(Path("out/model/config.json").exists())

    @forked
    def test_a_base_model_stops(self):
        self.use_untrained_end()
        self.save_base()
        self.check_stopping()

    @forked
    def test_split_keeps_the_losses_and_the_best_adapter_too(self):
        self.check_overfitting("--split")

    @forked
    def test_a_tied_model_in_4_bits_stops_although_its_tokenizer_names_the_untrained_token(self):
        self.use_untrained_end()
        self.tokenizer.eos_token = "<end>"
        self.save_base(tie_word_embeddings=True)
        self.check_stopping("--frozen-nf4 --split")

    @forked
    def test_a_trained_end_token_stays(self):
        transformers.GenerationConfig(eos_token_id=0).save_pretrained("base")
        self.finetune("base --steps 1")
        self.assertEqual(transformers.AutoTokenizer.from_pretrained("out/adapter").chat_template, common.MARKED)

    @forked
    def test_validation_changes_no_bit(self):
        self.save_base(attention_dropout=0.1)
        for engine in ("", "--split"):
            self.finetune(f"{OVERFITTING} {engine}", f"validated{engine}")
            validated = Path(f"validated{engine}/adapter", WEIGHTS).read_bytes()
            with mock.patch.object(_history.History, "is_planned", return_value=False):
                self.finetune(f"{OVERFITTING} {engine}", f"out{engine}")
            for name in ("adapter", "best"):
                self.assertEqual(Path(f"out{engine}", name, WEIGHTS).read_bytes(), validated)

    @forked
    def test_the_example_of_the_guide_gives_a_small_adapter(self):
        words = manual.command("finetune#the-adapters-options", changes={r"HuggingFaceTB/\S+": "base"})
        self.assertEqual(common.command(*words[1:], *common.LOOPBACK), 0)
        adapter = load_file(f"tuned/adapter/{WEIGHTS}")
        layers = {(name.split(".")[-3], min(matrix.shape)) for name, matrix in adapter.items()}
        self.assertEqual(layers, {("q_proj", 2), ("v_proj", 2)})

    @forked
    def test_the_options_give_the_adapter_of_peft(self):
        base = common.load("base")
        torch.manual_seed(7)
        peft.get_peft_model(base, peft.LoraConfig(target_modules=["q_proj", "up_proj"])).save_pretrained("plain")
        for engine, out in (("", "elastic"), ("--split", "split")):
            self.finetune(f"base --steps 1 --lr 1e-9 --seed 7 --alpha 3 --targets q_proj,up_proj {engine}", out)
            assert_close(load_file(f"{out}/adapter/{WEIGHTS}"), load_file(f"plain/{WEIGHTS}"))
            self.assertEqual(peft.PeftConfig.from_pretrained(f"{out}/adapter").lora_alpha, 3)
        self.assertRegex(self.finetune("base --targets q_proj,vproj", code=2), "names vproj; expected .* v_proj")

    @forked
    def test_an_adapter_of_peft_continues_and_is_not_overwritten(self):
        config = peft.LoraConfig(r=2, lora_alpha=3, target_modules=".*[qv]_proj", use_rslora=True, lora_dropout=0.1,
                                 rank_pattern={"v_proj": 3}, init_lora_weights=False)
        peft.get_peft_model(common.load("base"), config).save_pretrained("plain")
        for words, earlier, out in (("plain", "plain", "first"), ("first --split", "first/adapter", "second")):
            self.finetune(f"{words} --steps 2 --lr 1e-3", out)
            self.assertAlmostEqual(self.curve(out)[0], self.plain_loss(earlier), delta=1e-4)
            assert_close(load_file(f"{out}/adapter/{WEIGHTS}"), load_file(f"{earlier}/{WEIGHTS}"), rtol=0, atol=3e-3)
            self.check_best(out)
        for model in ("first", "first/adapter", "first/best"):
            self.assertIn("would change the adapter", self.finetune(model, "first", 2))
        self.assertIn("leave out --rank", self.finetune("plain --rank 8", code=2))
        stored = json.loads(Path("plain/adapter_config.json").read_text())
        for change, message in (({"use_dora": True}, "use_dora"), ({"r": 4}, "has the shape"),
                                ({"target_modules": ["q_proj"]}, "not a LoRA matrix"),
                                ({"target_modules": "all-linear"}, "lacks"),
                                ({"base_model_name_or_path": "/absent/base"}, "If it has moved")):
            Path("plain/adapter_config.json").write_text(json.dumps(stored | change))
            self.assertIn(message, self.finetune("plain", code=2))


class Groups(Case):
    def setUp(self):
        def plan_in_a_child(*arguments, plan=_command._Command._plan):
            """Planning runs a backward pass, after which this process could not fork."""
            return Child(self, plan, *arguments).result()

        super().setUp()
        self.mode = "auto"
        self.enterContext(mock.patch.object(_command._Command, "_plan", plan_in_a_child))

    def train(self, host, job):
        """Two members train, each in a directory of its own."""
        address = f"127.0.0.1:{free_port()}"
        coordinator = self.enterContext(subprocess.Popen(
            [program("coordinator"), "group", "--listen", address, "--nodes", "2", "--out", "coordinator"],
            stdout=subprocess.DEVNULL, stderr=sys.stderr))
        self.addCleanup(coordinator.kill)
        directories = [Path("a"), Path("b")]
        for directory in directories:
            fill_directory(directory, job.settings | {"mode": self.mode}, job.files)
        members = [Child(self, _member.main, each, environment={"GRADWIRE_JOIN": address}) for each in directories]
        for member in members:
            self.assertEqual(member.result(), 0, member.log())
        self.validated = [{line for line in each.log().splitlines() if "validation at" in line} for each in members]
        shutil.copytree(next(Path().glob("[ab]/result/report.json")).parent, host.directory / "result")
        return 0

    def check_group(self, mode, options):
        self.mode = mode
        self.finetune(f"base --batch 4 --lr 0.02 {options}")
        self.check_best("out")
        lines = set.union(*self.validated)
        self.assertTrue(lines)
        self.assertEqual(len({line.partition(": loss")[0] for line in lines}), len(lines), "the members disagree")

    def test_sync(self):
        self.check_group("sync", "--steps 30")

    def test_local_steps_validate_the_weights_of_the_group(self):
        self.check_group("local", "--steps 200")

    def test_split(self):
        self.check_group("auto", "--steps 30 --split")

    def test_split_takes_the_best_adapter_from_a_rank_that_is_no_longer_the_main_one(self):
        def gather_history(run, gather=_member.MonitoredSplit.gather_history):
            if not run.is_main:
                shapes = {name: own.shape for name, own in run._model.tensors().items() if own.requires_grad}
                run._history.keep_best(1, 0.0, {name: torch.ones(shape) for name, shape in shapes.items()})
            gather(run)

        with mock.patch.object(_member.MonitoredSplit, "gather_history", gather_history):
            self.finetune("base --steps 2 --split")
        ones = {name: torch.ones_like(tensor) for name, tensor in load_file(f"out/adapter/{WEIGHTS}").items()}
        assert_close(load_file(f"out/best/{WEIGHTS}"), ones)


if __name__ == "__main__":
    unittest.main()
