/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_SECAGG_SHAMIR_H
#define CLUSTER_SECAGG_SHAMIR_H

/*
 * Shamir's secret sharing, byte by byte over the field of AES.  Holder idx gets the polynomial's
 * value at idx + 1.  No branch or address depends on a secret.
 */

#include "secret.h"

enum { SHAMIR_HOLDERS_MAX = 255 };

struct shamir_polynomial {
    uint32_t threshold;
    uint8_t coefficients[SHAMIR_HOLDERS_MAX][SECRET_LEN]; /* the first is the secret */
};

/* Expands the coefficients from `coins`, a key with no other use.  The caller wipes the result. */
void shamir_init(struct shamir_polynomial *polynomial, uint32_t threshold,
                 const uint8_t secret[SECRET_LEN], const uint8_t coins[SECRET_LEN]);

void shamir_share(const struct shamir_polynomial *polynomial, uint32_t idx,
                  uint8_t share[SECRET_LEN]);

/* The Lagrange factor of each of `count` different holders. */
void shamir_factors(const uint8_t *holders, uint32_t count, uint8_t *factors);

/* Adds factor * share.  From zero, the shares of all those holders add up to the secret. */
void shamir_add(uint8_t secret[SECRET_LEN], uint8_t factor, const uint8_t share[SECRET_LEN]);

#endif
