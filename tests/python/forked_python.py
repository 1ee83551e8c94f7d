# SPDX-License-Identifier: MIT
"""Starts Python programs by a fork without an exec, so that they need not import PyTorch and transformers again.

The child has its own arguments, environment, descriptors and signal handlers, and imports Gradwire anew. The other
modules stay imported, and it skips the interpreter's shutdown, so tests of imports and exits need real processes.
The parent must not have run a backward pass.
"""

import atexit
import contextlib
import gc
import importlib
import importlib.machinery
import os
import runpy
import signal
import subprocess
import sys
import threading
import traceback
from unittest import mock

OPTIONS = ("-P", "-u")  # A program with any other option of the interpreter is started as usual.


def forking():
    """Returns a context in which `subprocess` forks the programs of this interpreter, as do those programs."""
    return mock.patch.object(subprocess, "Popen", _Popen)


class _Popen(subprocess.Popen):
    def __init__(self, args, **options):
        program, *words = [args] if isinstance(args, str | os.PathLike) else map(os.fspath, args)
        flags = []
        while words and words[0] in OPTIONS:
            flags.append(words.pop(0))
        if program == sys.executable and words and (words[0] in ("-m", "-c") or not words[0].startswith("-")):
            given = dict(options)
            options["preexec_fn"] = lambda: run_and_exit(_run_program, flags, words, given)
        super().__init__(args, **options)


def _reset_process(flags, options):
    """Does what the exec would. Closing the descriptors also tells the parent's `Popen` that the child has started."""
    atexit._clear()
    for number in signal.valid_signals():
        if callable(signal.getsignal(number)):
            signal.signal(number, signal.SIG_DFL)
    if prepare := options.get("preexec_fn"):
        prepare()
    if signal.getsignal(signal.SIGINT) == signal.SIG_DFL:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)

    for descriptor in set(map(int, os.listdir("/proc/self/fd"))) - {0, 1, 2, *options.get("pass_fds", ())}:
        with contextlib.suppress(OSError):  # One of them was that of the listing.
            os.close(descriptor)
    sys.stdin = os.fdopen(0, closefd=False)
    sys.stdout = os.fdopen(1, "w", buffering=1 if "-u" in flags else -1, closefd=False)
    sys.stderr = os.fdopen(2, "w", buffering=1, closefd=False)

    variables = dict(options.get("env") or os.environ)
    os.environ.clear()
    os.environ.update({name: os.fspath(value) for name, value in variables.items()})
    sys.dont_write_bytecode = bool(os.environ.get("PYTHONDONTWRITEBYTECODE"))


def _reset_modules(flags, words):
    importlib._bootstrap._module_locks.clear()  # A different thread of the parent may have been importing.
    for name in [name for name in sys.modules if name.partition(".")[0] == "gradwire"]:
        del sys.modules[name]
    if hub_constants := sys.modules.get("huggingface_hub.constants"):  # It reads the environment.
        importlib.reload(hub_constants)
    if torch := sys.modules.get("torch"):
        torch.default_generator.seed()

    libraries = sys.path[sys.path.index(os.path.dirname(os.__file__)) :]
    given = [os.path.abspath(entry) for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]
    sys.path[:] = given + libraries
    # A child of a child inherits what this module has done.
    customization = importlib.machinery.PathFinder.find_spec("sitecustomize", given)
    if customization and customization.origin != getattr(sys.modules.get("sitecustomize"), "__file__", None):
        sys.modules.pop("sitecustomize", None)
        importlib.import_module("sitecustomize")
    if "-P" not in flags:
        sys.path.insert(0, os.getcwd() if words[0] in ("-m", "-c") else os.path.dirname(os.path.abspath(words[0])))


def _run_program(flags, words, options):
    gc.freeze()  # The parent's objects must not be freed, since they would close descriptors.
    gc.enable()  # `subprocess` has disabled it.
    _reset_process(flags, options)
    _reset_modules(flags, words)
    if words[0] == "-m":
        sys.argv = words[1:]
        runpy.run_module(words[1], run_name="__main__", alter_sys=True)
    elif words[0] == "-c":
        sys.argv = ["-c", *words[2:]]
        exec(words[1], {"__name__": "__main__"})
    else:
        sys.argv = words
        runpy.run_path(words[0], run_name="__main__")


def run_and_exit(main, *arguments):
    """Ends a forked process as a script ends, with its exit handlers, but does not take the libraries apart."""
    code = 1
    try:
        main(*arguments)
        code = 0
    except SystemExit as stop:
        if isinstance(stop.code, int | None):
            code = stop.code or 0
        else:
            print(stop.code, file=sys.stderr)
    except BaseException:  # noqa: BLE001  # The child must not return into its parent's code.
        traceback.print_exc()
    try:
        threading._shutdown()
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)
