/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_AEAD_H
#define RDT_CORE_AEAD_H

/*
 * The ciphers ChaChaPoly and AESGCM of the Noise specification (revision 34, section 12), and
 * AEGIS-256, which libsodium has from version 1.0.19.
 */

#include <rdt/rdt.h>

enum {
    AEAD_KEY = 32,
    AEAD_TAG = 16,
    AEAD_TAG_MAX = 32, /* libsodium has AEGIS only with its longer tag */
    AEAD_SCHEDULE = 1280,
};

struct ipsec_mb;

struct aead {
    enum rdt_cipher cipher;
    const struct ipsec_mb *ipsec_mb; /* NULL: libsodium computes it */
    uint8_t key[AEAD_KEY];
    _Alignas(64) uint8_t schedule[AEAD_SCHEDULE]; /* AES-GCM only */
};

/* A part of a text that has not been copied to its place.  Sealing reads it at `from`. */
struct aead_payload {
    const uint8_t *from;
    uint8_t *to; /* within the text */
    size_t len;  /* 0: there is none */
};

/* `text` is encrypted or decrypted in place. */
struct aead_message {
    const uint8_t *associated;
    size_t associated_len;
    uint8_t *text;
    size_t text_len;
    uint8_t *tag; /* aead_tag_len bytes */
    struct aead_payload payload;
};

static inline size_t aead_tag_len(enum rdt_cipher cipher)
{
    return cipher == RDT_CIPHER_AEGIS256 ? AEAD_TAG_MAX : AEAD_TAG;
}

/* Initializes libsodium and returns the fastest cipher of this CPU and build.  The values of enum
 * rdt_cipher rise with speed, and every lower one is available too. */
enum rdt_cipher aead_best_cipher(void);

/* `ipsec_mb` may be NULL.  It is borrowed for the life of the key. */
void aead_init(struct aead *aead, enum rdt_cipher cipher, const struct ipsec_mb *ipsec_mb,
               const uint8_t key[AEAD_KEY]);
void aead_seal(const struct aead *aead, uint64_t nonce, const struct aead_message *message);

/* false: the message is not authentic, and its text is now garbage. */
bool aead_open(const struct aead *aead, uint64_t nonce, const struct aead_message *message);

/* Noise's REKEY: the old key cannot be computed from the new one.  Uses the nonce UINT64_MAX. */
void aead_rekey(struct aead *aead);

#endif
