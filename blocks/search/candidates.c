/* SPDX-License-Identifier: MIT */
#include <blocks/search/candidates.h>

#include <blocks/search/rough_score.h>
#include <cluster/util/numbers.h>

#include <math.h>

enum {
    SPARE = 12,
    PREFETCH_ROWS = 3,
    PREFETCHED_MAX = 24, /* candidates of one list */
    BATCH_MAX = 128,
    DOUBTFUL_MAX = 128,
    SCREENED_SPARE_MAX = 40, /* further places for the wider margins of 8 bits */
    PART_LEN = 320 << 10,    /* of the other side's rows, which stay in the L2 cache */
    LONG_ROW_VALUES = 512,   /* the CPU's own prefetching follows such a row */
    SHARING_MIN = 3          /* scores for each row that is fetched, from which parts are faster */
};

/* An actual error is a small part of the margins, so a key is rarely further below its upper bound
 * than this many of them.  It is never further than two. */
static const float likely_margins = 1.125F;

/* A full list may have to be scored.  For long rows that costs so much that a list had better wait
 * for good matches, in as much memory as the row takes.  A device's tile has too many rows for
 * that. */
static size_t screened_spare(const struct block *block)
{
    if (!filter_may_screen(block))
        return 0;
    if (block->k >= LONG_ROW_VALUES && !block->has_device)
        return block->k * sizeof(float) / sizeof(struct candidate);
    return min(4 * (size_t)block->search.top, SCREENED_SPARE_MAX);
}

void candidates_lay_out(struct candidates *candidates, const struct search_filter *filter,
                        enum block_side side, struct scratch_layout *layout)
{
    const struct block *block = filter->block;
    const size_t rows = filter->sides[side].count, columns = filter->sides[!side].count;
    const size_t top = block->search.top;
    const size_t capacity = min(2 * top + SPARE + screened_spare(block), columns);

    *candidates = (struct candidates){.filter = filter, .appended_max = top > 1 ? capacity : 0};
    candidates->own = &filter->sides[side];
    candidates->other = &filter->sides[!side];
    candidates->capacity = capacity;
    candidates->limits = filter_take_floats(layout, rows);
    candidates->lists = scratch_take(layout, rows, sizeof *candidates->lists);
    candidates->keys = scratch_take(layout, capacity, sizeof *candidates->keys);
    candidates->sorted = scratch_take(layout, 2 * capacity, sizeof *candidates->sorted);
    candidates->ranked = scratch_take(layout, capacity, sizeof *candidates->ranked);
    candidates->all = scratch_take(layout, rows * capacity, sizeof *candidates->all);
}

void candidates_start(const struct candidates *candidates, const float *bounds)
{
    for (size_t position = 0; position < candidates->own->count; position++) {
        const float bound = bounds ? bounds[candidates->own->indices[position]] : -INFINITY;

        candidates->lists[position] = (struct candidate_list){.bound = bound};
        candidates->limits[position] =
            bound > -INFINITY ? filter_key_of(candidates->filter, (double)bound) : bound;
    }
}

/* Moves the keys above the pivot, and optionally those equal to it, to the front, without a branch
 * that depends on them.  Returns their number. */
static inline size_t partition(float *keys, size_t count, float pivot, bool takes_equal)
{
    size_t taken = 0;

    for (size_t i = 0; i < count; i++) {
        const float key = keys[i];

        keys[i] = keys[taken];
        keys[taken] = key;
        taken += takes_equal ? key >= pivot : key > pivot;
    }
    return taken;
}

/* Quickselect. */
float candidates_key_of_rank(float *keys, size_t count, size_t rank)
{
    for (;;) {
        const float pivot = keys[count / 2];
        const size_t above = partition(keys, count, pivot, false);

        if (rank < above) {
            count = above;
            continue;
        }
        const size_t reaching = above + partition(keys + above, count - above, pivot, true);
        if (rank < reaching)
            return pivot;
        keys += reaching;
        count -= reaching;
        rank -= reaching;
    }
}

static void raise_limit(const struct candidates *candidates, size_t position, float key)
{
    if (key > candidates->limits[position])
        candidates->limits[position] = key;
}

static struct candidate *list_at(const struct candidates *candidates, size_t position)
{
    return candidates->all + position * candidates->capacity;
}

static inline float lowered_key(const struct candidates *candidates, size_t position,
                                const struct candidate *candidate, float margin_count)
{
    const float margins =
        candidates->own->margins[position] + candidates->other->margins[candidate->position];
    const float key = candidate->upper_key - margin_count * margins;

    return key > -INFINITY ? key : -INFINITY; /* an infinite margin gives a NaN */
}

/* The top-th highest lowered key, if there are more candidates than that, but at least the limit.
 */
static float last_key(const struct candidates *candidates, size_t position, float margin_count)
{
    const struct candidate *all = list_at(candidates, position);
    const size_t top = candidates->filter->block->search.top,
                 count = candidates->lists[position].count;
    const float limit = candidates->limits[position];
    size_t above = 0;

    if (count <= top)
        return -INFINITY;
    for (size_t i = 0; i < count; i++) {
        const float key = lowered_key(candidates, position, &all[i], margin_count);

        candidates->keys[above] = key;
        above += key > limit;
    }
    return above < top ? limit : candidates_key_of_rank(candidates->keys, above, top - 1);
}

static void drop_beaten(const struct candidates *candidates, size_t position)
{
    struct candidate *all = list_at(candidates, position);
    const size_t count = candidates->lists[position].count;
    const float limit = candidates->limits[position];
    uint32_t kept = 0;

    for (size_t i = 0; i < count; i++) {
        const struct candidate candidate = all[i];

        all[kept] = candidate;
        kept += candidate.upper_key >= limit;
    }
    candidates->lists[position].count = kept;
}

/* Removes the candidates that `top` others are certain to beat. */
static void prune(const struct candidates *candidates, size_t position)
{
    if (candidates->filter->block->search.top > 1)
        raise_limit(candidates, position, last_key(candidates, position, 2));
    drop_beaten(candidates, position);
}

/* Candidates that wait for their scores.  Only the count needs a first value. */
struct batch {
    size_t count;
    struct scored_pair pairs[BATCH_MAX];
};

static void score_batch(const struct candidates *candidates, struct batch *batch)
{
    if (batch->count > 0)
        exact_score_pairs(candidates->filter->block, batch->pairs, batch->count);
    batch->count = 0;
}

/* Returns whether the candidate was added, which it is if it has no score and reaches the key. */
static inline bool add_to_batch(const struct candidates *candidates, struct batch *batch,
                                size_t position, struct candidate *candidate, float key)
{
    const bool is_added = (isnan(candidate->score) != 0) & (candidate->upper_key >= key);

    batch->pairs[batch->count] =
        (struct scored_pair){&candidates->own->rows[position],
                             &candidates->other->rows[candidate->position], &candidate->score};
    batch->count += is_added;
    if (batch->count == BATCH_MAX)
        score_batch(candidates, batch);
    return is_added;
}

/* false: all of those candidates had their scores. */
static bool score_reaching(const struct candidates *candidates, size_t position, float key)
{
    struct candidate *all = list_at(candidates, position);
    struct batch batch;
    bool has_new = false;

    batch.count = 0;
    for (size_t i = 0; i < candidates->lists[position].count; i++)
        has_new |= add_to_batch(candidates, &batch, position, &all[i], key);
    score_batch(candidates, &batch);
    return has_new;
}

static struct match match_of(const struct candidates *candidates, struct candidate candidate)
{
    return (struct match){.column = candidates->other->indices[candidate.position],
                          .score = candidate.score};
}

static inline bool is_worse(const struct candidates *candidates, struct candidate a,
                            struct candidate b)
{
    const uint32_t *columns = candidates->other->indices;

    return (a.score < b.score) |
           ((a.score <= b.score) & (columns[a.position] > columns[b.position]));
}

/* Overwrites a place in the row's heap, and restores the order below it. */
static void sift_down(const struct candidates *candidates, size_t position, size_t at,
                      struct candidate candidate)
{
    struct candidate *heap = list_at(candidates, position);
    const size_t count = candidates->lists[position].count;

    for (size_t child = 2 * at + 1; child < count; at = child, child = 2 * at + 1) {
        child += child + 1 < count && is_worse(candidates, heap[child + 1], heap[child]);
        if (!is_worse(candidates, heap[child], candidate))
            break;
        heap[at] = heap[child];
    }
    heap[at] = candidate;
}

static void replace_last(const struct candidates *candidates, size_t position,
                         struct candidate candidate)
{
    struct candidate_list *list = &candidates->lists[position];
    const double before = list->last.score;

    sift_down(candidates, position, 0, candidate);
    list->last = match_of(candidates, *list_at(candidates, position));
    list->is_saturated = list->last.score >= list->score_max;
    if (list->last.score > before)
        raise_limit(candidates, position, filter_key_of(candidates->filter, list->last.score));
}

static void add_to_heap(const struct candidates *candidates, size_t position,
                        struct candidate candidate)
{
    if (isnan(candidate.score))
        candidate.score = exact_score(candidates->filter->block, candidates->own->rows[position],
                                      candidates->other->rows[candidate.position]);
    if (is_worse(candidates, *list_at(candidates, position), candidate))
        replace_last(candidates, position, candidate);
}

static bool may_score_roughly(const struct candidates *candidates)
{
    return candidates->filter->method.kernel && !candidates->own->supports &&
           rough_score_suits(candidates->filter->block);
}

/* Scores the `top` likeliest candidates.  Most others fail a rough score against the worst of
 * those, and then count as scored, and as lower than any bound. */
static void rule_out_unlikely(const struct candidates *candidates, size_t position)
{
    struct candidate *all = list_at(candidates, position);
    const size_t count = candidates->lists[position].count;
    const size_t top = candidates->filter->block->search.top;
    struct scored_pair pairs[DOUBTFUL_MAX];
    float bounds[DOUBTFUL_MAX];
    size_t scored_count = 0, waiting = 0;

    score_reaching(candidates, position, last_key(candidates, position, 0));
    for (size_t i = 0; i < count; i++)
        if (!isnan(all[i].score))
            candidates->keys[scored_count++] = match_bound_of(all[i].score);
    if (scored_count < top)
        return;
    const float bound = candidates_key_of_rank(candidates->keys, scored_count, top - 1);
    for (size_t i = 0; i < count; i++) {
        pairs[waiting] =
            (struct scored_pair){&candidates->own->rows[position],
                                 &candidates->other->rows[all[i].position], &all[i].score};
        bounds[waiting] = bound;
        waiting += isnan(all[i].score) != 0;
        if (waiting == DOUBTFUL_MAX || i + 1 == count) {
            rough_score_rule_out(candidates->filter->block, pairs, bounds, waiting);
            waiting = 0;
        }
    }
}

/* Leaves at most `top` candidates, by their exact scores.  That many become a heap. */
static void break_ties(struct candidates *candidates, size_t position)
{
    const struct block *block = candidates->filter->block;
    struct candidate_list *list = &candidates->lists[position];
    struct candidate *all = list_at(candidates, position);
    const size_t top = block->search.top;
    size_t count = 0;

    if (block->k >= LONG_ROW_VALUES && may_score_roughly(candidates))
        rule_out_unlikely(candidates, position);
    score_reaching(candidates, position, -INFINITY);
    for (size_t i = 0; i < list->count; i++)
        if (all[i].score >= (double)list->bound)
            all[count++] = all[i];
    list->count = (uint32_t)min(count, top);
    if (count < top)
        return;
    list->has_ties = true;
    list->last.score = -(double)INFINITY;
    list->score_max = exact_score_max(block, candidates->own->rows[position]);
    for (size_t at = top / 2; at > 0; at--)
        sift_down(candidates, position, at, all[at]);
    replace_last(candidates, position, all[0]);
    for (size_t i = top; i < count; i++)
        add_to_heap(candidates, position, all[i]);
    candidates->tied_count += !list->is_saturated;
}

/* Each maximum belongs to a different pair, so `top` pairs reach the top-th highest. */
void candidates_seed(const struct candidates *candidates, size_t position,
                     const struct filter_line *line, size_t first)
{
    const size_t top = candidates->filter->block->search.top;
    float maxima[FILTER_GROUPS];
    size_t count = FILTER_GROUPS;

    if (candidates->limits[position] > -INFINITY || top > FILTER_GROUPS ||
        line->count < FILTER_GROUPS)
        return;
    filter_lower_maxima(line, candidates->own->margins[position],
                        candidates->other->margins + first, maxima);
    for (; count / 2 >= 2 * top - 1; count /= 2)
        for (size_t i = 0; i < count / 2; i++)
            maxima[i] = maxima[i] > maxima[count / 2 + i] ? maxima[i] : maxima[count / 2 + i];
    candidates->limits[position] =
        top == 1 ? maxima[0] : candidates_key_of_rank(maxima, count, top - 1);
}

void candidates_insert(struct candidates *candidates, size_t position, struct candidate candidate)
{
    struct candidate_list *list = &candidates->lists[position];
    const size_t top = candidates->filter->block->search.top;

    if (candidate.score < (double)list->bound)
        return;
    if (top == 1)
        raise_limit(candidates, position, lowered_key(candidates, position, &candidate, 2));
    if (!list->has_ties && candidates->expects_ties && list->count >= top) {
        break_ties(candidates, position);
    } else if (!list->has_ties && list->count == candidates->capacity) {
        prune(candidates, position);
        /* Each round must free half of the spare places, or the next would follow at once. */
        if (2 * (size_t)list->count > candidates->capacity + top)
            break_ties(candidates, position);
    }
    if (list->has_ties)
        add_to_heap(candidates, position, candidate);
    else
        list_at(candidates, position)[list->count++] = candidate;
}

void candidates_expect_ties(struct candidates *candidates)
{
    candidates->expects_ties = true;
    candidates->appended_max = 0;
}

/* In parts, each own row is fetched once for each part, and each other row once in all. */
static bool gains_by_parts(const struct candidates *candidates, size_t part_rows)
{
    const size_t parts = (candidates->other->count + part_rows - 1) / part_rows;
    const size_t fetches = parts * candidates->own->count + candidates->other->count;
    const size_t most = 3 * (size_t)candidates->filter->block->search.top / 2;
    size_t scores = 0;

    for (size_t position = 0; position < candidates->own->count; position++)
        scores += min(candidates->lists[position].count, most);
    return parts > 2 && scores >= SHARING_MIN * fetches;
}

/* Lists lie too far apart for the CPU to foresee the next. */
static void prefetch_list(const struct candidates *candidates, size_t position, size_t first)
{
    const size_t count = min(candidates->lists[position].count - first, PREFETCHED_MAX);

    exact_score_prefetch(list_at(candidates, position) + first, count * sizeof(struct candidate));
}

/* Candidates that reach their row's bound only by the margins of 8 bits.  Most fail a rough score,
 * and then count as scored, and as lower than any bound. */
struct doubtful_batch {
    size_t count;
    struct scored_pair pairs[DOUBTFUL_MAX];
    float bounds[DOUBTFUL_MAX];
};

/* Moves those that are left to the batch. */
static void test_doubtful(const struct candidates *candidates, struct doubtful_batch *doubtful,
                          struct batch *batch)
{
    rough_score_rule_out(candidates->filter->block, doubtful->pairs, doubtful->bounds,
                         doubtful->count);
    for (size_t i = 0; i < doubtful->count; i++) {
        batch->pairs[batch->count] = doubtful->pairs[i];
        batch->count += isnan(*doubtful->pairs[i].score) != 0;
        if (batch->count == BATCH_MAX)
            score_batch(candidates, batch);
    }
    doubtful->count = 0;
}

/* Adds the row's likely candidates up to the position `end` to one of the batches.  Which one
 * cannot be predicted, so each is written to both. */
static void divide_part(const struct candidates *candidates, size_t position, size_t end,
                        struct doubtful_batch *doubtful, struct batch *batch)
{
    struct candidate_list *list = &candidates->lists[position];
    struct candidate *all = list_at(candidates, position);
    const struct scored_row *row = &candidates->own->rows[position];
    const float *other_margins = candidates->other->margins;
    const float bound = list->bound, likely_key = list->likely_key;
    const float doubtful_key =
        filter_key_of(candidates->filter, (double)bound) + candidates->own->margins[position];
    uint32_t visited = list->visited;

    for (; visited < list->count && all[visited].position < end; visited++) {
        struct candidate *candidate = &all[visited];
        const struct scored_row *other = &candidates->other->rows[candidate->position];
        const bool is_added = (isnan(candidate->score) != 0) & (candidate->upper_key >= likely_key);
        const bool is_doubtful =
            candidate->upper_key - other_margins[candidate->position] < doubtful_key;

        batch->pairs[batch->count] = (struct scored_pair){row, other, &candidate->score};
        doubtful->pairs[doubtful->count] = (struct scored_pair){row, other, &candidate->score};
        doubtful->bounds[doubtful->count] = bound;
        batch->count += is_added & !is_doubtful;
        doubtful->count += is_added & is_doubtful;
        if (batch->count == BATCH_MAX)
            score_batch(candidates, batch);
        if (doubtful->count == DOUBTFUL_MAX)
            test_doubtful(candidates, doubtful, batch);
    }
    list->visited = visited;
}

/* A list is nearly in the order of its positions, and the last part takes all that is left. */
void candidates_score(const struct candidates *candidates, const _Atomic bool *is_cancelled)
{
    const struct block *block = candidates->filter->block;
    const size_t rows = candidates->own->count, columns = candidates->other->count;
    const size_t cached_rows = PART_LEN / (block->k * block_item(block)) + 1;
    const size_t part_rows = gains_by_parts(candidates, cached_rows) ? cached_rows : columns;
    const bool is_quick_to_read = part_rows < columns || block->k >= LONG_ROW_VALUES;
    const bool scores_roughly = is_quick_to_read && may_score_roughly(candidates);
    struct doubtful_batch doubtful = {.count = 0};
    struct batch batch = {.count = 0};

    for (size_t end = part_rows; end < columns + part_rows; end += part_rows) {
        for (size_t position = 0; position < rows && !(is_cancelled && *is_cancelled); position++) {
            struct candidate_list *list = &candidates->lists[position];
            struct candidate *all = list_at(candidates, position);
            const size_t later = min(position + PREFETCH_ROWS, rows - 1);

            prefetch_list(candidates, later, candidates->lists[later].visited);
            if (end == part_rows)
                list->likely_key = last_key(candidates, position, likely_margins);
            if (scores_roughly && list->bound > -INFINITY) {
                divide_part(candidates, position, end, &doubtful, &batch);
                continue;
            }
            for (; list->visited < list->count && all[list->visited].position < end;
                 list->visited++)
                add_to_batch(candidates, &batch, position, &all[list->visited], list->likely_key);
        }
    }
    test_doubtful(candidates, &doubtful, &batch);
    score_batch(candidates, &batch);
}

/* Ranks at most `top` of the candidates that have a score which reaches the row's bound. */
static size_t rank_scored(const struct candidates *candidates, size_t position)
{
    const struct block *block = candidates->filter->block;
    const struct candidate_list *list = &candidates->lists[position];
    const struct candidate *all = list_at(candidates, position);
    struct key *sorted = candidates->sorted;
    size_t count = 0;

    for (size_t i = 0; i < list->count; i++) {
        const struct match match = match_of(candidates, all[i]);

        sorted[count] = (struct key){.high = key_half_of(match.score), .low = ~match.column};
        count += match.score >= (double)list->bound;
    }
    keys_sort(sorted, sorted + count, count);
    const size_t ranked_count = count < block->search.top ? count : block->search.top;
    for (size_t i = 0; i < ranked_count; i++) {
        const struct key key = sorted[count - 1 - i];

        candidates->ranked[i] =
            (struct match){.column = ~(uint32_t)key.low, .score = key_score(key)};
    }
    return ranked_count;
}

/* The top-th best of the likely candidates nearly always rules out the rest. */
size_t candidates_rank(const struct candidates *candidates, size_t position)
{
    const size_t top = candidates->filter->block->search.top;
    const struct candidate_list *list = &candidates->lists[position];
    const float likely_key = list->likely_key;

    if (list->count == 0)
        return 0;
    if (list->count == 1) {
        candidates->ranked[0] = match_of(candidates, *list_at(candidates, position));
        return candidates->ranked[0].score >= (double)list->bound;
    }
    const size_t count = rank_scored(candidates, position);
    if (count == top && candidates->limits[position] < likely_key)
        raise_limit(candidates, position,
                    filter_key_of(candidates->filter, candidates->ranked[top - 1].score));
    const float limit = candidates->limits[position];
    if (limit < likely_key && score_reaching(candidates, position, limit))
        return rank_scored(candidates, position);
    return count;
}
