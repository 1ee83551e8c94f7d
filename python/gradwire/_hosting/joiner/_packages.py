# SPDX-License-Identifier: MIT
"""Checks that a joiner's packages fit those of the host."""

import re

from ..._installation import install_command, upgrade_advice
from ..._terminal import log
from ...errors import InputError
from .._kind import JobKind
from ..local._machine import installed_version, own_version
from ..net._messages import Message

_MINIMUMS = {"torch": (2, 10), "transformers": (5, 3), "peft": (0, 18)}
_RESTART = "Then start `gradwire join` again"
_VERSION = re.compile(r"[0-9][\w.+!-]{0,63}", re.ASCII)


def _major_minor(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"[0-9]{1,9}", version)[:2]))


def _fits(name: str, own: str, theirs: str) -> bool:
    if name == "gradwire":
        return own == theirs
    if _major_minor(own) == _major_minor(theirs):
        return True
    has_same_major = _major_minor(own)[:1] == _major_minor(theirs)[:1]
    if has_same_major and _major_minor(own) >= _MINIMUMS.get(name, ()):
        log(f"warning: this machine has {name} {own}, and the host {theirs}; results may differ in rounding")
        return True
    return False


def _compare(versions: dict[str, str]) -> None:
    problems, remedies, requirements = [], [], []
    for name, theirs in versions.items():
        own = own_version() if name == "gradwire" else installed_version(name)
        if own and _fits(name, own, theirs):
            continue
        problems.append(f"{name} is {own or 'not installed'} here, and {theirs} on the host")
        if name == "gradwire":
            remedies.append(upgrade_advice(theirs))
        else:
            requirements.append(f"{name}=={theirs.partition('+')[0]}")
    if requirements:
        remedies.append(f"Run: {install_command(*requirements)}")
    if problems:
        raise InputError(f"{'; '.join(problems)}. " + "\n".join([*remedies, _RESTART]))


def explain_refusal(reason: str) -> str:
    """A host with a different protocol gives its version only in this sentence."""
    if found := re.match(rf"it has Gradwire ({_VERSION.pattern});", reason, re.ASCII):
        return f"{reason}, instead of {own_version()}. {upgrade_advice(found[1])}"
    return reason


def check_own_version(welcome: Message) -> None:
    """Raises InputError, with advice, unless the host has the same release."""
    if _VERSION.fullmatch(welcome["version"]):
        _compare({"gradwire": welcome["version"]})


def check_packages(welcome: Message, kind: JobKind) -> None:
    """The advice is a command that the user may paste, so it holds only known names and valid versions."""
    versions = {"gradwire": welcome["version"], **welcome["packages"]}
    known = ("gradwire", *kind.packages)
    if not all(name in known and _VERSION.fullmatch(version) for name, version in versions.items()):
        raise InputError(f"the host sent an invalid list of packages; expected versions of {', '.join(known)}")
    _compare({name: version for name, version in versions.items() if name not in kind.optional_packages})


def check_optional_package(name: str, host_version: str | None, kind: JobKind) -> None:
    if host_version:
        _compare({name: host_version})
    elif not installed_version(name):
        purpose = kind.optional_packages[name]
        raise InputError(f"the run has {purpose}, which needs {name}. Run: {install_command(name)}")
