/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/stored_product.h>

#include <blocks/ops/op.h>
#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <coordinator/dispatch/block_plan.h>
#include <coordinator/matmul/journal_migration.h>
#include <coordinator/matmul/name_pairing.h>
#include <coordinator/matmul/ops/op.h>
#include <coordinator/matmul/output_file.h>
#include <coordinator/matmul/work_choice.h>
#include <coordinator/store/room.h>

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <math.h>
#include <string.h>
#include <unistd.h>

enum {
    ROOM_TEXT_MAX = 128,
    QUICKLY_PLANNED_TILES = 1 << 20,
    ANNOUNCED_LEN = 1 << 30 /* verifying this much is a noticeable wait */
};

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
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        operation->is_by_columns[side] = operands_are_by_columns(product->operands, side);
    operation->keys[BLOCK_A] = 1;
    operation->keys[BLOCK_B] = operands_share_panels(product->operands) ? 1 : 2;
}

static const char *on_stored(struct operation *operation, uint64_t idx)
{
    struct stored_product *product = operation->context;
    const uint64_t marks =
        (product->checks ? TILE_CHECKED : 0U) | (product->rounded ? TILE_ROUNDED : 0U);
    const uint64_t flags =
        tile_flags_with_summary(marks, result_op(product)->summarize(product, idx));

    stored_product_check(product, journal_writer_add(product->writer, idx, flags));
    return failure_text(product->failure);
}

/* The journal has no record yet, so only its head changes. */
static const char *record_plan_for_devices(struct operation *operation)
{
    struct stored_product *product = operation->context;
    struct earlier_work *earlier = &product->earlier;
    int err = 0;

    if (operation->block.is_ordered) {
        earlier_work_order(earlier);
    } else {
        earlier_work_enlarge_tiles(earlier, operation->tiling);
        product->tiles = earlier->plan.head.tiles;
        err = result_op(product)->replan(product);
    }
    journal_writer_set_head(product->writer, &earlier->plan.head);
    if (!err)
        err = journal_writer_reset(product->dir, &earlier->plan, &earlier->stored);
    stored_product_check(product, err);
    return failure_text(product->failure);
}

static void plan_operation(struct stored_product *product, const struct block *block,
                           struct tiling tiling)
{
    struct operation *operation = &product->operation;

    operation->block = *block;
    operation->tiling = tiling;
    operation->where = OPERATION_NODES;
    operation->context = product;
    operation->stored = on_stored;
    product->tiles = tiling_count(block, operation->tiling);
    product->request->kind->connect(product);
    result_op(product)->connect(product);
}

/* ---------- before the first tile ---------- */

/* What the directory holds is used again, so its space counts as free. */
static bool find_room(const struct stored_product *product, uint64_t files_len,
                      char why[ROOM_TEXT_MAX])
{
    const uint64_t held = product_dir_bytes(product->dir);
    uint64_t needed =
        files_len + sizeof(struct tile_journal_head) + product->tiles * sizeof(struct tile_record);

    for (size_t i = 0; i < product->operands->files_count; i++)
        needed += input_file_converted_len(&product->operands->files[i]);
    return needed <= held || room_for(product->dir->path, needed - held, why, ROOM_TEXT_MAX);
}

bool stored_product_has_room(const struct stored_product *product, uint64_t files_len)
{
    char why[ROOM_TEXT_MAX];

    return find_room(product, files_len, why);
}

bool stored_product_check_room(const struct stored_product *product, uint64_t files_len,
                               const char *advice)
{
    char why[MATMUL_WHY_MAX];

    if (find_room(product, files_len, why))
        return true;
    if (product_dir_find_earlier(product->dir, UINT32_MAX) > 0)
        text_append(why, sizeof why, "; deleting %.200s would free some", product->dir->earlier);
    return failure_set(product->failure, EXIT_NOT_STARTED, "-o %.300s: %s%s", product->dir->output,
                       why, advice);
}

static bool check_room_for_shapes(const struct stored_product *product)
{
    const char *advice = output_file_is_csv(product->dir) ? result_op(product)->csv_advice : "";

    return stored_product_check_room(product, result_op(product)->disk_len(product), advice);
}

/* Finds the earlier work, and plans the operation for it. */
static bool choose_plan(struct stored_product *product)
{
    struct earlier_work *earlier = &product->earlier;
    const struct block *block = &product->operands->block;

    *earlier = (struct earlier_work){.request = product->request,
                                     .operands = product->operands,
                                     .progress = product->progress,
                                     .failure = product->failure,
                                     .checks = product->checks};
    /* Describing each tile of an impossibly large result would take hours. */
    plan_operation(product, block, plan_exact(block));
    if (product->tiles > QUICKLY_PLANNED_TILES && !check_room_for_shapes(product))
        return false;
    if (!work_choice_make(earlier, product->dir))
        return false;
    plan_operation(product, &earlier->block, earlier->plan.tiling);
    product->tiles = earlier->plan.head.tiles;
    return check_room_for_shapes(product);
}

static bool examine_inputs(struct stored_product *product)
{
    const struct earlier_work *earlier = &product->earlier;

    if (result_op(product)->examine && !result_op(product)->examine(product))
        return false;
    product->operation.tiling = earlier->plan.tiling;
    if (earlier->block.is_ordered)
        product->operation.tiling = plan_ordered(&earlier->block, earlier->plan.tiling);
    product->operation.may_become_ordered =
        earlier->recorded == 0 && block_depends_on_kernel(&earlier->block);
    product->operation.may_get_larger_tiles = earlier->recorded == 0 && result_op(product)->replan;
    product->operation.prepare_for_devices = record_plan_for_devices;
    product->operation.was_stored = earlier->stored.is_stored;
    product->tiles = earlier->plan.head.tiles;
    return true;
}

static bool open_fresh(struct stored_product *product, int *tiles_fd)
{
    const struct earlier_work *earlier = &product->earlier;
    char text[MATMUL_WHY_MAX];

    if (earlier->has_damaged_journal) {
        text_format(text, sizeof text,
                    "starting again, because the whole journal in %.400s is damaged",
                    product->dir->path);
        progress_say(product->progress, text);
    }
    product->owns_journal = true;
    int err = result_op(product)->open(product, tiles_fd);
    if (!err)
        err = journal_writer_reset(product->dir, &earlier->plan, &earlier->stored);
    return stored_product_check(product, err);
}

/* Counts the intact tiles as done, unless --check must compute them again. */
static void take_tiles(struct stored_product *product, uint64_t damaged)
{
    const struct stored_tiles *stored = &product->earlier.stored;
    char text[MATMUL_WHY_MAX];

    for (uint64_t idx = 0; idx < product->tiles; idx++) {
        if (!stored->is_stored[idx])
            continue;
        if (stored->flags[idx] & TILE_ROUNDED)
            product->rounded = true;
        stored->is_stored[idx] = !product->checks || (stored->flags[idx] & TILE_CHECKED);
        product->resumed += stored->is_stored[idx];
        product->unchecked += !stored->is_stored[idx];
    }
    product->saved = product->resumed;
    product->owns_journal = true;

    text_format(text, sizeof text,
                "resuming from %.400s: %" PRIu64 " of %" PRIu64 " tiles are done",
                product->dir->path, product->resumed, product->tiles);
    if (damaged > 0)
        text_append(text, sizeof text, "; %" PRIu64 " more %s damaged or missing", damaged,
                    damaged == 1 ? "was" : "were");
    if (product->earlier.has_damaged_journal)
        text_append(text, sizeof text, "; a part of the journal is damaged");
    if (product->unchecked > 0)
        text_append(text, sizeof text, "; those from a run without --check are computed again");
    progress_say(product->progress, text);
}

static bool check_undisputed(const struct stored_product *product)
{
    if (faccessat(product->dir->fd, PRODUCT_SUSPECT, F_OK, 0) < 0)
        return stored_product_check(product, errno == ENOENT ? 0 : errno);
    return failure_set(product->failure, EXIT_NOT_STARTED,
                       "%.400s: two nodes computed one of its tiles differently, so any unchecked "
                       "tile may be wrong; add --check, or delete it",
                       product->dir->path);
}

/* An error may pass, unlike damage, so it ends the run and leaves the journal as it is. */
static bool open_earlier(struct stored_product *product, int *tiles_fd)
{
    const struct earlier_work *earlier = &product->earlier;
    uint64_t damaged = earlier->recorded;

    if (product_dir_bytes(product->dir) >= ANNOUNCED_LEN)
        progress_say(product->progress, "reading the finished tiles to verify them");
    int err = result_op(product)->open(product, tiles_fd);
    if (!err && earlier->found.is_upgraded && !journal_migration_save(product))
        return false;
    if (!err)
        err = result_op(product)->verify(product, &earlier->stored);
    if (err && err != ECANCELED)
        return failure_set(product->failure, EXIT_OTHER, "%.400s: cannot be read: %s",
                           product->dir->path, strerror(err));

    for (uint64_t idx = 0; idx < product->tiles; idx++)
        damaged -= earlier->stored.is_stored[idx];
    if (!err && (damaged > 0 || !earlier->is_tidy))
        err = journal_writer_reset(product->dir, &earlier->plan, &earlier->stored);
    if (!err)
        take_tiles(product, damaged);
    return stored_product_check(product, err);
}

/* Returns 0 or an errno. */
static int start_recording(struct stored_product *product, int tiles_fd)
{
    const struct input_hasher_config config = {.operands = product->operands,
                                               .dir = product->dir,
                                               .head = &product->earlier.plan.head,
                                               .digests = product->earlier.digests,
                                               .readers = &product->readers};
    const int err = journal_writer_open(&product->writer, product->dir, config.head, tiles_fd);

    return err ? err : input_hasher_open(&product->hasher, &config);
}

/* ---------- the owner's calls ---------- */

/* Whether a table has fractions is known only once it is converted. */
static void note_integers(struct stored_product *product)
{
    const struct input_view *views = product->operands->views;
    struct block *block = &product->operation.block;

    block->has_integers = tile_op_of(block)->compute_stored && views[BLOCK_A].file->is_integer &&
                          views[BLOCK_B].file->is_integer;
}

/* Some doubts, such as those about the ids, arise only while the inputs are converted. */
static bool convert_inputs(struct stored_product *product, bool resumes)
{
    struct failure *failure = product->failure;
    char text[2 * MATMUL_WHY_MAX];

    for (size_t i = 0; i < product->operands->files_count; i++) {
        struct input_file *file = &product->operands->files[i];
        const bool searches_rows =
            file->source.request.searches && !product->request->transposed[i];

        if (!input_file_convert(file, product->dir, (enum block_side)i) ||
            (searches_rows && !input_file_check_id_column(file)))
            return false;
    }
    name_pairing_check(product->operands, failure);
    if (!resumes || !failure->doubt[0])
        return failure_check_doubt(failure);
    text_format(text, sizeof text,
                "warning: the stopped %s continues as it began, but a new one would be refused: %s",
                result_op(product)->noun, failure->doubt);
    progress_say(product->progress, text);
    return true;
}

bool stored_product_open(struct stored_product *product)
{
    int tiles_fd = -1;

    if (!input_hasher_prepare(product->operands) || !choose_plan(product))
        return false;
    const bool resumes = product->earlier.recorded > 0;
    if (!resumes && !failure_check_doubt(product->failure))
        return false;
    if (resumes && !product->checks && !check_undisputed(product))
        return false;
    product->saved = product->earlier.recorded;
    if (!resumes && !stored_product_check(product, product_dir_clear(product->dir) ? 0 : errno))
        return false;
    input_hasher_hash_ahead(product->operands, &product->earlier.digests);
    if (!convert_inputs(product, resumes))
        return false;
    note_integers(product);
    if (!examine_inputs(product))
        return false;
    const bool is_open =
        resumes ? open_earlier(product, &tiles_fd) : open_fresh(product, &tiles_fd);
    return is_open && result_op(product)->prepare(product) &&
           stored_product_check(product, start_recording(product, tiles_fd));
}

static bool save(struct stored_product *product)
{
    const int err = product->writer ? journal_writer_close(product->writer, &product->saved) : 0;

    product->writer = NULL;
    return stored_product_check(product, err);
}

bool stored_product_publish(struct stored_product *product)
{
    const struct result_op *op = result_op(product);

    journal_writer_finish(product->writer); /* it syncs the tiles while they are read */
    if ((op->read_back && !stored_product_check(product, op->read_back(product))) || !save(product))
        return false;
    for (size_t i = 0; i < product->operands->files_count; i++)
        if (!input_file_check_unchanged(&product->operands->files[i]))
            return false;
    return stored_product_check(product, op->publish(product));
}

bool stored_product_dispute(const struct stored_product *product)
{
    const int fd = product_dir_file(product->dir, PRODUCT_SUSPECT, O_CREAT);

    return fd >= 0 && close(fd) == 0 && product_dir_sync(product->dir);
}

void stored_product_close(struct stored_product *product, bool keeps)
{
    save(product);
    if (product->request)
        result_op(product)->close(product);
    earlier_work_close(&product->earlier);
    if (!keeps)
        product->saved = product->unchecked = 0;
    const bool can_resume = product->saved + product->unchecked > 0;
    if (product->hasher && !input_hasher_close(product->hasher, can_resume) && can_resume) {
        progress_say(product->progress,
                     "warning: the inputs are not completely hashed, so resuming needs their "
                     "present names and timestamps; do not copy or move them");
    }
    if (product->owns_journal && !can_resume)
        product_dir_clear(product->dir);
}
