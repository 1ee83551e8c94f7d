/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_MATRICES_SHORT_CALLS_H
#define COMPUTE_MATRICES_SHORT_CALLS_H

/*
 * Products and sums of contiguous floats, for which describing a request in Python would take
 * longer than the arithmetic.  They give the same bits as the calls of local_service.h.
 *
 * false: use those calls instead, because the work is long, an array is not aligned, or there was
 * a failure for them to explain.  `threads` is the limit of struct local_threads.
 */

#include <gradwire/cluster.h>
#include <python/native/export.h>

#include <stdbool.h>
#include <stdint.h>

struct short_product {
    uint64_t m, n, k;
    bool f64, transposed[2];
};

COMPUTE_EXPORT bool gradwire_compute_product(const struct short_product *shape, const void *a,
                                             const void *b, void *c, uint32_t threads,
                                             struct gradwire_report *report);

struct short_sum {
    uint64_t elements, count;
    const void *const *terms; /* (count) */
    const double *weights;    /* (count), or NULL for equal ones in a mean */
    bool f64;
    bool is_mean; /* the weights are divided by their sum */
};

COMPUTE_EXPORT bool gradwire_compute_sum(const struct short_sum *sum, void *c, uint32_t threads,
                                         struct gradwire_report *report);

#endif
