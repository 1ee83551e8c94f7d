/* SPDX-License-Identifier: MIT */
#include <blocks/ops/op.h>

#include <blocks/elements.h>

#include <assert.h>

static const void *matrix_of(const struct tile *tile, const struct block_data *data,
                             enum block_side side, size_t idx)
{
    const size_t rows = tile->panels[side].rows / tile->block.batch;

    return tile_row(tile, data, side, tile->block.broadcast[side] ? 0 : idx * rows);
}

struct nn_gemm tile_gemm(const struct tile *tile, const struct block_data *data, size_t idx)
{
    const struct block *block = &tile->block;

    assert(block->stored[BLOCK_A] == BLOCK_WIDE);
    assert(block->stored[BLOCK_B] == BLOCK_WIDE);
    return (struct nn_gemm){.m = block->m,
                            .n = block->n,
                            .k = block->k,
                            .f64 = block->f64,
                            .transpose_a = block->transposed[BLOCK_A],
                            .transpose_b = block->transposed[BLOCK_B],
                            .a = matrix_of(tile, data, BLOCK_A, idx),
                            .b = matrix_of(tile, data, BLOCK_B, idx),
                            .c = tile_result(tile, data, idx),
                            .lda = tile->panels[BLOCK_A].stride / block_item(block),
                            .ldb = tile->panels[BLOCK_B].stride / block_item(block),
                            .ldc = tile->panels[BLOCK_C].stride / block_item(block)};
}

static bool multiply_on_device(struct tile_context *context, const struct nn_gemm *gemm, bool adds)
{
    const int err =
        adds ? nn_device_gemm_add(context->device, gemm) : nn_device_gemm(context->device, gemm);

    if (err != 0)
        context->device_error = err;
    return err == 0;
}

static size_t step_of(const struct tile *tile, enum block_side side)
{
    const struct panel *panel = &tile->panels[side];

    if (side != BLOCK_C && tile->block.broadcast[side])
        return 0;
    return panel->rows / tile->block.batch * panel->stride;
}

/* A stack of matrices times one matrix is a single product, and so is one matrix times a stack of
 * columns.  The operands of a tile with several matrices have no gaps. */
static void fold_stack(struct nn_products *products)
{
    const struct nn_gemm one = products->first;
    struct nn_gemm *all = &products->first;

    if (products->count == 1 || products->count * one.m > INT32_MAX)
        return;
    if (products->a_step > 0 && products->b_step == 0 && !one.transpose_a) {
        all->m *= products->count;
        products->count = 1;
    } else if (products->a_step == 0 && products->b_step > 0 && one.n == 1) {
        *all = (struct nn_gemm){.m = products->count,
                                .n = one.m,
                                .k = one.k,
                                .f64 = one.f64,
                                .transpose_b = !one.transpose_a,
                                .a = one.b,
                                .b = one.a,
                                .c = one.c,
                                .lda = one.k,
                                .ldb = one.lda,
                                .ldc = one.m};
        products->count = 1;
    }
}

static void multiply_by_shape(const struct tile *tile, const struct block_data *data)
{
    struct nn_products products = {.first = tile_gemm(tile, data, 0),
                                   .count = tile->block.batch,
                                   .a_step = step_of(tile, BLOCK_A),
                                   .b_step = step_of(tile, BLOCK_B),
                                   .c_step = step_of(tile, BLOCK_C),
                                   .adds = tile->adds,
                                   .is_symmetric = tile->block.symmetric};

    if (!tile->block.exact)
        fold_stack(&products);
    nn_multiply(&products);
}

static void multiply_by_gemm(struct tile_context *context, const struct tile *tile,
                             const struct block_data *data)
{
    for (size_t i = 0; i < tile->block.batch; i++) {
        const struct nn_gemm gemm = tile_gemm(tile, data, i);

        if (context->device && multiply_on_device(context, &gemm, tile->adds))
            continue;
        if (tile->adds)
            nn_gemm_add(&gemm);
        else
            nn_gemm(&gemm);
    }
}

static bool multiply(struct tile_context *context, const struct tile *tile,
                     const struct block_data *data)
{
    const struct block *block = &tile->block;

    if (context->device || block->only_gemm)
        multiply_by_gemm(context, tile, data);
    else
        multiply_by_shape(tile, data);
    for (size_t i = 0; block->symmetric && !tile->continues && i < block->batch; i++)
        elements_mirror(tile_result(tile, data, i), block->m, tile->panels[BLOCK_C].stride,
                        block->f64);
    return true;
}

const struct tile_op tile_op_product = {
    .compute = multiply, .depends_on_kernel = true, .calls_blas = true, .can_use_device = true};
