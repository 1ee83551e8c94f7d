#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""Prints the digest that test_gcm.c expects, computed with the package cryptography."""

import hashlib

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

SHORT_MAX, ASSOCIATED_MAX, LONG = 1600, 300, 70001


def pattern(length: int, start: int) -> bytes:
    return bytes((start + 7 * i) % 251 for i in range(length))


def sealed(associated_len: int, length: int) -> bytes:
    number = associated_len + length
    key, nonce = pattern(32, number), number * 0x9E3779B97F4A7C15 % 2**64
    iv = (nonce ^ int.from_bytes(key[16:28], "big")).to_bytes(12, "big")
    return AESGCM(key[:16]).encrypt(iv, pattern(length, number + 2), pattern(associated_len, number + 1))


cases = [(length % 41, length) for length in range(SHORT_MAX + 1)]
cases += [(length, length % 2 * 1400) for length in range(ASSOCIATED_MAX + 1)]
cases += [(1, LONG)]
print(hashlib.sha256(b"".join(sealed(*case) for case in cases)).hexdigest())
