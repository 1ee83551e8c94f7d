# SPDX-License-Identifier: MIT
"""Counts a GPU's peak memory for a whole model, and prints it beside the planner's estimate.

The member's own forward and backward pass run on fake tensors of the tests' simulated GPU. The count includes AdamW's
state and two partial sums of Elastic. Every token is a target. It has no CUDA context, workspaces or fragmentation.
"""
import argparse
import importlib
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import torch
from cards import FREE_RAM
from gradwire._devices import Device
from gradwire.finetune.plan._choice import Task, choose
from gradwire.finetune._settings import Settings
from gradwire.finetune.train._training import lora_of, planner_of
from gradwire.torch._common._allocations import Allocations
from gradwire.torch._internals import fake_tensors, observe_operations, tensors_in
from gradwire.torch._lm import _row_check, _whole
from gradwire.torch._lm._architecture import build
from gradwire.torch._lm._attention import Row
from gradwire.torch._lm._language import Checkpoint, LanguageModel
from gradwire.torch._lm._rows import Pass
from shapes import SHAPES, config_of

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables  # noqa: E402

_HELD_COPIES = 4  # of the adapter


class WithoutFiles(LanguageModel):
    def load(self, names: list[str]) -> None:
        for name in names:
            like, device = self.tensor(name), "cpu" if name in self.streamed else self.device
            self.put({name: torch.empty(like.shape, dtype=like.dtype, device=device)})


def count(name: str, free_gib: float, tokens: int, ram_gib: float, device: torch.device) -> tables.Row:
    config, card = config_of(name), Device(device.type, "the card", int(free_gib * 2**30), True)
    choice = choose(Settings(samples=8, batch=8, micro_batch=1, lr=5e-4, rank=8), Task(config, tokens, tokens, [card]))
    planner = planner_of(choice.settings, card)._replace(host_memory=ram_gib * 2**30)
    if not (method := planner.choose()):
        return {"Method": choice.reason}
    model = WithoutFiles(build(config), Checkpoint(config), lora_of(choice.settings, config), device, seed=None)
    allocations = Allocations()
    # Without them, transformers would build a mask on fake tensors that it never needs on real ones.
    positions = torch.arange(tokens)[None] if planner.footprint.has_rows else None
    row = None if positions is None else Row(positions, device, method.dtype)

    def observe(arguments: Any, result: Any) -> None:
        allocations.observe(arguments, [tensor for tensor in tensors_in(result) if tensor.device.type == device.type])

    # A fake tensor has no values to select the targets by.
    all_targets = mock.patch.object(_whole, "with_targets", lambda hidden, labels: (hidden.clone(), labels.to(device)))
    unchecked = mock.patch.object(_row_check, "why_no_rows", return_value="")
    # The fake kernel for experts takes only some strides. This product has the same tensors.
    grouped = mock.patch("torch.nn.functional.grouped_mm", lambda tokens, stack, **_: tokens @ stack[0])
    with fake_tensors(), observe_operations(observe), all_targets, unchecked, grouped:
        whole = _whole.WholeModel(model, method, planner)
        held = [torch.empty_like(tensor) for tensor in _HELD_COPIES * whole.parameters]
        for tensor in whole.parameters:  # as after an earlier pass
            tensor.grad = torch.empty_like(tensor)
        sample = torch.zeros(1, tokens, dtype=torch.long)
        with mock.patch.object(_whole, "Row", return_value=row):
            whole.run_passes([Pass(sample, sample, positions)] * max(1, method.joint_passes), 1, lambda _: None)
        held.clear()
    return {"Counted": f"{allocations.peak / 2**30:.2f}", "Estimated": f"{planner.tensor_bytes(method) / 2**30:.2f}",
            "RAM": f"{planner.ram_bytes(method) / 2**30:.1f}",
            "Method": f"{planner.precision}, {method.text()}"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("model", choices=SHAPES)
    parser.add_argument("free", type=float, nargs="+", help="the card's free GiB")
    parser.add_argument("--tokens", type=int, default=2048)
    parser.add_argument("--ram", type=float, default=FREE_RAM / 2**30, help="the free GiB of RAM (default 20)")
    args = parser.parse_args()
    sys.path.append(str(Path(__file__).resolve().parents[3] / "tests/python"))
    device = importlib.import_module("standin").DEVICE
    tables.show(f"GiB for {args.model} with {args.tokens} tokens", (
        {"Free": free_gib, **count(args.model, free_gib, args.tokens, args.ram, device)} for free_gib in args.free))


if __name__ == "__main__":
    main()
