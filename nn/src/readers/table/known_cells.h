/* SPDX-License-Identifier: MIT */
#ifndef NN_KNOWN_CELLS_H
#define NN_KNOWN_CELLS_H

/*
 * Remembers what recent cells of text columns were, so that a category is interpreted once instead
 * of in every row.  A cell has one possible place, and replaces whatever was there.
 */

#include "../text/bytes.h"
#include "../text/cell.h"
#include "nn/nn.h"

enum { KNOWN_CELLS_BITS = 15, KNOWN_CELLS = 1 << KNOWN_CELLS_BITS };

/* Zeroed, it is free. */
struct known_cell {
    const char *text; /* borrowed from the column's values */
    uint64_t head;    /* its first eight bytes */
    uint32_t len, column;
    float code;     /* its index among those values */
    bool is_number; /* it counts among the numbers of a text column */
    bool is_word;   /* a numeric column would count it as text, and as nothing else */
};

static inline uint64_t known_head(const struct cell *cell)
{
    return bytes_load_few(cell->at, cell->len < BYTES_AT_ONCE ? cell->len : BYTES_AT_ONCE);
}

/* `known` is (KNOWN_CELLS).  The cell is not empty. */
static inline struct known_cell *known_place(struct known_cell *known, size_t column,
                                             const struct cell *cell)
{
    const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15);
    const uint64_t key =
        cell->len > BYTES_AT_ONCE ? nn_hash64(cell->at, cell->len) : known_head(cell);
    const uint64_t mixed = (key + column * odd) * odd;

    return &known[(mixed ^ mixed >> 32) * odd >> (64 - KNOWN_CELLS_BITS)];
}

static inline bool known_is(const struct known_cell *known, size_t column, const struct cell *cell)
{
    return known->len == cell->len && known->column == column && known->head == known_head(cell) &&
           (cell->len <= BYTES_AT_ONCE || memcmp(known->text, cell->at, cell->len) == 0);
}

#endif
