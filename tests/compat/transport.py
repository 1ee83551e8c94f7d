# SPDX-License-Identifier: MIT
"""The cases of release 0.6.0 on librdt's wire format."""

import itertools
import os
from pathlib import Path
from subprocess import Popen

import cases
import programs
from workspace import Workspace, finish

SOURCE = "0.6.0/librdt.tar.xz"
LINKS = ("delay=0ms", "delay=2ms,loss=3%")


def wire_0_6_0(work: Workspace) -> dict[str, list[str]]:
    return cases.wire(work)


def build_released_library(work: Workspace) -> Path:
    """Returns its directory.  It is not optimized, which makes the build several times faster."""
    (work.path / "librdt").mkdir()
    options = ("-DCMAKE_BUILD_TYPE=None", "-DRDT_EXAMPLES=OFF", "-DRDT_TOOLS=OFF", "-DRDT_INSTALL=OFF")
    finish(work.start("tar", "-xf", SOURCE, "-C", "librdt"))
    finish(work.start("cmake", "-G", "Ninja", "-S", "librdt", "-B", "librdt/build", *options))
    finish(work.start("cmake", "--build", "librdt/build", "--target", "rdt_shared"))
    return work.path / "librdt/build"


def released_peer(work: Workspace) -> dict[str, list[str]]:
    """The same program runs once with the release's library and once with today's."""
    libraries = {"released": build_released_library(work), "current": work.build / "rdt"}
    inputs = (programs.PROGRAMS / "peer.c", libraries["released"] / "librdt.so.1")
    finish(work.start(*programs.CC, "-I0.6.0/include", *inputs, "-o", "peer"))

    def start(library: str, *arguments: str) -> Popen[str]:
        return work.start("./peer", *arguments, env=os.environ | {"LD_LIBRARY_PATH": str(libraries[library])})

    seen = {}
    keys = ("", work.private(programs.KEYS[0]))
    for (listening, dialing), link, key in itertools.product(itertools.permutations(libraries), LINKS, keys):
        server = start(listening, "listen", link, key)
        client = start(dialing, server.stdout.readline().strip(), link, key)
        seen[f"{listening} listens, {link}, key={bool(key)}"] = [finish(peer)[0] for peer in (client, server)]
    return seen
