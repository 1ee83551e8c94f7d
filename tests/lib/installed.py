#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Installs libgradwire, builds the example with pkg-config and with CMake, and runs both in one group."""
import contextlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

EXAMPLE = Path("lib/examples/all_reduce.c").resolve()
LIMIT_S = 300  # only ends a hang


def run(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


with contextlib.ExitStack() as cleanup:
    root = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
    run("cmake", "--install", sys.argv[1], "--prefix", root)
    library = next(root.rglob("libgradwire.so"))
    exported = run("nm", "-D", "--defined-only", "--format=just-symbols", library).split()
    assert exported and all(name.lower().startswith("gradwire_") for name in exported), exported

    flags = run("pkg-config", "--cflags", "--libs", library.parent / "pkgconfig/gradwire.pc").split()
    run("cc", "-std=c99", "-Wall", "-Werror", EXAMPLE, "-o", root / "first", *flags)
    (root / "CMakeLists.txt").write_text(f"""cmake_minimum_required(VERSION 3.22)
        project(user C)
        find_package(gradwire 0.1 REQUIRED)
        add_executable(second "{EXAMPLE}")
        target_link_libraries(second gradwire::gradwire)""")
    run("cmake", "-GNinja", "-S", root, "-B", root / "build", f"-DCMAKE_PREFIX_PATH={root}")
    run("cmake", "--build", root / "build")

    address, ranks = "127.0.0.1:0", []
    for rank, program in enumerate(["first", "build/second", "first"]):
        ranks.append(subprocess.Popen([root / program, str(rank), "3", address], text=True,
                                      stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                      env=os.environ | {"LD_LIBRARY_PATH": str(library.parent)}))
        cleanup.callback(ranks[-1].kill)
        if rank == 0:
            address = ranks[0].stdout.readline().split()[-1]
    results = [(process.communicate(timeout=LIMIT_S)[0], process.returncode) for process in ranks]
    assert results == [("3 3\n", 0)] * 3, results
