# SPDX-License-Identifier: MIT
"""The part of `gradwire check` for built-in models: a tiny run must have the same weights on every device."""

import json
import subprocess
from pathlib import Path

import numpy as np

from .._coordinator import parse_event, write_config
from .._native import program
from .._owned import owned_options
from ._results import FAILED, PASSED, Verdict

_SAMPLES, _SIDE, _CLASSES = 40, 6, 3
_LIMIT_S = 300  # The driver compiles each kernel at its first use.
_DATA = {"images": "samples.npz", "labels": "samples.npz"}
_CONFIG = {
    "model": {
        "input": [1, _SIDE, _SIDE],
        "layers": [{"conv": 4, "kernel": 3}, "relu", {"max_pool": 2}, {"dense": 8}, "tanh", {"dense": _CLASSES}],
        "loss": "cross_entropy",
    },
    "data": {"train": _DATA, "test": _DATA},
    "train": {"epochs": 2, "batch": 16, "leaf": 4, "seed": 1, "optimizer": {"name": "adam", "lr": 0.01}},
}
_IN_USE, _GIVEN_UP = "computing on ", "computing on the CPU instead of "


class _RunError(Exception):
    """A run has not ended on its device."""


class EngineCheck:
    def __init__(self, directory: Path) -> None:
        self._directory = directory / "engine"
        self._directory.mkdir()
        images = np.random.default_rng(0).normal(size=(_SAMPLES, 1, _SIDE, _SIDE)).astype(np.float32)
        np.savez(self._directory / _DATA["images"], x=images, y=np.arange(_SAMPLES) % _CLASSES)
        self._config = write_config(self._directory, _CONFIG)
        self._cpu_hash = ""

    def _train(self, device: str, name: str, threads: int) -> tuple[str, str]:
        """Returns the hash of the weights, and the device's full name."""
        options = ["--standalone", "0", "--threads", str(threads), "--device", device, "--json"]
        try:
            done = subprocess.run(
                [program("coordinator"), "train", self._config, "--out", self._directory / name, *options],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_LIMIT_S,
                check=False,
                **owned_options(),
            )
        except subprocess.TimeoutExpired:
            raise _RunError(f"the run has not ended after {_LIMIT_S} s") from None
        lines = done.stderr.decode(errors="replace").splitlines()
        if done.returncode != 0:
            reason = lines[-1] if lines and done.returncode > 0 else f"the run has ended with status {done.returncode}"
            raise _RunError(reason.removeprefix("gradwire-coordinator: "))
        notes = [(parse_event(line) or {}).get("note", "") for line in lines]
        if given_up := [note.partition(_GIVEN_UP)[2] for note in notes if _GIVEN_UP in note]:
            raise _RunError(given_up[0])
        names = [note.removeprefix(_IN_USE) for note in notes if note.startswith(_IN_USE)]
        return json.loads(done.stdout)["weights_xxh3"], names[0] if names else device

    def on_cpu(self) -> Verdict:
        try:
            alone, shared = (self._train("cpu", f"threads-{threads}", threads)[0] for threads in (1, 2))
        except _RunError as error:
            return Verdict(FAILED, str(error))
        self._cpu_hash = alone
        if alone != shared:
            return Verdict(FAILED, f"the hash is {alone} with one thread, but {shared} with two")
        return Verdict(PASSED, f"a tiny model trains to the hash {alone}, with one thread and with two")

    def on_device(self, device: str) -> Verdict:
        """Call `on_cpu` first."""
        try:
            found, name = self._train(device, device.replace(":", "-"), 1)
        except _RunError as error:
            return Verdict(FAILED, str(error))
        if found != self._cpu_hash:
            return Verdict(FAILED, f"{name} trains to the hash {found}; the CPU's is {self._cpu_hash or 'missing'}")
        return Verdict(PASSED, f"{name} trains to the same hash")
