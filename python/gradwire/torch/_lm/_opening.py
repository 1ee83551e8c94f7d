# SPDX-License-Identifier: MIT
"""Opens a language model whose files are all on this machine. No weight is loaded yet."""
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch

from ...errors import InputError
from .._common._console import log
from .._common._pieces import Deferred
from .._common._safetensors import read_header
from ._architecture import build, is_quantized, load_with_transformers
from ._catalog import Catalog
from ._files import CONFIG
from ._language import Checkpoint, LanguageModel, find_renamed


def read_checkpoint(config: Any, files: Mapping[str, Path]) -> Checkpoint:
    tensors = {name: stored for file, path in files.items() if file.endswith(".safetensors")
               for name, stored in read_header(path).items()}
    return Checkpoint(config, Catalog(tensors), find_renamed(config, tensors))


def open_model(config: Any, files: Mapping[str, Path], lora: Any, device: torch.device, seed: int = 0) -> LanguageModel:
    """`files` are from `find_files`."""
    def opened(checkpoint: Checkpoint) -> LanguageModel:
        model = LanguageModel(build(config), checkpoint, lora, device, seed)
        if model.conflict():  # then transformers does not tie them either
            model = LanguageModel(build(config, unties=True), checkpoint, lora, device, seed)
        return model

    try:
        return opened(read_checkpoint(config, files))
    except InputError as error:
        if is_quantized(config):
            raise
        # For a few families, transformers transposes or cuts the stored tensors.
        try:
            loaded = load_with_transformers(files[CONFIG].parent, config, may_lack=lora is None, dtype="auto",
                                            use_safetensors=True)
        except RuntimeError:
            raise error from None
        log(f"transformers has converted the model's files in the host's memory, because {error}")
    tensors = {name: Deferred.of(tensor) for name, tensor in loaded.state_dict().items()}
    return opened(Checkpoint(config, Catalog(tensors)))
