/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_SCREENING_H
#define NN_INTERNAL_SCREENING_H

/*
 * Finds the pairs of rows of signed bytes whose *key* reaches a limit, on a device.  The products
 * never reach its memory.  With the exact integer product p of two rows a and b, in float32:
 *
 *     key = fma(p * b.step, a.step, b.bias) + a.bias
 *
 * Calls fail as those of a lane do.  This header is not installed.
 */
#include "device_product.h"

enum {
    NN_SCREEN_BAND_MAX = 4096, /* rows of the first side in one call */
    NN_SCREEN_GROUPS_MAX = 768,
    NN_SCREEN_GROUP_ROWS_MIN = 16
};

struct nn_screen_terms {
    float step, bias, limit;
    float low_bias; /* takes the place of the bias in nn_screen_maxima */
};

struct nn_screen_shape {
    size_t width;      /* bytes of a row, at most 2^16 */
    size_t counts[2];  /* of rows.  A side has under 2^31 bytes */
    bool is_symmetric; /* both sides are the same rows */
};

/* It lasts until the lane is used for something else, and needs no closing. */
struct nn_screen {
    struct nn_lane *lane;
    struct nn_screen_shape shape;
    size_t row_len;

    /* The caller fills these in, and may change the terms between calls.  The bytes from `width`
     * to `row_len` must be zeros. */
    int8_t *rows[2];                  /* (count, row_len) */
    struct nn_screen_terms *terms[2]; /* (count) */

    /* Optional: the device has that side's rows here.  Only a check then reads `rows`. */
    struct device_memory *kept_rows[2];

    uint32_t *counters;
    void *results;
};

/* The pinned bytes that a lane needs for it, and those on the device. */
size_t nn_screen_len(struct nn_screen_shape shape);

int nn_screen_open(struct nn_screen *out, struct nn_lane *lane, struct nn_screen_shape shape);

/* Once the rows are filled in. */
int nn_screen_send_rows(const struct nn_screen *screen);

struct nn_screen_band {
    size_t first, count; /* count > 0 */
    bool has_limits;     /* otherwise the limits of these rows let no pair pass */
    bool is_sent;        /* an earlier call has had these rows, and their terms are unchanged */
};

/* Results are valid until the next call. */
struct nn_screen_hits {
    const struct nn_screen_hit {
        uint32_t rows[2];
        float key;
    } * all; /* in any order */
    size_t count;
    bool has_overflowed;   /* there were too many, and `count` is 0.  Smaller bands have fewer */
    bool has_failed_check; /* the device's products were wrong */
};

/* Finds the pairs of these bands that reach either row's limit.  In a symmetric screen, those are
 * only the pairs whose first row has the higher index.  `checks`: the CPU compares a weighted sum
 * of each row's products. */
int nn_screen_hits(const struct nn_screen *screen, const struct nn_screen_band bands[2],
                   bool checks, struct nn_screen_hits *out);

struct nn_screen_maxima {
    /* (rows, groups): the highest key in each group without the row's own bias, or minus infinity.
     * The caller may reorder them. */
    float *all;
    size_t groups;
    bool has_failed_check; /* the device's products were wrong */
};

/* For the rows bands[side].  It divides their pairs with bands[!side] into about the wanted number
 * of groups, or fewer if those would have under NN_SCREEN_GROUP_ROWS_MIN rows.  Here a row of a
 * symmetric screen is paired with all others, and also with itself.  `checks` is as above. */
int nn_screen_maxima(const struct nn_screen *screen, const struct nn_screen_band bands[2],
                     size_t side, size_t wanted_groups, bool checks, struct nn_screen_maxima *out);

/* Compares all keys of a small screen with the CPU's.  NN_EDEVICE: they differ. */
int nn_screen_prove(struct nn_lane *lane, struct nn_error *error);

#endif
