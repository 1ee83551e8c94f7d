# SPDX-License-Identifier: MIT
"""Limits and signal handlers of the caller's process, also those that are set after its first call.

A cgroup is imitated by files in a mount namespace. Nothing enforces it, so the cases read the peak of memory.
"""

import contextlib
import faulthandler
import gc
import os
import re
import resource
import signal
import subprocess
import sys
import tempfile
import unittest
import warnings
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import numpy as np
from service import main

# isort: split
import gradwire
from gradwire import _loaded_model, layers

MIB = 1 << 20
SKIPPED = 77
expect = unittest.TestCase()
rng = np.random.default_rng(1)
same = np.testing.assert_array_equal


def status_len(key: str) -> int:
    return int(re.search(rf"{key}:\s*(\d+)", Path("/proc/self/status").read_text())[1]) << 10


def status_of_child(run: Callable[[], object]) -> int:
    """Runs it in a forked child, which the kernel ends if it spins. A signal gives a negative status."""
    pid = os.fork()
    if pid == 0:
        try:
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
            resource.setrlimit(resource.RLIMIT_CPU, (20, 20))
            run()
        except BaseException:
            sys.excepthook(*sys.exc_info())
            os._exit(1)
        os._exit(0)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def saved_model(shape: list[int], hidden: list[object]) -> np.ndarray:
    """Writes `model.safetensors`, and returns samples for it."""
    x = rng.integers(0, 256, (2, *shape), "u1")
    model = gradwire.Model(shape, [*hidden, layers.dense(2)])
    model.fit(x, np.array([0, 1]), epochs=1, batch=2)
    model.save("model.safetensors")
    return x


def later_address_limits() -> None:
    """OpenBLAS would retry for ever to map the buffer of a second thread."""
    rows = rng.integers(-9, 10, (700, 200)).astype("f4")
    np.save("rows.npy", rows)
    product, best = rows @ rows.T, gradwire.nearest(rows[:50], rows, top=3)[0]

    def compute(kind: int, key: str, spare_mib: int) -> None:
        with ThreadPoolExecutor(2) as threads:
            list(threads.map(os.sched_getaffinity, [0] * 8))  # Their stacks come before the limit.
            resource.setrlimit(kind, (status_len(key) + spare_mib * MIB,) * 2)
            same(gradwire.matmul(rows, rows.T), product)
            same(gradwire.matmul(np.load("rows.npy", mmap_mode="r"), rows.T), product)
            same(gradwire.nearest(rows, rows, top=3)[0][:50], best)
            for found in threads.map(lambda _: gradwire.matmul(rows[:70], rows[:70].T), range(200)):
                same(found, product[:70, :70])

    for kind, key in (resource.RLIMIT_AS, "VmSize"), (resource.RLIMIT_DATA, "VmData"):
        for spare_mib in 100, 700:
            assert status_of_child(lambda: compute(kind, key, spare_mib)) == 0, (key, spare_mib)  # noqa: B023


def limit_on_files() -> None:
    x = saved_model([4], [])
    model = gradwire.Model.load("model.safetensors")

    def compute() -> None:
        resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100))
        with expect.assertRaisesRegex(gradwire.Error, "OpenBLAS.*ulimit -f"):
            gradwire.matmul(np.eye(2), np.eye(2))
        with expect.assertRaisesRegex(gradwire.Error, "ulimit -f allows 100"):
            model.predict(x)

    assert status_of_child(compute) == 0


def set_cgroup_limit(limit: object) -> None:
    for name in "memory.max", "memory/memory.limit_in_bytes":
        Path("/sys/fs/cgroup", name).write_text(f"{limit}\n")


def ensemble() -> None:
    """Each model's activations take about 20 MiB."""
    x = saved_model([1, 200, 200], [layers.conv(64, 1), "relu", layers.conv(64, 3, pad=1, groups=64), "global_pool"])
    models = [gradwire.Model.load("model.safetensors") for _ in range(12)]
    for model in models:
        expect.assertRaises(gradwire.InputError, model.predict, x[:, :, :1])  # That loads it.
    np.empty(31 * MIB, "u1")  # Once it has freed a block of this size, glibc keeps smaller ones.
    before_len = status_len("RssAnon")
    expected = models[0].predict_proba(x)
    limit = status_len("VmHWM") + 110 * MIB
    set_cgroup_limit(limit)
    with ThreadPoolExecutor(6) as threads:
        for each in map, threads.map:
            for found in each(lambda model: model.predict_proba(x), models):
                same(found, expected)
    assert status_len("VmHWM") < limit, (status_len("VmHWM") - limit) / MIB
    del models, model
    gc.collect()
    assert status_len("RssAnon") < before_len + 15 * MIB, "the heaps of the threads keep activations"


def models_share_a_later_cgroup_limit() -> None:
    Path("cgroup/memory").mkdir(parents=True)
    mounted = ["unshare", "-rm", "sh", "-c", 'mount --bind cgroup /sys/fs/cgroup && exec "$@"', "sh"]
    if subprocess.run([*mounted, "true"], check=False).returncode != 0:
        sys.exit(SKIPPED)
    subprocess.run([*mounted, sys.executable, "-B", __file__, "ensemble"], check=True)


def later_signal_handlers() -> None:
    x = np.tile(saved_model([4], []), (3000, 1))
    model, api = gradwire.Model.load("model.safetensors"), _loaded_model._api()
    compute = api.gradwire_compute_predict

    def predict_cut_file(meanwhile: Callable[[], object] = lambda: None) -> None:
        def cut_and_compute(*arguments: object) -> int:
            meanwhile()
            os.truncate("x.npy", 0)
            return compute(*arguments)

        np.save("x.npy", x)
        with mock.patch.object(api, "gradwire_compute_predict", cut_and_compute):
            expect.assertRaisesRegex(gradwire.Error, "was modified", model.predict, "x.npy")

    def touch_own_cut_file() -> None:
        np.save("own.npy", x)
        mapped = np.load("own.npy", mmap_mode="r")
        os.truncate("own.npy", 0)
        mapped.sum()

    def crash_with_faulthandler(is_enabled_in_call: bool, is_disabled: bool, crashes_in_call: bool) -> None:
        with open("log", "w") as log:
            predict_cut_file()
            if not is_enabled_in_call:
                faulthandler.enable(log)
            predict_cut_file(lambda: faulthandler.enable(log))
            predict_cut_file()
            if is_disabled:
                faulthandler.disable()
            print("has survived", file=log, flush=True)
            if crashes_in_call:
                predict_cut_file(touch_own_cut_file)
            else:
                touch_own_cut_file()

    for choices in np.ndindex(2, 2, 2):
        assert status_of_child(lambda: crash_with_faulthandler(*choices)) == -signal.SIGBUS, choices  # noqa: B023
        log, is_disabled = Path("log").read_text(), choices[1]
        assert "has survived" in log, choices
        assert log.count("Fatal Python error: Bus error") == (0 if is_disabled else 1), (choices, log)

    handled = []
    signal.signal(signal.SIGBUS, lambda *_: handled.append(True))
    predict_cut_file(lambda: signal.raise_signal(signal.SIGBUS))
    signal.raise_signal(signal.SIGBUS)
    assert len(handled) == 2


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        main(later_address_limits, limit_on_files, ensemble, models_share_a_later_cgroup_limit, later_signal_handlers)
