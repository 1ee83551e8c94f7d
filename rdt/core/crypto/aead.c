/* SPDX-License-Identifier: MIT */
#include "aead.h"

#include "../util/bytes.h"
#include "gcm.h"

#include <assert.h>
#include <sodium.h>
#include <string.h>

enum { NONCE_BYTES = 12, COUNTER_AT = 4, AES128_KEY = 16 };

static_assert(sizeof(crypto_aead_aes256gcm_state) <= AEAD_SCHEDULE, "the expanded key fits");

void aead_init(struct aead *aead, enum rdt_cipher cipher, struct gcm *gcm,
               const uint8_t key[AEAD_KEY])
{
    assert(gcm || cipher != RDT_CIPHER_AES128_GCM);
    aead->cipher = cipher;
    aead->gcm = cipher == RDT_CIPHER_CHACHA20_POLY1305 ? NULL : gcm;
    memcpy(aead->key, key, AEAD_KEY);
    if (aead->gcm)
        gcm_expand_key(aead);
    else if (cipher == RDT_CIPHER_AES256_GCM)
        crypto_aead_aes256gcm_beforenm((void *)aead->schedule, key);
}

/* In whole words, because single bytes would take a tenth as long as the cipher. */
static void encode_nonce(const struct aead *aead, uint64_t nonce, uint8_t out[NONCE_BYTES])
{
    const bool is_big_endian = aead->cipher != RDT_CIPHER_CHACHA20_POLY1305;
    uint64_t counter = is_big_endian ? __builtin_bswap64(nonce) : nonce;
    uint32_t head = 0;

    assert(aead->cipher != RDT_CIPHER_NONE); /* a wiped key is never used */
    /* With a secret mask, as in TLS 1.3 (RFC 8446, section 5.3), one guess of a key cannot be
     * tested against many connections at once. */
    if (aead->cipher == RDT_CIPHER_AES128_GCM) {
        memcpy(&head, aead->key + AES128_KEY, sizeof head);
        counter ^= load_le64(aead->key + AES128_KEY + COUNTER_AT);
    }
    memcpy(out, &head, sizeof head);
    store_le64(out + COUNTER_AT, counter);
}

void aead_seal(const struct aead *aead, uint64_t nonce, const struct aead_message *message)
{
    uint8_t iv[NONCE_BYTES];
    int err;

    encode_nonce(aead, nonce, iv);
    if (aead->gcm) {
        gcm_encrypt(aead, iv, message);
        return;
    }
    if (aead->cipher == RDT_CIPHER_AES256_GCM) {
        err = crypto_aead_aes256gcm_encrypt_detached_afternm(
            message->text, message->tag, NULL, message->text, message->text_len,
            message->associated, message->associated_len, NULL, iv, (const void *)aead->schedule);
    } else {
        err = crypto_aead_chacha20poly1305_ietf_encrypt_detached(
            message->text, message->tag, NULL, message->text, message->text_len,
            message->associated, message->associated_len, NULL, iv, aead->key);
    }
    assert(err == 0);
}

bool aead_open(const struct aead *aead, uint64_t nonce, const struct aead_message *message)
{
    uint8_t iv[NONCE_BYTES];

    encode_nonce(aead, nonce, iv);
    if (aead->gcm) {
        if (gcm_decrypt(aead, iv, message))
            return true;
        /* The text of a forgery reveals the key stream of the packet with the same nonce. */
        sodium_memzero(message->text, message->text_len);
        return false;
    }
    if (aead->cipher == RDT_CIPHER_AES256_GCM) {
        return crypto_aead_aes256gcm_decrypt_detached_afternm(
                   message->text, NULL, message->text, message->text_len, message->tag,
                   message->associated, message->associated_len, iv,
                   (const void *)aead->schedule) == 0;
    }
    return crypto_aead_chacha20poly1305_ietf_decrypt_detached(
               message->text, NULL, message->text, message->text_len, message->tag,
               message->associated, message->associated_len, iv, aead->key) == 0;
}

void aead_rekey(struct aead *aead)
{
    uint8_t next[AEAD_KEY + AEAD_TAG] = {0};

    aead_seal(aead, UINT64_MAX,
              &(struct aead_message){.text = next, .text_len = AEAD_KEY, .tag = next + AEAD_KEY});
    aead_init(aead, aead->cipher, aead->gcm, next);
    sodium_memzero(next, sizeof next);
}
