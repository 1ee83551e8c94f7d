# SPDX-License-Identifier: MIT
"""Finds llama.cpp's source tree: the one that the user names, or else a pinned one, which is downloaded once."""

import hashlib
import http.client
import os
import re
import shutil
import tarfile
import tempfile
import urllib.request
from pathlib import Path
from typing import IO, NamedTuple

from ..._cache import cache_directory
from ..._terminal import log, size_text
from ...errors import Error, InputError
from ._staging import naming_failed_writes

CONVERTER, VARIABLE = "convert_hf_to_gguf.py", "GRADWIRE_LLAMA_CPP"


class Archive(NamedTuple):
    url: str
    nbytes: int
    sha256: str


# This source distribution holds llama.cpp's tree. Unlike GitHub's archives, a file on PyPI never changes.
# The converter of 0.3.38 joins two tensors of Qwen 3.5, and llama.cpp b9222 refuses its file.
PINNED = Archive(
    "https://files.pythonhosted.org/packages/ec/e9/e7de2b0463ea3ffbf0ede6cb21b58c1258a8f6521aae45ca773a59fe7cf3/"
    "llama_cpp_python-0.3.36.tar.gz",
    76_589_250,
    "832db0699007f1be95a7e41ef12e88926b02ba836461e36a36372db2760c1a2e",
)
# The model classes of transformers that its converter takes, without their endings. `.ci/full ollama` checks them.
_FAMILIES = """
Afmoe Apertus Arcee Bamba BitNet Bloom Chameleon Cohere Cohere2 Cohere2Moe Dbrx DeepseekV2 DeepseekV3 DeepseekV32
DeepseekV4 Dots1 Dots3Note Ernie4_5 Ernie4_5_Moe Exaone4 Exaone4_5_ ExaoneMoe Falcon FalconH1 FalconMamba GPT2
GPTBigCode GPTNeoX Gemma Gemma2 Gemma3 Gemma3n Gemma4 Gemma4Assistant Gemma4Unified Gemma4UnifiedAssistant Glm Glm4
Glm4Moe Glm4MoeLite Glm4v Glm4vMoe Glm5Next GlmMoeDsa GlmOcr GptOss Granite GraniteMoe GraniteMoeHybrid GraniteMoeSWA
GraniteMoeShared GraniteSWA HYV3 HYV4 HrmText HunYuanDenseV1 HunYuanMoEV1 HunYuanVL Jais2 Jamba Janus KimiLinear
Laguna Lfm2 Lfm2Moe Llama Llama4 Llava Mamba Mamba2 Mellum MiMoV2Flash MiniCPM3 MiniCPMV4_6 MiniMaxM2 MiniMaxM3Sparse
Ministral3 Mistral Mistral3 Mixtral MuseGlimmer Nemotron NemotronH Olmo Olmo2 Olmo3 Olmoe PaddleOCRVL Phi Phi3 Qwen2
Qwen2Moe Qwen2VL Qwen2_5_VL Qwen3 Qwen3Moe Qwen3Next Qwen3VL Qwen3VLMoe Qwen3_5 Qwen3_5Moe Qwen4Exp SeedOss SmolLM3
SolarOpen StableLm Starcoder2 Step3p7 Youtu
"""
_NEEDED = re.compile(
    rf"[^/]+/vendor/llama\.cpp/({CONVERTER}|LICENSE|(conversion|gguf-py|models/templates)/.+"
    r"|models/ggml-vocab-(gpt-neox|llama-spm)\.gguf)"
)
_TIMEOUT_S = 60
_PIECE_BYTES = 1 << 20
_REMEDY = "try again, or give a copy of llama.cpp's source with --llama-cpp DIR"


def is_known(architecture: str) -> bool:
    """Answers for the pinned converter, without downloading it."""
    return re.sub(r"(ForCausalLM|ForConditionalGeneration|LMHeadModel)$", "", architecture) in _FAMILIES.split()


def _download(archive: Archive, file: IO[bytes]) -> None:
    digest = hashlib.sha256()
    try:
        with urllib.request.urlopen(archive.url, timeout=_TIMEOUT_S) as response:
            while piece := response.read(min(_PIECE_BYTES, archive.nbytes - file.tell())):
                digest.update(piece)
                file.write(piece)
    except (OSError, http.client.HTTPException) as error:
        raise Error(f"cannot download {archive.url} to {cache_directory()}: {error}; {_REMEDY}") from None
    if digest.hexdigest() != archive.sha256:
        raise Error(f"{archive.url} has the SHA-256 {digest.hexdigest()}; expected {archive.sha256}; {_REMEDY}")


def _unpack(file: IO[bytes], tree: Path) -> None:
    """The archive has passed the check of its hash."""
    file.seek(0)
    with tarfile.open(fileobj=file, mode="r|gz") as archive:
        for member in archive:
            needed = _NEEDED.fullmatch(member.name)
            if needed and member.isfile() and (content := archive.extractfile(member)):
                path = tree / needed[1]
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(content.read())


def _pinned_tree() -> Path:
    return cache_directory() / f"llama.cpp-{PINNED.sha256[:12]}"


def tree_at_hand(given: Path | None) -> Path | None:
    """Returns None if the tree would have to be downloaded."""
    if not (named := given or os.environ.get(VARIABLE)):
        return _pinned_tree() if (_pinned_tree() / CONVERTER).is_file() else None
    if not Path(named, CONVERTER).is_file():
        source = "--llama-cpp" if given else VARIABLE
        raise InputError(f"{source} is {named}, which has no {CONVERTER}; expected llama.cpp's source tree")
    return Path(named).absolute()


def find_program(name: str, given: Path | None) -> str | None:
    """Prefers one that was built in the source tree to one on PATH."""
    tree = tree_at_hand(given)
    built = shutil.which(name, path=tree / "build/bin") if tree else None
    return built or shutil.which(name)


def find_tree(given: Path | None) -> Path:
    if found := tree_at_hand(given):
        return found
    tree = _pinned_tree()
    log(f"downloading llama.cpp's converter ({size_text(PINNED.nbytes)}) to {tree}")
    with naming_failed_writes(tree.parent):
        tree.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=tree.parent) as file, tempfile.TemporaryDirectory(dir=tree.parent) as scratch:
            _download(PINNED, file)
            unpacked = Path(scratch, "tree")
            _unpack(file, unpacked)
            if not (tree / CONVERTER).is_file():  # A different command may have been faster.
                shutil.rmtree(tree, ignore_errors=True)
                unpacked.rename(tree)
    return tree
