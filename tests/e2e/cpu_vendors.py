#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Kernels follow a CPU's feature bits, whoever made it and whatever a hypervisor hides. qemu-user plays the CPUs."""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from gradwire import BIN, main

PROGRAM = BIN.parent / "bin-tests/cpu_choices"
RDT_SETS = ("base", "avx2", "avx512")

AVX2 = {"nn": "avx2", "blas": "Haswell|Zen", "rdt": "avx2", "screen": "1", "f16c": "1", "clone": "avx2"}
SSE_KERNELS = "Prescott|Nehalem|Barcelona"
NO_AVX = {"nn": "sse2", "blas": SSE_KERNELS, "rdt": "base", "screen": "0", "f16c": "0", "clone": "default"}


def parse(text: str) -> dict[str, str]:
    found = dict(line.split("=") for line in text.splitlines())
    return found | {"rdt": RDT_SETS[int(found["rdt"])]}


def expect(cpu: str, expected: dict[str, str]) -> None:
    with tempfile.NamedTemporaryFile("r") as log:
        command = ["qemu-x86_64", "-cpu", cpu, "-d", "in_asm", "-D", log.name, PROGRAM]
        run = subprocess.run(command, capture_output=True, text=True, check=False)
        assert run.returncode == 0, f"{cpu}: {run.stderr}"
        found = parse(run.stdout)
        # Only gcc makes clones.
        if b"cloned_function.default" in PROGRAM.read_bytes():
            (found["clone"],) = set(re.findall(r"IN: cloned_function\.(avx\w+|default)", log.read()))
    for name, value in found.items():
        assert re.fullmatch(expected[name], value), f"{cpu}: {name} is {value}; expected {expected[name]}"


def vendors() -> None:
    """Hygon, and both of Zhaoxin's names. With a name that glibc does not know, no program starts at all."""
    for cpu in ("Dhyana", "Haswell,vendor=CentaurHauls,family=7", "Haswell,vendor=  Shanghai  ,family=7"):
        expect(cpu, AVX2)


def hidden_features() -> None:
    expect("Dhyana,-xsave", NO_AVX)
    expect("Haswell,-xsave", NO_AVX)
    expect("Haswell,-avx", NO_AVX)
    expect("Haswell,+vaes", AVX2)  # without VPCLMULQDQ
    expect("Dhyana,-f16c", AVX2 | {"f16c": "0"})
    expect("Haswell,-fma", AVX2 | {"nn": "sse2", "screen": "0", "blas": "Sandybridge"})


def this_machine() -> None:
    """The emulator has no AVX-512, so Linux's list of flags is the oracle for that."""
    flags = set(Path("/proc/cpuinfo").read_text().split())
    found = parse(subprocess.check_output([PROGRAM], text=True))
    has_avx512 = flags >= {"avx512f", "avx512dq", "avx512bw", "avx512vl", "avx512cd"}
    assert found["nn"] == ("avx512" if has_avx512 else "avx2" if flags >= {"avx2", "fma"} else "sse2"), found
    assert found["rdt"] == ("avx512" if "avx512f" in flags else "avx2" if "avx2" in flags else "base"), found


if __name__ == "__main__":
    if not shutil.which("qemu-x86_64"):
        print("qemu-x86_64 is not installed: skipped")
        sys.exit(77)
    main({function.__name__: function for function in (vendors, hidden_features, this_machine)})
