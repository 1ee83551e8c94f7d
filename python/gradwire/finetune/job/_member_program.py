# SPDX-License-Identifier: MIT
"""The process of a member of `gradwire finetune`: python -m gradwire.finetune.job._member_program JOB_DIRECTORY.

The command imports this module too, so PyTorch is imported only inside its functions.
"""
import contextlib
import gc
import importlib
import os
import sys
import traceback
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NoReturn

from ..._devices import Device, current
from ...errors import InputError
from .._settings import Settings
from ._directory import QUANTIZER
from ._live_figures import sending_to_host
from ._shared_validation import share_through_host


@contextlib.contextmanager
def lasting_objects() -> Iterator[None]:
    """Keeps the garbage collector from searching what the block creates, which takes a seventh of an import's time."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def import_libraries() -> None:
    with lasting_objects():
        importlib.import_module("gradwire.finetune.train._member")


def try_4_bits(settings: Settings, device: Device) -> int:
    """Raises unless this process's device can use a base in 4 bits. Returns the disk space that its method needs."""
    from ...torch._lm._quantized import why_no_4_bits
    from ..plan._streaming import disk_bytes
    from ..train._training import planner_of

    if reason := why_no_4_bits(current()):
        raise InputError(f"the run's base model has 4 bits, so {device.name} needs {QUANTIZER}, but {reason}")
    return 0 if settings.split else disk_bytes([planner_of(settings, device)])


def main(directory: Path) -> NoReturn:
    """Skips the interpreter's shutdown, which takes over a second with these libraries. No file is open by then."""
    try:
        import_libraries()
        from ..train import _member

        code = _member.main(directory, share_through_host, sending_to_host)
    except SystemExit as stop:  # the member was told to leave
        code = stop.code if isinstance(stop.code, int) else 1
    except Exception:
        traceback.print_exc()
        code = 1
    with contextlib.suppress(OSError):
        sys.stdout.flush()
        sys.stderr.flush()
    os._exit(code)


def continue_as_member(directory: Path, environment: Mapping[str, str]) -> NoReturn:
    """Is `main` for a process that has imported the libraries before it got a member's environment."""
    from huggingface_hub import constants

    os.chdir(directory)
    os.environ.update(environment)
    constants.HF_HUB_OFFLINE = True  # the library reads that variable only when it is imported
    main(directory)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
