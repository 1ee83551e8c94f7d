#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Lossless packing between the nodes of the built-in trainer, on a slow link."""

import os
import socket

from gradwire import ALL_NODES, Place, check, finish, main


def bytes_per_step(place, out, setting, *words):
    """Also checks that the weights are those of the run named `alone`."""
    os.environ["GRADWIRE_PACK"] = setting
    place.train(out, "--standalone", 2, "--impair", "rate=20mbit", *ALL_NODES, *words)
    check(place.hash(out) == place.hash("alone"), f"{out} has different weights")
    summary = place.summary(out)
    return summary["exchange_bytes"] / summary["steps"]


def check_settings(**train_keys):
    with Place(**train_keys) as place:
        place.config["model"]["layers"][0] = {"dense": 128}
        place.write()
        finish(place.coordinator("keygen", "key"))
        place.train("alone", "--standalone", 0)
        unpacked = bytes_per_step(place, "off", "off")
        key = ("--token-file", "key")
        for out, setting, words, packs in (
            ("auto", "", (), True),
            ("keyed", "auto", key, True),
            ("on", "on", key, True),
        ):
            share = bytes_per_step(place, out, setting, *words) / unpacked
            check((share < 0.95) == packs, f"{out} sent {share:.2f} of the unpacked bytes")


def gradients():
    """Each node has one leaf. Unequal shares of more leaves would send further partial sums."""
    check_settings(batch=64, leaf=32)


def rounds():
    check_settings(strategy="local", workers=2, sync_every=1, inner_state="reset", codec="f32")


def bad_setting():
    with Place() as place, socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        error = finish(place.node(silent.getsockname()[1], env=os.environ | {"GRADWIRE_PACK": "yes"}), 2)[1]
        check('GRADWIRE_PACK is "yes" (allowed: auto, on or off)' in error, error)


if __name__ == "__main__":
    main({case.__name__: case for case in (gradients, rounds, bad_setting)})
