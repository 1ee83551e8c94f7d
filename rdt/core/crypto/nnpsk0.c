/* SPDX-License-Identifier: MIT */
#include "nnpsk0.h"

#include <assert.h>
#include <sodium.h>
#include <string.h>

static const uint8_t protocol_name[] = "Noise_NNpsk0_25519_ChaChaPoly_SHA256";

/* Section 4.3.  `outputs` ends with NULL and may include `chaining_key`. */
static void hkdf(const uint8_t *chaining_key, const uint8_t *input, size_t len,
                 uint8_t *const *outputs)
{
    uint8_t key[NNPSK0_KEY], block[NNPSK0_KEY + 1];
    size_t previous_len = 0;

    crypto_auth_hmacsha256(key, input, len, chaining_key);
    for (unsigned i = 0; outputs[i]; i++) {
        block[previous_len] = (uint8_t)(i + 1);
        crypto_auth_hmacsha256(outputs[i], block, previous_len + 1, key);
        memcpy(block, outputs[i], NNPSK0_KEY);
        previous_len = NNPSK0_KEY;
    }
    sodium_memzero(key, sizeof key);
    sodium_memzero(block, sizeof block);
}

static void mix_hash(struct nnpsk0 *state, const uint8_t *bytes, size_t len)
{
    crypto_hash_sha256_state sha;

    crypto_hash_sha256_init(&sha);
    crypto_hash_sha256_update(&sha, state->hash, sizeof state->hash);
    crypto_hash_sha256_update(&sha, bytes, len);
    crypto_hash_sha256_final(&sha, state->hash);
}

static void mix_key(struct nnpsk0 *state, const uint8_t input[NNPSK0_KEY])
{
    hkdf(state->chaining_key, input, NNPSK0_KEY,
         (uint8_t *[]){state->chaining_key, state->key, NULL});
}

void nnpsk0_init(struct nnpsk0 *state, const uint8_t psk[NNPSK0_KEY], const uint8_t *prologue,
                 size_t len)
{
    uint8_t hash[NNPSK0_KEY];

    *state = (struct nnpsk0){.messages = 0};
    crypto_hash_sha256(state->hash, protocol_name, sizeof protocol_name - 1);
    memcpy(state->chaining_key, state->hash, NNPSK0_KEY);
    mix_hash(state, prologue, len);
    hkdf(state->chaining_key, psk, NNPSK0_KEY,
         (uint8_t *[]){state->chaining_key, hash, state->key, NULL});
    mix_hash(state, hash, sizeof hash);
    sodium_memzero(hash, sizeof hash);
}

/* The token "e" and, in the second message, "ee". */
static bool mix_tokens(struct nnpsk0 *state, const uint8_t public_key[NNPSK0_KEY])
{
    uint8_t shared[NNPSK0_KEY];

    assert(state->messages < 2);
    mix_hash(state, public_key, NNPSK0_KEY);
    mix_key(state, public_key);
    if (state->messages++ == 0)
        return true;
    if (crypto_scalarmult(shared, state->private_key, state->remote_key) != 0)
        return false;
    mix_key(state, shared);
    sodium_memzero(shared, sizeof shared);
    return true;
}

static struct aead_message payload_of(const uint8_t hash[NNPSK0_KEY], uint8_t *message, size_t len)
{
    assert(len >= NNPSK0_OVERHEAD);
    return (struct aead_message){.associated = hash,
                                 .associated_len = NNPSK0_KEY,
                                 .text = message + NNPSK0_KEY,
                                 .text_len = len - NNPSK0_OVERHEAD,
                                 .tag = message + len - AEAD_TAG};
}

bool nnpsk0_write(struct nnpsk0 *state, uint8_t *message, size_t len)
{
    const struct aead_message payload = payload_of(state->hash, message, len);
    struct aead aead;

    crypto_scalarmult_base(message, state->private_key);
    if (!mix_tokens(state, message))
        return false;
    aead_init(&aead, RDT_CIPHER_CHACHA20_POLY1305, NULL, state->key);
    aead_seal(&aead, 0, &payload);
    sodium_memzero(&aead, sizeof aead);
    mix_hash(state, payload.text, payload.text_len + AEAD_TAG);
    return true;
}

bool nnpsk0_read(struct nnpsk0 *state, uint8_t *message, size_t len)
{
    uint8_t hash[NNPSK0_KEY] = {0};
    const struct aead_message payload = payload_of(hash, message, len);
    struct aead aead;
    bool is_authentic;

    memcpy(state->remote_key, message, NNPSK0_KEY);
    if (!mix_tokens(state, message))
        return false;
    memcpy(hash, state->hash, sizeof hash);
    mix_hash(state, payload.text, payload.text_len + AEAD_TAG);
    aead_init(&aead, RDT_CIPHER_CHACHA20_POLY1305, NULL, state->key);
    is_authentic = aead_open(&aead, 0, &payload);
    sodium_memzero(&aead, sizeof aead);
    return is_authentic;
}

void nnpsk0_split(const struct nnpsk0 *state, uint8_t initiator[AEAD_KEY],
                  uint8_t responder[AEAD_KEY])
{
    assert(state->messages == 2);
    hkdf(state->chaining_key, (const uint8_t *)"", 0, (uint8_t *[]){initiator, responder, NULL});
}
