# SPDX-License-Identifier: MIT
"""Rewords the coordinator's messages for a caller who passed arguments and arrays, not flags and files."""
import itertools
import re
import shlex
from collections.abc import Iterable, Sequence

from ._native import program

_ARGUMENTS = {"--standalone": "nodes", "--nodes": "Nodes.count", "--listen": "Nodes.listen", "--out": "out",
              "--threads": "Nodes.threads", "--token-file": "Nodes.token_file", "--impair": "Nodes.impair",
              "--impair-peers": "Nodes.impair", "--device": "device"}
_FILES = {"train-x.npy": "x", "train-y.npy": "y", "test-x.npy": "test[0]", "test-y.npy": "test[1]", "x.npy": "x",
          "y.npy": "y", "init.safetensors": "the model's weights", "model.safetensors": "the model's weights",
          "config.json": "the configuration"}
_WORD = r"(?:'[^']*'|\\'|[^\s'])+"  # as the coordinator quotes it for a shell
_FRAME_PLACE = r"\b(?:train-|(?P<test>test-))?x-frame\.(?:csv|safetensors)(:(?P<line>\d+):\d+)?"
_HINT = re.compile(r'hint reason=".*? with(?P<options>(?: --set \S+=auto)+)'
                   r'(?P<gain>.*?)(?:, and only --replay .*)?"')
_PHRASES = (
    (r"^gradwire-coordinator: | \(see gradwire-coordinator --help\)", ""),
    (r"--standalone (0|auto)\b", "nodes=0"),
    (r"--device needs --standalone or --hosts", "device does not apply to nodes that join at Nodes.listen"),
    (r"its own --device\b", "its own option"),
    (r"--device (\S+): ", r"device='\1': "),
    (r"--set train\.optimizer='(.*)'", r"optimizer=\1, lr=0.001"),
    (r" --set train\.new_head=false", ", new_head=False"),
    (r"try --set train\.class_weights=balanced", "try setting train.class_weights to 'balanced'"),
    (
        r"--set data\.check_values=false",
        'check_values=False (to fit, data={"check_values": False}; to an estimator, '
        'settings={"data.check_values": False})',
    ),
    (r"give --out a new directory", "pass a new directory as out"),
    (  # Only `fit` takes `data`.
        r"--set data\.csv\.encoding=([\w-]+)",
        r'fit(..., data={"csv": {"encoding": "\1"}}), or read it yourself with encoding="\1" and pass the data frame',
    ),
    (
        r"use --set 'data\.csv\.missing=(\[.*?\])'",
        r'pass data={"csv": {"missing": \1}} (to an estimator, settings={"data.csv.missing": \1})',
    ),
    (r"--set data\.csv\.(\w+)=(\w+)", r'data={"csv": {"\1": "\2"}}'),
    (
        r"to skip (the .* images that cannot be read), use --set data\.image\.skip_bad=true",
        r'remove \1, or skip them with fit(..., data={"image": {"skip_bad": True}})',
    ),
    (r"^--set (.*?: (?=cluster\.\w))?", ""),
)


def argument_of(file_name: str) -> str:
    """The argument that is saved under this name."""
    return _FILES[file_name]


def _frame(match: re.Match[str]) -> str:
    """A place in a data frame's file, whose first row is on line 2."""
    return ("test" if match["test"] else "x") + (f", row {int(match['line']) - 2}" if match["line"] else "")


def _estimator_settings(match: re.Match[str]) -> str:
    """Only the estimators run `init`. The value is a JSON list of strings, which Python reads too."""
    return f"pass settings={{{match[1]!r}: {shlex.split(match[2])[0]}}}"


def resume_call(directory: str, arguments: Sequence[str]) -> str:
    """Returns the Python call that resumes a run on the nodes that these command-line arguments describe."""
    options = dict(itertools.pairwise(arguments))
    count = options.get("--standalone") or options.get("--nodes", "0")
    count = "0" if count == "auto" else count
    texts = {"listen": "--listen", "token_file": "--token-file", "impair": "--impair"}
    fields = [f"{name}={options[option]!r}" for name, option in texts.items() if option in options]
    if "--threads" in options:
        fields.append(f"threads={options['--threads']}")
    nodes = f"gradwire.Nodes({count}, {', '.join(fields)})" if fields else count
    keywords = [] if nodes == "0" else [f"nodes={nodes}"]
    if "--device" in options:
        keywords.append(f"device={options['--device']!r}")
    for option, setting in itertools.pairwise(arguments):
        if option == "--set" and (found := re.fullmatch(r"train\.(strategy|codec)=(\w+)", setting)):
            keywords.append(f"{found[1]}={found[2]!r}")
    return f"model.resume({', '.join([repr(directory), *keywords])})"


def speed_advice(note: str) -> str | None:
    """Returns the gain that a hint expects from the strategy `auto`, or None for any other note."""
    found = _HINT.fullmatch(note)
    if not found:
        return None
    keys = re.findall(r"--set (\S+)=auto", found["options"])
    return f"setting {' and '.join(keys)} to 'auto'{found['gain']}"


def reword(text: str, scratch: Iterable[object]) -> str:
    """`scratch` names the directories that hold this package's temporary files."""
    resume = rf"'?{re.escape(str(program('coordinator')))}'? resume ({_WORD})((?: {_WORD})*)"
    text = re.sub(resume, lambda match: resume_call(shlex.split(match[1])[0], shlex.split(match[2])), text)
    for directory in scratch:
        text = text.replace(f"{directory}/", "\0")  # A pattern with its name would be compiled for every call.
        text = re.sub(r"\0config\.json(:\d+)*: ", "", text)
        text = re.sub(rf"\0?{_FRAME_PLACE}", _frame, text)
        text = re.sub(r"\0([\w-]+\.\w+)", lambda match: _FILES.get(match[1], match[0]), text)
        text = text.replace("\0", f"{directory}/")
    text = re.sub(r"^(?:train|test)-[xy]\.npy(?=: )", lambda match: _FILES[match[0]], text)  # a note has no directory
    text = re.sub(rf"--set train\.init=({_WORD})", lambda match: f"init={shlex.split(match[1])[0]!r}", text)
    text = re.sub(rf"run init again with --set ([\w.]+)=({_WORD})", _estimator_settings, text)
    for pattern, replacement in _PHRASES:
        text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
    return re.sub(r"(?<![^\s(])--[a-z-]+(?![\w/])", lambda match: _ARGUMENTS.get(match[0], match[0]), text)
