# SPDX-License-Identifier: MIT
"""Turns the wheel that pip built into a self-contained one. tools/wheel runs this in its toolchain.

auditwheel only checks and tags the result. It would not copy OpenBLAS, which is loaded with dlopen, nor zlib, Expat and
libstdc++, which manylinux expects of the system although a small container lacks them.
"""
import os
import re
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

import licences

TOOLCHAIN = Path(sys.prefix)
TARGET = "x86_64-conda-linux-gnu"
PLATFORM = "manylinux_2_28_x86_64"
GLIBC = TOOLCHAIN / TARGET / "sysroot/lib64"
# What nn/src/blas/gemm.c requires.
BLAS_FUNCTIONS = ("cblas_sgemm", "cblas_dgemm", "openblas_get_corename", "openblas_set_num_threads")
TERMINALS = re.compile(r"(alacritty|ansi|foot|ghostty|gnome|kitty|konsole|linux|putty|rxvt|rxvt-unicode|screen|"
                       r"screen\.xterm|st|tmux|vt100|vt220|vte|wezterm|xterm)(-color|-16color|-256color|-direct)?")


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def private_name(soname: str) -> str:
    """A name that cannot be confused with the copy that NumPy, PyTorch or an OpenCL driver loads."""
    return soname.replace(".so", "-gradwire.so", 1)


def without_toolchain_paths(contents: bytes) -> bytes:
    """GnuTLS, OpenSSL and others read settings from their prefix, which anyone might own on the user's machine."""
    prefix = os.fsencode(TOOLCHAIN)
    return re.sub(re.escape(prefix) + rb"[^\0]*",
                  lambda string: string[0].replace(prefix, b"/usr").ljust(len(string[0]), b"\0"), contents)


def copy_library(source: Path, copy: Path) -> None:
    if not source.exists():
        sys.exit(f"the wheel needs {source.name}, which is not in {source.parent}; add its package to toolchain.txt")
    copy.write_bytes(without_toolchain_paths(source.read_bytes()))
    run(f"{TARGET}-strip", copy)
    run("patchelf", "--set-soname", copy.name, copy)


def link_openblas(source: Path, copy: Path) -> None:
    """Leaves out LAPACK and with it the Fortran runtime, which together are half of the size."""
    run(f"{TARGET}-gcc", "-shared", "-s", "-o", copy, f"-Wl,-soname,{copy.name},-z,defs,-z,noexecstack",
        *(f"-Wl,-u,{function}" for function in BLAS_FUNCTIONS), source, "-lm", "-pthread")


def add_libraries(package: Path) -> dict[str, Path]:
    """Copies all that the package's binaries need, except glibc, and returns the origin of each copy."""
    lib = package / "lib"
    blas = private_name("libopenblas.so.0")
    sources = {blas: TOOLCHAIN / "lib/libopenblas.a"}
    link_openblas(sources[blas], lib / blas)
    pending = [*(package / "bin").iterdir(), *lib.iterdir()]
    while pending:
        binary = pending.pop()
        for soname in run("patchelf", "--print-needed", binary).split():
            if (GLIBC / soname).exists():
                continue
            copy = lib / private_name(soname)
            if not copy.exists():
                sources[copy.name] = TOOLCHAIN / "lib" / soname
                copy_library(sources[copy.name], copy)
                pending.append(copy)
            run("patchelf", "--replace-needed", soname, copy.name, binary)
        run("patchelf", "--set-rpath", "$ORIGIN" if binary.parent == lib else "$ORIGIN/../lib", binary)
    return sources


def add_terminals(package: Path) -> None:
    """conda-forge's ncurses names its directories 78/ rather than x/, so it cannot read the system's descriptions."""
    for source in (TOOLCHAIN / "share/terminfo").glob("*/*"):
        if TERMINALS.fullmatch(source.name):
            copy = package / "terminfo" / source.parent.name / source.name
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(without_toolchain_paths(source.read_bytes()))


def main(plain: Path, out: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        tree, bundled = Path(name, "tree"), Path(name, plain.name)
        with zipfile.ZipFile(plain) as archive:
            archive.extractall(tree)
        package, (dist_info,) = tree / "gradwire", tree.glob("*.dist-info")
        for program in (package / "bin").iterdir():
            program.chmod(0o755)  # zipfile does not restore modes
        sources = add_libraries(package)
        add_terminals(package)
        licences.write(TOOLCHAIN, sources, dist_info / "licenses/bundled")
        with zipfile.ZipFile(bundled, "w") as archive:  # auditwheel compresses it and rewrites RECORD
            for path in sorted(tree.rglob("*")):
                archive.write(path, path.relative_to(tree))
        run("auditwheel", "repair", "--plat", PLATFORM, "--only-plat", "--wheel-dir", out, bundled)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
