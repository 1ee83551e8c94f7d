/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_SECAGG_FORMAT_H
#define CLUSTER_SECAGG_FORMAT_H

/* The parts of the messages that client and server share. */

#include "secagg.h"
#include "secret.h"

#include <cluster/util/bytes.h>

struct secagg_header {
    uint64_t round;
    uint32_t idx; /* of the client, in both directions */
    enum secagg_stage stage;
};

enum secagg_direction { SECAGG_REQUEST, SECAGG_REPLY };

struct secagg_set {
    uint8_t bits[(SECAGG_CLIENTS_MAX + 7) / 8];
};

/* The mask key is revealed when its owner drops out, so it cannot also protect the shares. */
struct secagg_keys {
    uint8_t box[SECRET_LEN];
    uint8_t mask[SECRET_LEN];
};

/* One holder's shares of a client's two secrets.  The server may get one of them, never both. */
struct secagg_shares {
    uint8_t mask_key[SECRET_LEN];
    uint8_t self_seed[SECRET_LEN];
};

enum { SECAGG_HEADER_LEN = 16, SECAGG_BOX_LEN = sizeof(struct secagg_shares) + SECRET_TAG_LEN };

/* false: what was read is not a header of this direction. */
bool secagg_wire_header(struct wire_cursor *c, enum secagg_direction direction,
                        struct secagg_header *header);

bool secagg_params_are_valid(const struct secagg_params *params);

/* Without the round, which is in the header. */
void secagg_wire_params(struct wire_cursor *c, struct secagg_params *params);

/* The hash of what all clients must agree on.  Every pairwise key depends on it. */
void secagg_context(const struct secagg_params *params, const uint8_t *roster, size_t roster_len,
                    uint8_t out[SECRET_LEN]);

/*
 * The key that two clients share; false for a point of small order.  It depends on their indices,
 * so that one public key listed twice can neither repeat a nonce nor make two masks cancel.
 */
bool secagg_pair_key(const uint8_t context[SECRET_LEN], uint32_t idx,
                     const uint8_t private_key[SECRET_LEN], uint32_t peer,
                     const uint8_t public_key[SECRET_LEN], uint8_t out[SECRET_LEN]);

/* Lets the server verify a self-mask seed that it has recovered. */
void secagg_commit(const uint8_t self_seed[SECRET_LEN], uint8_t out[SECRET_LEN]);
void secagg_self_key(const uint8_t self_seed[SECRET_LEN], uint8_t out[SECRET_LEN]);

struct secagg_set secagg_set_below(uint32_t count);
void secagg_set_add(struct secagg_set *set, uint32_t idx);
bool secagg_set_has(const struct secagg_set *set, uint32_t idx);
bool secagg_set_is_within(const struct secagg_set *set, const struct secagg_set *outer);
uint32_t secagg_set_count(const struct secagg_set *set);

#endif
