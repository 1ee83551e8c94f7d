/* SPDX-License-Identifier: MIT */
/* The codecs for gradients. */
#include <check.h>
#include <float.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "random.h"
#include <cluster/collective/rotated.h>

enum { COUNT = 16 * ROTATED_BLOCK };
enum shape { NORMAL, ONE_OUTLIER, CONSTANT, WITH_ZEROS, MANY_OUTLIERS, SOME_TINY, SHAPES };

static const enum codec_kind kinds[] = {CODEC_ROT4, CODEC_ROT8, CODEC_ROT6};
enum { KINDS = sizeof kinds / sizeof *kinds };

static float values[COUNT], usual_sizes[COUNT], decoded[COUNT];
static uint8_t bytes[2 * COUNT];

static void draw_values(enum shape shape)
{
    uint64_t state = 1;

    for (size_t i = 0; i < COUNT; i++) {
        int sum = 0;

        for (int term = 0; term < 12; term++)
            sum += (int)random_below(&state, 2001) - 1000;
        values[i] = shape == CONSTANT ? 3 : ((float)sum + 0.5F) / 2048;
        usual_sizes[i] = 1;
        if ((shape == ONE_OUTLIER && i % ROTATED_BLOCK == 5) ||
            (shape == MANY_OUTLIERS && i % 8 == 0))
            usual_sizes[i] = 300;
        if (shape == SOME_TINY && i % 4 == 0)
            usual_sizes[i] = 0.004F;
        values[i] *= usual_sizes[i];
        if (shape == WITH_ZEROS && i / 48 % 2 == 0)
            values[i] = 0;
    }
}

static void round_trip(enum codec_kind kind, uint64_t seed, size_t count)
{
    rotated_encode((struct rotation){kind, seed, 0}, values, count, bytes);
    rotated_decode((struct rotation){kind, seed, 0}, bytes, decoded, count);
}

/* Of the mean of so many round trips.  Each value is divided by its usual size, as Adam does. */
static double relative_error(enum codec_kind kind, uint32_t seeds)
{
    double means[COUNT] = {0}, error = 0, squares = 0;

    for (uint32_t seed = 0; seed < seeds; seed++) {
        round_trip(kind, seed, COUNT);
        for (size_t i = 0; i < COUNT; i++)
            means[i] += (double)decoded[i] / seeds;
    }
    for (size_t i = 0; i < COUNT; i++) {
        error += pow((means[i] - (double)values[i]) / (double)usual_sizes[i], 2);
        squares += pow((double)(values[i] / usual_sizes[i]), 2);
    }
    return error / squares;
}

START_TEST(rotated__the_error_is_small_whatever_the_shape)
{
    static const double limits[SHAPES][KINDS] = {
        [NORMAL] = {0.014, 0.00005, 0.0008},   [ONE_OUTLIER] = {0.25, 0.003, 0.02},
        [CONSTANT] = {0.014, 0.00005, 0.0008}, [WITH_ZEROS] = {0.035, 0.0004, 0.003},
        [MANY_OUTLIERS] = {0.35, 0.004, 0.03}, [SOME_TINY] = {0.35, 0.004, 0.03}};

    draw_values((enum shape)(_i / KINDS));
    ck_assert_double_lt(relative_error(kinds[_i % KINDS], 1), limits[_i / KINDS][_i % KINDS]);
}
END_TEST

START_TEST(rotated__the_errors_of_different_seeds_average_out)
{
    enum { SEEDS = 1000 };

    draw_values((enum shape)(_i / KINDS));
    ck_assert_double_lt(relative_error(kinds[_i % KINDS], SEEDS),
                        1.4 * relative_error(kinds[_i % KINDS], 1) / SEEDS);
}
END_TEST

START_TEST(rotated__zeros_stay_zero)
{
    size_t changed = 0;

    draw_values(WITH_ZEROS);
    memset(values, 0, ROTATED_BLOCK * sizeof *values);
    for (uint64_t seed = 0; seed < 500; seed++) {
        round_trip(kinds[_i], seed, COUNT);
        for (size_t i = 0; i < COUNT; i++)
            changed += values[i] == 0 && decoded[i] != 0;
    }
    ck_assert_uint_eq(changed, 0);
}
END_TEST

START_TEST(rotated__any_count_stays_within_its_bytes)
{
    static const float tolerances[KINDS] = {1.5F, 0.2F, 0.5F};

    draw_values(NORMAL);
    for (size_t count = 1; count <= 2 * ROTATED_BLOCK + 1; count++) {
        memset(bytes, 0xee, sizeof bytes);
        decoded[count] = 77;
        round_trip(kinds[_i], count, count);
        ck_assert_uint_eq(bytes[codec_len((struct codec){kinds[_i], 0}, count)], 0xee);
        ck_assert_float_eq(decoded[count], 77);
        ck_assert_float_eq_tol(decoded[count - 1], values[count - 1], tolerances[_i]);
    }
}
END_TEST

START_TEST(rotated__only_a_block_that_is_not_finite_becomes_nan)
{
    for (size_t i = 0; i < COUNT; i++)
        values[i] = i < COUNT / 2 ? -FLT_MAX : 0x1p-99F;
    values[3] = INFINITY;
    values[ROTATED_BLOCK] = NAN;
    round_trip(kinds[_i], 1, COUNT);
    for (size_t i = 0; i < COUNT; i++)
        ck_assert(i / ROTATED_BLOCK < 2 ? isnan(decoded[i]) : isfinite(decoded[i]));
}
END_TEST

static uint64_t add_to_hash(uint64_t hash, const void *data, size_t len)
{
    for (const uint8_t *at = data; len > 0; len--)
        hash = (hash ^ *at++) * UINT64_C(0x100000001b3);
    return hash;
}

/* Members on different CPUs must encode and decode a total alike. */
START_TEST(rotated__the_bytes_and_the_values_are_golden)
{
    uint64_t hash = 0;

    for (int i = 0; i < 2 * SHAPES; i++) {
        draw_values((enum shape)(i / 2));
        round_trip(kinds[i % 2], 7, COUNT - 3);
        hash = add_to_hash(hash, bytes, codec_len((struct codec){kinds[i % 2], 0}, COUNT - 3));
        hash = add_to_hash(hash, decoded, (COUNT - 3) * sizeof *decoded);
    }
    ck_assert_uint_eq(hash, UINT64_C(17591298777378301417));
}
END_TEST

START_TEST(rotated__six_bits_are_golden)
{
    /* Worked out from docs/protocol.md.  M is 1 and R is 10, so two indices make an octave.  The
     * levels are 62, 59, 0, 2 and 61. */
    static const uint8_t block[] = {0x8a, 0xbf, 0xfe, 0x0e, 0x08, 0x3d};
    static const float expected[] = {1, -0.5F, 0, 0x1p-15F, -0.75F};
    const struct codec codec = {CODEC_ROT6, 0};
    uint64_t hash = 0;

    ck_assert_uint_eq(codec_len(codec, 5), sizeof block);
    rotated_decode((struct rotation){CODEC_ROT6, 0, 0}, block, decoded, 5);
    ck_assert_mem_eq(decoded, expected, sizeof expected);
    for (enum shape shape = 0; shape < SHAPES; shape++) {
        draw_values(shape);
        round_trip(CODEC_ROT6, 7, COUNT - 3);
        hash = add_to_hash(hash, bytes, codec_len(codec, COUNT - 3));
        hash = add_to_hash(hash, decoded, (COUNT - 3) * sizeof *decoded);
    }
    ck_assert_uint_eq(hash, UINT64_C(16836004656495806921));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("rotated");
    TCase *tcase = tcase_create("rotated");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, rotated__the_error_is_small_whatever_the_shape, 0, KINDS * SHAPES);
    tcase_add_loop_test(tcase, rotated__the_errors_of_different_seeds_average_out, 0,
                        KINDS * SHAPES);
    tcase_add_loop_test(tcase, rotated__zeros_stay_zero, 0, KINDS);
    tcase_add_loop_test(tcase, rotated__any_count_stays_within_its_bytes, 0, KINDS);
    tcase_add_loop_test(tcase, rotated__only_a_block_that_is_not_finite_becomes_nan, 0, KINDS);
    tcase_add_test(tcase, rotated__the_bytes_and_the_values_are_golden);
    tcase_add_test(tcase, rotated__six_bits_are_golden);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
