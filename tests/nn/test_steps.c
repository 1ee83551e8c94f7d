/* SPDX-License-Identifier: MIT */
#include "nn/src/cpu/kernels/steps.h"

#include "nn/src/base/cpu.h"
#include "suite.h"

#include <math.h>
#include <string.h>

enum { COUNT = 1961, BUILDS_MAX = 3 };

static const struct step step = {.scale = 0.03f,
                                 .decay = 1e-4f,
                                 .shrink = 0.001f,
                                 .rate = 0.01f,
                                 .momentum = 0.9f,
                                 .beta1 = 0.9f,
                                 .rest1 = 0.1f,
                                 .beta2 = 0.999f,
                                 .rest2 = 0.001f,
                                 .epsilon = 1e-8f};

/* Every build of the loops that this processor can run. */
static size_t builds(const struct steps *out[BUILDS_MAX])
{
    size_t count = 0;

    out[count++] = &steps_base;
#if defined(__x86_64__)
    if (cpu_class_here() >= CPU_AVX2)
        out[count++] = &steps_avx2;
    if (cpu_class_here() >= CPU_AVX512)
        out[count++] = &steps_avx512;
#endif
    return count;
}

/* Magnitudes from 2^-20 to 2^7, both signs. */
static void fill(float *out, size_t count, uint64_t seed)
{
    for (size_t i = 0; i < count; i++) {
        uint32_t words[4];
        nn_philox(seed, i, 0, words);
        float mantissa = 1.0f + (float)(words[0] >> 9) * 0x1p-23f;
        int exponent = (int)(words[1] % 27) - 20;
        out[i] = ldexpf((words[2] & 1) != 0 ? mantissa : -mantissa, exponent);
    }
}

START_TEST(steps__same_bits_in_every_build)
{
    const struct steps *build[BUILDS_MAX];
    size_t count = builds(build);
    uint64_t expected[STEPS_KINDS + 2] = {0};

    for (size_t b = 0; b < count; b++) {
        static float w[COUNT], g[COUNT], state[2 * COUNT];
        uint64_t got[STEPS_KINDS + 2];
        size_t n = 0;
        fill(g, COUNT, 5);
        for (enum nn_optim_kind kind = NN_SGD; kind <= NN_RMSPROP; kind++) {
            fill(w, COUNT, 4);
            memset(state, 0, sizeof state);
            for (int i = 0; i < 3; i++)
                build[b]->update(kind, &step,
                                 (struct step_vectors){w, g, state, state + COUNT, NULL}, COUNT);
            got[n++] = nn_hash64(w, sizeof w);
        }
        double sum = build[b]->dot(w, g, COUNT);
        got[n++] = nn_hash64(&sum, sizeof sum);
        build[b]->subtract(w, g, 0.3, COUNT);
        got[n++] = nn_hash64(w, sizeof w);
        ck_assert_uint_eq(n, sizeof got / sizeof got[0]);
        for (size_t i = 0; i < n; i++) {
            if (b == 0)
                expected[i] = got[i];
            ck_assert_msg(got[i] == expected[i], "%s differs from %s in result %zu", build[b]->name,
                          build[0]->name, i);
        }
    }
    /* Of gcc and clang, optimised or not. */
    ck_assert_uint_eq(nn_hash64(expected, sizeof expected), UINT64_C(1682620816203037816));
}
END_TEST

/* Where a vector ends or is cut makes no difference, and nothing behind it is touched. */
START_TEST(steps__parts_equal_the_whole)
{
    const struct steps *build[BUILDS_MAX];
    size_t count = builds(build);
    float whole[71], parts[71], g[71];

    for (size_t b = 0; b < count; b++) {
        for (enum nn_optim_kind kind = NN_SGD; kind <= NN_RMSPROP; kind++) {
            for (size_t cut = 0; cut <= 70; cut++) {
                float state[2][71] = {{0}}, fresh[2][71] = {{0}};
                fill(whole, 71, cut);
                fill(parts, 71, cut);
                fill(g, 71, 99);
                float guard = whole[70];
                build[b]->update(kind, &step,
                                 (struct step_vectors){whole, g, state[0], state[1], NULL}, 70);
                build[b]->update(kind, &step,
                                 (struct step_vectors){parts, g, fresh[0], fresh[1], NULL}, cut);
                build[b]->update(kind, &step,
                                 (struct step_vectors){parts + cut, g + cut, fresh[0] + cut,
                                                       fresh[1] + cut, NULL},
                                 70 - cut);
                ck_assert_mem_eq(whole, parts, sizeof whole);
                ck_assert_mem_eq(state, fresh, sizeof state);
                ck_assert_float_eq(whole[70], guard);
            }
        }
    }
}
END_TEST

START_TEST(steps__update_saves_old_weights_and_finds_any_overflow)
{
    enum { LEN = 37 };
    const struct steps *build[BUILDS_MAX];

    for (size_t b = builds(build); b-- > 0;) {
        for (enum nn_optim_kind kind = NN_SGD; kind <= NN_RMSPROP; kind++) {
            for (size_t bad = 0; bad <= LEN; bad++) {
                float w[LEN], old[LEN], g[LEN + 1], state[2][LEN] = {{0}};
                const struct step_vectors vectors = {w, g, state[0], state[1], g};

                fill(w, LEN, 1);
                fill(old, LEN, 1);
                fill(g, LEN, 2);
                g[bad] = INFINITY;
                ck_assert_int_eq(build[b]->update(kind, &step, vectors, LEN), bad == LEN);
                ck_assert_mem_eq(g, old, sizeof old);
            }
        }
    }
}
END_TEST

START_TEST(steps__dot_is_exact_to_a_double)
{
    float x[100], y[100];

    for (size_t len = 0; len <= 100; len++) {
        long double exact = 0.0L, size = 1e-30L;
        fill(x, 100, len);
        fill(y, 100, len + 1000);
        for (size_t i = 0; i < len; i++) {
            exact += (long double)x[i] * (long double)y[i];
            size += fabsl((long double)x[i] * (long double)y[i]);
        }
        ck_assert(fabsl((long double)steps_best()->dot(x, y, len) - exact) <= 1e-14L * size);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {steps__same_bits_in_every_build, steps__parts_equal_the_whole,
                                  steps__update_saves_old_weights_and_finds_any_overflow,
                                  steps__dot_is_exact_to_a_double};

    return RUN_SUITE("steps", tests);
}
