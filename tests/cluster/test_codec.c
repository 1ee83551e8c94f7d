/* SPDX-License-Identifier: MIT */
#include "random.h"

#include <cluster/collective/codec.h>
#include <nn/src/base/thread.h>

#include <check.h>
#include <float.h>
#include <math.h>
#include <string.h>

enum { COUNT = CODEC_TOPK_BLOCK + 1003, ONE_PERCENT = CODEC_PPM / 100 };

static float values[COUNT], residual[COUNT], decoded[COUNT];
static uint8_t bytes[sizeof values];

static struct codec codec_of(int kind)
{
    return (struct codec){(enum codec_kind)kind, ONE_PERCENT};
}

static void fill_uniform(void)
{
    uint64_t state = random_seed();

    for (size_t i = 0; i < COUNT; i++)
        values[i] = (float)random_below(&state, 1 << 24) * 0x1p-23F - 1;
    memset(residual, 0, sizeof residual);
}

static void round_trip(struct codec codec, const float *in, float *error, size_t count)
{
    codec_encode(codec, in, error, count, bytes);
    ck_assert(codec_decode(codec, bytes, codec_len(codec, count), decoded, count));
}

START_TEST(codec__names_settings_and_sizes)
{
    enum { LENET = 61706 };
    static const size_t lens[CODEC_LIMIT] = {246824, 123412, 123412,
                                             62672,  2472,   [CODEC_INT4] = 31819};
    struct codec codec = codec_of(_i);
    enum codec_kind kind;

    ck_assert_int_eq(codec_parse(codec_name(codec.kind), &kind), _i != CODEC_INT4);
    ck_assert_int_eq(codec_parse_dense(codec_name(codec.kind), &kind), _i != CODEC_TOPK);
    ck_assert_int_eq(kind, _i);
    ck_assert_int_eq(codec_is_dense(codec.kind), _i != CODEC_TOPK);
    ck_assert(!codec_parse("auto", &kind));
    ck_assert(!codec_parse_dense("auto", &kind));
    ck_assert(!codec_is_dense(CODEC_KINDS));
    ck_assert(!codec_is_dense(CODEC_LIMIT));
    ck_assert_uint_eq(codec_len(codec, LENET), lens[_i]);
    ck_assert(codec_decode(codec, NULL, 0, NULL, 0));
    ck_assert(!codec_is_valid(codec_of(CODEC_KINDS)));
    ck_assert(!codec_is_valid((struct codec){CODEC_TOPK, 0}));
    ck_assert(!codec_is_valid((struct codec){CODEC_TOPK, CODEC_PPM + 1}));
}
END_TEST

START_TEST(codec__golden_bytes)
{
    static const float in[] = {1, -127, 2.5F};
    static const char *const golden[CODEC_LIMIT] = {
        "\x00\x00\x80\x3f\x00\x00\xfe\xc2\x00\x00\x20\x40",
        "\x80\x3f\xfe\xc2\x20\x40",
        "\x00\x3c\xf0\xd7\x00\x41",
        "\x80\x3f\x01\x81\x02",
        "\x01\x00\xfe\xc2",
        [CODEC_INT4] = "\x92\x41\x90\x00"};

    codec_encode(codec_of(_i), in, NULL, 3, bytes + 1);
    ck_assert_mem_eq(bytes + 1, golden[_i], codec_len(codec_of(_i), 3));
}
END_TEST

/* The IEEE 754 definition of a positive 16-bit float. */
static float half_value(int kind, int half)
{
    int digits = kind == CODEC_F16 ? 10 : 7, bias = kind == CODEC_F16 ? 15 : 127;
    int exponent = half >> digits, fraction = half & ((1 << digits) - 1);

    if (exponent == 0)
        return ldexpf((float)fraction, 1 - bias - digits);
    return ldexpf((float)(fraction + (1 << digits)), exponent - bias - digits);
}

START_TEST(codec__every_half_rounds_to_nearest_even)
{
    int first = _i == CODEC_F16 ? 0 : 27 << 7, last = _i == CODEC_F16 ? 0x7bff : 0x7f7f;

    for (int half = first; half < last; half++) {
        float low = half_value(_i, half), high = half_value(_i, half + 1);
        float middle = low + (high - low) / 2;
        float in[] = {low, nextafterf(middle, low), middle, nextafterf(middle, high), -high};
        float expected[] = {low, low, half % 2 ? high : low, high, -high};

        round_trip(codec_of(_i), in, NULL, 5);
        for (size_t i = 0; i < 5; i++)
            ck_assert_float_eq(decoded[i], expected[i]);
    }
}
END_TEST

START_TEST(codec__integers_are_within_half_a_step_of_their_own_block)
{
    /* Half a step, of a scale that was rounded up to 8 digits. */
    const float bound = _i == CODEC_INT8 ? 1.0F / 252 : (1 + 0x1p-7F) / 14;

    fill_uniform();
    values[0] = 1e9F;
    round_trip(codec_of(_i), values, NULL, COUNT);
    ck_assert_float_eq_tol(decoded[0], 1e9F, 1e9F * bound);
    for (size_t i = CODEC_INT8_BLOCK; i < COUNT; i++)
        ck_assert_float_eq_tol(decoded[i], values[i], bound);
}
END_TEST

START_TEST(codec__int4_packs_the_first_value_low_and_rounds_to_even)
{
    static const float in[] = {1, -7, 2.5F, -3.5F, 7, -0.5F, -1};
    static const float out[] = {1, -7, 2, -4, 7, 0, -1};

    round_trip(codec_of(CODEC_INT4), in, NULL, 7);
    ck_assert_mem_eq(bytes, "\x80\x3f\x91\xc2\x07\x0f", 6);
    for (size_t i = 0; i < 7; i++)
        ck_assert_float_eq(decoded[i], out[i]);
}
END_TEST

START_TEST(codec__topk_keeps_the_largest_and_the_first_of_equals)
{
    for (size_t i = 0; i < COUNT; i++)
        values[i] = i >= 65000 ? -2 : 1;
    round_trip(codec_of(CODEC_TOPK), values, NULL, COUNT);
    /* The first block keeps 656 = 536 + 120 values and the second 11. */
    for (size_t i = 0; i < COUNT; i++) {
        bool is_kept = i < 120 || (i >= 65000 && i < CODEC_TOPK_BLOCK + 11);

        ck_assert_float_eq(decoded[i], is_kept ? values[i] : 0);
    }
    round_trip((struct codec){CODEC_TOPK, CODEC_PPM}, values, NULL, COUNT);
    for (size_t i = 0; i < COUNT; i++)
        ck_assert_float_eq(decoded[i], values[i]);
}
END_TEST

START_TEST(codec__error_feedback_loses_nothing)
{
    static float wanted[COUNT];

    fill_uniform();
    for (int step = 0; step < 3; step++) {
        for (size_t i = 0; i < COUNT; i++)
            wanted[i] = values[i] + residual[i];
        round_trip(codec_of(step == 0 ? CODEC_TOPK : _i), values, residual, COUNT);
        for (size_t i = 0; i < COUNT; i++)
            ck_assert_float_eq(decoded[i] + residual[i], wanted[i]);
    }
}
END_TEST

START_TEST(codec__chunks_equal_the_whole)
{
    static uint8_t chunked[sizeof bytes];
    struct codec codec = codec_of(_i);
    size_t block = codec_block(codec);

    fill_uniform();
    codec_encode(codec, values, NULL, COUNT, bytes);
    for (size_t at = 0; at < COUNT; at += block) {
        codec_encode(codec, values + at, NULL, COUNT - at < block ? COUNT - at : block,
                     chunked + codec_len(codec, at));
    }
    ck_assert_mem_eq(chunked, bytes, codec_len(codec, COUNT));
}
END_TEST

START_TEST(codec__extremes_saturate_or_stay_visible)
{
    static const float largest[CODEC_LIMIT] = {FLT_MAX,     0x1.fep127F, 65504,
                                               0x1.fcp127F, 0x1.fep127F, [CODEC_INT4] = 0x1.cp127F};
    float error[2] = {0};

    round_trip(codec_of(_i), (float[]){1, -FLT_MAX}, NULL, 2);
    ck_assert_float_eq(decoded[1], -largest[_i]);
    round_trip(codec_of(_i), (float[]){1, NAN}, error, 2);
    ck_assert(isnan(decoded[1]));
    ck_assert_float_eq(error[1], 0);
    round_trip(codec_of(_i), (float[]){1, -INFINITY}, error, 2);
    ck_assert(_i == CODEC_INT8 || _i == CODEC_INT4 ? isnan(decoded[1]) : decoded[1] == -INFINITY);
    ck_assert_float_eq(error[1], 0);
    round_trip(codec_of(_i), (float[]){FLT_MIN}, NULL, 1);
    ck_assert_float_eq(decoded[0], _i == CODEC_F32 ? FLT_MIN : 0);
}
END_TEST

START_TEST(codec__a_scale_whose_multiples_overflow_is_refused)
{
    ck_assert(codec_check(codec_of(CODEC_INT8), "\x00\x7c\x01", 3, 1));
    ck_assert(!codec_check(codec_of(CODEC_INT8), "\x01\x7c\x01", 3, 1));
    ck_assert(codec_check(codec_of(CODEC_INT4), "\x00\x7e\x01", 3, 2));
    ck_assert(!codec_check(codec_of(CODEC_INT4), "\x01\x7e\x01", 3, 2));
}
END_TEST

START_TEST(codec__malformed_bytes_are_refused_and_write_nothing)
{
    struct codec int8 = codec_of(CODEC_INT8), topk = {CODEC_TOPK, CODEC_PPM};

    decoded[0] = 7;
    ck_assert(!codec_decode(int8, "\x80\x3f\x01", 3, decoded, 2)); /* short */
    ck_assert(!codec_decode(int8, "\x80\x3f\x01", 4, decoded, 1)); /* long */
    ck_assert(!codec_decode(int8, "\x80\x7f\x01", 3, decoded, 1)); /* infinite scale */
    ck_assert(!codec_decode(int8, "\x01\x00\x01", 3, decoded, 1)); /* subnormal scale */
    ck_assert(!codec_decode(topk, "\0\0AA\2\0AA", 8, decoded, 2)); /* index past the end */
    ck_assert(!codec_decode(topk, "\1\0AA\1\0AA", 8, decoded, 2)); /* repeated index */
    ck_assert_float_eq(decoded[0], 7);
}
END_TEST

static uint64_t fnv1a(uint64_t hash, const void *data, size_t len)
{
    for (size_t i = 0; i < len; i++)
        hash = (hash ^ ((const uint8_t *)data)[i]) * UINT64_C(0x100000001b3);
    return hash;
}

/* Blocks of every exponent, subnormals and NaNs included, with and without flush-to-zero. */
static uint64_t hash_two_passes(int first_kind, int kinds, bool flushes)
{
    bool was_flushing = thread_flush_denormals(flushes);
    uint64_t state = 1, hash = 0;

    memset(residual, 0, sizeof residual);
    for (int step = 0; step < 2 * kinds; step++) {
        struct codec codec = codec_of(first_kind + step % kinds);

        for (uint32_t i = 0; i < COUNT; i++) {
            uint32_t bits = ((uint32_t)random_next(&state) & 0x81ffffff) + (i / 256 << 23);

            memcpy(&values[i], &bits, sizeof bits);
        }
        round_trip(codec, values, residual, COUNT);
        hash = fnv1a(hash, bytes, codec_len(codec, COUNT));
        hash = fnv1a(fnv1a(hash, decoded, sizeof decoded), residual, sizeof residual);
    }
    thread_flush_denormals(was_flushing);
    return hash;
}

START_TEST(codec__bits_are_the_same_on_every_cpu)
{
    ck_assert_uint_eq(hash_two_passes(0, CODEC_KINDS, _i), UINT64_C(17761764042440270013));
    ck_assert_uint_eq(hash_two_passes(CODEC_INT4, 1, _i), UINT64_C(8684108626000006217));
}
END_TEST

static void add_for_every_codec(TCase *tcase, const TTest *test)
{
    tcase_add_loop_test(tcase, test, 0, CODEC_KINDS);
    tcase_add_loop_test(tcase, test, CODEC_INT4, CODEC_INT4 + 1);
}

int main(void)
{
    Suite *suite = suite_create("codec");
    TCase *tcase = tcase_create("codec");
    SRunner *runner;
    int failed;

    add_for_every_codec(tcase, codec__names_settings_and_sizes);
    add_for_every_codec(tcase, codec__golden_bytes);
    tcase_add_loop_test(tcase, codec__every_half_rounds_to_nearest_even, CODEC_BF16, CODEC_F16 + 1);
    tcase_add_loop_test(tcase, codec__integers_are_within_half_a_step_of_their_own_block,
                        CODEC_INT8, CODEC_INT8 + 1);
    tcase_add_loop_test(tcase, codec__integers_are_within_half_a_step_of_their_own_block,
                        CODEC_INT4, CODEC_INT4 + 1);
    tcase_add_test(tcase, codec__int4_packs_the_first_value_low_and_rounds_to_even);
    tcase_add_test(tcase, codec__a_scale_whose_multiples_overflow_is_refused);
    tcase_add_test(tcase, codec__topk_keeps_the_largest_and_the_first_of_equals);
    add_for_every_codec(tcase, codec__error_feedback_loses_nothing);
    add_for_every_codec(tcase, codec__chunks_equal_the_whole);
    add_for_every_codec(tcase, codec__extremes_saturate_or_stay_visible);
    tcase_add_test(tcase, codec__malformed_bytes_are_refused_and_write_nothing);
    tcase_add_loop_test(tcase, codec__bits_are_the_same_on_every_cpu, 0, 2);
    suite_add_tcase(suite, tcase);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
