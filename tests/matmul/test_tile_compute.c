/* SPDX-License-Identifier: MIT */
/* Products of every shape and stored type.  The values are small integers, so any call is exact. */
#include "tests/cluster/random.h"

#include <blocks/elements.h>
#include <blocks/tile_compute.h>
#include <cluster/collective/half.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>

static uint64_t state;
static struct tile_context context;

static void set_up(void)
{
    struct nn_error error;

    ck_assert_int_eq(nn_blas_open(NULL, &error), 0);
    state = random_seed();
}

static void tear_down(void)
{
    tile_context_close(&context);
}

static bool coin(void)
{
    return random_below(&state, 2);
}

/* The first element of an unsigned byte has its highest bit set. */
static int value_at(enum block_type type, size_t idx)
{
    const bool is_unsigned = type == BLOCK_U8 || type == BLOCK_U16 || type == BLOCK_U32;

    return (int)(idx * idx % 1009 % 7) + (is_unsigned ? 200 * (idx == 0) : -3);
}

static void *new_operand(const struct block *block, enum block_side side)
{
    const enum block_type type = block->stored[side];
    const size_t item = block_stored_item(block, side);
    char *bytes = malloc(block_len(block, side));

    for (size_t i = 0; i < block_len(block, side) / item; i++) {
        const double wide = value_at(type, i);
        uint32_t bits = (uint32_t)value_at(type, i);

        if (type == BLOCK_F16)
            bits = to_f16((float)wide);
        else if (type == BLOCK_F32 || type == BLOCK_WIDE)
            bits = bits_of((float)wide);
        memcpy(bytes + i * item, item == sizeof wide ? (const void *)&wide : &bits, item);
    }
    return bytes;
}

static int expected_at(const struct block *block, size_t idx)
{
    const size_t m = block->m, n = block->n, k = block->k, row = idx / n % m, column = idx % n;
    const size_t a_start = block->broadcast[BLOCK_A] ? 0 : idx / (m * n) * m * k;
    const size_t b_start = block->broadcast[BLOCK_B] ? 0 : idx / (m * n) * k * n;
    int sum = 0;

    for (size_t i = 0; i < k; i++) {
        const size_t in_a = block->transposed[BLOCK_A] ? i * m + row : row * k + i;
        const size_t in_b = block->transposed[BLOCK_B] ? column * k + i : i * n + column;

        sum += value_at(block->stored[BLOCK_A], a_start + in_a) *
               value_at(block->stored[BLOCK_B], b_start + in_b);
    }
    return sum;
}

static void assert_product(const struct block *block, struct tiling tiling)
{
    const size_t len = block_len(block, BLOCK_C);
    void *a = new_operand(block, BLOCK_A), *b = new_operand(block, BLOCK_B);
    const struct block_data data = {{a, b}, .c = memset(malloc(len), 0xff, len)};

    ck_assert(block_ok(block));
    for (uint64_t idx = 0; idx < tiling_count(block, tiling); idx++) {
        const struct tile tile = tiling_at(block, tiling, idx);

        for (uint64_t i = 0; i < tile_slices(&tile, tiling); i++) {
            const struct tile slice = tile_slice(&tile, tiling, i);

            ck_assert(tile_compute(&context, &slice, &data));
        }
        if (tile.block.mirrored)
            elements_transpose(&tile.panels[BLOCK_C], data.c, block->f64,
                               (char *)data.c + tile.mirror.offset, tile.mirror.stride);
    }
    for (size_t i = 0; i < len / block_item(block); i++)
        if (element_at(data.c, block->f64, i) != expected_at(block, i))
            ck_abort_msg("element %zu is %g; expected %d", i, element_at(data.c, block->f64, i),
                         expected_at(block, i));
    free(a);
    free(b);
    free(data.c);
}

static const size_t shapes[][3] = {{1, 1, 40000}, {33000, 1, 2}, {70, 1, 50},   {1, 70, 50},
                                   {70, 3, 1100}, {3, 1100, 70}, {6, 100, 100}, {4, 4, 300},
                                   {3, 3, 3},     {135, 135, 9}};

START_TEST(product__any_shape_orientation_type_and_stack)
{
    for (unsigned run = 0; run < 48; run++) {
        struct block block = {.f64 = run & 1,
                              .transposed = {run & 2, run & 4},
                              .batch = run < 16 ? 1 : 3,
                              .m = shapes[_i][0],
                              .n = shapes[_i][1],
                              .k = shapes[_i][2]};
        struct tiling tiling = {.batch = block.batch, .m = block.m, .n = block.n};

        for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
            block.broadcast[side] = run / 8 == 2 + side;
            if (coin())
                block.stored[side] =
                    (enum block_type)(1 + random_below(&state, block.f64 ? BLOCK_F32 : BLOCK_F16));
        }
        block.symmetric =
            run >= 32 && block.m == block.n && block.transposed[0] != block.transposed[1];
        if (block.symmetric)
            block.stored[BLOCK_B] = block.stored[BLOCK_A];
        if (run < 8 || run >= 40)
            tiling = (struct tiling){1, block.m / 2 + 1, block.n / 2 + 1, block.k / 2 + 1, 0};
        assert_product(&block, tiling);
    }
}
END_TEST

START_TEST(triangle__its_tiles_cover_the_product_once)
{
    for (uint64_t side = 1; side < 14; side++) {
        const struct block block = {.transposed[BLOCK_A] = true,
                                    .symmetric = true,
                                    .batch = 1,
                                    .m = 3 * side - 1,
                                    .n = 3 * side - 1,
                                    .k = 4};
        const struct tiling tiling = {.batch = 1, .m = 3, .n = 3};

        ck_assert_uint_eq(tiling_count(&block, tiling), side * (side + 1) / 2);
        assert_product(&block, tiling);
    }
}
END_TEST

/* Some implementations of gemv skip the zeros of the vector. */
START_TEST(vector__zero_times_infinity_is_nan_and_denormals_are_kept)
{
    const struct block block = {.f64 = true,
                                .transposed[BLOCK_A] = _i,
                                .stored[BLOCK_A] = BLOCK_F32,
                                .batch = 1,
                                .m = 32,
                                .n = 1,
                                .k = 32};
    const struct tile tile = tiling_at(&block, tiling_even(&block, 1), 0);
    static const float a[32][32] = {{INFINITY}, {0, 0x1p-140F}};
    static const double x[32] = {0, 1};
    double y[32];

    nn_thread_init();
    ck_assert(tile_compute(&context, &tile, &(struct block_data){{a, x}, .c = y}));
    ck_assert(isnan(y[0]));
    ck_assert_double_eq(y[1], 0x1p-140);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("tile_compute");
    TCase *tcase = tcase_create("tile_compute");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_add_loop_test(tcase, product__any_shape_orientation_type_and_stack, 0,
                        sizeof shapes / sizeof *shapes);
    tcase_add_test(tcase, triangle__its_tiles_cover_the_product_once);
    tcase_add_loop_test(tcase, vector__zero_times_infinity_is_nan_and_denormals_are_kept, 0, 2);
    tcase_set_timeout(tcase, 300);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
