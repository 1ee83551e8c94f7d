# SPDX-License-Identifier: MIT
"""The host's other ways to supply its model: the revision on the hub, and the shards' 4-bit form.

A shard is converted only once a machine asks for it, in a child process, and stays in the cache for later runs.
"""
import contextlib
import hashlib
import json
import secrets
import shutil
import threading
from pathlib import Path
from typing import Any

from ..._cache import cache_directory, cache_path
from ..._eviction import Lease
from ..._hosting.files._hub_files import Revision
from ..._hosting.files._manifest import (
    MODEL_FOLDER,
    Entry,
    Manifest,
    entry_of,
    holds,
    model_shards,
    offer,
    parse_manifest,
)
from ..._hosting.local._machine import installed_version, own_version
from ..._hosting.local._processes import POLL_S, inherited_environment
from ..._hosting.local._worker import Worker
from ..._hosting.net._link import Link
from ..._json_files import read_object, write_object
from ..._shares import replace_file
from ..._terminal import log, size_text
from ...errors import Error
from ._directory import OFFLINE
from ._member_program import lasting_objects

_CONFIG = f"{MODEL_FOLDER}config.json"
_THREADS_MAX = 4  # since the host's members train meanwhile
_SIZE_SHARE_MAX = 0.9  # of the original; a shard that holds mostly embeddings is not worth a copy


class _Converter:
    """Lives in the child process, which can be killed during a long call."""

    def __init__(self, files: Path, with_experts: bool) -> None:
        with lasting_objects():
            import torch

            from ...torch._lm._packing import Packing

        torch.set_num_threads(min(torch.get_num_threads(), _THREADS_MAX))
        self._files, self._packing = files, Packing(files / MODEL_FOLDER, with_experts=with_experts)

    def size(self, name: str) -> int:
        return self._packing.size(name.removeprefix(MODEL_FOLDER))

    def write(self, name: str, original: Entry, target: Path) -> Entry:
        self._packing.write(name.removeprefix(MODEL_FOLDER), target)
        if not holds(self._files / name, original):
            raise Error(f"{name} has changed since the run began")
        return entry_of(target)


class _Conversions:
    """The shards of one job that are ready in 4 bits, and a thread that adds those that have been asked for."""

    def __init__(self, manifest: Manifest, files: Path, offered: Path, *, with_experts: bool) -> None:
        self._manifest, self._files, self._offered = manifest, files, offered
        self._with_experts = with_experts
        self._lease = Lease()
        self._lock = threading.Lock()  # for all that follows
        self._ready: Manifest = {}
        self._queue: list[str] = []  # the first is being converted
        self._unasked = set(model_shards(manifest))
        self._running: tuple[threading.Thread, Worker] | None = None
        self._is_closed = False

    def _record(self, name: str) -> Path:
        """Returns the file that names the result of a conversion. The versions decide which weights get 4 bits."""
        versions = [own_version(), installed_version("transformers"), installed_version("bitsandbytes")]
        inputs = json.dumps([name, self._manifest[name], self._manifest[_CONFIG], versions, self._with_experts])
        return cache_directory() / "packed" / f"{hashlib.sha256(inputs.encode()).hexdigest()}.json"

    def _publish(self, name: str, entry: Entry) -> None:
        """An entry that is the original's says that the shard travels as it is."""
        if entry != self._manifest[name]:
            offer(self._offered, entry, cache_path(entry.digest))
        with self._lock:
            self._ready[name] = entry
            self._unasked.discard(name)

    def find_earlier(self) -> None:
        for name, original in model_shards(self._manifest).items():
            with contextlib.suppress(OSError, Error, KeyError):  # then it is converted again
                entry = parse_manifest(read_object(self._record(name)), allows_code=False)[name]
                with self._lock:
                    if self._is_closed:
                        return
                    self._lease.keep([entry.digest])
                if entry == original or holds(cache_path(entry.digest), entry):
                    self._publish(name, entry)

    def _convert(self, converter: _Converter, name: str) -> Entry:
        original, size = self._manifest[name], converter.size(name)
        if size > _SIZE_SHARE_MAX * original.size:
            return original
        partial = cache_path(secrets.token_hex(32)).with_suffix(".partial")
        self._lease.reserve({partial.stem: size})
        if size > shutil.disk_usage(partial.parent).free:
            raise Error(f"{partial.parent} has no space for {size_text(size)}; GRADWIRE_CACHE chooses a different "
                        "directory")
        log(f"converting {name} to 4 bits for the other machines: {size_text(size)} instead of "
            f"{size_text(original.size)}")
        try:
            entry = converter.write(name, original, partial)
            self._lease.keep([entry.digest])
            partial.chmod(0o400)
            replace_file(partial, cache_path(entry.digest))
        finally:
            partial.unlink(missing_ok=True)
        return entry

    def _work_through_queue(self, worker: Worker) -> None:
        converter = worker.create(_Converter, self._files, self._with_experts)
        while True:
            name = self._queue[0]
            entry, record = self._convert(converter, name), self._record(name)
            record.parent.mkdir(parents=True, exist_ok=True)
            write_object(record, {name: entry})
            self._publish(name, entry)
            with self._lock:
                del self._queue[0]
                if not self._queue:
                    self._running = None
                    return

    def _work(self, worker: Worker) -> None:
        with contextlib.closing(worker):
            try:
                self._work_through_queue(worker)
            except (Error, OSError) as error:
                if not self._is_closed and self._offered.exists():  # the directory goes when the run has finished
                    log(f"warning: the model's original files travel, since converting them to 4 bits failed: {error}")
                with self._lock:
                    self._ready = model_shards(self._manifest) | self._ready
                    self._unasked, self._queue, self._running = set(), [], None

    def lacks_any(self, names: list[str]) -> bool:
        with self._lock:
            return not self._unasked.isdisjoint(names)

    def request(self, names: list[str]) -> None:
        with self._lock:
            self._queue += [name for name in dict.fromkeys(names) if name in self._unasked]
            self._unasked.difference_update(names)
            if self._queue and not self._running and not self._is_closed:
                environment = {**inherited_environment(), **OFFLINE, "CUDA_VISIBLE_DEVICES": ""}
                worker = Worker("converts the model", environment)
                thread = threading.Thread(target=self._work, args=[worker], daemon=True)
                self._running = thread, worker
                thread.start()

    def ready(self, awaited: list[str]) -> Manifest | None:
        """Returns None while all the awaited shards are still in the queue."""
        with self._lock:
            return None if awaited and set(awaited) <= set(self._queue) else dict(self._ready)

    def close(self) -> None:
        with self._lock:
            self._is_closed, running = True, self._running
        if running:
            thread, worker = running
            worker.kill()
            thread.join()
        self._lease.close()


class ModelOffer:
    """`answer` runs on the connections' threads."""

    def __init__(self, files: Path, offered: Path) -> None:
        """The directory `files` has the job's files under their names, once there is a job."""
        self._files, self._offered = files, offered
        self._lock = threading.Lock()
        self._conversions: _Conversions | None = None
        self.revision = Revision("", "")
        self.is_host_loading = False  # a conversion would compete with it for the cores and the disk

    def _open_conversions(self, settings: dict[str, Any], manifest: Manifest) -> _Conversions | None:
        if settings.get("precision") != "nf4":
            return None
        with self._lock, contextlib.suppress(OSError):  # the files go when the run has finished
            if not self._conversions and not read_object(self._files / _CONFIG).get("quantization_config"):
                with_experts = bool(settings.get("quantizes_experts"))
                self._conversions = _Conversions(manifest, self._files, self._offered, with_experts=with_experts)
                self._conversions.find_earlier()
        return self._conversions

    def answer(self, link: Link, names: list[str], job: tuple[dict[str, Any], Manifest] | None) -> None:
        """Answers the message "locate", which asks for the 4-bit form of the shards with these names."""
        conversions = self._open_conversions(*job) if job else None
        packed: Manifest | None = {}
        if conversions:
            while self.is_host_loading and conversions.lacks_any(names):
                link.poll(POLL_S)
            conversions.request(names)
            while (packed := conversions.ready(names)) is None:
                link.poll(POLL_S)  # raises if the joiner has gone
        link.send("located", **self.revision._asdict(), converts=conversions is not None, packed=packed)
        link.receive()  # waits for the joiner to close, so that the answer is not cut off on a busy link

    def close(self) -> None:
        if self._conversions:
            self._conversions.close()
