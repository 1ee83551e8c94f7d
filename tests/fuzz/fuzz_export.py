#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Mutates the replies of the llama-server that checks a GGUF file. It opens no connection."""

import json

from fuzz_join import main, mutate_bytes, mutate_value
from gradwire import InputError
from gradwire.errors import PeerError
from gradwire.finetune.export._llama_server import parse_likeliest, parse_tokens

REPLY = {"tokens": [1, 2], "completion_probabilities": [{"top_logprobs": [{"id": 3, "logprob": -0.5}]}]}


def reply(rng):
    body = json.dumps(mutate_value(rng, REPLY)).encode()
    body = mutate_bytes(rng, body) if rng.random() < 0.3 else body
    try:
        tokens = [*parse_tokens(body), parse_likeliest(body)]
    except PeerError as error:
        assert str(error).isprintable()
        raise InputError(str(error)) from None
    assert all(type(token) is int and token >= 0 for token in tokens)


if __name__ == "__main__":
    main((reply,))
