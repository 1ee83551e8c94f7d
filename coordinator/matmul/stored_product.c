/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/stored_product.h>

#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <coordinator/dispatch/block_plan.h>
#include <coordinator/matmul/ops/op.h>
#include <coordinator/matmul/output_file.h>
#include <coordinator/store/room.h>

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <unistd.h>

bool stored_product_check(const struct stored_product *product, int err)
{
    return output_file_check(product->dir, product->failure, err);
}

static const struct result_op *result_op(const struct stored_product *product)
{
    return product->request->kind->result;
}

/* ---------- the operation's callbacks ---------- */

void stored_product_watch_integers(struct stored_product *product, const void *values, size_t len)
{
    const struct block *block = &product->operands->block;
    const size_t count = product->rounded ? 0 : len / block_item(block);
    int is_large = 0;

    for (size_t i = 0; i < count; i++)
        is_large |= block->f64 ? fabs(((const double *)values)[i]) >= 0x1p53
                               : fabsf(((const float *)values)[i]) >= 0x1p24f;
    if (is_large)
        product->rounded = true;
}

const char *stored_product_read(struct stored_product *product, enum block_side side,
                                const struct panel *panel, void *out)
{
    const struct operands *operands = product->operands;
    /* The arithmetic holds every integer of a narrower type. */
    const bool may_round =
        operands->views[side].file->is_integer && operands->block.stored[side] == BLOCK_WIDE;

    /* Until the journal is open, there is no dispatcher that would notice the request. */
    if (!product->writer && process_stop_requested())
        failure_set(product->failure, EXIT_STOPPED, "stopped by the user");
    product->readers++;
    const bool is_read = operands_read(operands, side, panel, out);
    product->readers--;
    if (is_read && may_round)
        stored_product_watch_integers(product, out, panel_len(panel));
    return failure_text(product->failure);
}

static const char *read_a(void *product, const struct panel *panel, void *out)
{
    return stored_product_read(product, BLOCK_A, panel, out);
}

static const char *read_b(void *product, const struct panel *panel, void *out)
{
    return stored_product_read(product, BLOCK_B, panel, out);
}

void stored_product_connect_factors(struct stored_product *product)
{
    struct operation *operation = &product->operation;

    operation->io[BLOCK_A] = (struct matrix_io){.read = read_a, .context = product};
    operation->io[BLOCK_B] = (struct matrix_io){.read = read_b, .context = product};
    operation->keys[BLOCK_A] = 1;
    operation->keys[BLOCK_B] = operands_share_panels(product->operands) ? 1 : 2;
}

static const char *on_stored(struct operation *operation, uint64_t idx)
{
    struct stored_product *product = operation->context;
    const uint64_t store_len =
        result_op(product)->summarize ? result_op(product)->summarize(product) : 0;
    const uint64_t flags = (product->checks ? TILE_CHECKED : 0U) |
                           (product->rounded ? TILE_ROUNDED : 0U) |
                           store_len << TILE_STORE_LEN_SHIFT;

    stored_product_check(product, journal_writer_add(product->writer, idx, flags));
    return failure_text(product->failure);
}

static void plan_operation(struct stored_product *product, const struct block *block)
{
    struct operation *operation = &product->operation;

    operation->block = *block;
    operation->tiling = plan_exact(block);
    operation->was_stored = product->earlier.was_stored;
    operation->where = OPERATION_NODES;
    operation->context = product;
    operation->stored = on_stored;
    product->tiles = tiling_count(block, operation->tiling);
    product->request->kind->connect(product);
    result_op(product)->connect(product);
}

/* ---------- before the first tile ---------- */

/* What an earlier process has left is either used or removed, so its space counts as free. */
bool stored_product_check_room(const struct stored_product *product, uint64_t files_len,
                               const char *advice)
{
    const uint64_t held = product_dir_bytes(product->dir);
    const uint64_t needed =
        files_len + sizeof(struct tile_journal_head) + product->tiles * sizeof(struct tile_record);
    char room[128];

    if (needed <= held || room_for(product->dir->path, needed - held, room, sizeof room))
        return true;
    return failure_set(product->failure, EXIT_NOT_STARTED, "-o %.300s: %s%s", product->dir->output,
                       room, advice);
}

static bool check_room_for_shapes(const struct stored_product *product)
{
    uint64_t len = result_op(product)->disk_len(product);
    const char *advice = result_op(product)->csv_advice;

    for (size_t i = 0; i < product->operands->files_count; i++)
        len += input_file_converted_len(&product->operands->files[i]);
    return stored_product_check_room(product, len, output_file_is_csv(product->dir) ? advice : "");
}

/* Adopts the plan of the earlier work, and cuts the journal down to the tiles that this process can
 * use.  Returns 0 or an errno. */
int stored_product_take_over(struct stored_product *product)
{
    const struct earlier_work *earlier = &product->earlier;

    plan_operation(product, &earlier->block);
    product->owns_journal = true;
    product->saved = product->resumed = earlier->resumed;
    product->rounded = earlier->rounded;
    if (product->resumed == 0)
        return product_dir_clear(product->dir) ? 0 : errno;
    const size_t len = sizeof earlier->head + product->resumed * sizeof(struct tile_record);
    return ftruncate(product->dir->journal, (off_t)len) < 0 ? errno : 0;
}

/* Returns 0 or an errno. */
static int start_recording(struct stored_product *product, int tiles_fd)
{
    const struct input_hasher_config config = {.operands = product->operands,
                                               .dir = product->dir,
                                               .head = &product->earlier.head,
                                               .digests = product->earlier.digests,
                                               .readers = &product->readers};
    const int err = journal_writer_open(&product->writer, product->dir, config.head, tiles_fd);

    return err ? err : input_hasher_open(&product->hasher, &config);
}

/* ---------- the owner's calls ---------- */

bool stored_product_open(struct stored_product *product)
{
    product->earlier = (struct earlier_work){.request = product->request,
                                             .operands = product->operands,
                                             .dir = product->dir,
                                             .progress = product->progress,
                                             .failure = product->failure,
                                             .checks = product->checks};
    /* The space comes first: describing each tile of an impossibly large result would take hours.
     */
    plan_operation(product, &product->operands->block);
    if (!check_room_for_shapes(product))
        return false;
    if (!earlier_work_find(&product->earlier) ||
        !stored_product_check(product, stored_product_take_over(product)))
        return false;
    const int tiles_fd = result_op(product)->open(product);
    if (product->earlier.note[0])
        progress_say(product->progress, product->earlier.note);
    if (tiles_fd < 0)
        return false;
    for (size_t i = 0; i < product->operands->files_count; i++)
        if (!input_file_convert(&product->operands->files[i], product->dir))
            return false;
    if (result_op(product)->survey && !result_op(product)->survey(product))
        return false;
    return stored_product_check(product, start_recording(product, tiles_fd));
}

bool stored_product_save(struct stored_product *product)
{
    const int err = product->writer ? journal_writer_close(product->writer, &product->saved) : 0;

    product->writer = NULL;
    return stored_product_check(product, err);
}

bool stored_product_publish(struct stored_product *product)
{
    for (size_t i = 0; i < product->operands->files_count; i++)
        if (!input_file_check_unchanged(&product->operands->files[i]))
            return false;
    return result_op(product)->publish(product);
}

void stored_product_close(struct stored_product *product, bool keeps)
{
    stored_product_save(product);
    if (product->request)
        result_op(product)->close(product);
    free(product->earlier.was_stored);
    if (!keeps)
        product->saved = 0;
    const bool can_resume = product->saved > 0;
    if (product->hasher && !input_hasher_close(product->hasher, can_resume) && can_resume) {
        progress_say(product->progress,
                     "warning: the inputs are not completely hashed, so resuming needs their "
                     "present names and timestamps; do not copy or move them");
    }
    if (product->owns_journal && product->saved == 0)
        product_dir_clear(product->dir);
}
