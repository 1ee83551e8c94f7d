#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Mutates the address and the replies of the server of `gradwire eval --url`. It opens no connection."""

import json

from fuzz_join import main, mutate_bytes, mutate_value
from gradwire import InputError
from gradwire.errors import PeerError
from gradwire.finetune.evaluation import _server, _table
from gradwire.finetune.evaluation._measures import Answer, Measured, Outcome

MESSAGE = {"content": '{"a": [1]}', "tool_calls": [{"function": {"name": "f", "arguments": '{"b": 2}'}}]}
REPLY = {"choices": [{"message": MESSAGE, "finish_reason": "stop"}], "data": [{"id": "tuned"}]}


def address(rng):
    seed = rng.choice([b"http://localhost:11434", b"https://[::1]:8/v1/chat/completions", b"a.example"])
    url = _server.parse_url(mutate_bytes(rng, seed).decode("latin-1"))
    assert url.scheme in ("http", "https") and url.hostname and url.geturl().isprintable()


def reply(rng):
    body = json.dumps(mutate_value(rng, REPLY)).encode()
    body = mutate_bytes(rng, body) if rng.random() < 0.3 else body
    name = "".join(_server.parse_models(body))
    try:
        text, is_cut_off = _server.parse_completion(body)
    except PeerError as error:
        assert str(error).isprintable()
        raise InputError(str(error)) from None
    models = [Measured(name, [Outcome(Answer(text, text, is_cut_off))] * 2)]
    assert (_table.model_table(models) + _table.label_table(models)).replace("\n", "").isprintable()


if __name__ == "__main__":
    main((address, reply))
