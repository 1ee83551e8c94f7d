/* SPDX-License-Identifier: MIT */
/* The products of bfloat16 against scalar loops, bit for bit, and the proof of the instruction. */
#include "nn/src/cpu/ops/rounded.h"

#include "nn/parallel.h"
#include "nn/src/base/cpu.h"
#include "suite.h"

#include <math.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))

/* Eight significant bits, by arithmetic instead of bit patterns. */
static float rounded(float value)
{
    int exponent;
    const double fraction = frexp((double)value, &exponent);

    return (float)ldexp(rint(256.0 * fraction), exponent - 8);
}

/* The values have ten bits, so many are ties. */
static float *drawn(size_t count, uint64_t stream)
{
    float *values = nn_floats(count);

    for (size_t i = 0; i < count; i++) {
        uint32_t words[4];

        nn_philox(stream, i, 0, words);
        values[i] = ldexpf((float)(words[0] % 2047) - 1023.0f, -(int)(words[1] % 20));
    }
    return values;
}

static void check_rows(const struct rows *job)
{
    rounded_rows(job, 1);
    for (size_t k = 0; k < job->rows * job->y_row; k++) {
        const size_t i = k / job->y_row, run = k % job->y_row / job->cols, j = k % job->cols;
        float sum = job->start[i];

        for (size_t t = 0; t < job->terms; t++) {
            sum = fmaf(rounded(job->a[i * job->a_row + t * job->a_term]),
                       rounded(job->x[t * job->x_row + run * job->x_run + j]), sum);
        }
        if (job->y[k] != sum)
            ck_abort_msg("y[%zu] is %a, not %a", k, (double)job->y[k], (double)sum);
    }
}

/* Each size crosses the end of a block once. */
static const struct shape {
    size_t rows, cols, terms, runs;
} shapes[] = {{1, 1, 1, 1},   {250, 5, 7, 2},   {3, 270, 33, 1},
              {13, 33, 6, 9}, {14, 17, 531, 2}, {5, 66, 27, 11}};

START_TEST(rounded__rows_add_rounded_products_in_order)
{
    nn_thread_init();
    for (size_t i = 0; i < 2 * COUNT(shapes); i++) {
        const struct shape s = shapes[i / 2];
        const size_t x_run = s.cols + 3;
        float *a = drawn(s.rows * s.terms, 1), *x = drawn(s.terms * s.runs * x_run, 2);
        float *start = drawn(s.rows, 3), *y = drawn(s.rows * s.runs * s.cols, 4);

        check_rows(&(struct rows){.rows = s.rows,
                                  .cols = s.cols,
                                  .terms = s.terms,
                                  .a = a,
                                  .a_row = i % 2 == 0 ? s.terms : 1,
                                  .a_term = i % 2 == 0 ? 1 : s.rows,
                                  .x = x,
                                  .x_row = s.runs * x_run,
                                  .start = start,
                                  .y = y,
                                  .y_row = s.runs * s.cols,
                                  .runs = s.runs,
                                  .x_run = x_run,
                                  .y_run = s.cols});
        nn_floats_free(a);
        nn_floats_free(x);
        nn_floats_free(start);
        nn_floats_free(y);
    }
}
END_TEST

START_TEST(rounded__dots_add_rounded_products_in_order)
{
    size_t at[300];

    nn_thread_init();
    for (size_t k = 0; k < COUNT(at); k++)
        at[k] = 3 * k;
    for (const struct shape *s = shapes; s < shapes + COUNT(shapes); s++) {
        const size_t len = s->runs * s->terms;
        float *a = drawn(s->rows * len, 1), *x = drawn(at[s->cols] + len, 2);
        float *y = drawn(s->rows * s->cols, 3);

        rounded_dots(&(struct dots){s->rows, s->cols, s->runs, s->terms, a, len, s->terms, x, at,
                                    s->terms, y, s->cols});
        for (size_t k = 0; k < s->rows * s->cols; k++) {
            float sum = 0.0f;

            for (size_t t = 0; t < len; t++)
                sum = fmaf(rounded(a[k / s->cols * len + t]), rounded(x[at[k % s->cols] + t]), sum);
            if (y[k] != sum)
                ck_abort_msg("y[%zu] is %a, not %a", k, (double)y[k], (double)sum);
        }
        nn_floats_free(a);
        nn_floats_free(x);
        nn_floats_free(y);
    }
}
END_TEST

START_TEST(rounding__agrees_with_the_base_build_and_uses_the_instruction)
{
    ck_assert(rounding_agrees(rounding_best(), &rounding_base));
    if (strcmp(nn_isa(), "avx512") == 0 && (cpu_read().extensions & CPU_AVX512_BF16) != 0)
        ck_assert_uint_eq(rounding_best()->pair_words, 1);
}
END_TEST

/* ---------- instructions that the proof must refuse ---------- */

static enum fault { NO_FAULT, LATER_TERM_FIRST, PAIR_FIRST, ONE_ROUNDING, FAULTS } fault;

static float add_pair(float sum, const float a[2], const float x[2])
{
    if (fault == LATER_TERM_FIRST)
        return fmaf(a[0], x[0], fmaf(a[1], x[1], sum));
    if (fault == PAIR_FIRST)
        return sum + fmaf(a[0], x[0], a[1] * x[1]);
    if (fault == ONE_ROUNDING)
        return (float)((double)sum + (double)a[0] * (double)x[0] + (double)a[1] * (double)x[1]);
    return fmaf(a[1], x[1], fmaf(a[0], x[0], sum));
}

static void faulty_rows(const struct rows *job)
{
    for (size_t k = 0; k < job->rows * job->cols; k++) {
        const float *a = job->a + k / job->cols * job->a_row, *x = job->x + k % job->cols;

        for (size_t t = 0; t < job->terms; t += 2) {
            job->y[k] =
                add_pair(job->y[k], a + t, (float[]){x[t * job->x_row], x[(t + 1) * job->x_row]});
        }
    }
}

START_TEST(rounding__refuses_an_instruction_that_adds_differently)
{
    struct rounding faulty = rounding_base;

    faulty.rows = faulty_rows;
    for (fault = NO_FAULT; fault < FAULTS; fault++)
        ck_assert_int_eq(rounding_agrees(&faulty, &rounding_base), fault == NO_FAULT);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {rounded__rows_add_rounded_products_in_order,
                                  rounded__dots_add_rounded_products_in_order,
                                  rounding__agrees_with_the_base_build_and_uses_the_instruction,
                                  rounding__refuses_an_instruction_that_adds_differently};

    return RUN_SUITE("rounding", tests);
}
