/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_SECAGG_SECRET_H
#define CLUSTER_SECAGG_SECRET_H

/* The libsodium wrapper of secure aggregation: BLAKE2b, X25519, ChaCha20 and Poly1305. */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { SECRET_LEN = 32, SECRET_TAG_LEN = 16, SECRET_BLOCK_LEN = 64 };

/* Call before the others; any number of times, from any thread. */
void secret_init(void);

void secret_wipe(void *bytes, size_t len);

/* BLAKE2b-256 of the label, its NUL and the bytes.  `key` may be NULL or equal to `out`. */
void secret_derive(const uint8_t *key, const char *label, const void *bytes, size_t len,
                   uint8_t out[SECRET_LEN]);

void secret_public(const uint8_t private_key[SECRET_LEN], uint8_t out[SECRET_LEN]);

/* The raw X25519 secret.  False for a point of small order. */
bool secret_agree(const uint8_t private_key[SECRET_LEN], const uint8_t public_key[SECRET_LEN],
                  uint8_t out[SECRET_LEN]);

/* The key stream from byte `offset`, which is a multiple of SECRET_BLOCK_LEN. */
void secret_stream(const uint8_t key[SECRET_LEN], uint64_t nonce, uint64_t offset, void *out,
                   size_t len);

/* `len` is that of the plaintext; a box has SECRET_TAG_LEN bytes more. */
void secret_seal(const uint8_t key[SECRET_LEN], uint32_t nonce, const void *plain, size_t len,
                 uint8_t *box);
bool secret_unseal(const uint8_t key[SECRET_LEN], uint32_t nonce, const uint8_t *box, void *plain,
                   size_t len);

#endif
