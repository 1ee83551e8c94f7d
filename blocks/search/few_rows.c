/* SPDX-License-Identifier: MIT */
#include <blocks/search/few_rows.h>

#include <blocks/elements.h>
#include <cluster/collective/half.h>
#include <cluster/collective/vectorised.h>
#include <cluster/util/numbers.h>
#include <nn/blas.h>

#include <float.h>
#include <math.h>
#include <string.h>

enum {
    GROUP = 32, /* rows of A that are scored together */
    A_ROWS_MIN = 2 * GROUP,
    GROUPS_AHEAD = 2, /* the product of a group's keys prefetches the next one itself */
    /* In the time of one term: finishing a pair's score, and what the filter takes for a row. */
    PAIR_COST = 24,
    FILTERED_ROW_COST = 2800,
    DOUBTS_MAX = GROUP / 8,       /* with more such rows, scoring the whole group is faster */
    IN_DOUBT = FILTERED_ROW_COST, /* no column has this number */
    KEYED_COLUMNS_MIN = 6         /* fewer are scored in the time that their keys would take */
};

enum { QUAD = 4 };

typedef double quad __attribute__((vector_size(QUAD * sizeof(double))));

/* In float32, a . vector + bias rises with a pair's score.  Under the distance, B's first row is
 * subtracted from the vectors, which keeps the rounding errors small far from the origin. */
struct keys {
    float *vectors;          /* (k, n) */
    float *biases;           /* (n) */
    float *products;         /* (GROUP, n) */
    float (*columns)[GROUP]; /* (n); the same, transposed */
    double length;           /* no vector has a greater sum of magnitudes */
    double offset;           /* no bias exceeds length * offset */
};

/* An index up to GROUP is the row of A within its group. */
struct group {
    double (*values)[GROUP]; /* (k) */
    double (*scores)[GROUP]; /* (n); NaN once that match has been taken */
    double *squares;
    double *b; /* (n, k) */
    struct scored_row *b_rows;
    struct keys keys;
};

bool few_rows_suit(const struct block *block)
{
    return block->search.top > 0 && !block->symmetric && !block->mirrored &&
           block->m >= A_ROWS_MIN && block->n * (block->k + PAIR_COST) <= FILTERED_ROW_COST;
}

static struct group lay_out(const struct block *block, struct scratch_layout *layout)
{
    struct group group = {.keys.length = 0};

    group.values = scratch_take(layout, block->k, sizeof *group.values);
    group.scores = scratch_take(layout, block->n, sizeof *group.scores);
    group.squares = scratch_take(layout, GROUP, sizeof *group.squares);
    group.b = scratch_take(layout, block->n * block->k, sizeof *group.b);
    group.b_rows = scratch_take(layout, block->n, sizeof *group.b_rows);
    group.keys.vectors = scratch_take(layout, block->k * block->n, sizeof(float));
    group.keys.biases = scratch_take(layout, block->n, sizeof(float));
    group.keys.products = scratch_take(layout, GROUP * block->n, sizeof(float));
    group.keys.columns = scratch_take(layout, block->n, sizeof *group.keys.columns);
    return group;
}

size_t few_rows_scratch_len(const struct block *block)
{
    struct scratch_layout layout = {.memory = NULL};

    lay_out(block, &layout);
    return layout.len;
}

static inline void transpose(double (*restrict values)[GROUP], const void *rows, bool f64, size_t k,
                             size_t count)
{
    size_t row = 0;

    for (; row + QUAD <= count; row += QUAD) {
        for (size_t i = 0; i < k; i++) {
            const size_t at = row * k + i;
            const quad column = {element_at(rows, f64, at), element_at(rows, f64, at + k),
                                 element_at(rows, f64, at + 2 * k),
                                 element_at(rows, f64, at + 3 * k)};

            memcpy(&values[i][row], &column, sizeof column);
        }
    }
    for (; row < count; row++)
        for (size_t i = 0; i < k; i++)
            values[i][row] = element_at(rows, f64, row * k + i);
}

/* The lanes beyond a last, shorter group keep earlier rows, or zeros. */
WIDELY_VECTORISED static void load_rows(const struct group *group, const struct block *block,
                                        const void *a, size_t first, size_t count)
{
    const size_t row_len = block->k * block_item(block);
    const uint8_t *rows = (const uint8_t *)a + first * row_len;

    for (size_t at = 0; at < GROUP * row_len; at += 64)
        __builtin_prefetch(rows + count * row_len + at, 0, 2);
    if (block->f64)
        transpose(group->values, rows, true, block->k, count);
    else
        transpose(group->values, rows, false, block->k, count);
    for (size_t row = 0; block->search.metric == SEARCH_COSINE && row < count; row++)
        group->squares[row] = exact_score_row(block, a, first + row).square;
}

static inline double term(double a, double b, bool subtracts)
{
    return subtracts ? (a - b) * (a - b) : a * b;
}

static inline void add_terms(double *restrict sums, const double *values, double other,
                             bool subtracts)
{
    for (size_t row = 0; row < GROUP; row++)
        sums[row] += term(values[row], other, subtracts);
}

/* In the order of exact_score.h. */
static inline void sum_terms(const struct group *group, size_t column, size_t k, bool subtracts)
{
    const size_t in_lanes = k - k % EXACT_SCORE_LANES;
    const double *b = group->b + column * k;
    double sums[GROUP] = {0};

    for (size_t lane = 0; lane < EXACT_SCORE_LANES && in_lanes > 0; lane++) {
        double of_lane[GROUP] = {0};

        for (size_t i = lane; i < in_lanes; i += EXACT_SCORE_LANES)
            add_terms(of_lane, group->values[i], b[i], subtracts);
        for (size_t row = 0; row < GROUP; row++)
            sums[row] += of_lane[row];
    }
    for (size_t i = in_lanes; i < k; i++)
        add_terms(sums, group->values[i], b[i], subtracts);
    for (size_t row = 0; row < GROUP; row++)
        group->scores[column][row] = sums[row];
}

WIDELY_VECTORISED static void score_rows(const struct group *group, const struct block *block)
{
    for (size_t column = 0; column < block->n; column++) {
        if (block->search.metric == SEARCH_EUCLIDEAN)
            sum_terms(group, column, block->k, true);
        else
            sum_terms(group, column, block->k, false);
        exact_score_finish(block, group->b_rows[column], group->squares, group->scores[column],
                           GROUP);
    }
}

/* Takes the best match that each row has left.  It goes backwards, so the lowest column wins a tie.
 * `out` has `step` places for each row. */
WIDELY_VECTORISED static void take_best(const struct group *group, size_t columns, size_t count,
                                        struct match *out, size_t step)
{
    double best[GROUP];
    uint64_t places[GROUP] = {0};

    for (size_t row = 0; row < GROUP; row++)
        best[row] = -(double)INFINITY;
    for (size_t column = columns; column-- > 0;) {
        for (size_t row = 0; row < GROUP; row++) {
            const double score = group->scores[column][row];
            const uint64_t wins = -(uint64_t)(score >= best[row]); /* a mask needs no branch */

            places[row] ^= (places[row] ^ column) & wins;
            best[row] = score > best[row] ? score : best[row];
        }
    }
    for (size_t row = 0; row < count; row++) {
        out[row * step].column = (uint32_t)places[row];
        out[row * step].score = best[row];
        group->scores[places[row]][row] = (double)NAN;
    }
}

static void prepare_keys(struct group *group, const struct block *block)
{
    const bool subtracts = block->search.metric == SEARCH_EUCLIDEAN;
    struct keys *keys = &group->keys;

    for (size_t column = 0; column < block->n; column++) {
        const double *b = group->b + column * block->k, square = group->b_rows[column].square;
        const double scale = square > 0 ? 1 / sqrt(square) : 1;
        double length = 0, bias = 0;

        for (size_t i = 0; i < block->k; i++) {
            const double value = subtracts ? b[i] - group->b[i] : b[i] * scale;

            keys->vectors[i * block->n + column] = (float)value;
            length += fabs((double)(float)value);
            bias -= subtracts ? value * (b[i] + group->b[i]) / 2 : 0;
            if (subtracts && fabs(b[i]) > keys->offset)
                keys->offset = fabs(b[i]);
        }
        keys->biases[column] = (float)bias;
        keys->length = fmax(keys->length, length);
    }
}

/* Its bits, which order the magnitudes and put NaN above infinity. */
static inline int32_t larger_magnitude(float a, float b)
{
    int32_t a_bits, b_bits;

    memcpy(&a_bits, &a, sizeof a_bits);
    memcpy(&b_bits, &b, sizeof b_bits);
    a_bits &= (int32_t)F32_MAGNITUDE;
    b_bits &= (int32_t)F32_MAGNITUDE;
    return a_bits > b_bits ? a_bits : b_bits;
}

/* If two keys of one of these rows differ by more, their exact scores have the same order.  It
 * covers the rounding of both keys in any order of summation, that of the scores, and underflow. */
static inline float key_margin(const struct keys *keys, const float *rows, size_t k)
{
    const size_t quarter = GROUP / 4 * k;
    int32_t largest_bits = 0;
    float largest;

    for (size_t i = 0; i < quarter; i++) { /* a single run would wait for each maximum */
        const int32_t first = larger_magnitude(rows[i], rows[i + quarter]);
        const int32_t second = larger_magnitude(rows[i + 2 * quarter], rows[i + 3 * quarter]);
        const int32_t bits = first > second ? first : second;

        largest_bits = bits > largest_bits ? bits : largest_bits;
    }
    memcpy(&largest, &largest_bits, sizeof largest);
    const double reach = (double)largest + keys->offset, key_max = keys->length * reach;
    const double square_max = keys->offset > 0 ? (double)k * reach * reach : 0;
    const double error = (double)FLT_EPSILON * key_max + DBL_EPSILON * square_max;

    return key_max < (double)FLT_MAX / 4 ? (float)((double)(k + 8) * error) + FLT_MIN : INFINITY;
}

/* Finds the best column of each of GROUP rows, and returns how many of them are IN_DOUBT. */
WIDELY_VECTORISED static uint32_t choose_by_keys(const struct keys *keys, const struct block *block,
                                                 const float *rows, uint32_t *restrict places)
{
    const size_t n = block->n, k = block->k, row_len = n * sizeof(float);
    const struct nn_gemm gemm = {.m = GROUP,
                                 .n = n,
                                 .k = k,
                                 .a = rows,
                                 .b = keys->vectors,
                                 .c = keys->products,
                                 .lda = k,
                                 .ldb = n,
                                 .ldc = n};
    float best[GROUP], second[GROUP];
    uint32_t doubts = 0;

    nn_multiply(&(struct nn_products){.first = gemm, .count = 1});
    elements_transpose(&(struct panel){0, GROUP, row_len, row_len}, keys->products, false,
                       keys->columns, sizeof *keys->columns);
    for (size_t row = 0; row < GROUP; row++)
        best[row] = second[row] = -INFINITY;
    for (uint32_t column = 0; column < n; column++) {
        for (size_t row = 0; row < GROUP; row++) {
            const float key = keys->columns[column][row] + keys->biases[column];
            const float loser = key < best[row] ? key : best[row];

            places[row] ^= (places[row] ^ column) & -(uint32_t)(key > best[row]);
            second[row] = loser > second[row] ? loser : second[row];
            best[row] = key > best[row] ? key : best[row];
        }
    }
    const float margin = key_margin(keys, rows, k);
    for (size_t row = 0; row < GROUP; row++) {
        places[row] = best[row] - second[row] > margin ? places[row] : IN_DOUBT;
        doubts += places[row] == IN_DOUBT;
    }
    return doubts;
}

static uint32_t choose_by_scores(const struct group *group, const struct block *block,
                                 struct scored_row row)
{
    struct match best = {.score = -(double)INFINITY};

    for (uint32_t column = 0; column < block->n; column++) {
        const double score = exact_score(block, row, group->b_rows[column]);

        if (score > best.score)
            best = (struct match){.column = column, .score = score};
    }
    return best.column;
}

/* Sums the terms of each of GROUP rows with the row of B that is chosen for it, in the order of
 * exact_score.h.  Meanwhile the next rows arrive from memory. */
static inline void sum_chosen(const struct group *group, const float *rows, const uint32_t *places,
                              size_t k, bool subtracts, double *restrict sums)
{
    const size_t in_lanes = k - k % EXACT_SCORE_LANES;
    double lanes[GROUP][EXACT_SCORE_LANES];

    for (size_t row = 0; row < GROUP; row++) {
        const float *a = rows + row * k;
        const double *b = group->b + places[row] * k;
        double of_row[EXACT_SCORE_LANES] = {0};

        for (size_t first = 0; first < in_lanes; first += EXACT_SCORE_LANES) {
            __builtin_prefetch(a + first + GROUPS_AHEAD * k * GROUP, 0, 2);
#pragma GCC unroll 4
            for (size_t lane = 0; lane < EXACT_SCORE_LANES; lane++)
                of_row[lane] += term((double)a[first + lane], b[first + lane], subtracts);
        }
        __builtin_prefetch(a + k + GROUPS_AHEAD * k * GROUP, 0, 2);
        memcpy(lanes[row], of_row, sizeof of_row);
    }
    for (size_t row = 0; row < GROUP; row++) {
        const double *b = group->b + places[row] * k;
        double sum = 0;

#pragma GCC unroll 16
        for (size_t lane = 0; lane < EXACT_SCORE_LANES; lane++)
            sum += lanes[row][lane];
        for (size_t i = in_lanes; i < k; i++)
            sum += term((double)rows[row * k + i], b[i], subtracts);
        sums[row] = sum;
    }
}

WIDELY_VECTORISED static void score_chosen(const struct group *group, const struct block *block,
                                           const float *rows, const uint32_t *places,
                                           double *restrict scores)
{
    if (block->search.metric == SEARCH_EUCLIDEAN)
        sum_chosen(group, rows, places, block->k, true, scores);
    else
        sum_chosen(group, rows, places, block->k, false, scores);
    if (block->search.metric != SEARCH_COSINE) {
        exact_score_finish(block, group->b_rows[0], group->squares, scores, GROUP);
        return;
    }
    for (size_t row = 0; row < GROUP; row++) {
        const double square = exact_score_row(block, rows, row).square;

        exact_score_finish(block, group->b_rows[places[row]], &square, &scores[row], 1);
    }
}

/* Scores only the best match of each of GROUP rows, if the keys can tell it. */
static bool take_by_keys(const struct group *group, const struct block *block, const float *rows,
                         struct match *out)
{
    uint32_t places[GROUP] = {0};
    double scores[GROUP];
    const uint32_t doubts = choose_by_keys(&group->keys, block, rows, places);

    if (doubts > DOUBTS_MAX)
        return false;
    for (size_t row = 0; doubts > 0 && row < GROUP; row++) {
        if (places[row] == IN_DOUBT)
            places[row] = choose_by_scores(group, block, exact_score_row(block, rows, row));
    }
    score_chosen(group, block, rows, places, scores);
    for (size_t row = 0; row < GROUP; row++) {
        out[row].column = places[row];
        out[row].score = scores[row];
    }
    return true;
}

/* The rows' matches lie at the end of the list, `top` for each.  Those below a bound are dropped.
 */
static void keep_matches(const struct search_task *task, size_t first, size_t count, size_t top)
{
    struct match_list *list = task->list;
    const struct match *found = list->all + list->count;
    size_t kept = list->count;

    for (size_t row = first; row < first + count; row++) {
        const double bound = (double)(task->bounds ? task->bounds[row] : -INFINITY);

        for (size_t rank = 0; rank < top; rank++, found++) {
            if (found->score >= bound)
                list->all[kept++] = (struct match){(uint32_t)row, found->column, found->score};
        }
    }
    list->count = kept;
}

void few_rows_search(void *scratch, const struct block *block, const void *const operands[2],
                     const struct search_task *task)
{
    struct group group = lay_out(block, &(struct scratch_layout){.memory = scratch});
    const size_t top = min(block->search.top, block->n);
    const bool has_keys =
        top == 1 && !block->f64 && block->k >= EXACT_SCORE_LANES && block->n >= KEYED_COLUMNS_MIN;
    size_t failures = 0; /* groups for which the keys were in vain, as they are among many ties */

    for (size_t i = 0; i < block->n * block->k; i++)
        group.b[i] = element_at(operands[BLOCK_B], block->f64, i);
    for (size_t column = 0; column < block->n; column++)
        group.b_rows[column] = exact_score_row(block, operands[BLOCK_B], column);
    memset(group.squares, 0, GROUP * sizeof *group.squares);
    memset(group.values, 0, block->k * sizeof *group.values);
    if (has_keys)
        prepare_keys(&group, block);
    for (size_t first = 0; first < block->m; first += GROUP) {
        const size_t count = min(GROUP, block->m - first);
        const bool tries_keys = has_keys && count == GROUP && 2 * failures <= first / GROUP;
        struct match *out = task->list->all + task->list->count;

        if (!tries_keys ||
            !take_by_keys(&group, block, (const float *)operands[BLOCK_A] + first * block->k,
                          out)) {
            failures += tries_keys;
            load_rows(&group, block, operands[BLOCK_A], first, count);
            score_rows(&group, block);
            for (size_t rank = 0; rank < top; rank++)
                take_best(&group, block->n, count, out + rank, top);
        }
        keep_matches(task, first, count, top);
    }
}
