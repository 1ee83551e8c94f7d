# SPDX-License-Identifier: MIT
"""Keeps new files out of a model's directory until all of them are complete."""

import contextlib
import fcntl
import os
import re
import shutil
from collections.abc import Collection, Iterator
from pathlib import Path

from ..._shares import remove_file, remove_stand_ins, replace_file
from ...errors import Error, InputError
from ._edits import keep_edits
from ._origin import ORIGIN

STAGE = ".partial"  # What a killed command leaves there is removed by the next one.


@contextlib.contextmanager
def naming_failed_writes(out: Path) -> Iterator[None]:
    try:
        yield
    except Error:
        raise
    except Exception as error:  # safetensors and tokenizers report the system's errors only as text
        in_text = re.search(r"\(os error (\d+)\)", str(error))
        number = int(in_text[1]) if in_text else getattr(error, "errno", None)
        if not number:
            raise
        named = getattr(error, "filename2", None) or getattr(error, "filename", None)
        is_elsewhere = named and not Path(named).is_relative_to(out)
        raise OSError(f"cannot write {out}: {os.strerror(number)}" + (f" ({named})" if is_elsewhere else "")) from None


@contextlib.contextmanager
def _locked(directory: Path) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise InputError(f"a different gradwire command is writing {directory}; wait until it has ended") from None
        except OSError:
            pass  # NFS cannot lock a directory.
        yield
    finally:
        os.close(descriptor)


def _remove_if_empty(directories: list[Path]) -> None:
    with contextlib.suppress(OSError):
        for directory in directories:
            directory.rmdir()


@contextlib.contextmanager
def staged(out: Path, obsolete: Collection[str] = ()) -> Iterator[Path]:
    """Yields a directory whose files then move to `out`. After a failure, `out` is as it was.

    The files in `obsolete` are removed from `out`. An edited file is renamed instead of being removed or replaced.
    """
    stage = out / STAGE
    with naming_failed_writes(out), contextlib.ExitStack() as undo:
        undo.callback(_remove_if_empty, [path for path in (out, *out.parents) if not path.exists()])
        out.mkdir(parents=True, exist_ok=True)
        undo.enter_context(_locked(out))
        undo.callback(shutil.rmtree, stage, ignore_errors=True)
        shutil.rmtree(stage, ignore_errors=True)
        undo.callback(remove_stand_ins, stage)
        remove_stand_ins(stage)
        stage.mkdir()
        yield stage
        keep_edits(out, stage, obsolete)
        for name in obsolete:
            remove_file(out / name)
        # The record goes first, since it allows the next command to replace the other files.
        for path in sorted(stage.iterdir(), key=lambda path: path.name != ORIGIN):
            if path.is_dir():
                shutil.rmtree(out / path.name, ignore_errors=True)
            replace_file(path, out / path.name)
