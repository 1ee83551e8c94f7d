# SPDX-License-Identifier: MIT
"""Writes a Llama of 1.2 billion random parameters: split_llama.py DIRECTORY"""

import sys

import torch
import transformers

SHAPE = {"hidden_size": 2048, "intermediate_size": 5632, "num_hidden_layers": 22, "num_key_value_heads": 4}

if __name__ == "__main__":
    with torch.device("meta"):
        model = transformers.LlamaForCausalLM(transformers.LlamaConfig(vocab_size=50257, **SHAPE))
    model.bfloat16().to_empty(device="cpu").requires_grad_(False)
    values = (0.02 * torch.randn(1 << 27)).bfloat16()
    for tensor in model.parameters():
        start = int(torch.randint(len(values) - tensor.numel(), ()))
        tensor.view(-1).copy_(values[start : start + tensor.numel()] + (tensor.dim() == 1))
    model.save_pretrained(sys.argv[1], max_shard_size="1GB")
