# SPDX-License-Identifier: MIT
"""Starts the sides of a case. Each is a process that stays warm, and computes only when it is asked to."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zlib
from collections.abc import Iterator
from pathlib import Path

import training
import workloads
from cases import Case, Side
from records import ROOT, Record

BENCH = ROOT / "build/bin/nn-bench"
CACHE = (ROOT / "build/nn-bench-cache").resolve()
_PEER = Path(__file__).resolve().with_name("peer.py")
# The peers' telemetry is switched off. They also get no network, in case a release adds a different kind.
_WITHOUT_NETWORK = ("unshare", "--net", "--map-root-user")
_OUTPUT_TOLERANCE = 1e-3  # This is a share of the largest output.


class Process:
    """It takes a count on each line of its input, and answers with a line of JSON, as nn_bench.c describes."""

    def __init__(self, label: str, process: subprocess.Popen[str], count: int) -> None:
        self._label, self._process, self._count = label, process, count
        self.answer: Record = {}

    def send(self, count: int) -> None:
        assert self._process.stdin
        with contextlib.suppress(BrokenPipeError):  # `receive` reports this.
            os.write(self._process.stdin.fileno(), f"{count}\n".encode())

    def receive(self) -> None:
        assert self._process.stdout
        line = self._process.stdout.readline()
        if not line:
            sys.exit(f"bench: {self._label} ended with exit code {self._process.wait()}")
        self.answer = json.loads(line)

    def time_round(self) -> float:
        """Returns the seconds of one step or call."""
        self.send(self._count)
        self.receive()
        return self.answer["seconds"] / self._count

    def pin(self, cores: list[int]) -> None:
        for thread in os.listdir(f"/proc/{self._process.pid}/task"):
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread), cores)

    def peak_mib(self) -> int:
        found = re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{self._process.pid}/status").read_text())
        assert found
        return int(found[1]) // 1024


def _peer_environment(python: str) -> dict[str, str]:
    environment = training.TORCH_ENVIRONMENT | {
        "GLIBC_TUNABLES": "glibc.malloc.hugetlb=1",
        "PYTHONDONTWRITEBYTECODE": "",  # Without its bytecode, PyTorch takes several times as long to start.
        "PYTHONPYCACHEPREFIX": str(CACHE / "python"),
        "TORCHINDUCTOR_CACHE_DIR": str(CACHE / "inductor"),
        "TORCHINDUCTOR_COMPILE_THREADS": "1",
        "JAX_COMPILATION_CACHE_DIR": str(CACHE / "jax"),
        "JAX_PLATFORMS": "cpu",
    }
    # conda-forge's PyTorch does not link its generated code with SLEEF, and then silently generates scalar loops.
    sleef = Path(shutil.which(python) or python).parent / "../lib/libsleef.so.3"
    return environment | ({"LD_PRELOAD": str(sleef)} if sleef.exists() else {})


def exported(case: Case, config: Path, python: str) -> Path:
    """Returns the directory with the weights and samples of an inference case, which is kept between runs."""
    directory = CACHE / f"{case.model}-{zlib.crc32(config.read_bytes()):08x}"
    if not directory.exists():
        partial = directory.with_suffix(".partial")
        partial.mkdir(parents=True, exist_ok=True)
        command = [*_WITHOUT_NETWORK, python, str(_PEER), "export", case.model, str(config), str(partial)]
        if code := subprocess.call(command, env=_peer_environment(python)):
            sys.exit(f"bench: exporting {case.model} ended with exit code {code}")
        partial.rename(directory)
    return directory


def _commands(case: Case, directory: Path, python: str) -> Iterator[list[str]]:
    """Writes the case's files into `directory`, and yields the command of each side."""
    config = workloads.config_of(case, directory)
    default = directory / "default.json"
    default.write_text(json.dumps(config))
    exports = [exported(case, default, python)] if case.task == "infer" else []
    for side in case.sides:
        if side.peer:
            words = [*_WITHOUT_NETWORK, python, _PEER, side.peer, case.model, default, *exports]
        else:
            values = [path / "values.f32" for path in exports]
            own = directory / f"{side.math}.json"
            own.write_text(json.dumps(config | {"model": config["model"] | {"math": side.math}}))
            words = [BENCH, case.task, own, side.threads, *values]
        yield list(map(str, words))


def _require_equal_outputs(processes: dict[Side, Process]) -> None:
    first, *others = processes
    expected = processes[first].answer["outputs"]
    tolerance = _OUTPUT_TOLERANCE * max(map(abs, expected))
    for side in others:
        outputs = processes[side].answer["outputs"]
        if not all(abs(a - b) <= tolerance for a, b in zip(outputs, expected, strict=True)):
            sys.exit(f"bench: {side.label} gives {outputs}, but {first.label} gives {expected}")


@contextlib.contextmanager
def started(case: Case, python: str, avx2: bool = False) -> Iterator[dict[Side, Process]]:
    """Yields the sides after their warm-up, pinned to the same core. Those with several threads get more cores."""
    cores = sorted(os.sched_getaffinity(0), reverse=True)
    processes = {}
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="nn-bench-")))
        for number, (side, command) in enumerate(zip(case.sides, _commands(case, directory, python), strict=True)):
            # The sides warm up at the same time. Each already has as many cores as later, because libraries count them.
            own_cores = [cores[(number + i) % len(cores)] for i in range(side.threads)]
            environment = _peer_environment(python) if side.peer else dict(os.environ)
            if avx2:
                environment |= workloads.AVX2
            process = subprocess.Popen(
                ["taskset", "-c", ",".join(map(str, own_cores)), *command],
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            processes[side] = Process(side.label, process, case.per_round)
            processes[side].send(case.warmup + (0 if side.peer else case.settling_steps))
        for side, each in processes.items():
            each.receive()
            each.pin(cores[: side.threads])
        if case.task == "infer":
            _require_equal_outputs(processes)
        yield processes
