# SPDX-License-Identifier: MIT
"""AEGIS-256 with a 256-bit tag, from its specification, as a cipher for noise_peer.py."""
import functools
import struct

C0 = bytes.fromhex("000101020305080d1522375990e97962")
C1 = bytes.fromhex("db3d18556dc22ff12011314273b528dd")


def double(byte):
    return byte << 1 ^ (0x11b if byte & 0x80 else 0)


def substitution_box():
    powers = [1]
    while len(powers) < 255:
        powers.append(powers[-1] ^ double(powers[-1]))
    box = [0x63] * 256
    for exponent, power in enumerate(powers):
        inverse = powers[-exponent]
        for shift in range(5):
            box[power] ^= (inverse << shift | inverse >> 8 - shift) & 0xff
    return box


SBOX = substitution_box()


def xor(*blocks):
    """The result is as long as the shortest block."""
    return bytes(functools.reduce(int.__xor__, column) for column in zip(*blocks, strict=False))


def aes_round(block, round_key):
    mixed = []
    for start in range(0, 16, 4):
        column = [SBOX[block[(start + 5 * row) % 16]] for row in range(4)]
        total = functools.reduce(int.__xor__, column)
        mixed += [column[row] ^ total ^ double(column[row] ^ column[(row + 1) % 4]) for row in range(4)]
    return xor(mixed, round_key)


def update(state, block):
    round_keys = [xor(state[0], block.ljust(16, b"\0")), *state[1:]]
    return [aes_round(state[i - 1], round_keys[i]) for i in range(6)]


def transform(key, nonce, associated, text, decrypts):
    """Return the encrypted or decrypted text, and the tag."""
    low, high, mixed = key[:16], key[16:], xor(key, nonce)
    state = [mixed[:16], mixed[16:], C1, C0, xor(low, C0), xor(high, C1)]
    for block in [low, high, mixed[:16], mixed[16:]] * 4:
        state = update(state, block)
    for start in range(0, len(associated), 16):
        state = update(state, associated[start:start + 16])
    output = b""
    for start in range(0, len(text), 16):
        output += xor(text[start:], state[1], state[4], state[5], map(int.__and__, state[2], state[3]))
        state = update(state, (output if decrypts else text)[start:start + 16])
    lengths = xor(state[3], struct.pack("<QQ", 8 * len(associated), 8 * len(text)))
    for _ in range(7):
        state = update(state, lengths)
    return output, xor(*state[:3]) + xor(*state[3:])


class AegisCipher:
    def encrypt(self, key, number, associated, text):
        return b"".join(transform(key, struct.pack("<4xQ20x", number), associated, text, decrypts=False))

    def decrypt(self, key, number, associated, sealed):
        text, tag = transform(key, struct.pack("<4xQ20x", number), associated, sealed[:-32], decrypts=True)
        assert tag == sealed[-32:]
        return text

    def rekey(self, key):
        return self.encrypt(key, 2**64 - 1, b"", bytes(32))
