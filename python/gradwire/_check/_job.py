# SPDX-License-Identifier: MIT
"""The job that `gradwire check` fine-tunes: a tiny random Llama, and chats of uneven length. It needs no PyTorch."""
import json
import random
from pathlib import Path
from typing import Any

import numpy as np

MODEL, DATA, OUT = "model", "chats.jsonl", "tuned"
STEPS, BATCH, RANK, LEARNING_RATE = 8, 8, 8, 2e-3
ARGUMENTS = ("finetune", MODEL, DATA, "--out", OUT, "--batch", str(BATCH), "--rank", str(RANK),
             "--lr", str(LEARNING_RATE), "--validation", "1", "--listen", "127.0.0.1:0")

_WIDTH, _INNER, _LAYERS, _VOCABULARY = 128, 256, 2, 512
_SPECIAL_WORDS = ["</s>", "<unknown>", "user", "assistant"]
_WORDS = [f"w{number}" for number in range(_VOCABULARY - len(_SPECIAL_WORDS))]
_TEMPLATE = ("{% for message in messages %}{{ message.role }} {{ message.content }}</s>{% endfor %}"
             "{% if add_generation_prompt %}assistant {% endif %}")
_CONFIG = {"model_type": "llama", "architectures": ["LlamaForCausalLM"], "dtype": "float16", "hidden_size": _WIDTH,
           "intermediate_size": _INNER, "num_hidden_layers": _LAYERS, "num_attention_heads": 2,
           "num_key_value_heads": 1, "vocab_size": _VOCABULARY, "max_position_embeddings": 48,
           "tie_word_embeddings": False, "bos_token_id": None, "eos_token_id": 0}
_MATRICES = {"self_attn.q_proj": (_WIDTH, _WIDTH), "self_attn.k_proj": (_WIDTH // 2, _WIDTH),
             "self_attn.v_proj": (_WIDTH // 2, _WIDTH), "self_attn.o_proj": (_WIDTH, _WIDTH),
             "mlp.gate_proj": (_INNER, _WIDTH), "mlp.up_proj": (_INNER, _WIDTH), "mlp.down_proj": (_WIDTH, _INNER)}


def chats() -> list[list[dict[str, str]]]:
    """Returns enough for one epoch of `STEPS`, and one to hold out. The answers use few words, which can be learned."""
    generator = random.Random(0)

    def message(role: str, words: list[str]) -> dict[str, str]:
        return {"role": role, "content": " ".join(generator.choices(words, k=generator.randint(3, 20)))}

    return [[message("user", _WORDS), message("assistant", _WORDS[:8])] for _ in range(STEPS * BATCH + 1)]


def _weights() -> dict[str, Any]:
    generator = np.random.default_rng(0)

    def matrix(shape: tuple[int, int]) -> Any:
        return generator.integers(-100, 101, shape) / 1024  # which both 16-bit types hold exactly

    weights = {"model.embed_tokens": 8 * matrix((_VOCABULARY, _WIDTH)), "model.norm": np.ones(_WIDTH),
               "lm_head": matrix((_VOCABULARY, _WIDTH))}
    for layer in range(_LAYERS):
        for name, shape in _MATRICES.items():
            weights[f"model.layers.{layer}.{name}"] = matrix(shape)
        for name in ("input_layernorm", "post_attention_layernorm"):
            weights[f"model.layers.{layer}.{name}"] = np.ones(_WIDTH)
    return {f"{name}.weight": values.astype(np.float16) for name, values in weights.items()}


def _write_tokenizer(model: Path) -> None:
    from tokenizers import Tokenizer, models, pre_tokenizers

    numbers = {word: number for number, word in enumerate(_SPECIAL_WORDS + _WORDS)}
    tokenizer = Tokenizer(models.WordLevel(numbers, "<unknown>"))
    tokenizer.pre_tokenizer = pre_tokenizers.WhitespaceSplit()
    tokenizer.save(str(model / "tokenizer.json"))
    config = {"tokenizer_class": "PreTrainedTokenizerFast", "eos_token": "</s>", "chat_template": _TEMPLATE}
    (model / "tokenizer_config.json").write_text(json.dumps(config))


def write_job(directory: Path) -> None:
    """Afterwards, `gradwire` with `ARGUMENTS` works in that directory."""
    from safetensors.numpy import save_file

    model = directory / MODEL
    model.mkdir(parents=True)
    (model / "config.json").write_text(json.dumps(_CONFIG))
    save_file(_weights(), model / "model.safetensors", {"format": "pt"})
    _write_tokenizer(model)
    (directory / DATA).write_text("".join(json.dumps({"messages": chat}) + "\n" for chat in chats()))
