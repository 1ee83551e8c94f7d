/* SPDX-License-Identifier: MIT */
#include <blocks/search/few_rows.h>

#include <blocks/elements.h>
#include <cluster/collective/vectorised.h>
#include <cluster/util/numbers.h>

#include <math.h>
#include <string.h>

enum {
    GROUP = 32, /* rows of A that are scored together */
    A_ROWS_MIN = 2 * GROUP,
    /* In the time of one term: finishing a pair's score, and what the filter takes for a row. */
    PAIR_COST = 24,
    FILTERED_ROW_COST = 2800
};

enum { QUAD = 4 };

typedef double quad __attribute__((vector_size(QUAD * sizeof(double))));

/* All arrays are of doubles, and their last index is the row of A within its group. */
struct group {
    double (*values)[GROUP]; /* (k) */
    double (*scores)[GROUP]; /* (n); NaN once that match has been taken */
    double *squares;
    double *b; /* (n, k) */
    struct scored_row *b_rows;
};

bool few_rows_suit(const struct block *block)
{
    return block->search.top > 0 && !block->symmetric && !block->mirrored &&
           block->m >= A_ROWS_MIN && block->n * (block->k + PAIR_COST) <= FILTERED_ROW_COST;
}

static struct group lay_out(const struct block *block, struct scratch_layout *layout)
{
    struct group group;

    group.values = scratch_take(layout, block->k, sizeof *group.values);
    group.scores = scratch_take(layout, block->n, sizeof *group.scores);
    group.squares = scratch_take(layout, GROUP, sizeof *group.squares);
    group.b = scratch_take(layout, block->n * block->k, sizeof *group.b);
    group.b_rows = scratch_take(layout, block->n, sizeof *group.b_rows);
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

/* The lanes beyond a last, shorter group keep the rows of the group before it. */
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

static inline void add_terms(double *restrict sums, const double *values, double other,
                             bool subtracts)
{
    for (size_t row = 0; row < GROUP; row++) {
        const double difference = values[row] - other;

        sums[row] += subtracts ? difference * difference : values[row] * other;
    }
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
            list->all[kept] = (struct match){(uint32_t)row, found->column, found->score};
            kept += found->score >= bound;
        }
    }
    list->count = kept;
}

void few_rows_search(void *scratch, const struct block *block, const void *const operands[2],
                     const struct search_task *task)
{
    const struct group group = lay_out(block, &(struct scratch_layout){.memory = scratch});
    const size_t top = min(block->search.top, block->n);

    for (size_t i = 0; i < block->n * block->k; i++)
        group.b[i] = element_at(operands[BLOCK_B], block->f64, i);
    for (size_t column = 0; column < block->n; column++)
        group.b_rows[column] = exact_score_row(block, operands[BLOCK_B], column);
    for (size_t row = 0; row < GROUP; row++)
        group.squares[row] = 0;
    for (size_t first = 0; first < block->m; first += GROUP) {
        const size_t count = min(GROUP, block->m - first);

        load_rows(&group, block, operands[BLOCK_A], first, count);
        score_rows(&group, block);
        for (size_t rank = 0; rank < top; rank++)
            take_best(&group, block->n, count, task->list->all + task->list->count + rank, top);
        keep_matches(task, first, count, top);
    }
}
