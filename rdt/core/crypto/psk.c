/* SPDX-License-Identifier: MIT */
#include "psk.h"

#include "gcm.h"

#include <rdt/key.h>
#include <sodium.h>

/* Unlike keyed_derive, leaves no copy on the stack. */
static void derive(struct keyed *out, const struct keyed *key, const char *purpose)
{
    keyed_hash(key, purpose, strlen(purpose), out->key, sizeof out->key);
}

void psk_open(struct psk *psk, const uint8_t key[RDT_KEY_BYTES], const struct keyed *entropy,
              bool no_aes, void *memory)
{
    const bool may_use_aes = sodium_init() >= 0 && !no_aes;

    psk->gcm = may_use_aes ? gcm_open(memory) : NULL;
    if (psk->gcm)
        psk->cipher = RDT_CIPHER_AES128_GCM;
    else if (may_use_aes && crypto_aead_aes256gcm_is_available())
        psk->cipher = RDT_CIPHER_AES256_GCM;
    else
        psk->cipher = RDT_CIPHER_CHACHA20_POLY1305;
    derive(&psk->generator, entropy, "rdt ephemeral");
    psk_set_key(psk, key);
}

void psk_set_key(struct psk *psk, const uint8_t key[RDT_KEY_BYTES])
{
    struct keyed root;

    memcpy(root.key, key, sizeof root.key);
    derive(&psk->noise, &root, "rdt noise");
    derive(&psk->init_mac, &root, "rdt init mac");
    derive(&psk->accept_mac, &root, "rdt accept mac");
    derive(&psk->reset_mac, &root, "rdt reset mac");
    rdt_wipe(&root, sizeof root);
}

void psk_close(struct psk *psk)
{
    if (psk->gcm)
        gcm_close(psk->gcm);
    rdt_wipe(psk, sizeof *psk);
}

void psk_draw_ephemeral(struct psk *psk, uint8_t out[NNPSK0_KEY])
{
    uint8_t drawn[KEYED_KEY + NNPSK0_KEY];

    keyed_hash(&psk->generator, "", 0, drawn, sizeof drawn);
    memcpy(psk->generator.key, drawn, KEYED_KEY);
    memcpy(out, drawn + KEYED_KEY, NNPSK0_KEY);
    rdt_wipe(drawn, sizeof drawn);
}

void psk_init_mac(const struct psk *psk, const struct handshake_init *init,
                  uint8_t out[HANDSHAKE_MAC])
{
    uint8_t body[HANDSHAKE_PAD_SMALL];
    struct writer w = writer_make(body, sizeof body);

    handshake_encode_init(&w, init, sizeof body);
    keyed_hash(&psk->init_mac, body, HANDSHAKE_INIT_FIXED + sizeof init->noise + init->cookie_len,
               out, HANDSHAKE_MAC);
}

void psk_reset_mac(const struct psk *psk, const uint8_t token[HANDSHAKE_TOKEN],
                   const uint8_t tag[AEAD_TAG], uint8_t out[HANDSHAKE_MAC])
{
    uint8_t both[HANDSHAKE_TOKEN + AEAD_TAG];

    memcpy(both, token, HANDSHAKE_TOKEN);
    memcpy(both + HANDSHAKE_TOKEN, tag, AEAD_TAG);
    keyed_hash(&psk->reset_mac, both, sizeof both, out, HANDSHAKE_MAC);
}
