# SPDX-License-Identifier: MIT
"""Collects the licences of the bundled libraries from the Debian packages that tools/aarch64.sh unpacked."""
import email
import re
import shutil
import sys
from pathlib import Path
from urllib.parse import quote

import notice

COMMON_TEXTS = Path("/usr/share/common-licenses")
ORIGIN = """\
The following are Debian's builds. Each source package holds the original source, and the patches and build
scripts that were applied to it."""


def owners(sysroot: Path, sources: dict[str, Path]) -> dict[str, list[str]]:
    """The packages that hold these files, each with the names of its libraries."""
    names = {source.resolve(): name for name, source in sources.items()}
    packages: dict[str, list[str]] = {}
    for listing in sorted(sysroot.glob("packages/*.list")):
        for file in listing.read_text().splitlines():
            if name := names.pop((sysroot / file).parent.resolve() / Path(file).name, None):
                packages.setdefault(listing.stem, []).append(name)
    if names:
        sys.exit(f"no package in {sysroot} owns {', '.join(map(str, names))}, so the licence is unknown")
    return packages


def copy_texts(sysroot: Path, package: str, out: Path) -> None:
    source = sysroot / "usr/share/doc" / package / "copyright"
    if not source.is_file():
        sys.exit(f"{package} has no licence text in {source}; if its folder links to another package, unpack that too")
    (out / package).mkdir(parents=True)
    shutil.copyfile(source, out / package / "copyright")
    references = re.findall(r"common-licenses/\{?([\w.,-]*\w)", source.read_text())  # NAME or {NAME,NAME}
    for name in (name for reference in references for name in reference.split(",")):
        if not (COMMON_TEXTS / name).is_file():
            sys.exit(f"{source} refers to {COMMON_TEXTS / name}, which does not exist")
        shutil.copyfile(COMMON_TEXTS / name, out / name)


def describe(sysroot: Path, package: str, libraries: list[str]) -> list[str]:
    control = email.message_from_string((sysroot / f"packages/{package}.control").read_text())
    # The field is "NAME (VERSION)", and omits what equals the binary package's.
    name, _, version = control.get("Source", package).rstrip(")").partition(" (")
    return [f"{package} {control['Version']}", *notice.library_lines(libraries),
            f"source: https://snapshot.debian.org/package/{name}/{quote(version or control['Version'])}/"]


def collect(sysroot: Path, sources: dict[str, Path], out: Path) -> notice.Section:
    """Fills `out` with a folder for each package that `sources` belong to. Exits if a text is missing."""
    entries = []
    for package, libraries in owners(sysroot, sources).items():
        copy_texts(sysroot, package, out)
        entries.append(describe(sysroot, package, libraries))
    return notice.Section(ORIGIN, entries)
