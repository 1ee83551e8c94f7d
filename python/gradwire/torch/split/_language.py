# SPDX-License-Identifier: MIT
"""A language model as a chain of layers, which ranks can divide among themselves."""
import contextlib
import copy
import functools
import json
import warnings
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

import torch
from torch import nn

from ...errors import InputError
from .._common._hashing import checksum
from .._common._safetensors import Spec
from .._lm._adapter import save_adapter
from .._lm._architecture import build, is_quantized, quantization_of
from .._lm._arithmetic import Arithmetic
from .._lm._attention import Row
from .._lm._fused import fuse
from .._lm._kernels import Kernels
from .._lm._language import Checkpoint, LanguageModel
from .._lm._quantized import NF4, NF4_ALL, quantized_bytes
from .._lm._row_check import checked_arrangement
from .._lm._scaled import MXFP4, mxfp4_bytes
from .._lm._weights import Storage
from ._model import Batch, Model, moved
from ._saving import Saver
from ._source import COMPANIONS, CONFIG, Source
from ._stack import layers_of
from ._tokens import Limits, unpack_tokens
from ._trial import try_model

# These read or copy the base weights when the adapter is made, or add to the model's inputs or layers.
_REFUSED_LORA = ("use_dora", "modules_to_save", "trainable_token_indices", "layer_replication", "target_parameters",
                 "alora_invocation_tokens", "arrow_config")


def check_compute_dtype(dtype: torch.dtype, device: torch.device) -> None:
    if dtype != torch.bfloat16:
        raise InputError(f"compute_dtype is {dtype!r}; expected torch.bfloat16 or None")
    # Depending on the device, PyTorch raises, or warns and turns autocast off.
    with (contextlib.suppress(RuntimeError, AssertionError), warnings.catch_warnings(action="ignore"),
          torch.autocast(device.type, dtype)):
        if torch.is_autocast_enabled(device.type):
            return
    raise InputError(f"compute_dtype is {dtype}, but the device {device} cannot compute in it; leave it out")


def least_bytes(config: dict[str, Any], dtypes: Iterable[torch.dtype | str | None], *, has_lora: bool) -> list[int]:
    """A lower bound on the memory of the weights, and without LoRA their gradients, for each `frozen_dtype`."""
    from transformers import CONFIG_MAPPING

    given = CONFIG_MAPPING[config["model_type"]].from_dict(copy.deepcopy(config))
    base = build(given)
    total = sum(tensor.numel() for tensor in base.parameters())
    outer = sum(tensor.numel() for tensor in nn.ModuleList([base.get_input_embeddings(),
                                                           base.get_output_embeddings()]).parameters())
    frozen = {None: total * (2 if given.dtype in (None, torch.bfloat16) else 4), torch.bfloat16: 2 * total,
              NF4: 2 * outer + quantized_bytes(total - outer)}
    frozen[NF4_ALL] = frozen[NF4]
    if quantization_of(given) == MXFP4:
        frozen = dict.fromkeys(frozen, 2 * outer + mxfp4_bytes(total - outer))
    return [frozen[NF4 if is_quantized(given) else dtype] if has_lora else 8 * total for dtype in dtypes]


def _check_lora(lora: Any) -> None:
    from peft import LoraConfig

    if not isinstance(lora, LoraConfig):
        raise InputError(f"lora is a {type(lora).__name__}; expected a peft.LoraConfig")
    for option in _REFUSED_LORA:
        if getattr(lora, option, None):
            raise InputError(f"LoRA's option {option} is not supported for a split model")
    if lora.init_lora_weights not in (True, False, "gaussian"):
        raise InputError(f"init_lora_weights is {lora.init_lora_weights!r}; expected True, False or 'gaussian'")


class Files(NamedTuple):
    name: str  # as the script gave it
    source: Source | None  # None for a model that is only measured
    checkpoint: Checkpoint


class _Weights(LanguageModel):
    def _may_round(self, name: str) -> bool:
        """`frozen_dtype` is documented to leave the values of experts and scaled embeddings as they are."""
        return self.frozen[name].is_plain


class LanguageChain(Model):
    has_equal_layers = takes_tokens = True

    def __init__(self, files: Files, lora: Any, seed: int | None, arithmetic: Arithmetic, device: torch.device, *,
                 unties: bool = False) -> None:
        name, source, checkpoint = files
        if lora is not None:
            _check_lora(lora)
        text = checkpoint.config.get_text_config()
        self.omits_router_loss = bool(getattr(text, "output_router_logits", False))
        self._config, self._base = checkpoint.config, build(checkpoint.config, unties=unties)
        self._skeleton, can_pack = try_model(self._base)
        self._limits = Limits(text.vocab_size, getattr(text, "max_position_embeddings", None), can_pack)
        self._base.name_or_path = name  # which the adapter's config records
        self._lora, self._directory = lora, source.directory if source else Path()
        self.untied = functools.partial(LanguageChain, files, lora, seed, arithmetic, device, unties=True)
        weights = _Weights(self._base, checkpoint, lora, device, seed)
        if is_quantized(checkpoint.config):
            weights.narrow(Storage(torch.bfloat16, has_4_bits=True, is_exact=True))
        elif quantization_of(checkpoint.config) == MXFP4:
            weights.narrow(Storage(torch.float32))
        super().__init__(weights, layers_of(self._base, self._skeleton, arithmetic), source, arithmetic)

    def speed_up(self, samples_max: int) -> None:
        """Turns on rows, fused products and kernels, which round differently. Samples must be pairs of tokens."""
        fuse(self._base)
        self.arrangement = checked_arrangement(self._base, self._config, samples_max)
        self.kernels = Kernels(self._base, self._config, self.weights.device, self.arithmetic.dtype,
                               has_rows=self.arrangement.row_tokens > 0)

    def _described_spec(self, name: str) -> Spec:
        """Checkpoints describe a weight that `frozen_dtype` may not round as float32, however it is stored."""
        spec, frozen = super()._described_spec(name), self.weights.frozen.get(name)
        return spec._replace(dtype="F32") if frozen and not frozen.is_plain else spec

    def describe(self) -> list[str]:
        lora = self._lora
        if lora is None:
            return [*super().describe(), "LoRA: None"]
        scales = checksum(json.dumps([lora.use_rslora, lora.alpha_pattern], sort_keys=True))
        return [f"LoRA: rank {lora.r}, alpha {lora.lora_alpha}, dropout {lora.lora_dropout}, scaling {scales:08x}",
                *super().describe()]

    def unpack(self, batch: Any) -> Batch:
        return unpack_tokens(batch, self._limits)

    def context(self, batch: Batch, device: torch.device) -> tuple[Any, ...]:
        if batch.row_positions is None:
            return (moved(self._skeleton.context(batch.inputs, batch.options), device),)
        row = Row(batch.row_positions, self.weights.device, self.arithmetic.dtype)
        with row.entered(torch.device("cpu")) as options:
            return (moved(self._skeleton.context(batch.inputs, options), device),)

    def _affected(self, directory: Path) -> list[Path]:
        """transformers applies an adapter that it finds beside a model."""
        if self._lora is not None:
            return [*super()._affected(directory), directory / CONFIG]
        return [*super()._affected(directory), *directory.resolve().glob("model-*.safetensors"),
                *(directory / name for name in (CONFIG, *COMPANIONS))]

    def check_save(self, directory: Path) -> None:
        super().check_save(directory)
        if self._lora is None and (directory / "adapter_config.json").exists():
            raise InputError(f"{directory} holds an adapter, which transformers would load with the model; choose a "
                             "different directory")

    def save(self, saver: Saver, directory: Path) -> None:
        if self._lora is not None:
            adapter = saver.collect([name for name, tensor in self.tensors().items() if tensor.requires_grad])
            saver.on_main(lambda: save_adapter(self.module, adapter, directory))
            return
        saver.write_shards(directory, list(self.tensors()))
        saver.on_main(lambda: self._save_config(directory))

    def _save_config(self, directory: Path) -> None:
        self._base.config.save_pretrained(directory)
        for name in COMPANIONS:
            if (self._directory / name).is_file():
                (directory / name).write_bytes((self._directory / name).read_bytes())
