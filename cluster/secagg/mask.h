/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_SECAGG_MASK_H
#define CLUSTER_SECAGG_MASK_H

/* Masks: key streams that are added to an input modulo its word size. */

#include "secagg.h"
#include "secret.h"

enum { MASK_TILE = 2048 /* words; a tile and its key stream stay in the L1 cache */ };

struct mask {
    uint8_t key[SECRET_LEN];
    bool is_negative;
};

/* `words` is the part of a vector from index `first`, a multiple of MASK_TILE. */
void mask_words(const struct mask *masks, size_t mask_count, size_t first, uint32_t *words,
                size_t count);

void mask_totals(const struct mask *masks, size_t mask_count, struct secagg_totals *totals);

/* Add terms as they lie in a message, at any alignment. */
void mask_add_words(uint32_t *sum, const void *terms, size_t count);
void mask_add_totals(struct secagg_totals *sum, const void *terms);

#endif
