# SPDX-License-Identifier: MIT
"""`gradwire check`: compares Gradwire with plain PyTorch and PEFT on this machine's devices, and prints a report."""
import collections
import importlib.util
import platform
import tempfile
import time
from pathlib import Path

from .._hosting.local._gpus import usable_gpus
from .._hosting.local._machine import installed_version, own_version
from .._terminal import log
from ..errors import InputError
from ..finetune import PACKAGES
from ._processes import run_group, run_language
from ._results import FAILED, GROUP_CHECKS, LANGUAGE_CHECKS, PASSED, RANKS, SKIPPED, Results, Verdict, combined

_LOG_LINES = 25
_REPORTED_PACKAGES = ("torch", "numpy", "transformers", "peft", "bitsandbytes")


def _print_versions() -> None:
    print(f"gradwire {own_version()}, Python {platform.python_version()}, {platform.platform()}")
    print(", ".join(f"{name} {version}" for name in _REPORTED_PACKAGES if (version := installed_version(name))))


class _Report:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._suspects: list[str] = []  # the processes of the stages in which a check has failed
        self.counts: collections.Counter[str] = collections.Counter()

    def _show(self, verdicts: dict[str, Verdict], processes: list[str]) -> None:
        for name, verdict in verdicts.items():
            print(f"{verdict.status:8}{name:18}{verdict.text}", flush=True)
            self.counts[verdict.status] += 1
        if any(verdict.status == FAILED for verdict in verdicts.values()):
            self._suspects += processes

    def check_group(self, device: str) -> None:
        log(f"comparing {RANKS} processes with plain PyTorch")
        run_group(self._directory, device)
        processes = [str(rank) for rank in range(RANKS)]
        results = [Results(self._directory, process).read() for process in processes]
        if refusal := next((result["refusal"] for result in results if "refusal" in result), None):
            raise InputError(refusal)
        _print_versions()
        for rank, result in enumerate(results):
            print(f"process {rank}: {result.get('device', 'has not started')}")
        self._show({name: combined(name, results) for name in GROUP_CHECKS}, processes)

    def _skip_language(self, reason: str) -> None:
        print(f"{SKIPPED:8}{'finetune':18}{reason}")
        self.counts[SKIPPED] += len(LANGUAGE_CHECKS)

    def check_language(self) -> None:
        """Uses the device of the group's first process."""
        if missing := [name for name in PACKAGES if not importlib.util.find_spec(name)]:
            self._skip_language(f"its checks need {' and '.join(missing)}; run `pip install {' '.join(missing)}`")
            return
        selection = Results(self._directory, "0").read().get("selection")
        if selection is None:
            self._skip_language("process 0 has found no device")
            return
        log("fine-tuning a tiny language model, and comparing that with plain PEFT")
        run_language(self._directory, selection)
        result = Results(self._directory, "language").read()
        self._show({name: combined(name, [result]) for name in LANGUAGE_CHECKS}, ["finetune", "language"])
        if "speed" in result:
            print(result["speed"])

    def print_logs(self) -> None:
        for process in self._suspects:
            if lines := (self._directory / f"{process}.log").read_text(errors="replace").splitlines():
                print(f"\nthe last output of process {process}:", *lines[-_LOG_LINES:], sep="\n  ")


def check(device: str) -> int:
    if not importlib.util.find_spec("torch"):
        raise InputError("check needs PyTorch; run `pip install torch`")
    start = time.monotonic()
    if not device:
        usable_gpus()  # explains and hides the others, as for a run
    with tempfile.TemporaryDirectory(prefix="gradwire-", ignore_cleanup_errors=True) as scratch:
        report = _Report(Path(scratch))
        report.check_group(device)
        report.check_language()
        report.print_logs()
    passed, failed, skipped = (report.counts[status] for status in (PASSED, FAILED, SKIPPED))
    note = f"; {skipped} skipped" if skipped else ""
    print(f"{passed} of {passed + failed} checks passed in {time.monotonic() - start:.0f} s{note}")
    return 1 if failed else 0
