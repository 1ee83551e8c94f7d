/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SEARCH_IN_PLACE_H
#define BLOCKS_SEARCH_IN_PLACE_H

/*
 * The keys and margins of search_filter.h for a few queries, from float32 rows as they are.  B is
 * read from memory once, whereas converting a row would cost more than all its products.
 *
 * DESIGN: a row is *usual* if its squared length in float32 lies between 2^-60 and 2^60.  Nothing
 * then overflows, and what underflows is far below a margin.  Let u = 2^-24.  A product errs by at
 * most about k u |a| |b|, which is at most k u (|a|^2 + |b|^2) / 2.  A square is summed in 8 lanes,
 * and errs by at most (k / 8 + 11) u of itself, of which a key takes half.  A margin of
 * (k + 32) u |b|^2 covers a row's share of both, and the few roundings of the key.  The cosine
 * divides each product by both lengths, after which the same holds with lengths of 1.
 *
 * Any other row gets an infinite margin.  That includes each with a NaN or an infinity, and each
 * zero row.
 */

#include <blocks/scratch.h>
#include <blocks/search/exact_score.h>

enum { IN_PLACE_QUERIES_MAX = 63 };

struct in_place {
    const struct block *block;
    const float *queries; /* (m, k) */
    float *transposed;    /* (band, m) */
    float *factors[2];    /* of the products: (m) and (band) */
    size_t usual_count;   /* of the rows of B so far */
};

/* Consecutive rows of one side.  Their biases and margins are written. */
struct in_place_rows {
    const float *values; /* (count, k) */
    size_t count;
    float *biases, *margins;
};

/* If it holds for a search, it holds for each of its tiles. */
bool in_place_suits(const struct block *block);

/* `band` is the most rows of B in one product. */
void in_place_lay_out(struct in_place *search, const struct block *block, size_t band,
                      struct scratch_layout *layout);

/* false: the block does not suit, a sample shows that converted rows would have much narrower
 * margins, as data far from the origin has, or a query is unusual. */
bool in_place_start(struct in_place *search, struct in_place_rows a, const float *b);

/* Sets `products` to (m, b.count). */
void in_place_multiply(struct in_place *search, struct in_place_rows b, float *products);

#endif
