# SPDX-License-Identifier: MIT
"""Keeps the type and spelling of text labels such as "1" or "01", which the programs read as numbers."""
import re
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ._coordinator import Json


def _from_archive(archive: Any, named: list[str]) -> Any:
    """The text array with one entry for each sample, unless numeric labels accompany it."""
    with archive:
        headers = {}
        for member in archive.zip.namelist():
            with archive.zip.open(member) as file:
                np.lib.format.read_magic(file)
                headers[member.removesuffix(".npy")] = np.lib.format.read_array_header_1_0(file)
        numeric = [shape for shape, _, dtype in headers.values() if dtype.kind not in "SU"]
        for name, (shape, _, dtype) in headers.items():
            fits = shape not in numeric and shape[:1] in [other[:1] for other in numeric]
            if dtype.kind in "SU" and (name in named or fits):
                return archive[name]
    return np.empty(0)


def spellings(train: Json) -> list[str]:
    """The distinct labels of a `data.train` section, if they are an array of text that spells numbers."""
    try:
        labels = np.load(train["labels"], mmap_mode="r")
        if not isinstance(labels, np.ndarray):
            labels = _from_archive(labels, np.atleast_1d(train.get("arrays", [])).tolist())
        return sorted(np.unique(labels).astype(str).tolist(), key=float) if labels.dtype.kind in "SU" else []
    except (KeyError, OSError, EOFError, ValueError):  # other formats and other text need no help
        return []


def restore(predicted: NDArray[np.str_], classes: list[str], texts: list[str]) -> NDArray[Any]:
    """`texts` comes from `spellings`. Without any, classes that are all integers are returned as integers."""
    if not all(re.fullmatch("0|-?[1-9][0-9]{0,17}", name) for name in classes):
        return predicted
    if not texts:
        return predicted.astype(np.int64)
    spelled = {f"{float(text):.0f}": text for text in texts if text not in classes}
    return np.array([spelled.get(name, name) for name in predicted])
