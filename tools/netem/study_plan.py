# SPDX-License-Identifier: MIT
"""The runs of a study: each value of one link setting, with each named command, several times."""

import argparse
import hashlib
import math
import re
from typing import NamedTuple

from links import Failure, join, share, split, texts, without

DEFAULT_LINK = "rate=1gbit,delay=500us"
DEFAULT_LOSSES = "0,1,5,20"
_LOSS_MAX_PERCENT = 90
_SEED_COUNT = 2**64
_FILE_NAME_PART_MAX = 40


class Run(NamedTuple):
    value: str  # of the swept setting; a loss is in percent, without the sign
    command: str  # its name, or empty if the commands have no names
    repetition: int  # from 1


def file_name_part(text: str) -> str:
    """Different texts give different parts, none of which has a slash or an underscore."""
    safe = re.sub(r"[^A-Za-z0-9.-]", "-", text)[-_FILE_NAME_PART_MAX:]
    if safe == text:
        return text
    return f"{safe}-{hashlib.sha256(text.encode(errors='backslashreplace')).hexdigest()[:8]}"


def _percent(option: str, text: str) -> str:
    """--loss takes percentages, whereas --sweep takes what a link does, where 0.05 is 5%."""
    try:
        percent = float(text.removesuffix("%")) if option == "--loss" else 100 * share(text)
    except ValueError:
        percent = math.nan
    if not 0 <= percent <= _LOSS_MAX_PERCENT:
        raise Failure(f"{option}: the loss is '{text}'; expected 0% to {_LOSS_MAX_PERCENT}%", 2)
    return f"{percent:g}"


def _read_sweep(options: argparse.Namespace) -> tuple[str, list[str]]:
    if len(options.sweep) + (options.loss is not None) > 1:
        raise Failure("a study sweeps one setting, with --loss or one --sweep; give the others in --link", 2)
    if options.sweep:
        option = "--sweep"
        key, _, listed = options.sweep[0].partition("=")
        if not re.fullmatch(r"[a-z.]+", key) or "" in listed.split(",") or listed == "none":
            raise Failure(f"--sweep {options.sweep[0]}: expected KEY=VALUE,VALUE,..., such as delay=1ms,20ms", 2)
    else:
        option, key, listed = "--loss", "loss", DEFAULT_LOSSES if options.loss is None else options.loss
    values = [_percent(option, text) if key == "loss" else text for text in listed.split(",")]
    if twice := [value for value in values if values.count(value) > 1]:
        raise Failure(f"{option}: {twice[0]} is given twice; for several runs, use --repeat", 2)
    return key, values


class Plan:
    def __init__(self, options: argparse.Namespace, command_names: list[str]) -> None:
        self.key, self.values = _read_sweep(options)
        self.command_names = command_names
        self.repeat: int = options.repeat
        if self.repeat < 1:
            raise Failure(f"--repeat {self.repeat}: expected at least 1", 2)
        if self.key == "profile" and options.profile:
            raise Failure("--profile cannot be combined with --sweep profile=", 2)
        self._profiles = [options.profile] if options.profile else []
        is_link_described = options.link is not None or options.profile or self.key in ("profile", "trace")
        self._changes = (options.link or "") if is_link_described else DEFAULT_LINK
        self.base_link: str = texts(self._profiles, [self._changes])[0]
        if len(set(map(self.link, self.values))) < len(self.values):
            raise Failure(f"--link overrides all that differs between the values of --sweep {self.key}=", 2)

    def runs(self) -> list[Run]:
        """The values and commands take turns, so that a drift of the machine's speed affects them alike."""
        return [
            Run(value, command, repetition)
            for repetition in range(1, self.repeat + 1)
            for value in self.values
            for command in self.command_names
        ]

    def name(self, run: Run) -> str:
        """The run's directory. It does not depend on the other runs, which may change when a study continues."""
        parts = [f"{self.key}-{file_name_part(run.value)}"]
        if run.command:
            parts.append(file_name_part(run.command))
        if run.repetition > 1:
            parts.append(str(run.repetition))
        return "_".join(parts)

    def link(self, value: str) -> str:
        if self.key == "profile":
            return texts([value], [without(self._changes, "profile")])[0]
        if value == "none":
            return without(self.base_link, self.key)
        changes = {**split(self._changes), self.key: f"{value}%" if self.key == "loss" else value}
        return texts(self._profiles, [join(changes)])[0]

    def link_of(self, run: Run) -> str:
        """A given seed rises with each repetition, which would otherwise lose the same packets."""
        settings = split(self.link(run.value))
        for key in ("seed", "down.seed"):
            if key in settings and key != self.key:
                settings[key] = str((int(settings[key]) + run.repetition - 1) % _SEED_COUNT)
        return join(settings)
