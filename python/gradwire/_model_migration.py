# SPDX-License-Identifier: MIT
"""Stored configurations of other formats. The rules are the coordinator's, which upgrades or refuses them."""

import json
import tempfile
from pathlib import Path

from ._coordinator import Json, call, write_config
from ._scratch import scratch_prefix
from .errors import InputError

FORMAT = 5  # CONFIG_FORMAT of cluster/config/config.h
_UNNUMBERED = 1
_SECTIONS = ("model", "data", "train", "cluster")


def upgraded(config: Json, origin: str) -> Json:
    """Returns a stored configuration with `model` and `data` in today's form. Errors begin with `origin`."""
    number = config.get("format", _UNNUMBERED)
    if number == FORMAT:
        return config
    sections = {name: config[name] for name in _SECTIONS if name in config}
    with tempfile.TemporaryDirectory(prefix=scratch_prefix()) as name:
        path = write_config(Path(name), sections | {"format": number})
        try:
            plan = call("plan", path, "--json", scratch=Path(name))
        except InputError as error:
            raise InputError(f"{origin}: {error}") from None
    return dict(json.loads(plan)["configuration"])
