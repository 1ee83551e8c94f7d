# SPDX-License-Identifier: MIT
"""The environment variables of `gradwire run`: those that --env passes, and those that the project reads.

Of a variable that is not passed, only the name travels, and whether the host has it. A hash would let machines compare
their values, but it would also reveal any value that can be guessed.
"""
import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from .._terminal import log
from ..errors import InputError

_COUNT_MAX = 1000
_NAME = r"[A-Za-z_][A-Za-z0-9_]{0,127}"
_RESERVED = re.compile(r"GRADWIRE_(JOIN|KEY_FILE|IS_HOST|INSTANCE|LOCAL_MEMBER|FINISHED_FILE|TICKET)"
                       r"|CUDA_VISIBLE_DEVICES|(LOCAL_)?(RANK|WORLD_SIZE)|MASTER_(ADDR|PORT)|RDT_SHARED_LIMIT")
_OF_MACHINE = ("HOME", "PATH", "PWD", "USER", "HOSTNAME", "SHELL", "TERM", "TMPDIR")  # these are expected to differ
_LOOKUP = r"\b(?:getenv\(|environ(?:\[|\.(?:get|pop|setdefault)\())\s*+"
_READS = (re.compile(rf"""{_LOOKUP}["']({_NAME})["'](?!\] *=[^=])"""),
          re.compile(rf"""["']({_NAME})["'] (?:not )?in (?:os\.)?environ\b"""),
          re.compile(rf"\$\{{(?:oc\.)?env: *({_NAME})"))  # in a configuration of OmegaConf or Hydra
_INDIRECT_READ = re.compile(rf"""{_LOOKUP}[^"']|= *os\.(?:environ|getenv)\b(?![.(\[])|\bexpandvars\(""")
_POSSIBLE_NAME = re.compile(r"""(?:["']|\$\{?)([A-Z][A-Z0-9_]{1,127})["'/}]""")


def is_passable(value: object) -> bool:
    """Whether a process can get this value as an argument or in its environment."""
    try:
        return isinstance(value, str) and b"\0" not in os.fsencode(value)
    except UnicodeEncodeError:
        return False


def _is_free_name(name: str) -> bool:
    return bool(re.fullmatch(_NAME, name)) and not _RESERVED.fullmatch(name)


def parse_env_options(options: Iterable[str]) -> dict[str, str]:
    passed = {}
    for position, option in enumerate(options, 1):
        name, has_value, value = option.partition("=")
        if not re.fullmatch(_NAME, name):  # it may be a value that was given by mistake, so it is not shown
            raise InputError(f"--env number {position} has an invalid name; expected NAME or NAME=VALUE")
        if _RESERVED.fullmatch(name):
            raise InputError(f"--env cannot pass {name}, because Gradwire decides it for each member")
        if not has_value and name not in os.environ:
            raise InputError(f"--env {name} names a variable that is not set here; set it, or give NAME=VALUE")
        passed[name] = value if has_value else os.environ[name]
    if len(passed) > _COUNT_MAX:
        raise InputError(f"--env passes {len(passed)} variables; the maximum is {_COUNT_MAX}")
    return passed


def _names_read(files: Iterable[Path]) -> set[str]:
    """If some code looks up a name that it gets from elsewhere, every quoted word in capitals may be such a name."""
    names: set[str] = set()
    possible: set[str] = set()
    has_indirect_read = False
    for file in files:
        if file.suffix in (".py", ".yaml", ".yml"):
            text = file.read_text(errors="replace")
            names.update(name for pattern in _READS for name in pattern.findall(text))
            possible.update(_POSSIBLE_NAME.findall(text))
            has_indirect_read = has_indirect_read or bool(_INDIRECT_READ.search(text))
    return names | possible if has_indirect_read else names


class Variables(NamedTuple):
    passed: dict[str, str]
    read: dict[str, bool]  # for each other variable that the project reads: whether it is set on the host

    @classmethod
    def of_project(cls, passed: dict[str, str], files: Iterable[Path]) -> "Variables":
        names = filter(_is_free_name, _names_read(files).difference(passed, _OF_MACHINE))
        set_ones_first = sorted(names, key=lambda name: (name not in os.environ, name))
        return cls(passed, {name: name in os.environ for name in set_ones_first[:_COUNT_MAX]})

    @classmethod
    def of_job(cls, settings: Mapping[str, Any]) -> "Variables":
        passed, read = settings.get("environment", {}), settings.get("variables", {})
        has_valid_names = all(isinstance(table, dict) and len(table) <= _COUNT_MAX and all(map(_is_free_name, table))
                              for table in (passed, read))
        if not (has_valid_names and all(map(is_passable, passed.values()))):
            raise InputError(f"the host's environment variables are invalid; expected up to {_COUNT_MAX} names that "
                             "Gradwire does not set itself, with text as their values")
        return cls(passed, {name: bool(is_set) for name, is_set in read.items()})

    def settings(self) -> dict[str, Any]:
        return {"environment": self.passed, "variables": self.read}

    def announce_on_host(self) -> None:
        if self.passed:
            log(f"passing {', '.join(self.passed)} to every machine; any holder of the ticket can read the values")
        if only_here := [name for name, is_set in self.read.items() if is_set]:
            log(f"warning: the project reads variables that are set here and do not travel: {', '.join(only_here)}. "
                "Pass each with --env NAME, or set it on every machine")

    def warn_on_joiner(self) -> None:
        situations = {(True, False): "set on the host, but not here", (False, True): "set here, but not on the host",
                      (True, True): "set both here and on the host, and may differ"}
        for situation, text in situations.items():
            names = [name for name, is_on_host in self.read.items() if (is_on_host, name in os.environ) == situation]
            if names:
                log(f"warning: the project reads variables that are {text}: {', '.join(names)}. With --env NAME on the "
                    "host, all machines get the same value")
