# SPDX-License-Identifier: MIT
"""`gradwire check`: compares built-in models on this machine's devices with the CPU, and Gradwire with plain PyTorch
and PEFT, and prints a report."""
import collections
import importlib.util
import platform
import tempfile
import time
from pathlib import Path

from .. import _cards
from .._hosting.local._gpus import usable_gpus
from .._hosting.local._machine import installed_version, own_version
from .._terminal import log
from ..errors import InputError
from ..finetune import PACKAGES
from ._engine import EngineCheck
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

    def skip(self, name: str, reason: str, count: int) -> None:
        print(f"{SKIPPED:8}{name:18}{reason}", flush=True)
        self.counts[SKIPPED] += count

    def check_engine(self, devices: dict[str, str]) -> None:
        log("training a tiny built-in model")
        engine = EngineCheck(self._directory)
        self._show({"built-in cpu": engine.on_cpu()}, [])
        for device, obstacle in devices.items():
            verdict = Verdict(SKIPPED, obstacle) if obstacle else engine.on_device(device)
            self._show({f"built-in {device}": verdict}, [])

    def check_group(self, device: str) -> None:
        log(f"comparing {RANKS} processes with plain PyTorch")
        run_group(self._directory, device)
        processes = [str(rank) for rank in range(RANKS)]
        results = [Results(self._directory, process).read() for process in processes]
        if refusal := next((result["refusal"] for result in results if "refusal" in result), None):
            raise InputError(refusal)
        for rank, result in enumerate(results):
            print(f"process {rank}: {result.get('device', 'has not started')}")
        self._show({name: combined(name, results) for name in GROUP_CHECKS}, processes)

    def _skip_language(self, reason: str) -> None:
        self.skip("finetune", reason, len(LANGUAGE_CHECKS))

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


def _is_builtin_name(device: str) -> bool:
    return device.partition(":")[0] in ("gpu", "opencl")


def _engine_devices(device: str) -> dict[str, str]:
    """Returns the devices to compare with the CPU, each with the reason to skip it or an empty string."""
    kind = device.partition(":")[0]
    if _is_builtin_name(device):
        return dict.fromkeys(_cards.require(_cards.parse(device)), "")
    if kind not in ("", "cuda"):
        return {} if kind == "cpu" else {"gpu": f"built-in models do not use {device}"}
    choice = _cards.parse(device.replace("cuda", "gpu") or "gpu")
    cards, absence = _cards.find(choice)
    return {card: _cards.find(card)[1] for card in cards} or {choice: absence}


def _check_pytorch(report: _Report, device: str) -> None:
    count = len(GROUP_CHECKS) + len(LANGUAGE_CHECKS)
    if not importlib.util.find_spec("torch"):
        report.skip("PyTorch", "its checks need it; run `pip install torch`", count)
    elif _is_builtin_name(device):
        report.skip("PyTorch", f"{device} is a device of built-in models; PyTorch's are named like cuda:0", count)
    else:
        if not device:
            usable_gpus()  # explains and hides the others, as for a run
        report.check_group(device)
        report.check_language()


def check(device: str) -> int:
    start = time.monotonic()
    device = "" if device == "auto" else device
    if device not in ("", "cpu") and not _is_builtin_name(device) and not importlib.util.find_spec("torch"):
        raise InputError(f"--device {device} needs PyTorch; run `pip install torch`, or use cpu, gpu, gpu:N or opencl")
    devices = _engine_devices(device)
    _print_versions()
    with tempfile.TemporaryDirectory(prefix="gradwire-", ignore_cleanup_errors=True) as scratch:
        report = _Report(Path(scratch))
        report.check_engine(devices)
        _check_pytorch(report, device)
        report.print_logs()
    passed, failed, skipped = (report.counts[status] for status in (PASSED, FAILED, SKIPPED))
    note = f"; {skipped} skipped" if skipped else ""
    print(f"{passed} of {passed + failed} checks passed in {time.monotonic() - start:.0f} s{note}")
    return 1 if failed else 0
