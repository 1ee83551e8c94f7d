/* SPDX-License-Identifier: MIT */
#include "aead.h"

#include "ipsec_mb.h"

#include <assert.h>
#include <sodium.h>
#include <string.h>

#ifdef crypto_aead_aegis256_KEYBYTES
#define HAS_AEGIS 1
static_assert(crypto_aead_aegis256_ABYTES == AEAD_TAG_MAX, "the tag is part of the wire format");
#else
#define HAS_AEGIS 0
#endif

enum {
    NONCE_BYTES = 12,
    COUNTER_AT = 4,
    IV_BYTES = 32, /* AEGIS takes the nonce with zeros after it */
};

static_assert(sizeof(crypto_aead_aes256gcm_state) <= AEAD_SCHEDULE, "the expanded key fits");

enum rdt_cipher aead_best_cipher(void)
{
    const bool has_aes = sodium_init() >= 0 && crypto_aead_aes256gcm_is_available();

    if (!has_aes)
        return RDT_CIPHER_CHACHA20_POLY1305;
    /* libsodium accelerates both with the same instructions. */
    return HAS_AEGIS ? RDT_CIPHER_AEGIS256 : RDT_CIPHER_AES256_GCM;
}

void aead_init(struct aead *aead, enum rdt_cipher cipher, const struct ipsec_mb *ipsec_mb,
               const uint8_t key[AEAD_KEY])
{
    aead->cipher = cipher;
    aead->ipsec_mb = cipher == RDT_CIPHER_AES256_GCM ? ipsec_mb : NULL;
    memcpy(aead->key, key, AEAD_KEY);
    if (aead->ipsec_mb)
        ipsec_mb_expand_key(aead);
    else if (cipher == RDT_CIPHER_AES256_GCM)
        crypto_aead_aes256gcm_beforenm((void *)aead->schedule, key);
}

static void encode_nonce(const struct aead *aead, uint64_t nonce, uint8_t out[IV_BYTES])
{
    const bool is_big_endian = aead->cipher == RDT_CIPHER_AES256_GCM;

    assert(aead->cipher != RDT_CIPHER_NONE); /* a wiped key is never used */
    memset(out, 0, IV_BYTES);
    for (unsigned i = 0; i < sizeof nonce; i++)
        out[is_big_endian ? NONCE_BYTES - 1 - i : COUNTER_AT + i] = (uint8_t)(nonce >> 8 * i);
}

void aead_seal(const struct aead *aead, uint64_t nonce, const struct aead_message *message)
{
    uint8_t iv[IV_BYTES];
    int err;

    encode_nonce(aead, nonce, iv);
    if (aead->ipsec_mb) {
        ipsec_mb_seal(aead, iv, message);
        return;
    }
    /* libsodium takes only contiguous text.  The copy stays in the cache, and costs less than a
     * second call for the chunk header would. */
    if (message->payload.len > 0)
        memcpy(message->payload.to, message->payload.from, message->payload.len);
    if (aead->cipher == RDT_CIPHER_AES256_GCM) {
        err = crypto_aead_aes256gcm_encrypt_detached_afternm(
            message->text, message->tag, NULL, message->text, message->text_len,
            message->associated, message->associated_len, NULL, iv, (const void *)aead->schedule);
#if HAS_AEGIS
    } else if (aead->cipher == RDT_CIPHER_AEGIS256) {
        err = crypto_aead_aegis256_encrypt_detached(
            message->text, message->tag, NULL, message->text, message->text_len,
            message->associated, message->associated_len, NULL, iv, aead->key);
#endif
    } else {
        err = crypto_aead_chacha20poly1305_ietf_encrypt_detached(
            message->text, message->tag, NULL, message->text, message->text_len,
            message->associated, message->associated_len, NULL, iv, aead->key);
    }
    assert(err == 0);
}

bool aead_open(const struct aead *aead, uint64_t nonce, const struct aead_message *message)
{
    uint8_t iv[IV_BYTES];

    encode_nonce(aead, nonce, iv);
    if (aead->ipsec_mb)
        return ipsec_mb_open(aead, iv, message);
#if HAS_AEGIS
    if (aead->cipher == RDT_CIPHER_AEGIS256) {
        return crypto_aead_aegis256_decrypt_detached(
                   message->text, NULL, message->text, message->text_len, message->tag,
                   message->associated, message->associated_len, iv, aead->key) == 0;
    }
#endif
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
    uint8_t next[AEAD_KEY + AEAD_TAG_MAX] = {0};

    aead_seal(aead, UINT64_MAX,
              &(struct aead_message){.text = next, .text_len = AEAD_KEY, .tag = next + AEAD_KEY});
    aead_init(aead, aead->cipher, aead->ipsec_mb, next);
    sodium_memzero(next, sizeof next);
}
