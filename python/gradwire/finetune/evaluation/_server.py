# SPDX-License-Identifier: MIT
"""Asks a model behind a server with OpenAI's interface, such as Ollama or llama-server."""

import contextlib
import hashlib
import json
import re
from collections.abc import Sequence
from http import HTTPStatus
from typing import Any, NamedTuple

from ..._terminal import printable
from ...errors import InputError, PeerError
from ..data._call_syntax import UNREADABLE
from ..data._questions import Question
from ..data._reply import ReplyParser, message_parts
from ..data._values import Message, check_depth
from ._dispatch import Dispatcher, RequestError, TransientError
from ._endpoint import COMPLETIONS, KEY_VARIABLE, Endpoint, NoReply, Response
from ._options import EvalOptions
from ._request import Change, RequestForm

UNPARSED = "that the server cannot parse, counted as wrong"  # a remark on an answer
_TRANSIENT = (408, 409, 425, 429, 500, 502, 503, 504, 520, 522, 524, 529)
_INVALID = (HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY)
_ADVICE: dict[int, str] = {
    HTTPStatus.UNAUTHORIZED: f"; give its key in {KEY_VARIABLE}",
    **dict.fromkeys(_INVALID, "; --request-field and --drop-field change the request"),
}
_NO_TOOLS = b"does not support tools"  # Ollama's words
# With these errors, servers report that the model has answered, but that they cannot parse what it wrote.
_MALFORMED: dict[int, bytes] = {
    HTTPStatus.BAD_REQUEST: rb"tool_use_failed|output_parse_failed",
    HTTPStatus.INTERNAL_SERVER_ERROR: (
        rb"(pars(e|ing)|malformed|invalid).(the )?(tool.|function.|model )?(call|output)"
        rb"|parse input|XML syntax error|output that does not match"
    ),
}


class Completion(NamedTuple):
    message: Message
    is_cut_off: bool
    remarks: Sequence[str] = ()  # on how it was requested


def _excerpt(body: bytes) -> str:
    return printable(body.decode(errors="replace").strip())


def parse_completion(body: bytes) -> Completion:
    try:
        reply = json.loads(body)
        choice = reply["choices"][0]
        message, reason = choice["message"], choice.get("finish_reason")
        check_depth(message)
        parts = message_parts(message)
    except UNREADABLE:
        raise PeerError(f"the server replied `{_excerpt(body)}`; expected JSON with choices[0].message") from None
    if reason in ("error", "abort"):
        raise TransientError(f"the server gave up its answer: `{_excerpt(body)}`")
    with contextlib.suppress(*UNREADABLE):
        if not parts.reasoning and reply["usage"]["completion_tokens_details"]["reasoning_tokens"]:
            message["reasoning_content"] = "(hidden by the server)"
    return Completion(message, reason in ("length", "model_length"))


def parse_pending(line: bytes) -> tuple[str, Completion] | None:
    """Returns the key and the completion in a line of the file of answers, unless it has none or is damaged."""
    with contextlib.suppress(*UNREADABLE):
        match json.loads(line)["pending"]:
            case {"key": str(key), "message": dict(message), "is_cut_off": bool(is_cut_off), "remarks": list(remarks)}:
                message_parts(message)
                return key, Completion(message, is_cut_off, list(map(str, remarks)))
    return None


def parse_models(body: bytes) -> dict[str, list[Any]]:
    """Returns the names, each with what distinguishes its versions. A server may list none."""
    models = {}
    with contextlib.suppress(*UNREADABLE):
        for model in json.loads(body)["data"]:
            check_depth(model)
            # Ollama gives the time at which the model was created. Others give that of the request.
            created = model.get("created") if model.get("owned_by") == "library" else None
            if isinstance(model["id"], str):
                models[model["id"]] = [created, model.get("root"), model.get("meta")]
    return models


def _status_of(response: Response) -> int:
    """A gateway that has already sent 200 reports its provider's status in the body."""
    with contextlib.suppress(*UNREADABLE):
        if response.status == HTTPStatus.OK and (code := json.loads(response.body)["error"]["code"]) in _TRANSIENT:
            return int(code)
    return response.status


def _is_malformed_answer(response: Response) -> bool:
    pattern = _MALFORMED.get(response.status)
    return bool(pattern and re.search(pattern, response.body, re.IGNORECASE))


def _choose_model(listed: Sequence[str], likely: Sequence[str]) -> str:
    names = listed or [likely[0]]
    matching = [name for wanted in likely for name in names if name.removesuffix(":latest") == wanted]
    chosen = names if len(names) == 1 else matching
    if not chosen:
        raise InputError(f"the server has the models {printable(', '.join(names))}; choose one with --model")
    return chosen[0]


class Server:
    def __init__(self, url: str, options: EvalOptions, likely_models: Sequence[str], max_tokens: int) -> None:
        """Without --model, it takes the server's only one, or else the first of `likely_models` that it has."""
        self._endpoint = Endpoint(url)
        models = self._list_models(is_needed=not options.served_model)
        model = options.served_model or _choose_model(list(models), likely_models)
        self._version = models.get(model) or models.get(f"{model}:latest")
        self._form = RequestForm(model, max_tokens, dict(options.added_fields), options.dropped_fields)
        self._selection = options.limit, sorted(map(str, options.data))
        self._changes = {Change.SCHEMAS}  # Those that have led to an answer are added, and apply to further requests.
        self.name = f"{printable(model)} at {self._endpoint.url.netloc}"

    def _list_models(self, *, is_needed: bool) -> dict[str, list[Any]]:
        def send(_: int) -> bytes:
            response = self._request("/models")
            if response.status in _TRANSIENT:
                raise self._refusal("/models", response)
            return response.body

        try:
            return parse_models(dict(Dispatcher(send, [0]).results())[0])
        except PeerError:
            if is_needed or not self._endpoint.has_connected:
                raise
            return {}

    def _request(self, path: str, body: bytes | None = None) -> Response:
        try:
            response = self._endpoint.request(path, body)
        except NoReply as error:
            if not self._endpoint.has_connected:  # The address is probably wrong.
                raise
            raise TransientError(str(error)) from None
        return response._replace(status=_status_of(response))

    def _refusal(self, path: str, response: Response, subject: str = "") -> PeerError:
        status, body, retry_after_s = response
        text = f"{self._endpoint.url.geturl()}{path} replied with HTTP {status} `{_excerpt(body)}`{subject}"
        if status in _TRANSIENT:
            return TransientError(text, status, retry_after_s)
        advice = "; serve the GGUF file with llama-server" if _NO_TOOLS in body else _ADVICE.get(status, "")
        return RequestError(text + advice, status)

    def key(self, question: Question, result: str) -> str:
        """A kept answer is used only under the same key. `result` describes the run that the model is from."""
        file = question.place.rpartition(", ")[0]
        parts = [self._endpoint.url, self._version, result, file, question.expected, self._form.build(question)]
        return hashlib.sha256(ascii([self._selection, *parts]).encode()).hexdigest()

    def ask(self, question: Question, parser: ReplyParser) -> Completion:
        """Several threads may call it at once. The loop ends, because each iteration adds one of the few changes."""
        form, changes = self._form, self._changes.copy()
        if question.expected.reasoning:
            changes.discard(Change.NO_THINKING)
        while True:
            response = self._request(COMPLETIONS, json.dumps(form.build(question, changes), default=str).encode())
            if _is_malformed_answer(response):
                return Completion({"content": ""}, False, [UNPARSED])
            if response.status != HTTPStatus.OK:
                remedy = form.remedy(response.body.decode(errors="replace"), question, changes)
                if response.status not in _INVALID or not remedy:
                    raise self._refusal(COMPLETIONS, response, f" for {question.place}")
                changes.add(remedy)
                continue
            completion = parse_completion(response.body)
            only_thinks = parser.parse_message(completion.message, question.tools).is_only_reasoning
            can_turn_off = not question.expected.reasoning and form.is_changed_by(Change.NO_THINKING, question, changes)
            if not (only_thinks and can_turn_off):
                break
            changes.add(Change.NO_THINKING)
        self._changes |= changes - {Change.NO_LIMIT}  # That one depends on the prompt's length.
        effective = [change for change in changes if form.is_changed_by(change, question, changes - {change})]
        return completion._replace(remarks=sorted(change.value for change in effective))
