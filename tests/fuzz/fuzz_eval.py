#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Mutates a server's address and replies, a model's text, and the answers that `eval` keeps. It opens no connection."""

import json
import re

from fuzz_join import main, mutate_bytes, mutate_value
from gradwire import InputError
from gradwire.errors import PeerError
from gradwire.finetune.data._reply import ReplyParser
from gradwire.finetune.evaluation import _endpoint, _server, _table
from gradwire.finetune.evaluation._measures import Answer, Measured, Outcome

MESSAGE = {"content": '{"a": [1]}', "tool_calls": [{"function": {"name": "f", "arguments": '{"b": 2}'}}]}
REPLY = {"choices": [{"message": MESSAGE, "finish_reason": "stop"}], "data": [{"id": "tuned"}]}
TEXTS = (
    '<think>a</think>b<tool_call>{"name": "f", "arguments": {"a": [1.0]}}</tool_call>',
    '<|channel|>analysis<|message|>a<|end|><|start|>assistant to=functions.f<|channel|>commentary<|message|>{"a": 1}',
    '<|channel>thought a<channel|><|tool_call>call:f{a:<|"|>b<|"|>,c:[None]}<tool_call|>',
    '[THINK]a[/THINK][TOOL_CALLS]f[ARGS]{"a": 1}',
    "<tool_call><function=f><parameter=a>1</parameter></function></tool_call>",
    '{"name": "f", "parameters": "{}"}',
    """<functioncall> {"name": "f", "arguments": '{"a": "b"}'}""",
    "<tool_call>{'name': 'f', 'arguments': {'a': (True, '}')}}</tool_call>",
    '[f(a="b", c={1: 2})]',
)
PIECES = [re.findall(r"<[^<>]*>|\[/?[A-Z_]+\]|\w+|.", text) for text in TEXTS]


def check_report(name, parts, is_cut_off=False, remarks=()):
    assert Answer(parts, parts).is_match and isinstance(parts.text, str)
    models = [Measured(name, [Outcome([Answer(parts, parts, is_cut_off, remarks=remarks)])] * 2)]
    report = _table.model_table(models) + _table.label_table(models) + _table.footnotes(models, [name])
    assert report.replace("\n", "").isprintable()


def address(rng):
    seed = rng.choice([b"http://localhost:11434", b"https://[::1]:8/v1/chat/completions", b"a.example"])
    url = _endpoint.parse_url(mutate_bytes(rng, seed).decode("latin-1"))
    assert url.scheme in ("http", "https") and url.hostname and url.geturl().isprintable()


def reply(rng):
    body = json.dumps(mutate_value(rng, REPLY)).encode()
    body = mutate_bytes(rng, body) if rng.random() < 0.3 else body
    name = "".join(_server.parse_models(body))
    try:
        message, is_cut_off, _ = _server.parse_completion(body)
    except PeerError as error:
        assert str(error).isprintable()
        raise InputError(str(error)) from None
    check_report(name, ReplyParser().parse_message(message), is_cut_off)


def answer(rng):
    pieces = list(rng.choice(PIECES))
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(len(pieces) + 1)
        pieces[at : at + rng.randint(0, 2)] = [
            rng.choice(rng.choice(PIECES)) * rng.choices((0, 1, 1200), (9, 90, 1))[0]
        ]
    text = "".join(pieces)
    text = mutate_bytes(rng, text.encode()).decode(errors="surrogateescape") if rng.random() < 0.3 else text
    parts = ReplyParser().parse_text(text, rng.choice(["", "", "<think>"]), rng.choice([None, [], [7]]))
    check_report("", parts)
    if not parts.calls:
        raise InputError("no call")


def kept_answer(rng):
    pending = {"key": "k", "message": MESSAGE, "is_cut_off": False, "remarks": ["a"]}
    line = json.dumps({"pending": mutate_value(rng, pending)}).encode()
    if not (found := _server.parse_pending(mutate_bytes(rng, line) if rng.random() < 0.3 else line)):
        raise InputError("damaged")
    key, (message, is_cut_off, remarks) = found
    check_report(key, ReplyParser().parse_message(message), is_cut_off, remarks)


def retry_after(rng):
    seeds = rng.choice([b"12", b"Fri, 01 Jan 2027 00:00:09 GMT"]), b"Fri, 01 Jan 2027 00:00:00 GMT"
    wait_s = _endpoint.parse_retry_after(*(mutate_bytes(rng, seed).decode("latin-1") for seed in seeds))
    assert wait_s >= 0
    if not wait_s:
        raise InputError("no wait")


if __name__ == "__main__":
    main((address, reply, answer, kept_answer, retry_after))
