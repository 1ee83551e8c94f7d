# SPDX-License-Identifier: MIT
"""Without apt, tools/quickstart names exactly what is missing, before it builds anything."""
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BUILDING = 42  # the exit status of the stand-in for cmake
STANDARD = ("bash", "dirname", "basename", "awk", "grep", "mkdir", "find", "xargs", "touch")


def quickstart(*hidden):
    """Returns the exit status and the packages named, with these programs and libraries hidden."""
    with tempfile.TemporaryDirectory() as name:
        path = Path(name)
        for tool in (*STANDARD, "ld", "ninja", "dpkg-query"):
            if shutil.which(tool):
                (path / tool).symlink_to(shutil.which(tool))
        hide = f'case $2 in {"|".join(("none", *hidden))}) exit 1;; esac'
        for tool, text in (("cmake", f'[ "$1" != --build ] || exit {BUILDING}'),
                           ("cc", f'exec {shutil.which("cc")} "$@"'),
                           ("clang", "exit 0"),  # a machine with a card is asked for it
                           ("pkg-config", f'{hide}; exec {shutil.which("pkg-config")} "$@"')):
            (path / tool).write_text(f"#!/bin/sh\n{text}\n")
            (path / tool).chmod(0o755)
        for tool in hidden:
            (path / tool).unlink(missing_ok=True)
        done = subprocess.run([ROOT / "tools/quickstart"], env={"PATH": name}, capture_output=True,
                              text=True, check=False)
    print(done.stderr)
    return done.returncode, set(re.findall(r"^missing\b.* \(Debian: (\S+), dnf: \S+\)$", done.stderr, re.M))


assert quickstart() == (BUILDING, set())
assert quickstart("liburing*") == (BUILDING, {"liburing-dev"})
assert quickstart("liburing*", "jansson", "ninja") == (1, {"liburing-dev", "libjansson-dev", "ninja-build"})
assert quickstart("pkg-config", "cc", "dpkg-query") == (1, {"pkg-config", "gcc"})

listed = [line.split()[2] for line in (ROOT / "tools/packages").read_text().splitlines() if line.startswith("build ")]
command = re.search(r"^dnf install (gcc .*?)\n```", (ROOT / "docs/guide/install.md").read_text(), re.M | re.S)[1]
assert command.replace("\\", "").split() == listed
