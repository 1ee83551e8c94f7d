# SPDX-License-Identifier: MIT
"""The process of `gradwire check` that compares each method of computing a language model with plain PEFT.

It also judges the result that `gradwire finetune` has left in the same directory.
"""
import functools
import importlib.util
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

import torch
from torch import nn

from .. import _devices
from .._terminal import size_text
from ..torch._lm._adapter import default_lora
from ..torch._lm._arithmetic import fastest_dtype
from ..torch._lm._attention import register_attention
from ..torch._lm._files import find_files, read_config
from ..torch._lm._footprint import measure_footprint
from ..torch._lm._loss import IGNORED
from ..torch._lm._methods import GPU_RESERVE_BYTES, Method, Planner
from ..torch._lm._opening import open_model
from ..torch._lm._whole import WholeModel
from ._families import write_family_job
from ._job import BATCH, MODEL, OUT, RANK
from ._reference import Reference, Tensors, relative_difference
from ._results import EXPERT_CHECKS, FAILED, FAMILY_CHECKS, GRADIENT_CHECKS, PASSED, SKIPPED, Results, Verdict, compared

# The limit of float32 allows for TF32, which some containers turn on.
_GRADIENT_LIMITS = {torch.float32: 3e-3, torch.float16: 1e-2, torch.bfloat16: 5e-2}
# These are wider, because AdamW takes a full step even where a gradient is no more than rounding.
_ADAPTER_LIMITS = {torch.float32: 1e-2, torch.float16: 0.1, torch.bfloat16: 0.2}
_PREFIX_TOKENS = 40
_WITH_4_BITS = ("4 bits", "4-bit streaming", "4-bit generation", "4-bit experts")
_GENERATION_TOKENS = 8  # so few that products do not restore their matrix


def _vary_adapter(model: nn.Module) -> None:
    """With PEFT's initial zeros, half of the gradients would be zero."""
    generator = torch.Generator().manual_seed(1)
    for name, tensor in model.named_parameters():
        if "lora_B" in name:
            tensor.detach().copy_(0.02 * torch.randn(tensor.shape, generator=generator))


def _gradient_of(model: nn.Module) -> Tensors:
    return {name: tensor.grad.cpu() for name, tensor in model.named_parameters() if tensor.grad is not None}


def _with_prefix(batch: Tensors) -> Tensors:
    prefix = torch.arange(_PREFIX_TOKENS).expand(BATCH, -1)
    return {"input_ids": torch.cat([prefix, batch["input_ids"]], 1),
            "labels": torch.cat([torch.full_like(prefix, IGNORED), batch["labels"]], 1)}


class LanguageChecks:
    def __init__(self, directory: Path, device: torch.device) -> None:
        register_attention()  # as a member does; the reference on the CPU is not affected
        self._directory, self._device = directory, device
        self._described = _devices.describe(device)
        self._usual_dtype = fastest_dtype(self._described, "auto")
        self._config, self._files = read_config(str(directory / MODEL)), find_files(str(directory / MODEL))
        self._reference = Reference(directory)
        self._batch = self._reference.batches[0]
        self._footprint = measure_footprint(self._config, default_lora(RANK), self._batch["input_ids"].shape[1])

    def _why_skipped(self, name: str) -> str:
        if name in _WITH_4_BITS and not importlib.util.find_spec("bitsandbytes"):
            return "it needs bitsandbytes; run `pip install bitsandbytes`"
        if name == "bfloat16" and not self._described.has_bfloat16:
            return "this device does not have that type"
        if name in ("float16", "offloading") and self._device.type == "cpu":
            return "only a GPU uses it"
        return ""

    def _method(self, name: str, planner: Planner) -> Method:
        """Most take the batch in several passes, so that a buffer that is wrongly reused would show."""
        usual = Method(self._usual_dtype, stores_16_bits=True, tokens=self._footprint.tokens * BATCH // 2)
        recomputing = usual._replace(recomputed_blocks=self._footprint.blocks)
        offloading = recomputing._replace(offloads_tables=True, offloads_activations=not planner.is_cpu)
        streaming = offloading._replace(streamed_bytes=planner.streamable_bytes(offloading))
        return {"float32": usual._replace(dtype=torch.float32, stores_16_bits=False),
                "bfloat16": usual._replace(dtype=torch.bfloat16),
                "float16": usual._replace(dtype=torch.float16),
                "4 bits": usual,
                "shared prefix": recomputing._replace(tokens=self._footprint.tokens * BATCH),
                "recomputation": recomputing,
                "offloading": offloading,
                "streaming": streaming,
                "4-bit streaming": streaming,
                "4-bit generation": usual,
                **dict.fromkeys(("joint passes", *EXPERT_CHECKS), streaming._replace(joint_passes=BATCH))}[name]

    def _plain_gradient(self, batch: Tensors, has_4_bits: bool) -> Tensors:
        model = self._reference.model(has_4_bits)
        _vary_adapter(model)
        model(**batch).loss.backward()
        return _gradient_of(model)

    def gradient(self, name: str) -> Verdict:
        if reason := self._why_skipped(name):
            return Verdict(SKIPPED, reason)
        if name in FAMILY_CHECKS:
            directory = Path(tempfile.mkdtemp(dir=self._directory))
            write_family_job(directory, name)
            checks = LanguageChecks(directory, self._device)
            return checks._compare(name if name in EXPERT_CHECKS else "shared prefix")
        return self._compare(name)

    def _compare(self, name: str) -> Verdict:
        batch = _with_prefix(self._batch) if name == "shared prefix" else self._batch
        if name == "4-bit generation":
            batch = dict.fromkeys(batch, batch["input_ids"][:1, :_GENERATION_TOKENS])
        has_4_bits = name in _WITH_4_BITS
        planner = Planner(self._footprint, "nf4" if has_4_bits else "auto", BATCH, self._described,
                          quantizes_experts=True)
        method = self._method(name, planner)
        model = open_model(self._config, self._files, default_lora(RANK), self._device)
        model.scratch = self._directory
        whole = WholeModel(model, method, planner)
        _vary_adapter(model.module.train())
        pair = batch["input_ids"][:, :-1], batch["labels"][:, 1:]
        if name == "shared prefix" and all(part.positions is None for part in whole.passes(pair)):
            return Verdict(SKIPPED, "this model's samples cannot be packed with this version of transformers")
        whole.loss(pair)
        if whole.method != method or whole.arithmetic.dtype != method.dtype:
            return Verdict(FAILED, f"the device had to change to {whole.method_text()}")
        difference = relative_difference(_gradient_of(model.module), self._plain_gradient(batch, has_4_bits))
        return compared(difference, _GRADIENT_LIMITS[method.dtype])

    def _figures(self) -> dict[str, Any]:
        return dict(json.loads((self._directory / OUT / "report.json").read_text())["member"])

    def adapter(self) -> Verdict:
        if (used := self._figures()["device"]) != self._described.name:
            return Verdict(FAILED, f"it has trained on the {used}; expected the {self._described.name}")
        difference = self._reference.adapter_difference(self._directory / OUT / "adapter")
        return compared(difference, _ADAPTER_LIMITS[self._usual_dtype])

    def peak_memory(self) -> Verdict:
        """The limit is what the planner requires to be free."""
        figures = self._figures()
        peak, estimate = figures["peak_bytes"], figures["estimated_bytes"]
        if not peak:
            return Verdict(SKIPPED, "this device does not record it")
        limit = estimate + (0 if self._device.type == "cpu" else GPU_RESERVE_BYTES)
        text = f"{size_text(peak)}; the estimate is {size_text(estimate)}, and the limit {size_text(limit)}"
        return Verdict(PASSED if peak <= limit else FAILED, text)

    def speed_text(self) -> str:
        figures = self._figures()
        return (f"finetune ran on {figures['device']} in {figures['method']}\n"
                f"speed: {figures['tokens_per_second']:,.0f} tokens/s; the estimate is "
                f"{figures['estimated_tokens_per_second']:,.0f}, which only a far larger model can approach")


def main(directory: Path, finetune_failure: str) -> None:
    results, checks = Results(directory, "language"), LanguageChecks(directory, _devices.current())
    if finetune_failure:
        results.record("finetune", Verdict(FAILED, f"the command {finetune_failure}"))
        results.record("peak memory", Verdict(SKIPPED, "finetune has failed"))
    else:
        results.run("finetune", checks.adapter)
        results.run("peak memory", checks.peak_memory)
        results.record("speed", checks.speed_text())
    for name in GRADIENT_CHECKS:
        results.run(name, functools.partial(checks.gradient, name))


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
