# SPDX-License-Identifier: MIT
"""Runs llama-server on a GGUF file for this command alone, and exchanges tokens with it."""

import contextlib
import functools
import json
import operator
import os
import secrets
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from http import HTTPStatus
from pathlib import Path
from typing import Any

from ..._hosting.local._processes import POLL_S, Processes, ending_text
from ..._terminal import printable
from ...errors import PeerError
from ..evaluation._endpoint import COMPLETIONS, Endpoint

_HOST = "127.0.0.1"
_LOADING_S = 1800  # A large file may be on a slow disk.
_STARTING_S = 120
_NO_MEMORY = ("out of memory", "failed to allocate", "unable to allocate", "Cannot allocate memory")
_FORCING_BIAS = 1e9


class Unusable(Exception):
    """The program fails for a reason that says nothing about the file."""


def _field(reply: bytes, path: tuple[str | int, ...], is_valid: Callable[[Any], bool]) -> Any:
    with contextlib.suppress(ValueError, LookupError, TypeError, RecursionError):
        value = functools.reduce(operator.getitem, path, json.loads(reply))
        if is_valid(value):
            return value
    raise PeerError(f"it replied `{printable(reply.decode(errors='replace'))}`; expected a valid `{path[0]}`")


def _is_token(value: object) -> bool:
    return type(value) is int and value >= 0


def parse_tokens(reply: bytes) -> list[int]:
    return list(_field(reply, ("tokens",), lambda tokens: all(map(_is_token, tokens))))


def parse_likeliest(reply: bytes) -> int:
    return int(_field(reply, ("completion_probabilities", 0, "top_logprobs", 0, "id"), _is_token))


class LlamaServer:
    """Its methods raise PeerError if the server fails."""

    def __init__(self, port: int, key: str) -> None:
        self._endpoint = Endpoint(f"http://{_HOST}:{port}{COMPLETIONS}", key)  # Its paths then have no /v1.

    def _post(self, path: str, **fields: Any) -> bytes:
        return self._endpoint.request(path, json.dumps(fields, default=str).encode()).body

    def is_ready(self) -> bool:
        with contextlib.suppress(PeerError):
            return self._endpoint.request("/health").status == HTTPStatus.OK
        return False

    def prompt(self, request: dict[str, Any]) -> list[int]:
        """Returns what the file's own chat template and tokenizer make of a request with `messages`."""
        text = _field(self._post("/apply-template", **request), ("prompt",), lambda text: isinstance(text, str))
        return parse_tokens(self._post("/tokenize", content=text, add_special=True))

    def _force(self, prompt: list[int], token: int | str, **fields: Any) -> bytes:
        return self._post("/completion", prompt=prompt, temperature=0, logit_bias=[[token, _FORCING_BIAS]], **fields)

    def answer(self, prompt: list[int], limit: int, stops: Collection[int]) -> list[int]:
        """It is greedy, and includes its end token.

        The server fails a request whose answer is not valid UTF-8, which a correct file can give too. So each request
        forces one letter, and reads the likeliest token from the probabilities, which ignore the bias.
        """
        answer: list[int] = []
        for _ in range(limit):
            answer.append(parse_likeliest(self._force(prompt + answer, "a", n_predict=1, n_probs=1, cache_prompt=True)))
            if answer[-1] in stops:
                break
        return answer

    def stops_at(self, token: int) -> bool:
        return len(parse_tokens(self._force([token], token, n_predict=2, return_tokens=True))) < 2


def _first_error(log: str) -> str:
    """The later ones only repeat that loading has failed."""
    lines = log.strip().splitlines() or ["it printed nothing"]
    errors = (line for line in lines if "error" in line.lower() or "assert" in line.lower())
    return printable(next(errors, lines[-1]))


def _check_program(command: list[str], environment: dict[str, str]) -> None:
    """With --version last, the program loads its libraries and checks its options, but does not open the file."""
    try:
        done = subprocess.run(
            [*command, "--version"], input=b"", env=environment, capture_output=True, timeout=_STARTING_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unusable(f"does not start: {error}") from None
    if done.returncode:
        raise Unusable(f"{ending_text(done.returncode)}: {_first_error(done.stderr.decode(errors='replace'))}")


@contextlib.contextmanager
def serving(program: str, gguf: Path, *, context: int, threads: int) -> Iterator[LlamaServer]:
    """The server listens on loopback, wants a random key, and ends even if this process is killed."""
    with socket.create_server((_HOST, 0)) as free:
        port = free.getsockname()[1]
    key = secrets.token_hex()
    # The variables for the user's own server could add an adapter, or change the template or the paths.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LLAMA_")}
    options = f"--host {_HOST} --port {port} --ctx-size {context} --threads {threads} --parallel 1 --jinja --no-warmup"
    command = [program, "--model", str(gguf.absolute()), *options.split()]
    _check_program(command, environment)
    with tempfile.TemporaryFile("a+", errors="replace") as log, contextlib.closing(Processes(log)) as processes:
        environment["LLAMA_API_KEY"] = key
        process = processes.start(command, signal.SIGKILL, env=environment, stdout=log, stderr=log)
        server, deadline = LlamaServer(port, key), time.monotonic() + _LOADING_S
        try:
            while not server.is_ready():
                if processes.poll(process) is not None or time.monotonic() > deadline:
                    raise PeerError(f"it has not loaded the file within {_LOADING_S} s")
                time.sleep(POLL_S)
            yield server
        except PeerError:
            time.sleep(POLL_S)  # A process that crashes closes its connections before it has an exit code.
            if (code := processes.poll(process)) is None:
                raise
            log.seek(0)
            output = log.read()
            if code == -signal.SIGKILL or any(words in output for words in _NO_MEMORY):
                raise Unusable(f"{ending_text(code)}, probably for lack of memory") from None
            raise PeerError(f"it {ending_text(code)}: {_first_error(output)}") from None
