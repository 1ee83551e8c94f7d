/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SEARCH_SEARCH_FILTER_H
#define BLOCKS_SEARCH_SEARCH_FILTER_H

/*
 * Bounds on the scores of a tile, at the speed of a product in float32 or in 8 bits.
 *
 * DESIGN: a pair's *key* rises with its score.  Each row is converted to a float32 vector, and
 *
 *     key = a . b                       for the dot product
 *     key = a . b - |a|^2/2 - |b|^2/2   for the distance, and for the cosine of normalized rows
 *
 * In any order of summation, the rounding error of that is at most a known multiple of
 * |a|^2 + |b|^2.  Each row's share of it is its *margin*.  A row's *bias* is its own term of the
 * key plus its margin, so that the product plus both biases is never below the key.
 *
 * Moving both rows does not change their distance, so they are centred, which keeps the margins
 * small for data far from the origin.  They are also scaled into the range of float32.  A row that
 * still does not fit gets an infinite bias, and all of its pairs are scored exactly.
 *
 * A *method* may go on to shorten the vectors (principal_axes.h) and to round them to 8 bits
 * (screen.h).  Each of those steps changes a product by at most one term for each vector, which is
 * added to its margin.
 *
 * One centre cannot suit several tight clusters, so cluster_search.h takes those over.
 *
 * Few queries multiply the rows of B as they are, if those allow it (in_place.h).  Otherwise, for
 * one or two queries, converting a row costs more than scoring it.  The products are then the keys
 * of the exact scores, and need no margins.
 */

#include <blocks/scratch.h>
#include <blocks/screen.h>
#include <blocks/search/exact_score.h>
#include <blocks/search/in_place.h>
#include <blocks/search/principal_axes.h>

enum {
    FILTER_BAND = 512, /* rows of A and of B whose products are in the cache at one time */
    FILTER_MARK_WORDS = FILTER_BAND / 64,
    FILTER_SCREENED_MIN = 64 /* rows on each side; with fewer, rounding costs more than it saves */
};

struct filter_method {
    const struct screen_kernel *kernel; /* NULL: the BLAS multiplies in float32 */
    size_t width;                       /* k, or with a kernel a smaller number of axes */
    double ratio;                       /* for screen_margin */
    bool is_on_device;                  /* the kernel only rounds; see device_screen.h */
};

static inline struct screen_rounding filter_method_round(struct filter_method method,
                                                         const float *vector, uint8_t *bytes)
{
    return (method.is_on_device ? method.kernel->round_signed
                                : method.kernel->round)(vector, method.width, bytes);
}

/* Rows are visited in a scattered order, since in sorted data each would beat the one before it.
 * A *position* counts in that order, and indexes all of these arrays. */
struct filter_side {
    const void *operand;
    size_t count;
    size_t loose_count;   /* the rows from this position on are in clusters (row_clusters.h) */
    size_t ordered_count; /* the rows before this position have it as their index */
    double scale;
    uint32_t *indices; /* in the operand */
    struct scored_row *rows;
    uint64_t *supports; /* NULL unless most rows are sparse */
    float *biases, *margins;
    float *squares, *steps; /* for a kernel: of the float32 vector, and the rounded one's scale */
    /* (count, k) for A; for B, only those of its current band.  With a kernel, A's are rounded. */
    float *vectors;
};

struct search_filter {
    const struct block *block;
    struct filter_side sides[2]; /* both are A if the block is symmetric */
    double *centre;              /* (k) */
    double *sums;                /* (k), for the check */
    float *products, *partial;   /* (band, band) */
    float *band_vectors;         /* (band, k) */

    bool is_in_place; /* B's `indices` and `rows` are then set only by filter_list_marked */
    struct in_place in_place;

    bool are_rows_listed;
    bool may_use_device;
    struct filter_method method;
    size_t bands[2]; /* by side, the most rows in one product */
    struct principal_axes axes;
    uint8_t *packed; /* the current band of B, for a kernel */
    uint64_t *marks; /* (SCREEN_ROWS, FILTER_MARK_WORDS) */
};

/* Up to FILTER_BAND consecutive positions. */
struct filter_band {
    size_t first, count;
};

/* Whether the block's rows may be rounded to 8 bits, and whether they may also be shortened. */
bool filter_may_screen(const struct block *block);
bool filter_may_shorten(const struct block *block);

/* An array with a value for each position, and the padding that a kernel reads. */
float *filter_take_floats(struct scratch_layout *layout, size_t count);

void filter_lay_out(struct search_filter *filter, const struct block *block,
                    struct scratch_layout *layout);

/* Once it has its memory.  This fixes the positions and the keys. */
void filter_start(struct search_filter *filter, const void *const operands[2]);

/* Replaces filter_start, or follows it for more than two queries if no row has been moved.  false:
 * the rows do not allow it, and filter_start is needed if it has not been called. */
bool filter_start_in_place(struct search_filter *filter, const void *const operands[2]);

/* Writes the rows' float32 vectors, and sets what their side records about those. */
void filter_convert(const struct search_filter *filter, enum block_side side,
                    struct filter_band band, float *vectors);

/* What a method with a kernel adds to the margin of a vector with this squared length. */
float filter_added_margin(const struct search_filter *filter, struct filter_method method,
                          float square, struct screen_rounding rounding);

/* With a kernel.  Writes the rounded rows, `row_len` bytes apart, and widens their margins.  It
 * overwrites the products and the first vectors of B's band. */
void filter_round(const struct search_filter *filter, enum block_side side, struct filter_band band,
                  uint8_t *bytes, size_t row_len);

/* Prepares all of A.  The axes must have been found if the method has any. */
void filter_prepare(struct search_filter *filter, struct filter_method method);

/* For sparse rows.  Sets `rows` and gives them no margins, as if their keys were exact.  Either
 * filter_prepare follows, or the search must take each pair's key from its score. */
void filter_list_rows(struct search_filter *filter);

/* Makes this the current band of B. */
void filter_load(const struct search_filter *filter, struct filter_band b);

/* Without a kernel.  Sets `products` to (a.count, b.count), for the current band of B.  If a
 * symmetric block's bands are the same, that holds only above the diagonal.  false: they have
 * failed the check. */
bool filter_multiply(struct search_filter *filter, struct filter_band a, struct filter_band b);

/* If it is_in_place.  Lists the rows of this band of B that have a mark. */
void filter_list_marked(const struct search_filter *filter, struct filter_band b,
                        const uint64_t marks[FILTER_MARK_WORDS]);

/* The most by which the product of two float32 vectors errs, as a share of their lengths' product.
 * It includes the rounding of their values to float32. */
double filter_product_error(const struct block *block);

/* No more than FILTER_BAND, or than the rows of their side. */
struct filter_vectors {
    const float *values;  /* (count, k) */
    const float *margins; /* (count), for the check */
    size_t count;
};

/* Like filter_multiply, for any vectors of the two sides.  `may_skip_lower`: both are the same, and
 * only the products above the diagonal are needed. */
bool filter_multiply_vectors(const struct search_filter *filter, struct filter_vectors a,
                             struct filter_vectors b, bool may_skip_lower);

/* With a kernel.  Sets `products` and `marks` as a screen_strip has them, for the rows from `in_a`
 * on.  `limits` are those of these rows and of the current band of B.  Returns a bit for each row
 * that has a mark. */
unsigned filter_screen(const struct search_filter *filter, size_t in_a, struct filter_band b,
                       const float *const limits[2]);

/* A value that the key of any pair with at least this score reaches. */
float filter_key_of(const struct search_filter *filter, double score);

/* One row of the products.  A *limit* is the key that a row's further matches must reach. */
struct filter_line {
    float bias, limit;
    size_t count;
    const float *products, *biases, *limits; /* (count) */
};

static inline float filter_upper_key(const struct filter_line *line, size_t idx)
{
    return line->products[idx] + line->biases[idx] + line->bias;
}

/* Sets a pair's bit if it may reach the limit of either of its rows, and otherwise clears it.
 * false: none may, and the marks were not written. */
bool filter_mark(const struct filter_line *line, uint64_t marks[FILTER_MARK_WORDS]);

enum { FILTER_GROUPS = 32 };

/* Divides the line's pairs into groups, and finds a key that the best pair of each group reaches.
 */
void filter_lower_maxima(const struct filter_line *line, float margin, const float *margins,
                         float *restrict maxima);

#endif
