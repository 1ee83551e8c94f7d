# SPDX-License-Identifier: MIT
"""Cases that run the programs in programs/ against the libraries of a build."""
import json
import os
import shlex
import sys

import api
from workspace import FIXTURES, finish

PROGRAMS = FIXTURES.parent / "programs"
# The copies of the newest release are in fixtures/include.
HEADERS = ("rdt/rdt.h", "rdt/link.h", "rdt/trace.h", "rdt/uring.h", "rdt/key.h", "rdt/socket.h", "rdt/thread.h",
           "rdt/tcp.h", "rdt/sharing.h",
           "nn/nn.h", "nn/blas.h", "nn/data.h", "nn/parallel.h", "nn/running.h", "nn/tuning.h", "nn/matrix_files.h",
           "nn/mapping.h", "nn/records.h", "nn/shares.h",
           "gradwire/gradwire.h", "gradwire/cluster.h", "gradwire/elastic.h", "gradwire/stages.h")
# The changelog has the upgrade step for each of these.
REMOVED = ()
KEYS = ("0.2.0/keys/random", "0.2.0/keys/passphrase")
CC = ("cc", "-std=c17", "-O1", "-D_POSIX_C_SOURCE=200809L", "-pthread", "-Wall", "-Werror")


def write_api_program(work, names):
    lines = api.program("".join(api.declarations(work.text(f"include/{name}")) for name in names), names)
    lines = [line for line in lines if not any(f" {name}(" in line or f"*{name}(" in line for name in REMOVED)]
    (work.path / "api.c").write_text("\n".join(lines) + "\n")


def headers(work):
    """Today's headers keep every released declaration, and still compile the programs."""
    write_api_program(work, HEADERS)
    includes = (f"-I{work.source / library}/include" for library in ("rdt", "nn", "lib"))
    finish(work.start(*CC, "-fsyntax-only", *includes, "api.c", *PROGRAMS.glob("*.c")))
    return dict.fromkeys(HEADERS, True)


def libraries(work):
    """The installed librdt and libnn define every released function, and pkg-config knows what they need."""
    for library in ("rdt", "nn"):
        finish(work.start("cmake", "--install", work.build / library, "--prefix", work.path / "prefix"))
    env = {**os.environ, "PKG_CONFIG_PATH": str(next(work.path.glob("prefix/**/pkgconfig")))}
    write_api_program(work, [name for name in HEADERS if not name.startswith("gradwire/")])
    flags = shlex.split(finish(work.start("pkg-config", "--cflags", "--libs", "rdt nn", env=env))[0])
    finish(work.start(*CC, "api.c", "-o", "api", *flags))
    return {path.name: True for path in sorted(work.path.glob("prefix/**/pkgconfig/*"))}


def old_binary(work, name, library):
    """Builds a program with the released headers, and returns a function that runs it with the build's library."""
    folder = (work.build / library).parent
    finish(work.start(*CC, "-Iinclude", PROGRAMS / f"{name}.c", work.build / library,
                      f"-Wl,-rpath,{folder}", "-o", name))

    def run(*arguments):
        return dict(line.split(": ") for line in finish(work.start(f"./{name}", *arguments))[0].splitlines())

    return run


def libgradwire(work):
    run = old_binary(work, "collectives", "lib/libgradwire.so.0")
    seen = {f"{ranks} ranks": run(str(ranks)) for ranks in (1, 2, 3, 4, 7)}
    assert run("2", work.private(KEYS[0])) == seen["2 ranks"], "encryption changed the results"
    return seen


def blocking_rdt(work):
    return old_binary(work, "blocking", "rdt/librdt.so.1")(*map(work.private, KEYS))


def python_environment(work):
    """The releases were recorded on a CPU, so GPUs are hidden."""
    inherited = {name: value for name, value in work.environment.items() if not name.startswith("GRADWIRE_")}
    return inherited | {"PYTHONPATH": str(work.source / "python"), "PYTHONDONTWRITEBYTECODE": "1",
                        "GRADWIRE_BIN": str(work.build / "bin"), "GRADWIRE_BIND": "127.0.0.1:0",
                        "GRADWIRE_CACHE": str(work.path / "cache"), "HF_HUB_OFFLINE": "1",
                        "CUDA_VISIBLE_DEVICES": "", "OMP_NUM_THREADS": "1"}


def run_python(work, interpreter, script, *arguments):
    process = work.start(interpreter, PROGRAMS / script, *arguments, env=python_environment(work))
    return json.loads(finish(process)[0])


def python(work, *arguments):
    work.private(KEYS[0])
    return run_python(work, sys.executable, "package.py", *arguments)


def signatures(work):
    return run_python(work, sys.executable, "signatures.py", "average", "matmul", "nearest")


def diloco_state(work, *arguments, release="0.8.0"):
    return run_python(work, os.environ["GRADWIRE_PYTHON"], "diloco_state.py", release, *arguments)


def pytorch(work, *arguments):
    return run_python(work, os.environ["GRADWIRE_PYTHON"], "backend.py", *arguments)
