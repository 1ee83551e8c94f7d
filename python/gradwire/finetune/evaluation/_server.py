# SPDX-License-Identifier: MIT
"""Asks a model behind a server with OpenAI's interface, such as Ollama or llama-server.

The records and the key go only to the address that the user has given: no redirect or proxy is followed.
"""

import contextlib
import http.client
import json
import os
import re
import urllib.parse
from collections.abc import Iterator, Sequence
from http import HTTPStatus
from multiprocessing.pool import ThreadPool
from typing import Any

from ..._terminal import printable
from ...errors import InputError, PeerError
from ..data._values import Conversation, Message
from ._measures import Answer, canonical_json

_KEY_VARIABLE = "GRADWIRE_API_KEY"
_COMPLETIONS = "/chat/completions"
_PARALLEL_REQUESTS = 4
_CONNECT_S, _REPLY_S = 10, 600  # a server may have to load the model first
_REPLY_BYTES_MAX = 8 << 20
_MALFORMED = (ValueError, LookupError, TypeError, AttributeError, RecursionError)


def parse_url(text: str) -> urllib.parse.SplitResult:
    """The result's path is the root of the interface, usually /v1."""
    with contextlib.suppress(ValueError):
        url = urllib.parse.urlsplit(text if "://" in text else f"http://{text}")
        has_address = url.hostname and url.hostname.encode("idna") and url.port != 0 and url.username is None
        if re.fullmatch(r"[!-~]+", text) and url.scheme in ("http", "https") and has_address and not url.query:
            path = url.path.rstrip("/")
            return url._replace(path=path.removesuffix(_COMPLETIONS) if path else "/v1", fragment="")
    raise InputError(
        "--url is not valid; expected an address such as http://localhost:11434, without a query or a password "
        f"(a key goes in {_KEY_VARIABLE})"
    )


def _text_of(message: Message) -> str:
    """A call of a tool becomes a line of JSON, in one spelling."""
    lines = [] if message.get("content") in (None, "") else [message["content"]]
    for call in message.get("tool_calls") or ():
        function = call.get("function", call)
        arguments = function.get("arguments")
        if isinstance(arguments, str) and canonical_json(arguments):
            arguments = json.loads(arguments)
        lines.append(json.dumps({"name": function.get("name"), "arguments": arguments}, sort_keys=True))
    return "\n".join(lines)


def _excerpt(body: bytes) -> str:
    return printable(body.decode(errors="replace").strip())


def parse_completion(body: bytes) -> tuple[str, bool]:
    """Returns the answer, and whether it was cut off."""
    try:
        choice = json.loads(body)["choices"][0]
        return _text_of(choice["message"]), choice.get("finish_reason") == "length"
    except _MALFORMED:
        raise PeerError(f"the server replied `{_excerpt(body)}`; expected JSON with choices[0].message") from None


def parse_models(body: bytes) -> list[str]:
    """Returns nothing for a server that does not list its models."""
    try:
        return [model["id"] for model in json.loads(body)["data"] if isinstance(model["id"], str)]
    except _MALFORMED:
        return []


def _for_request(message: Message) -> Message:
    """Chat templates take a call's arguments as an object, and the interface as text."""
    sent: Message = {name: message[name] for name in ("role", "content", "name", "tool_call_id") if name in message}
    for call in message.get("tool_calls", ()):
        function = call.get("function", call)
        as_text = {"name": function.get("name"), "arguments": json.dumps(function.get("arguments"))}
        sent.setdefault("tool_calls", []).append({"id": call.get("id"), "type": "function", "function": as_text})
    return sent


class Server:
    def __init__(self, url: str, model: str | None, likely_models: Sequence[str]) -> None:
        """Without `model`, it takes the server's only one, or else the first of `likely_models` that it has."""
        self._url = parse_url(url)
        self._headers = {"Content-Type": "application/json"}
        if key := os.environ.get(_KEY_VARIABLE):
            if not re.fullmatch(r"[!-~]+", key):
                raise InputError(f"{_KEY_VARIABLE} is not valid; expected printable ASCII without spaces")
            self._headers["Authorization"] = f"Bearer {key}"
        self._model = model or self._choose_model(likely_models)
        self.name = f"{printable(self._model)} at {self._url.netloc}"

    def _request(self, path: str, body: bytes | None = None) -> tuple[int, bytes]:
        url = self._url
        kind = http.client.HTTPSConnection if url.scheme == "https" else http.client.HTTPConnection
        try:
            with contextlib.closing(kind(url.netloc, timeout=_CONNECT_S)) as connection:
                connection.connect()
                connection.sock.settimeout(_REPLY_S if body else _CONNECT_S)
                connection.request("POST" if body else "GET", url.path + path, body, self._headers)
                with connection.getresponse() as response:
                    status, reply = response.status, response.read(_REPLY_BYTES_MAX + 1)
        except (OSError, ValueError, http.client.HTTPException) as error:
            reason = printable(str(error))
            raise PeerError(f"no reply from {url.geturl()}{path}: {reason}; check --url and the server") from None
        if len(reply) > _REPLY_BYTES_MAX:
            raise PeerError(f"the reply of {url.geturl()}{path} exceeds the limit of {_REPLY_BYTES_MAX >> 20} MiB")
        return status, reply

    def _choose_model(self, likely: Sequence[str]) -> str:
        names = parse_models(self._request("/models")[1]) or [likely[0]]
        matching = [name for wanted in likely for name in names if name.removesuffix(":latest") == wanted]
        chosen = names if len(names) == 1 else matching
        if not chosen:
            raise InputError(f"the server has the models {printable(', '.join(names))}; choose one with --model")
        return chosen[0]

    def _ask(self, conversation: Conversation, max_tokens: int) -> Answer:
        *prompt, expected = conversation.messages[: conversation.answers[-1] + 1]
        request: dict[str, Any] = {
            "model": self._model,
            "messages": list(map(_for_request, prompt)),
            "temperature": 0,
            "max_tokens": max_tokens,
            "stream": False,
        }
        if conversation.tools:
            request["tools"] = conversation.tools
        status, reply = self._request(_COMPLETIONS, json.dumps(request, default=str).encode())
        if status != HTTPStatus.OK:
            advice = f"; give its key in {_KEY_VARIABLE}" if status == HTTPStatus.UNAUTHORIZED else ""
            raise PeerError(
                f"{self._url.geturl()}{_COMPLETIONS} replied with HTTP {status} `{_excerpt(reply)}`{advice}"
            )
        return Answer(_text_of(expected), *parse_completion(reply))

    def answers(self, conversations: Sequence[Conversation], max_tokens: int) -> Iterator[Answer]:
        """Yields the last answer of each conversation, in order."""
        with ThreadPool(_PARALLEL_REQUESTS) as pool:  # unlike an executor's threads, these do not delay Ctrl-C
            yield from pool.imap(lambda conversation: self._ask(conversation, max_tokens), conversations)
