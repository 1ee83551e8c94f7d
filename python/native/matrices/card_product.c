/* SPDX-License-Identifier: MIT */
#include <python/native/matrices/card_product.h>

#include <coordinator/dispatch/block_plan.h>
#include <lib/src/error.h>
#include <python/native/matrices/local_run.h>

#include <string.h>

int gradwire_compute_plan_on_card(struct nn_foreign_product *product)
{
    const struct nn_device_product *shape = &product->shape;
    const struct nn_factor_strides *a = &shape->strides[BLOCK_A], *b = &shape->strides[BLOCK_B];
    const bool is_stack = shape->count > 1;
    struct block block = {.op = BLOCK_MULTIPLY,
                          .f64 = shape->f64,
                          .transposed = {a->outer < a->term, b->term < b->outer},
                          .broadcast = {is_stack && a->matrix == 0, is_stack && b->matrix == 0},
                          .batch = shape->count,
                          .m = shape->m,
                          .n = shape->n,
                          .k = shape->k};

    block.symmetric = product->a == product->b && memcmp(a, b, sizeof *a) == 0 &&
                      block.m == block.n && a->outer != a->term;
    if (!block_ok(&block))
        return error_set(GRADWIRE_EINVAL, "invalid shape (allowed: sizes of 1 to %d)", INT32_MAX);
    local_run_fold_stack(&block);
    const struct tiling tiling = plan_exact(&block);
    product->shape.range_terms = tiling_segments(&block, tiling) > 1 ? tiling.segment : block.k;
    return 0;
}

int gradwire_compute_multiply_on_card(struct matrix_device *device,
                                      const struct nn_foreign_product *product)
{
    int status = 0;

    local_run_begin_task(); /* a forked child must not inherit the device's lock */
    struct nn_lane *lane = matrix_device_take_lane(device);
    if (lane) {
        const int err = nn_lane_multiply_foreign(lane, product);

        if (err < 0)
            status = error_set(GRADWIRE_ESYS, "%s", nn_lane_error(lane)->text);
        matrix_device_return_lane(device, lane, err);
    } else {
        status = error_set(GRADWIRE_ESYS, "%s is full or has failed", matrix_device_name(device));
    }
    local_run_end_task();
    return status;
}
