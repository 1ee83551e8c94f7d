/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_LIFETIMES_H
#define NN_SRC_LIFETIMES_H

/*
 * Lays out arrays that are each needed from one time to another.  Two of them share memory unless
 * their times overlap.  The largest first, each takes the lowest place that is free all the while:
 * small ones then fit into what is left between large ones.
 */
#include "nn/nn.h"

enum { LIFETIMES_MAX = 8 * NN_LAYERS_MAX };

struct lifetime {
    uint32_t from, to; /* times, both included */
    size_t floats;
    size_t *at;
};

struct lifetimes {
    struct lifetime list[LIFETIMES_MAX];
    uint32_t count;
};

/* `at` is borrowed.  All of them must point into one object. */
void lifetimes_add(struct lifetimes *items, size_t *at, uint32_t from, uint32_t to, size_t floats);

/* Writes every offset, as a multiple of 16.  Returns how many floats they take together. */
size_t lifetimes_place(struct lifetimes *items);

#endif
