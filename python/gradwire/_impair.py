# SPDX-License-Identifier: MIT
"""Warnings about the settings of a simulated link. The C library validates them, but never prints."""
import ctypes
import os
import re
import warnings

from ._native import library

_WITHOUT_PERCENT = re.compile(r"(?:^|,)(loss|reorder|duplicate|corrupt)=([0-9]+(?:\.[0-9]+)?)(?=[,:]|$)")
_CONFIG_WORDS = 13  # struct rdt_link_config, whose layout is fixed


def warn_of_trace(impair: str | bytes | None) -> None:
    """Warns if the settings name a CSV that leaves its units open or has unknown columns."""
    text = os.fsencode(impair or "")
    if b"trace=" not in text:
        return
    rdt = library("rdt")
    model = ctypes.c_void_p()
    config = (ctypes.c_uint64 * _CONFIG_WORDS)()
    if rdt.rdt_link_model_load(ctypes.byref(model), config, text, None, ctypes.c_size_t(0)) < 0:
        return  # Opening the link reports the error.
    rdt.rdt_link_model_warning.restype = ctypes.c_char_p
    warning = rdt.rdt_link_model_warning(model)
    rdt.rdt_link_model_free(model)
    if warning:
        warnings.warn(f"impair: {os.fsdecode(warning)}", stacklevel=3)


def warn_of_fractions(impair: str | bytes | None) -> None:
    """Warns as rdt_link_warning does: `loss=1` is 100% here, but 1% in tc-netem(8)."""
    settings = _WITHOUT_PERCENT.findall(os.fsdecode(impair or ""))
    meanings = [f"{key}={number} means {100 * float(number):g}%" for key, number in settings if 0 < float(number) <= 1]
    if meanings:
        warnings.warn(f"impair: {', '.join(meanings)}; add % for a percentage", stacklevel=3)
