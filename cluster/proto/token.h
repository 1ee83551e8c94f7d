/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_TOKEN_H
#define CLUSTER_TOKEN_H

/*
 * A secret that all members of a cluster share.  Coordinator and node prove to each other that they
 * hold it before a node is let in; it never goes over the wire.  docs/protocol.md, "The token".
 *
 *     proof = keyed BLAKE2b of (who proves, the node's random bytes, the coordinator's, what is
 * said)
 *
 * Both sides put fresh random bytes in, so a proof is good for one connection: who repeats what he
 * has heard proves nothing.  It says who joins, and nothing about the messages that follow: those
 * are neither signed nor encrypted.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    TOKEN_MIN = 16, /* bytes of the secret */
    TOKEN_MAX = 1024,
    TOKEN_KEY = 32,
    TOKEN_SEED = 32,
    TOKEN_NONCE = 32,
    TOKEN_PROOF = 32
};

struct token {
    uint8_t key[TOKEN_KEY];
    uint8_t seed[TOKEN_SEED]; /* of the nonces: random, this process's own */
    uint64_t count;           /* nonces drawn */
};

/* `seed` must be random: nonces come from it. */
void token_init(struct token *token, const void *secret, size_t len,
                const uint8_t seed[TOKEN_SEED]);

/* The secret is what the file holds, less white space at its end.  It must be a regular file of
 * nobody else's: others may not read or write it.  Negative: one line in `why`. */
int token_read(struct token *out, const char *path, const uint8_t seed[TOKEN_SEED], char *why,
               size_t why_cap);

/* Overwrites the key, or any bytes, for good. */
void token_fini(struct token *token);
void token_wipe(void *bytes, size_t len);

/* Fresh random bytes, others each time. */
void token_nonce(struct token *token, uint8_t out[TOKEN_NONCE]);

/* A key for the RESET of an endpoint (rdt.h): who starts anew with the same secret has the same. */
void token_reset_key(const struct token *token, uint8_t out[TOKEN_KEY]);

enum token_side { TOKEN_COORDINATOR, TOKEN_NODE, TOKEN_PEER };

struct token_nonces {
    uint8_t node[TOKEN_NONCE];
    uint8_t coordinator[TOKEN_NONCE];
};

/* This side's proof for one connection and the bytes it vouches for (none: len 0). */
void token_prove(const struct token *token, enum token_side side, const struct token_nonces *nonces,
                 const void *bytes, size_t len, uint8_t out[TOKEN_PROOF]);

/* Is it the proof of that side?  Takes the same time whatever the answer. */
bool token_proves(const struct token *token, enum token_side side,
                  const struct token_nonces *nonces, const void *bytes, size_t len,
                  const uint8_t proof[TOKEN_PROOF]);

#endif
