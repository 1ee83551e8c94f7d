/* SPDX-License-Identifier: MIT */
/* The search of one tile against a brute force, on data that is hard for the filter. */
#include "tests/cluster/random.h"

#include <blocks/elements.h>
#include <blocks/matrix_device.h>
#include <blocks/search/device_screen.h>
#include <blocks/search/search_check.h>
#include <blocks/search/search_method.h>
#include <blocks/tile_compute.h>
#include <cluster/util/budget.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum data_kind {
    PLAIN,
    FAR,
    CLUSTERS,
    DUPLICATES,
    INTEGERS,
    SORTED,
    TINY,
    LARGE,
    OUTLIERS,
    SPARSE,
    HALF_STEPS,
    LOOSE_CLUSTERS, /* float32 separates their rows, and 8 bits do not */
    DATA_KINDS
};
enum shape { RECTANGLE, SYMMETRIC, MIRRORED, SHAPES };
enum { METRICS = 3, ROWS_MAX = 4096, ELEMENTS_MAX = 1 << 19 };

static uint64_t state;
static struct block block;
static double values[2][ELEMENTS_MAX];
static float bounds[2 * ROWS_MAX];
static struct tile_context context;
static struct search_task task;
static float product_error;
static struct filter_method chosen, forced;
static const char *device_choice = "gpu";
static int device_choices; /* by search_method_choose itself */
static int callers;        /* that have their turn in the BLAS */

void count_entry(void) __asm__("__wrap_kernel_enter");
void count_exit(void) __asm__("__wrap_kernel_leave");

void count_entry(void)
{
    callers++;
}

void count_exit(void)
{
    callers--;
}

void real_multiply(const struct nn_products *products) __asm__("__real_nn_multiply");
void faulty_multiply(const struct nn_products *products) __asm__("__wrap_nn_multiply");

void faulty_multiply(const struct nn_products *products)
{
    ck_assert_int_eq(callers, 1);
    real_multiply(products);
    *(float *)products->first.c += product_error;
}

__typeof__(search_method_choose) real_choose __asm__("__real_search_method_choose");
__typeof__(search_method_choose) forcing_choose __asm__("__wrap_search_method_choose");

struct filter_method forcing_choose(const struct search_filter *filter,
                                    const float *const limits[2])
{
    chosen = real_choose(filter, limits);
    device_choices += chosen.is_on_device;
    if (!forced.kernel || !filter_may_screen(filter->block) ||
        (forced.is_on_device && !filter->may_use_device))
        return chosen;
    if (forced.width < block.k) {
        ck_assert(filter_may_shorten(filter->block));
        filter_convert(filter, BLOCK_A, (struct filter_band){0, AXES_SAMPLE}, filter->band_vectors);
        axes_find(&filter->axes, filter->band_vectors);
    }
    return forced;
}

/* With one of this CPU's kernels. */
static void force_screening(size_t width)
{
    const struct screen_kernel *kernel = screen_kernel_at(random_below(&state, 4));

    forced = (struct filter_method){kernel ? kernel : screen_kernel_at(0), width, 0.02, false};
}

enum device_pass { PASS_NONE, PASS_MAXIMA_OF_A, PASS_MAXIMA_OF_B, PASS_HITS, PASSES };

static enum device_pass wrong_pass;

/* The device keeps its copy of the rows, so its products are then wrong for those of the CPU. */
static void flip_a_bit(const struct nn_screen *screen, enum device_pass pass)
{
    screen->rows[BLOCK_A][0] = (int8_t)(screen->rows[BLOCK_A][0] ^ (pass == wrong_pass));
}

__typeof__(nn_screen_hits) real_hits __asm__("__real_nn_screen_hits");
__typeof__(nn_screen_hits) faulty_hits __asm__("__wrap_nn_screen_hits");
__typeof__(nn_screen_maxima) real_maxima __asm__("__real_nn_screen_maxima");
__typeof__(nn_screen_maxima) faulty_maxima __asm__("__wrap_nn_screen_maxima");

int faulty_hits(const struct nn_screen *screen, const struct nn_screen_band bands[2], bool checks,
                struct nn_screen_hits *out)
{
    flip_a_bit(screen, PASS_HITS);
    const int err = real_hits(screen, bands, checks, out);

    flip_a_bit(screen, PASS_HITS);
    return err;
}

int faulty_maxima(const struct nn_screen *screen, const struct nn_screen_band bands[2], size_t side,
                  size_t wanted_groups, bool checks, struct nn_screen_maxima *out)
{
    const enum device_pass pass = side == BLOCK_A ? PASS_MAXIMA_OF_A : PASS_MAXIMA_OF_B;

    flip_a_bit(screen, pass);
    const int err = real_maxima(screen, bands, side, wanted_groups, checks, out);

    flip_a_bit(screen, pass);
    return err;
}

static void set_up(void)
{
    struct nn_error error;

    ck_assert_int_eq(nn_blas_open(NULL, &error), 0);
    state = random_seed();
}

static void tear_down(void)
{
    matrix_device_free(context.device);
    context.device = NULL;
    tile_context_close(&context);
    free(task.list);
    task = (struct search_task){.list = NULL};
    product_error = 0;
    forced.kernel = NULL;
}

static double draw_value(enum data_kind kind, size_t row, size_t column)
{
    const double noise = (double)(int64_t)random_next(&state) * 0x1p-63;
    const double pattern = sin((double)(row % 5 * (column + 1))); /* every fifth row is 0 */
    const double large = block.f64 ? 1e149 : 1e38;
    const double scales[] = {large, 1 / large, 1e9, 0};
    const double by_kind[DATA_KINDS] = {
        [PLAIN] = noise,
        [FAR] = (block.f64 ? 1e9 : 1e5) + noise,
        [CLUSTERS] = pattern + 1e-4 * noise,
        [LOOSE_CLUSTERS] = pattern + 0.12 * noise,
        [DUPLICATES] = pattern,
        [INTEGERS] = round(noise),
        [SORTED] = (double)row + noise / 100,
        [TINY] = noise * (block.f64 ? 1e-145 : 1e-41),
        [LARGE] = noise * large,
        [OUTLIERS] = noise * (row % 17 < 4 ? scales[row % 17] : 1),
        [SPARSE] = fabs(noise) * (double)block.k < 2 ? round(noise * (double)block.k * 4) / 3 : 0,
        /* With a peak of 90 levels, all of a row's values are rounded the same way. */
        [HALF_STEPS] = column == 0 ? 90 : 9.5 + (row % 2 ? 0.01 : -0.01) + (noise > 0.8)};

    return by_kind[kind];
}

static void set_block(enum shape shape, enum search_metric metric, size_t m, size_t n, size_t k)
{
    block = (struct block){.op = BLOCK_SEARCH,
                           .f64 = random_below(&state, 2),
                           .transposed[BLOCK_B] = true,
                           .exact = true,
                           .symmetric = shape == SYMMETRIC,
                           .mirrored = shape == MIRRORED,
                           .batch = 1,
                           .m = m,
                           .n = shape == SYMMETRIC ? m : n,
                           .k = k,
                           .search.metric = metric};
    for (size_t i = 0; i < m + block.n; i++)
        bounds[i] = -INFINITY;
}

static void fill(enum data_kind kind)
{
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        for (size_t i = 0; i < block_len(&block, side) / block_item(&block); i++) {
            const double wide = draw_value(kind, i / block.k, i % block.k);
            const float narrow = (float)wide;

            memcpy((char *)values[side] + i * block_item(&block),
                   block.f64 ? (const void *)&wide : &narrow, block_item(&block));
        }
    }
    if (block.symmetric)
        memcpy(values[BLOCK_B], values[BLOCK_A], block_len(&block, BLOCK_A));
}

static void search(void)
{
    const struct tile tile = tiling_at(&block, tiling_even(&block, 1), 0);

    task.bounds = bounds;
    ck_assert(
        tile_compute(&context, &tile, &(struct block_data){{values[0], values[1]}, .c = &task}));
}

static enum search_verdict check(uint64_t seed)
{
    return search_check(
        &context.search,
        &(struct search_claim){&block, {values[0], values[1]}, bounds, task.list, seed});
}

/* The indices are those of a match. */
static double score_of(size_t row, size_t column)
{
    const bool is_of_b = row >= block.m;

    return exact_score(&block,
                       exact_score_row(&block, values[is_of_b], is_of_b ? row - block.m : row),
                       exact_score_row(&block, values[!is_of_b], column));
}

static int compare(const void *first, const void *second)
{
    const struct match *a = first, *b = second;

    if (a->row != b->row)
        return a->row < b->row ? -1 : 1;
    if (a->score != b->score)
        return a->score > b->score ? -1 : 1;
    return (int)a->column - (int)b->column;
}

static size_t brute_force(uint32_t row, struct match *out)
{
    const size_t top = block.search.top;
    size_t count = 0;

    for (uint32_t column = 0; column < (row < block.m ? block.n : block.m); column++) {
        const bool is_left_out = block.symmetric && (top > 0 ? column == row : column <= row);

        out[count] = (struct match){row, column, score_of(row, column)};
        count +=
            !is_left_out && out[count].score >= (top > 0 ? bounds[row] : block.search.threshold);
    }
    qsort(out, count, sizeof *out, compare);
    return top > 0 && count > top ? top : count;
}

static void assert_exact(void)
{
    struct match expected[ROWS_MAX];
    size_t done = 0;

    search();
    ck_assert(matches_ok(task.list, &block));
    ck_assert_int_eq(check(random_next(&state)), SEARCH_RIGHT);
    qsort(task.list->all, task.list->count, sizeof *expected, compare);
    for (uint32_t row = 0; row < matches_rows(&block); row++) {
        const size_t count = brute_force(row, expected);

        for (size_t i = 0; i < count; i++, done++)
            if (done == task.list->count || compare(&expected[i], &task.list->all[done]) != 0)
                ck_abort_msg("row %u lacks column %u (k=%d f64=%d top=%u)", row, expected[i].column,
                             (int)block.k, block.f64, block.search.top);
    }
    ck_assert_uint_eq(task.list->count, done);
}

/* The thresholds and bounds are scores that occur, which leaves no room for rounding. */
static void assert_all_modes(void)
{
    block.search.top = 1 + (uint32_t)random_below(&state, random_below(&state, 4) ? 6 : 60);
    assert_exact();
    for (size_t i = 0; i < task.list->count; i++)
        bounds[task.list->all[i].row] = match_bound_of(task.list->all[i].score);
    assert_exact();
    block.search.threshold = task.list->count > 0 ? task.list->all[task.list->count / 2].score : 0;
    block.search.top = 0;
    assert_exact();
}

START_TEST(search__equals_a_brute_force)
{
    static const size_t sizes[][3] = {{1, 70, 40},  {2, 600, 5},  {90, 1, 1},
                                      {80, 110, 2}, {70, 60, 37}, {18, 22, 2100}};

    for (size_t i = 0; i < SHAPES * sizeof sizes / sizeof *sizes; i++) {
        const size_t *size = sizes[i / SHAPES];

        set_block((enum shape)(i % SHAPES), (enum search_metric)(_i % METRICS), size[0], size[1],
                  size[2]);
        fill((enum data_kind)(_i / METRICS));
        assert_all_modes();
    }
}
END_TEST

START_TEST(in_place__equals_a_brute_force)
{
    static const size_t sizes[][3] = {{1, 530, 32}, {4, 70, 45}, {11, 40, 130}};

    state += (uint64_t)_i;
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        const enum data_kind kind = (enum data_kind)(_i / METRICS);

        set_block(RECTANGLE, (enum search_metric)(_i % METRICS), sizes[i][0], sizes[i][1],
                  sizes[i][2]);
        block.f64 = false;
        fill(kind);
        for (size_t at = 0; kind == OUTLIERS && at < block.m * block.k; at++)
            ((float *)values[BLOCK_A])[at] = (float)draw_value(PLAIN, 0, 0);
        assert_all_modes();
        if (kind == PLAIN || kind == OUTLIERS)
            ck_assert_int_eq(task.has_usual_rows, kind == PLAIN);
    }
}
END_TEST

/* The rows differ in their last bits, so float32 cannot order them. */
START_TEST(in_place__separates_near_ties)
{
    float *b = (float *)values[BLOCK_B];

    set_block(RECTANGLE, (enum search_metric)_i, 3, 200, 500);
    block.f64 = false;
    fill(PLAIN);
    for (size_t i = block.k; i < block.n * block.k; i++)
        b[i] = b[i % block.k] * (1 + 3e-7F * b[i]);
    assert_all_modes();
    ck_assert(task.has_usual_rows);
}
END_TEST

START_TEST(search__covers_several_bands)
{
    set_block((enum shape)_i, (enum search_metric)_i, 590, 515, 3);
    fill(PLAIN);
    assert_all_modes();
}
END_TEST

START_TEST(screening__equals_a_brute_force)
{
    static const size_t sizes[][3] = {{64, 64, 8}, {65, 130, 37}, {71, 67, 300}};

    state += (uint64_t)_i;
    for (enum shape shape = RECTANGLE; shape < SHAPES; shape++) {
        const size_t *size = sizes[((size_t)_i + shape) % 3];

        set_block(shape, (enum search_metric)(_i % METRICS), size[0], size[1], size[2]);
        fill((enum data_kind)(_i / METRICS));
        force_screening(block.k);
        assert_all_modes();
    }
}
END_TEST

/* The peak gives B's rows a step of 1 in one kind of kernel.  Row 0 is the best, but its values are
 * rounded down, and those of the next three are rounded up. */
START_TEST(screening__finds_a_match_that_rounding_puts_far_behind)
{
    set_block(RECTANGLE, SEARCH_DOT, 64, 64, 37);
    block.f64 = true;
    block.search.top = 2;
    for (size_t i = 0; i < block.m * block.k; i++) {
        const size_t row = i / block.k, column = i % block.k;
        const double small = row == 0 ? 0.49 + (column == 1) : row < 4 ? 0.51 : -5;

        values[BLOCK_A][i] = (double)(row + 1);
        values[BLOCK_B][i] = column > 0 ? small : _i ? 127 : 90;
    }
    force_screening(block.k);
    assert_exact();
    ck_assert_uint_eq(task.list->all[0].column, 0);
}
END_TEST

/* Such rows give several bands, and a large `top` scores them in several parts. */
START_TEST(screening__covers_wide_rows)
{
    set_block((enum shape)_i, (enum search_metric)_i, 131, 135, 1601);
    block.f64 = _i == SYMMETRIC;
    block.search.top = 40;
    fill(PLAIN);
    force_screening(block.k);
    assert_exact();
}
END_TEST

/* A long row's list is full of pairs that 8 bits cannot separate.  Rough scores then thin it out,
 * as they do under a bound. */
START_TEST(screening__scores_long_rows_roughly)
{
    set_block(RECTANGLE, (enum search_metric)(_i % METRICS), 64, 300, 512);
    block.f64 = false;
    block.search.top = 3;
    fill(_i / METRICS ? LOOSE_CLUSTERS : PLAIN);
    force_screening(block.k);
    forced.ratio = 0.5;
    assert_exact();
    for (size_t i = 0; i < task.list->count; i++)
        bounds[task.list->all[i].row] = match_bound_of(task.list->all[i].score);
    assert_exact();
}
END_TEST

/* The threshold is the best score of one row. */
START_TEST(axes__equal_a_brute_force)
{
    struct match best[ROWS_MAX];

    state += (uint64_t)_i;
    set_block((enum shape)random_below(&state, SHAPES), (enum search_metric)(_i % METRICS), 512,
              515, 65);
    fill((enum data_kind)_i);
    force_screening(16 * (1 + (size_t)_i % 4));
    block.search.top = 1;
    brute_force(6, best);
    block.search.top = 0;
    block.search.threshold = best[0].score;
    assert_exact();
}
END_TEST

static double dot_of(const float *a, const float *b, size_t count)
{
    double sum = 0;

    for (size_t i = 0; i < count; i++)
        sum += (double)a[i] * (double)b[i];
    return sum;
}

static void assert_no_axis_is_lengthened(const struct principal_axes *axes)
{
    for (const float *x = axes->axes; x < axes->axes + AXES_MAX * axes->k; x += axes->k) {
        double square = 0;

        for (size_t axis = 0; axis < AXES_MAX; axis++) {
            double coordinate = 0;

            for (size_t i = 0; i < axes->k; i++)
                coordinate += (double)x[i] * (double)axes->columns[i * AXES_MAX + axis];
            square += coordinate * coordinate;
        }
        ck_assert_double_le(square, dot_of(x, x, axes->k));
    }
}

/* Nearly dependent vectors give axes that are not orthogonal. */
START_TEST(axes__margins_cover_what_shortening_loses)
{
    enum { K = 70, COUNT = 40 };
    static float sample[AXES_SAMPLE][K], vectors[COUNT][K], shortened[COUNT][AXES_MAX];
    struct scratch_layout layout = {.memory = (char *)values};
    struct principal_axes axes;
    double margins[COUNT];

    for (size_t row = 0; row < AXES_SAMPLE; row++)
        for (size_t i = 0; i < K; i++)
            sample[row][i] =
                (float)(draw_value(DUPLICATES, row, i) + ldexp(draw_value(PLAIN, row, i), -2 * _i));
    memcpy(vectors, sample, sizeof vectors);
    axes_lay_out(&axes, K, &layout);
    axes_find(&axes, (float *)sample);
    assert_no_axis_is_lengthened(&axes);
    axes_shorten(&axes, (float *)vectors, COUNT, AXES_MAX, (float *)shortened);
    for (size_t a = 0; a < COUNT; a++) {
        margins[a] = axes_margin(&axes, dot_of(vectors[a], vectors[a], K),
                                 dot_of(shortened[a], shortened[a], AXES_MAX));
        for (size_t b = 0; b <= a; b++) {
            const double lost =
                dot_of(vectors[a], vectors[b], K) - dot_of(shortened[a], shortened[b], AXES_MAX);

            ck_assert_double_le(fabs(lost), margins[a] + margins[b]);
        }
    }
}
END_TEST

START_TEST(method__suits_the_data)
{
    static const struct {
        enum data_kind kind;
        size_t rows;
        uint32_t top;
        bool has_kernel, has_axes;
    } cases[] = {{PLAIN, 1024, 3, true, false},
                 {FAR, 1024, 3, true, false},
                 {PLAIN, 2048, 0, true, true},
                 {PLAIN, 20, 3, false, false},
                 {LOOSE_CLUSTERS, 1024, 3, false, false}};
    const bool can_screen = screen_kernel_at(0) != NULL;

    set_block(RECTANGLE, SEARCH_EUCLIDEAN, cases[_i].rows, 2048, 128);
    block.search.top = cases[_i].top;
    block.search.threshold = -1;
    if (block.search.top == 0)
        block.n = ROWS_MAX;
    fill(cases[_i].kind);
    search();
    ck_assert_int_eq(chosen.kernel != NULL, can_screen && cases[_i].has_kernel);
    ck_assert_int_eq(chosen.width < block.k, can_screen && cases[_i].has_axes);
}
END_TEST

/* Doubles take the portable code, and floats that of this CPU. */
START_TEST(score__has_the_same_bits_on_every_path)
{
    enum { ROWS = 11, K = 1001 };
    static float narrow[ROWS * K];
    uint64_t supports[ROWS][(K + 63) / 64];
    struct scored_row rows[ROWS];
    struct scored_pair pairs[ROWS * ROWS];
    double scores[ROWS * ROWS];
    const bool is_sparse = _i >= METRICS;

    set_block(SYMMETRIC, (enum search_metric)(_i % METRICS), ROWS, ROWS, K);
    block.f64 = false;
    for (size_t i = 0; i < ROWS * K; i++) {
        const bool is_zero = is_sparse && (i % K % 200 != 0 || random_below(&state, 4) == 0);

        narrow[i] = is_zero ? 0 : (float)ldexp(draw_value(PLAIN, 0, 0), (int)(i % 13));
        values[0][i] = values[1][i] = narrow[i];
    }
    for (size_t i = 0; i < ROWS; i++) {
        rows[i] = exact_score_row(&block, narrow, i);
        rows[i].support = exact_score_support(&block, rows[i].values, supports[i]);
        ck_assert_int_eq(rows[i].support != NULL, is_sparse);
    }
    for (size_t i = 0; i < ROWS * ROWS; i++)
        pairs[i] = (struct scored_pair){&rows[i / ROWS], &rows[i % ROWS], &scores[i]};
    exact_score_pairs(&block, pairs, ROWS * ROWS);
    block.f64 = true;
    for (size_t i = 0; i < ROWS * ROWS; i++)
        ck_assert_double_eq(scores[i], score_of(i / ROWS, i % ROWS));
}
END_TEST

START_TEST(score__agrees_with_long_double)
{
    for (enum data_kind kind = PLAIN; kind <= OUTLIERS; kind++) {
        long double dot = 0, a_square = 0, b_square = 0, difference = 0;

        set_block(RECTANGLE, (enum search_metric)_i, 2, 2, 101);
        fill(kind);
        for (size_t i = block.k; i < 2 * block.k; i++) {
            const long double a = element_at(values[0], block.f64, i),
                              b = element_at(values[1], block.f64, i);

            dot += a * b;
            a_square += a * a;
            b_square += b * b;
            difference += (a - b) * (a - b);
        }
        const long double lengths = sqrtl(a_square) * sqrtl(b_square);
        const long double expected[] = {dot / lengths, dot, -sqrtl(difference)};
        const long double sizes[] = {1, lengths, sqrtl(difference)};
        ck_assert_ldouble_le(fabsl(score_of(1, 1) - expected[_i]), 1e-14 * sizes[_i]);
    }
}
END_TEST

START_TEST(score__equal_rows_have_a_cosine_of_one_and_zero_rows_of_zero)
{
    set_block(SYMMETRIC, SEARCH_COSINE, 100, 100, 50);
    block.f64 = _i;
    fill(OUTLIERS);
    for (size_t row = 0; row < block.m; row++)
        ck_assert_double_eq(score_of(row, row), row % 17 == 3 ? 0 : 1);
}
END_TEST

START_TEST(search__keeps_denormals_on_a_thread_that_flushes_them)
{
    set_block(RECTANGLE, SEARCH_EUCLIDEAN, 1, 1, 20);
    block.f64 = false;
    block.search.top = 1;
    fill(TINY);
    const double expected = score_of(0, 0);
    nn_thread_init();
    search();
    ck_assert_double_lt(expected, 0);
    ck_assert_double_eq(task.list->all[0].score, expected);
    ck_assert_int_eq(check(0), SEARCH_RIGHT);
}
END_TEST

static bool count_flushed(void *flushed, struct match_list *list)
{
    *(uint64_t *)flushed += list->count;
    return true;
}

START_TEST(search__too_many_matches_are_flushed_or_reported)
{
    static uint64_t flushed;

    set_block(RECTANGLE, SEARCH_COSINE, 1100, 1000, 2);
    block.search.threshold = -1;
    fill(PLAIN);
    search();
    ck_assert_uint_eq(task.list->status, MATCHES_TOO_MANY);
    ck_assert_uint_eq(task.list->count, 0);
    task.flush = count_flushed;
    task.context = &flushed;
    search();
    ck_assert_uint_eq(flushed + task.list->count, block.m * block.n);
}
END_TEST

START_TEST(check__finds_a_wrong_product_score_or_omission)
{
    size_t noticed = 0;

    set_block((enum shape)(_i % SHAPES), SEARCH_COSINE, 40, 40, 30);
    block.search.top = _i < SHAPES ? 3 : 0;
    block.search.is_checked = true;
    fill(PLAIN);
    assert_exact();
    task.list->count--;
    for (uint64_t seed = 0; seed < block.m; seed++)
        noticed += check(seed) == SEARCH_WRONG;
    ck_assert_uint_eq(noticed, 1);
    task.list->count++;
    task.list->all[50].score = nextafter(task.list->all[50].score, 2);
    ck_assert_int_eq(check(0), SEARCH_WRONG);
    product_error = -0.001F;
    search();
    ck_assert_uint_eq(task.list->status, MATCHES_FAILED_CHECK);
}
END_TEST

static bool open_device(struct nn_error *error)
{
    struct device_choice choice;

    ck_assert_int_eq(device_choice_parse(&choice, device_choice, error), 0);
    ck_assert_int_eq(matrix_device_new(&context.device, choice), 0);
    return matrix_device_require(context.device, error);
}

static void force_device(void)
{
    struct nn_error error;

    ck_assert_msg(context.device || open_device(&error), "%s", error.text);
    force_screening(block.k);
    forced.is_on_device = true;
}

/* Later searches then use the rows that the first has left on the device. */
static void name_panels(void)
{
    task.panels[BLOCK_A].owner = device_panels_new_owner();
    task.panels[BLOCK_B].owner = device_panels_new_owner();
}

static void assert_no_device_warning(void)
{
    char warning[MATRIX_DEVICE_TEXT_MAX];

    ck_assert_msg(!matrix_device_take_warning(context.device, warning), "%s", warning);
}

START_TEST(device__equals_a_brute_force)
{
    static const size_t sizes[][3] = {{200, 256, 8}, {257, 210, 37}, {195, 199, 130}};
    const enum shape shape = (enum shape)((_i + _i / METRICS) % SHAPES);
    const size_t *size = sizes[_i / 2 % 3];

    state += (uint64_t)_i;
    set_block(shape, (enum search_metric)(_i % METRICS), size[0], size[1], size[2]);
    block.search.is_checked = _i % 2;
    fill((enum data_kind)(_i / METRICS));
    force_device();
    name_panels();
    assert_all_modes();
    assert_no_device_warning();
}
END_TEST

/* The rows of B stay.  Those of A change, and then lie so far away that they need a new frame. */
START_TEST(device__keeps_rows_only_within_their_frame)
{
    static const double offsets[] = {0, 0.1, 1000, 1000, 0};

    set_block(_i / METRICS ? MIRRORED : RECTANGLE, (enum search_metric)(_i % METRICS), 150, 140,
              20);
    block.f64 = true;
    block.search.top = 3;
    fill(PLAIN);
    force_device();
    name_panels();
    for (size_t step = 0; step < sizeof offsets / sizeof *offsets; step++) {
        for (size_t i = 0; i < block.m * block.k; i++)
            values[BLOCK_A][i] = offsets[step] + sin((double)(i * i + step));
        task.panels[BLOCK_A].part = step;
        assert_exact();
    }
    assert_no_device_warning();
}
END_TEST

/* Every third row is a near copy of one of two, and the others are loose. */
START_TEST(device__leaves_the_clusters_to_the_cpu)
{
    set_block((enum shape)_i, SEARCH_EUCLIDEAN, 600, 500, 24);
    block.f64 = true;
    fill(PLAIN);
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        for (size_t i = 0; i < 600 * block.k; i++)
            if (i / block.k % 3 == 0)
                values[side][i] = values[side][i] * 1e-6 + sin((double)(i % (6 * block.k)));
    force_device();
    name_panels();
    assert_all_modes();
    assert_no_device_warning();
}
END_TEST

/* The bounds let all pairs pass, which are more than the device can return at once. */
START_TEST(device__raises_low_bounds_and_halves_its_bands)
{
    size_t flushed = 0;

    set_block(_i ? SYMMETRIC : MIRRORED, SEARCH_DOT, _i ? 1500 : 1100, 1000, 8);
    block.search.top = 2;
    fill(PLAIN);
    for (size_t i = 0; i < block.m + block.n; i++)
        bounds[i] = -100;
    force_device();
    assert_exact();
    block.search.top = 0;
    block.search.threshold = -100;
    task.flush = count_flushed;
    task.context = &flushed;
    search();
    ck_assert_uint_eq(flushed + task.list->count, _i ? 1500 * 1499 / 2 : 1100 * 1000);
    assert_no_device_warning();
}
END_TEST

/* A device is no use where 8 bits cannot separate the rows, or for a K near their number. */
START_TEST(device__is_chosen_where_it_suits)
{
    struct nn_error error;

    set_block(RECTANGLE, SEARCH_EUCLIDEAN, 1024, 1024, 128);
    block.search.top = _i == 2 ? 100 : 5;
    fill(_i == 1 ? CLUSTERS : PLAIN);
    ck_assert(open_device(&error));
    device_choices = 0;
    search();
    ck_assert_int_eq(device_choices, _i == 0);
}
END_TEST

/* The proofs take six launches and five allocations. */
START_TEST(device__that_fails_leaves_the_tile_to_the_cpu)
{
    static const char *const faults[][3] = {{"STAND_IN_LOST_AFTER_LAUNCHES", "6", "launch failure"},
                                            {"STAND_IN_LOST_AFTER_LAUNCHES", "7", "launch failure"},
                                            {"STAND_IN_LOST_AFTER_LAUNCHES", "8", "launch failure"},
                                            {"STAND_IN_FULL_AFTER", "5", "for some tiles"},
                                            {"STAND_IN_FULL_AFTER", "6", "for some tiles"},
                                            {"STAND_IN_MEMORY_MIB", "3", "for some tiles"}};
    char warning[MATRIX_DEVICE_TEXT_MAX];

    setenv(faults[_i][0], faults[_i][1], 1);
    set_block(MIRRORED, SEARCH_COSINE, 300, 260, 20);
    block.search.top = 3;
    fill(PLAIN);
    force_device();
    unsetenv(faults[_i][0]);
    assert_exact();
    ck_assert(matrix_device_take_warning(context.device, warning));
    ck_assert_msg(strstr(warning, faults[_i][2]), "%s", warning);
    assert_exact();
    assert_no_device_warning();
}
END_TEST

/* A wrong maximum raises a limit, which loses matches without a trace. */
START_TEST(device__fails_the_check_with_wrong_products_in_any_pass)
{
    set_block(MIRRORED, SEARCH_COSINE, 150, 140, 20);
    block.search.top = 3;
    block.search.is_checked = true;
    fill(PLAIN);
    force_device();
    wrong_pass = (enum device_pass)_i;
    search();
    wrong_pass = PASS_NONE;
    ck_assert_uint_eq(task.list->status, _i == PASS_NONE ? MATCHES_COMPLETE : MATCHES_FAILED_CHECK);
}
END_TEST

START_TEST(device__with_wrong_bits_is_refused)
{
    struct nn_error error;

    setenv("STAND_IN_WRONG_BITS", "1", 1);
    ck_assert(!open_device(&error));
    unsetenv("STAND_IN_WRONG_BITS");
    ck_assert_msg(strstr(error.text, "does not give the CPU's results"), "%s", error.text);
    ck_assert(!matrix_device_is_open(context.device));
}
END_TEST

START_TEST(threads__only_large_tiles_are_limited_by_the_budget)
{
    set_block(MIRRORED, SEARCH_COSINE, 256, 256, 32768);
    block.f64 = false;
    block.stored[BLOCK_A] = block.stored[BLOCK_B] = BLOCK_I8;
    block.search.top = 10;
    ck_assert_uint_eq(budget_threads_within(512 << 20, 16, search_thread_len(&block)), 3);
    ck_assert_uint_eq(budget_threads_within(0, 2, search_thread_len(&block)), 1);
    block.m = block.n = 4096;
    block.k = 384;
    ck_assert_uint_le(search_thread_len(&block), 32 << 20);
}
END_TEST

START_TEST(matches__a_list_that_the_tile_cannot_have_is_refused)
{
    const struct match last[] = {{5, 0, 0},   {4, 5, -2}, {4, 4, -2},
                                 {4, 0, NAN}, {4, 0, 2},  {2, 0, 0}};

    set_block(SYMMETRIC, SEARCH_COSINE, 5, 5, 30);
    block.search.top = 2;
    fill(PLAIN);
    search();
    block.search.top = 1;
    ck_assert(!matches_ok(task.list, &block));
    block.search.top = 2;
    for (size_t i = 0; i < sizeof last / sizeof *last; i++) {
        task.list->all[9] = last[i];
        ck_assert_msg(!matches_ok(task.list, &block), "case %zu", i);
    }
    ck_assert_uint_eq(matches_len((uint64_t[]){MATCHES_COMPLETE, 2}, 16), 48);
    ck_assert_uint_eq(matches_len((uint64_t[]){MATCHES_COMPLETE, 2}, 15), 0);
    ck_assert_uint_eq(matches_len((uint64_t[]){MATCHES_COMPLETE, MATCHES_MAX + 1}, 16), 0);
    ck_assert_uint_eq(matches_len((uint64_t[]){MATCHES_TOO_MANY, 1}, 16), 0);
    ck_assert_uint_eq(matches_len((uint64_t[]){MATCHES_FAILED_CHECK + 1, 0}, 16), 0);
}
END_TEST

static void add_device_cases(Suite *suite)
{
    TCase *device = tcase_create("device"), *faults = tcase_create("device_faults");

    tcase_add_loop_test(device, device__equals_a_brute_force, 0, METRICS * DATA_KINDS);
    tcase_add_loop_test(device, device__leaves_the_clusters_to_the_cpu, 0, SHAPES);
    tcase_add_loop_test(device, device__keeps_rows_only_within_their_frame, 0, 2 * METRICS);
    tcase_add_loop_test(device, device__raises_low_bounds_and_halves_its_bands, 0, 2);
    tcase_add_loop_test(device, device__is_chosen_where_it_suits, 0, 3);
    tcase_add_loop_test(faults, device__that_fails_leaves_the_tile_to_the_cpu, 0, 6);
    tcase_add_loop_test(faults, device__fails_the_check_with_wrong_products_in_any_pass, 0, PASSES);
    tcase_add_test(faults, device__with_wrong_bits_is_refused);
    for (TCase **each = (TCase *[]){device, faults, NULL}; *each; each++) {
        tcase_add_checked_fixture(*each, set_up, tear_down);
        tcase_set_timeout(*each, 300);
        suite_add_tcase(suite, *each);
    }
}

/* The first argument selects other tests: `large` for large tiles, which are too slow with
 * sanitizers, `device` or `device_faults`.  The second is the device. */
int main(int argc, char **argv)
{
    Suite *suite = suite_create("search_tile");
    TCase *tcase = tcase_create("search_tile");
    TCase *large = tcase_create("large");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_add_loop_test(tcase, search__equals_a_brute_force, 0, METRICS * DATA_KINDS);
    tcase_add_loop_test(tcase, in_place__equals_a_brute_force, 0, METRICS * DATA_KINDS);
    tcase_add_loop_test(tcase, in_place__separates_near_ties, 0, METRICS);
    tcase_add_loop_test(tcase, search__covers_several_bands, 0, SHAPES);
    tcase_add_loop_test(tcase, screening__equals_a_brute_force, 0, METRICS * DATA_KINDS);
    tcase_add_loop_test(tcase, screening__finds_a_match_that_rounding_puts_far_behind, 0, 2);
    tcase_add_loop_test(large, screening__covers_wide_rows, 0, SHAPES);
    tcase_add_loop_test(large, screening__scores_long_rows_roughly, 0, 2 * METRICS);
    tcase_add_loop_test(large, axes__equal_a_brute_force, 0, DATA_KINDS);
    tcase_add_loop_test(tcase, axes__margins_cover_what_shortening_loses, 0, 8);
    tcase_add_loop_test(large, method__suits_the_data, 0, 5);
    tcase_add_loop_test(tcase, score__has_the_same_bits_on_every_path, 0, 2 * METRICS);
    tcase_add_loop_test(tcase, score__agrees_with_long_double, 0, METRICS);
    tcase_add_loop_test(tcase, score__equal_rows_have_a_cosine_of_one_and_zero_rows_of_zero, 0, 2);
    tcase_add_test(tcase, search__too_many_matches_are_flushed_or_reported);
    tcase_add_loop_test(tcase, check__finds_a_wrong_product_score_or_omission, 0, 2 * SHAPES);
    tcase_add_test(tcase, threads__only_large_tiles_are_limited_by_the_budget);
    tcase_add_test(tcase, matches__a_list_that_the_tile_cannot_have_is_refused);
    tcase_add_test(tcase, search__keeps_denormals_on_a_thread_that_flushes_them);
    tcase_set_timeout(tcase, 300);
    suite_add_tcase(suite, tcase);
    tcase_add_checked_fixture(large, set_up, tear_down);
    tcase_set_timeout(large, 300);
    suite_add_tcase(suite, large);
    add_device_cases(suite);
    if (argc > 2)
        device_choice = argv[2];
    srunner_run(runner, NULL, argc > 1 ? argv[1] : "search_tile", CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
