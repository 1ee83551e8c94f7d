# SPDX-License-Identifier: MIT
"""A joiner's access to its user's Hugging Face cache, which it only reads, and to the hub.

The host names only a repository and a commit. The hub's address and the token are always this machine's own.
"""
import contextlib
import importlib.util
import os
import queue
import re
import threading
import urllib.parse
from collections import deque
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from ...errors import InputError
from ..net._link import Range, Unusable

HUB_NAME = "the Hugging Face Hub"
_NAME_PART = r"\w[\w.-]{0,95}"
_CHUNKS_MAX = 64  # that have arrived and are not written yet
_POLL_S, _TIMEOUT_S = 0.2, 10


class Revision(NamedTuple):
    repository: str
    commit: str


def parse_revision(repository: str, commit: str) -> Revision | None:
    """Both parts of the result are fit for a path and a URL. A model in a directory has no commit."""
    if not commit:
        return None
    is_name = re.fullmatch(rf"({_NAME_PART}/)?{_NAME_PART}", repository)
    if not is_name or not re.fullmatch(r"[0-9a-f]{40}", commit):
        raise InputError(f"the host names the model {repository!r:.100} at {commit!r:.50}; expected a name on "
                         f"{HUB_NAME} and a commit of 40 hexadecimal digits")
    return Revision(repository, commit)


def _client_settings() -> Any:
    """Returns None if the hub's client is not installed."""
    return importlib.util.find_spec("huggingface_hub") and importlib.import_module("huggingface_hub.constants")


def _in_cache(pattern: str) -> list[Path]:
    with contextlib.suppress(OSError):
        if settings := _client_settings():
            return sorted(Path(settings.HF_HUB_CACHE).absolute().glob(pattern))
    return []


def cached_blobs(digest: str) -> list[Path]:
    """The cache names a large file by its SHA-256, so the model's name does not matter."""
    return _in_cache(f"models--*/blobs/{digest}")


def cached_snapshots(revision: Revision) -> list[Path]:
    """Returns the repository's directories, that of the commit first. A cache without symbolic links has no blobs."""
    snapshots = _in_cache(f"models--{revision.repository.replace('/', '--')}/snapshots/*")
    return sorted(snapshots, key=lambda path: path.name != revision.commit)


def is_hub_allowed() -> bool:
    settings = _client_settings()
    return bool(settings) and not settings.HF_HUB_OFFLINE


def _response_chunks(url: str, offset: int) -> Iterator[bytes]:
    """The hub's client takes care of proxies, and drops the token when it is redirected to a different server."""
    client = importlib.import_module("huggingface_hub.utils")
    headers = {"Range": f"bytes={offset}-", "Accept-Encoding": "identity"}
    if token := client.get_token_to_send(None):
        headers["Authorization"] = f"Bearer {token}"
    with client.get_session().stream("GET", url, headers=headers, follow_redirects=True,
                                     timeout=_TIMEOUT_S) as response:
        status = response.status_code
        if status in (401, 403):
            raise Unusable(f"it answered {status}; a private or gated model needs `hf auth login` on this machine")
        if status == 200 and offset:
            raise Unusable("it cannot continue a partial file")
        if status not in (200, 206):
            raise Unusable(f"it answered {status}")
        yield from response.iter_raw()


def _range_chunks(url: str, offset: int, end: int) -> Iterator[bytes]:
    """Continues a download that breaks off, as long as each request brings something."""
    while offset < end:
        requested_offset, reason = offset, "its file is shorter than the host's"
        try:
            for chunk in _response_chunks(url, offset):
                yield chunk[:end - offset]
                offset += len(chunk)
                if offset >= end:
                    return
        except Unusable:
            raise
        except Exception as error:  # the client's HTTP library differs among its versions
            reason = f"the request failed with {type(error).__name__}"  # its text could quote the token
        if offset == requested_offset:
            raise Unusable(reason)


class HubLink:
    """Supplies ranges of files as a `Link` does. A thread makes the requests, so that no call waits for long."""

    peer = HUB_NAME

    def __init__(self, revision: Revision, names: Mapping[str, str]) -> None:
        """`names` has the repository's name for each hash."""
        importlib.import_module("huggingface_hub.utils")  # now, so that it does not count as the hub's time
        self._folder, self._names = f"{revision.repository}/resolve/{revision.commit}", names
        self._asked: deque[str] = deque()  # URLs whose download has not begun
        self._chunks: queue.Queue[bytes | Unusable] = queue.Queue(_CHUNKS_MAX)
        self._is_downloading = self._is_closed = False
        self._arrived = 0

    def _hand_over(self, item: bytes | Unusable) -> None:
        while not self._is_closed:
            with contextlib.suppress(queue.Full):
                self._chunks.put(item, timeout=_POLL_S)
                return

    def _download(self, url: str, offset: int, end: int) -> None:
        try:
            for chunk in _range_chunks(url, offset, end):
                self._hand_over(chunk)
                if self._is_closed:
                    return
        except Unusable as error:
            self._hand_over(error)

    def arrived_bytes(self) -> int:
        return self._arrived

    def ask(self, digest: str, wanted: Range) -> None:
        if wanted.len:
            path = urllib.parse.quote(f"{self._folder}/{self._names[digest]}")
            self._asked.append(f"{_client_settings().ENDPOINT}/{path}")

    def take(self, descriptor: int, left: Range) -> None:
        if not self._is_downloading:
            request = self._asked.popleft(), left.offset, left.offset + left.len
            threading.Thread(target=self._download, args=request, daemon=True).start()
            self._is_downloading = True
        try:
            chunk = self._chunks.get(timeout=_POLL_S)
        except queue.Empty:
            return
        if isinstance(chunk, Unusable):
            raise chunk
        self._arrived += len(chunk)
        while chunk:
            written = os.pwrite(descriptor, chunk, left.offset)
            chunk = chunk[written:]
            left.offset += written
            left.len -= written
        self._is_downloading = left.len > 0

    def close(self) -> None:
        self._is_closed = True
