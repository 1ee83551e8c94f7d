/* SPDX-License-Identifier: MIT */
/*
 * Compares two builds of `struct rounding`.  The sums have three terms, since longer ones would
 * hide a difference in the last bit of an early term.
 */
#include "../../base/thread.h"
#include "nn/nn.h"
#include "rounding.h"

#include <math.h>
#include <string.h>

enum { ROWS = 24, COLS = ROWS_PANEL, TERMS = 3, WORDS_MAX = 4, EDGE_SHARE = 8 };

/* Biased exponents from `least` on. */
struct exponents {
    uint32_t least, count;
};

static const struct trial {
    struct exponents operands, sums;
} trials[] = {
    {{125, 4}, {125, 4}},   /* terms that cancel */
    {{112, 30}, {112, 30}}, /* terms that are rounded away */
    {{54, 14}, {0, 3}},     /* underflow */
    {{187, 6}, {252, 3}},   /* overflow */
    {{0, 256}, {0, 256}},
};

/* Zero, the largest subnormal, the least normal, two ties, the largest, infinity and two NaNs. */
static const uint32_t edges[] = {0,          0x007fffff, 0x00800000, 0x3f808000, 0x3f818000,
                                 0x7f7fffff, 0x7f800000, 0x7f800001, 0x7fffffff};

struct operands {
    float a[ROWS * TERMS], x[TERMS * COLS], y[ROWS * COLS];
};

static void fill(float *to, size_t count, struct exponents exponents, uint64_t stream)
{
    for (size_t i = 0; i < count; i++) {
        uint32_t random[4];

        nn_philox(stream, i, 0, random);
        uint32_t bits = (random[0] & 0x807fffffu) | (exponents.least + random[1] % exponents.count)
                                                        << 23;

        if (random[2] % EDGE_SHARE == 0)
            bits = (bits & 0x80000000u) | edges[random[3] % (sizeof edges / sizeof *edges)];
        memcpy(to + i, &bits, sizeof bits);
    }
}

static void multiply(const struct rounding *rounding, struct operands *operands)
{
    float a[ROWS * WORDS_MAX], x[WORDS_MAX * COLS];

    rounding->along(&(struct unrounded){operands->a, NULL, TERMS, ROWS, TERMS}, a, WORDS_MAX);
    rounding->across(&(struct unrounded){operands->x, NULL, COLS, TERMS, COLS}, x, COLS);
    rounding->rows(&(struct rows){.rows = ROWS,
                                  .cols = COLS,
                                  .terms = rounding_words(rounding, TERMS),
                                  .a = a,
                                  .a_row = WORDS_MAX,
                                  .a_term = 1,
                                  .x = x,
                                  .x_row = COLS,
                                  .resumes = true,
                                  .y = operands->y,
                                  .y_row = COLS});
}

/* The sign and the payload of a NaN are not fixed. */
static bool is_same(float one, float other)
{
    uint32_t bits[2];

    memcpy(&bits[0], &one, sizeof one);
    memcpy(&bits[1], &other, sizeof other);
    return bits[0] == bits[1] || (isnan(one) && isnan(other));
}

bool rounding_agrees(const struct rounding *one, const struct rounding *other)
{
    const bool flushed = thread_flush_denormals(true);
    bool agrees = true;

    for (size_t i = 0; i < sizeof trials / sizeof *trials; i++) {
        struct operands first;

        fill(first.a, ROWS * TERMS, trials[i].operands, 3 * i);
        fill(first.x, TERMS * COLS, trials[i].operands, 3 * i + 1);
        fill(first.y, ROWS * COLS, trials[i].sums, 3 * i + 2);
        struct operands second = first;

        multiply(one, &first);
        multiply(other, &second);
        for (size_t k = 0; k < ROWS * COLS; k++)
            agrees &= is_same(first.y[k], second.y[k]);
    }
    thread_flush_denormals(flushed);
    return agrees;
}
