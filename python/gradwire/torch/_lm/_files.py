# SPDX-License-Identifier: MIT
"""The base model's files: finding them, reading them without running their code, and never writing over them."""
import json
import os
from pathlib import Path
from typing import Any

from transformers import AutoConfig, AutoTokenizer
from transformers.utils import cached_file

from ...errors import InputError
from .._common._safetensors import read_header
from ..split._language import check_config

CONFIG, WEIGHTS, INDEX = "config.json", "model.safetensors", "model.safetensors.index.json"
GENERATION, ADAPTER_CONFIG = "generation_config.json", "adapter_config.json"


def read_object(path: Path) -> dict[str, Any]:
    try:
        value = json.loads(path.read_bytes())
    except (ValueError, RecursionError) as error:
        raise InputError(f"{path} is not JSON: {error}") from None
    if not isinstance(value, dict):
        raise InputError(f"{path} is not a JSON object")
    return value


def _find(model: str, name: str) -> Path | None:
    """Downloads it if the model is on the hub."""
    if os.path.isdir(model):
        return Path(model, name) if Path(model, name).is_file() else None
    from huggingface_hub import hf_hub_download
    from huggingface_hub.errors import EntryNotFoundError

    try:
        return Path(hf_hub_download(model, name))
    except EntryNotFoundError:
        return None
    except (OSError, ValueError) as error:
        raise InputError(f"{model} is no directory, and cannot be downloaded from the Hugging Face Hub: "
                         f"{' '.join(str(error).split())}") from None


def read_config(model: str) -> Any:
    if not (path := _find(model, CONFIG)) and _find(model, ADAPTER_CONFIG):
        raise InputError(f"{model} is an adapter; expected a whole model, such as the model/ that --merge writes")
    if not path:
        raise InputError(f"{model} has no {CONFIG}, or cannot be reached; expected the directory of a Hugging Face "
                         "model, or its name on the hub")
    check_config(read_object(path))
    if path.with_name(ADAPTER_CONFIG).exists():
        raise InputError(f"{model} also has an {ADAPTER_CONFIG}, which transformers would apply; merge the adapter, or "
                         "move it to a different directory")
    return AutoConfig.from_pretrained(path.parent, trust_remote_code=False)


def context_max(config: Any) -> int | None:
    return getattr(config.get_text_config(), "max_position_embeddings", None)


def vocabulary(config: Any) -> int:
    return int(config.get_text_config().vocab_size)


def find_files(model: str) -> dict[str, Path]:
    """Those that training needs, by name. The tokenizer and its chat template stay on the host."""
    names = [WEIGHTS]
    if not _find(model, WEIGHTS):
        if not (index := _find(model, INDEX)):
            raise InputError(f"{model} has no {WEIGHTS} or {INDEX}; a .bin file can hold code, so convert it with "
                             "save_pretrained")
        shards = read_object(index).get("weight_map")
        if not isinstance(shards, dict) or not shards:
            raise InputError(f"{index} has no weight_map")
        names = [INDEX, *sorted(set(map(str, shards.values())))]
    files = {}
    for name in (CONFIG, *names):
        is_allowed = name in (CONFIG, INDEX) or Path(name).name == name and name.endswith(".safetensors")
        if not (path := _find(model, name) if is_allowed else None):
            raise InputError(f"{model} lacks the safetensors file {name}")
        if name.endswith(".safetensors"):
            read_header(path)  # refuses an incomplete one
        files[name] = path.absolute()
    generation = _find(model, GENERATION)
    return {**files, GENERATION: generation.absolute()} if generation else files


def load_tokenizer(model: str | Path) -> Any:
    try:
        tokenizer = AutoTokenizer.from_pretrained(model, trust_remote_code=False)
    except (OSError, ValueError) as error:
        raise InputError(f"cannot load the tokenizer of {model}: {' '.join(str(error).split())}") from None
    if len(tokenizer) <= len(tokenizer.added_tokens_decoder):  # transformers makes an empty one from the config
        raise InputError(f"{model} has no tokenizer; copy its tokenizer.json and tokenizer_config.json there")
    return tokenizer


def check_save(models: set[str], is_model: bool, out: Path) -> None:
    """Compares files, not names, because links and the hub's cache give a model several."""
    directories = [Path(name) if os.path.isdir(name) else Path(cached_file(name, CONFIG)).parent for name in models]
    files = [path for directory in directories for path in directory.iterdir() if path.is_file()]
    for path in out.resolve().glob("*"):
        if path.is_file() and any(map(path.samefile, files)):
            raise InputError(f"saving in {out} would change the base model, to which {out / path.name} belongs; choose "
                             "a different directory")
    if is_model and (out / ADAPTER_CONFIG).exists():
        raise InputError(f"{out} holds an adapter, which transformers would load with the model; choose a different "
                         "directory")
