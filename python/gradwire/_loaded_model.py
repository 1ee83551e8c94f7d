# SPDX-License-Identifier: MIT
"""A model that is ready in this process. python/native/predict.h and evaluate.h describe the C functions."""

import contextlib
import ctypes
import enum
import functools
import json
import os
import resource
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from ctypes import POINTER, byref, c_bool, c_char_p, c_int, c_size_t, c_uint32, c_uint64, c_void_p
from typing import Any

import numpy as np
from numpy.typing import NDArray

from . import _cards
from ._coordinator import FilePath, Json, failure, to_json
from ._frames import FILE, FrameParts
from ._memory_file import memory_file
from ._messages import reword
from ._native import library
from ._owned import cpu_group_number
from ._sample_file import SampleFile
from ._test_set import DIRECTORY, TestSet, npy_header
from ._thread_limit import thread_limit
from ._waiting import call_interruptibly
from ._warnings import warn_caller, warning_in
from .errors import Error

_Report = ctypes.c_char * (16 << 10)  # COMPUTE_REPORT_MAX
_Receive = ctypes.CFUNCTYPE(None, c_char_p)
_SHORT_LOAD_LEN = 1 << 20  # bytes in memory that are loaded long before Ctrl-C must have its effect


class Result(enum.IntEnum):
    ANSWERS, SCORES, OUTPUTS = range(3)


class _Shape(ctypes.Structure):
    _fields_ = [("counts", c_size_t * len(Result)), ("has_classes", c_bool)]


class _Numbers(ctypes.Structure):
    _fields_ = [
        ("values", c_void_p),
        ("is_f64", c_bool),
        ("is_by_column", c_bool),
        ("rows", c_size_t),
        ("width", c_size_t),
        ("is_number", c_char_p),
    ]


class _Input(ctypes.Structure):
    _fields_ = [
        ("name", c_char_p),
        ("head", c_char_p),
        ("head_len", c_size_t),
        ("elements", c_void_p),
        ("elements_len", c_size_t),
        ("numbers", _Numbers),
        ("checks_values", c_bool),
    ]


class _Samples(ctypes.Structure):
    _fields_ = [
        ("data", c_void_p),
        ("count", c_uint64),
        ("done", c_uint64),
        ("renew_guard", c_void_p),
        ("is_worth_threads", c_bool),
        ("device", c_void_p),
        ("thread_limit", c_uint32),
        ("cpu_group", c_uint32),
        ("may_wait_for_card", c_bool),
    ]
    in_use: Future[None] | None = None  # by a call in a thread, which goes on after Ctrl-C

    def use_in_thread(self, call: Callable[[], int]) -> int:
        in_use = self.in_use = Future()

        def run() -> int:
            try:
                return call()
            finally:
                in_use.set_result(None)

        code = call_interruptibly(run)
        self.in_use = None
        return code


@functools.cache
def _api() -> ctypes.CDLL:
    api, samples = library("gradwire_compute"), POINTER(_Samples)
    api.gradwire_compute_model_open.argtypes = POINTER(c_void_p), c_char_p, c_char_p, POINTER(_Shape), c_char_p
    api.gradwire_compute_model_free.argtypes = (c_void_p,)
    api.gradwire_compute_device_new.argtypes = POINTER(c_void_p), c_void_p, c_char_p, c_char_p
    api.gradwire_compute_device_free.argtypes = (c_void_p,)
    api.gradwire_compute_device_is_ready.argtypes = (c_void_p,)
    api.gradwire_compute_device_is_ready.restype = c_bool
    api.gradwire_compute_device_require.argtypes = c_void_p, c_void_p, c_char_p
    api.gradwire_compute_samples_open.argtypes = samples, c_void_p, POINTER(_Input), c_char_p
    api.gradwire_compute_samples_close.argtypes = (samples,)
    api.gradwire_compute_predict.argtypes = c_void_p, samples, c_void_p, c_int, c_char_p
    api.gradwire_compute_evaluate.argtypes = c_void_p, samples, c_void_p, _Receive, c_char_p
    api.gradwire_compute_model_free.restype = api.gradwire_compute_samples_close.restype = None
    api.gradwire_compute_device_free.restype = None
    return api


@contextlib.contextmanager
def _path_of(content: bytes) -> Iterator[bytes]:
    limit = resource.getrlimit(resource.RLIMIT_FSIZE)[0]
    if limit != resource.RLIM_INFINITY and len(content) > limit:
        raise Error(f"loading the model takes a file of {len(content)} bytes in memory, but ulimit -f allows {limit}")
    with open(memory_file("model"), "wb") as file:
        file.write(content)
        file.flush()
        yield b"/proc/self/fd/%d" % file.fileno()


def _notes(code: int, report: bytes) -> list[str]:
    """Raises the error instead if the call has failed."""
    text = report.decode(errors="replace")
    if code != 0:
        raise failure(code, text, [DIRECTORY])
    return [reword(note, [DIRECTORY]) for note in text.splitlines()]


def _array_input(array: NDArray[Any]) -> _Input:
    head = npy_header(array)
    return _Input(b"x", head, len(head), array.ctypes.data, array.nbytes)


def _frame_input(frame: FrameParts) -> _Input:
    matrix = frame.numbers
    numbers = _Numbers(
        matrix.ctypes.data,
        matrix.itemsize == 8,
        not matrix.flags.c_contiguous,
        len(matrix),
        len(frame.is_number),
        frame.is_number,
    )
    return _Input(FILE.encode(), frame.text, len(frame.text), None, 0, numbers)


def _free(handle: c_void_p, devices: dict[str | None, c_void_p], pid: int) -> None:
    if os.getpid() == pid:  # In the child of a fork, a thread of the parent may hold the model's lock.
        for device in devices.values():
            _api().gradwire_compute_device_free(device)
        _api().gradwire_compute_model_free(handle)


def _close_later(samples: _Samples, _borrowed: object, _call: object) -> None:
    _api().gradwire_compute_samples_close(samples)
    samples.in_use = None


def _with_usual_names(report: bytes, config_path: bytes, weights_path: bytes | None = None) -> bytes:
    for path, name in (config_path, "config.json"), (weights_path, "model.safetensors"):
        if path:
            report = report.replace(path + b":", f"{DIRECTORY}/{name}:".encode())
    return report


def check_layers(config: Json) -> None:
    """Raises InputError unless its model can be built."""
    report = _Report()
    with _path_of(to_json(config).encode()) as path:
        code = _api().gradwire_compute_model_open(None, path, None, None, report)
    _notes(code, _with_usual_names(report.value, path))


class LoadedModel:
    """Threads may share it, but the child of a fork needs its own."""

    def __init__(self, config: Json, weights: bytes) -> None:
        self._handle, shape, report = c_void_p(), _Shape(), _Report()
        self._devices: dict[str | None, c_void_p] = {}  # An open one keeps the weights for the next prediction.
        with _path_of(to_json(config).encode()) as config_path, _path_of(weights) as weights_path:
            code = _api().gradwire_compute_model_open(byref(self._handle), config_path, weights_path, shape, report)
        if code == 0:
            finalizer = weakref.finalize(self, _free, self._handle, self._devices, os.getpid())
            finalizer.atexit = False  # A daemon thread may still use it.
        self._notes = _notes(code, _with_usual_names(report.value, config_path, weights_path))
        self._counts: list[int] = list(shape.counts)  # of a sample's values, for each Result
        self.answer_count, self.score_count = self._counts[Result.ANSWERS], self._counts[Result.SCORES]
        self.has_classes: bool = shape.has_classes

    def _require(self, device: str | None, report: ctypes.Array[ctypes.c_char]) -> c_void_p:
        """Returns the handle of that choice. A named device is then open and has passed its proof."""
        api, text = _api(), None if device is None else _cards.text_of(device).encode()
        if device not in self._devices:
            new = c_void_p()
            if code := api.gradwire_compute_device_new(byref(new), self._handle, text, report):
                _notes(code, report.value)
            if self._devices.setdefault(device, new) is not new:  # A different thread was first.
                api.gradwire_compute_device_free(new)
        chosen = self._devices[device]
        if not api.gradwire_compute_device_is_ready(chosen):
            if code := call_interruptibly(lambda: api.gradwire_compute_device_require(chosen, self._handle, report)):
                _notes(code, report.value)
        return chosen

    def _compute(self, samples: _Samples, device: c_void_p, kind: Result, notes: list[str]) -> NDArray[np.float32]:
        out = np.empty((samples.count, self._counts[kind]), np.float32)
        report = _Report()
        samples.device = device
        if samples.is_worth_threads:
            samples.thread_limit, samples.cpu_group = thread_limit() or 0, cpu_group_number()

        def next_part() -> int:
            code: int = _api().gradwire_compute_predict(self._handle, samples, out.ctypes.data, kind, report)
            return code

        while samples.done < samples.count:  # Python handles signals between the calls.
            code = samples.use_in_thread(next_part) if samples.may_wait_for_card else next_part()
            if code or report.value:
                notes = notes + _notes(code, report.value)
        for note in dict.fromkeys(self._notes + notes):
            warn_caller(warning_in(note) or note)
        return out

    def predict(
        self, x: NDArray[Any] | FrameParts, kind: Result, check_values: bool, device: str | None
    ) -> NDArray[np.float32]:
        """Returns the scores or the answers of each sample. An array must be contiguous."""
        api, samples, report = _api(), _Samples(), _Report()
        chosen = self._require(device, report)
        given = _frame_input(x) if isinstance(x, FrameParts) else _array_input(x)
        given.checks_values = check_values
        try:
            code = api.gradwire_compute_samples_open(samples, self._handle, given, report)
            return self._compute(samples, chosen, kind, _notes(code, report.value))
        finally:
            if samples.in_use:
                samples.in_use.add_done_callback(functools.partial(_close_later, samples, (self, x, given)))
            else:
                api.gradwire_compute_samples_close(samples)

    @contextlib.contextmanager
    def _samples_of(self, file: SampleFile) -> Iterator[_Samples]:
        """They are not open yet. Both are closed at the end, or after a call that has outlasted Ctrl-C."""
        samples = _Samples()

        def close(call: object) -> None:
            _close_later(samples, self, call)
            file.close()

        try:
            yield samples
        finally:
            file.abandon()
            if samples.in_use:
                samples.in_use.add_done_callback(close)
            else:
                close(None)

    def predict_file(self, path: FilePath, kind: Result, check_values: bool, device: str | None) -> NDArray[np.float32]:
        """As `predict`, for a file or folder."""
        report = _Report()
        chosen = self._require(device, report)
        file = SampleFile(path, check_values)
        with self._samples_of(file) as samples:
            code = samples.use_in_thread(lambda: file.open(samples, self._handle, report))
            return self._compute(samples, chosen, kind, _notes(code, file.bad_images + report.value))

    def _score(self, samples: _Samples, outputs: NDArray[np.float32]) -> Json:
        report = _Report()
        texts: list[bytes] = []

        def score() -> int:
            receive = _Receive(texts.append)  # A Python function would swallow a Ctrl-C.
            code: int = _api().gradwire_compute_evaluate(self._handle, samples, outputs.ctypes.data, receive, report)
            return code

        _notes(samples.use_in_thread(score) if samples.is_worth_threads else score(), report.value)
        return dict(json.loads(texts[0].decode(errors="replace")))

    def evaluate(self, test: TestSet, check_values: bool, device: str | None) -> Json:
        """Returns the report of the command `eval`."""
        report = _Report()
        chosen = self._require(device, report)
        file = SampleFile(test, check_values)

        def load() -> int:
            if not test.needs_config:
                return file.open(samples, self._handle, report)
            with _path_of(to_json(test.sections).encode()) as test.config:
                return file.open(samples, self._handle, report)

        with self._samples_of(file) as samples:
            is_short = not test.has_files and test.memory_len <= _SHORT_LOAD_LEN
            code = load() if is_short else samples.use_in_thread(load)
            notes = _notes(code, file.bad_images + _with_usual_names(report.value, test.config))
            return self._score(samples, self._compute(samples, chosen, Result.OUTPUTS, notes))
