# SPDX-License-Identifier: MIT
"""A Hugging Face causal language model as layers: the embedding, each block, and the output layer with the loss."""
import copy
import functools
import json
import math
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional

from ...errors import InputError
from .._hashing import checksum
from .._randomness import Generators
from ._losses import IGNORED, Tally
from ._model import Model, replace_tensors
from ._saving import Saver
from ._source import COMPANIONS, CONFIG, INDEX, WEIGHTS, Source

_FAMILIES = ("gpt2", "llama", "mistral", "qwen2", "qwen3")
_OLD_BUFFERS = (".attn.bias", ".attn.masked_bias", ".rotary_emb.inv_freq")  # which transformers once saved
_LOGITS_MAX, _TOKENS_MIN = 1 << 23, 128  # of one piece of the logits; fewer tokens would slow the product
# These read or copy the base weights when the adapter is made, or add to the model's inputs or layers.
_REFUSED_LORA = ("use_dora", "modules_to_save", "trainable_token_indices", "layer_replication", "target_parameters",
                 "alora_invocation_tokens", "arrow_config")


def check_config(config: dict[str, Any]) -> None:
    if config.get("model_type") not in _FAMILIES:
        raise InputError(f"the model's type is {config.get('model_type')}; expected one of {', '.join(_FAMILIES)}")
    if config.get("quantization_config"):
        raise InputError("the model is quantized; expected weights in float32, float16 or bfloat16")
    if config.get("transformers_weights") not in (None, WEIGHTS, INDEX):
        raise InputError(f"the model's transformers_weights is {config['transformers_weights']}; expected {WEIGHTS} "
                         f"or {INDEX}")


def _positions(x: Tensor) -> Tensor:
    return torch.arange(x.shape[1], device=x.device)[None]


class _Gpt2Embedding(nn.Module):
    def __init__(self, body: Any) -> None:
        super().__init__()
        self.tokens, self.positions, self.dropout = body.wte, body.wpe, body.drop

    def forward(self, tokens: Tensor) -> Tensor:
        return self.dropout(self.tokens(tokens) + self.positions(_positions(tokens)))


class _RotaryBlock(nn.Module):
    """Without a mask, attention is causal."""

    def __init__(self, block: nn.Module, rotary: nn.Module) -> None:
        super().__init__()
        self.block, self.rotary = block, rotary

    def forward(self, hidden: Tensor) -> Tensor:
        return self.block(hidden, position_embeddings=self.rotary(hidden, _positions(hidden)))


class _Output(nn.Module):
    """Takes each piece of the logits through its backward pass at once, so that they never all exist."""

    def __init__(self, norm: nn.Module, head: nn.Module, vocabulary: int) -> None:
        super().__init__()
        self.norm, self.head, self.tokens = norm, head, max(_TOKENS_MIN, _LOGITS_MAX // vocabulary)

    def forward(self, hidden: Tensor, targets: Tensor, tally: Tally | None) -> Tensor:
        hidden = self.norm(hidden).flatten(0, 1)  # (tokens, width)
        counted = (targets != IGNORED).sum()
        weight = int(counted) / tally.add(targets.numel(), int(counted)) if tally else 1.0
        scale = weight / counted.clamp(min=1)
        count = math.ceil(len(hidden) / self.tokens)
        leaf = hidden.detach().requires_grad_(hidden.requires_grad)
        total = hidden.new_zeros(())
        for part, labels in zip(leaf.tensor_split(count), targets.flatten().tensor_split(count), strict=True):
            loss = functional.cross_entropy(self.head(part), labels, ignore_index=IGNORED, reduction="sum") * scale
            if loss.requires_grad:
                loss.backward()
            total += loss.detach()
        if leaf.grad is None:
            return total
        link = (hidden * leaf.grad).sum()  # its gradient is that of the loss
        return total + (link - link.detach())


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
    lora.fan_in_fan_out = base.config.model_type == "gpt2"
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


def _layers(base: Any) -> dict[str, nn.Module]:
    body, config = base.base_model, base.config
    if config.model_type == "gpt2":
        embedding, blocks, norm = _Gpt2Embedding(body), list(body.h), body.ln_f
        if config.activation_function == "gelu_new":
            for block in blocks:  # the same function, without four intermediate results to keep
                block.mlp.act = nn.GELU("tanh")
    else:
        rotary = type(body.rotary_emb)(config)  # its buffers are in no file
        embedding, blocks, norm = body.embed_tokens, [_RotaryBlock(block, rotary) for block in body.layers], body.norm
    return {"embedding": embedding, **{f"block {index}": block for index, block in enumerate(blocks)},
            "output": _Output(norm, base.lm_head, config.vocab_size)}


class LanguageModel(Model):
    has_equal_layers = True

    def __init__(self, name: str, source: Source, lora: Any, seed: int, *, unties: bool = False) -> None:
        from transformers import AutoConfig, AutoModelForCausalLM

        config = AutoConfig.from_pretrained(source.directory, trust_remote_code=False)
        config.dtype = torch.float32  # which a full fine-tune is saved and reloaded in
        if unties:
            config.tie_word_embeddings = False
        with torch.device("meta"):
            self._base = AutoModelForCausalLM.from_config(config, dtype=torch.float32, attn_implementation="sdpa",
                                                          trust_remote_code=False)
        self._base.name_or_path = name  # which the adapter's config records
        self._lora, self._directory = lora, source.directory
        self.untied = functools.partial(LanguageModel, name, source, lora, seed, unties=True)
        module = self._base if lora is None else _add_adapter(self._base, lora, seed)
        super().__init__(module.train(), _layers(self._base), source)

    def _spellings(self, name: str) -> list[str]:
        name = name.removeprefix("base_model.model.").replace(".base_layer.", ".")
        return [name, name.removeprefix(f"{self._base.base_model_prefix}.")]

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

    def unpack(self, batch: Any) -> tuple[Tensor, Tensor]:
        is_windows = isinstance(batch, Tensor) and batch.dim() == 2
        inputs, targets = (batch[:, :-1], batch[:, 1:]) if is_windows else super().unpack(batch)
        if inputs.dim() != 2 or inputs.shape != targets.shape or not inputs.numel() or inputs.is_floating_point():
            raise InputError(f"a micro-batch has inputs {list(inputs.shape)} of {inputs.dtype} and targets "
                             f"{list(targets.shape)}; expected integers, both of the shape (samples, tokens)")
        config = self._base.config
        limit = min(config.max_position_embeddings, getattr(config, "sliding_window", None) or math.inf)
        if inputs.shape[1] > limit:
            raise InputError(f"a sample has {inputs.shape[1]} tokens; the model allows up to {limit}")
        inputs, targets = inputs.long(), targets.long()
        tokens = torch.cat([inputs.flatten(), targets[targets != IGNORED]])
        if len(bad := tokens[(tokens < 0) | (tokens >= config.vocab_size)]):
            raise InputError(f"a sample has the token {int(bad[0])}; expected 0 to {config.vocab_size - 1}")
        return inputs, targets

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
