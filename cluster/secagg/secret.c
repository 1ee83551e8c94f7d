/* SPDX-License-Identifier: MIT */
#include "secret.h"

#include <assert.h>
#include <sodium.h>
#include <string.h>

enum { X25519_STACK_LEN = 8192 /* libsodium leaves parts of the private key there */ };

void secret_init(void)
{
    int err = sodium_init();

    assert(err >= 0);
}

void secret_wipe(void *bytes, size_t len)
{
    sodium_memzero(bytes, len);
}

void secret_derive(const uint8_t *key, const char *label, const void *bytes, size_t len,
                   uint8_t out[SECRET_LEN])
{
    crypto_generichash_state state;

    crypto_generichash_init(&state, key, key ? SECRET_LEN : 0, SECRET_LEN);
    crypto_generichash_update(&state, (const uint8_t *)label, strlen(label) + 1);
    crypto_generichash_update(&state, bytes, len);
    crypto_generichash_final(&state, out, SECRET_LEN);
    secret_wipe(&state, sizeof state);
}

void secret_public(const uint8_t private_key[SECRET_LEN], uint8_t out[SECRET_LEN])
{
    int err = crypto_scalarmult_base(out, private_key);

    assert(err == 0);
    sodium_stackzero(X25519_STACK_LEN);
}

bool secret_agree(const uint8_t private_key[SECRET_LEN], const uint8_t public_key[SECRET_LEN],
                  uint8_t out[SECRET_LEN])
{
    int err = crypto_scalarmult(out, private_key, public_key);

    sodium_stackzero(X25519_STACK_LEN);
    return err == 0;
}

void secret_stream(const uint8_t key[SECRET_LEN], uint64_t nonce, uint64_t offset, void *out,
                   size_t len)
{
    assert(offset % SECRET_BLOCK_LEN == 0);
    memset(out, 0, len);
    crypto_stream_chacha20_xor_ic(out, out, len, (const uint8_t *)&nonce, offset / SECRET_BLOCK_LEN,
                                  key);
}

void secret_seal(const uint8_t key[SECRET_LEN], uint32_t nonce, const void *plain, size_t len,
                 uint8_t *box)
{
    uint8_t padded[crypto_aead_chacha20poly1305_ietf_NPUBBYTES] = {0};

    memcpy(padded, &nonce, sizeof nonce);
    crypto_aead_chacha20poly1305_ietf_encrypt(box, NULL, plain, len, NULL, 0, NULL, padded, key);
}

bool secret_unseal(const uint8_t key[SECRET_LEN], uint32_t nonce, const uint8_t *box, void *plain,
                   size_t len)
{
    uint8_t padded[crypto_aead_chacha20poly1305_ietf_NPUBBYTES] = {0};

    memcpy(padded, &nonce, sizeof nonce);
    return crypto_aead_chacha20poly1305_ietf_decrypt(plain, NULL, NULL, box, len + SECRET_TAG_LEN,
                                                     NULL, 0, padded, key) == 0;
}
