/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_ELEMENT_H
#define CLUSTER_COLLECTIVE_ELEMENT_H

/* The element types of a collective, and the reductions that combine two vectors of them. */

#include <stddef.h>
#include <stdint.h>

enum element_type {
    ELEMENT_F32,
    ELEMENT_F64,
    ELEMENT_F16,
    ELEMENT_BF16,
    ELEMENT_I8,
    ELEMENT_U8,
    ELEMENT_I16,
    ELEMENT_U16,
    ELEMENT_I32,
    ELEMENT_U32,
    ELEMENT_I64,
    ELEMENT_U64,
    ELEMENT_BOOL,
    ELEMENT_TYPES
};

enum element_reduction {
    ELEMENT_SUM,
    ELEMENT_PROD,
    ELEMENT_MIN,
    ELEMENT_MAX,
    ELEMENT_AVG, /* combines like a sum; element_divide finishes it */
    ELEMENT_BAND,
    ELEMENT_BOR,
    ELEMENT_BXOR,
    ELEMENT_REDUCTIONS
};

/* All zero: a sum of floats. */
struct element_op {
    enum element_type type;
    enum element_reduction reduction;
};

/* `out` may be `left` or `right`.  Every result is rounded to the type. */
typedef void element_combine(void *out, const void *left, const void *right, size_t count);

/* NULL: the type does not have this reduction. */
element_combine *element_combiner(struct element_op op);

void element_divide(enum element_type type, void *values, size_t count, uint32_t divisor);

/* to += factor * from, rounded after each of the two operations. */
void element_add_scaled(float *restrict to, float factor, const float *restrict from, size_t count);

/* The sum of the squares of every 17th value: enough to compare the lengths of two vectors. */
double element_sampled_squares(const float *values, size_t count);

size_t element_width(enum element_type type);

/* "unknown" for a value outside the enum. */
const char *element_type_name(unsigned type);
const char *element_reduction_name(unsigned reduction);

#endif
