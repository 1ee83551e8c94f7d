# SPDX-License-Identifier: MIT
"""The base model's files: finding them, reading them without running their code, and never writing over them."""
import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ..._json_files import read_object as read_object
from ...errors import InputError
from ._architecture import check_config
from ._hub import Repository
from ._scaled import read_model_header

CONFIG, WEIGHTS, INDEX = "config.json", "model.safetensors", "model.safetensors.index.json"
GENERATION, ADAPTER_CONFIG = "generation_config.json", "adapter_config.json"
ADAPTER_WEIGHTS = "adapter_model.safetensors"
_QUANTIZATION = "hf_quant_config.json"  # of ModelOpt; it would make a server take a merged model for FP8
VOCABULARIES = ("tokenizer.json", "tokenizer.model", "vocab.json")
COMPANIONS = (*VOCABULARIES, "merges.txt", "tokenizer_config.json", "special_tokens_map.json", "added_tokens.json",
              "chat_template.jinja", GENERATION)
PROCESSORS = ("preprocessor_config.json", "processor_config.json", "video_preprocessor_config.json")
# A model's directory may also hold its weights in other formats, or the user's data.
_SIDE_FILE = re.compile(r"(tokenizer|vocab|chat_template|licen[cs]e|notice|use_policy|usage_policy|system_prompt)[^/]*"
                        r"|[^/]+(_config\.json|\.model|\.tiktoken)|(tekken|params)\.json"
                        r"|(configuration|modeling|tokenization|\w*processing)_\w+\.py", re.IGNORECASE)

Check = Callable[[dict[str, Any]], None]  # raises if a config is not acceptable


def _shard_names(index: Path) -> list[str]:
    shards = read_object(index).get("weight_map")
    if not isinstance(shards, dict) or not shards:
        raise InputError(f"{index} has no weight_map")
    return sorted(set(map(str, shards.values())))


class ModelFiles:
    """A model in a directory, or one commit of a model on the hub, whose files are downloaded as they are asked for.

    Only `read_config` and `load_tokenizer` need transformers.
    """

    def __init__(self, name: str, revision: str | None = None, *, downloads: bool = True) -> None:
        self._name = name
        self._hub = None if os.path.isdir(name) else Repository(name, revision, downloads=downloads)

    @property
    def commit(self) -> str | None:
        """It is known once a file has been found. A directory has none."""
        return self._hub.commit if self._hub else None

    def find(self, file: str, *, is_optional: bool = False) -> Path | None:
        if self._hub:
            return self._hub.find(file, is_optional=is_optional)
        path = Path(self._name, file)
        return path if path.is_file() else None

    def find_config(self, check: Check | None = None) -> Path:
        path = self.find(CONFIG)
        if not path and self.find(ADAPTER_CONFIG, is_optional=True):
            raise InputError(f"{self._name} is an adapter; expected a whole model, such as the model/ that --merge "
                             "writes")
        if not path:
            raise InputError(f"{self._name} has no {CONFIG}; expected the directory of a Hugging Face model, or its "
                             "name on the hub")
        if check:
            check(read_object(path))
        if path.with_name(ADAPTER_CONFIG).exists():
            raise InputError(f"{self._name} also has an {ADAPTER_CONFIG}, which transformers would apply; merge the "
                             "adapter, or move it to a different directory")
        return path

    def find_companions(self) -> dict[str, Path]:
        """Returns those of the tokenizer's files and the generation config that the model has."""
        return {name: path for name in COMPANIONS if (path := self.find(name, is_optional=True))}

    def find_side_files(self) -> dict[str, Path]:
        """Returns the files of the tokenizer, the processors, generation, the model's own code and its licence."""
        listed = os.listdir(self.find_config().parent) + (list(self._hub.sizes()) if self._hub else [])
        names = {*COMPANIONS, *PROCESSORS, *filter(_SIDE_FILE.fullmatch, listed)} - {ADAPTER_CONFIG, _QUANTIZATION}
        return {name: path for name in sorted(names) if (path := self.find(name, is_optional=True))}

    def indexed_names(self) -> set[str]:
        """Returns the tensors' names without downloading weights. A model without an index has none."""
        index = self.find(INDEX, is_optional=True)
        is_in_use = index and not index.with_name(WEIGHTS).exists()
        shards = read_object(index).get("weight_map") if index and is_in_use else None
        return set(shards) if isinstance(shards, dict) else set()

    def find_weights(self) -> dict[str, Path]:
        """Returns the single safetensors file, or the index and its shards."""
        has_cached_index = self._hub is not None and self._hub.is_cached(INDEX)
        if single := self.find(WEIGHTS, is_optional=has_cached_index):
            return {WEIGHTS: single}
        index = self.find(INDEX)
        if not index:
            raise InputError(f"{self._name} has no {WEIGHTS} or {INDEX}; .bin files can hold code and cannot be read "
                             "in parts, so convert them with save_pretrained")
        files = {INDEX: index}
        for shard in _shard_names(index):
            is_allowed = Path(shard).name == shard and shard.endswith(".safetensors")
            path = self.find(shard) if is_allowed else None
            if not path:
                raise InputError(f"{self._name} lacks the shard {shard}; expected a safetensors file beside the index")
            files[shard] = path
        return files

    def bytes_to_download(self) -> int:
        """Returns the size of the weights that are not cached, as far as the hub lists them."""
        if not self._hub:
            return 0
        sizes = self._hub.sizes()
        index = None if WEIGHTS in sizes or INDEX not in sizes else self.find(INDEX)
        names = _shard_names(index) if index else [WEIGHTS]
        return sum(sizes.get(name, 0) for name in names if not self._hub.is_cached(name))

    def find_all(self) -> dict[str, Path]:
        """Returns the files that training needs, by name. The tokenizer and its chat template stay on the host."""
        files = {CONFIG: self.find_config(), **self.find_weights()}
        for path in files.values():
            if path.suffix == ".safetensors":
                read_model_header(path)  # refuses an incomplete file
        if generation := self.find(GENERATION, is_optional=True):
            files[GENERATION] = generation
        return {name: path.absolute() for name, path in files.items()}

    def read_config(self) -> Any:
        from transformers import AutoConfig

        return AutoConfig.from_pretrained(self.find_config(check_config).parent, trust_remote_code=False)

    def load_tokenizer(self) -> Any:
        from transformers import AutoTokenizer

        self.find_companions()  # transformers would take a failed request for a file that does not exist
        try:
            tokenizer = AutoTokenizer.from_pretrained(self._name, revision=self.commit, trust_remote_code=False)
        except (OSError, ValueError) as error:
            raise InputError(f"cannot load the tokenizer of {self._name}: {' '.join(str(error).split())}") from None
        if len(tokenizer) <= len(tokenizer.added_tokens_decoder):  # transformers makes an empty one from the config
            raise InputError(f"{self._name} has no tokenizer; copy its tokenizer.json and tokenizer_config.json there")
        return tokenizer


def read_config(model: str) -> Any:
    return ModelFiles(model).read_config()


def find_files(model: str) -> dict[str, Path]:
    return ModelFiles(model).find_all()


def load_tokenizer(model: str | Path) -> Any:
    return ModelFiles(str(model)).load_tokenizer()


def context_max(config: Any) -> int | None:
    return getattr(config.get_text_config(), "max_position_embeddings", None)


def vocabulary(config: Any) -> int:
    return int(config.get_text_config().vocab_size)


def check_save(models: set[str], is_model: bool, out: Path) -> None:
    """Compares files, not names, because links and the hub's cache give a model several."""
    directories = [Path(name) if os.path.isdir(name) else ModelFiles(name).find_config().parent for name in models]
    files = [path for directory in directories for path in directory.iterdir() if path.is_file()]
    for path in out.resolve().glob("*"):
        if path.is_file() and any(map(path.samefile, files)):
            raise InputError(f"saving in {out} would change the base model, to which {out / path.name} belongs; choose "
                             "a different directory")
    if is_model and (out / ADAPTER_CONFIG).exists():
        raise InputError(f"{out} holds an adapter, which transformers would load with the model; choose a different "
                         "directory")
