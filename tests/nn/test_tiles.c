/* SPDX-License-Identifier: MIT */
/* Every build of the tiles against plain loops of fmaf: the same bits, or nothing is. */
#include "nn/src/cpu/kernels/tiles.h"

#include "nn/nn.h"
#include "nn/src/base/cpu.h"
#include "suite.h"

#include <math.h>
#include <string.h>

enum { BUILDS_MAX = 3, ROOM = 1 << 16, ROUNDS = 300, LANES = 16, TERMS_MAX = 600 };

static size_t builds(const struct tiles *out[BUILDS_MAX])
{
    size_t count = 0;

    out[count++] = &tiles_base;
#if defined(__x86_64__)
    if (cpu_class_here() >= CPU_AVX2)
        out[count++] = &tiles_avx2;
    if (cpu_class_here() >= CPU_AVX512)
        out[count++] = &tiles_avx512;
#endif
    return count;
}

static uint32_t draw(uint64_t round, uint64_t what, uint32_t below)
{
    uint32_t words[4];

    nn_philox(round, what, 0, words);
    return words[0] % below;
}

/* Magnitudes from 2^-12 to 2^11, so that a product that is rounded before it is added shows. */
static float *filled(uint64_t seed)
{
    float *out = nn_floats(ROOM);

    ck_assert_ptr_nonnull(out);
    for (size_t i = 0; i < ROOM; i++) {
        uint32_t words[4];
        nn_philox(seed, i, 1, words);
        const float mantissa = 1.0f + (float)(words[0] >> 9) * 0x1p-23f;
        out[i] = ldexpf((words[2] & 1) != 0 ? mantissa : -mantissa, (int)(words[1] % 24) - 12);
    }
    return out;
}

static void rows_plainly(const struct rows *job)
{
    for (size_t i = 0; i < job->rows; i++) {
        for (size_t j = 0; j < job->cols; j++) {
            float sum = job->start == NULL ? 0.0f : job->start[i];

            for (size_t t = 0; t < job->terms; t++)
                sum = fmaf(job->a[i * job->a_row + t * job->a_term],
                           job->x[(job->at == NULL ? t * job->x_row : job->at[t]) + j], sum);
            job->y[i * job->y_row + j] = sum;
        }
    }
}

static void dots_plainly(const struct dots *job)
{
    for (size_t i = 0; i < job->rows; i++) {
        for (size_t k = 0; k < job->cols; k++) {
            float sums[LANES] = {0.0f};

            for (size_t n = 0; n < job->runs * job->len; n++) {
                const size_t run = n / job->len, j = n % job->len;
                sums[j % LANES] = fmaf(job->a[i * job->a_row + run * job->a_run + j],
                                       job->x[job->at[k] + run * job->x_run + j], sums[j % LANES]);
            }
            for (int width = LANES / 2; width >= 1; width /= 2) {
                for (int lane = 0; lane < width; lane++)
                    sums[lane] += sums[lane + width];
            }
            job->y[i * job->y_row + k] = sums[0];
        }
    }
}

/* Operands, and two copies of one memory: plain loops write into the first, a build into the
 * second. They are compared whole, so what lies around a result must stay. */
static struct memory {
    float *a, *x, *before, *expected, *y;
} memory;

static void open_memory(void)
{
    memory = (struct memory){filled(1), filled(2), filled(3), filled(3), filled(3)};
}

static void close_memory(void)
{
    nn_floats_free(memory.a);
    nn_floats_free(memory.x);
    nn_floats_free(memory.before);
    nn_floats_free(memory.expected);
    nn_floats_free(memory.y);
}

static uint32_t bits_of_float(float value)
{
    uint32_t bits;

    memcpy(&bits, &value, sizeof bits);
    return bits;
}

static void check_build(const struct tiles *build, uint64_t round)
{
    for (size_t i = 0; i < ROOM; i++) {
        if (bits_of_float(memory.expected[i]) != bits_of_float(memory.y[i]))
            ck_abort_msg("%s, round %u: float %zu is %a, not %a", build->name, (unsigned)round, i,
                         (double)memory.y[i], (double)memory.expected[i]);
    }
    memcpy(memory.y, memory.before, ROOM * sizeof *memory.y);
}

START_TEST(rows__every_build_adds_like_plain_loops)
{
    const struct tiles *build[BUILDS_MAX];
    const size_t count = builds(build);
    static size_t at[TERMS_MAX];

    open_memory();
    for (uint64_t round = 0; round < ROUNDS; round++) {
        struct rows job = {.rows = 1 + draw(round, 0, 27),
                           .cols = 1 + draw(round, 1, 150),
                           .terms = draw(round, 2, round % 8 == 0 ? TERMS_MAX : 40),
                           .a = memory.a + draw(round, 3, 16),
                           .x = memory.x + draw(round, 4, 16),
                           .start = round % 2 == 0 ? NULL : memory.a + 7,
                           .at = round % 5 < 2 ? NULL : at};
        const bool turned = round % 3 == 0;

        job.a_row = turned ? 1 : job.terms + 1;
        job.a_term = turned ? job.rows + 2 : 1;
        job.x_row = draw(round, 5, 90);
        job.y_row = job.cols + draw(round, 6, 3);
        for (size_t t = 0; t < job.terms; t++)
            at[t] = draw(round, 100 + t, ROOM - 200);
        job.y = memory.expected + 5;
        rows_plainly(&job);
        job.y = memory.y + 5;
        for (size_t b = 0; b < count; b++) {
            build[b]->rows(&job);
            check_build(build[b], round);
        }
        memcpy(memory.expected, memory.before, ROOM * sizeof *memory.y);
    }
    close_memory();
}
END_TEST

/* The gradient by the input of a wide dense layer. */
START_TEST(rows__terms_a_page_apart_add_like_plain_loops)
{
    enum { STRIDE = 1027, TERMS = 131 };
    static const size_t shapes[][2] = {{1, 1}, {13, 7}, {48, 32}, {61, 33}, {110, 64}, {20, 70}};
    const struct tiles *build[BUILDS_MAX];
    const size_t count = builds(build);
    float *a = nn_floats((size_t)STRIDE * TERMS);

    ck_assert_ptr_nonnull(a);
    open_memory();
    for (size_t i = 0; i < (size_t)STRIDE * TERMS; i++)
        a[i] = memory.a[i % ROOM];
    for (size_t i = 0; i < sizeof shapes / sizeof *shapes; i++) {
        struct rows job = {.rows = shapes[i][0],
                           .cols = shapes[i][1],
                           .terms = TERMS,
                           .a = a + STRIDE - shapes[i][0],
                           .a_row = 1,
                           .a_term = STRIDE,
                           .x = memory.x,
                           .x_row = shapes[i][1],
                           .start = i % 2 == 0 ? NULL : memory.a,
                           .y = memory.expected,
                           .y_row = shapes[i][1]};

        rows_plainly(&job);
        job.y = memory.y;
        for (size_t b = 0; b < count; b++) {
            build[b]->rows(&job);
            check_build(build[b], i);
        }
        memcpy(memory.expected, memory.before, ROOM * sizeof *memory.y);
    }
    close_memory();
    nn_floats_free(a);
}
END_TEST

START_TEST(dots__every_build_adds_like_plain_loops)
{
    const struct tiles *build[BUILDS_MAX];
    const size_t count = builds(build);
    size_t at[30];

    open_memory();
    for (uint64_t round = 0; round < ROUNDS; round++) {
        struct dots job = {.rows = 1 + draw(round, 0, 15),
                           .cols = 1 + draw(round, 1, 30),
                           .runs = 1 + draw(round, 2, 5),
                           .len = 1 + draw(round, 3, 100),
                           .a = memory.a + draw(round, 4, 16),
                           .x = memory.x + draw(round, 5, 16),
                           .at = at};

        job.a_run = job.len + draw(round, 6, 3);
        job.a_row = job.runs * job.a_run;
        job.x_run = draw(round, 7, 200);
        job.y_row = job.cols + draw(round, 8, 3);
        for (size_t k = 0; k < job.cols; k++)
            at[k] = draw(round, 100 + k, ROOM - 2000);
        job.y = memory.expected + 5;
        dots_plainly(&job);
        job.y = memory.y + 5;
        for (size_t b = 0; b < count; b++) {
            build[b]->dots(&job);
            check_build(build[b], round);
        }
        memcpy(memory.expected, memory.before, ROOM * sizeof *memory.y);
    }
    close_memory();
}
END_TEST

/* In double these sums land exactly between two floats; the exact sums do not. */
START_TEST(rows__round_once_next_to_a_tie)
{
    static const float x[] = {0x1.fffffcp-25f, -0x1.fffffcp-25f, 0x1p-24f, INFINITY};
    static const float a[] = {0x1.000002p0f, 0x1.000002p0f, 0x1.000002p0f, 1.0f};
    static const float start[] = {0x1.000002p0f, -0x1.000002p0f, 0x1.000004p0f, 0x1.000002p0f};
    const struct tiles *build[BUILDS_MAX];
    const size_t count = builds(build);
    float expected[16], y[16];
    struct rows job = {.rows = 4,
                       .cols = 4,
                       .terms = 1,
                       .a = a,
                       .a_row = 1,
                       .x = x,
                       .start = start,
                       .y = expected,
                       .y_row = 4};

    rows_plainly(&job);
    ck_assert(expected[0] != (float)((double)a[0] * (double)x[0] + (double)start[0]));
    job.y = y;
    for (size_t b = 0; b < count; b++) {
        build[b]->rows(&job);
        ck_assert_mem_eq(y, expected, sizeof y);
    }
}
END_TEST

/* Sums are dots with ones. */
START_TEST(sums__are_dots_with_ones)
{
    const struct tiles *build[BUILDS_MAX];
    const size_t count = builds(build);

    open_memory();
    for (size_t i = 0; i < ROOM; i++)
        memory.x[i] = 1.0f;
    for (size_t cols = 1; cols < 70; cols++) {
        struct dots job = {.rows = 9,
                           .cols = 1,
                           .runs = 1 + cols % 3,
                           .len = cols,
                           .a = memory.a,
                           .a_row = 3 * cols + 5,
                           .a_run = cols + 1,
                           .x = memory.x,
                           .at = &(size_t){0},
                           .y = memory.expected,
                           .y_row = 1};

        dots_plainly(&job);
        job.y = memory.y;
        for (size_t b = 0; b < count; b++) {
            build[b]->sums(&job);
            check_build(build[b], cols);
        }
    }
    close_memory();
}
END_TEST

START_TEST(transpose__every_shape)
{
    const struct tiles *build[BUILDS_MAX];
    const size_t count = builds(build);

    open_memory();
    for (size_t rows = 1; rows < 14; rows++) {
        for (size_t cols = 1; cols < 14; cols++) {
            for (size_t i = 0; i < rows * cols; i++)
                memory.expected[i % cols * rows + i / cols] = memory.a[i];
            for (size_t b = 0; b < count; b++) {
                build[b]->transpose(&(struct copy){memory.y, rows, memory.a, cols, rows, cols});
                check_build(build[b], rows * 100 + cols);
            }
            memcpy(memory.expected, memory.before, ROOM * sizeof *memory.y);
        }
    }
    close_memory();
}
END_TEST

START_TEST(pack__every_order)
{
    const struct tiles *build[BUILDS_MAX];
    const size_t count = builds(build), at[] = {3, 500, 0};
    int32_t order[90];

    open_memory();
    for (uint64_t round = 0; round < ROUNDS; round++) {
        struct pack job = {.images = 1 + draw(round, 0, 3),
                           .rows = 1 + draw(round, 1, 9),
                           .cols = 1 + draw(round, 2, 90),
                           .from = memory.a,
                           .at = at,
                           .from_row = draw(round, 3, 200),
                           .order = order};
        const uint32_t width = 1 + draw(round, 4, 100); /* of what a row is taken from */

        for (size_t j = 0; j < job.cols; j++)
            order[j] = (int32_t)draw(round, 100 + j, width);
        for (size_t i = 0; i < job.images * job.rows * job.cols; i++) {
            const size_t row = i / job.cols;

            memory.expected[i] = memory.a[at[row / job.rows] + row % job.rows * job.from_row +
                                          (size_t)order[i % job.cols]];
        }
        job.to = memory.y;
        for (size_t b = 0; b < count; b++) {
            build[b]->pack(&job);
            check_build(build[b], round);
        }
        memcpy(memory.expected, memory.before, ROOM * sizeof *memory.y);
    }
    close_memory();
}
END_TEST

/* The first of the largest, and what was there before that is equal or not a number. */
static void pool_plainly(const struct pool *job, float *y, float *places)
{
    for (size_t i = 0; i < job->channels * job->pixels * job->count; i++) {
        const size_t sample = i % job->count, pixel = i / job->count % job->pixels;
        const size_t channel = i / job->count / job->pixels;
        const float *x = job->x + channel * job->x_channel + pixel * job->width * job->count;
        float best = x[sample];
        size_t place = 0;

        for (size_t k = 1; k < job->height * job->width; k++) {
            const float value =
                x[k / job->width * job->x_row + k % job->width * job->count + sample];

            if (value > best || value != value) {
                best = value;
                place = k;
            }
        }
        y[channel * job->y_channel + pixel * job->count + sample] = best;
        places[channel * job->y_channel + pixel * job->count + sample] = (float)place;
    }
}

START_TEST(pool__every_build_finds_the_first_of_the_largest)
{
    const struct tiles *build[BUILDS_MAX];
    const size_t count = builds(build);

    open_memory();
    for (size_t i = 0; i < ROOM; i++) /* many are equal, some are not numbers */
        memory.x[i] = i % 97 == 0 ? NAN : floorf(ldexpf(memory.x[i], -9));
    for (uint64_t round = 0; round < ROUNDS; round++) {
        struct pool job = {.height = 1 + draw(round, 0, 3),
                           .width = 1 + draw(round, 1, 3),
                           .channels = 1 + draw(round, 2, 4),
                           .pixels = 1 + draw(round, 3, 6),
                           .count = 1 + draw(round, 4, 40),
                           .x = memory.x};

        job.x_row = job.pixels * job.width * job.count + draw(round, 5, 9);
        job.x_channel = job.height * job.x_row;
        job.y_channel = job.pixels * job.count + draw(round, 6, 9);
        pool_plainly(&job, memory.expected, memory.expected + ROOM / 2);
        for (size_t b = 0; b < count; b++) {
            job.y = memory.y;
            job.place = memory.y + ROOM / 2;
            job.keeps = true;
            build[b]->pool(&job);
            check_build(build[b], round);
            job.place = NULL;
            job.keeps = false;
            build[b]->pool(&job);
            memcpy(memory.y + ROOM / 2, memory.expected + ROOM / 2, ROOM / 2 * sizeof *memory.y);
            check_build(build[b], round);
        }
        memcpy(memory.expected, memory.before, ROOM * sizeof *memory.y);
    }
    close_memory();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        rows__every_build_adds_like_plain_loops,
        rows__terms_a_page_apart_add_like_plain_loops,
        rows__round_once_next_to_a_tie,
        dots__every_build_adds_like_plain_loops,
        sums__are_dots_with_ones,
        transpose__every_shape,
        pack__every_order,
        pool__every_build_finds_the_first_of_the_largest,
    };

    return RUN_SUITE("tiles", tests);
}
