/* SPDX-License-Identifier: MIT */
#include <coordinator/search/match_store.h>

#include <coordinator/search/match_sort.h>
#include <coordinator/search/top_verify.h>

#include <assert.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { RUN_MAX = 1 << 21 }; /* the sort then takes 64 MiB, and at most 2^42 matches */

struct match_store {
    struct block block;
    struct tiling tiling;
    struct top_table *table; /* with `top` */
    struct match_log *log;   /* with a threshold */
    struct record_file sorted;
    uint64_t result_count; /* 0 until it is finished */
    _Atomic int error;
};

int match_store_open(struct match_store **out, const struct match_store_config *config)
{
    const struct block *block = &config->block;
    const struct record_file file = {config->fd, config->is_cancelled, config->context,
                                     config->salt};

    if (block->search.top > MATCH_STORE_TOP_MAX)
        return EINVAL;
    struct match_store *store = calloc(1, sizeof *store);
    if (!store)
        return ENOMEM;
    store->block = *block;
    store->tiling = config->tiling;
    store->sorted = (struct record_file){config->scratch_fd, config->is_cancelled, config->context,
                                         config->salt};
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
    top_table_close(store->table);
    match_log_close(store->log);
    free(store);
}

static const char *add(void *context, const struct match *matches, size_t count)
{
    struct match_store *store = context;
    const int err = store->table ? top_table_add(store->table, matches, count)
                                 : match_log_add(store->log, matches, count);
    int no_error = 0;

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

uint64_t match_store_disk_len(const struct block *block, uint64_t matches)
{
    if (block->search.top > 0)
        return top_table_len(block);
    const uint64_t logged = block->symmetric ? matches / 2 : matches;
    const uint64_t heads = (logged + MATCH_CHUNK_MAX - 1) / MATCH_CHUNK_MAX;
    const uint64_t in_runs = matches > RUN_MAX ? matches : 0;

    return (heads + logged + in_runs + matches) * RECORD_LEN;
}

int match_store_finish(struct match_store *store, uint64_t *count)
{
    const struct match_sort_config sort = {.log = store->log,
                                           .file = store->sorted,
                                           .mirrors = store->block.symmetric,
                                           .run_max = RUN_MAX};
    uint64_t found = store->block.m * store->block.search.top;
    int err = store->error;

    if (err == 0 && store->log)
        err = match_sort(&sort, &found);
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
    assert(first + count <= store->result_count);
    const int err = store->table ? top_table_read(store->table, first, count, out)
                                 : record_file_read(&store->sorted, first, count, out);

    for (size_t i = 0; i < count && err == 0; i++)
        out[i].score = user_score(out[i].score, store->block.search.metric);
    return err;
}
