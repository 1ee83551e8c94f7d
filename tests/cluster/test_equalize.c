/* SPDX-License-Identifier: MIT */
#include "random.h"

#include <cluster/collective/equalize.h>

#include <check.h>
#include <float.h>
#include <math.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

enum { FLOATS_MAX = 1 << 16, SIDE = EQUALIZE_STRIP_MAX };

struct shape {
    uint32_t strip;
    size_t rows, columns;
};

static const struct shape shapes[] = {
    {16, 2, 2},    {16, 3, 2},     {16, 16, 16},  {16, 17, 16},    {16, 17, 17},    {16, 35, 131},
    {16, 8, 768},  {16, 768, 8},   {16, 4099, 3}, {32, 64, 128},   {32, 55, 33},    {32, 301, 23},
    {64, 104, 65}, {64, 130, 257}, {64, 129, 64}, {128, 128, 128}, {128, 137, 130}, {128, 140, 121},
};

/* One wide and one tall strip. */
static const struct shape strips[] = {{32, 27, 150}, {32, 150, 27}};

static float before[FLOATS_MAX], after[FLOATS_MAX];
static double expected[FLOATS_MAX];
static bool is_reproducible;

static size_t count_of(struct shape shape)
{
    return shape.rows * shape.columns;
}

/* Noise, plus `common` times a matrix of rank 1. */
static void draw(struct shape shape, float noise, float common)
{
    uint64_t state = random_seed();

    for (size_t i = 0; i < shape.rows; i++) {
        for (size_t j = 0; j < shape.columns; j++)
            before[i * shape.columns + j] =
                noise * ((float)random_below(&state, 1 << 24) * 0x1p-23F - 1) +
                common * cosf((float)i) * cosf((float)j);
    }
}

/* The buffers are misaligned and end where they have to, so that a sanitizer sees any overrun. */
static void run(struct shape shape, float blend)
{
    const size_t len = count_of(shape) * sizeof(float), offset = 1 + shape.rows % 16;
    float *matrix = malloc(sizeof(float) + len);
    float *scratch = malloc((offset + EQUALIZE_SCRATCH_FLOATS) * sizeof(float));

    ck_assert(matrix && scratch);
    memset(scratch + offset, 0xff, EQUALIZE_SCRATCH_FLOATS * sizeof(float)); /* NaN */
    memcpy(matrix + 1, before, len);
    equalize(&(struct equalizer){shape.strip, blend, scratch + offset, is_reproducible}, matrix + 1,
             shape.rows, shape.columns);
    memcpy(after, matrix + 1, len);
    free(scratch);
    free(matrix);
}

static double norm(const double *values, size_t count)
{
    double sum = 0;

    for (size_t i = 0; i < count; i++)
        sum += values[i] * values[i];
    return sqrt(sum);
}

/* gram (rows, rows) = x (rows, columns) x^T */
static void gram_of(double *gram, const double *x, size_t rows, size_t columns)
{
    memset(gram, 0, rows * rows * sizeof *gram);
    for (size_t i = 0; i < rows; i++)
        for (size_t j = 0; j < rows; j++)
            for (size_t k = 0; k < columns; k++)
                gram[i * rows + j] += x[i * columns + k] * x[j * columns + k];
}

static void newton_schulz(double *x, size_t rows, size_t columns)
{
    static double gram[SIDE * SIDE], squared[SIDE * SIDE], old[FLOATS_MAX];

    gram_of(gram, x, rows, columns);
    gram_of(squared, gram, rows, rows);
    memcpy(old, x, rows * columns * sizeof *x);
    for (size_t i = 0; i < rows; i++) {
        for (size_t j = 0; j < rows; j++) {
            const double factor = (i == j ? 3.4445 - 1 : 0) - 4.775 * gram[i * rows + j] +
                                  2.0315 * squared[i * rows + j];

            for (size_t k = 0; k < columns; k++)
                x[i * columns + k] += factor * old[j * columns + k];
        }
    }
}

static void equalize_directly(double *strip, size_t rows, size_t columns, double blend)
{
    static double x[FLOATS_MAX];
    const size_t count = rows * columns;
    const double size = norm(strip, count);

    for (size_t i = 0; i < count; i++)
        x[i] = strip[i] / size;
    for (int i = 0; i < 3; i++)
        newton_schulz(x, rows, columns);

    static double gram[SIDE * SIDE];
    double old_step = 0, new_step = 0;

    gram_of(gram, strip, rows, columns);
    for (size_t i = 0; i < count; i++) {
        double weight = 0;

        for (size_t j = 0; j < rows; j++)
            weight += gram[i / columns * rows + j] * strip[j * columns + i % columns];
        old_step += weight * strip[i];
        new_step += weight * x[i];
    }
    for (size_t i = 0; i < count; i++)
        strip[i] = strip[i] == 0 ? 0 : (1 - blend) * strip[i] + blend * old_step / new_step * x[i];
}

/* The distance of `after` from the header's formula, relative to the norm. */
static double error_of(struct shape shape, double blend)
{
    const bool is_tall = shape.rows > shape.columns && shape.columns <= shape.strip;
    const size_t count = count_of(shape), rows = is_tall ? shape.columns : shape.rows;
    const size_t columns = count / rows;

    for (size_t i = 0; i < count; i++)
        expected[i] = (double)before[is_tall ? i % columns * rows + i / columns : i];
    for (size_t row = 0; row < rows; row += shape.strip)
        equalize_directly(expected + row * columns,
                          rows - row < shape.strip ? rows - row : shape.strip, columns, blend);

    const double size = norm(expected, count);

    for (size_t i = 0; i < count; i++)
        expected[i] -= (double)after[is_tall ? i % columns * rows + i / columns : i];
    return norm(expected, count) / size;
}

START_TEST(equalize__follows_the_formula)
{
    const struct shape shape = shapes[_i / 2];

    is_reproducible = _i % 2 == 0;
    draw(shape, 1, 0);
    run(shape, 1);
    ck_assert_double_lt(error_of(shape, 1), 1e-4);
    draw(shape, 1, 20);
    run(shape, 0.75F);
    ck_assert_double_lt(error_of(shape, 0.75), 1e-3);
}
END_TEST

/* The worst case for rounding: the iterations multiply errors in the null space of G by 1,670. */
START_TEST(equalize__a_matrix_of_rank_one_stays_as_it_is)
{
    draw(shapes[_i], 0, 1);
    run(shapes[_i], 1);
    for (size_t i = 0; i < count_of(shapes[_i]); i++)
        ck_assert_double_eq_tol((double)after[i], (double)before[i], 1e-3);
}
END_TEST

struct spectrum {
    double norm;
    double rank; /* (sum of s^2)^2 / (sum of s^4): from 1 to the rows, if all s are equal */
};

static struct spectrum spectrum_of(const float *values, struct shape shape)
{
    static double gram[FLOATS_MAX];

    for (size_t i = 0; i < count_of(shape); i++)
        expected[i] = (double)values[i];
    gram_of(gram, expected, shape.rows, shape.columns);

    const double size = norm(expected, count_of(shape));

    return (struct spectrum){size, pow(size * size / norm(gram, shape.rows * shape.rows), 2)};
}

START_TEST(equalize__keeps_the_step_and_evens_out_the_singular_values)
{
    draw(strips[_i], 1, 10);
    run(strips[_i], 1);

    const struct spectrum old = spectrum_of(before, strips[_i]),
                          now = spectrum_of(after, strips[_i]);
    double old_step = 0, new_step = 0;

    for (size_t i = 0; i < count_of(strips[_i]); i++) {
        const size_t row = i / strips[_i].columns, column = i % strips[_i].columns;
        const double common = cos((double)row) * cos((double)column);

        old_step += common * (double)before[i];
        new_step += common * (double)after[i];
    }
    ck_assert_double_eq_tol(new_step / old_step, 1, 0.01);
    ck_assert_double_gt(now.norm, old.norm);
    ck_assert_double_lt(old.rank, 1.1);
    ck_assert_double_gt(now.rank, 20);
}
END_TEST

START_TEST(equalize__works_on_tiny_huge_and_mixed_magnitudes)
{
    const struct shape shape = strips[_i];

    draw(shape, 1e-30F, 0);
    run(shape, 1);
    ck_assert_double_lt(error_of(shape, 1), 1e-4);
    draw(shape, 1e30F, 0);
    run(shape, 1);
    ck_assert_double_lt(error_of(shape, 1), 1e-4);
    for (size_t i = 0; i < count_of(shape); i++)
        before[i] = ldexpf(before[i], -9 * (int)(i / shape.columns));
    run(shape, 1);
    ck_assert_double_lt(error_of(shape, 1), 1e-3);
}
END_TEST

START_TEST(equalize__leaves_the_thread_its_subnormals)
{
    volatile float smallest = FLT_MIN;

    draw(strips[0], 1, 0);
    run(strips[0], 1);
    ck_assert(smallest / 2 > 0);
}
END_TEST

START_TEST(equalize__zeros_stay_zero)
{
    const struct shape shape = strips[_i];

    draw(shape, 1, 1);
    for (size_t i = 0; i < count_of(shape); i++)
        if (i / shape.columns % 7 == 5 || i % shape.columns % 9 == 8 || i % 11 == 0)
            before[i] = 0;
    run(shape, 0.5F);
    ck_assert_double_lt(error_of(shape, 0.5), 1e-4);
    for (size_t i = 0; i < count_of(shape); i++)
        ck_assert(before[i] != 0 || after[i] == 0);
}
END_TEST

START_TEST(equalize__skips_only_the_strip_that_is_out_of_range)
{
    static const struct {
        float scale, last;
    } cases[] = {{0, 0}, {1, NAN}, {1, -INFINITY}, {1, FLT_MAX}, {1e-36F, 0}};
    const struct shape shape = {16, 32, 20};
    const size_t half = count_of(shape) / 2;

    draw(shape, 1, 1);
    for (size_t i = 0; i < half; i++)
        before[i] *= cases[_i].scale;
    before[half - 1] = cases[_i].last;
    run(shape, 1);
    ck_assert_mem_eq(after, before, half * sizeof(float));
    memcpy(before, before + half, half * sizeof(float));
    memcpy(after, after + half, half * sizeof(float));
    ck_assert_double_lt(error_of((struct shape){16, 16, 20}, 1), 1e-4);
}
END_TEST

START_TEST(equalize__leaves_vectors_untouched_at_no_cost)
{
    static const struct shape vectors[] = {
        {16, 1, 99}, {16, 99, 1}, {16, 1, 9}, {16, 0, 9}, {16, 9, 0}};
    const struct shape shape = vectors[_i];

    draw(shape, 1, 0);
    run(shape, 1);
    ck_assert_mem_eq(after, before, count_of(shape) * sizeof(float));
    ck_assert_double_eq(equalize_flops(shape.strip, shape.rows, shape.columns), 0);
}
END_TEST

START_TEST(equalize__a_blend_of_zero_changes_nothing)
{
    draw(strips[0], 1, 1);
    before[0] = FLT_TRUE_MIN;
    run(strips[0], 0);
    ck_assert_mem_eq(after, before, count_of(strips[0]) * sizeof(float));
}
END_TEST

START_TEST(equalize__the_cost_is_that_of_its_strips)
{
    /* G and ten products of squares, of which three quarters are computed; then the transform. */
    ck_assert_double_eq(equalize_flops(32, 32, 100), 2 * 32 * 32 * (0.75 * (100 + 10 * 32) + 100));
    ck_assert_double_eq(equalize_flops(32, 2, 100), 2 * 8 * 8 * (100 + 10 * 8 + 100));
    ck_assert_double_eq(equalize_flops(32, 66, 100),
                        2 * equalize_flops(32, 32, 100) + equalize_flops(32, 2, 100));
    ck_assert_double_eq(equalize_flops(32, 100, 32), equalize_flops(32, 32, 100));
}
END_TEST

int main(void)
{
    enum { SHAPES = sizeof shapes / sizeof *shapes };
    Suite *suite = suite_create("equalize");
    TCase *tcase = tcase_create("equalize");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, equalize__follows_the_formula, 0, 2 * SHAPES);
    tcase_add_loop_test(tcase, equalize__a_matrix_of_rank_one_stays_as_it_is, 0, SHAPES);
    tcase_add_loop_test(tcase, equalize__keeps_the_step_and_evens_out_the_singular_values, 0, 2);
    tcase_add_loop_test(tcase, equalize__works_on_tiny_huge_and_mixed_magnitudes, 0, 2);
    tcase_add_test(tcase, equalize__leaves_the_thread_its_subnormals);
    tcase_add_loop_test(tcase, equalize__zeros_stay_zero, 0, 2);
    tcase_add_loop_test(tcase, equalize__skips_only_the_strip_that_is_out_of_range, 0, 5);
    tcase_add_loop_test(tcase, equalize__leaves_vectors_untouched_at_no_cost, 0, 5);
    tcase_add_test(tcase, equalize__a_blend_of_zero_changes_nothing);
    tcase_add_test(tcase, equalize__the_cost_is_that_of_its_strips);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
