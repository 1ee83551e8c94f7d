# SPDX-License-Identifier: MIT
"""The commands of README.md, of each guide's opening, and of named sections.

An opening is the text up to the guide's second section.

tests/checks/readme.py fails if no test takes one of them.  It looks for calls of manual.command and manual.commands, so
their `page` and `start` must be literals.
"""
import re
import shlex
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# What the script of elastic.md leaves to the reader.
PROBLEM = """
import torch
torch.manual_seed(0)
model, criterion = torch.nn.Linear(2, 1), torch.nn.MSELoss()
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
scheduler = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda _: 1)
dataset = torch.utils.data.TensorDataset(torch.randn(64, 2), torch.ones(64, 1))
"""


def opening(page):
    """`page` is README, or the name of a guide without .md. With #ANCHOR, it is that section up to the next heading."""
    if page == "README":
        return (ROOT / "README.md").read_text()
    name, _, anchor = page.partition("#")
    text = (ROOT / f"docs/guide/{name}.md").read_text()
    if not anchor:
        return "".join(re.split(r"(?m)^## ", text)[:2])
    (section,) = [part for part in re.split(r"(?m)^##+ ", text) if anchor_of(part.partition("\n")[0]) == anchor]
    return section


def anchor_of(title):
    return re.sub(r"[^\w -]", "", title).lower().replace(" ", "-")


def fenced(text, language):
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```", text)


def blocks(page, language):
    return fenced(opening(page), language)


def lines(page, start=""):
    """The commands that begin with `start`, without comments.  A line that is indented continues the command."""
    found = re.split(r"\n(?! )", "".join(blocks(page, "sh")).replace("\\\n", ""))
    found += re.findall(r"(?m)^\$ (.*)", "".join(blocks(page, "console")))
    found = [re.sub(r"(^|\s+)#.*", "", line) for line in found]
    return [line for line in found if line and line.startswith(start)]


def commands(page, start="", changes=None):
    """Each as a list of words.  `changes` maps a pattern, such as a host or a size, to its replacement."""
    found = lines(page, start)
    assert found, f"{page} has no command that begins with {start!r}"
    for pattern, replacement in (changes or {}).items():
        assert any(re.search(pattern, line) for line in found), f"{page}: {pattern!r} is not in {found}"
        found = [re.sub(pattern, replacement, line) for line in found]
    return list(map(shlex.split, found))


def command(page, start="", changes=None):
    (words,) = commands(page, start, changes)
    return words


def from_source(words, programs):
    """Makes an installed `gradwire` or `gradwire-node` run from the source, with the programs in that folder."""
    if words[0] == "gradwire":
        variables = [f"PYTHONPATH={ROOT / 'python'}", f"GRADWIRE_BIN={programs}"]
        return ["env", *variables, sys.executable, "-B", "-m", *words]
    return [str(Path(programs, words[0])), *words[1:]] if words[0] == "gradwire-node" else words


def elastic_script():
    """The train.py that the commands of elastic.md start."""
    return PROBLEM + blocks("elastic", "python")[0]
