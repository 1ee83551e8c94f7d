# SPDX-License-Identifier: MIT
"""Sends one HTTP request to a model's server.

The records and the key go only to the address that the user has given: no redirect or proxy is followed.
"""

import contextlib
import email.utils
import http.client
import os
import re
import time
import urllib.parse
from typing import NamedTuple

from ..._terminal import printable
from ...errors import InputError, PeerError

KEY_VARIABLE = "GRADWIRE_API_KEY"
COMPLETIONS = "/chat/completions"
_CONNECT_S, _REPLY_S = 10, 600  # a server may have to load the model first
_REPLY_BYTES_MAX = 8 << 20


class NoReply(PeerError):
    """The connection has failed or timed out."""


class Response(NamedTuple):
    status: int
    body: bytes
    retry_after_s: float = 0


def parse_url(text: str) -> urllib.parse.SplitResult:
    """The result's path is the root of the interface, usually /v1."""
    with contextlib.suppress(ValueError):
        url = urllib.parse.urlsplit(text if "://" in text else f"http://{text}")
        has_address = url.hostname and url.hostname.encode("idna") and url.port != 0 and url.username is None
        if re.fullmatch(r"[!-~]+", text) and url.scheme in ("http", "https") and has_address and not url.query:
            path = url.path.rstrip("/")
            return url._replace(path=path.removesuffix(COMPLETIONS) if path else "/v1", fragment="")
    raise InputError(
        "--url is not valid; expected an address such as http://localhost:11434, without a query or a password "
        f"(a key goes in {KEY_VARIABLE})"
    )


def _timestamp(text: str) -> float | None:
    with contextlib.suppress(ValueError, OverflowError, IndexError):
        if parts := email.utils.parsedate_tz(text):
            return float(email.utils.mktime_tz(parts))
    return None


def parse_retry_after(text: str, server_date: str) -> float:
    """Takes seconds or a date (RFC 9110, 10.2.3). A date is relative to the server's clock, if it has sent that."""
    if re.fullmatch(r"[0-9]+(\.[0-9]*)?", text.strip()):
        return float(text.strip())
    moment = _timestamp(text)
    return max(0, moment - (_timestamp(server_date) or time.time())) if moment else 0


class Endpoint:
    def __init__(self, url: str, key: str | None = None) -> None:
        """Without `key`, it takes that of the environment."""
        self.url = parse_url(url)
        self.has_connected = False
        self._headers = {"Content-Type": "application/json"}
        if key := os.environ.get(KEY_VARIABLE) if key is None else key:
            if not re.fullmatch(r"[!-~]+", key):
                raise InputError(f"{KEY_VARIABLE} is not valid; expected printable ASCII without spaces")
            self._headers["Authorization"] = f"Bearer {key}"

    def request(self, path: str, body: bytes | None = None) -> Response:
        url = self.url
        kind = http.client.HTTPSConnection if url.scheme == "https" else http.client.HTTPConnection
        try:
            with contextlib.closing(kind(url.netloc, timeout=_CONNECT_S)) as connection:
                connection.connect()
                self.has_connected = True
                connection.sock.settimeout(_REPLY_S if body else _CONNECT_S)
                connection.request("POST" if body else "GET", url.path + path, body, self._headers)
                with connection.getresponse() as response:
                    reply = response.read(_REPLY_BYTES_MAX + 1)
                    if response.length and len(reply) <= _REPLY_BYTES_MAX:
                        raise http.client.IncompleteRead(reply, response.length)
        except (OSError, ValueError, http.client.HTTPException) as error:
            reason = printable(str(error))
            raise NoReply(f"no reply from {url.geturl()}{path}: {reason}; check --url and the server") from None
        if len(reply) > _REPLY_BYTES_MAX:
            raise PeerError(f"the reply of {url.geturl()}{path} exceeds the limit of {_REPLY_BYTES_MAX >> 20} MiB")
        wait_s = parse_retry_after(response.getheader("Retry-After", ""), response.getheader("Date", ""))
        return Response(response.status, reply, wait_s)
