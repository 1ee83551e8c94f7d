# SPDX-License-Identifier: MIT
"""Old versions and missing private names refuse only the features that need them."""
import contextlib
import functools
import os
import subprocess
import sys
import tempfile
import types
import unittest
from pathlib import Path
from unittest import mock

import gradwire.torch
import torch
from gradwire import InputError
from gradwire.torch import _internals
from test_faults import run_ranks
from test_torch import network, sgd
from torch import distributed as dist
from torch import nn
from torch.optim import lr_scheduler
from torch.testing import assert_close

OLD_TORCH = """
import sys
for name in sys.argv[1:]:
    __import__(name)
import torch
assert "gradwire" in torch.distributed.Backend.backend_list
assert not [name for name in sys.modules if name.startswith("gradwire.torch.") and not name.endswith("._internals")]
import gradwire.torch

def refusal(use):
    try:
        use()
    except gradwire.InputError as error:
        return str(error).partition(";")[0]

def backend():
    torch.distributed.init_process_group("gradwire", store=torch.distributed.HashStore(), rank=0, world_size=1)

real, torch.__version__ = torch.__version__, type(torch.__version__)("2.6.0")
print(refusal(backend))
sys.modules["gradwire.torch.elastic"] = None  # as if it could not be imported
print(refusal(lambda: gradwire.torch.Elastic))
del sys.modules["gradwire.torch.elastic"]
torch.__version__ = real
from gradwire.torch import Elastic, Split
torch.__version__ = type(torch.__version__)("2.9.1+cu128")
print(refusal(lambda: Elastic(None, None)))
print(refusal(lambda: Split(None)))
print(refusal(lambda: gradwire.torch.DiLoCo))
"""


@contextlib.contextmanager
def without(owner, *names):
    with contextlib.ExitStack() as stack:
        stack.callback(_internals._find.cache_clear)
        for name in names:
            stack.callback(setattr, owner, name, getattr(owner, name))
            delattr(owner, name)
        _internals._find.cache_clear()
        yield


def installed(**versions):
    return mock.patch.dict(sys.modules, {name: types.SimpleNamespace(__version__=version)
                                         for name, version in versions.items()})


class VersionTest(unittest.TestCase):
    def test_an_old_pytorch_is_refused_on_first_use_in_any_order_of_imports(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (metadata := folder / "gradwire-0.dist-info").mkdir()  # as if it were installed
        (metadata / "METADATA").write_text("Name: gradwire\nVersion: 0\n")
        (metadata / "entry_points.txt").write_text(
            "[torch.backends]\ngradwire = gradwire._entry_points:register_backend\n")
        path = os.pathsep.join([str(folder), str(Path(gradwire.__file__).parents[1])])
        for first in ("torch", "gradwire.torch"):
            result = subprocess.run([sys.executable, "-c", OLD_TORCH, first], env={**os.environ, "PYTHONPATH": path},
                                    capture_output=True, text=True, timeout=200)
            self.assertEqual(result.stdout.splitlines(), [
                "the gradwire backend needs torch 2.7 or later, but 2.6.0 is installed",
                "Elastic needs torch 2.10 or later, but 2.6.0 is installed",
                "Elastic needs torch 2.10 or later, but 2.9.1+cu128 is installed",
                "Split needs torch 2.10 or later, but 2.9.1+cu128 is installed",
                "None"], result.stderr)

    def test_versions_compare_as_numbers(self):
        for version in ("2.10.0", "2.10.0+cpu", "2.10.1rc1", "2.11.0a0+git12ab", "2.100.0", "3.0.0.dev20270101"):
            with installed(torch=version):
                _internals.require_torch("Elastic")
        for version in ("2.9.1", "2.10.0a0+b558c98", "2.10.0.dev20251001", "1.13.1", "unknown"):
            with self.subTest(version), installed(torch=version):
                self.assertRaisesRegex(InputError, "needs torch 2.10", _internals.require_torch, "Elastic")

    def test_peft_is_checked_only_if_it_is_used(self):
        require = functools.partial(_internals.require_transformers, "Split")
        with installed(transformers="5.3.0", peft="0.17.1"):
            require()
            self.assertRaisesRegex(InputError, "Split needs peft 0.18 or later, but 0.17.1 is", require, peft=True)
        with installed(transformers="5.2.0"):
            self.assertRaisesRegex(InputError, "5.2.0 is installed; run: .*pip install 'transformers>=5.3'", require)
        with mock.patch.dict(sys.modules, transformers=None):
            self.assertRaisesRegex(InputError, "needs transformers 5.3 or later, but none is installed", require)


class PrivateNameTest(unittest.TestCase):
    def test_operations_on_lists_equal_a_loop(self):
        def results():
            values = [torch.arange(6.0).view(2, 3) / 7 + index for index in range(4)]
            kinds = (torch.bfloat16, torch.float32, torch.int64, torch.bfloat16)
            copies = [torch.empty(2, 3, dtype=kind) for kind in kinds]
            _internals.copy_all(copies, values)
            assert_close(copies, [value.to(kind) for value, kind in zip(values, kinds, strict=True)], rtol=0, atol=0)
            _internals.multiply_all(values[:2], 0.3)
            _internals.lerp_all(values[:2], values[2:], 0.7)
            _internals.copy_all([], [])
            _internals.multiply_all([], 2)
            _internals.lerp_all([], [], 2)
            return values

        with without(torch, "_foreach_copy_", "_foreach_mul_", "_foreach_lerp_"):
            looped = results()
        assert_close(looped[0], 0.3 * 0.3 * (first := torch.arange(6.0).view(2, 3) / 7) + 0.7 * (first + 2))
        with mock.patch.object(torch, "_foreach_copy_", wraps=torch._foreach_copy_) as copy:
            assert_close(results(), looped, rtol=0, atol=0)
        self.assertEqual([len({target.dtype for target in call.args[0]}) for call in copy.call_args_list], [1, 1, 1])

    def test_shared_memory_is_recognized(self):
        tensor = torch.ones(4)
        self.assertTrue(_internals.is_unshared(tensor))
        for other in (tensor.detach(), tensor[1:], torch.from_numpy(torch.ones(4).numpy()), tensor.to_sparse()):
            self.assertFalse(_internals.is_unshared(other))
        with mock.patch.object(_internals, "_find", return_value=None):
            self.assertFalse(_internals.is_unshared(torch.ones(4)))

    def test_only_a_compiled_module_is_unwrapped(self):
        class Forwarding(nn.Module):
            def __getattr__(self, name):
                return getattr(compiled, name)

        compiled = torch.compile(model := nn.Linear(1, 1), backend="eager")
        self.assertEqual(list(compiled.state_dict())[0], f"{_internals.COMPILED_CHILD}.weight")
        self.assertIs(_internals.uncompiled(compiled), model)
        self.assertIs(_internals.uncompiled(model), model)
        self.assertIs(_internals.uncompiled(outer := Forwarding()), outer)
        with mock.patch.object(_internals, "COMPILED_CHILD", "_renamed"):
            self.assertRaisesRegex(InputError, "torch.compile needs .*_renamed", _internals.uncompiled, compiled)

    def test_scheduler_parts(self):
        optimizer = sgd(network())
        parts = [lr_scheduler.ConstantLR(optimizer), lr_scheduler.ExponentialLR(optimizer, 0.5)]
        self.assertEqual(_internals.scheduler_parts(parts[0]), [])
        for combined in (lr_scheduler.SequentialLR(optimizer, parts, [2]), lr_scheduler.ChainedScheduler(parts)):
            self.assertEqual(_internals.scheduler_parts(combined), parts)
            with without(combined, "_schedulers"):
                self.assertRaisesRegex(InputError, "needs .*_schedulers", _internals.scheduler_parts, combined)

    def test_a_missing_name_refuses_its_feature_with_the_versions(self):
        with without(torch._C, "_current_graph_task_id"), self.assertRaises(InputError) as caught:
            _internals.check_backend()
        self.assertRegex(str(caught.exception), r"^the gradwire backend needs torch._C._current_graph_task_id, which "
                         r"torch 2\.\S+ lacks; the supported versions are 2.7 to 2\.\d+$")
        with without(torch.utils._pytree, "tree_leaves"):
            self.assertRaisesRegex(InputError, "^Split needs .*tree_leaves.* 2.10 to", _internals.tensors_in, [])
            _internals.check_backend()

    def test_the_backend_compiles_without_the_private_way_to_skip_frames(self):
        class Probe:
            def is_compiled(self):
                return torch.compiler.is_compiling()

        with without(torch._C._dynamo.eval_frame, "_FrameAction"):
            _internals.never_compiled(Probe)
        self.assertFalse(torch.compile(lambda x: (x + 1, Probe().is_compiled()), backend="eager")(torch.ones(1))[1])

    def test_collectives_work_without_the_profilers_names(self):
        def body(_):
            with without(torch.autograd, "_profiler_enabled"):
                dist.all_reduce(total := torch.ones(1))
            self.assertEqual(total, 2)

        self.assertEqual(run_ranks(body), [0, 0])


if __name__ == "__main__":
    unittest.main()
