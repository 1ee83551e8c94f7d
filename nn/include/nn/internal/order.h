/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_ORDER_H
#define NN_INTERNAL_ORDER_H

/*
 * nn_order for many positions.  Its round function has only about sqrt(count) arguments in an
 * epoch, so a table of them replaces the generator.  This header is not installed.
 */
#include "../nn.h"

enum {
    ORDER_ROUNDS = 6,
    ORDER_TABLE_BITS = 14 /* an epoch of more than 4^14 samples is computed without the table */
};

struct order {
    uint64_t seed, count;
    uint64_t epoch; /* of the table */
    bool has_table;
    uint16_t table[ORDER_ROUNDS << ORDER_TABLE_BITS]; /* (round, argument) */
};

void order_init(struct order *order, uint64_t seed, uint64_t count);

/* Threads may then ask for samples of that epoch at the same time. */
void order_prepare(struct order *order, uint64_t epoch);

/* The samples at `count` positions from `position` on.  A different epoch rewrites the table. */
void order_samples(struct order *order, uint64_t epoch, uint64_t position, size_t count,
                   uint64_t *ids);

#endif
