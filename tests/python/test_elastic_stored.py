# SPDX-License-Identifier: MIT
"""The stored form of a state: what it keeps, what it refuses, and the memory that it needs."""
import contextlib
import copy
import dataclasses
import enum
import io
import json
import math
import os
import random
import time
import unittest
import warnings
import zlib
from collections import Counter, OrderedDict, namedtuple
from pathlib import Path
from unittest import mock

import numpy as np
import standin
import torch
from children import Child, forked
from elastic_case import GroupCase, wait_for
from gradwire import InputError
from gradwire.torch import Elastic
from gradwire.torch._common import _pieces, _stored
from gradwire.torch._common._hashing import checksum
from gradwire.torch._common._safetensors import OpenFile
from gradwire._elastic import _checkpoints
from gradwire.torch.elastic import _held, _session
from gradwire.torch.elastic._loading import Filler, load_module, loaded
from gradwire.torch.elastic._serialization import plain
from safetensors import safe_open
from safetensors.torch import load_file, save_file
from torch import nn, optim
from torch.optim import lr_scheduler
from torch.testing import assert_close

torch.set_num_threads(1)
optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use
small_pieces = mock.patch.object(_pieces, "PIECE_BYTES", 48)
Pair = namedtuple("Pair", "first second")


class Phase(enum.Enum):
    WARM = 1


@dataclasses.dataclass
class Settings:
    phase: Phase
    pair: Pair
    itself: object = None


class Tagged(torch.Tensor):
    pass


def write(state, path="state"):
    with open(path, "wb") as file:
        _stored.write_state(file.fileno(), state)


def read(path="state"):
    return loaded(_stored.read_state(OpenFile.at(Path(path))))


def stored(state):
    """Its tensors are still in the file."""
    write(state)
    file = OpenFile.at(Path("state"))
    os.remove("state")
    return _stored.read_state(file)


def plain_values():
    versioned = OrderedDict(b=1, a=2)
    versioned.versions = {"": {"version": 2}}
    return [None, True, "é\ud800", 1, 1.0, -0.0, 0.1, 2**200, -2**53 - 1, math.inf, -math.inf, math.nan, 1j, b"\0\xff",
            bytearray(b"a"), (1, (2,), []), {3}, frozenset([(1, "a")]), Counter({3: 2}), {1: 2, "1": 3, (1, None): 4},
            {"tensor": {"dict": 1}}, torch.bfloat16, torch.sparse_coo, torch.Size([2]), torch.device("meta"), versioned]


def unusual_tensors():
    warnings.filterwarnings("ignore", "(?i).*(sparse|quantiz)")
    values, eye = torch.arange(120.0).view(2, 3, 4, 5), torch.eye(4)
    dtypes = (torch.float64, torch.bfloat16, torch.bool, torch.uint16, torch.complex64, torch.complex128,
              torch.float8_e4m3fn, torch.float8_e5m2fnuz)
    return [*(values.transpose(1, 3).to(dtype) for dtype in dtypes), values[1, 1, 1, 1], values[:0], values[:, 1:, ::2],
            values.flatten()[3::7], values[0, 0, 0].expand(7, 5), (values * 1j).conj(), (values * 1j).conj().imag,
            eye.to_sparse(), eye.to_sparse_csr(), eye.to_sparse_bsc((2, 2)), torch.empty(3, device="meta"),
            torch.quantize_per_tensor(values, 0.7, 3, torch.quint8),
            torch.quantize_per_channel(eye, torch.rand(4) + 0.01, torch.zeros(4, dtype=torch.long), 0, torch.qint8)]


class Form(GroupCase):
    def test_plain_values_keep_their_types(self):
        for inline_max in (1 << 20, 10):
            with mock.patch.object(_stored, "_INLINE_MAX", inline_max):
                result = stored(plain_values())
            self.assertEqual(ascii(result), ascii(plain_values()))
        self.assertEqual(result[-1].versions, {"": {"version": 2}})

    @small_pieces
    def test_tensors_keep_their_values(self):
        tensors = unusual_tensors()
        for result, tensor in zip(loaded(stored(tensors)), tensors, strict=True):
            self.assertEqual((result.dtype, result.layout, result.shape), (tensor.dtype, tensor.layout, tensor.shape))
            if not tensor.is_meta:
                assert_close(result, tensor, rtol=0, atol=0)
        self.assertEqual(stored(tensors[0]).load().stride(), tensors[0].stride())

    @small_pieces
    def test_the_safetensors_package_reads_it(self):
        values = torch.randn(5, 7)
        write({"a": values.T, "tied": values.T, "b": [values.to(standin.DEVICE).T], "b/0": torch.tensor(True)})
        assert_close(load_file("state"), {"/a": values.T, "/b/0": values.T, "/b/0#2": torch.tensor(True)})
        self.assertEqual(checksum(values.T), zlib.crc32(values.T.contiguous().numpy(), checksum("torch.float32(7, 5)")))
        assert_close(read()["tied"], values.T)

    def test_only_registered_classes_are_made(self):
        settings = Settings(Phase.WARM, Pair(torch.ones(2).as_subclass(Tagged), np.arange(3)))
        settings.itself = settings
        self.assertRaisesRegex(InputError, r"\['a'\]\[0\] is a Settings", write, {"a": [settings]})
        of_numpy = [np.ndarray, np.dtype, np.arange(1).__reduce__()[0]]
        with torch.serialization.safe_globals([Settings, Phase, Pair, Tagged, *of_numpy]):
            write(settings)
            result = read()
        self.assertIs(result.itself, result)
        self.assertEqual((result.phase, type(result.pair.first)), (Phase.WARM, Tagged))
        self.assertEqual(result.pair.second.tolist(), [0, 1, 2])
        self.assertRaisesRegex(InputError, "holds a .*Settings.*add_safe_globals", read)

    @forked
    def test_optimizers_and_schedulers_continue_as_in_pytorch(self):
        def make(kind):
            torch.manual_seed(0)
            model = nn.Embedding(40, 40, sparse=kind is optim.SparseAdam)
            optimizer = kind(model.parameters(), lr=0.01)
            parts = [lr_scheduler.MultiStepLR(optimizer, [1, 3]), lr_scheduler.CosineAnnealingLR(optimizer, 5)]
            return model, optimizer, lr_scheduler.SequentialLR(optimizer, parts, [3])

        def train(model, optimizer, scheduler):
            for _ in range(2):
                optimizer.zero_grad()
                model(torch.arange(30)).square().sum().backward()
                optimizer.step()
                scheduler.step()
            return model.weight.detach()

        for kind in set(optim.Optimizer.__subclasses__()) - {optim.LBFGS} | {optim.AdamW}:
            if not kind.__module__.startswith("torch.optim"):
                continue
            with self.subTest(kind.__name__):
                train(*(original := make(kind)))
                saved = stored(plain([each.state_dict() for each in original]))
                expected, (model, optimizer, scheduler) = train(*original), make(kind)
                for _ in range(2):  # into new tensors, and then into those
                    load_module(model, saved[0])
                    Filler([]).load_optimizer(optimizer, saved[1])
                    scheduler.load_state_dict(loaded(saved[2]))
                    assert_close(train(model, optimizer, scheduler), expected, rtol=0, atol=0)

    def test_damaged_input_gives_an_input_error(self):
        write([plain_values(), unusual_tensors()])
        good, numbers, refused = Path("state").read_bytes(), random.Random(1), 0
        end = 8 + int.from_bytes(good[:8], "little")
        header = json.loads(good[8:end])
        structure = header["__metadata__"]["gradwire.structure"]

        def mutated(node):
            """One part is replaced. The checksum will be right."""
            keys = list(node) if isinstance(node, dict) else range(len(node)) if isinstance(node, list) else ()
            if not keys or numbers.random() < 0.1:
                return numbers.choice([None, -1, 0, 2**70, 0.5, "", "torch.qint8", [], [[]], {}, {"same": 0},
                                       {"registered": "os.getcwd"}, {"constant": "torch.int8"}, {"size": [-1]}])
            key, node = numbers.choice(keys), copy.copy(node)
            node[key] = mutated(node[key])
            return node

        for attempt in range(1200):
            if attempt % 3 == 0:
                file = bytearray(good)
                file[numbers.randrange(end)] = numbers.choice(b'0189-.,"[]{}e\0\xff')
                file = file[:numbers.choice([len(file), numbers.randrange(len(file))])]
            else:
                text = json.dumps(mutated(json.loads(structure))) if attempt % 3 == 1 else structure
                header["__metadata__"] |= {"gradwire.structure": text, "gradwire.crc32": str(zlib.crc32(text.encode()))}
                encoded = json.dumps(header if attempt % 3 == 1 else mutated(header)).encode()
                file = len(encoded).to_bytes(8, "little") + encoded + good[end:]
            Path("bad").write_bytes(file)
            try:
                read("bad")
            except InputError as error:
                self.assertIn("bad", str(error), attempt)
                refused += 1
        self.assertTrue(600 < refused < 1200, refused)


def train(at=lambda *_: None, width=4, device="cpu", seed_of_model=0, **options):
    """Calls `at(run, model, place)` after each step and each loop."""
    torch.manual_seed(seed_of_model)
    model = nn.ParameterDict({"weight": torch.randn(width, width), "complex": torch.ones(2, dtype=torch.complex64)})
    model.to(device)
    optimizer = optim.SGD(model.parameters(), 0.1, momentum=0.9)
    with Elastic(model, optimizer, **{"checkpoint": "saved", "progress": False, **options}) as run:
        for _ in run.epochs(3):
            for _ in run.batches(torch.ones(2), batch=1):
                model["weight"].sum().backward()
                if run.step():
                    at(run, model, "step")
            model["weight"].data.mul_(0.5)
            at(run, model, "loop")
    return model["weight"].detach().cpu()


def fail_at(step, where="step"):
    def at(run, _, place):
        if (run.steps, place) == (step, where):
            raise KeyError
    return at


class Checkpoints(GroupCase):
    @forked
    def test_an_optimizer_keeps_its_types_and_takes_the_layout_of_its_parameters(self):
        def train(make, dtype, last, saved, layout=torch.contiguous_format):
            torch.manual_seed(0)
            model = nn.Conv2d(3, 4, 2).to(dtype, memory_format=layout)
            optimizer = make(model.parameters())
            with contextlib.suppress(KeyError), Elastic(model, optimizer, checkpoint=saved) as run:
                for batch in run.batches(torch.randn(16, 3, 2, 2).to(dtype), batch=2):
                    fail_at(last)(run, model, "step")
                    (model.weight.sin() * batch[0]).sum().backward()
                    run.step()
            return model.weight, optimizer.state[model.weight]

        for make, dtype, layout in ((optim.NAdam, torch.bfloat16, torch.contiguous_format),
                                    (lambda each: optim.AdamW(each, fused=True), torch.float32, torch.channels_last)):
            train(make, dtype, 4, str(dtype))
            assert_close(train(make, dtype, None, str(dtype), layout), train(make, dtype, None, False))

    @forked
    def test_a_state_dict_may_leave_out_frozen_tensors(self):
        class Adapted(nn.Linear):
            def state_dict(self, **options):
                return {"bias": super().state_dict(**options)["bias"]}

        def train(last):
            torch.manual_seed(0)
            model = Adapted(2, 2)
            model.weight.requires_grad_(False)
            with contextlib.suppress(KeyError), Elastic(model, optim.SGD([model.bias], 1), checkpoint="saved") as run:
                for batch in run.batches(torch.ones(4, 2), batch=1):
                    fail_at(last)(run, model, "step")
                    model(batch).sum().backward()
                    run.step()
            return model.bias.detach()

        assert_close(train(2) - 2, train(None))

    @forked
    def test_unusual_objects_resume_as_if_never_interrupted(self):
        class Average(nn.Module):
            """Starts as a view of the data, and overrides both methods without their keywords."""

            def __init__(self, values):
                super().__init__()
                self.values = values

            def state_dict(self):
                return {"values": self.values}

            def load_state_dict(self, state):
                self.values = state["values"]

        class Bank:
            def __init__(self):
                self.values = torch.zeros(2048)

            def state_dict(self):
                return {"values": self.values}

            def load_state_dict(self, state):
                self.values.zero_().add_(state["values"])

        class SharedStep(optim.SGD):
            def step(self):
                first, second = (self.state[tensor] for tensor in self.param_groups[0]["params"])
                first["count"] = second["count"] = first["count"] if "count" in first else torch.zeros(())
                super().step()

        def train(last, saved):
            torch.manual_seed(0)
            model = nn.Sequential(nn.Embedding(9, 4, sparse=True), nn.Linear(4, 1, bias=False))
            optimizer, values = SharedStep(model.parameters(), 0.1, momentum=0.9), torch.randn(2048)
            state = {"average": Average(values), "bank": Bank()}
            with contextlib.suppress(KeyError), Elastic(model, optimizer, state=state, checkpoint=saved) as run:
                self.assertEqual(len({id(each["count"]) for each in optimizer.state.values()}), run.steps > 0)
                for batch in run.batches(torch.arange(64) % 9, batch=8):
                    fail_at(last)(run, model, "step")
                    model(batch).sin().mean().backward()
                    run.step()
                    state["average"].values = state["average"].values * 0.9
                    state["bank"].values += 1
            return [values, *model.parameters(), *(each.values for each in state.values())]

        train(4, "saved")
        assert_close(train(None, "saved"), train(None, False), rtol=0, atol=0)

    @forked
    def test_tensors_have_the_names_of_their_parameters(self):
        self.assertRaises(KeyError, train, fail_at(2))
        tensors = load_file("saved/step-2.safetensors")
        self.assertEqual(set(tensors), {"weight", "complex", "momentum_buffer:weight", "/progress"})
        assert_close(tensors["momentum_buffer:weight"], torch.full((4, 4), 1.9))

    @forked
    def test_a_damaged_checkpoint_is_named_and_kept(self):
        self.assertRaises(KeyError, train, fail_at(2))
        path = Path("saved/step-2.safetensors")
        good = path.read_bytes()
        with safe_open(path, "pt") as file:
            newer = {**file.metadata(), "gradwire.version": "2"}
        for message, damage in {"incomplete": lambda: path.write_bytes(good[:-1]),
                                "checksum": lambda: path.write_bytes(good.replace(b"passes", b"pusses")),
                                "not a training state": lambda: save_file({}, path),
                                "format '2'": lambda: save_file({}, path, newer)}.items():
            damage()
            self.assertRaisesRegex(InputError, f"step-2.safetensors.*{message}", train)

    @forked
    def test_the_newest_of_both_forms_resumes(self):
        expected = train(checkpoint=False)
        self.assertRaises(KeyError, train, fail_at(3))
        os.rename("saved/step-3.safetensors", "saved/step-2.safetensors")
        self.assertRaises(KeyError, train, fail_at(5))
        self.assertEqual(sorted(os.listdir("saved")), ["micro-batch.json", "step-5.pt", "step-5.safetensors"])
        Path("saved/step-4.pt").touch()
        assert_close(train(), expected, rtol=0, atol=0)
        self.assertEqual(os.listdir("saved"), ["final.pt"])

    @forked
    def test_a_large_checkpoint_is_copied_for_torch_load_only_on_leaving(self):
        def check_and_fail(*arguments):
            self.assertEqual(list(Path("saved").glob("*.pt")), [])
            fail_at(3)(*arguments)

        self.enterContext(mock.patch.object(_checkpoints, "_ALWAYS_COPIED_BYTES", 20))
        self.enterContext(mock.patch.object(_checkpoints, "_COST_RATIO", 0))
        self.enterContext(mock.patch.object(_held, "_MEMORY_BYTES", 20))
        self.assertRaises(KeyError, train, check_and_fail, checkpoint_every=0)
        saved, tensors = torch.load("saved/step-3.pt"), load_file("saved/step-3.safetensors")
        self.assertEqual(saved["step"], 3)
        assert_close(saved["model"]["weight"], tensors["weight"], rtol=0, atol=0)
        with contextlib.redirect_stderr(io.StringIO()) as log:
            train()
        self.assertIn("step-3.safetensors; delete it and step-3.pt to start again", log.getvalue())

    @forked
    def test_a_failed_copy_leaves_the_checkpoint(self):
        with mock.patch.object(torch, "save", side_effect=OSError), contextlib.redirect_stderr(io.StringIO()) as log:
            self.assertRaises(KeyError, train, fail_at(3))
        self.assertRegex(log.getvalue(), "cannot write .*step-3.pt")
        self.assertEqual([path.name for path in Path("saved").glob("step-*")], ["step-3.safetensors"])

    @forked
    def test_a_copy_does_not_outlive_a_run_that_finishes_meanwhile(self):
        with mock.patch.object(torch, "save", lambda *_: os.remove("saved/step-3.safetensors")):
            self.assertRaises(KeyError, train, fail_at(3))
        self.assertEqual(list(Path("saved").glob("step-*")), [])

    @forked
    def test_large_weights_are_held_in_a_file_or_watched(self):
        expected = train(checkpoint=False)
        self.enterContext(mock.patch.object(_held, "_MEMORY_BYTES", 20))
        for affordable, has_disk in ((math.inf, True), (0, True), (math.inf, False)):
            no_disk = mock.patch.object(_held, "write_state", side_effect=OSError)
            with (mock.patch.object(_held, "_AFFORDABLE_BYTES_PER_S", affordable),
                  contextlib.nullcontext() if has_disk else no_disk, contextlib.redirect_stderr(io.StringIO()) as log):
                self.assertRaises(KeyError, train, fail_at(4, "loop"))
            is_saved = bool(affordable) and has_disk
            self.assertEqual(Path("saved/step-4.safetensors").exists(), is_saved)
            self.assertEqual("has changed the weights" in log.getvalue(), not is_saved)
            assert_close(train(), expected, rtol=0, atol=0)

    @forked
    def test_a_device_resumes_and_leaves_a_result_for_the_cpu(self):
        self.enterContext(mock.patch.object(_held, "_MEMORY_BYTES", 20))
        self.assertRaises(KeyError, train, fail_at(3), 40, standin.DEVICE)
        result = train(width=40, device=standin.DEVICE)
        assert_close(result, train(width=40, checkpoint=False))
        assert_close(torch.load("saved/final.pt")["model"]["weight"], result)

    def test_a_member_that_leaves_local_mode_saves_the_agreed_weights(self):
        def member(join, name):
            _held._MEMORY_BYTES = 20
            model = nn.ParameterList([torch.zeros(50, dtype=torch.float64), torch.ones(2, dtype=torch.complex64)])
            optimizer = optim.SGD(model.parameters(), 1)
            with (contextlib.suppress(KeyError),
                  Elastic(model, optimizer, mode="local", codec="f32", join=join, checkpoint=name) as run):
                for _ in run.batches(torch.ones(4000), batch=2):
                    model[0].sum().backward()
                    if run.step() and run.steps >= 4:
                        model[0].data.fill_(7)
                        raise KeyError
            return load_file(next(Path(name).glob("*.safetensors")))

        address = self.coordinator(2)
        for child in [Child(self, member, address, name) for name in "ab"]:
            saved = child.result()
            self.assertEqual(saved["0"].dtype, torch.float64)
            self.assertTrue((saved["0"] < 0).all())
            assert_close(saved["1"], torch.ones(2, dtype=torch.complex64))

    def test_a_member_with_a_full_disk_still_sends_its_state(self):
        def member(join, seed):
            def write_state(*arguments, **options):
                if not Path("failed").exists():
                    Path("failed").touch()
                    raise OSError
                return _stored.write_state(*arguments, **options)

            _session.write_state = write_state
            return train(seed_of_model=seed, mode="sync", join=join, checkpoint=False)

        address = self.coordinator(2)
        assert_close(*(child.result() for child in [Child(self, member, address, seed) for seed in (1, 2)]))
        self.assertTrue(Path("failed").exists())

    def test_a_state_that_cannot_be_stored_ends_only_the_newcomer(self):
        def member(join):
            model = nn.Linear(1, 1)
            optimizer = optim.SGD(model.parameters())
            with Elastic(model, optimizer, mode="sync", join=join, checkpoint=False) as run:
                for _ in run.batches(torch.ones(10000), batch=1):
                    optimizer.state[model.bias]["history"] = np.ones(1)
                    run.step()
                    Path("started").touch()
                    time.sleep(0.01)
                    if Path("refused").exists():
                        run.stop()

        first = Child(self, member, address := self.coordinator(1))
        wait_for("started")
        self.assertRaisesRegex(InputError, "'history'.* is a ndarray", Child(self, member, address).result)
        Path("refused").touch()
        first.result()


def resident(field):
    lines = Path("/proc/self/status").read_text().splitlines()
    return 1024 * next(int(line.split()[1]) for line in lines if line.startswith(field))


@contextlib.contextmanager
def peak_growth(growths):
    Path("/proc/self/clear_refs").write_text("5")
    before = resident("VmRSS")
    yield
    growths.append(resident("VmHWM") - before)


class Memory(GroupCase):
    @forked
    def test_saving_loading_and_holding_need_no_copy(self):
        model, growths = nn.ParameterList([torch.ones(4096, 4096).T, torch.ones(4096, 4096)]), []
        optimizer = optim.SGD(model.parameters(), momentum=0.9)
        for parameter in model:
            parameter.grad = parameter.detach()
        optimizer.step()
        optimizer.zero_grad()
        expected = checksum([model.state_dict(), optimizer.state_dict()])
        with peak_growth(growths):
            saved = stored(plain([model.state_dict(), optimizer.state_dict()]))
        with peak_growth(growths):
            held = _held.Holder(is_in_group=True).hold(plain(model.state_dict()), None)
        for parameter in model:
            parameter.data.zero_()
            optimizer.state[parameter]["momentum_buffer"].zero_()
        with peak_growth(growths):
            load_module(model, held.state)
            Filler([]).load_optimizer(optimizer, saved[1])
            self.assertEqual(checksum([model.state_dict(), optimizer.state_dict()]), expected)
        self.assertLess(max(growths), model[0].nbytes / 2, growths)  # an eighth of the state


if __name__ == "__main__":
    unittest.main()
