# SPDX-License-Identifier: MIT
"""A Hugging Face causal language model with its files and its adapter."""
import contextlib
import copy
import functools
import json
import warnings
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._common._hashing import checksum
from .._common._randomness import Generators
from .._lm._renaming import stored_parts
from ._model import Batch, Model, moved, replace_tensors
from ._narrow import is_transposed
from ._quantized import NF4, quantized_bytes
from ._saving import Saver
from ._source import COMPANIONS, CONFIG, INDEX, WEIGHTS, Source
from ._stack import layers_of
from ._tokens import Limits, unpack_tokens
from ._trial import try_model

_OLD_BUFFERS = (".attn.bias", ".attn.masked_bias", ".rotary_emb.inv_freq")  # which transformers once saved
# These read or copy the base weights when the adapter is made, or add to the model's inputs or layers.
_REFUSED_LORA = ("use_dora", "modules_to_save", "trainable_token_indices", "layer_replication", "target_parameters",
                 "alora_invocation_tokens", "arrow_config")


def check_config(config: dict[str, Any]) -> None:
    from transformers import CONFIG_MAPPING, MODEL_FOR_CAUSAL_LM_MAPPING, __version__

    kind = str(config.get("model_type"))
    if kind not in CONFIG_MAPPING or CONFIG_MAPPING[kind] not in MODEL_FOR_CAUSAL_LM_MAPPING:
        raise InputError(f"the model's type is {kind}; expected a causal language model of transformers {__version__}")
    if config.get("quantization_config"):
        raise InputError("the model is quantized; expected weights in float32, float16 or bfloat16")
    if config.get("transformers_weights") not in (None, WEIGHTS, INDEX):
        raise InputError(f"the model's transformers_weights is {config['transformers_weights']}; expected {WEIGHTS} "
                         f"or {INDEX}")


def check_compute_dtype(dtype: torch.dtype, device: torch.device) -> None:
    if dtype != torch.bfloat16:
        raise InputError(f"compute_dtype is {dtype!r}; expected torch.bfloat16 or None")
    # Depending on the device, PyTorch raises, or warns and turns autocast off.
    with (contextlib.suppress(RuntimeError, AssertionError), warnings.catch_warnings(action="ignore"),
          torch.autocast(device.type, dtype)):
        if torch.is_autocast_enabled(device.type):
            return
    raise InputError(f"compute_dtype is {dtype}, but the device {device} cannot compute in it; leave it out")


def _read_config(source: Source | None, given: Any = None) -> Any:
    from transformers import AutoConfig

    config = AutoConfig.from_pretrained(source.directory, trust_remote_code=False) if source else copy.deepcopy(given)
    config.dtype = torch.float32  # which a full fine-tune is saved and reloaded in
    config.return_dict, config.output_attentions = True, False
    return config


def _build(config: Any) -> Any:
    """With its weights on the meta device. Buffers that are in no file get their values, as in `from_pretrained`."""
    from transformers import AutoModelForCausalLM

    # The config may come from a peer, and name kernels that need a GPU or that transformers would fetch from the hub.
    with torch.device("meta"):
        base = AutoModelForCausalLM.from_config(config, dtype=torch.float32, trust_remote_code=False,
                                                attn_implementation=None, experts_implementation=None)
    persistent = base.state_dict()
    replace_tensors(base, {id(buffer): torch.zeros_like(buffer, device="cpu") for name, buffer in base.named_buffers()
                           if name not in persistent})
    base.initialize_weights()
    for name, part in list(base.named_modules()):
        if type(part).__name__ == "NewGELUActivation":  # the same function, without four intermediate results to keep
            base.set_submodule(name, nn.GELU("tanh"))
    return base


def least_bytes(config: dict[str, Any], dtypes: Iterable[torch.dtype | str | None], *, has_lora: bool) -> list[int]:
    """A lower bound on the memory of the weights, and without LoRA their gradients, for each `frozen_dtype`."""
    from transformers import CONFIG_MAPPING

    given = CONFIG_MAPPING[config["model_type"]].from_dict(copy.deepcopy(config))
    base = _build(_read_config(None, given))
    total = sum(tensor.numel() for tensor in base.parameters())
    outer = sum(tensor.numel() for tensor in nn.ModuleList([base.get_input_embeddings(),
                                                           base.get_output_embeddings()]).parameters())
    frozen = {None: total * (2 if given.dtype in (None, torch.bfloat16) else 4), torch.bfloat16: 2 * total,
              NF4: 2 * outer + quantized_bytes(total - outer)}
    return [frozen[dtype] if has_lora else 8 * total for dtype in dtypes]


def find_renamed(source: Source) -> dict[str, list[str]]:
    """The `stored_parts` of the model's tensors, if the files lack any under its own name."""
    base, stored = _build(_read_config(source)), source.catalog.specs
    is_complete = all(name in stored or name.removeprefix(f"{base.base_model_prefix}.") in stored
                      for name, _ in base.named_parameters())
    return {} if is_complete else stored_parts(base)


def _add_adapter(base: Any, lora: Any, seed: int) -> Any:
    """Every rank makes all of it, so that its random values are those of one process."""
    from peft import LoraConfig, get_peft_model

    if not isinstance(lora, LoraConfig):
        raise InputError(f"lora is a {type(lora).__name__}; expected a peft.LoraConfig")
    for option in _REFUSED_LORA:
        if getattr(lora, option, None):
            raise InputError(f"LoRA's option {option} is not supported for a split model")
    if lora.init_lora_weights not in (True, False, "gaussian"):
        raise InputError(f"init_lora_weights is {lora.init_lora_weights!r}; expected True, False or 'gaussian'")
    lora = copy.deepcopy(lora)
    lora.fan_in_fan_out = any(map(is_transposed, base.modules()))
    # PEFT would move the adapter to the meta device, so the weights are replaced by views of a single zero.
    replace_tensors(base, {id(tensor): torch.zeros(()).expand(tensor.shape) for tensor in base.parameters()})
    views, generators = list(base.parameters()), Generators(())
    generators.seed(seed)
    try:
        model = get_peft_model(base, lora)
    finally:
        generators.restore()
    replace_tensors(model, {id(tensor): torch.empty(tensor.shape, device="meta") for tensor in views})
    return model


def _published(name: str) -> str:
    """A tensor's name without an adapter."""
    return name.removeprefix("base_model.model.").replace(".base_layer", "")


class Files(NamedTuple):
    name: str  # as the script gave it
    source: Source | None
    renamed: dict[str, list[str]]  # from `find_renamed`
    config: Any = None  # instead of a source, for a model that is only measured


class LanguageModel(Model):
    has_equal_layers = takes_tokens = True

    def __init__(self, files: Files, lora: Any, seed: int, dtype: torch.dtype | None, *, unties: bool = False) -> None:
        name, source, self._renamed, self._given_config = files
        config = _read_config(source, self._given_config)
        if unties:
            config.tie_word_embeddings = False
        text = config.get_text_config()
        self.omits_router_loss = bool(getattr(text, "output_router_logits", False))
        if self.omits_router_loss:
            text.output_router_logits = False
        self._base = _build(config)
        self._skeleton, can_pack = try_model(self._base)
        self._limits = Limits(text.vocab_size, getattr(text, "max_position_embeddings", None), can_pack)
        self._base.name_or_path = name  # which the adapter's config records
        self._lora, self._directory = lora, source.directory if source else Path()
        self.untied = functools.partial(LanguageModel, files, lora, seed, dtype, unties=True)
        module = self._base if lora is None else _add_adapter(self._base, lora, seed)
        super().__init__(module.train(), layers_of(self._base, self._skeleton, dtype), source)

    def _spellings(self, name: str) -> list[str]:
        name = _published(name)
        return [name, name.removeprefix(f"{self._base.base_model_prefix}.")]

    def _stored_parts(self, name: str) -> list[str]:
        return self._renamed.get(_published(name), [])

    def _find_stored(self, name: str, tensor: Tensor) -> list[str]:
        return super()._find_stored(name, tensor) if self.source else []

    def _stored_dtype(self, name: str) -> torch.dtype | None:
        return super()._stored_dtype(name) if self.source else self._given_config.dtype

    def _can_quantize(self, part: Any) -> bool:
        """As in transformers, the output layer is left out."""
        is_linear = (isinstance(part, nn.Linear) or is_transposed(part)) and part.weight.is_floating_point()
        head = self._base.get_output_embeddings().weight
        return is_linear and not part.weight.requires_grad and part.weight is not head

    def unused(self) -> list[str]:
        return [name for name in super().unused() if not name.endswith(_OLD_BUFFERS)]

    def _called_modules(self) -> Iterable[nn.Module]:
        return self.module.modules()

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
        return (moved(self._skeleton.context(batch.inputs, batch.options), device),)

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
            saver.on_main(lambda: self._save_adapter(directory, adapter))
            return
        saver.write_shards(directory, list(self.tensors()))
        saver.on_main(lambda: self._save_config(directory))

    def _save_adapter(self, directory: Path, adapter: dict[str, Tensor]) -> None:
        from safetensors import SafetensorError

        model: Any = self.module
        try:
            model.save_pretrained(directory, state_dict=adapter, save_embedding_layers=False)
        except SafetensorError as error:  # also for a full disk
            raise InputError(f"cannot write the adapter to {directory}: {error}") from None

    def _save_config(self, directory: Path) -> None:
        self._base.config.save_pretrained(directory)
        for name in COMPANIONS:
            if (self._directory / name).is_file():
                (directory / name).write_bytes((self._directory / name).read_bytes())
