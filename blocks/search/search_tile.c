/* SPDX-License-Identifier: MIT */
#include <blocks/search/search_tile.h>

#include <blocks/matrix_device.h>
#include <blocks/search/candidates.h>
#include <blocks/search/cluster_search.h>
#include <blocks/search/device_screen.h>
#include <blocks/search/few_rows.h>
#include <blocks/search/search_method.h>
#include <blocks/search/zero_ties.h>

#include <float.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { FIRST_CAPACITY = 256, HITS_MAX = 64, TIED_ROWS_MIN = 8 };

/* A pair that the filter has marked, by its positions. */
struct hit {
    double score; /* NaN: not yet known */
    float upper_key;
    uint32_t in_a, in_b;
};

struct search {
    const struct block *block;
    struct search_task *task;
    bool lacks_memory, has_lost_device;
    struct search_filter filter;
    struct cluster_search clusters;
    struct zero_ties zero_ties;
    struct device_rows device_rows;

    /* With `top`.  The rows of B have candidates only if they are rows of A too. */
    struct candidates candidates[2];
    struct candidates *of_b; /* NULL: they have none */
    uint32_t *positions;     /* (max(m, n)), by index */

    float *limits[2];             /* by side and position; NULL: the rows of B have none */
    float no_limits[FILTER_BAND]; /* infinite */

    /* These need their scores at once, and wait only to be scored together. */
    size_t hit_count;
    struct hit hits[HITS_MAX];
    struct scored_pair hit_pairs[HITS_MAX];
};

/* The scan starts after the search of the clusters, so their arrays share memory. */
static void lay_out_scan(struct search *search, struct scratch_layout *layout)
{
    const struct block *block = search->block;

    zero_ties_lay_out(&search->zero_ties, &search->filter, layout);
    if (block->search.top == 0) {
        search->limits[BLOCK_A] = filter_take_floats(layout, block->m);
        return;
    }
    search->positions =
        scratch_take(layout, block->m > block->n ? block->m : block->n, sizeof(uint32_t));
    candidates_lay_out(&search->candidates[BLOCK_A], &search->filter, BLOCK_A, layout);
    if (block->mirrored)
        candidates_lay_out(&search->candidates[BLOCK_B], &search->filter, BLOCK_B, layout);
    if (block->mirrored || block->symmetric)
        search->of_b = &search->candidates[block->mirrored ? BLOCK_B : BLOCK_A];
    search->limits[BLOCK_A] = search->candidates[BLOCK_A].limits;
    search->limits[BLOCK_B] = search->of_b ? search->of_b->limits : NULL;
}

static size_t scratch_len(const struct block *block)
{
    struct search search = {.block = block};
    struct scratch_layout layout = {.memory = NULL};

    filter_lay_out(&search.filter, block, &layout);
    const size_t with_clusters = cluster_search_lay_out(&search.clusters, &search.filter, &layout);
    lay_out_scan(&search, &layout);
    return layout.len > with_clusters ? layout.len : with_clusters;
}

size_t search_thread_len(const struct block *block)
{
    const size_t pinned_len = block->has_device ? device_screen_len(block) : 0;

    return scratch_len(block) + block_widened_len(block) + matches_top_len(block) + pinned_len;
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

/* Merges the row's best among the loose rows with its best in the clusters.  The latter have waited
 * in the list, at `top` places for each row, so this overwrites none of a later row. */
static bool add_row(struct search *search, size_t row, const struct match *loose,
                    size_t loose_count)
{
    const size_t clustered_count = cluster_search_rank(&search->clusters, row);
    const struct match *clustered = search->clusters.ranked;
    const size_t top = search->block->search.top;
    size_t in_loose = 0, in_clustered = 0;

    for (size_t rank = 0; rank < top && rank < loose_count + clustered_count; rank++) {
        const bool is_clustered =
            in_clustered < clustered_count &&
            (in_loose == loose_count || match_is_better(clustered[in_clustered], loose[in_loose]));
        struct match match = is_clustered ? clustered[in_clustered++] : loose[in_loose++];

        match.row = (uint32_t)row;
        if (!add_match(search, match))
            return false;
    }
    return true;
}

static bool add_best(struct search *search, enum block_side side)
{
    const struct candidates *candidates = &search->candidates[side];
    const size_t rows = candidates->own->count, first_row = side == BLOCK_A ? 0 : search->block->m;

    candidates_score(candidates, search->task->is_cancelled);
    for (size_t position = 0; position < rows; position++)
        search->positions[candidates->own->indices[position]] = (uint32_t)position;
    for (size_t row = 0; row < rows; row++) {
        if (is_cancelled(search))
            return false;
        const size_t count = candidates_rank(candidates, search->positions[row]);

        if (!add_row(search, first_row + row, candidates->ranked, count))
            return false;
    }
    return true;
}

/* For a pair that reaches the threshold.  The context is the search. */
static bool add_pair(void *context, struct match match)
{
    struct search *search = context;

    if (search->block->symmetric && match.row > match.column)
        return add_match(search, (struct match){match.column, match.row, match.score});
    return add_match(search, match);
}

/* ---------- pairs, by their positions in A and B ---------- */

/* Only a loose row may become a match here.  The others have been offered already. */
static inline bool is_loose(const struct search *search, enum block_side side, size_t position)
{
    return position < search->filter.sides[side].loose_count;
}

static bool test_threshold(struct search *search, struct hit hit)
{
    const struct filter_side *sides = search->filter.sides;
    const uint32_t row = sides[BLOCK_A].indices[hit.in_a],
                   column = sides[BLOCK_B].indices[hit.in_b];

    return hit.score < search->block->search.threshold ||
           add_pair(search, (struct match){row, column, hit.score});
}

static inline void offer(struct search *search, struct hit hit)
{
    struct candidate candidate = {hit.score, hit.upper_key, hit.in_b};

    if (hit.upper_key >= search->limits[BLOCK_A][hit.in_a] && is_loose(search, BLOCK_B, hit.in_b))
        candidates_add(&search->candidates[BLOCK_A], hit.in_a, candidate);
    candidate.position = hit.in_a;
    if (search->of_b && hit.upper_key >= search->limits[BLOCK_B][hit.in_b] &&
        is_loose(search, BLOCK_A, hit.in_a))
        candidates_add(search->of_b, hit.in_b, candidate);
}

static bool score_hits(struct search *search)
{
    const size_t count = search->hit_count;

    search->hit_count = 0;
    exact_score_pairs(search->block, search->hit_pairs, count);
    for (size_t i = 0; search->zero_ties.is_enough && i < count; i++)
        search->hits[i].upper_key = filter_key_of(&search->filter, search->hits[i].score);
    for (size_t i = 0; i < count; i++) {
        if (search->block->search.top > 0)
            offer(search, search->hits[i]);
        else if (!test_threshold(search, search->hits[i]))
            return false;
    }
    return true;
}

static bool add_hit(struct search *search, struct hit hit)
{
    const struct filter_side *sides = search->filter.sides;
    const size_t idx = search->hit_count++;

    search->hits[idx] = hit;
    search->hit_pairs[idx] = (struct scored_pair){
        &sides[BLOCK_A].rows[hit.in_a], &sides[BLOCK_B].rows[hit.in_b], &search->hits[idx].score};
    return search->hit_count < HITS_MAX || score_hits(search);
}

static inline bool needs_scores_now(const struct search *search, size_t in_a)
{
    return search->block->search.top == 0 || search->zero_ties.is_enough ||
           candidates_need_scores(&search->candidates[BLOCK_A], in_a);
}

/* The line starts at the position `first`.  Only its pairs from `skipped` on count. */
static bool visit_marks(struct search *search, size_t in_a, const struct filter_line *line,
                        size_t first, size_t skipped, const uint64_t *marks)
{
    const bool needs_scores = needs_scores_now(search, in_a);
    unsigned words = 0; /* a bit for each that has a mark, which saves mispredicted branches */
    uint64_t needed[FILTER_MARK_WORDS];

    if (search->zero_ties.is_used) {
        zero_ties_unmark(&search->zero_ties, in_a, (struct filter_band){first, line->count}, marks,
                         needed);
        marks = needed;
    }
    for (size_t word = skipped / 64; 64 * word < line->count; word++)
        words |= (unsigned)(marks[word] != 0) << word;
    for (; words; words &= words - 1) {
        const size_t word = (size_t)__builtin_ctz(words);

        for (uint64_t bits = marks[word]; bits; bits &= bits - 1) {
            const size_t i = 64 * word + (size_t)__builtin_ctzll(bits);

            if (i < skipped || i >= line->count)
                continue;
            const struct hit hit = {(double)NAN, filter_upper_key(line, i), (uint32_t)in_a,
                                    (uint32_t)(first + i)};
            if (!needs_scores)
                offer(search, hit);
            else if (!add_hit(search, hit))
                return false;
        }
    }
    return true;
}

/* The limits of A's rows from `in_a` on, for their pairs with this band. */
static const float *limits_of_a(const struct search *search, size_t in_a, struct filter_band b)
{
    return is_loose(search, BLOCK_B, b.first) ? search->limits[BLOCK_A] + in_a : search->no_limits;
}

/* The limits of the band's rows for their pairs with this row.  NULL: they collect none. */
static const float *limits_of_b(const struct search *search, size_t in_a, struct filter_band b)
{
    return search->of_b && is_loose(search, BLOCK_A, in_a) ? search->limits[BLOCK_B] + b.first
                                                           : NULL;
}

static struct filter_line line_of(const struct search *search, size_t in_a, struct filter_band b,
                                  const float *products)
{
    const struct filter_side *sides = search->filter.sides;
    const float *limits = limits_of_b(search, in_a, b);

    return (struct filter_line){.bias = sides[BLOCK_A].biases[in_a],
                                .limit = *limits_of_a(search, in_a, b),
                                .count = b.count,
                                .products = products,
                                .biases = sides[BLOCK_B].biases + b.first,
                                .limits = limits ? limits : search->no_limits};
}

/* If most rows so far have ties, so will the rest.  Scoring each pair at once then serves both of
 * its rows. */
static void foresee_ties(struct search *search, size_t in_a, struct filter_band b)
{
    const size_t tied_count = search->candidates[BLOCK_A].tied_count;
    const size_t seen_count = b.first == 0 ? in_a : search->block->m;

    if (tied_count < TIED_ROWS_MIN || 2 * tied_count < seen_count || !search->of_b)
        return;
    candidates_expect_ties(&search->candidates[BLOCK_A]);
    candidates_expect_ties(search->of_b);
}

/* In a symmetric tile, a row of the band itself meets only the later ones. */
static size_t skipped_in(const struct search *search, size_t in_a, struct filter_band b)
{
    return search->block->symmetric && in_a < b.first + b.count ? in_a - b.first + 1 : 0;
}

/* `marks` are those of a kernel, or NULL.  A row without a limit has all its products either way.
 */
static bool scan_row(struct search *search, size_t in_a, struct filter_band b,
                     const float *products, const uint64_t *marks)
{
    const size_t skipped = skipped_in(search, in_a, b);
    const struct filter_band rest = {b.first + skipped, b.count - skipped};
    struct filter_line line = line_of(search, in_a, b, products);
    const bool needs_seed = search->block->search.top > 0 && line.limit < -FLT_MAX;
    uint64_t new_marks[FILTER_MARK_WORDS];

    foresee_ties(search, in_a, b);
    if (marks && !needs_seed)
        return visit_marks(search, in_a, &line, b.first, skipped, marks);
    line = line_of(search, in_a, rest, products + skipped);
    if (needs_seed) {
        candidates_seed(&search->candidates[BLOCK_A], in_a, &line, rest.first);
        line.limit = search->limits[BLOCK_A][in_a];
    }
    if (!filter_mark(&line, new_marks))
        return true;
    if (search->filter.is_in_place)
        filter_list_marked(&search->filter, rest, new_marks);
    return visit_marks(search, in_a, &line, rest.first, 0, new_marks);
}

static bool scan_strip(struct search *search, struct filter_band a, struct filter_band b)
{
    const struct search_filter *filter = &search->filter;
    const size_t stride = screen_padded(b.count);
    const float *const limits[] = {limits_of_a(search, a.first, b),
                                   limits_of_b(search, a.first, b)};
    const unsigned marked_rows = filter_screen(filter, a.first, b, limits) & ((1U << a.count) - 1);

    for (unsigned rows = marked_rows; rows; rows &= rows - 1) {
        const size_t row = (size_t)__builtin_ctz(rows);

        if (!scan_row(search, a.first + row, b, filter->products + row * stride,
                      filter->marks + row * stride / 64))
            return false;
    }
    return !is_cancelled(search);
}

/* Without products, every pair has a mark, and an infinite key until it is scored. */
static bool scan_unfiltered(struct search *search, struct filter_band a, struct filter_band b)
{
    uint64_t marks[FILTER_MARK_WORDS];

    memset(marks, 0xff, sizeof marks);
    for (size_t in_a = a.first; in_a < a.first + a.count; in_a++) {
        const struct filter_line line = line_of(search, in_a, b, search->no_limits);

        if (!visit_marks(search, in_a, &line, b.first, skipped_in(search, in_a, b), marks))
            return false;
    }
    return !is_cancelled(search);
}

static bool scan_bands(struct search *search, struct filter_band a, struct filter_band b)
{
    struct search_filter *filter = &search->filter;

    if (search->zero_ties.is_enough)
        return scan_unfiltered(search, a, b);
    if (filter->method.kernel)
        return scan_strip(search, a, b);
    if (!filter_multiply(filter, a, b))
        return give_up(search, MATCHES_FAILED_CHECK);
    for (size_t row = 0; row < a.count; row++)
        if (is_cancelled(search) ||
            !scan_row(search, a.first + row, b, filter->products + row * b.count, NULL))
            return false;
    return true;
}

static struct filter_band band_at(const struct search_filter *filter, enum block_side side,
                                  size_t first, size_t end)
{
    const size_t left = end - first;

    return (struct filter_band){first, left < filter->bands[side] ? left : filter->bands[side]};
}

/* A symmetric tile pairs each band with itself and the later rows, so that these all get a seed
 * from the first band. */
static bool scan_part(struct search *search, size_t a_end, size_t b_first, size_t b_end)
{
    const struct search_filter *filter = &search->filter;

    for (size_t in_b = b_first; in_b < b_end; in_b += filter->bands[BLOCK_B]) {
        const struct filter_band b = band_at(filter, BLOCK_B, in_b, b_end);

        if (!search->zero_ties.is_enough)
            filter_load(filter, b);
        zero_ties_load(&search->zero_ties, b);
        for (size_t in_a = search->block->symmetric ? in_b : 0; in_a < a_end;
             in_a += filter->bands[BLOCK_A])
            if (!scan_bands(search, band_at(filter, BLOCK_A, in_a, a_end), b))
                return false;
    }
    return true;
}

/* The context is the search. */
static bool take_device_hits(void *context, const struct nn_screen_hit *hits, size_t count)
{
    struct search *search = context;

    for (const struct nn_screen_hit *found = hits; found < hits + count; found++) {
        const struct hit hit = {(double)NAN, found->key, found->rows[BLOCK_A],
                                found->rows[BLOCK_B]};

        if (!needs_scores_now(search, hit.in_a))
            offer(search, hit);
        else if (!add_hit(search, hit))
            return false;
    }
    return !is_cancelled(search);
}

static bool scan_on_device(struct search *search, struct filter_method method)
{
    const enum device_screen_status status = device_screen_run(
        &(struct device_search){.device = search->task->device,
                                .rows = &search->device_rows,
                                .filter = &search->filter,
                                .method = method,
                                .limits = {search->limits[BLOCK_A], search->limits[BLOCK_B]},
                                .take_hits = take_device_hits,
                                .context = search});

    search->has_lost_device = status == DEVICE_SCREEN_FAILED;
    if (status == DEVICE_SCREEN_FAILED_CHECK)
        return give_up(search, MATCHES_FAILED_CHECK);
    return status == DEVICE_SCREEN_OK && score_hits(search);
}

/* Visits the pairs that the search of the clusters has left. */
static bool scan(struct search *search)
{
    const struct block *block = search->block;
    struct search_filter *filter = &search->filter;
    const float *const limits[] = {search->limits[BLOCK_A], search->limits[BLOCK_B]};
    const size_t loose_a = filter->sides[BLOCK_A].loose_count;
    const size_t loose_b = filter->sides[BLOCK_B].loose_count;
    const size_t a_end = block->symmetric && block->search.top == 0 ? loose_a : block->m;
    const bool b_needs_a = block->mirrored && search->of_b && loose_a > 0;

    if (loose_b == 0 && !b_needs_a)
        return true;
    zero_ties_start(&search->zero_ties);
    filter->may_use_device &= !search->zero_ties.is_used;
    if (!search->zero_ties.is_enough) {
        const struct filter_method method = search_method_choose(filter, limits);

        if (method.is_on_device)
            return scan_on_device(search, method);
        filter_prepare(filter, method);
    }
    return scan_part(search, a_end, 0, loose_b) &&
           (!b_needs_a || scan_part(search, loose_a, loose_b, block->n)) && score_hits(search);
}

static void find_within(struct search *search)
{
    const float key = filter_key_of(&search->filter, search->block->search.threshold);

    for (size_t position = 0; position < search->block->m; position++)
        search->limits[BLOCK_A][position] = key;
    scan(search);
}

static void find_best(struct search *search)
{
    const struct block *block = search->block;
    const float *bounds = cluster_search_bounds(&search->clusters, search->task->bounds);

    candidates_start(&search->candidates[BLOCK_A], bounds);
    if (block->mirrored)
        candidates_start(&search->candidates[BLOCK_B], bounds ? bounds + block->m : NULL);
    if (scan(search) && add_best(search, BLOCK_A) && block->mirrored)
        add_best(search, BLOCK_B);
}

/* Returns whether the tile has clusters.  Only converted rows show them, so a tile that may have
 * some looks for them before it takes its rows as they are. */
static bool start_filter(struct search *search, const void *const operands[2])
{
    struct search_filter *filter = &search->filter;
    const bool may_have_clusters = cluster_search_suits(search->block);

    if (!may_have_clusters && filter_start_in_place(filter, operands))
        return false;
    filter_start(filter, operands);
    if (filter->may_use_device)
        device_rows_share_frame(&search->device_rows, filter);
    if (cluster_search_find(&search->clusters))
        return true;
    if (may_have_clusters)
        filter_start_in_place(filter, operands);
    return false;
}

static bool search_clusters(struct search *search)
{
    const struct block *block = search->block;
    struct search_task *task = search->task;
    const float *bounds = matches_bounds_count(block) > 0 ? task->bounds : NULL;
    const size_t places = matches_rows(block) * block->search.top;
    const struct cluster_output output = {add_pair, search, task->is_cancelled};

    if (places > task->capacity && !resize_list(task, places)) {
        search->lacks_memory = true;
        return false;
    }
    const enum cluster_status status =
        cluster_search_run(&search->clusters, bounds, task->list->all, output);
    if (status == CLUSTER_FAILED_CHECK)
        return give_up(search, MATCHES_FAILED_CHECK);
    return status == CLUSTER_OK;
}

static void search_loose_rows(struct search *search, struct scratch_layout *layout)
{
    lay_out_scan(search, layout);
    for (size_t i = 0; i < FILTER_BAND; i++)
        search->no_limits[i] = INFINITY;
    if (search->block->search.top > 0)
        find_best(search);
    else
        find_within(search);
}

static bool search_few_rows(struct scratch *scratch, const struct block *block,
                            const void *const operands[2], struct search_task *task)
{
    void *memory = scratch_reserve(scratch, few_rows_scratch_len(block));

    if (!memory || !resize_list(task, matches_top_len(block) / sizeof(struct match)))
        return false;
    *task->list = (struct match_list){.status = MATCHES_COMPLETE};
    few_rows_search(memory, block, operands, task);
    return true;
}

/* The candidates of a device rest on its margins, so the CPU cannot continue from them.  It starts
 * again, and repeats any matches that have been flushed. */
static bool search_many_rows(struct scratch *scratch, const struct block *block,
                             const void *const operands[2], struct search_task *task,
                             bool may_use_device)
{
    struct scratch_layout layout = {.memory = scratch_reserve(scratch, scratch_len(block))};
    struct search search = {.block = block, .task = task, .device_rows.task = task};

    if (!layout.memory || !resize_list(task, FIRST_CAPACITY))
        return false;
    *task->list = (struct match_list){.status = MATCHES_COMPLETE};
    filter_lay_out(&search.filter, block, &layout);
    search.filter.may_use_device = may_use_device;
    cluster_search_lay_out(&search.clusters, &search.filter, &layout);
    const bool has_clusters = start_filter(&search, operands);
    if (!has_clusters || search_clusters(&search))
        search_loose_rows(&search, &layout);
    if (search.has_lost_device)
        return search_many_rows(scratch, block, operands, task, false);
    task->has_usual_rows = search.filter.in_place.usual_count == block->n;
    return !search.lacks_memory && !is_cancelled(&search);
}

bool search_tile(struct scratch *scratch, const struct block *block, const void *const operands[2],
                 struct search_task *task)
{
    if (few_rows_suit(block))
        return search_few_rows(scratch, block, operands, task);
    const bool may_use_device = device_screen_suits(block) && matrix_device_searches(task->device);

    return search_many_rows(scratch, block, operands, task, may_use_device);
}
