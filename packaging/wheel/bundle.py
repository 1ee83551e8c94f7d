# SPDX-License-Identifier: MIT
"""usage: bundle.py WHEEL OUT SYSROOT [PREFIX]

Turns the wheel that pip built into a self-contained one. tools/wheel runs this in its toolchain, which has the
libraries for x86-64. PREFIX has conda-forge's for AArch64, and selects that CPU. SYSROOT has Debian's for the rest.

auditwheel only checks and packs the result. It would not copy OpenBLAS and intel-ipsec-mb, which are loaded with
dlopen, nor zlib and libstdc++, which manylinux expects of the system although a small container lacks them.
"""
import os
import re
import subprocess
import sys
import tempfile
import zipfile
from dataclasses import dataclass
from pathlib import Path

import conda_licences
import debian_licences
import licences
import notice

TOOLCHAIN = Path(sys.prefix)
# What nn/src/blas/gemm.c requires.
BLAS_FUNCTIONS = ("cblas_sgemm", "cblas_dgemm", "cblas_sgemv", "cblas_dgemv", "cblas_ssyrk", "cblas_dsyrk",
                  "openblas_get_corename", "openblas_set_num_threads")
TERMINALS = re.compile(r"(alacritty|ansi|foot|ghostty|gnome|kitty|konsole|linux|putty|rxvt|rxvt-unicode|screen|"
                       r"screen\.xterm|st|tmux|vt100|vt220|vte|wezterm|xterm)(-color|-16color|-256color|-direct)?")


@dataclass
class Target:
    triplet: str  # the prefix of the compiler and of binutils
    platform: str  # the wheel's tag
    policy: str  # what auditwheel checks the binaries against
    prefix: Path  # of conda-forge's libraries
    sysroot: Path  # of Debian's, which supply the rest
    debian_lib: Path
    openblas: Path
    glibc: set[str]  # the names of its libraries
    loaded: tuple[str, ...] = ()  # with dlopen, apart from OpenBLAS

    def find(self, soname: str) -> Path:
        folders = [self.prefix / "lib", self.debian_lib]
        for folder in folders:
            if (folder / soname).exists():
                return folder / soname
        sys.exit(f"the wheel needs {soname}, which is not in {' or '.join(map(str, folders))}; "
                 "add its package to toolchain.txt, or for AArch64 to tools/aarch64.sh")


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def conda_x86_64(sysroot: Path) -> Target:
    triplet, lib = "x86_64-conda-linux-gnu", TOOLCHAIN / "lib"
    glibc = set(os.listdir(TOOLCHAIN / triplet / "sysroot/lib64"))
    platform = "manylinux_2_28_x86_64"
    return Target(triplet, platform, platform, TOOLCHAIN, sysroot, sysroot / "usr/lib/x86_64-linux-gnu",
                  lib / "libopenblas.a", glibc, loaded=("libIPSec_MB.so.2",))


def debian_aarch64(sysroot: Path, prefix: Path) -> Target:
    triplet = "aarch64-linux-gnu"
    lib = sysroot / "usr/lib" / triplet
    glibc = {Path(file).name for file in run("dpkg", "--listfiles", "libc6-arm64-cross").splitlines()}
    # auditwheel accepts only "auto" for another CPU. The libraries come from Debian 12, which has glibc 2.36.
    return Target(triplet, "manylinux_2_36_aarch64", "auto", prefix, sysroot, lib,
                  lib / "openblas-pthread/libopenblas.a", glibc)


def private_name(soname: str) -> str:
    """A name that cannot be confused with the copy that NumPy, PyTorch or an OpenCL driver loads."""
    return soname.replace(".so", "-gradwire.so", 1)


def without_toolchain_paths(contents: bytes) -> bytes:
    """GnuTLS, OpenSSL and others read settings from their prefix, which anyone might own on the user's machine."""
    prefix = os.fsencode(TOOLCHAIN)
    return re.sub(re.escape(prefix) + rb"[^\0]*",
                  lambda string: string[0].replace(prefix, b"/usr").ljust(len(string[0]), b"\0"), contents)


def copy_library(target: Target, source: Path, copy: Path) -> None:
    copy.write_bytes(without_toolchain_paths(source.read_bytes()))
    run(f"{target.triplet}-strip", copy)
    run("patchelf", "--set-soname", copy.name, copy)


def link_openblas(target: Target, copy: Path) -> None:
    """Leaves out LAPACK and with it the Fortran runtime, which together are half of the size."""
    run(f"{target.triplet}-gcc", "-shared", "-s", "-o", copy, f"-Wl,-soname,{copy.name},-z,defs,-z,noexecstack",
        *(f"-Wl,-u,{function}" for function in BLAS_FUNCTIONS), target.openblas, "-lm", "-pthread")


def add_libraries(target: Target, package: Path) -> dict[str, Path]:
    """Copies all that the package's binaries need, except glibc, and returns the origin of each copy."""
    lib = package / "lib"
    blas = private_name("libopenblas.so.0")
    sources = {blas: target.openblas}
    link_openblas(target, lib / blas)
    for soname in target.loaded:
        sources[private_name(soname)] = target.find(soname)
        copy_library(target, target.find(soname), lib / private_name(soname))
    pending = [*(package / "bin").iterdir(), *lib.iterdir()]
    while pending:
        binary = pending.pop()
        for soname in run("patchelf", "--print-needed", binary).split():
            if soname in target.glibc:
                continue
            copy = lib / private_name(soname)
            if not copy.exists():
                sources[copy.name] = target.find(soname)
                copy_library(target, sources[copy.name], copy)
                pending.append(copy)
            run("patchelf", "--replace-needed", soname, copy.name, binary)
        run("patchelf", "--set-rpath", "$ORIGIN" if binary.parent == lib else "$ORIGIN/../lib", binary)
    return sources


def add_licences(target: Target, sources: dict[str, Path], dist_info: Path) -> None:
    """Exits if a library's licence is unknown or not allowed, or if its text is missing."""
    bundled, out = licences.chosen(sources), dist_info / "licenses/bundled"
    of_conda = {name: source for name, source in sources.items() if source.is_relative_to(target.prefix)}
    of_debian = {name: source for name, source in sources.items() if name not in of_conda}
    sections = [conda_licences.collect(target.prefix, of_conda, out),
                debian_licences.collect(target.sysroot, of_debian, out)]
    if target.prefix == TOOLCHAIN:  # for AArch64, Debian's packages bring the common texts
        conda_licences.add_common_texts(out)
    notice.write(out, sections)
    licences.declare(dist_info, bundled)


def add_terminals(package: Path) -> None:
    """conda-forge's ncurses names its directories 78/ rather than x/, so it cannot read the system's descriptions."""
    for source in (TOOLCHAIN / "share/terminfo").glob("*/*"):
        if TERMINALS.fullmatch(source.name):
            copy = package / "terminfo" / source.parent.name / source.name
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(without_toolchain_paths(source.read_bytes()))


def set_platform(dist_info: Path, platform: str) -> str:
    """Returns the wheel's new file name."""
    tag, metadata = f"py3-none-{platform}", dist_info / "WHEEL"
    metadata.write_text(re.sub(r"^Tag: .*", f"Tag: {tag}", metadata.read_text(), flags=re.M))
    return f"{dist_info.stem}-{tag}.whl"


def main(plain: Path, out: Path, sysroot: Path, aarch64: Path | None = None) -> None:
    target = debian_aarch64(sysroot, aarch64) if aarch64 else conda_x86_64(sysroot)
    with tempfile.TemporaryDirectory() as name:
        tree = Path(name, "tree")
        with zipfile.ZipFile(plain) as archive:
            archive.extractall(tree)
        package, (dist_info,) = tree / "gradwire", tree.glob("*.dist-info")
        for program in (package / "bin").iterdir():
            program.chmod(0o755)  # zipfile does not restore modes
        add_licences(target, add_libraries(target, package), dist_info)
        if not aarch64:
            add_terminals(package)
        bundled = Path(name, set_platform(dist_info, target.platform))
        with zipfile.ZipFile(bundled, "w") as archive:  # auditwheel compresses it and rewrites RECORD
            for path in sorted(tree.rglob("*")):
                archive.write(path, path.relative_to(tree))
        run("auditwheel", "repair", "--plat", target.policy, "--only-plat", "--no-update-tags",
            "--wheel-dir", out, bundled)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
