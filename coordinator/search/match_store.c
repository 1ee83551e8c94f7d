/* SPDX-License-Identifier: MIT */
#include <coordinator/search/match_store.h>

#include <coordinator/search/match_groups.h>
#include <coordinator/search/match_sort.h>
#include <coordinator/search/top_expansion.h>
#include <coordinator/search/top_verify.h>

#include <assert.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { RUN_MAX = 1 << 21 }; /* the sort then takes 64 MiB, and at most 2^42 matches */

struct match_store {
    struct block block;
    const struct distinct_search *search;
    struct distinct_search unreduced; /* stands in if the caller has none */
    enum search_form form;
    struct tiling tiling;
    struct top_table *table;         /* with `top` */
    struct match_log *log;           /* with a threshold */
    struct top_expansion *expansion; /* of a finished table, if the search was reduced */
    struct match_groups groups;
    struct record_file sorted;
    uint64_t result_count; /* 0 until it is finished */
    _Atomic int error;
};

int match_store_open(struct match_store **out, const struct match_store_config *config)
{
    const struct block *block = &config->block;
    const struct record_file file = {.fd = config->fd,
                                     .is_cancelled = config->is_cancelled,
                                     .context = config->context,
                                     .salt = config->salt,
                                     .memory = config->memory,
                                     .memory_len = top_table_len(block)};

    if (block->search.top > MATCH_STORE_TOP_MAX)
        return EINVAL;
    struct match_store *store = calloc(1, sizeof *store);
    if (!store)
        return ENOMEM;
    store->block = *block;
    store->unreduced = (struct distinct_search){.whole = *block, .block = *block};
    store->search = config->distinct ? config->distinct : &store->unreduced;
    store->form = config->form;
    store->tiling = config->tiling;
    store->sorted = (struct record_file){.fd = config->scratch_fd,
                                         .is_cancelled = config->is_cancelled,
                                         .context = config->context,
                                         .salt = config->salt};
    const int err = block->search.top > 0
                        ? top_table_open(&store->table, block, file, config->tiling)
                        : match_log_open(&store->log, block, file, config->tiling);
    if (err == 0)
        *out = store;
    else
        free(store);
    return err;
}

void match_store_close(struct match_store *store)
{
    if (!store)
        return;
    top_expansion_close(store->expansion);
    match_groups_close(&store->groups);
    top_table_close(store->table);
    match_log_close(store->log);
    free(store);
}

static const char *add(void *context, const struct match *matches, size_t count)
{
    struct match_store *store = context;
    int err, no_error = 0;

    if (store->table)
        err = top_table_add(store->table, matches, count);
    else if (store->form == SEARCH_GROUPS)
        err = match_groups_log(store->log, matches, count);
    else
        err = match_log_add(store->log, matches, count);
    if (err == 0)
        return NULL;
    atomic_compare_exchange_strong(&store->error, &no_error, err);
    return "the matches could not be stored";
}

static void get_bounds(void *context, uint64_t first, size_t count, float *out)
{
    const struct match_store *store = context;

    assert(store->table);
    top_table_bounds(store->table, first, count, out);
}

struct match_io match_store_io(struct match_store *store)
{
    return (struct match_io){.add = add, .bounds = get_bounds, .context = store};
}

int match_store_error(const struct match_store *store)
{
    return store->error;
}

uint64_t match_store_summary(const struct match_store *store, uint64_t idx)
{
    const struct tile tile = tiling_at(&store->block, store->tiling, idx);

    return store->table ? top_table_level(store->table, &tile)
                        : match_log_summary(store->log, &tile);
}

int match_store_verify(struct match_store *store, const struct stored_tiles *stored)
{
    if (store->table)
        return top_verify(store->table, &store->block, store->tiling, stored);
    match_log_verify(store->log, stored);
    return 0;
}

/* With vacant matches every row is full, so the bounds start at the threshold, and an empty slot
 * still shows damage. */
int match_store_start(struct match_store *store)
{
    if (store->form != SEARCH_TOP_WITHIN)
        return 0;
    return top_table_fill(store->table, store->block.search.threshold);
}

uint64_t match_store_disk_len(const struct block *block, uint64_t matches)
{
    if (block->search.top > 0)
        return top_table_len(block);
    const uint64_t logged = block->symmetric ? matches / 2 : matches;
    const uint64_t heads = (logged + MATCH_CHUNK_MAX - 1) / MATCH_CHUNK_MAX;
    const uint64_t in_runs = matches > RUN_MAX ? matches : 0;

    return (heads + logged + in_runs + matches) * RECORD_LEN;
}

static int finish_table(struct match_store *store, uint64_t *count)
{
    *count = store->search->whole.m * store->search->whole.search.top;
    if (!distinct_search_reduces(store->search) || store->expansion)
        return 0;
    store->expansion = top_expansion_open(store->search, store->table, store->form);
    return store->expansion ? 0 : ENOMEM;
}

static int finish_log(struct match_store *store, uint64_t *count)
{
    const struct match_sort_config sort = {
        .log = store->log, .file = store->sorted, .search = store->search, .run_max = RUN_MAX};

    if (store->form != SEARCH_GROUPS)
        return match_sort(&sort, count);
    *count = store->search->whole.m;
    return match_groups_find(&store->groups, store->log, store->search);
}

int match_store_finish(struct match_store *store, uint64_t *count)
{
    uint64_t found = 0;
    int err = store->error;

    if (err == 0)
        err = store->table ? finish_table(store, &found) : finish_log(store, &found);
    if (err == 0)
        *count = store->result_count = found;
    return err;
}

/* It works on the bits, because the thread may flush denormals. */
static double user_score(double score, enum search_metric metric)
{
    uint64_t bits;

    memcpy(&bits, &score, sizeof bits);
    const uint64_t magnitude = bits & INT64_MAX;
    if (metric == SEARCH_EUCLIDEAN || magnitude == 0)
        memcpy(&score, &magnitude, sizeof score);
    return score;
}

int match_store_read(struct match_store *store, uint64_t first, size_t count, struct match *out)
{
    int err = 0;

    assert(first + count <= store->result_count);
    if (store->expansion)
        err = top_expansion_read(store->expansion, first, count, out);
    else if (store->table)
        err = top_table_read(store->table, first, count, out);
    else if (store->form == SEARCH_GROUPS)
        match_groups_read(&store->groups, first, count, out);
    else
        err = record_file_read(&store->sorted, first, count, out);
    for (size_t i = 0; i < count && err == 0; i++)
        out[i].score = user_score(out[i].score, store->block.search.metric);
    return err;
}
