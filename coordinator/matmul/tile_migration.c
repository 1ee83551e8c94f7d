/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/tile_migration.h>

#include <blocks/elements.h>
#include <cluster/runtime/process.h>
#include <cluster/threads/thread_pool.h>
#include <cluster/util/numbers.h>
#include <coordinator/dispatch/freivalds.h>
#include <coordinator/dispatch/product_check.h>
#include <coordinator/matmul/ops/op.h>
#include <coordinator/matmul/output_file.h>
#include <coordinator/matmul/stored_product.h>
#include <coordinator/search/match_log.h>
#include <coordinator/serve/dispatch_budget.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* Without this flag, the highest bits of a record are the length of a search's file after it. */
enum { OLD_SUMMARIZED = 4 };

static bool lacks_summary(const struct stored_tiles *stored, uint64_t idx)
{
    return stored->is_stored[idx] && !(stored->flags[idx] & OLD_SUMMARIZED);
}

static bool check_read(const struct stored_product *product, int err)
{
    if (err == 0 || err == ECANCELED)
        return output_file_check(product->dir, product->failure, err);
    return failure_set(product->failure, EXIT_OTHER, "%.400s: cannot be read: %s",
                       product->dir->path, strerror(err));
}

/* ---------- products and sums ---------- */

/* Freivalds' test needs a small part of the tile's time.  It also rejects a tile with values that
 * are not finite, which the job then computes again.  The values may be overwritten. */
static bool is_right(struct stored_product *product, uint64_t idx, struct tile tile, void *values)
{
    struct tile_context context = {.helpers = NULL};
    struct tile_io io = {.operation = &product->operation, .context = &context};
    const uint64_t seed = product->earlier.plan.head.checksum + idx;
    bool has_passed = false, is_wrong = true;

    tile.panels[BLOCK_C] = panel_packed(&tile.panels[BLOCK_C]);
    const char *error = block_has_factors(&tile.block)
                            ? freivalds_test(&io, &tile, values, seed, &has_passed)
                            : check_sum(&io, idx, values, &is_wrong);
    tile_io_close(&io);
    tile_context_close(&context);
    if (error)
        return failure_set(product->failure, EXIT_OTHER, "%s", error);
    return has_passed || !is_wrong;
}

/* `buffer` has the size of three tiles.  Returns 0 or an errno. */
static int test_tile(struct stored_product *product, uint64_t idx, uint8_t *buffer, bool *passed)
{
    struct result_files *files = &product->files;
    const struct tile tile = tiling_at(&files->block, files->tiling, idx);
    const struct panel packed = panel_packed(&tile.panels[BLOCK_C]);
    const size_t len = panel_len(&packed);
    uint8_t *values = buffer, *mirror = buffer + len, *transposed = buffer + 2 * len;
    int err = result_files_rehash(files, idx, buffer);

    if (!err)
        err = tile_file_read(&files->tiles, &tile.panels[BLOCK_C], values);
    if (!err && tile.block.mirrored)
        err = tile_file_read(&files->tiles, &tile.mirror, mirror);
    if (err)
        return err == ENODATA ? 0 : err;
    if (tile.block.mirrored) {
        elements_transpose(&packed, values, tile.block.f64, transposed, tile.mirror.row_len);
        if (memcmp(mirror, transposed, len) != 0)
            return 0;
    }
    *passed = is_right(product, idx, tile, values);
    return 0;
}

static void summarize_tile(void *context, uint32_t idx, uint32_t thread)
{
    struct stored_product *product = context;
    const struct stored_tiles *stored = &product->earlier.stored;
    const struct tile_file *file = &product->files.tiles;
    bool has_passed = false;

    (void)thread;
    if (!lacks_summary(stored, idx) || failure_text(product->failure) ||
        !check_read(product, process_stop_requested() ? ECANCELED : 0))
        return;
    uint8_t *buffer = malloc(3 * file->tile_rows * file->tile_row_len);
    check_read(product, buffer ? test_tile(product, idx, buffer, &has_passed) : ENOMEM);
    free(buffer);
    stored->is_stored[idx] = has_passed;
    stored->flags[idx] =
        tile_flags_with_summary(stored->flags[idx], result_files_summary(&product->files, idx));
}

static int summarize_matrix(struct stored_product *product)
{
    const struct operation *operation = &product->operation;
    const uint32_t allowed =
        dispatch_budget_for_job(product->args, &operation->block, operation->tiling).threads;
    const uint32_t threads = allowed > 0 ? min32(allowed, THREAD_POOL_MAX) : 1;
    struct thread_pool *pool;

    if (product->tiles > UINT32_MAX || thread_pool_open(&pool, threads, NULL) < 0)
        return ENOMEM;
    thread_pool_run(pool, (uint32_t)product->tiles, summarize_tile, product);
    thread_pool_free(pool);
    return 0;
}

/* ---------- searches, whose matches have always had checksums ---------- */

static bool is_stopped(void *context)
{
    (void)context;
    return process_stop_requested();
}

/* A tile is intact if the log has no damage before the place at which the tile ended. */
static int summarize_log(struct stored_product *product)
{
    const struct earlier_work *work = &product->earlier;
    const struct stored_tiles *stored = &work->stored;
    const struct record_file file = {
        .fd = product->matches.fd, .is_cancelled = is_stopped, .salt = work->plan.salt};
    struct match_chunk chunk = {.matches = NULL};
    struct match_log *log = NULL;
    uint64_t intact_end = 0;
    int err = match_log_open(&log, &work->block, file, work->plan.tiling);

    while (!err && (err = match_log_next(log, &chunk)) == 0 && chunk.count > 0 &&
           chunk.end == intact_end + 1 + chunk.count)
        intact_end = chunk.end;
    for (uint64_t idx = 0; idx < product->tiles && !err; idx++) {
        if (!lacks_summary(stored, idx))
            continue;
        const struct tile tile = tiling_at(&work->block, work->plan.tiling, idx);
        const uint64_t flags = stored->flags[idx];

        stored->is_stored[idx] = flags >> TILE_SUMMARY_SHIFT <= intact_end * RECORD_LEN;
        stored->flags[idx] = tile_flags_with_summary(flags, match_log_summary(log, &tile));
    }
    match_log_close(log);
    return err;
}

/* The summary of a table is a level that it must reach, and any table reaches 0.  The levels are
 * known once it has been verified, which a store allows only once. */
static int summarize_table(struct stored_product *product)
{
    const struct earlier_work *work = &product->earlier;
    const struct stored_tiles *stored = &work->stored;
    const struct match_store_config config = {.block = work->block,
                                              .fd = product->matches.fd,
                                              .tiling = work->plan.tiling,
                                              .salt = work->plan.salt,
                                              .is_cancelled = is_stopped};
    struct match_store *store = NULL;
    int err = match_store_open(&store, &config);

    for (uint64_t idx = 0; idx < product->tiles; idx++)
        if (lacks_summary(stored, idx))
            stored->flags[idx] = tile_flags_with_summary(stored->flags[idx], 0);
    if (!err)
        err = match_store_verify(store, stored);
    for (uint64_t idx = 0; idx < product->tiles && !err; idx++)
        if (lacks_summary(stored, idx))
            stored->flags[idx] =
                tile_flags_with_summary(stored->flags[idx], match_store_summary(store, idx));
    match_store_close(store);
    return err;
}

static int summarize(struct stored_product *product)
{
    const struct block *block = &product->earlier.block;

    progress_say(product->progress, "testing the finished tiles, which have no checksums yet");
    if (!product->request->kind->compares_rows)
        return summarize_matrix(product);
    return block->search.top > 0 ? summarize_table(product) : summarize_log(product);
}

bool tile_migration_summarize(struct stored_product *product)
{
    const struct stored_tiles *stored = &product->earlier.stored;
    bool lacks_any = false;

    for (uint64_t idx = 0; idx < product->tiles; idx++)
        lacks_any |= lacks_summary(stored, idx);
    if (lacks_any)
        check_read(product, summarize(product));
    for (uint64_t idx = 0; idx < product->tiles; idx++)
        stored->flags[idx] =
            tile_flags_with_summary(stored->flags[idx], stored->flags[idx] >> TILE_SUMMARY_SHIFT);
    return !failure_text(product->failure);
}
