/* SPDX-License-Identifier: MIT */
#include <coordinator/train/time_alone.h>

#include <math.h>

/* The fixed costs of a leaf and of an optimizer step, for each parameter, in operations of a matrix
 * product.  The bounds enclose what dense layers show when only their batch size changes. */
static const double leaf_flops_min = 20, leaf_flops_max = 60;
static const double update_flops_min = 55, update_flops_max = 165;

struct assumption {
    double leaf_samples, update_samples; /* that take as long as those fixed costs */
    bool threads_share_leaves;
};

/* The unit is one thread's time for one sample. */
static double gradient_cost(const struct step_shape *shape, double samples, uint32_t threads,
                            struct assumption assumed)
{
    const double leaves = ceil(samples / shape->leaf);
    const double total = samples + leaves * assumed.leaf_samples;

    return assumed.threads_share_leaves ? total / threads : ceil(leaves / threads) * total / leaves;
}

static double step_ns(const struct step_shape *shape, const struct timed_gradient *gradient,
                      struct assumption assumed)
{
    const double update_cost = assumed.update_samples / gradient->threads;
    const double timed_cost = gradient_cost(shape, gradient->samples, gradient->threads, assumed) +
                              (gradient->includes_update ? update_cost : 0);
    const double unit_ns = gradient->taken_ns / timed_cost;
    const double update_ns = gradient->update_ns > 0 ? gradient->update_ns : unit_ns * update_cost;

    return unit_ns * gradient_cost(shape, shape->batch, gradient->threads, assumed) + update_ns;
}

struct time_range time_alone_of_step(const struct step_shape *shape,
                                     const struct timed_gradient *gradient)
{
    const double to_samples = shape->parameters / fmax(shape->sample_flops, 1);
    const struct assumption extremes[] = {
        {leaf_flops_min * to_samples, update_flops_min * to_samples, false},
        {leaf_flops_min * to_samples, update_flops_min * to_samples, true},
        {leaf_flops_max * to_samples, update_flops_max * to_samples, false},
        {leaf_flops_max * to_samples, update_flops_max * to_samples, true}};
    struct time_range range = {(double)INFINITY, 0};

    for (uint32_t i = 0; i < sizeof extremes / sizeof *extremes; i++) {
        const double taken_ns = step_ns(shape, gradient, extremes[i]);

        range.least_ns = taken_ns < range.least_ns ? taken_ns : range.least_ns;
        range.most_ns = taken_ns > range.most_ns ? taken_ns : range.most_ns;
    }
    return range;
}
