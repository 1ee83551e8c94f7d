#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The commands in README.md, docs/guide and the results page work as written.

readme.py BUILD.  Programs, their options and the files of the tree are there; nothing is trained.
A test also takes each command in README.md, in the opening of a guide, and in a section that any test names; see tests/e2e/manual.py.
A guide has at most 1,500 words.
"""
import functools
import itertools
import os
import pathlib
import re
import shlex
import subprocess
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[2]
PYTHON = "/usr/bin/python3"  # has Debian's NumPy
IN_PATH = "export PATH=$PWD/build/bin"  # from there on the names alone will do
GUIDE_WORDS_MAX = 1500  # as `wc -w` counts them
# These take minutes, so CI runs each once, in a stage of its own.
STAGES = {
    "tools/test core": "core",
    "tools/test": "release",
    "pip install gradwire-*.whl": "wheel",
    "pip install git+file:///path/to/gradwire": "newest",
    "pip install 'gradwire[finetune] @ git+file://localhost/path/to/gradwire'": "newest",
}


@functools.cache
def help_of(build, *command):
    environment = os.environ | {"PYTHONPATH": str(ROOT / "python"), "GRADWIRE_BIN": str(build / "bin")}
    return subprocess.run([*command, "--help"], capture_output=True, text=True, check=True, env=environment).stdout


def faults_of(words, build):
    if words[0] == "gradwire-coordinator":
        yield "needs build/bin/ in a guide about working without Python, and is called gradwire in the others"
    if "..." in words:
        yield "is not a whole command"
    for word in words:
        if re.match(r"(examples|tools)/", word) and not (ROOT / word.rstrip(")")).exists():
            yield f"{word} does not exist"
    if words[0] == "gradwire":  # the options after a script are its own
        text = help_of(build, PYTHON, "-B", "-m", "gradwire", words[1])
        if words[1] == "eval":  # for a built-in model, it takes the coordinator's options
            text += help_of(build, build / "bin/gradwire-coordinator")
        words = list(itertools.takewhile(lambda word: not word.endswith(".py"), words))
    elif words[0].startswith(("build/bin/", "gradwire-node")):
        text = help_of(build, build / "bin" / words[0].removeprefix("build/bin/"))
    else:
        return
    for word in words[1:]:
        if word.startswith("-") and not re.search(rf"(?<![\w-]){word}\b", text):
            yield f"{word} is not in its --help"


def commands_of(page):
    text = page.read_text().split(IN_PATH)[0].replace("\\\n", "")
    lines = [line for block in re.findall(r"^```sh\n(.*?)^```", text, re.M | re.S) for line in block.splitlines()]
    lines += re.findall(r"^\$ (.*)", text, re.M)  # in a console block
    return [line for line in lines if re.match(r"build/bin/|gradwire[- ]", line) or re.search(r"(examples|tools)/", line)]


def untested():
    sources = "".join(path.read_text() for path in ROOT.glob("tests/*/*.py"))
    calls = re.findall(r'manual\.commands?\("([\w./#-]+)"(?:, "([^"]*)")?', sources)
    taken = {(page, line) for page, start in calls for line in manual.lines(page, start)}
    stages = re.findall(r"(?m)^stage_(\S+)\(\)", (ROOT / ".ci/run").read_text() + (ROOT / ".ci/full").read_text())
    pages = {"README", *(path.stem for path in ROOT.glob("docs/guide/*.md")), *(page for page, _ in calls)}
    return [f"{page}: {line}: is run by no test" for page in sorted(pages)
            for line in manual.lines(page) if (page, line) not in taken and STAGES.get(line) not in stages]


def long_guides():
    counts = {page: len(page.read_text().split()) for page in sorted(ROOT.glob("docs/guide/*.md"))}
    return [f"{page.relative_to(ROOT)}: has {count} words; the maximum is {GUIDE_WORDS_MAX}"
            for page, count in counts.items() if count > GUIDE_WORDS_MAX]


def main():
    pages = [ROOT / "README.md", *sorted(ROOT.glob("docs/benchmarks/*.md")), *sorted(ROOT.glob("docs/guide/*.md"))]
    commands = [(page, line) for page in pages for line in commands_of(page)]
    faults = [f"{page.relative_to(ROOT)}: {line}: {fault}" for page, line in commands
              for fault in faults_of(shlex.split(line, comments=True), pathlib.Path(sys.argv[1]))]
    faults += untested() + long_guides()
    if len(commands) < 15:
        faults.append(f"only {len(commands)} commands were found")
    print("\n".join(faults) or f"readme: {len(commands)} commands, no fault")
    return 1 if faults else 0


sys.exit(main())
