# SPDX-License-Identifier: MIT
"""Tiny language models, and their gradients in plain transformers and PEFT."""
import contextlib
import functools
import importlib.util
import os
import sys
import tempfile
import unittest
from pathlib import Path

if not all(map(importlib.util.find_spec, ("transformers", "peft", "bitsandbytes"))):
    print("skipped: GRADWIRE_PYTHON lacks transformers, peft or bitsandbytes")
    sys.exit(77)
os.environ.update(HF_HUB_OFFLINE="1", HF_HUB_DISABLE_PROGRESS_BARS="1", GRADWIRE_BIND="127.0.0.1:0",
                  OMP_NUM_THREADS="1")

import peft
import torch
import transformers
from gradwire._devices import Device
from gradwire.torch._lm._adapter import default_lora
from gradwire.torch._lm._architecture import build
from gradwire.torch._lm._attention import register_attention
from gradwire.torch._lm._files import find_files, read_config
from gradwire.torch._lm._footprint import measure_footprint
from gradwire.torch._lm._methods import Planner
from gradwire.torch._lm._opening import open_model
from gradwire.torch._lm._whole import WholeModel
from quantized_oracle import correct_4_bit_layers

transformers.logging.set_verbosity_error()
register_attention()  # as in a member. The oracles run on the CPU, which it leaves alone
CPU = torch.device("cpu")
SHAPE = {"vocab_size": 96, "hidden_size": 32, "intermediate_size": 64, "num_attention_heads": 2, "head_dim": 16,
         "num_key_value_heads": 1, "bos_token_id": 0, "eos_token_id": 1, "pad_token_id": 0, "initializer_range": 0.1}
TEXT = {**SHAPE, "num_hidden_layers": 2}
VISION = {"hidden_size": 32, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2}
QWEN_VISION = {"hidden_size": 32, "intermediate_size": 32, "depth": 1, "num_heads": 2, "out_hidden_size": 32,
               "patch_size": 2, "num_position_embeddings": 4, "deepstack_visual_indexes": [0]}
SLIDING = {"sliding_window": 4, "layer_types": ["sliding_attention", "full_attention"]}
MROPE = {"rope_parameters": {"rope_type": "default", "rope_theta": 1e4, "mrope_section": [4, 2, 2]}}
MAMBA = {"mamba_n_heads": 4, "mamba_d_head": 16, "mamba_d_state": 8, "mamba_chunk_size": 8}
FAMILIES = {
    "llama": TEXT,
    "gpt2": {"vocab_size": 96, "n_embd": 32, "n_layer": 2, "n_head": 2, "initializer_range": 0.1, "attn_pdrop": 0.0,
             "embd_pdrop": 0.0, "resid_pdrop": 0.0},
    "qwen3": {**TEXT, "tie_word_embeddings": True},
    "qwen3_5": {"vision_config": QWEN_VISION, "text_config": {
        **TEXT, **MROPE, "layer_types": ["linear_attention", "full_attention"], "linear_key_head_dim": 8,
        "linear_value_head_dim": 8, "linear_num_key_heads": 2, "linear_num_value_heads": 4}},
    "qwen3_vl": {"vision_config": QWEN_VISION, "text_config": {**TEXT, **MROPE}},
    "qwen3_moe": {**TEXT, "num_experts": 4, "num_experts_per_tok": 4, "moe_intermediate_size": 8},
    "gemma3": {"vision_config": {**VISION, "image_size": 4, "patch_size": 4}, "mm_tokens_per_image": 1,
               "text_config": {**TEXT, **SLIDING}},
    "gemma4": {"vision_config": {**VISION, "head_dim": 16, "num_key_value_heads": 2, "position_embedding_size": 4},
               "text_config": {**TEXT, **SLIDING, "num_hidden_layers": 4, "layer_types": 2 * SLIDING["layer_types"],
                               "num_kv_shared_layers": 2, "vocab_size_per_layer_input": 96, "global_head_dim": 32,
                               "hidden_size_per_layer_input": 16, "final_logit_softcapping": 2.0}},
    "mistral3": {"vision_config": {**VISION, "model_type": "pixtral", "head_dim": 16},
                 "text_config": {**TEXT, "model_type": "ministral3"}},
    "opt": {**TEXT, "ffn_dim": 64, "word_embed_proj_dim": 16, "dropout": 0.0, "init_std": 0.1,
            "activation_function": "gelu"},
    "phi3": TEXT,  # also Phi-4
    "lfm2": {**TEXT, "layer_types": ["conv", "full_attention"]},
    "falcon_h1": {**TEXT, **MAMBA, "mamba_d_ssm": 64, "lm_head_multiplier": 0.5},
    "nemotron_h": {**SHAPE, "hybrid_override_pattern": "M*", "mamba_num_heads": 4, "mamba_head_dim": 16, "n_groups": 1,
                   "ssm_state_size": 8, "chunk_size": 8},
    "granitemoehybrid": {**TEXT, **MAMBA, "layer_types": ["mamba", "attention"], "num_local_experts": 2,
                         "shared_intermediate_size": 32, "logits_scaling": 2.0},
}
HYBRIDS = ("falcon_h1", "nemotron_h", "granitemoehybrid")  # those with Mamba layers, which take no rows
GEMMA_3N = {**FAMILIES["gemma4"]["text_config"], "activation_sparsity_pattern": [0.0] * 4, "laurel_rank": 8}
_MODELS = tempfile.TemporaryDirectory()

# Three samples of 12, 7 and 10 tokens, each with a prompt of three. Two share three tokens, and all share one.
INPUTS = torch.randint(2, 96, (3, 12), generator=torch.Generator().manual_seed(1))
INPUTS[1, :3], INPUTS[2, 0] = INPUTS[0, :3], INPUTS[0, 0]
_positions = torch.arange(12)
TARGETS = INPUTS.roll(-1, 1).where((_positions >= 3) & (_positions < torch.tensor([[12], [7], [10]])), -100)
BATCH = INPUTS, TARGETS


@functools.cache
def saved(family, dtype=torch.bfloat16, **changes):
    """Returns the directory of a random model, as its makers would publish it."""
    torch.manual_seed(4)
    config = transformers.AutoConfig.for_model(family, **{**FAMILIES[family], **changes})
    has_images = "vision_config" in FAMILIES[family]
    auto_class = transformers.AutoModelForImageTextToText if has_images else transformers.AutoModelForCausalLM
    path = Path(tempfile.mkdtemp(dir=_MODELS.name))
    auto_class.from_config(config).to(dtype).save_pretrained(path)
    return path


def pretrained(path, **quantization):
    correct_4_bit_layers()
    config = transformers.AutoConfig.from_pretrained(path)
    is_causal = type(config) in transformers.MODEL_FOR_CAUSAL_LM_MAPPING
    auto_class = transformers.AutoModelForCausalLM if is_causal else transformers.AutoModelForImageTextToText
    options = {"quantization_config": transformers.BitsAndBytesConfig(load_in_4bit=True, **quantization)}
    return auto_class.from_pretrained(path, dtype=torch.float32, device_map="cpu", use_kernels=False,
                                      **(options if quantization else {}))


def lora_for(path):
    return default_lora(2, build(read_config(str(path))))


def vary_adapter(module):
    """With PEFT's zeros, half of the gradients would be zero."""
    generator = torch.Generator().manual_seed(2)
    for name, tensor in module.named_parameters():
        if "lora_B" in name:
            tensor.detach().copy_(0.05 * torch.randn(tensor.shape, generator=generator))


def plain_peft(path, has_4_bits=False):
    lora, base = lora_for(path), pretrained(path, **({"bnb_4bit_quant_type": "nf4"} if has_4_bits else {}))
    lora.fan_in_fan_out = base.config.model_type == "gpt2"
    torch.manual_seed(0)
    model = peft.get_peft_model(base, lora)
    vary_adapter(model)
    return model.train()


def plain_loss(model):
    options = {"token_type_ids": torch.zeros_like(INPUTS)} if model.config.model_type == "gemma3" else {}
    logits = model(input_ids=INPUTS, use_cache=False, **options).logits
    return torch.nn.functional.cross_entropy(logits.flatten(0, 1), TARGETS.flatten())


def gradient_of(module):
    return torch.cat([tensor.grad.cpu().flatten() for tensor in module.parameters() if tensor.grad is not None])


@functools.cache
def expected(path, has_4_bits=False):
    model = plain_peft(path, has_4_bits)
    loss = plain_loss(model)
    loss.backward()
    return loss.item(), gradient_of(model)


@functools.cache
def footprint_of(path, tokens=12):
    return measure_footprint(read_config(str(path)), lora_for(path), tokens)


def planner_for(path, device=CPU, precision="auto", has_bfloat16=True, tokens=12):
    described = Device(device.type, "the device", 1 << 40, has_bfloat16 and device != CPU)
    return Planner(footprint_of(path, tokens), precision, 3, described)


def loaded(path, planner, method):
    model = open_model(read_config(str(path)), find_files(str(path)), lora_for(path), torch.device(planner.device.kind))
    whole = WholeModel(model, method, planner)
    vary_adapter(model.module)
    return whole


class Case(unittest.TestCase):
    TOLERANCES = {torch.float32: 1e-4, torch.float16: 1e-2, torch.bfloat16: 6e-2}  # of the gradient's norm

    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))

    def assert_gradient(self, whole, path, has_4_bits=False):
        loss, count = whole.loss(BATCH)
        expected_loss, gradient = expected(path, has_4_bits)
        tolerance = self.TOLERANCES[whole.method.dtype]
        self.assertEqual(count, 20)
        self.assertAlmostEqual(loss, expected_loss, delta=tolerance / 4)
        self.assertLess((gradient_of(whole.model.module) - gradient).norm() / gradient.norm(), tolerance)
