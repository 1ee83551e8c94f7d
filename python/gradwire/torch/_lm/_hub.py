# SPDX-License-Identifier: MIT
"""Fetches the files of one commit from the Hugging Face Hub, and tells a missing file from a failed request."""
import re
from pathlib import Path
from typing import Any

from ...errors import InputError

_COMMIT = re.compile(r"[0-9a-f]{40}")
_REASON_MAX = 400  # characters
_LISTING_TIMEOUT_S = 10
_ADVICE = {
    401: "check the name; a private or gated {0} needs `hf auth login` or HF_TOKEN",
    403: "accept the {0}'s terms on its page, and check that your token may read gated {0}s",
    404: "check the name and the revision",
}
_REPEAT = "the same command tries again"


def _causes(error: BaseException) -> list[BaseException]:
    """Returns the error and its causes. The hub's client wraps most failures in one about its cache."""
    chain = [error]
    while (cause := chain[-1].__cause__) and cause not in chain:
        chain.append(cause)
    return chain


def _response(error: BaseException) -> Any:
    """Returns the HTTP response that led to the error, or None."""
    responses = (getattr(cause, "response", None) for cause in _causes(error))
    return next((response for response in responses if response is not None), None)


def _one_line(reason: object) -> str:
    return " ".join(str(reason).split())[:_REASON_MAX]


def explain_failure(error: Exception, noun: str = "model") -> str:
    from huggingface_hub.errors import HFValidationError, LocalEntryNotFoundError

    if (response := _response(error)) is not None:
        reason = response.headers.get("X-Error-Message") or response.reason_phrase
        advice = _ADVICE.get(response.status_code, _REPEAT).format(noun)
        return f"it answered {response.status_code} ({_one_line(reason)}); {advice}"
    if isinstance(error, HFValidationError):
        return "that is not a valid name there"
    if isinstance(error, LocalEntryNotFoundError):
        return f"it cannot be reached, and the file is not cached ({_one_line(error.__cause__ or error)})"
    return f"the download broke off ({_one_line(error) or type(error).__name__}); {_REPEAT}"


class Repository:
    """The first file that is found fixes the commit, so a branch that moves cannot mix two versions of a model."""

    def __init__(self, name: str, revision: str | None, *, downloads: bool) -> None:
        self._name, self._revision, self._downloads = name, revision, downloads
        self._is_reachable = True

    @property
    def commit(self) -> str | None:
        return self._revision if _COMMIT.fullmatch(self._revision or "") else None

    def _cache_entry(self, file: str) -> object:
        """Returns a path as a string, None if the cache does not know, or a marker if the commit has no such file."""
        from huggingface_hub import try_to_load_from_cache

        return try_to_load_from_cache(self._name, file, revision=self.commit) if self.commit else None

    def is_cached(self, file: str) -> bool:
        return isinstance(self._cache_entry(file), str)

    def sizes(self) -> dict[str, int]:
        """Returns those of the commit's files, by name. Offline, or at a mirror that lists none, it returns nothing."""
        from huggingface_hub import model_info

        try:
            info = model_info(self._name, revision=self._revision, timeout=_LISTING_TIMEOUT_S, files_metadata=True)
        except Exception:  # as in `find`
            return {}
        return {file.rfilename: file.size or 0 for file in info.siblings or ()}

    def _fetch(self, file: str, *, is_optional: bool) -> Path | None:
        from huggingface_hub import hf_hub_download
        from huggingface_hub.errors import EntryNotFoundError, LocalEntryNotFoundError

        if (entry := self._cache_entry(file)) is not None:
            return Path(entry) if isinstance(entry, str) else None
        uses_network = self._downloads and (self._is_reachable or not is_optional)
        try:
            return Path(hf_hub_download(self._name, file, revision=self._revision, local_files_only=not uses_network))
        except LocalEntryNotFoundError as error:
            if uses_network and (not is_optional or _response(error) is not None):
                raise
            self._is_reachable = False
            return None
        except EntryNotFoundError:
            return None

    def find(self, file: str, *, is_optional: bool) -> Path | None:
        """Returns None if there is no such file. Offline, an optional file that is not cached counts as absent."""
        try:
            path = self._fetch(file, is_optional=is_optional)
        except Exception as error:  # the client's HTTP and Xet libraries have no common base class
            if self.commit and getattr(_response(error), "status_code", None) == 404:
                return None  # a mirror does not mark a missing file as the hub does
            subject = f"{file} of {self._name}" if self.commit else f"{self._name} is no directory, and its {file}"
            reason = explain_failure(error)
            raise InputError(f"{subject} cannot be downloaded from the Hugging Face Hub: {reason}") from None
        if path:
            self._revision = path.parent.name  # the cache has snapshots/COMMIT/FILE
        return path
