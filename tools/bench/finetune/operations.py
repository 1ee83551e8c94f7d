# SPDX-License-Identifier: MIT
"""Counts the operations that one step of `gradwire finetune` gives a GPU, and the bytes of their tensors.

The member's own passes run on fake tensors of the tests' simulated GPU, without the optimizer. Attention and RMSNorm
count as the single kernels that PyTorch has for them on CUDA. A count says nothing about a real card's speed.
"""

import argparse
import collections
import importlib
import random
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import torch
from gradwire._devices import Device
from gradwire.finetune._settings import Settings
from gradwire.finetune.plan._choice import Task, choose
from gradwire.finetune.train._training import lora_of, planner_of
from gradwire.torch._internals import fake_tensors, tensors_in
from gradwire.torch._lm import _attention, _row_check, _whole
from gradwire.torch._lm._architecture import build
from gradwire.torch._lm._language import Checkpoint
from gradwire.torch._lm._loss import IGNORED
from gradwire.torch._lm._rows import ROW_TOKENS_MAX, Arrangement, Pair
from peak import WithoutFiles
from shapes import SHAPES, config_of
from torch._subclasses.fake_tensor import unset_fake_temporarily
from torch.utils._python_dispatch import TorchDispatchMode

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables

_RANK, _SAMPLES, _PROMPT, _PREFIX = 8, 32, 60, 24
_WITHOUT_KERNEL = ("detach", "device", "_unsafe_view", "empty", "empty_like", "new_empty")
_SPARSE = ("embedding", "gather", "scatter_", "scatter_add_", "index_fill_")  # which touch few of their tensors' values
_PRODUCTS = ("mm", "addmm", "addmm_")
_FROZEN = "frozen products"


class _Counter(TorchDispatchMode):
    def __init__(self) -> None:
        super().__init__()
        self.operations: collections.Counter[str] = collections.Counter()
        self.bytes: collections.Counter[str] = collections.Counter()

    def __torch_dispatch__(self, operation: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = operation(*args, **kwargs or {})
        name, tensors = operation.__name__.partition(".")[0], tensors_in((args, result))
        if operation.is_view or name in _WITHOUT_KERNEL or all(tensor.is_cpu for tensor in tensors):
            return result
        if name in _PRODUCTS:
            is_narrow = min(*args[-2].shape, *args[-1].shape) <= 3 * _RANK  # Three layers may share a product.
            name = "the adapter's products" if is_narrow else _FROZEN
        self.operations[name] += 1
        self.bytes[name] += 0 if name in _SPARSE else sum(tensor.nbytes for tensor in tensors)
        return result


def _fused_attention(query: Any, key: Any, value: Any, attn_mask: Any = None, **options: Any) -> Any:
    narrow = (tensor.bfloat16() for tensor in (query, key, value))
    kernel = torch.ops.aten._scaled_dot_product_flash_attention_for_cpu
    return kernel(*narrow, is_causal=options["is_causal"], attn_mask=attn_mask)[0]


def _fused_norm(x: Any, shape: Any, weight: Any, eps: float) -> Any:
    """LayerNorm has the same tensors."""
    return torch.native_layer_norm(x, shape, weight, None, eps)[0]


class _HostHasValues(TorchDispatchMode):
    """Only the device's tensors are fake, so the host can still compute indices."""

    def __torch_dispatch__(self, operation: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        is_real = all(type(tensor) is torch.Tensor and tensor.is_cpu for tensor in tensors_in((args, kwargs)))
        if is_real and torch.device(kwargs.get("device") or "cpu").type == "cpu":
            with unset_fake_temporarily():
                return operation(*args, **kwargs)
        return operation(*args, **kwargs)


def _chats() -> Pair:
    draw = random.Random(0)
    lengths = torch.tensor([_PROMPT + min(400, int(draw.lognormvariate(4.4, 0.7))) for _ in range(_SAMPLES)])
    inputs = torch.randint(8, 999, (_SAMPLES, int(lengths.max())), generator=torch.Generator().manual_seed(0))
    inputs[:, :_PREFIX] = 7
    positions = torch.arange(inputs.shape[1])
    return inputs, inputs.where((positions >= _PROMPT) & (positions < lengths[:, None]), IGNORED)


def _count(name: str, free_gib: float, device: torch.device) -> _Counter:
    config, card, batch = config_of(name), Device(device.type, "the card", int(free_gib * 2**30), True), _chats()
    longest = batch[0].shape[1]
    wanted = Settings(samples=_SAMPLES, batch=_SAMPLES, micro_batch=0, lr=5e-4, rank=_RANK)
    settings = choose(wanted, Task(config, longest, longest, [card], _PREFIX)).settings
    planner = planner_of(settings, card)
    if not (method := planner.choose()):
        sys.exit(f"{name} does not fit")
    passes = Arrangement(ROW_TOKENS_MAX, config.hidden_size, method.tokens).passes(batch)
    model = WithoutFiles(build(config), Checkpoint(config), lora_of(settings, config), device, seed=None)
    with (
        fake_tensors(),
        mock.patch.object(_row_check, "why_no_rows", return_value=""),
        mock.patch.object(_attention, "has_fused_attention", return_value=True),
        mock.patch.multiple(torch.nn.functional, scaled_dot_product_attention=_fused_attention, rms_norm=_fused_norm),
    ):
        whole = _whole.WholeModel(model, method, planner)
        with _HostHasValues(), _Counter() as counter:
            whole.run_passes(passes, 1, lambda _: None)
    return counter


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("models", choices=SHAPES, nargs="+")
    parser.add_argument("--free", type=float, default=79, help="the card's free GiB (default 79)")
    args = parser.parse_args()
    sys.path.append(str(Path(__file__).resolve().parents[3] / "tests/python"))
    device = importlib.import_module("standin").DEVICE
    for name in args.models:
        counter = _count(name, args.free, device)
        sizes = [(kind, counter.operations[kind], size) for kind, size in counter.bytes.most_common(16)]
        sizes.append(("all", counter.operations.total(), counter.bytes.total()))
        other_operations = counter.operations.total() - counter.operations[_FROZEN]
        sizes.append((f"all but the {_FROZEN}", other_operations, counter.bytes.total() - counter.bytes[_FROZEN]))
        rows = ({"Kind": kind, "Operations": f"{count:,}", "GB": f"{size / 1e9:.1f}"} for kind, count, size in sizes)
        tables.show(f"{name}, {_SAMPLES} chats", rows)


if __name__ == "__main__":
    main()
