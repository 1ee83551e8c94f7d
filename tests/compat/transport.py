# SPDX-License-Identifier: MIT
"""The cases on librdt's wire format and recorded links."""

import itertools
import os
import re
from pathlib import Path
from subprocess import Popen

import programs
from workspace import Workspace, finish

SOURCE = "0.10.0/librdt.tar.xz"
LINKS = ("delay=0ms", "delay=2ms,loss=3%")
TRACES = {
    "recorded.csv": "time_s,rate_mbit,delay_ms,loss_percent\n0,20,15,0\n0.5,0,15,0\n0.7,8,40,1.5\n1.2,4,20,0\n",
    "mahimahi.up": "".join(f"{time_ms}\n" for time_ms in (1, 1, 2, 5, 5, 5, 9, 20)),
    "delays.txt": "10\n12\n30\n11\n",
}
RECORDED_LINKS = (
    "trace=recorded.csv,seed=3",
    # This queue never fills. In a full one, the release wrongly gave no space to what CoDel would drop later.
    "trace=recorded.csv,offset=600ms,delay=5ms,loss=1%,codel,queue=8m",
    "trace=mahimahi.up,queue=32k",
    "trace=mahimahi.up,delays=delays.txt,police=2mbit:30k",
    "rate=12mbit,bunch=20ms,pause=100ms:1s",
)


def wire(work: Workspace) -> dict[str, list[str]]:
    """The datagrams that test_rdt_golden requires the encoder to produce."""
    text = re.sub(r'"\s+"', "", (work.source / "tests/rdt/test_golden.c").read_text())
    return {
        name: re.findall(r'"([0-9a-f]{32,})"', body) or re.findall(r"0x[0-9a-f]{16}", body)
        for name, body in re.findall(r"START_TEST\((\w+)\)(.*?)END_TEST", text, re.S)
    }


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
    finish(work.start(*programs.CC, "-Iinclude", *inputs, "-o", "peer"))

    def start(library: str, *arguments: str) -> Popen[str]:
        return work.start("./peer", *arguments, env=os.environ | {"LD_LIBRARY_PATH": str(libraries[library])})

    seen = {}
    keys = ("", work.private(programs.KEYS[0]))
    for (listening, dialing), link, key in itertools.product(itertools.permutations(libraries), LINKS, keys):
        server = start(listening, "listen", link, key)
        client = start(dialing, server.stdout.readline().strip(), link, key)
        seen[f"{listening} listens, {link}, key={bool(key)}"] = [finish(peer)[0] for peer in (client, server)]
    return seen


def link_traces(work: Workspace) -> dict[str, dict[str, str]]:
    for name, text in TRACES.items():
        (work.path / name).write_text(text)
    replay = programs.old_binary(work, "link_replay", "rdt/librdt.so.1")
    return {settings: replay(settings) for settings in RECORDED_LINKS}
