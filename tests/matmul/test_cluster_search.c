/* SPDX-License-Identifier: MIT */
/* Searches of tiles with tight clusters against a brute force, and the bounds that they rest on. */
#include "tests/cluster/random.h"

#include <blocks/search/cluster_search.h>
#include <blocks/search/key_vector.h>
#include <blocks/search/search_tile.h>
#include <nn/blas.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum shape { RECTANGLE, SYMMETRIC, MIRRORED, SHAPES };
enum { METRICS = 3, ROWS_MAX = 1200, ELEMENTS_MAX = 1 << 18 };

struct mixture {
    size_t cluster_count;
    double noise;         /* of each value, which is about 1; 0: one unit in its last place */
    double loose_share;   /* of ordinary rows */
    bool is_sorted;       /* by cluster */
    bool is_uneven;       /* in the clusters' sizes and noise */
    bool has_loose_a;     /* all rows of A are ordinary */
    bool has_odd_rows;    /* zeros, and exact copies */
    bool has_near_others; /* the centres are close to each other */
    int exponent_sign;    /* -1 and 1 move all values to an end of their type's range */
};

static uint64_t state;
static struct block block;
static double values[2][ELEMENTS_MAX];
static float bounds[2 * ROWS_MAX];
static struct scratch scratch;
static struct search_task task;
static float product_error;
static size_t single_scores, grid_scores;

__typeof__(nn_multiply) real_multiply __asm__("__real_nn_multiply");
__typeof__(nn_multiply) faulty_multiply __asm__("__wrap_nn_multiply");
__typeof__(exact_score) real_score __asm__("__real_exact_score");
__typeof__(exact_score) counted_score __asm__("__wrap_exact_score");
__typeof__(exact_score_pairs) real_pairs __asm__("__real_exact_score_pairs");
__typeof__(exact_score_pairs) counted_pairs __asm__("__wrap_exact_score_pairs");
__typeof__(exact_grid_score) real_grid __asm__("__real_exact_grid_score");
__typeof__(exact_grid_score) counted_grid __asm__("__wrap_exact_grid_score");

void faulty_multiply(const struct nn_products *products)
{
    real_multiply(products);
    *(float *)products->first.c += product_error;
}

double counted_score(const struct block *of, struct scored_row a, struct scored_row b)
{
    single_scores++;
    return real_score(of, a, b);
}

void counted_pairs(const struct block *of, const struct scored_pair *pairs, size_t count)
{
    single_scores += count;
    real_pairs(of, pairs, count);
}

void counted_grid(const struct exact_grid *grid, const struct scored_row *rows,
                  const uint32_t *indices, size_t count)
{
    grid_scores += count * grid->count;
    real_grid(grid, rows, indices, count);
}

static void set_up(void)
{
    struct nn_error error;

    ck_assert_int_eq(nn_blas_open(NULL, &error), 0);
    state = random_seed();
}

static void tear_down(void)
{
    scratch_close(&scratch);
    free(task.list);
    task = (struct search_task){.list = NULL};
    product_error = 0;
}

/* From -1 to 1. */
static double draw(uint64_t *from)
{
    return (double)(int64_t)random_next(from) * 0x1p-63;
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

static void store(enum block_side side, size_t idx, double wide)
{
    const float narrow = (float)wide;

    memcpy((char *)values[side] + idx * block_item(&block),
           block.f64 ? (const void *)&wide : &narrow, block_item(&block));
}

static void fill_row(const struct mixture *mixture, enum block_side side, size_t row, size_t count)
{
    const double place = mixture->is_sorted ? (double)row / (double)count : fabs(draw(&state));
    const double share = mixture->is_uneven ? place * place : place;
    const size_t cluster = (size_t)(share * (double)mixture->cluster_count);
    const bool is_loose =
        fabs(draw(&state)) < mixture->loose_share || (mixture->has_loose_a && side == BLOCK_A);
    const bool is_zero = mixture->has_odd_rows && row % 11 == 3;
    const bool is_copy = mixture->has_odd_rows && row % 3 == 0;
    const double last_bit = block.f64 ? 0x1p-52 : 0x1p-23;
    const double usual_noise = mixture->noise > 0 ? mixture->noise : last_bit;
    const double noise = usual_noise * (mixture->is_uneven ? (double)(1 + 9 * cluster) : 1);
    const double scale = ldexp(1, mixture->exponent_sign * (block.f64 ? 490 : 120));
    uint64_t of_cluster = 77 + cluster, of_all = 5;

    for (size_t column = 0; column < block.k; column++) {
        const double own = draw(&of_cluster);
        const double centre = mixture->has_near_others ? draw(&of_all) + 3 * noise * own : own;
        const double value =
            is_loose ? draw(&state) : centre + (is_copy ? 0 : noise * draw(&state));

        store(side, row * block.k + column, is_zero ? 0 : scale * value);
    }
}

static void fill(struct mixture mixture)
{
    for (size_t row = 0; row < block.n; row++)
        fill_row(&mixture, BLOCK_B, row, block.n);
    for (size_t row = 0; row < block.m && !block.symmetric; row++)
        fill_row(&mixture, BLOCK_A, row, block.m);
    if (block.symmetric)
        memcpy(values[BLOCK_A], values[BLOCK_B], block_len(&block, BLOCK_B));
}

static void search(void)
{
    task.bounds = bounds;
    single_scores = grid_scores = 0;
    ck_assert(search_tile(&scratch, &block, (const void *[]){values[0], values[1]}, &task));
}

static struct scored_row row_at(enum block_side side, size_t idx)
{
    return exact_score_row(&block, values[side], idx);
}

static int compare(const void *first, const void *second)
{
    const struct match *a = first, *b = second;

    if (a->row != b->row)
        return a->row < b->row ? -1 : 1;
    return match_is_better(*b, *a) - match_is_better(*a, *b);
}

/* By the indices in A and B. */
static double all_scores[ROWS_MAX][ROWS_MAX];

static void score_all_pairs(void)
{
    for (size_t in_b = 0; in_b < block.n; in_b++) {
        const struct scored_row b = row_at(BLOCK_B, in_b);

        for (size_t in_a = 0; in_a < block.m; in_a++)
            all_scores[in_a][in_b] = real_score(&block, row_at(BLOCK_A, in_a), b);
    }
}

static size_t brute_force(uint32_t row, struct match *out)
{
    const size_t top = block.search.top;
    const double least = top > 0 ? (double)bounds[row] : block.search.threshold;
    size_t count = 0;

    for (uint32_t column = 0; column < (row < block.m ? block.n : block.m); column++) {
        const bool is_left_out = block.symmetric && (top > 0 ? column == row : column <= row);
        const double score =
            row < block.m ? all_scores[row][column] : all_scores[column][row - block.m];

        out[count] = (struct match){row, column, score};
        count += !is_left_out && score >= least;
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
    score_all_pairs();
    block.search.is_checked = random_below(&state, 4) == 0;
    block.search.top = 1 + (uint32_t)random_below(&state, random_below(&state, 4) ? 3 : 20);
    assert_exact();
    for (size_t i = 0; i < task.list->count; i++)
        bounds[task.list->all[i].row] = match_bound_of(task.list->all[i].score);
    assert_exact();
    block.search.threshold = task.list->all[random_below(&state, task.list->count)].score;
    block.search.top = 0;
    assert_exact();
}

static const struct mixture mixtures[] = {
    {2, .noise = 0},
    {2, 1e-6, .is_sorted = true},
    {2, 1e-3, .loose_share = 0.3},
    {3, 1e-7, .loose_share = 0.1, .is_uneven = true},
    {2, 1e-5, .has_loose_a = true},
    {2, 0, .has_loose_a = true},
    {2, 1e-4, .loose_share = 0.1, .has_odd_rows = true},
    {3, 1e-2, .has_near_others = true},
    {2, 1e-5, .loose_share = 0.1, .exponent_sign = 1},
    {2, 1e-5, .loose_share = 0.1, .exponent_sign = -1},
    {2, 1e-14, .loose_share = 0.1, .exponent_sign = -1},
};

enum { MIXTURES = sizeof mixtures / sizeof *mixtures };

START_TEST(clusters__equal_a_brute_force)
{
    static const size_t widths[] = {8, 37, 64};

    state += (uint64_t)_i;
    for (enum shape shape = RECTANGLE; shape < SHAPES; shape++) {
        set_block(shape, (enum search_metric)(_i % METRICS), 131, 141,
                  widths[random_below(&state, 3)]);
        fill(mixtures[_i / METRICS]);
        assert_all_modes();
    }
}
END_TEST

/* The clusters have several bands, and the loose rows are enough for a kernel. */
START_TEST(clusters__cover_several_bands)
{
    state += (uint64_t)_i;
    set_block((enum shape)(_i % SHAPES), (enum search_metric)random_below(&state, METRICS), 790,
              810, 130);
    fill((struct mixture){1, _i < SHAPES ? 1e-4 : 0, .loose_share = 0.3});
    assert_all_modes();
}
END_TEST

/* A row needs its `top` scores, and one with each centre.  A cluster has 300 rows or more. */
START_TEST(clusters__take_few_exact_scores)
{
    static const struct mixture cases[] = {{2, .noise = 1e-5},
                                           {2, 1e-3, .is_sorted = true},
                                           {2, 1e-4, .loose_share = 0.3},
                                           {2, 1e-5, .has_loose_a = true}};
    enum { SCORES_PER_ROW_MAX = 12 };

    state += (uint64_t)_i;
    set_block((enum shape)(_i / METRICS % SHAPES), (enum search_metric)(_i % METRICS), 900, 900,
              32);
    block.search.top = 3;
    block.search.is_checked = _i % 2;
    fill(cases[_i / METRICS]);
    search();
    ck_assert_uint_eq(task.list->count, block.search.top * matches_rows(&block));
    ck_assert_uint_lt(single_scores + grid_scores, SCORES_PER_ROW_MAX * matches_rows(&block));
    block.search.threshold = -(double)INFINITY;
    for (size_t i = 0; i < task.list->count; i++)
        block.search.threshold = fmax(block.search.threshold, task.list->all[i].score);
    block.search.top = 0;
    search();
    ck_assert_uint_lt(single_scores + grid_scores,
                      SCORES_PER_ROW_MAX * block.m + 2 * task.list->count);
}
END_TEST

/* Without clusters, their rows are multiplied as they are. */
START_TEST(clusters__are_found_for_few_queries)
{
    const bool has_clusters = _i < METRICS;

    set_block(RECTANGLE, (enum search_metric)(_i % METRICS), 40, 900, 32);
    block.f64 = false;
    block.search.top = 3;
    fill((struct mixture){3, 1e-4, .loose_share = has_clusters ? 0 : 1});
    score_all_pairs();
    assert_exact();
    ck_assert_uint_lt(single_scores + grid_scores, block.m * block.n / 10);
    ck_assert_int_eq(task.has_usual_rows, !has_clusters);
}
END_TEST

START_TEST(clusters__that_rounding_orders_are_scored_together_and_once)
{
    set_block(MIRRORED, SEARCH_COSINE, 400, 400, 64);
    block.search.top = 3;
    fill((struct mixture){2, 1e-7, .is_sorted = true});
    search();
    ck_assert_uint_eq(grid_scores, block.m * block.n / 2);
    ck_assert_uint_lt(single_scores, grid_scores / 10);
}
END_TEST

/* No row is loose, so the filter multiplies nothing. */
START_TEST(clusters__a_wrong_product_fails_the_check)
{
    set_block(SYMMETRIC, SEARCH_DOT, 200, 200, 30);
    block.search.top = 1;
    block.search.is_checked = true;
    fill((struct mixture){2, .noise = 1e-4});
    product_error = -0.01F;
    search();
    ck_assert_uint_eq(task.list->status, MATCHES_FAILED_CHECK);
}
END_TEST

/* Most rows have two values, which may be negative.  A few rows are zero.  If they are mixed, many
 * share the first place and a few are dense, so that the search needs its products. */
static void fill_sparse(bool is_mixed)
{
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        memset(values[side], 0, sizeof values[side]);
        for (size_t row = 0; row < (side == BLOCK_A ? block.m : block.n); row++) {
            const size_t count = is_mixed && row % 97 == 50 ? 30 : row % 89 == 2 ? 0 : 2;

            for (size_t i = 0; i < count; i++) {
                const bool is_common = is_mixed && i == 0 && random_below(&state, 8) == 0;
                const size_t place = is_common ? 0 : random_below(&state, block.k);

                store(side, row * block.k + place, draw(&state));
            }
        }
    }
    if (block.symmetric)
        memcpy(values[BLOCK_A], values[BLOCK_B], block_len(&block, BLOCK_B));
}

START_TEST(sparse_rows__skip_most_ties_at_zero_and_equal_a_brute_force)
{
    state += (uint64_t)_i;
    set_block((enum shape)(_i % SHAPES), _i % 2 ? SEARCH_DOT : SEARCH_COSINE, 300, 530, 260);
    block.search.top = 12;
    fill_sparse(_i < SHAPES);
    score_all_pairs();
    assert_exact();
    ck_assert_uint_lt(single_scores, block.m * block.n / (block.symmetric ? 6 : 3));
    for (size_t i = 0; i < task.list->count; i++)
        bounds[task.list->all[i].row] = match_bound_of(task.list->all[i].score);
    assert_exact();
}
END_TEST

static struct scratch_layout new_layout(void)
{
    return (struct scratch_layout){.memory = scratch_reserve(&scratch, sizeof values)};
}

/* Returns the error of the pair's key as a share of its bound. */
static double used_margin(const struct cluster_centre *centre, size_t in_a, size_t in_b)
{
    enum { K_MAX = 400 };
    const struct scored_row a = row_at(BLOCK_A, in_a), b = row_at(BLOCK_B, in_b);
    float a_vector[K_MAX], b_vector[K_MAX], product = 0;
    const struct residual x = centre_residual(centre, a, a_vector);
    const struct residual y = centre_residual(centre, b, b_vector);
    const double score = real_score(&block, a, b);
    const double with_centre = real_score(&block, a, row_at(BLOCK_B, 0));
    const double reach = centre_reach(&block, (struct cluster_ball){centre->length, y.length},
                                      centre_row_weight(&block, a), with_centre);

    if (!(fabs(score - with_centre) <= reach))
        ck_abort_msg("%g is further from %g than %g", score, with_centre, reach);
    for (size_t i = 0; i < block.k; i++)
        product += a_vector[i] * b_vector[i];
    const double key = (double)product * x.length * y.length + x.term + y.term;
    const double bound = filter_product_error(&block) * x.length * y.length + x.margin + y.margin;
    return fabs(key_of_score(&block, score) - key) / bound;
}

static double most_used_margin(void)
{
    struct scratch_layout layout = new_layout();
    struct cluster_centre centre;
    double most = 0;

    centre_lay_out(&centre, &block, &layout);
    centre_set(&centre, row_at(BLOCK_B, 0));
    for (size_t i = 0; i < block.m * block.n; i++) {
        const double used = used_margin(&centre, i / block.n, i % block.n);

        most = used <= most ? most : used;
    }
    return most;
}

START_TEST(centre__bounds_hold_for_near_and_far_rows)
{
    for (size_t i = 0; i < MIXTURES; i++) {
        struct mixture mixture = mixtures[i];

        mixture.has_odd_rows = false;
        set_block(RECTANGLE, (enum search_metric)(_i % METRICS), 20, 20, 53);
        block.f64 = _i / METRICS;
        fill(mixture);
        ck_assert_double_le(most_used_margin(), 1);
    }
}
END_TEST

/* After its first term of 1, each lane adds terms of about half a unit in its last place, which all
 * round the same way.  So the errors add up, where they would usually cancel. */
START_TEST(centre__margins_cover_roundings_that_all_go_one_way)
{
    const double small = sqrt(0x1p-53);
    const bool is_distance = _i == SEARCH_EUCLIDEAN;

    set_block(RECTANGLE, (enum search_metric)_i, 1, 2, 400);
    block.f64 = true;
    for (size_t i = 0; i < block.k; i++) {
        const bool is_first = i < EXACT_SCORE_LANES;

        store(BLOCK_A, i, is_first ? 1 : 1.01 * small);
        store(BLOCK_B, i, is_first && !is_distance);
        store(BLOCK_B, block.k + i, is_first ? !is_distance : (is_distance ? 0.011 : 0.98) * small);
    }
    const double used = most_used_margin();
    ck_assert_double_le(used, 1);
    ck_assert_double_ge(used, 0.03);
}
END_TEST

/* The second row of B lies from the centre straight towards the row of A. */
START_TEST(centre__a_score_can_use_its_whole_reach)
{
    const double step = 1e-4;
    struct scratch_layout layout = new_layout();
    struct cluster_centre centre;

    set_block(RECTANGLE, (enum search_metric)_i, 1, 2, 2);
    block.f64 = true;
    memcpy(values[BLOCK_A], (double[]){_i == SEARCH_EUCLIDEAN, 3}, 2 * sizeof(double));
    memcpy(values[BLOCK_B], (double[]){1, 0, 1, step}, 4 * sizeof(double));
    centre_lay_out(&centre, &block, &layout);
    centre_set(&centre, row_at(BLOCK_B, 0));
    const struct scored_row a = row_at(BLOCK_A, 0), b = row_at(BLOCK_B, 1);
    const struct cluster_ball ball = {centre.length, centre_residual(&centre, b, NULL).length};
    const double with_centre = real_score(&block, a, row_at(BLOCK_B, 0));
    const double reach = centre_reach(&block, ball, centre_row_weight(&block, a), with_centre);
    ck_assert_double_le(real_score(&block, a, b) - with_centre, reach);
    ck_assert_double_ge(real_score(&block, a, b) - with_centre, 0.999 * reach);
}
END_TEST

START_TEST(grid__has_the_bits_of_single_scores)
{
    static const size_t widths[] = {3, 16, 77, 400};
    enum { ROWS = 7, COLUMNS = 19 };
    struct scored_row rows[2][COLUMNS];
    uint32_t indices[COLUMNS];
    struct exact_grid grid;

    for (size_t i = 0; i < sizeof widths / sizeof *widths; i++) {
        struct scratch_layout layout = new_layout();

        set_block(RECTANGLE, (enum search_metric)(_i % METRICS), COLUMNS, COLUMNS, widths[i]);
        block.f64 = _i / METRICS;
        fill((struct mixture){2, .loose_share = 0.7, .has_odd_rows = true,
                              .exponent_sign = (int)i % 3 - 1});
        for (uint32_t idx = 0; idx < COLUMNS; idx++) {
            rows[BLOCK_A][idx] = row_at(BLOCK_A, idx);
            rows[BLOCK_B][idx] = row_at(BLOCK_B, idx);
            indices[idx] = idx;
        }
        exact_grid_lay_out(&grid, &block, &layout);
        exact_grid_load(&grid, rows[BLOCK_B], indices, COLUMNS);
        real_grid(&grid, rows[BLOCK_A], indices, ROWS);
        for (size_t pair = 0; pair < ROWS * COLUMNS; pair++) {
            const size_t row = pair / COLUMNS, column = pair % COLUMNS;
            const double expected = real_score(&block, rows[BLOCK_A][row], rows[BLOCK_B][column]);

            ck_assert_mem_eq(&grid.scores[row * grid.capacity + column], &expected,
                             sizeof expected);
        }
    }
}
END_TEST

static TCase *add_case(Suite *suite, const char *name)
{
    TCase *tcase = tcase_create(name);

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_set_timeout(tcase, 300);
    suite_add_tcase(suite, tcase);
    return tcase;
}

/* The argument `large` selects the tests of large tiles, which are too slow with sanitizers. */
int main(int argc, char **argv)
{
    Suite *suite = suite_create("cluster_search");
    TCase *tcase = add_case(suite, "cluster_search");
    TCase *large = add_case(suite, "large");
    TCase *grid = add_case(suite, "grid");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, clusters__equal_a_brute_force, 0, METRICS * MIXTURES);
    tcase_add_loop_test(large, clusters__cover_several_bands, 0, 2 * SHAPES);
    tcase_add_loop_test(large, clusters__take_few_exact_scores, 0, 4 * METRICS);
    tcase_add_loop_test(tcase, clusters__are_found_for_few_queries, 0, 2 * METRICS);
    tcase_add_test(tcase, clusters__that_rounding_orders_are_scored_together_and_once);
    tcase_add_loop_test(large, sparse_rows__skip_most_ties_at_zero_and_equal_a_brute_force, 0,
                        2 * SHAPES);
    tcase_add_test(tcase, clusters__a_wrong_product_fails_the_check);
    tcase_add_loop_test(tcase, centre__bounds_hold_for_near_and_far_rows, 0, 2 * METRICS);
    tcase_add_loop_test(tcase, centre__margins_cover_roundings_that_all_go_one_way, 0, METRICS);
    tcase_add_loop_test(tcase, centre__a_score_can_use_its_whole_reach, 0, METRICS);
    tcase_add_loop_test(grid, grid__has_the_bits_of_single_scores, 0, 2 * METRICS);
    srunner_run(runner, NULL, argc > 1 ? argv[1] : "cluster_search", CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
