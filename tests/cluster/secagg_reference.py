# SPDX-License-Identifier: MIT
"""Derive the test vector of secure aggregation from its specification, without libsodium.

Masks that are missing or repeat still give the right sum; only a second implementation shows them.
"""
import hashlib
import pathlib
import struct

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

ROUND, VALUES, CLIP, WEIGHTS, THRESHOLD = 7, 2085, 2, (1, 101, 201), 2
ME, PEERS, DROPPED = 1, (0, 2), 2


def derive(key, label, data=b""):
    return hashlib.blake2b(label.encode() + b"\0" + data, key=key, digest_size=32).digest()


def stream(key, nonce, length):
    return Cipher(algorithms.ChaCha20(key, struct.pack("<QQ", 0, nonce)), None).encryptor().update(bytes(length))


def secret(client, label):
    return derive(bytes([client + 1]) * 32, label)


def private_key(client, label):
    return X25519PrivateKey.from_private_bytes(secret(client, label))


def public_keys(client):
    return b"".join(private_key(client, label).public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)
                    for label in ("box key", "mask key"))


def pair_key(peer, label):
    params = struct.pack("<QQQfII", ROUND, VALUES, sum(WEIGHTS), CLIP, 3, THRESHOLD)
    roster = 0b111.to_bytes(32, "little") + b"".join(map(public_keys, range(3)))
    context = derive(derive(b"", "gradwire secagg 1", params), "roster", roster)
    shared = private_key(ME, label).exchange(private_key(peer, label).public_key())
    return derive(shared, "pair", context + bytes(sorted((ME, peer))))


def multiply(a, b):
    return b and (a * (b & 1)) ^ multiply(a << 1 ^ 0x11b * (a >> 7), b >> 1)


def share(owner, label, holder):
    slope = stream(secret(owner, label + " coins"), 0, 64)[32:]
    return bytes(s ^ multiply(a, holder + 1) for s, a in zip(secret(owner, label), slope, strict=True))


def box(peer):
    shares = share(ME, "mask key", peer) + share(ME, "self seed", peer)
    return ChaCha20Poly1305(pair_key(peer, "box key")).encrypt(ME.to_bytes(12, "little"), shares, None)


def masked(numbers, code, nonce):
    layout = struct.Struct(f"<{len(numbers)}{code}")
    masks = [(1 if peer > ME else -1, pair_key(peer, "mask key")) for peer in PEERS]
    for sign, key in [*masks, (1, derive(secret(ME, "self seed"), "self mask"))]:
        numbers = [n + sign * m for n, m in zip(numbers, layout.unpack(stream(key, nonce, layout.size)), strict=True)]
    return layout.pack(*(n % 256 ** struct.calcsize(code) for n in numbers))


def replies():
    scale = WEIGHTS[ME] / sum(WEIGHTS) * (2 ** 31 - 256) / CLIP
    words = [round(((37 * v + 101 * ME) % 1024 / 256 - 2) * scale) for v in range(VALUES)]
    yield public_keys(ME) + derive(secret(ME, "self seed"), "commitment")
    yield b"".join(map(box, PEERS))
    yield masked(words, "I", 0) + masked([WEIGHTS[ME], 0, 0, ME, -1] + [0] * 6, "Q", 1)
    yield b"".join(share(owner, "mask key" if owner == DROPPED else "self seed", ME) for owner in range(3))


def main():
    digest = bytes(32)
    for stage, body in enumerate(replies()):
        digest = derive(digest, "reply", struct.pack("<QIHH", ROUND, ME, stage, 1) + body)
    print(digest.hex())
    for name in ("docs/protocol.md", "tests/cluster/test_secagg.c"):
        assert digest.hex() in (pathlib.Path(__file__).resolve().parents[2] / name).read_text(), name


if __name__ == "__main__":
    main()
