/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_AEAD_H
#define RDT_CORE_AEAD_H

/* The ciphers ChaChaPoly and AESGCM of the Noise specification (revision 34, section 12), and the
 * faster AES-128-GCM. */

#include <rdt/rdt.h>

enum {
    AEAD_KEY = 32,
    AEAD_TAG = 16,
    AEAD_SCHEDULE = 1280,
};

struct gcm;

struct aead {
    enum rdt_cipher cipher;
    struct gcm *gcm; /* NULL: libsodium computes it */
    uint8_t key[AEAD_KEY];
    _Alignas(64) uint8_t schedule[AEAD_SCHEDULE]; /* AES-GCM only */
};

/* `text` is encrypted or decrypted in place. */
struct aead_message {
    const uint8_t *associated;
    size_t associated_len;
    uint8_t *text;
    size_t text_len;
    uint8_t *tag; /* AEAD_TAG bytes */
};

/* `gcm` may be NULL, except for AES-128-GCM.  It is borrowed for the life of the key. */
void aead_init(struct aead *aead, enum rdt_cipher cipher, struct gcm *gcm,
               const uint8_t key[AEAD_KEY]);
void aead_seal(const struct aead *aead, uint64_t nonce, const struct aead_message *message);

/* false: the message is not authentic, and its text is now garbage. */
bool aead_open(const struct aead *aead, uint64_t nonce, const struct aead_message *message);

/* Noise's REKEY: the old key cannot be computed from the new one.  Uses the nonce UINT64_MAX. */
void aead_rekey(struct aead *aead);

#endif
