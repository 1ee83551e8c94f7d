# SPDX-License-Identifier: MIT
"""Describes what is measured, and keeps the results of long suites so that they can resume."""
import datetime
import importlib.metadata
import json
import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path
from statistics import fmean
from typing import Any

Record = dict[str, Any]
ROOT = Path(__file__).resolve().parents[3]


def commit(tree: Path) -> str:
    """The tree's commit, with "-dirty" if a tracked file differs. The results page does not count."""
    def git(*arguments: str) -> str:
        return subprocess.run(["git", "-C", tree, *arguments], capture_output=True, text=True).stdout.strip()

    changes = git("status", "--porcelain", "--untracked-files=no", "--", ".", ":!docs/benchmarks")
    return (git("rev-parse", "--short", "HEAD") or "unknown") + ("-dirty" if changes else "")


def cmake_setting(build: Path, name: str) -> str:
    lines = (build / "CMakeCache.txt").read_text().splitlines()
    return next((line.partition("=")[2] for line in lines if line.startswith(f"{name}:")), "")


def library_version(condition: str) -> str:
    """Returns the version of the C library that meets this condition of pkg-config, or "" if there is none."""
    if not shutil.which("pkg-config"):
        return ""
    return subprocess.run(["pkg-config", "--modversion", condition], capture_output=True, text=True).stdout.strip()


def package_version(name: str) -> str:
    """Returns the version of this Python's package without importing it, or "" if it is not installed."""
    return next((package.version for package in importlib.metadata.distributions(name=name)), "")


def cpu_info() -> dict[str, str]:
    lines = (line.partition(":") for line in Path("/proc/cpuinfo").read_text().splitlines())
    return {key.strip(): value.strip() for key, _, value in lines}


def best_openblas_kernel() -> dict[str, str]:
    """The variable that selects it. The old OpenBLAS in faiss's wheel would give a recent CPU its slowest kernel."""
    flags = cpu_info().get("flags", "").split()
    return {"OPENBLAS_CORETYPE": "SkylakeX" if "avx512f" in flags else "Haswell"} if "avx2" in flags else {}


def mean_idle_s() -> float:
    """Returns how long the cores that this process may use have been idle. Time taken by a hypervisor is not idle."""
    names = {f"cpu{core}" for core in os.sched_getaffinity(0)}
    rows = map(str.split, Path("/proc/stat").read_text().splitlines())
    return fmean(int(row[4]) + int(row[5]) for row in rows if row[0] in names) / os.sysconf("SC_CLK_TCK")


def setup(build: Path | None = None) -> dict[str, str]:
    """Describes the machine and sources.

    With `build`, the sources are those that it was configured from, and its type is included.
    """
    tree = Path(cmake_setting(build, "CMAKE_HOME_DIRECTORY")) if build else ROOT
    cpu = cpu_info()
    flags = cpu.get("flags", "").split()
    simd = "AVX-512" if "avx512f" in flags else "AVX2" if "avx2" in flags else platform.machine()
    cores = f"{len(os.sched_getaffinity(0))} {'virtual ' if 'hypervisor' in flags else ''}cores"
    return {"CPU": f"{cpu.get('model name', 'unknown')}, {simd}, {cores}",
            "Memory": f"{os.sysconf('SC_PAGE_SIZE') * os.sysconf('SC_PHYS_PAGES') / 2 ** 30:.0f} GiB",
            "Linux": platform.release().partition("-")[0],
            "Commit": commit(tree) if shutil.which("git") else "unknown",
            **({"Build": cmake_setting(build, "CMAKE_BUILD_TYPE")} if build else {}),
            "Date": datetime.date.today().isoformat()}


def append(path: Path, record: Record) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        print(json.dumps(record), file=file)


def load(path: Path, *keys: str) -> list[Record]:
    """Reads all records, oldest first. Exits with a message unless each has all of `keys`."""
    try:
        lines = path.read_bytes().splitlines()
    except OSError as error:
        sys.exit(f"{path}: {error.strerror}")
    found = []
    for number, line in enumerate(lines, 1):
        try:
            record = json.loads(line)
        except ValueError:
            record = None
        if not isinstance(record, dict) or not all(key in record for key in keys):
            sys.exit(f"{path}:{number}: expected a JSON object with the keys {', '.join(keys)}")
        found.append(record)
    if not found:
        sys.exit(f"{path}: contains no results")
    return found
