/* SPDX-License-Identifier: MIT */
/* The results of every operation, through the public interface. */
#include "ranks.h"

#include <fenv.h>
#include <math.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

/* The shadow memory of 65 endpoints would take gigabytes. */
#ifdef GRADWIRE_SANITIZED
enum { IS_SANITIZED = true };
#else
enum { IS_SANITIZED = false };
#endif

enum { RANKS = 5, COUNT = 170000 };

static float in[RANKS][COUNT], out[RANKS][COUNT], total[COUNT];

static float value(int rank, size_t i)
{
    return (float)((i * 7919 + (size_t)rank * 104729) % 2003) * 0.001F - 1;
}

static void fill(int size, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        float v[RANKS] = {0};

        for (int r = 0; r < size; r++) {
            v[r] = in[r][i] = value(r, i);
            out[r][i] = NAN;
        }
        total[i] = ((v[0] + v[1]) + (v[2] + v[3])) + v[4];
    }
}

static bool same(const void *a, const void *b, size_t count)
{
    return memcmp(a, b, count * sizeof(float)) == 0;
}

static void run(int size, gradwire_operation *operation, struct gradwire_args *args)
{
    for (int r = 0; r < size; r++) {
        args->in = in[r];
        args->out = out[r];
        ranks_start(r, operation, args);
    }
    ranks_expect(0, "");
}

static void check_even_blocks(int size, size_t count)
{
    const int root = size / 2;
    const size_t n = (size_t)size;
    struct gradwire_args args = *GRADWIRE_ARGS(.count = count, .peer = root);

    fill(size, n * count);
    run(size, gradwire_reduce, &args);
    for (int r = 0; r < size && count > 0; r++)
        ck_assert(r == root ? same(out[r], total, count) : isnan(out[r][0]));
    run(size, gradwire_gather, &args);
    run(size, gradwire_broadcast, GRADWIRE_ARGS(.count = n * count, .peer = root));
    for (size_t i = 0; i < n * n; i++)
        ck_assert(same(out[i / n] + i % n * count, in[i % n], count));
    run(size, gradwire_all_reduce, GRADWIRE_ARGS(.count = n * count));
    for (size_t r = 0; r < n; r++)
        ck_assert(same(out[r], total, n * count));
    run(size, gradwire_all_gather, &args);
    for (size_t i = 0; i < n * n; i++)
        ck_assert(same(out[i / n] + i % n * count, in[i % n], count));
    run(size, gradwire_reduce_scatter, &args);
    for (size_t r = 0; r < n; r++)
        ck_assert(same(out[r], total + r * count, count));
    run(size, gradwire_scatter, &args);
    for (size_t r = 0; r < n; r++)
        ck_assert(same(out[r], in[root] + r * count, count));
    run(size, gradwire_all_to_all, &args);
    for (size_t i = 0; i < n * n; i++)
        ck_assert(same(out[i / n] + i % n * count, in[i % n] + i / n * count, count));
}

START_TEST(collectives__have_the_bits_of_the_fixed_tree)
{
    static const size_t counts[] = {0, 1, 1001, COUNT / RANKS};

    fesetround(FE_UPWARD); /* must not reach the groups' threads */
    ranks_open(_i, _i == 3 ? "loss=5%,reorder=5%,mtu=1500" : NULL);
    fesetround(FE_TONEAREST);
    for (size_t i = 0; i < sizeof counts / sizeof *counts; i++)
        check_even_blocks(_i, counts[i]);
}
END_TEST

START_TEST(blocks__may_be_uneven_scattered_and_overlapping)
{
    static const size_t sent[3][3] = {{20000, 0, 3}, {1, 2, 40000}, {30000, 5, 0}};
    const size_t *counts = sent[0];

    ranks_open(3, NULL);
    fill(3, 60000);
    for (int r = 0; r < 3; r++)
        ranks_start(
            r, gradwire_reduce_scatter,
            GRADWIRE_ARGS(.in = in[r], .in_counts = counts, .out = out[r], .count = counts[r]));
    ranks_expect(0, "");
    for (int r = 0; r < 3; r++) {
        void *const blocks[] = {out[r] + 3, NULL, out[r]};

        ranks_start(r, gradwire_all_gather,
                    GRADWIRE_ARGS(.in = out[r], .count = counts[r], .out_blocks = blocks,
                                  .out_counts = counts));
    }
    ranks_expect(0, "");
    for (int r = 0; r < 3; r++) {
        const size_t received[] = {sent[0][r], sent[1][r], sent[2][r]};

        ck_assert(same(out[r] + 3, total, 20000) && same(out[r], total + 20000, 3));
        memcpy(out[r], in[r], sizeof out[r]);
        ranks_start(r, gradwire_all_to_all,
                    GRADWIRE_ARGS(.in = out[r], .in_counts = sent[r], .out = out[r],
                                  .out_counts = received));
    }
    ranks_expect(0, "");
    for (size_t to = 0, read[3] = {0}; to < 3; to++) {
        for (size_t from = 0, written = 0; from < 3; from++) {
            ck_assert(same(out[to] + written, in[from] + read[from], sent[from][to]));
            written += sent[from][to];
            read[from] += sent[from][to];
        }
    }
}
END_TEST

/* Values are given as their bits. */
static void check_pair(int dtype, int reduction, uint64_t a, uint64_t b, uint64_t expected)
{
    static const int widths[] = {32, 64, 16, 16, 8, 8, 16, 16, 32, 32, 64, 64, 8};
    uint64_t values[] = {a, b}, results[2] = {0};

    for (int r = 0; r < 2; r++) {
        ranks_start(r, gradwire_all_reduce,
                    GRADWIRE_ARGS(.in = &values[r], .out = &results[r], .count = 1,
                                  .dtype = (enum gradwire_dtype)dtype,
                                  .reduction = (enum gradwire_reduction)reduction));
    }
    ranks_expect(0, "");
    expected &= UINT64_MAX >> (64 - widths[dtype]);
    ck_assert_msg(results[0] == expected && results[1] == expected, "dtype %d, reduction %d: %llx",
                  dtype, reduction, (unsigned long long)results[0]);
}

START_TEST(reductions__work_for_every_dtype)
{
    /* The sum, product, minimum, maximum and mean of -2 and 3; then NaN.  f32 and f64 are cut
     * short. */
    static const uint64_t floats[4][6] = {{0x3f80, 0xc0c0, 0xc000, 0x4040, 0x3f00, 0x7fc0},
                                          {0x3ff0, 0xc018, 0xc000, 0x4008, 0x3fe0, 0x7ff8},
                                          {0x3c00, 0xc600, 0xc000, 0x4200, 0x3800, 0x7e00},
                                          {0x3f80, 0xc0c0, 0xc000, 0x4040, 0x3f00, 0x7fc0}};
    static const int64_t integers[2][8] = {{-7, -30, -10, 3, -3, 2, -9, -11},
                                           {9, -190, 19, -10, 4, 18, -9, -27}};
    static const int shifts[] = {16, 48, 0, 0};

    ranks_open(2, NULL);
    for (int type = 0; type < 4; type++) {
        const uint64_t *f = floats[type], unit = (uint64_t)1 << shifts[type];

        for (int op = 0; op <= GRADWIRE_AVG; op++) {
            check_pair(type, op, f[2] * unit, f[3] * unit, f[op] * unit);
            check_pair(type, op, f[5] * unit, f[3] * unit, f[5] * unit);
            check_pair(type, op, f[2] * unit, f[5] * unit, f[5] * unit);
        }
    }
    for (int op = 0; op <= GRADWIRE_BXOR; op++) {
        for (int type = GRADWIRE_I8; type <= GRADWIRE_U64; type++)
            check_pair(type, op, (uint64_t)-10, type % 2 ? 19 : 3,
                       (uint64_t)integers[type % 2][op]);
        if (op != GRADWIRE_AVG) {
            check_pair(GRADWIRE_BOOL, op, 1, 2, op != GRADWIRE_BXOR);
            check_pair(GRADWIRE_BOOL, op, 0, 1,
                       op != GRADWIRE_PROD && op != GRADWIRE_MIN && op != GRADWIRE_BAND);
        }
    }
    /* Gradient scaling relies on overflow to infinity. */
    check_pair(GRADWIRE_F16, GRADWIRE_SUM, 0x7bff, 0x4c00, 0x7c00);
    check_pair(GRADWIRE_BF16, GRADWIRE_SUM, 0xff7f, 0xfb00, 0xff80);
}
END_TEST

START_TEST(codecs__agree_on_all_ranks_and_keep_their_error)
{
    static const char *const codecs[] = {"bf16", "f16", "int8", "topk", "topk:0.5"};
    static float residuals[RANKS][50001];
    const size_t count = sizeof *residuals / sizeof(float);
    const int size = _i ? RANKS : 2;

    ranks_open(size, NULL);
    for (size_t k = 0; k < sizeof codecs / sizeof *codecs; k++) {
        fill(size, count);
        memset(residuals, 0, sizeof residuals);
        for (int r = 0; r < size; r++) {
            ranks_start(r, gradwire_all_reduce,
                        GRADWIRE_ARGS(.in = in[r], .out = in[r], .count = count,
                                      .reduction = GRADWIRE_AVG, .codec = codecs[k],
                                      .residual = residuals[r]));
        }
        ranks_expect(0, "");
        for (int r = 0; r < size; r++) {
            ck_assert(same(in[r], in[0], count) && !same(residuals[r], residuals[r] + 1, 100));
            for (size_t i = 0; i < count; i++)
                total[i] -= in[r][i] + residuals[r][i];
        }
        for (size_t i = 0; i < count; i++)
            ck_assert_float_eq_tol(total[i], 0, 1e-5F);
    }
}
END_TEST

START_TEST(a_late_rank__catches_up_with_more_than_the_windows_hold)
{
    enum { LARGE = 3 << 20, CALLS = 700 };
    int32_t *values = calloc(2 * LARGE, sizeof *values);

    ranks_open(2, NULL);
    fill(2, CALLS);
    for (int r = 0; r < 2; r++) {
        int32_t *own = values + r * LARGE;

        for (int i = 0; i < LARGE; i += 1000)
            own[i] = i + r;
        ranks_start(r, gradwire_all_reduce,
                    GRADWIRE_ARGS(.in = own, .out = own, .count = LARGE, .dtype = GRADWIRE_I32));
        for (int i = 0; i < CALLS; i++)
            ranks_start(r, gradwire_all_reduce,
                        GRADWIRE_ARGS(.in = in[r] + i, .out = out[r] + i, .count = 1));
        ranks_start(r, gradwire_barrier, NULL);
        ck_assert(r == 1 || gradwire_wait(requests[0], 50) == GRADWIRE_PENDING);
    }
    ranks_expect(0, "");
    ck_assert(same(out[0], total, CALLS) && same(out[1], total, CALLS));
    for (int i = 0; i < LARGE; i += 1000)
        ck_assert(values[i] == 2 * i + 1 && values[LARGE + i] == values[i]);
    free(values);
}
END_TEST

START_TEST(messages__match_by_source_and_tag_and_outlive_their_sender)
{
    static const int order[] = {1, 3, 0, 2};

    ranks_open(3, _i ? "loss=5%,reorder=5%" : NULL);
    fill(3, COUNT);
    ranks_start(
        0, gradwire_receive,
        GRADWIRE_ARGS(.out = out[0], .count = COUNT, .peer = GRADWIRE_ANY_SOURCE, .tag = 7));
    for (int i = 0; i < 4; i++)
        ranks_start(1, gradwire_send,
                    GRADWIRE_ARGS(.in = in[1] + i, .count = (size_t)i * 9000, .tag = i % 2));
    ck_assert_int_eq(ranks_finish(&requests[1]), 0);
    gradwire_close(groups[1]);
    groups[1] = NULL;
    ranks_start(2, gradwire_send, GRADWIRE_ARGS(.in = in[2], .count = COUNT, .tag = 7));
    while (gradwire_wait(requests[0], GRADWIRE_FOREVER) == GRADWIRE_PENDING)
        continue;
    ck_assert_int_eq(gradwire_source(requests[0]), 2);
    ck_assert(same(out[0], in[2], COUNT));
    for (int k = 0; k < 4; k++) {
        const size_t count = (size_t)order[k] * 9000;

        ranks_start(0, gradwire_receive,
                    GRADWIRE_ARGS(.out = out[0], .count = count, .peer = 1, .tag = order[k] % 2));
        ranks_expect(0, "");
        ck_assert(same(out[0], in[1] + order[k], count));
    }
}
END_TEST

START_TEST(more_than_64_ranks__use_the_tree_schedule)
{
    enum { SIZE = 65, FLOATS = 2100 };
    static float sums[SIZE][FLOATS], gathered[SIZE][SIZE];

    ranks_open(SIZE, NULL);
    for (int r = 0; r < SIZE; r++) {
        sums[r][0] = sums[r][FLOATS - 1] = gathered[r][r] = (float)r;
        ranks_start(r, gradwire_all_reduce,
                    GRADWIRE_ARGS(.in = sums[r], .out = sums[r], .count = FLOATS,
                                  .reduction = GRADWIRE_AVG, .codec = "bf16"));
        ranks_start(r, gradwire_all_gather,
                    GRADWIRE_ARGS(.in = &gathered[r][r], .out = gathered[r], .count = 1));
    }
    ranks_expect(0, "");
    for (int r = 0; r < SIZE; r++) {
        ck_assert(sums[r][0] == 32 && sums[r][FLOATS - 1] == 32);
        ck_assert(gathered[0][r] == (float)r && same(gathered[r], gathered[0], SIZE));
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("operations");

    tcase_add_loop_test(tcase, collectives__have_the_bits_of_the_fixed_tree, 1, RANKS + 1);
    tcase_add_test(tcase, blocks__may_be_uneven_scattered_and_overlapping);
    tcase_add_test(tcase, reductions__work_for_every_dtype);
    tcase_add_loop_test(tcase, codecs__agree_on_all_ranks_and_keep_their_error, 0, 2);
    tcase_add_test(tcase, a_late_rank__catches_up_with_more_than_the_windows_hold);
    tcase_add_loop_test(tcase, messages__match_by_source_and_tag_and_outlive_their_sender, 0, 2);
    if (!IS_SANITIZED)
        tcase_add_test(tcase, more_than_64_ranks__use_the_tree_schedule);
    return run_tests(tcase);
}
