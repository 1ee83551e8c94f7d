/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/call_search.h>

#include <blocks/search/few_rows.h>
#include <blocks/search/in_place.h>
#include <coordinator/dispatch/block_plan.h>
#include <coordinator/dispatch/tile_io.h>
#include <coordinator/search/match_store.h>
#include <coordinator/serve/kept_corpus.h>
#include <coordinator/serve/snapshot.h>
#include <coordinator/store/room.h>

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    STORE_FILES = 2,
    MEMORY_STORE_LEN_MAX = 256 << 10, /* a query with a result this small needs no disk */
    TILES_MAX = 1 << 23,              /* the dispatcher keeps a record of each */
    UNWATCHED_LEN_MAX = 256 << 20,    /* this much memory is surveyed in a moment */
    INLINE_SURVEY_LEN_MAX = 4 << 20,
    CHUNK_MATCHES = 1 << 15,
    /* A search of no more pairs is over soon.  An estimate of no more matches may rest on only a
     * few in the sample, and so is no reason to refuse. */
    FEW_MATCHES = 1 << 24
};

static const double estimate_margin = 1.25;

static const char too_many[] = "the matches do not fit the result";

struct watched_operand {
    struct operation *operation;
    enum block_side side;
};

struct call_search {
    struct call_operands *operands;
    struct operation *operation;
    struct operation surveyed; /* the same, but its reads fail once it is cancelled */
    struct watched_operand watched[2];
    /* Copies for the kept operands, since only the client's thread may use the regions. */
    struct region_view views[2];
    struct distinct_search distinct;
    struct matrix_io given_io[2]; /* before the search was reduced */
    enum search_form form;
    struct regions *regions;
    struct service_reply refusal; /* by `prepare` */
    struct matrix_service *service;
    int files[STORE_FILES]; /* -1: none */
    uint8_t *memory;        /* of a small store, instead of those */
    struct match_store *store;
    struct match_io store_io;
    bool is_direct; /* each tile has the final matches of its rows, so there is no store */
    /* By side.  It is surveyed after the tiles, and only if they have met something unusual. */
    bool is_surveyed_last[2];
    _Atomic bool has_bad_score;
    int err; /* the errno of finishing or reading the store */
    uint64_t capacity;
    _Atomic uint64_t added; /* matches of a threshold so far */
    struct service_found found;
};

/* ---------- on the dispatcher's threads ---------- */

static const char *add_matches(void *context, const struct match *matches, size_t count)
{
    struct call_search *search = context;
    const struct block *block = &search->operation->block;

    if (block->search.top == 0)
        search->added += distinct_search_count(&search->distinct, matches, count);
    if (search->added > search->capacity)
        return too_many;
    return search->store_io.add(search->store_io.context, matches, count);
}

static void get_bounds(void *context, uint64_t first, size_t count, float *out)
{
    const struct call_search *search = context;

    search->store_io.bounds(search->store_io.context, first, count, out);
}

static const char *write_directly(void *context, const struct match *matches, size_t count)
{
    struct call_search *search = context;
    const struct call_operand *results = search->operands->results;
    const size_t first = (size_t)matches->row * search->operation->block.search.top;
    int64_t *indices = (void *)region_part_memory(&results[CALL_OUT].part);
    double *scores = (void *)region_part_memory(&results[CALL_SCORES].part);
    const bool is_distance = search->operation->block.search.metric == SEARCH_EUCLIDEAN;
    bool are_finite = true;

    for (size_t i = 0; i < count; i++) {
        indices[first + i] = matches[i].column;
        scores[first + i] = is_distance ? fabs(matches[i].score) : matches[i].score;
        are_finite &= isfinite(matches[i].score) != 0;
    }
    if (!are_finite)
        search->has_bad_score = true;
    return NULL;
}

static void give_no_bounds(void *context, uint64_t first, size_t count, float *out)
{
    (void)context;
    (void)first;
    for (size_t i = 0; i < count; i++)
        out[i] = -INFINITY;
}

/* Appends 8-byte values to one of the results. */
struct result_writer {
    struct call_operand *result;
    uint64_t count, written;
    uint64_t values[CHUNK_MATCHES]; /* those that are not yet written */
};

struct delivery {
    struct match matches[CHUNK_MATCHES];
    struct result_writer writers[CALL_RESULTS_MAX];
    const char *error;
};

static void flush(struct delivery *delivery, struct result_writer *writer)
{
    const size_t len = (writer->count - writer->written) * sizeof *writer->values;
    const struct panel range = {writer->written * sizeof *writer->values, 1, len, len};

    if (len > 0 && !delivery->error)
        delivery->error = call_operands_write(writer->result, &range, writer->values);
    writer->written = writer->count;
}

static void append(struct delivery *delivery, size_t result_idx, const void *value)
{
    struct result_writer *writer = &delivery->writers[result_idx];

    memcpy(&writer->values[writer->count++ - writer->written], value, sizeof *writer->values);
    if (writer->count - writer->written == CHUNK_MATCHES)
        flush(delivery, writer);
}

/* The rows up to this one that have not started yet do so at the next match. */
static void start_rows(struct delivery *delivery, uint64_t last_row)
{
    const struct result_writer *starts = &delivery->writers[CALL_ROW_STARTS];

    while (starts->result && starts->count <= last_row)
        append(delivery, CALL_ROW_STARTS, &delivery->writers[CALL_OUT].count);
}

static void deliver(struct call_search *search, struct delivery *delivery)
{
    const uint64_t total = search->found.matches;

    for (uint64_t first = 0; first < total && !delivery->error; first += CHUNK_MATCHES) {
        const size_t count = total - first < CHUNK_MATCHES ? total - first : CHUNK_MATCHES;

        search->err = match_store_read(search->store, first, count, delivery->matches);
        if (search->err != 0)
            return;
        for (const struct match *match = delivery->matches; match < delivery->matches + count;
             match++) {
            start_rows(delivery, match->row);
            append(delivery, CALL_OUT, &(int64_t){match_index(*match)});
            search->found.matches -= match_is_vacant(*match);
            append(delivery, CALL_SCORES, &match->score);
        }
    }
    start_rows(delivery, search->distinct.whole.m);
    for (size_t i = 0; i < CALL_RESULTS_MAX; i++)
        flush(delivery, &delivery->writers[i]);
}

static const char *deliver_all(struct call_search *search)
{
    struct call_operands *operands = search->operands;

    if (search->added > search->capacity)
        return too_many;
    struct delivery *delivery = malloc(sizeof *delivery); /* too large to clear for each query */
    if (!delivery)
        return operation_no_memory;
    delivery->error = NULL;
    for (size_t i = 0; i < CALL_RESULTS_MAX; i++) {
        delivery->writers[i].result = i < operands->result_count ? &operands->results[i] : NULL;
        delivery->writers[i].count = delivery->writers[i].written = 0;
    }
    search->err = match_store_finish(search->store, &search->found.matches);
    if (search->err == 0) {
        assert(search->found.matches <= search->capacity);
        deliver(search, delivery);
    }
    const char *error = search->err != 0 ? "cannot sort the matches" : delivery->error;
    free(delivery);
    return error;
}

static bool is_cancelled(void *operation)
{
    return ((const struct operation *)operation)->cancelled;
}

/* ---------- examining the operands, on either thread ---------- */

static bool check_size(const struct block *block, struct service_reply *reply)
{
    const uint64_t tiles = tiling_count(block, plan_exact(block));

    if (tiles > TILES_MAX) {
        reply_fail(reply, SERVICE_INVALID,
                   "the search needs %" PRIu64
                   " tiles; the maximum is %d, so search for fewer rows at a time",
                   tiles, TILES_MAX);
    }
    return tiles <= TILES_MAX;
}

static const char *read_watched(void *context, const struct panel *panel, void *out)
{
    const struct watched_operand *operand = context;
    struct tile_io io = {.operation = operand->operation};

    return tile_io_read_operand(&io, operand->side, panel, out);
}

static void watch_operands(struct call_search *search)
{
    struct operation *operation = search->operation;

    search->surveyed.block = operation->block;
    search->surveyed.data = operation->data;
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        if (!operation->io[side].context && block_len(&operation->block, side) <= UNWATCHED_LEN_MAX)
            continue;
        search->watched[side] = (struct watched_operand){operation, side};
        search->surveyed.io[side] =
            (struct matrix_io){.read = read_watched, .context = &search->watched[side]};
    }
}

static bool has_read(const struct call_search *search, const char *error,
                     struct service_reply *reply)
{
    if (!error)
        return true;
    reply_fail(reply, SERVICE_FAILED, "%s", error);
    call_operands_explain(search->operands, reply);
    return false;
}

/* A cached copy cannot change, so it is surveyed once.  That is done under the cosine, whose survey
 * includes those of the other metrics. */
static const char *survey_view(struct call_search *search, enum block_side side, struct survey *out)
{
    struct operation *operation = &search->surveyed;
    struct region_view *view = &search->views[side];
    const enum search_metric metric = operation->block.search.metric;
    const bool compares = distinct_search_compares(&search->distinct, side);
    const uint64_t k = operation->block.k;
    const char *error = NULL;

    if (view->surveyed_k != k || (compares && view->compared_k != k)) {
        operation->block.search.metric = SEARCH_COSINE;
        error = distinct_search_survey(&search->distinct, operation, side, &view->survey);
        operation->block.search.metric = metric;
        view->surveyed_k = error ? 0 : k;
    } else if (compares) {
        search->distinct.sides[side].equal = view->equal;
    }
    *out = view->survey;
    return error;
}

static bool check_values(struct call_search *search, enum block_side side,
                         struct service_reply *reply)
{
    struct operation *operation = &search->surveyed;
    struct survey survey;
    const char *error = search->operation->kept[side]
                            ? survey_view(search, side, &survey)
                            : distinct_search_survey(&search->distinct, operation, side, &survey);

    if (!has_read(search, error, reply))
        return false;
    if (survey.has_bad_value) {
        reply_fail(reply, SERVICE_INVALID,
                   "%s[%" PRIu64 ", %" PRIu64
                   "] is %g; a search needs finite values with a magnitude of at most 1e150",
                   side == BLOCK_A ? "a" : "b", survey.bad_row, survey.bad_column,
                   isnan(survey.bad_value) ? (double)NAN : survey.bad_value);
        return false;
    }
    if (operation->block.search.metric == SEARCH_COSINE) {
        search->found.zero_rows[side] = survey.zero_rows;
        search->found.first_zero_row[side] = survey.first_zero_row;
    }
    return true;
}

static bool needs_estimate(const struct block *block)
{
    return block->search.top == 0 && block->m * block->n > FEW_MATCHES;
}

/* Leaves `expected` as it is if the search needs no estimate. */
static bool check_estimate(struct call_search *search, double *expected,
                           struct service_reply *reply)
{
    const struct block *block = &search->operation->block;

    if (!needs_estimate(block))
        return true;
    if (!has_read(search, survey_estimate_matches(&search->surveyed, expected), reply))
        return false;
    if (*expected <= FEW_MATCHES || *expected <= estimate_margin * (double)search->capacity)
        return true;
    reply_fail(reply, SERVICE_FULL,
               "too many matches: about %.2g (%.1f GB), but the result can hold %" PRIu64
               "; use a stricter threshold or top",
               *expected, *expected * sizeof(struct match) * 1e-9, search->capacity);
    return false;
}

static void fail_store(struct service_reply *reply, int err)
{
    reply_fail(reply, SERVICE_FULL, "cannot keep the matches in the service's TMPDIR, %s: %s",
               snapshot_directory(), strerror(err));
}

static bool open_store(struct call_search *search, double expected, struct service_reply *reply)
{
    const struct block *block = &search->distinct.block;
    const uint64_t len = match_store_disk_len(block, (uint64_t)expected);
    const bool has_top = block->search.top > 0, is_small = has_top && len <= MEMORY_STORE_LEN_MAX;
    char why[SERVICE_TEXT_MAX];

    if (!is_small && !room_for(snapshot_directory(), len, why, sizeof why)) {
        reply_fail(reply, SERVICE_FULL, "cannot keep the matches in the service's TMPDIR: %s", why);
        return false;
    }
    search->memory = is_small ? calloc(1, len) : NULL;
    if (is_small && !search->memory) {
        reply_fail_io(reply, "keep the matches", ENOMEM);
        return false;
    }
    for (size_t i = 0; !is_small && i < (has_top ? 1 : STORE_FILES); i++) {
        if (matrix_service_may_open_file(search->service))
            search->files[i] = snapshot_create(0);
        if (search->files[i] < 0) {
            fail_store(reply, errno);
            return false;
        }
        search->service->files++;
    }
    const struct match_store_config config = {.block = *block,
                                              .distinct = &search->distinct,
                                              .form = search->form,
                                              .fd = search->files[0],
                                              .scratch_fd = search->files[1],
                                              .memory = search->memory,
                                              .is_cancelled = is_cancelled,
                                              .context = search->operation};
    int err = match_store_open(&search->store, &config);
    if (err == 0)
        err = match_store_start(search->store);
    if (err != 0)
        fail_store(reply, err);
    return err == 0;
}

static bool plan_distinct(struct call_search *search, struct service_reply *reply)
{
    struct distinct_search *distinct = &search->distinct;

    if (distinct->whole.symmetric)
        distinct->sides[BLOCK_B].equal = distinct->sides[BLOCK_A].equal;
    if (!has_read(search, distinct_search_plan(distinct), reply))
        return false;
    if (distinct->whole.search.top == 0)
        search->added = distinct_search_count_own(distinct);
    /* The keys of the distinct rows come from those of the whole operands. */
    if (distinct_search_reduces(distinct) && search->operation->where != OPERATION_LOCAL)
        operation_set_keys(search->operation);
    return true;
}

static bool examine(struct call_search *search, struct service_reply *reply)
{
    const bool *is_last = search->is_surveyed_last;
    const bool skips_b = search->operation->block.symmetric || is_last[BLOCK_B];
    const bool is_valid = (is_last[BLOCK_A] || check_values(search, BLOCK_A, reply)) &&
                          (skips_b || check_values(search, BLOCK_B, reply));
    double expected = 0;

    if (search->is_direct)
        return is_valid;
    if (!is_valid || !check_estimate(search, &expected, reply) || !plan_distinct(search, reply) ||
        !open_store(search, expected, reply))
        return false;
    search->store_io = match_store_io(search->store);
    return true;
}

static const char *prepare(struct operation *operation)
{
    struct call_search *search = operation->matches.context;

    return examine(search, &search->refusal) ? NULL : "the search was refused";
}

static const char *finish(struct operation *operation)
{
    struct call_search *search = operation->matches.context;
    const bool is_suspect[] = {search->has_bad_score, operation->may_have_unusual_rows};

    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        if (search->is_surveyed_last[side] && is_suspect[side] &&
            !check_values(search, side, &search->refusal))
            return "the search was refused";
    return search->is_direct ? NULL : deliver_all(search);
}

static bool revise(struct operation *operation)
{
    struct call_search *search = operation->matches.context;

    if (!distinct_search_reduces(&search->distinct))
        return false;
    distinct_search_apply(&search->distinct, operation);
    return true;
}

/* ---------- on the client's thread ---------- */

/* Only for a kept operand, which has a view already. */
static struct region_view *view_of(const struct call_search *search, enum block_side side)
{
    struct region_view *view = regions_view(search->regions, &search->operands->in[side].part,
                                            block_stored_item(&search->operation->block, side));

    assert(view);
    return view;
}

/* The client's further requests, and its cancelling, must not wait for a long survey. */
static bool takes_long_to_examine(const struct call_search *search)
{
    const struct block *block = &search->operation->block;

    for (enum block_side side = BLOCK_A; side <= (block->symmetric ? BLOCK_A : BLOCK_B); side++) {
        const bool may_be_read = search->views[side].surveyed_k != block->k ||
                                 distinct_search_compares(&search->distinct, side);

        if (search->is_surveyed_last[side])
            continue;
        if (may_be_read && block_len(block, side) > INLINE_SURVEY_LEN_MAX)
            return true;
    }
    return needs_estimate(block);
}

static bool is_by_columns(const struct call_operand *operand)
{
    const struct matrix_file *array = &operand->part.array;

    return !array->bytes && array->rank == 2 && llabs(array->strides[1]) > llabs(array->strides[0]);
}

/* A search of a cached B's distinct rows has a copy of its own, once an earlier one has found them.
 * The survivors of a file that is stored by columns would be too slow to read. */
static struct rounded_corpus *corpus_of(const struct call_search *search)
{
    const struct operation *operation = search->operation;
    struct block block = operation->block;

    if (!operation->kept[BLOCK_B] || is_by_columns(&search->operands->in[BLOCK_B]))
        return NULL;
    struct region_view *view = view_of(search, BLOCK_B);
    if (distinct_search_compares(&search->distinct, BLOCK_B) && view->compared_k == block.k)
        block.n -= view->equal.firsts.omitted;
    return kept_corpus_for(search->service, view, &block);
}

/* The store would take longer than a search among few rows.  It is needed if several tiles share a
 * row, if places may stay vacant, or if the equal rows of A are worth finding. */
static bool can_write_directly(const struct call_search *search)
{
    const struct operation *operation = search->operation;
    const struct block *block = &operation->block;
    const struct call_operand *results = search->operands->results;

    if (operation->where != OPERATION_LOCAL || block->search.top == 0 || block->symmetric ||
        search->form != SEARCH_PLAIN || operation->kept[BLOCK_B])
        return false;
    return plan_exact(block).n == block->n &&
           !distinct_search_compares(&search->distinct, BLOCK_A) &&
           region_part_memory(&results[CALL_OUT].part) &&
           region_part_memory(&results[CALL_SCORES].part);
}

/* Among few rows, a survey of A would take a quarter of the time.  Finite floats give finite
 * scores, but the cosine also needs the zero rows, and doubles have a limit.  A bad value
 * is then found only after the results have been overwritten. */
static bool scores_show_bad_values(const struct call_search *search)
{
    const struct operation *operation = search->operation;
    const struct block *block = &operation->block;

    if (!search->is_direct || !search->service->has_new_results)
        return false;
    if (block->f64 || block->search.metric == SEARCH_COSINE || operation->kept[BLOCK_A])
        return false;
    const struct tiling tiling = plan_exact(block);
    const struct tile smallest = tiling_at(block, tiling, tiling_count(block, tiling) - 1);
    return few_rows_suit(&smallest.block);
}

/* For few queries, a survey of B would take as long as the search.  The store keeps the matches
 * until B has passed.  With a threshold, a bad value could end the search with too many. */
static bool tiles_show_bad_values(const struct call_search *search)
{
    const struct operation *operation = search->operation;
    const struct block *block = &operation->block;

    if (operation->where != OPERATION_LOCAL || operation->kept[BLOCK_B] ||
        distinct_search_compares(&search->distinct, BLOCK_B))
        return false;
    return block->search.top > 0 && block->stored[BLOCK_B] == BLOCK_WIDE && in_place_suits(block) &&
           (!search->is_direct || search->service->has_new_results);
}

static struct match_io matches_of(struct call_search *search)
{
    const bool *is_last = search->is_surveyed_last;

    if (search->is_direct) {
        return (struct match_io){.add = write_directly,
                                 .bounds = give_no_bounds,
                                 .finish = is_last[BLOCK_A] || is_last[BLOCK_B] ? finish : NULL,
                                 .context = search};
    }
    return (struct match_io){
        .add = add_matches, .bounds = get_bounds, .finish = finish, .context = search};
}

struct call_search *call_search_open(struct call_operands *operands, struct regions *regions,
                                     struct operation *operation, struct service_reply *reply)
{
    const struct search_options *options = &operation->block.search;
    const bool has_both = options->top > 0 && isfinite(options->threshold);
    const bool are_by_columns[] = {is_by_columns(&operands->in[BLOCK_A]),
                                   is_by_columns(&operands->in[BLOCK_B])};
    struct call_search *search = malloc(sizeof *search);

    if (!search) {
        reply_fail_io(reply, "start a search", ENOMEM);
        return NULL;
    }
    *search = (struct call_search){.operands = operands,
                                   .operation = operation,
                                   .given_io = {operation->io[BLOCK_A], operation->io[BLOCK_B]},
                                   .form = has_both ? SEARCH_TOP_WITHIN : SEARCH_PLAIN,
                                   .regions = regions,
                                   .service = regions->service,
                                   .files = {-1, -1},
                                   .capacity = operands->results[CALL_OUT].part.extent.count};
    watch_operands(search);
    distinct_search_init(&search->distinct, operation, are_by_columns);
    operation->starts_with_bounds = has_both;
    operation->may_seed_bounds = true;
    search->is_direct = can_write_directly(search);
    search->is_surveyed_last[BLOCK_A] = scores_show_bad_values(search);
    search->is_surveyed_last[BLOCK_B] = tiles_show_bad_values(search);
    search->found.matches = search->is_direct ? search->capacity : 0;
    operation->matches = matches_of(search);
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        if (operation->kept[side])
            search->views[side] = *view_of(search, side);
    operation->corpus = operation->where == OPERATION_NODES ? NULL : corpus_of(search);
    const bool is_deferred = takes_long_to_examine(search);
    if (!check_size(&operation->block, reply) || (!is_deferred && !examine(search, reply))) {
        call_search_close(search);
        return NULL;
    }
    if (is_deferred) {
        operation->prepare = prepare;
        operation->revise = revise;
    } else {
        revise(operation);
    }
    return search;
}

void call_search_explain(const struct call_search *search, struct service_reply *reply)
{
    if (search->refusal.status != SERVICE_OK)
        reply_fail(reply, search->refusal.status, "%s", search->refusal.text);
    if (search->refusal.status == SERVICE_OK && !search->operation->error)
        reply->found = search->found;
    if (search->refusal.status != SERVICE_OK || !search->operation->error || !search->store)
        return;
    const int err = search->err != 0 ? search->err : match_store_error(search->store);

    if (search->added > search->capacity) {
        reply_fail(reply, SERVICE_FULL,
                   "too many matches: at least %" PRIu64 ", but the result can hold %" PRIu64
                   "; use a stricter threshold or top",
                   (uint64_t)search->added, search->capacity);
    } else if (err != 0 && err != ECANCELED) {
        fail_store(reply, err);
    }
}

/* Leaves what the survey has found for later searches.  Others may be using the view's sets. */
static void update_view(struct call_search *search, enum block_side side)
{
    struct region_view *view = view_of(search, side);
    struct distinct_side *found = &search->distinct.sides[side];

    view->surveyed_k = search->views[side].surveyed_k;
    view->survey = search->views[side].survey;
    if (view->compared_k != 0 || !found->owns_equal)
        return;
    view->compared_k = search->distinct.whole.k;
    view->equal = found->equal;
    found->owns_equal = false;
}

void call_search_close(struct call_search *search)
{
    if (!search)
        return;
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        if (search->views[side].surveyed_k != 0)
            update_view(search, side);
        search->operation->io[side] = search->given_io[side]; /* it tells whether the key lasts */
    }
    match_store_close(search->store);
    distinct_search_close(&search->distinct);
    for (size_t i = 0; i < STORE_FILES && search->files[i] >= 0; i++) {
        close(search->files[i]);
        search->service->files--;
    }
    free(search->memory);
    free(search);
}
