/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_NNPSK0_H
#define RDT_CORE_NNPSK0_H

/*
 * The handshake Noise_NNpsk0_25519_ChaChaPoly_SHA256 (Noise specification, revision 34):
 *
 *     -> psk, e
 *     <- e, ee
 *
 * A message is the ephemeral public key, the payload and a tag.  The payload starts at
 * NNPSK0_KEY and is encrypted or decrypted in place; `len` is that of the whole message.
 */

#include "aead.h"

enum { NNPSK0_KEY = 32, NNPSK0_OVERHEAD = NNPSK0_KEY + AEAD_TAG };

/* Holds secrets: wipe it after use.  A failed call leaves it unusable. */
struct nnpsk0 {
    uint8_t chaining_key[NNPSK0_KEY];
    uint8_t hash[NNPSK0_KEY];
    uint8_t key[NNPSK0_KEY];
    uint8_t private_key[NNPSK0_KEY]; /* random; the caller sets it before writing a message */
    uint8_t remote_key[NNPSK0_KEY];
    unsigned messages; /* written or read so far */
};

void nnpsk0_init(struct nnpsk0 *state, const uint8_t psk[NNPSK0_KEY], const uint8_t *prologue,
                 size_t len);

/* false: the peer's public key has a low order or, when reading, the message is not authentic. */
bool nnpsk0_write(struct nnpsk0 *state, uint8_t *message, size_t len);
bool nnpsk0_read(struct nnpsk0 *state, uint8_t *message, size_t len);

/* The keys with which each side sends, after both messages. */
void nnpsk0_split(const struct nnpsk0 *state, uint8_t initiator[AEAD_KEY],
                  uint8_t responder[AEAD_KEY]);

#endif
