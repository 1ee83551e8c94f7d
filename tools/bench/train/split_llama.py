# SPDX-License-Identifier: MIT
"""Writes a Llama with random parameters in bfloat16: split_llama.py NAME DIRECTORY

Only the first million values of a tensor are written. The rest is a hole in the file, and reads as zeros.
"""

import json
import sys
from pathlib import Path

import torch
import transformers
from split_runs import SHAPES

WRITTEN = 1 << 20


def main() -> None:
    config, directory = transformers.LlamaConfig(**SHAPES[sys.argv[1]], dtype="bfloat16"), Path(sys.argv[2])
    config.save_pretrained(directory)
    with torch.device("meta"):
        tensors = transformers.LlamaForCausalLM(config).state_dict()
    entries, starts, end = {}, [], 0
    for name, tensor in tensors.items():
        starts.append(end)
        end += 2 * tensor.numel()
        entries[name] = {"dtype": "BF16", "shape": list(tensor.shape), "data_offsets": [starts[-1], end]}
    text = json.dumps({"__metadata__": {"format": "pt"}, **entries}).encode()
    text += b" " * (-len(text) % 8)
    with (directory / "model.safetensors").open("wb") as file:
        offset = file.write(len(text).to_bytes(8, "little") + text)
        for start, tensor in zip(starts, tensors.values(), strict=True):
            values = 0.02 * torch.randn(min(WRITTEN, tensor.numel())) + (tensor.dim() == 1)
            file.seek(offset + start)
            file.write(values.bfloat16().view(torch.uint8).numpy().tobytes())
        file.truncate(offset + end)


if __name__ == "__main__":
    main()
