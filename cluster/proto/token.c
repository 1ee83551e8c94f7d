/* SPDX-License-Identifier: MIT */
#include <cluster/proto/token.h>

#include <assert.h>
#include <sodium.h>
#include <string.h>

enum { LABEL = 16 };

static const char key_label[LABEL + 1] = "gradwire token 1";
static const char nonce_label[LABEL + 1] = "gradwire nonce 1";
static const char reset_label[LABEL + 1] = "gradwire reset 1";
static const char proof_labels[][LABEL + 1] = {
    [TOKEN_COORDINATOR] = "gradwire coord 1",
    [TOKEN_NODE] = "gradwire node 1 ",
    [TOKEN_PEER] = "gradwire peer 1 ",
};

static_assert(TOKEN_KEY >= crypto_generichash_KEYBYTES_MIN, "a key of BLAKE2b");
static_assert(TOKEN_KEY <= crypto_generichash_KEYBYTES_MAX, "a key of BLAKE2b");

/* Pieces of one message to a hash of 32 bytes; key NULL: none. */
static void hash_begin(crypto_generichash_state *state, const uint8_t *key, const char *label)
{
    crypto_generichash_init(state, key, key ? TOKEN_KEY : 0, TOKEN_PROOF);
    crypto_generichash_update(state, (const uint8_t *)label, LABEL);
}

static void hash_end(crypto_generichash_state *state, uint8_t out[TOKEN_PROOF])
{
    crypto_generichash_final(state, out, TOKEN_PROOF);
    sodium_memzero(state, sizeof *state);
}

void token_init(struct token *token, const void *secret, size_t len, const uint8_t seed[TOKEN_SEED])
{
    crypto_generichash_state state;
    int err = sodium_init();

    assert(err >= 0);
    hash_begin(&state, NULL, key_label);
    crypto_generichash_update(&state, secret, len);
    hash_end(&state, token->key);
    memcpy(token->seed, seed, sizeof token->seed);
    token->count = 0;
}

void token_fini(struct token *token)
{
    sodium_memzero(token, sizeof *token);
}

void token_wipe(void *bytes, size_t len)
{
    sodium_memzero(bytes, len);
}

void token_nonce(struct token *token, uint8_t out[TOKEN_NONCE])
{
    crypto_generichash_state state;

    static_assert(TOKEN_SEED == TOKEN_KEY && TOKEN_NONCE == TOKEN_PROOF, "one kind of hash");
    hash_begin(&state, token->seed, nonce_label);
    crypto_generichash_update(&state, (const uint8_t *)&token->count, sizeof token->count);
    hash_end(&state, out);
    token->count++;
}

void token_reset_key(const struct token *token, uint8_t out[TOKEN_KEY])
{
    crypto_generichash_state state;

    hash_begin(&state, token->key, reset_label);
    hash_end(&state, out);
}

void token_prove(const struct token *token, enum token_side side, const struct token_nonces *nonces,
                 const void *bytes, size_t len, uint8_t out[TOKEN_PROOF])
{
    crypto_generichash_state state;

    hash_begin(&state, token->key, proof_labels[side]);
    crypto_generichash_update(&state, nonces->node, sizeof nonces->node);
    crypto_generichash_update(&state, nonces->coordinator, sizeof nonces->coordinator);
    if (len > 0)
        crypto_generichash_update(&state, bytes, len);
    hash_end(&state, out);
}

bool token_proves(const struct token *token, enum token_side side,
                  const struct token_nonces *nonces, const void *bytes, size_t len,
                  const uint8_t proof[TOKEN_PROOF])
{
    uint8_t expected[TOKEN_PROOF];
    bool same;

    token_prove(token, side, nonces, bytes, len, expected);
    same = sodium_memcmp(expected, proof, sizeof expected) == 0;
    sodium_memzero(expected, sizeof expected);
    return same;
}
