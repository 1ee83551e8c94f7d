# SPDX-License-Identifier: MIT
"""Split against a plain PyTorch loop. Each rank has a directory of its own, as on a machine of its own.

The other test_split files take their models and helpers from here.
"""
import atexit
import contextlib
import functools
import importlib.metadata
import importlib.util
import io
import itertools
import json
import os
import random
import resource
import shutil
import signal
import sys
import tempfile
import threading
import time
import unittest
from pathlib import Path
from unittest import mock

if not all(map(importlib.util.find_spec, ("transformers", "peft"))):
    print("skipped: GRADWIRE_PYTHON lacks transformers or peft")
    sys.exit(77)
os.environ.update(HF_HUB_OFFLINE="1", HF_HUB_DISABLE_PROGRESS_BARS="1", GRADWIRE_BIND="127.0.0.1:0",
                  GRADWIRE_CACHE="cache")

import numpy as np
import standin
import tokenizers
import torch
import transformers
from children import LIMIT_S, Child, forked
from elastic_case import in_scratch_directory
from ports import free_port
from gradwire import InputError, MismatchError, NumericError, PeerError, _host_memory
from gradwire.torch import Split
from gradwire.torch._common import _pieces, _safetensors
from gradwire.torch._lm import _frozen, _loss
from gradwire.torch.split import (
    _checkpoints,
    _copies,
    _memory,
    _profile,
    _rows,
    _run,
    _saving,
    _training,
)
from gradwire.torch.split._links import Link
from gradwire.torch.split._outbox import Outbox
from gradwire.torch.split._plan import Capacity, Layer, Problem, choose_plan
from gradwire.torch.split._wire import Receive, Wire
from peft import LoraConfig, PeftModel, get_peft_model
from safetensors.torch import load_file, save_file
from torch import distributed as dist
from torch import nn
from torch.nn import functional
from torch.testing import assert_close
from torch.utils.data import TensorDataset
from transformers import AutoConfig, AutoModelForCausalLM

_run.NORMALIZED_SAMPLES_MIN = 2  # so that small batches have several micro-batches, also with batch norm
_SCRATCH = tempfile.TemporaryDirectory()
MODELS = Path(_SCRATCH.name)
atexit.register(_SCRATCH.cleanup)
VOCABULARY, MB = 50, 1 << 20
torch.set_num_threads(1)
# PyTorch 2.10 may abort if two threads rebuild its thread pool after a fork, and the stand-in's backward has one.
os.register_at_fork(after_in_child=lambda: torch.set_num_threads(1))
torch.manual_seed(1)
WINDOWS = torch.randint(VOCABULARY, (15, 9))  # the last batch has 5, and its last micro-batch 1
MASKED = TensorDataset(WINDOWS[:, :-1], WINDOWS[:, 1:].where(torch.arange(8) >= torch.arange(15)[:, None] % 4, -100))
ROWS = TensorDataset(torch.randn(15, 2, 3), torch.randint(4, (15,)))
LOOP = {"batch": 10, "micro_batch": 2, "epochs": 2}
CLIP = 0.3
SGD = functools.partial(torch.optim.SGD, lr=0.5, momentum=0.5)  # unlike Adam, it shows an error in a gradient's scale
ADAM = functools.partial(torch.optim.AdamW, lr=0.01)
DECAY = functools.partial(torch.optim.lr_scheduler.ExponentialLR, gamma=0.7)
LORA = LoraConfig(task_type="CAUSAL_LM", r=2, target_modules="all-linear")
# So that tiny models need several of each.
_pieces.PIECE_BYTES, _saving.SHARD_BYTES, _frozen.CPU_PIECE_VALUES = 2048, 16384, 200
_loss._LOGITS_MAX, _loss._TOKENS_MIN, _training._PASS_MIN, _training._PASS_PER_RANK = 1, 6, 4, 1


@functools.cache
def make_models():
    shape = {"vocab_size": VOCABULARY, "hidden_size": 16, "num_attention_heads": 2, "max_position_embeddings": 8,
             "bos_token_id": 0, "eos_token_id": 0, "initializer_range": 0.2}
    rotary = {**shape, "intermediate_size": 24, "num_key_value_heads": 1, "head_dim": 8, "num_hidden_layers": 1}
    families = {"gpt2": {**shape, "num_hidden_layers": 3, "attn_pdrop": 0.0, "embd_pdrop": 0.0, "resid_pdrop": 0.0},
                "llama": {**rotary, "num_hidden_layers": 3},
                "qwen2": rotary, "qwen3": {**rotary, "tie_word_embeddings": True}}
    for family, options in families.items():
        model = AutoModelForCausalLM.from_config(AutoConfig.for_model(family, **options))
        model.to(torch.bfloat16).save_pretrained(MODELS / family, max_shard_size="4KB" if family == "llama" else "1GB")
    weights = MODELS / "gpt2/model.safetensors"  # the published files lack the prefix
    save_file({name.removeprefix("transformer."): value.float() for name, value in load_file(weights).items()}, weights)
    words = tokenizers.Tokenizer(tokenizers.models.WordLevel({str(word): word for word in range(VOCABULARY)}, "0"))
    words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    transformers.PreTrainedTokenizerFast(tokenizer_object=words).save_pretrained(MODELS / "gpt2")
    ADAM([torch.zeros(1)]).step()  # loads, once for all ranks, what optimizers import on first use


class Checked(nn.Module):
    """Looks at its values, which fake tensors lack."""

    def forward(self, x):
        return x if x.isfinite().all() else x * torch.nan


def network(dropout=0.0):
    torch.manual_seed(2)
    block = nn.Sequential(nn.ReLU(inplace=True), nn.Unflatten(1, (2, 4)), nn.BatchNorm1d(2), nn.Flatten(),
                          nn.Dropout(dropout))
    model = nn.Sequential(nn.Flatten(), nn.Linear(6, 8), block, nn.Linear(8, 8), Checked(), nn.Linear(8, 8),
                          nn.Linear(8, 8).requires_grad_(False), nn.Linear(8, 4))
    model[5].weight = model[3].weight
    return model


def pretrained(path, lora=None):
    model = AutoModelForCausalLM.from_pretrained(path, dtype=torch.float32)
    torch.manual_seed(0)
    config = lora and LoraConfig(**{**lora.to_dict(), "fan_in_fan_out": model.config.model_type == "gpt2"})
    return get_peft_model(model, config) if lora else model


def changed(name, config=(), remove=None, family="llama"):
    """A copy of a model."""
    shutil.copytree(MODELS / family, name)
    path = Path(name, "config.json")
    path.write_text(json.dumps({**json.loads(path.read_text()), **dict(config)}))
    if remove:
        min(Path(name).glob(remove)).unlink()
    return name


def loss_of(model, batch, loss=functional.cross_entropy):
    """Of the whole batch. Only a batch norm sees micro-batches: of 2 samples, and a last one of up to 3."""
    inputs, targets = (batch[:, :-1], batch[:, 1:]) if torch.is_tensor(batch) else batch
    if not isinstance(model, nn.Sequential):
        return loss(model(input_ids=inputs).logits.flatten(0, 1), targets.flatten())
    has_norm = any(isinstance(part, nn.BatchNorm1d) for part in model.modules())
    parts = inputs.tensor_split(list(range(2, len(inputs) - 1, 2))) if has_norm else [inputs]
    return loss(torch.cat([model(part) for part in parts]), targets)


@torch.no_grad()
def validation_loss(model, data, loss=functional.cross_entropy):
    return loss_of(model.eval(), data[:], loss).item()


def plain_loop(model, data, make_optimizer=SGD, loss=functional.cross_entropy, clip=CLIP):
    parameters, losses = [tensor for tensor in model.train().parameters() if tensor.requires_grad], []
    optimizer = make_optimizer(parameters)
    scheduler = DECAY(optimizer)
    for epoch in range(LOOP["epochs"]):
        for rows in torch.from_numpy(np.random.RandomState([0, 0, epoch]).permutation(len(data))).split(LOOP["batch"]):
            optimizer.zero_grad()
            value = loss_of(model, data[rows], loss)
            value.backward()
            nn.utils.clip_grad_norm_(parameters, clip)
            optimizer.step()
            scheduler.step()
            losses.append(value.item())
    return {"losses": losses, "validation": validation_loss(model, data, loss), "weights": model.state_dict()}


def train(model, data, out="out", optimizer=SGD, after=None, clip=CLIP, **options):
    losses = []
    with Split(model, **{"checkpoint": False, **options}) as run:
        for loss in run.train(data, optimizer=optimizer, scheduler=DECAY, clip=clip, **LOOP):
            losses.append(loss)
            if after:
                after(run)
        run.save(out)
        held = {name: tensor.dtype for name, tensor in run.state_dict().items()}
        return {"losses": losses, "validation": run.evaluate(data), "held": held, "stages": run.plan.stages}


def wait_for(condition):
    deadline = time.monotonic() + LIMIT_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def wait_for_all_ranks(run):
    """If a rank dies at once, its last message may be lost, and the others then do not complete this step."""
    Path(f"../completed-{run.steps}-{os.getpid()}").touch()
    wait_for(lambda: len(list(Path("..").glob(f"completed-{run.steps}-*"))) >= run._group.size)


def logged():
    return contextlib.redirect_stderr(io.StringIO())


def in_directory(name, function, *arguments, **options):
    if name not in ("rank0", "first"):  # the plan uses rank 0's traces, and fake tensors are slow
        _profile.fake_tensors = contextlib.nullcontext
    os.makedirs(name, exist_ok=True)
    with contextlib.chdir(name):
        return function(*arguments, **options)


def in_group(store, rank, size, function):
    dist.init_process_group("gradwire", f"file://{store}", rank=rank, world_size=size)
    result = function(rank)
    dist.destroy_process_group()
    return result


class Case(unittest.TestCase):
    def setUp(self):
        make_models()
        self.enterContext(in_scratch_directory())

    def in_one_group(self, size, function):
        """The script makes the process group, so that `function(rank)` can use it for several runs."""
        store = Path(tempfile.mkdtemp(dir="."), "store").absolute()
        return [Child(self, in_directory, f"rank{rank}", in_group, store, rank, size, function) for rank in range(size)]

    def launched(self, machines, function, *arguments, variables=("RANK", "WORLD_SIZE"), **options):
        shared = {variables[1]: str(len(machines)), "MASTER_ADDR": "127.0.0.1",
                  "MASTER_PORT": str(free_port())}
        return [Child(self, in_directory, machine, function, *arguments, **options,
                      environment={**shared, variables[0]: str(rank)}) for rank, machine in enumerate(machines)]

    def assert_like(self, results, expected, weights):
        for result in results:
            assert_close(result["losses"], expected["losses"][-len(result["losses"]):], rtol=1e-4, atol=0)
            assert_close(result["validation"], expected["validation"], rtol=1e-4, atol=0)
        assert_close(dict(weights), dict(expected["weights"]), rtol=1e-3, atol=2e-5)

    def assert_divided(self, results):
        names = [name for result in results for name in result["held"]]
        self.assertEqual(len(names), len(set(names)))


class Training(Case):
    def test_language_models_match_a_plain_loop(self):
        cases = {"tied": ("gpt2", WINDOWS, {}),
                 "lora": ("gpt2", MASKED, {"lora": LORA, "frozen_dtype": torch.bfloat16}),
                 "shards": ("llama", MASKED, {"recompute": True}), "rotary": ("llama", WINDOWS, {"lora": LORA})}
        os.mkdir("rank1")
        for family in ("gpt2", "llama"):
            os.symlink(MODELS / family, f"rank1/{family}")
        ranks = self.in_one_group(3, lambda _: {name: train(family, data, name, **options)
                                                for name, (family, data, options) in cases.items()})
        oracle = Child(self, lambda: {name: plain_loop(pretrained(MODELS / family, options.get("lora")), data)
                                      for name, (family, data, options) in cases.items()})
        results, expected = [rank.result() for rank in ranks], oracle.result()
        for name, (family, _, options) in cases.items():
            with self.subTest(name):
                saved = (PeftModel.from_pretrained(pretrained(MODELS / family), f"rank0/{name}", torch_device="cpu")
                         if "lora" in options else pretrained(f"rank0/{name}"))
                self.assert_like([result[name] for result in results], expected[name], saved.state_dict())
                self.assert_divided([result[name] for result in results])
        self.assertEqual([len(results[0][name]["stages"]) for name in cases], [4, 4, 3, 3])
        held = {name: dtype for result in results for name, dtype in result["lora"]["held"].items()}
        self.assertEqual({dtype for name, dtype in held.items() if "base_layer.w" in name or "wte" in name},
                         {torch.bfloat16})
        self.assertGreater(len(list(Path("rank0/shards").glob("model-*.safetensors"))), 1)
        self.assertTrue(Path("rank0/tied/tokenizer.json").exists())
        self.assertFalse(Path("rank1/cache").exists() or Path("rank1/tied").exists())

    def test_a_sequential_matches_a_plain_loop_and_codecs_stay_close(self):
        def runs(rank):
            if rank == 1:
                save_file({name: value.clone() for name, value in network().state_dict().items()}, "weights")
            with torch.device("meta"):
                empty = network()
            return [train(empty, ROWS, weights="weights", recompute=True),
                    *(train(network(), ROWS, codec, codec=codec) for codec in ("bf16", "int8")),
                    train(network(), ROWS, "device", device=standin.DEVICE if rank else "cpu", memory="1TB"),
                    train(network(), ROWS, "devices", codec="bf16", device=standin.DEVICE, memory="1TB")]

        ranks = self.in_one_group(2, runs)
        expected, alone, all_on_device = Child(self, lambda: (
            plain_loop(network(), ROWS), train(network(), ROWS),
            train(network(), ROWS, "device", device=standin.DEVICE, memory="1TB"))).result()
        exact, *compressed, on_device, on_devices = zip(*(rank.result() for rank in ranks), strict=True)
        self.assert_like([*exact, alone], expected, load_file("rank0/out/model.safetensors"))
        self.assert_divided(exact)
        for result in (*on_device, all_on_device):
            assert_close(result["losses"], expected["losses"], rtol=1e-4, atol=0)
        for results in (*compressed, on_devices):
            assert_close(results[0]["losses"], expected["losses"], rtol=0.05, atol=0)

    def test_dropout_does_not_depend_on_the_split(self):
        lora = LoraConfig(r=2, target_modules="all-linear", lora_dropout=0.3)

        def runs(_):
            return [train(network(0.5), ROWS, recompute=True), train(MODELS / "llama", MASKED, lora=lora)]

        ranks, alone = self.in_one_group(2, runs), Child(self, runs, 0).result()
        for divided, whole in zip(ranks[0].result(), alone, strict=True):
            assert_close(divided["losses"], whole["losses"], rtol=1e-4, atol=0)
        self.assertNotEqual(alone[0]["losses"], Child(self, train, network(), ROWS).result()["losses"])

    def test_frozen_first_layers_and_a_module_that_is_used_twice(self):
        def model():
            torch.manual_seed(3)
            twice = nn.Tanh()
            return nn.Sequential(nn.Flatten(), nn.Linear(6, 6).requires_grad_(False), twice, nn.Linear(6, 4), twice)

        ranks = self.in_one_group(4, lambda _: train(model(), ROWS))
        self.assert_like([rank.result() for rank in ranks], Child(self, plain_loop, model(), ROWS).result(),
                         load_file("rank0/out/model.safetensors"))


class Failures(Case):
    def test_fewer_ranks_continue_after_a_kill_and_resume_without_the_dead_disk(self):
        def die(run):
            wait_for_all_ranks(run)
            if run.steps == 1:
                run.checkpoint()
            elif os.environ["RANK"] == "1":
                os.kill(os.getpid(), signal.SIGKILL)
            elif run.steps == 3:
                raise ZeroDivisionError

        self.enterContext(mock.patch.object(_checkpoints, "EVERYWHERE_BYTES", 0))
        options = {"optimizer": ADAM, "checkpoint": "saved", "checkpoint_every": 1000}
        oracle = Child(self, lambda: plain_loop(pretrained(MODELS / "llama"), WINDOWS, ADAM))
        first = self.launched(["a", "b", "c"], train, MODELS / "llama", WINDOWS, after=die, **options)
        self.assertEqual(first[1].exit_code(), -signal.SIGKILL)
        for rank in (first[0], first[2]):
            self.assertRaises(ZeroDivisionError, rank.result)
        self.assertIn("going back from step 2 to step 1", first[0].log())
        shutil.rmtree("b")
        self.assertRaisesRegex(InputError, "2 of the 3 parts", self.launched(["a"], train, MODELS / "llama", WINDOWS,
                                                                             **options)[0].result)
        results = [rank.result() for rank in self.launched(["c", "a"], train, MODELS / "llama", WINDOWS, **options)]
        self.assertEqual(len(results[0]["losses"]), 3)
        self.assert_like(results, oracle.result(), pretrained("c/out").state_dict())
        self.assertFalse(Path("a/saved").exists() or Path("c/saved").exists())

    def test_launched_ranks_reserve_little_of_a_data_limit(self):
        def limited():
            used = _host_memory._numbers(Path("/proc/self/status"))["VmData"]
            resource.setrlimit(resource.RLIMIT_DATA, (used + 400 * MB,) * 2)
            return len(train(network(), ROWS)["losses"])

        self.assertEqual([rank.result() for rank in self.launched("ab", limited)], [4, 4])

    def test_sigterm_stops_all_ranks_and_one_resumes(self):
        def stop(run):
            if run.steps == 1 and not run.is_main:
                os.kill(os.getpid(), signal.SIGTERM)

        def resume():
            with self.assertRaisesRegex(MismatchError, "step-2-.*'seed: 0'.*'seed: 1'"):
                train(network(), ROWS, checkpoint="saved", seed=1)
            return train(network(), ROWS, checkpoint="saved"), train(network(), ROWS, "whole")

        ranks = self.launched(["a", "b"], train, network(), ROWS, after=stop, checkpoint="saved")
        self.assertEqual([rank.exit_code() for rank in ranks], [4, 4])
        resumed, whole = Child(self, in_directory, "b", resume).result()
        self.assertEqual(len(resumed["losses"]), 2)
        self.assert_like([resumed], {**whole, "weights": load_file("b/whole/model.safetensors")},
                         load_file("b/out/model.safetensors"))

    def test_the_numbers_of_parameter_groups_resume(self):
        class Counting(torch.optim.SGD):
            """Like schedule-free optimizers and Prodigy, it keeps a counter and a sum of gradients in its groups."""

            def __init__(self, parameters):
                super().__init__(parameters, 0.1)
                self.param_groups[0].update(k=0, total=0.0)

            def step(self):
                group = self.param_groups[0]
                group.update(k=group["k"] + 1, weight_decay=0.1 * group["k"],
                             total=group["total"] + group["params"][0].grad.sum().item())
                super().step()

        def stop(run):
            if run.steps == 1:
                os.kill(os.getpid(), signal.SIGTERM)

        for rank in self.launched(["a", "b"], train, network(), ROWS, optimizer=Counting):
            self.assertRaisesRegex(InputError, "adapts its settings to all parameters", rank.result)
        stopped = Child(self, in_directory, "b", train, network(), ROWS, "out", Counting, after=stop,
                        checkpoint="saved")
        self.assertEqual(stopped.exit_code(), 4)
        shutil.copytree("b/saved", "a/saved")
        ranks = self.launched(["a", "c"], train, network(), ROWS, optimizer=Counting, checkpoint="saved")
        for rank in ranks:
            self.assertRaisesRegex(InputError, "train on one rank", rank.result)
        resumed = Child(self, in_directory, "b", train, network(), ROWS, "out", Counting, checkpoint="saved").result()
        whole = Child(self, train, network(), ROWS, optimizer=Counting).result()
        self.assertEqual(len(resumed["losses"]), 2)
        self.assert_like([resumed], {**whole, "weights": load_file("out/model.safetensors")},
                         load_file("b/out/model.safetensors"))

    @unittest.skipUnless(importlib.util.find_spec("bitsandbytes"), "needs bitsandbytes")
    def test_an_8_bit_optimizer_resumes(self):
        if importlib.metadata.version("bitsandbytes").startswith("0.49."):
            self.skipTest("this bitsandbytes has no optimizers for CPUs")

        def optimizer(parameters):
            return importlib.import_module("bitsandbytes").optim.AdamW8bit(parameters, 0.01, min_8bit_size=32)

        def stop(run):
            if run.steps == 1:
                os.kill(os.getpid(), signal.SIGTERM)

        def resume():
            with self.assertRaises(SystemExit):
                train(network(), ROWS, optimizer=optimizer, after=stop, checkpoint="saved")
            return (train(network(), ROWS, optimizer=optimizer, checkpoint="saved"),
                    train(network(), ROWS, "whole", optimizer))

        resumed, whole = Child(self, resume).result()
        self.assertEqual(resumed["losses"], whole["losses"][2:])
        assert_close(*(load_file(f"{name}/model.safetensors") for name in ("out", "whole")), rtol=0, atol=0)

    @forked
    def test_a_signal_does_not_hide_an_error(self):
        def fail(_):
            os.kill(os.getpid(), signal.SIGTERM)
            raise ZeroDivisionError

        self.assertRaises(ZeroDivisionError, train, network(), ROWS, after=fail)

    @forked
    def test_generating_stops_on_a_signal(self):
        answers = []

        def generate(run):
            os.kill(os.getpid(), signal.SIGTERM)
            answers.append(run.generate([1], 1))

        self.assertRaises(SystemExit, train, MODELS / "llama", WINDOWS, after=generate)
        self.assertEqual(answers, [])

    def test_finished_steps_survive_a_late_signal_and_errors_that_the_script_catches(self):
        def stop(run):
            if run.steps == 4:
                os.kill(os.getpid(), signal.SIGTERM)

        def mistakes():
            Path("out/adapter_model.safetensors").mkdir(parents=True)
            with Split(MODELS / "gpt2", lora=LORA, checkpoint="lora") as run:
                list(run.train(WINDOWS, optimizer=SGD, **LOOP))
                self.assertRaisesRegex(InputError, "cannot write the adapter", run.save, "out")
            with Split(network(), checkpoint="saved", seed=1) as run:
                self.assertRaises(MismatchError, run.train, ROWS, optimizer=SGD, **LOOP)

        self.assertEqual(Child(self, train, network(), ROWS, after=stop, checkpoint="saved").exit_code(), 4)
        Child(self, mistakes).result()
        for directory in ("saved", "lora"):
            self.assertEqual(len(list(Path(directory).glob("step-4-*/manifest.json"))), 1, directory)

    def test_a_copy_goes_to_a_different_machine(self):
        unshared = [[a == b for b in range(3)] for a in range(3)]
        copies = _checkpoints._copies([_checkpoints.EVERYWHERE_BYTES] * 3, unshared, ["a", "a", "b"])
        self.assertEqual(copies, [(0, 2), (1, 2), (2, 0)])

    def test_every_rank_gets_the_same_error(self):
        def mistakes(rank):
            untouched = mock.patch("gradwire.torch.split._catalog.Catalog.read", side_effect=AssertionError)
            with untouched, self.assertRaisesRegex(InputError, r"\d+ MiB of memory is missing .*rank 1 needs .* has 0"):
                train(MODELS / "gpt2", WINDOWS, memory=1 if rank else None)
            with self.assertRaisesRegex(MismatchError, "rank 1 has 'samples: 15, hash"):
                train(network(), TensorDataset(ROWS.tensors[0] + rank, ROWS.tensors[1]))
            with self.assertRaisesRegex(MismatchError, "rank 1 has 'model files"):
                train(MODELS / ("qwen2", "qwen3")[rank], WINDOWS)
            with self.assertRaisesRegex(InputError, "2 ranks.*at most 1"):
                train(nn.Sequential(nn.Linear(3, 4)), TensorDataset(ROWS.tensors[0][:, 0], ROWS.tensors[1]))
            with self.assertRaisesRegex(NumericError, "step 1"):
                train(network(), ROWS, loss=lambda outputs, _: outputs.mean() * torch.nan)
            Path("file").touch()
            with self.assertRaisesRegex(InputError, "rank 0: cannot write file/out"):
                train(network(), ROWS, "file/out", checkpoint="saved" if rank else "file/saved", checkpoint_every=0)
            self.assertEqual(list(Path().glob("saved/*")), [])
            with self.assertRaisesRegex(InputError, "cannot write"):
                train(network(), ROWS, "file/out", checkpoint="../shared")
            self.assertEqual(train(network(), ROWS, checkpoint="../shared")["losses"], [])

        for rank in self.in_one_group(2, mistakes):
            rank.result()
        self.assertTrue(Path("rank0/out/model.safetensors").exists())

    def test_an_error_inside_the_pipeline_reaches_every_rank_and_leaves_no_message_behind(self):
        def bad_validation(run):
            with self.assertRaisesRegex(InputError, "token 50"):
                run.evaluate(WINDOWS.index_fill(0, torch.tensor(5), VOCABULARY))

        def fail(*_):
            raise ZeroDivisionError("in a layer")

        def mistakes(_):
            kinds = []
            for hook in (lambda layer: layer.register_forward_hook(fail),
                         lambda layer: layer.weight.register_hook(fail)):
                with Split(model := network(), checkpoint="saved") as run:
                    steps = run.train(ROWS, optimizer=SGD, **LOOP)
                    hook(model[3])
                    with self.assertRaisesRegex((ZeroDivisionError, PeerError), "in a layer") as caught:
                        list(steps)
                    kinds.append(type(caught.exception).__name__)
            return kinds, train(MODELS / "gpt2", WINDOWS, after=bad_validation)

        ranks = self.in_one_group(3, mistakes)
        kinds, results = zip(*(rank.result() for rank in ranks), strict=True)
        for of_one_run in zip(*kinds, strict=True):
            self.assertEqual(sorted(of_one_run), ["PeerError", "PeerError", "ZeroDivisionError"])
        self.assert_like(results, Child(self, plain_loop, pretrained(MODELS / "gpt2"), WINDOWS).result(),
                         pretrained("rank0/out").state_dict())

    def test_ranks_that_differ_in_one_sample_are_refused(self):
        def mistakes(rank):
            same = torch.zeros(300, 2, 3), torch.zeros(300, dtype=torch.long)
            other = same[0], same[1].index_fill(0, torch.tensor(149), rank)
            self.enterContext(mock.patch.object(_rows, "_BLOCK_BYTES", 4096))
            with Split(network(), checkpoint=False) as run:
                with self.assertRaisesRegex(MismatchError, "rank 1 differs .* sample 149 "):
                    run.train(list(zip(*other, strict=True)), optimizer=SGD, **LOOP)
                with (mock.patch.object(_run.Samples, "hash", return_value=0),  # as if the table were large
                      self.assertRaisesRegex(MismatchError, "sample 149 ")):
                    run.train(TensorDataset(*other), optimizer=SGD, **LOOP)
                run.train(TensorDataset(*same), optimizer=SGD, **LOOP)
                self.assertRaisesRegex(MismatchError, "sample 149 ", run.evaluate, list(zip(*other, strict=True)))
            with mock.patch.object(_rows, "AT_ONCE_S", 0), Split(network(), checkpoint=False) as run:
                steps = run.train(list(zip(*other, strict=True)), optimizer=SGD, batch=100, micro_batch=50,
                                  shuffle=False)
                self.assertRaisesRegex(MismatchError, "a sample of step 2", list, steps)
                self.assertEqual(run.steps, 1)

        for rank in self.in_one_group(2, mistakes):
            rank.result()

    def test_a_cached_tensor_is_not_sent_again_unless_it_is_damaged(self):
        def fetch(rank):
            counts = []
            with Split("gpt2") as run:
                for attempt in range(4):
                    os.environ["GRADWIRE_CACHE"] = "off" if attempt == 3 and rank == 0 else "cache"
                    if attempt == 2 and rank == 0:
                        min(path for path in Path("cache").iterdir() if path.is_file()).write_bytes(bytes(4000))
                    with mock.patch.object(run._group, "receive", wraps=run._group.receive) as receive:
                        read = run._model.source.catalog.read(dict.fromkeys(["wte.weight", "wpe.weight"], (None, None)))
                    assert_close(read, {name: load_file(MODELS / "gpt2/model.safetensors")[name] for name in read})
                    counts.append(receive.call_count)
            return counts

        os.mkdir("rank1")
        os.symlink(MODELS / "gpt2", "rank1/gpt2")
        self.assertEqual([rank.result() for rank in self.in_one_group(2, fetch)], [[2, 0, 1, 2], [0, 0, 0, 0]])
        self.assertFalse(Path("rank0/off").exists())

    @forked
    def test_bad_models_and_data_are_named(self):
        for message, model, data, options in (
                (r"\.bin files", changed("bin", remove="*.index.json"), WINDOWS, {}),
                ("lacks the shard model-00001", changed("shard", remove="*.safetensors"), WINDOWS, {}),
                ("type is t5; expected a causal", changed("t5", {"model_type": "t5"}), WINDOWS, {}),
                ("lack the tensor model.layers.3", changed("deep", {"num_hidden_layers": 4}), WINDOWS, {}),
                (r"\[50, 16\].*expected \[60, 16\]", changed("wide", {"vocab_size": 60}), WINDOWS, {}),
                ("lack the tensor lm_head", changed("cut", {"tie_word_embeddings": False}, None, "qwen3"), WINDOWS, {}),
                ("transformers_weights", changed("other", {"transformers_weights": "a.safetensors"}), WINDOWS, {}),
                ("is not a directory", "./absent", WINDOWS, {}), ("cannot be reached", "no/model", WINDOWS, {}),
                ("9 tokens; the model allows up to 8", MODELS / "gpt2", torch.ones(4, 10, dtype=torch.long), {}),
                ("token 50; expected 0 to 49", MODELS / "gpt2", torch.full((4, 9), VOCABULARY), {}),
                ("use_dora", MODELS / "llama", WINDOWS, {"lora": LoraConfig(use_dora=True)}),
                ("no frozen", MODELS / "llama", WINDOWS, {"frozen_dtype": torch.bfloat16}),
                ("use f32, bf16", network(), ROWS, {"codec": "topk"}), ("3GiB", network(), ROWS, {"memory": "much"}),
                ("is a Linear", nn.Linear(3, 4), ROWS, {}), ("`weights`", network().to("meta"), ROWS, {}),
                ("two tensors", network(), WINDOWS, {}), ("layer 1 fails", network(), MASKED, {}),
                ("pass TensorDataset", network(), ROWS.tensors, {}),
                ("always 0", nn.Sequential(nn.Flatten(), nn.Linear(6, 1)), ROWS, {}),
                ("must be functions", network(), ROWS, {"optimizer": SGD(network().parameters())})):
            with self.assertRaisesRegex(InputError, message):
                train(model, data, **options)


class Planning(Case):
    @staticmethod
    def plan(free, speeds=None, slow=(), **changes):
        """Twelve blocks of 100 MiB, an embedding, and an output layer that takes as long as four blocks."""
        layers = [Layer(100 * MB, 0, 0, 10 * MB, 10 * MB, MB, 0, True)] * 14
        seconds = [[time / speed for time in (0, *[1] * 12, 4)] for speed in speeds or [1] * len(free)]
        links = [[Link(0, 3 / MB if {a, b} in slow else 0) for b in range(len(free))] for a in range(len(free))]
        return choose_plan(Problem(layers, False, 16, [Capacity(size * MB, 0, 1.1, 0) for size in free], seconds,
                                   links)._replace(**changes))

    def sizes(self, *arguments, **options):
        return {stage.rank: stage.end - stage.first for stage in self.plan(*arguments, **options).stages}

    def test_cuts_follow_time_then_memory(self):
        self.assertEqual(self.plan([9000] * 2).stages, [(0, 0, 9, 4), (1, 9, 14, 1)])
        self.assertEqual(self.plan([9000] * 2, is_tied=True).stages, [(1, 0, 1, 16), (0, 1, 9, 4), (1, 9, 14, 1)])
        self.assertIn(self.sizes([9000] * 2, [1, 3]), ({0: 5, 1: 9}, {0: 1, 1: 13}))
        self.assertEqual(self.plan([350, 9000]).stages, [(1, 0, 11, 2), (0, 11, 14, 1)])

    def test_slow_links_are_avoided_or_hidden(self):
        self.assertEqual(self.plan([9000] * 3, slow=[{0, 1}]).stages[1].rank, 2)
        order = [stage.rank for stage in self.plan([9000] * 6, slow=[{0, 1}, {3, 4}]).stages]
        self.assertFalse([pair for pair in itertools.pairwise(order) if set(pair) in ({0, 1}, {3, 4})])
        self.assertEqual(self.plan([2000] * 2, slow=[{0, 1}]).stages[0].in_flight, 3)

    def test_spare_memory_adds_two_micro_batches_in_flight(self):
        for free, in_flight in ((9000, [5, 4, 1]), (1400, [3, 2, 1])):
            self.assertEqual([stage.in_flight for stage in self.plan([free] * 3).stages], in_flight)

    def test_a_tight_fit_runs_one_micro_batch_at_a_time_or_names_the_gap(self):
        tight = self.plan([790] * 2)
        self.assertEqual((tight.missing, [stage.in_flight for stage in tight.stages]), (0, [1, 1]))
        self.assertEqual(self.plan([700] * 2).missing, 154 * MB)

    @forked
    def test_free_memory_is_the_tightest_limit(self):
        files = {"proc/sys/kernel/random/boot_id": "a", "proc/meminfo": "MemAvailable:  9 kB\n",
                 "proc/self/status": "VmSize:\t1 kB\nVmData:\t2 kB\nVmRSS:\t3 kB\n",
                 "proc/self/cgroup": "4:memory:/gone\n1:cpu:/\n0::/a/b\n",
                 **{f"sys/fs/cgroup/{name}": text for name, text in {
                     "memory/memory.limit_in_bytes": "8000", "memory/memory.usage_in_bytes": "1000",
                     "memory/memory.stat": "total_inactive_file 500\n", "a/b/memory.max": "max", "a/b/memory.stat": "",
                     "a/memory.max": "7000\n", "a/memory.current": "3000\n",
                     "a/memory.stat": "active_file 600\ninactive_file 600\nfile_mapped 200\n"}.items()}}
        for name, text in files.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_text(text)
        resource.setrlimit(resource.RLIMIT_AS, (1 << 40, 1 << 40))
        resource.setrlimit(resource.RLIMIT_DATA, (1 << 39, 1 << 39))
        find = functools.partial(_memory.find_limits, device=torch.device("cpu"), root=Path())
        limits = find(None)
        self.assertEqual([limit.free for limit in limits], [9216, 7500, 5000, (1 << 40) - 1024, (1 << 39) - 2048])
        self.assertEqual([limit.free for limit in _memory.tightest([limits, limits, find(4096)])], [2500, 2500, 1024])
        self.assertEqual(list(map(_host_memory.parse_limit, (7, "1.5GiB", "2 MB", "1k"))),
                         [7, 3 << 29, 2_000_000, 1024])


class Overlap(Case):
    """Of a device's copies with the codec and with its kernels."""

    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.object(_copies, "PIECE_FLOATS", 128))
        self.sent = []
        self.outbox = Outbox(mock.Mock(post=lambda message, _: self.sent.append(message.view(torch.uint8))))
        self.addCleanup(self.outbox.close)

    def post(self, wire, tensor):
        self.outbox.post(wire, self.outbox.pack(wire, tensor), 0)

    @forked
    def test_messages_and_values_have_the_bits_of_the_cpu(self):
        floats = torch.randn(7, 101)
        others = [floats.bfloat16(), floats > 0, (100 * floats).long(), floats.T, floats[0, :0], floats[0, 0]]
        for codec, values in itertools.product(("f32", "bf16", "f16", "int8"), [floats, *others]):
            wire = Wire(codec, values)
            message = wire.pack(values)
            with torch.inference_mode():
                self.post(wire, values.to(standin.DEVICE))
            self.outbox.flush()
            self.assertTrue(self.sent.pop().equal(message.view(torch.uint8)))
            assert_close(wire.unpack(message, standin.DEVICE).cpu(), wire.unpack(message, torch.device("cpu")),
                         rtol=0, atol=0)

    @forked
    def test_a_stage_may_change_its_input_in_place(self):
        wire = Wire("f32", values := torch.randn(3, 4))
        message = wire.pack(values).requires_grad_()
        Receive.apply(message, wire, self.outbox.pack, standin.DEVICE).relu_().sum().backward()
        self.outbox.post(wire, message.grad, 0)
        self.outbox.flush()
        assert_close(wire.unpack(self.sent[0], torch.device("cpu")), (values > 0).float())

    @forked
    def test_the_codec_works_on_one_piece_while_a_few_others_are_copied(self):
        values, seen, pinned = torch.randn(6, 128), [], []
        wire, on_device = Wire("int8", values), values.to(standin.DEVICE)

        def observed(name, copied_len):
            function, start = getattr(Wire, name), (copied_len(), standin.blocking_copies())

            def observe(*arguments):
                seen.append(((copied_len() - start[0]) // values[0].nbytes, standin.blocking_copies() - start[1]))
                pinned.append(standin.pinned_buffers())
                function(*arguments)

            return mock.patch.object(Wire, name, observe)

        pageable = standin.pageable_copies()
        with observed("encode", standin.downloaded_len):
            self.post(wire, on_device)
            self.outbox.flush()
        with observed("_decode", standin.uploaded_len):
            wire.unpack(self.sent.pop(), standin.DEVICE)
        # At each call of the codec: the copies that have started, and those that the host has waited for.
        self.assertEqual(seen[:6], [(4, 1), (5, 2), (6, 3), (6, 4), (6, 5), (6, 6)])
        self.assertEqual(seen[6:], [(0, 0), (1, 0), (2, 0), (3, 0), (4, 1), (5, 2)])
        self.assertEqual((max(pinned), standin.pinned_buffers(), standin.pageable_copies()), (4, 0, pageable))

    @forked
    def test_a_rank_continues_while_its_message_waits_and_no_copy_waits_for_later_work(self):
        values, may_read, read = torch.randn(6, 128), threading.Event(), _copies.Snapshot.read
        wire, on_device = Wire("f32", values), values.to(standin.DEVICE)
        later = torch.zeros(6, 128).to(standin.DEVICE)
        with mock.patch.object(_copies.Snapshot, "read", lambda *both: may_read.wait(LIMIT_S) and read(*both)):
            self.post(wire, on_device)
            on_device.copy_(later)
            torch.accelerator.synchronize()
            queued = torch.ones(6, 128, pin_memory=True).copy_(later, non_blocking=True)  # stands for the next kernels
            with mock.patch.object(torch.Tensor, "record_stream") as record_stream:
                received = wire.unpack(wire.pack(values), standin.DEVICE)
            image = torch.randn(2, 3, 8, 8).to(memory_format=torch.channels_last)
            inputs = [(each, _copies.to_device(each, standin.DEVICE)) for each in (image, values[1:, :-1], values[2:])]
            self.assertEqual(self.sent, [])
            may_read.set()
            self.outbox.post(wire, None, 0)
        self.assertTrue(queued.all())
        record_stream.assert_called_once_with(torch.accelerator.current_stream())
        self.assertTrue(received.cpu().equal(values))
        self.assertTrue(wire.unpack(self.sent[0], torch.device("cpu")).equal(values))
        self.assertFalse(self.sent[1].any())
        for given, moved in inputs:
            assert_close(moved.cpu(), given.clone(), rtol=0, atol=0, check_stride=True)

    @forked
    def test_more_micro_batches_need_no_more_waits_for_kernels(self):
        def waits(micro_batch):
            model, data = nn.Sequential(nn.Linear(3, 3), nn.Linear(3, 3)), TensorDataset(*torch.randn(2, 8, 3))
            with Split(model, loss=functional.mse_loss, checkpoint=False, device=standin.DEVICE, memory="1TB") as run:
                steps = run.train(data, optimizer=SGD, batch=4, micro_batch=micro_batch)
                next(steps)
                before = standin.blocking_copies()
                with mock.patch.object(_copies, "uploaded", wraps=_copies.uploaded) as uploaded:
                    next(steps)
                return standin.blocking_copies() - before - uploaded.call_count  # each waits only for its own copy

        self.assertEqual(waits(1), waits(2))

    def test_a_failed_download_reaches_every_rank_and_leaves_no_message_behind(self):
        def runs(rank):
            kinds, options = [], {"device": standin.DEVICE, "memory": "1TB"}
            for failing in range(2):
                broken = mock.patch.object(_copies, "download", side_effect=RuntimeError("in a copy"))
                with (broken if rank == failing else contextlib.nullcontext(),
                      self.assertRaisesRegex((RuntimeError, PeerError), "in a copy") as caught):
                    train(network(), ROWS, **options)
                kinds.append(type(caught.exception))
            return kinds, train(network(), ROWS, **options)["losses"]

        ranks, expected = self.in_one_group(2, runs), Child(self, plain_loop, network(), ROWS).result()
        kinds, losses = zip(*(rank.result() for rank in ranks), strict=True)
        self.assertEqual(kinds, ([RuntimeError, PeerError], [PeerError, RuntimeError]))
        assert_close(losses[0], expected["losses"], rtol=1e-4, atol=0)


class Formats(Case):
    def test_a_codec_shrinks_only_the_values(self):
        values, cpu = torch.randn(4, 256), torch.device("cpu")
        exact = Wire("f32", values)
        for codec, nbytes, error in (("f32", 4096, 0), ("bf16", 2048, 2**-8), ("int8", 1040, 2**-7)):
            wire = Wire(codec, values)
            self.assertEqual(exact.nbytes - wire.nbytes, 4096 - nbytes)
            assert_close(wire.unpack(wire.pack(values[:3]), cpu), values[:3], rtol=0, atol=error * values.abs().max())
        assert_close(exact.unpack(exact.pack(WINDOWS), cpu), WINDOWS)
        self.assertRaisesRegex(InputError, "larger", exact.pack, torch.zeros(5, 256))

    def test_damaged_input_is_refused_or_read_within_bounds(self):
        save_file({"a": torch.ones(2, 3), "b": torch.ones(0), "c": torch.tensor(True)}, "good")
        wire, numbers, refused = Wire("int8", torch.ones(2, 3)), random.Random(1), 0
        for _ in range(1500):
            file, message = bytearray(Path("good").read_bytes()), wire.pack(wire.largest)
            file[numbers.randrange(len(file))] = numbers.choice(b'0189-.,"[]{}e\0\xff')
            Path("bad").write_bytes(file[:numbers.choice([len(file), numbers.randrange(len(file))])])
            message.view(torch.uint8)[numbers.randrange(40)] = numbers.choice([0, 1, 3, 255])
            with contextlib.suppress(MismatchError):
                self.assertLessEqual(getattr(wire.unpack(message, torch.device("cpu")), "nbytes", 0), 32)
            try:
                tensors = _safetensors.read_header(Path("bad"))
            except InputError:
                refused += 1
                continue
            for stored in tensors.values():
                self.assertEqual(list(_safetensors.assemble(stored.pieces(), stored.spec).shape), stored.spec.shape)
        self.assertTrue(750 < refused < 1500)


if __name__ == "__main__":
    unittest.main()
