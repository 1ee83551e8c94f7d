/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/earlier_work.h>

#include <blocks/tile_compute.h>
#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <coordinator/dispatch/block_plan.h>
#include <coordinator/dispatch/ops/op.h>
#include <coordinator/matmul/ops/op.h>
#include <coordinator/store/text_file.h>

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { ANNOUNCED_LEN = 1 << 30 }; /* reading this much of an input is a noticeable wait */

/* ---------- the head of a journal ---------- */

/* Sums, and products with only_gemm, have the hash that release 0.5.0 gave them. */
static uint64_t hash_options(const struct matmul_request *request, const struct block *block)
{
    const double options[] = {dispatch_op_of(block)->depends_on_kernel,
                              request->weights[0],
                              request->weights[1],
                              request->transposed[0],
                              request->transposed[1],
                              block->f64,
                              request->headers[0],
                              request->headers[1]};
    const uint64_t hash = nn_hash64(options, sizeof options);
    const struct search_options *search = &block->search;

    if (!shape_op_of(block)->has_factors || block->only_gemm)
        return hash;
    const uint64_t threshold = nn_hash64(&search->threshold, sizeof search->threshold);
    const uint64_t extended[] = {hash,           block->op,   block->symmetric,
                                 search->metric, search->top, threshold};
    return nn_hash64(extended, sizeof extended);
}

/* It covers the place of every tile, because a different release may number them differently. */
static uint64_t hash_tiling(const struct result_op *result, const struct block *block,
                            struct tiling tiling)
{
    const uint64_t tiles = tiling_count(block, tiling);
    uint64_t hash = nn_hash64(&tiling, sizeof tiling);

    for (uint64_t idx = 0; idx < tiles; idx++) {
        const struct tile tile = tiling_at(block, tiling, idx);
        const uint64_t chained[] = {hash, result->place_of(&tile)};

        hash = nn_hash64(chained, sizeof chained);
    }
    return hash;
}

/* Plans the block as if nothing were done. */
static bool plan(struct earlier_work *work, const struct block *block)
{
    struct tile_journal_head *head = &work->head;
    int err = 0;

    work->block = *block;
    work->tiling = plan_exact(block);
    *head = (struct tile_journal_head){
        .options = hash_options(work->request, block),
        .tiling = hash_tiling(work->request->kind->result, block, work->tiling),
        .tiles = tiling_count(block, work->tiling)};
    for (size_t i = 0; i < 2; i++) {
        const struct input_file *file = work->operands->views[i].file;

        head->inputs[i] = input_file_identity(file);
        work->digests.inputs[i] = (struct input_digest){.file_len = (uint64_t)file->opened.st_size};
    }
    if (dispatch_op_of(block)->depends_on_kernel)
        err =
            block->only_gemm ? nn_product_fingerprint(&head->blas) : tile_fingerprint(&head->blas);
    tile_journal_seal(head);

    free(work->was_stored);
    work->was_stored = calloc(head->tiles, sizeof *work->was_stored);
    work->resumed = work->store_len = 0;
    work->rounded = false;
    if (err < 0 || !work->was_stored)
        return failure_set(work->failure, EXIT_OTHER, "not enough memory for the tiles");
    return true;
}

/* Release 0.5.0 computed both triangles, and called gemm for every shape.  A product that it began
 * is finished in the same way, so that it keeps its tiles and its bits. */
static struct block block_for(const struct earlier_work *work, const struct tile_journal_head *old)
{
    struct block released = work->operands->block;

    released.only_gemm = true;
    released.symmetric = false;
    if (dispatch_op_of(&released)->depends_on_kernel &&
        old->options == hash_options(work->request, &released))
        return released;
    return work->operands->block;
}

/* ---------- obstacles: each function returns what keeps the tiles from being used, or NULL
 * ---------- */

/* Hashes as much of the input as the earlier process did.  It may also set the failure. */
static bool has_digest(struct earlier_work *work, size_t side, const struct input_digest *saved)
{
    const struct input_file *file = work->operands->views[side].file;
    struct input_digest *digest = &work->digests.inputs[side];
    char text[MATMUL_WHY_MAX];

    if (side >= work->operands->files_count && work->digests.inputs[BLOCK_A].len <= saved->len)
        *digest = work->digests.inputs[BLOCK_A];
    if (digest->file_len != saved->file_len)
        return false;
    if (saved->len - digest->len >= ANNOUNCED_LEN) {
        text_format(text, sizeof text, "reading %.400s to check that it has not changed",
                    file->path);
        progress_say(work->progress, text);
    }
    while (digest->len < saved->len) {
        const int err = input_file_extend_digest(file, digest);

        if (err)
            return failure_set(work->failure, EXIT_OTHER, "%.400s: cannot be read: %s", file->path,
                               err == ESTALE ? "it is being changed" : strerror(err));
        if (process_stop_requested())
            return failure_set(work->failure, EXIT_STOPPED, "stopped by the user");
    }
    return digest->len == saved->len && digest->hash == saved->hash;
}

/* A digest counts even against equal metadata, because FAT has no status change time that would
 * reveal a file that was overwritten with its modification time preserved. */
static const char *compare_inputs(struct earlier_work *work, const struct tile_journal_head *old)
{
    static const char *const changed[] = {"the first input has changed",
                                          "the second input has changed"};
    static const char *const unknown[] = {
        "the first input has changed, or got new timestamps before it had been hashed",
        "the second input has changed, or got new timestamps before it had been hashed"};
    struct input_digests saved;
    FILE *file = text_file_open(work->dir->fd, PRODUCT_DIGESTS);

    if (!file || !tile_journal_read_digests(file, old, &saved))
        saved = work->digests;
    if (file)
        fclose(file);
    for (size_t i = 0; i < 2; i++) {
        const bool is_known = old->inputs[i] == work->head.inputs[i] ||
                              input_digest_is_complete(&saved.inputs[i]) ||
                              input_file_has_stamp(work->operands->views[i].file, saved.stamps[i]);

        if (!is_known)
            return unknown[i];
        if (!has_digest(work, i, &saved.inputs[i]))
            return changed[i];
    }
    return NULL;
}

static const char *compare_heads(struct earlier_work *work, const struct tile_journal_head *old)
{
    const struct tile_journal_head *head = &work->head;
    const struct result_op *result = work->request->kind->result;
    const char *obstacle = compare_inputs(work, old);

    if (obstacle)
        return obstacle;
    if (old->options != head->options)
        return result->changed_options;
    if (old->tiling != head->tiling || old->tiles != head->tiles)
        return "this release cuts the matrices differently";
    if (old->blas != head->blas)
        return "this BLAS kernel rounds differently";
    if (work->checks && result->are_checked && !result->are_checked(work->dir))
        return "a run without --check has written to it";
    return NULL;
}

/* A checked run does not take over unchecked tiles, so checked records always come first, and the
 * usable ones are a prefix of the journal. */
static const char *read_records(struct earlier_work *work, FILE *journal)
{
    struct tile_record record;
    bool has_unchecked = false;

    while (tile_journal_read_record(journal, &work->head, &record) &&
           !work->was_stored[record.idx]) {
        has_unchecked = work->checks && !(record.flags & TILE_CHECKED);
        if (has_unchecked)
            break;
        if (record.flags & TILE_ROUNDED)
            work->rounded = true;
        if (record.flags >> TILE_STORE_LEN_SHIFT > work->store_len)
            work->store_len = record.flags >> TILE_STORE_LEN_SHIFT;
        work->was_stored[record.idx] = true;
        work->resumed++;
    }
    if (work->resumed > 0 || has_unchecked) {
        text_format(work->note, sizeof work->note,
                    "resuming from %.400s: %" PRIu64 " of %" PRIu64 " tiles are done%s",
                    work->dir->path, work->resumed, work->head.tiles,
                    has_unchecked ? "; those from a run without --check are computed again" : "");
    }
    return work->request->kind->result->has_files(work)
               ? NULL
               : "one of its files is missing or truncated";
}

/* The answer means nothing if the failure is set. */
static const char *read_journal(struct earlier_work *work, FILE *journal)
{
    struct tile_journal_head old;

    if (!tile_journal_read_head(journal, &old))
        return "its journal is damaged";
    const struct block block = block_for(work, &old);
    if (!plan(work, &block))
        return NULL;
    const char *obstacle = compare_heads(work, &old);
    if (obstacle)
        return obstacle;
    work->head = old;
    return read_records(work, journal);
}

bool earlier_work_find(struct earlier_work *work)
{
    const struct product_dir *dir = work->dir;

    if (lseek(dir->journal, 0, SEEK_END) <= (off_t)sizeof work->head)
        return plan(work, &work->operands->block);
    FILE *journal = text_file_open(dir->fd, PRODUCT_JOURNAL);
    if (!journal)
        return failure_set(work->failure, EXIT_OTHER, "%.400s: cannot be read: %s", dir->path,
                           strerror(errno));
    const char *obstacle = read_journal(work, journal);
    fclose(journal);
    if (failure_text(work->failure))
        return false;
    if (obstacle)
        return earlier_work_discard(work, obstacle);
    return work->resumed > 0 || plan(work, &work->operands->block);
}

bool earlier_work_discard(struct earlier_work *work, const char *reason)
{
    text_format(work->note, sizeof work->note,
                "discarding the unfinished work in %.400s, because %s", work->dir->path, reason);
    return plan(work, &work->operands->block);
}
