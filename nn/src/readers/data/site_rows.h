/* SPDX-License-Identifier: MIT */
#ifndef NN_SITE_ROWS_H
#define NN_SITE_ROWS_H

/*
 * A hash of each row of a federated site, which depends neither on the file's form nor on the run.
 *
 * DESIGN: a row's hash is a sum over all its cells, also those that the run does not read.  A cell
 * is hashed with the key of its column, and that key is a sum over the column's values.  Columns
 * thus need neither names nor an order, and a table has the hashes of an array with its numbers.
 * The keys take a first pass over the cells, and the rows a second.
 */

#include "../text/cell.h"
#include "load.h"

struct site_rows {
    bool holds_out_blocks; /* and not a seeded share of each class */
    uint64_t *hashes;      /* (samples), in the order of the file */
    uint64_t *keys;        /* (columns) */
    uint64_t held_out;     /* the sum of the hashes that a seed has held out */
};

enum site_pass { SITE_PASS_KEYS, SITE_PASS_ROWS, SITE_PASSES };

/* The finalizer of SplitMix64, after its increment. */
static inline uint64_t site_mix(uint64_t value)
{
    value += UINT64_C(0x9e3779b97f4a7c15);
    value = (value ^ value >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    value = (value ^ value >> 27) * UINT64_C(0x94d049bb133111eb);
    return value ^ value >> 31;
}

/* `value` is the cell's, as from nn_site_cell. */
static inline void site_rows_add(struct site_rows *rows, enum site_pass pass, uint64_t row,
                                 size_t column, uint64_t value)
{
    if (pass == SITE_PASS_KEYS)
        rows->keys[column] += site_mix(value);
    else
        rows->hashes[row] += site_mix(rows->keys[column] ^ value);
}

/* Allocates load->site_rows, which its owner frees. */
int nn_site_rows_open(const struct load *load, uint64_t count, size_t columns);

/* The same for all spellings of a number, date or truth value. */
uint64_t nn_site_cell(struct cell cell, char decimal);

/* For arrays, and for images.  Their pixels depend on the run, so their files count instead. */
int nn_site_rows_of_samples(const struct load *load, const struct nn_dataset *data);

#endif
