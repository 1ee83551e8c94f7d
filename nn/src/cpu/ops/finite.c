/* SPDX-License-Identifier: MIT */
/* Are these numbers finite?  The gradient of a weight is much larger than what it was computed
 * from, so a bound on its entries, terms max|dy| max|x|, settles the matter nearly always. */
#include "../kernels/kernels.h"
#include "rounded.h"
#include "split.h"
#include "winograd.h"

#include <float.h>
#include <string.h>

enum { SLICES_MAX = 256 };

struct search {
    const float *x;
    size_t count, slices;
    uint32_t *largest; /* (slices) */
};

static void search_slices(const void *arg, struct part part)
{
    const struct search *s = arg;

    for (size_t i = part.first; i < part.end; i++) {
        const size_t first = s->count * i / s->slices, end = s->count * (i + 1) / s->slices;

        s->largest[i] = kernels_best()->magnitude(s->x + first, end - first);
    }
}

/* As `magnitude` of struct kernels.  A value is only read, so it costs half. */
static uint32_t magnitude(const struct op_pass *pass, const float *x, size_t count)
{
    const size_t cost = count * COST_OF_VALUE / 2;
    const size_t slices = size_min(split_width(pass, cost), SLICES_MAX);
    uint32_t of_slice[SLICES_MAX], bits = 0;

    split(pass, slices, cost, search_slices, &(struct search){x, count, slices, of_slice});
    for (size_t i = 0; i < slices; i++)
        bits = of_slice[i] > bits ? of_slice[i] : bits;
    return bits;
}

static double largest(const struct op_pass *pass, const float *x, size_t count)
{
    const uint32_t bits = magnitude(pass, x, count);
    float value;

    memcpy(&value, &bits, sizeof value);
    return (double)value;
}

bool nn_all_finite(const float *x, size_t count)
{
    return kernels_best()->magnitude(x, count) < INFINITY_BITS;
}

bool op_gradient_is_bounded(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    const struct node *last = pass->tail.pool == NULL ? node : pass->tail.pool;
    const double terms = (double)node->out.height * node->out.width * (double)pass->count;
    const double dy = largest(pass, pass->dy, shape_size(last->out) * pass->count);
    const double x = largest(pass, pass->x[0], shape_size(node->in) * pass->count);

    /* Winograd's transforms enlarge values by less than 2^16.  They can overflow on x alone,
     * however small dy is, and so can rounding to bfloat16. */
    const bool enlarges = winograd_applies(node) || rounded_applies(node);
    const double factor = enlarges ? 0x1p16 * (dy < 1.0 ? 1.0 : dy) : dy;

    /* Half of the range leaves room for rounding; a NaN fails the comparison. */
    return terms * factor * (x < 1.0 ? 1.0 : x) < (double)FLT_MAX / 2.0;
}

bool op_gradient_is_finite(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    const size_t weights = node->layer.units * (node_fan_in(node) + !node->layer.no_bias);
    const size_t operands = (shape_size(node->in) + shape_size(node->out)) * pass->count;

    return (operands < weights && op_gradient_is_bounded(pass)) ||
           magnitude(pass, pass->grad + node->at.weight, weights) < INFINITY_BITS;
}
