/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_PSK_H
#define RDT_CORE_PSK_H

/* The secrets of an endpoint that has a pre-shared key, and the MACs that need no connection. */

#include "../util/keyed.h"
#include "../wire/handshake.h"
#include "nnpsk0.h"

struct psk {
    enum rdt_cipher cipher; /* the preferred one; RDT_CIPHER_NONE: the endpoint has no key */
    struct gcm *gcm;        /* may be NULL */
    struct keyed noise, init_mac, accept_mac, reset_mac;
    struct keyed generator; /* of ephemeral keys */
};

/* `memory` has GCM_BYTES, and is borrowed for the life of `psk`. */
void psk_open(struct psk *psk, const uint8_t key[RDT_KEY_BYTES], const struct keyed *entropy,
              bool no_aes, void *memory);

void psk_set_key(struct psk *psk, const uint8_t key[RDT_KEY_BYTES]);

/* Erases the secrets.  Also takes a zeroed struct. */
void psk_close(struct psk *psk);

static inline bool psk_is_set(const struct psk *psk)
{
    return psk->cipher != RDT_CIPHER_NONE;
}

/* Replaces the generator too, so that later memory contents do not reveal earlier keys. */
void psk_draw_ephemeral(struct psk *psk, uint8_t out[NNPSK0_KEY]);

/* Covers the cookie, so a recorded INIT is useless from a different address or a minute later. */
void psk_init_mac(const struct psk *psk, const struct handshake_init *init,
                  uint8_t out[HANDSHAKE_MAC]);

/* The body of the RESET that responds to the packet with this tag.  `out` may be `token`. */
void psk_reset_mac(const struct psk *psk, const uint8_t token[HANDSHAKE_TOKEN],
                   const uint8_t tag[AEAD_TAG], uint8_t out[HANDSHAKE_MAC]);

#endif
