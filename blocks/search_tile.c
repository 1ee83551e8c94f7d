/* SPDX-License-Identifier: MIT */
#include <blocks/search_tile.h>

#include <blocks/candidates.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { FIRST_CAPACITY = 256 };

struct search {
    const struct block *block;
    struct search_task *task;
    bool lacks_memory;
    struct search_filter filter;

    /* With `top`.  The rows of B have candidates only if they are rows of A too. */
    struct candidates candidates[2];
    const struct candidates *of_b; /* NULL: they have none */
    uint32_t *positions;           /* (max(m, n)), by index */

    float threshold_key;
    float no_limits[FILTER_BAND]; /* infinite */
};

static void lay_out(struct search *search, struct scratch_layout *layout)
{
    const struct block *block = search->block;

    filter_lay_out(&search->filter, block, layout);
    if (block->search.top == 0)
        return;
    search->positions =
        scratch_take(layout, block->m > block->n ? block->m : block->n, sizeof(uint32_t));
    candidates_lay_out(&search->candidates[BLOCK_A], &search->filter, BLOCK_A, layout);
    if (block->mirrored)
        candidates_lay_out(&search->candidates[BLOCK_B], &search->filter, BLOCK_B, layout);
    if (block->mirrored || block->symmetric)
        search->of_b = &search->candidates[block->mirrored ? BLOCK_B : BLOCK_A];
}

static size_t scratch_len(const struct block *block)
{
    struct search search = {.block = block};
    struct scratch_layout layout = {.memory = NULL};

    lay_out(&search, &layout);
    return layout.len;
}

size_t search_thread_len(const struct block *block)
{
    return scratch_len(block) + block_widened_len(block) + matches_top_len(block);
}

/* ---------- the result; here and below, false ends the search ---------- */

static bool resize_list(struct search_task *task, size_t capacity)
{
    struct match_list *list = realloc(task->list, sizeof *list + capacity * sizeof *list->all);

    if (list) {
        task->list = list;
        task->capacity = capacity;
    }
    return list != NULL;
}

static bool is_cancelled(const struct search *search)
{
    return search->task->is_cancelled && *search->task->is_cancelled;
}

static bool give_up(const struct search *search, enum matches_status status)
{
    *search->task->list = (struct match_list){.status = status};
    return false;
}

static bool add_match(struct search *search, struct match match)
{
    struct search_task *task = search->task;

    if (task->list->count == MATCHES_MAX) {
        if (!task->flush || !task->flush(task->context, task->list))
            return give_up(search, MATCHES_TOO_MANY);
        task->list->count = 0;
    }
    if (task->list->count == task->capacity && !resize_list(task, 2 * task->capacity)) {
        search->lacks_memory = true;
        return false;
    }
    task->list->all[task->list->count++] = match;
    return true;
}

static bool add_best(struct search *search, enum block_side side)
{
    const struct candidates *candidates = &search->candidates[side];
    const size_t rows = candidates->own->count, first_row = side == BLOCK_A ? 0 : search->block->m;

    for (size_t position = 0; position < rows; position++)
        search->positions[candidates->own->indices[position]] = (uint32_t)position;
    for (size_t row = 0; row < rows; row++) {
        if (is_cancelled(search))
            return false;
        const size_t count = candidates_rank(candidates, search->positions[row]);

        for (size_t i = 0; i < count; i++) {
            candidates->ranked[i].row = (uint32_t)(first_row + row);
            if (!add_match(search, candidates->ranked[i]))
                return false;
        }
    }
    return true;
}

/* ---------- pairs, by their positions in A and B ---------- */

static bool test_threshold(struct search *search, size_t in_a, size_t in_b)
{
    const struct filter_side *a = &search->filter.sides[BLOCK_A],
                             *b = &search->filter.sides[BLOCK_B];
    const uint32_t row = a->indices[in_a], column = b->indices[in_b];
    const double score = exact_score(search->block, a->rows[in_a], b->rows[in_b]);

    if (score < search->block->search.threshold)
        return true;
    if (search->block->symmetric && row > column)
        return add_match(search, (struct match){column, row, score});
    return add_match(search, (struct match){row, column, score});
}

static void offer(const struct search *search, size_t in_a, size_t in_b, float upper_key)
{
    if (upper_key >= search->candidates[BLOCK_A].limits[in_a])
        candidates_add(&search->candidates[BLOCK_A], in_a, in_b, upper_key);
    if (search->of_b && upper_key >= search->of_b->limits[in_b])
        candidates_add(search->of_b, in_b, in_a, upper_key);
}

static bool scan_row(struct search *search, size_t in_a, struct filter_band b,
                     const float *products)
{
    const struct filter_side *sides = search->filter.sides;
    const bool has_top = search->block->search.top > 0;
    struct filter_line line = {.bias = sides[BLOCK_A].biases[in_a],
                               .limit = search->threshold_key,
                               .count = b.count,
                               .products = products,
                               .biases = sides[BLOCK_B].biases + b.first,
                               .limits = search->of_b ? search->of_b->limits + b.first
                                                      : search->no_limits};
    uint8_t marks[FILTER_BAND];

    if (has_top) {
        candidates_seed(&search->candidates[BLOCK_A], in_a, &line, b.first);
        line.limit = search->candidates[BLOCK_A].limits[in_a];
    }
    filter_mark(&line, marks);
    for (size_t i = 0; i < b.count; i++) {
        const uint8_t *marked = marks[i] ? &marks[i] : memchr(&marks[i], 1, b.count - i);

        if (!marked)
            break;
        i = (size_t)(marked - marks);
        if (has_top)
            offer(search, in_a, b.first + i, filter_upper_key(&line, i));
        else if (!test_threshold(search, in_a, b.first + i))
            return false;
    }
    return true;
}

static bool scan_bands(struct search *search, struct filter_band a, struct filter_band b)
{
    const bool is_diagonal = search->block->symmetric && a.first == b.first;

    if (!filter_multiply(&search->filter, a, b))
        return give_up(search, MATCHES_FAILED_CHECK);
    for (size_t row = 0; row < a.count; row++) {
        const size_t skipped = is_diagonal ? row + 1 : 0;
        const struct filter_band rest = {b.first + skipped, b.count - skipped};

        if (is_cancelled(search) || !scan_row(search, a.first + row, rest,
                                              search->filter.products + row * b.count + skipped))
            return false;
    }
    return true;
}

static struct filter_band band_at(size_t first, size_t end)
{
    return (struct filter_band){first, end - first < FILTER_BAND ? end - first : FILTER_BAND};
}

static bool scan(struct search *search)
{
    const struct block *block = search->block;

    for (size_t in_b = 0; in_b < block->n; in_b += FILTER_BAND) {
        const struct filter_band b = band_at(in_b, block->n);
        const size_t a_end = block->symmetric ? b.first + b.count : block->m;

        filter_load(&search->filter, b);
        for (size_t in_a = 0; in_a < a_end; in_a += FILTER_BAND)
            if (!scan_bands(search, band_at(in_a, a_end), b))
                return false;
    }
    return true;
}

static void find_best(struct search *search)
{
    const struct block *block = search->block;
    const float *bounds = matches_bounds_count(block) > 0 ? search->task->bounds : NULL;

    candidates_start(&search->candidates[BLOCK_A], bounds);
    if (block->mirrored)
        candidates_start(&search->candidates[BLOCK_B], bounds ? bounds + block->m : NULL);
    if (scan(search) && add_best(search, BLOCK_A) && block->mirrored)
        add_best(search, BLOCK_B);
}

bool search_tile(struct scratch *scratch, const struct block *block, const void *const operands[2],
                 struct search_task *task)
{
    struct scratch_layout layout = {.memory = scratch_reserve(scratch, scratch_len(block))};
    struct search search = {.block = block, .task = task};

    if (!layout.memory || !resize_list(task, FIRST_CAPACITY))
        return false;
    *task->list = (struct match_list){.status = MATCHES_COMPLETE};
    lay_out(&search, &layout);
    filter_start(&search.filter, operands);
    search.threshold_key = filter_key_of(&search.filter, block->search.threshold);
    for (size_t i = 0; i < FILTER_BAND; i++)
        search.no_limits[i] = INFINITY;
    if (block->search.top > 0)
        find_best(&search);
    else
        scan(&search);
    return !search.lacks_memory && !is_cancelled(&search);
}
