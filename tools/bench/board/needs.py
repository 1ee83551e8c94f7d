# SPDX-License-Identifier: MIT
"""Finds everything that would make a case fail, before the first one starts."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import records
from catalog import Suite

_EMULATION_PROGRAMS = ("ip", "ethtool", "nsenter", "setpriv", "taskset", "unshare")
_IDLE_SHARE_MIN, _IDLE_SAMPLE_S = 0.8, 2
# A different process imports the modules, so that this one stays small.
_IMPORT_EACH = """import importlib, sys
for name in sys.argv[1:]:
    try:
        importlib.import_module(name)
    except Exception as error:
        print(f"{sys.executable} cannot import {name}: {error!r}")"""
_FIND_MODEL = """import huggingface_hub, sys
huggingface_hub.hf_hub_download(sys.argv[1], "model.safetensors", local_files_only=True)"""


def _python(code: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-c", code, *arguments], capture_output=True, text=True)


def of_tree(build: Path, is_trial: bool) -> Iterator[str]:
    commit = records.commit(records.ROOT)
    if commit.endswith(("-dirty", "unknown")) and not is_trial:
        yield f"the commit is {commit}; measure in a Git checkout without uncommitted changes"
    is_release = (build / "CMakeCache.txt").exists() and records.cmake_setting(build, "CMAKE_BUILD_TYPE") == "Release"
    if not is_release or Path(records.cmake_setting(build, "CMAKE_HOME_DIRECTORY")).resolve() != records.ROOT:
        yield f"{build} is not a release build of this tree; run: cmake --preset release"


def of_machine(is_trial: bool) -> Iterator[str]:
    if os.geteuid() or not Path("/dev/net/tun").exists():
        yield "emulated links need root and /dev/net/tun"
    yield from (f"the program {name} is missing" for name in _EMULATION_PROGRAMS if not shutil.which(name))
    if is_trial:
        return
    if len(os.sched_getaffinity(0)) < 2:
        yield "this process may use only one core; it needs two"
    idle_before_s = records.mean_idle_s()
    time.sleep(_IDLE_SAMPLE_S)
    idle_share = (records.mean_idle_s() - idle_before_s) / _IDLE_SAMPLE_S
    if idle_share < _IDLE_SHARE_MIN:
        yield f"the cores are {idle_share:.0%} idle; the minimum is {_IDLE_SHARE_MIN:.0%}"


def of_suites(suites: list[Suite]) -> Iterator[str]:
    for suite in dict.fromkeys(suites):
        yield from (f"the program {name} is missing" for name in suite.programs if not shutil.which(name))
        yield from (f"{path} is missing" for path in map(os.path.expandvars, suite.files) if not Path(path).exists())
        yield from (f"the library {name} is missing" for name in suite.libraries if not records.library_version(name))
        yield from (f"the package {name} is missing" for name in suite.packages if not records.package_version(name))
        if suite.model and _python(_FIND_MODEL, suite.model).returncode:
            yield f"the model is not in the cache; run: hf download {suite.model}"
    modules = sorted({name for suite in suites for name in suite.modules})
    imports = _python(_IMPORT_EACH, *modules)
    yield from imports.stdout.splitlines()
    if imports.returncode:
        yield f"importing {', '.join(modules)} ended with exit code {imports.returncode}"
