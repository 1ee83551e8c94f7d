# SPDX-License-Identifier: MIT
"""`gradwire run`: hosts the user's own script, and ships its folder."""
import argparse
import collections
import os
import shutil
import zlib
from pathlib import Path

from .._terminal import counted, log, parse_size, size_text
from ..errors import InputError
from ._consent import PACKAGES
from ._folder import select
from ._kinds import RUN
from ._manifest import check_names
from .host import Host, Job, add_host_arguments

_NAMED_MAX = 5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("script", type=Path, metavar="SCRIPT", help="a Python script that uses Elastic or make_elastic")
    parser.add_argument("arguments", nargs=argparse.REMAINDER, metavar="ARGS", default=[],
                        help="its arguments; the options below come before SCRIPT")
    add_host_arguments(parser)
    parser.add_argument("--max-size", type=parse_size, default="256M", metavar="SIZE",
                        help="the most that the files of the script's folder may add up to (default 256M)")


def _check_size(folder: Path, files: dict[str, Path], limit: int) -> int:
    sizes: collections.Counter[str] = collections.Counter()
    for name, path in files.items():
        sizes[name.split("/")[0]] += path.stat().st_size
    if sizes.total() > limit:
        largest = ", ".join(f"{name} ({size_text(size)})" for name, size in sizes.most_common(3))
        raise InputError(f"the files in {folder} have {size_text(sizes.total())}, and the limit is {size_text(limit)}. "
                         f"The largest are {largest}. List what the script does not need in .gitignore, or raise "
                         "--max-size")
    return sizes.total()


def _warn_of_paths(arguments: list[str], folder: Path, files: dict[str, Path]) -> None:
    for word in (word.rpartition("=")[2] for word in arguments):
        name = os.path.normpath(word)
        travels = name == "." or any(own == name or own.startswith(f"{name}/") for own in files)
        if word and not travels and (os.path.isfile(folder / word) or os.path.isfile(word)):
            log(f"warning: {word} is not among the shipped files; the script runs in {folder}, or a copy of it")


def _imported(files: dict[str, Path]) -> list[str]:
    lines = [line.split() for name, path in files.items() if name.endswith(".py")
             for line in path.read_text(errors="replace").splitlines()]
    modules = {words[1].split(".")[0].rstrip(",") for words in lines
               if len(words) > 1 and words[0] in ("import", "from")}
    return [package for package in PACKAGES if package in modules]


def _snapshot(files: dict[str, Path], directory: Path) -> dict[str, Path]:
    """Later edits then do not keep machines from joining."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    return {name: shutil.copyfile(path, directory / str(index)) for index, (name, path) in enumerate(files.items())}


def main(args: argparse.Namespace) -> int:
    script = Path(os.path.realpath(args.script))
    if not script.is_file():
        raise InputError(f"{args.script} is not a file; expected a Python script")
    folder, identity = script.parent, [str(script), args.arguments]
    out = Path(os.path.realpath(args.out or f"runs/{script.stem}-run-{zlib.crc32(ascii(identity).encode()):08x}"))
    if folder.is_relative_to(out):
        raise InputError(f"--out is {out}, which holds the script; expected a directory of its own")
    files, skipped = select(folder, [out, folder / "runs"])
    files[script.name] = script
    if (earlier := Host.settings_in(out)) and isinstance(earlier.get("shipped"), list):
        # What the script has written since the start, such as checkpoints, stays here.
        files = {name: path for name, path in files.items() if name in earlier["shipped"] or name.endswith(".py")}
    check_names(files, allows_code=True)
    size = _check_size(folder, files, args.max_size)
    log(f"shipping {counted(len(files), 'file')} of {folder}: {size_text(size)}, of at most {size_text(args.max_size)}")
    if skipped:
        log(f"leaving out links to files that are not shipped, and invalid names: {', '.join(skipped[:_NAMED_MAX])}"
            + (f" and {len(skipped) - _NAMED_MAX} more" if len(skipped) > _NAMED_MAX else ""))
    _warn_of_paths(args.arguments, folder, files)
    with Host(args, RUN, out, identity, _imported(files)) as host:
        settings = {"script": script.name, "arguments": args.arguments, "shipped": list(files)}
        job = Job(settings, _snapshot(files, host.scratch / "files"), has_result=False, folder=folder)
        host.wait_for_machines(1 if host.earlier_settings else args.nodes)
        if not (code := host.run(job)):
            log("the run has finished")
        return code
