/* SPDX-License-Identifier: MIT */
/* The result of a product or sum. */
#include <coordinator/matmul/ops/op.h>

#include <coordinator/matmul/output_file.h>
#include <coordinator/matmul/records/id_warnings.h>
#include <coordinator/matmul/stored_product.h>
#include <nn/shares.h>

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

static uint64_t place_of(const struct tile *tile)
{
    return tile->panels[BLOCK_C].offset;
}

static void watch_result(struct stored_product *product, const void *bytes, size_t len)
{
    const struct input_view *views = product->operands->views;

    if (views[BLOCK_A].file->is_integer && views[BLOCK_B].file->is_integer)
        stored_product_watch_integers(product, bytes, len);
}

static const char *write_tile(void *context, const struct panel *panel, const void *bytes)
{
    struct stored_product *product = context;

    watch_result(product, bytes, panel_len(panel));
    stored_product_check(product, result_files_write_tile(&product->files, panel, bytes));
    return failure_text(product->failure);
}

static const char *read_sums(void *context, const struct panel *panel, void *out)
{
    const struct stored_product *product = context;

    stored_product_check(product, tile_file_read(&product->files.tiles, panel, out));
    return failure_text(product->failure);
}

static const char *write_total(void *context, const struct panel *panel, const void *bytes)
{
    struct stored_product *product = context;

    watch_result(product, bytes, panel_len(panel));
    stored_product_check(product, result_files_write_total(&product->files, panel, bytes));
    return failure_text(product->failure);
}

static void connect_files(struct stored_product *product)
{
    struct operation *operation = &product->operation;
    const bool has_sums = tiling_segments(&operation->block, operation->tiling) > 1;

    operation->io[BLOCK_C] =
        (struct matrix_io){.write = has_sums ? write_total : write_tile, .context = product};
    operation->partial_io =
        (struct matrix_io){.read = read_sums, .write = write_tile, .context = product};
    product->files = (struct result_files){.dir = product->dir,
                                           .layout = product->operands->result,
                                           .block = operation->block,
                                           .tiling = operation->tiling};
}

static uint64_t disk_len(const struct stored_product *product)
{
    return result_files_len(&product->files);
}

/* Packed tiles are a second copy of C.  Without space for that, slow writes are better than none.
 * On a local disk they only save system calls, which is worth the space beside the larger CSV. */
static bool should_pack(const struct stored_product *product)
{
    struct result_files packed = product->files;
    const bool is_on_share = nn_share_of(product->dir->fd) != NN_SHARE_NONE;
    const bool prints_tiles =
        output_file_is_csv(product->dir) && tiling_segments(&packed.block, packed.tiling) == 1;

    packed.is_packed = true;
    return (is_on_share || prints_tiles) && result_files_have_short_rows(&packed) &&
           stored_product_has_room(product, result_files_len(&packed));
}

/* Earlier tiles keep their layout, wherever the directory has been moved. */
static int open_files(struct stored_product *product, int *fd)
{
    struct result_files *files = &product->files;

    if (product->earlier.recorded == 0)
        files->is_packed = should_pack(product);
    else if (faccessat(product->dir->fd, PRODUCT_PACKED, F_OK, 0) == 0)
        files->is_packed = true;
    else if (errno != ENOENT)
        return errno;
    const int err = result_files_open(files);
    *fd = files->tiles.fd;
    return err;
}

static int verify(struct stored_product *product, const struct stored_tiles *stored)
{
    return result_files_verify(&product->files, stored);
}

static void warn_if_printed(const struct stored_product *product, const struct input_file *file)
{
    const struct result_files *files = &product->files;
    const bool is_printed = file->ids == files->row_ids || file->ids == files->column_ids;

    if (file->ids && is_printed && output_file_is_csv(product->dir))
        id_warnings_check_csv(file->ids, &file->source.request);
}

/* The rows of the result are A's records, and the columns of AB' are B's. */
static bool choose_ids(struct stored_product *product)
{
    const struct operands *operands = product->operands;
    const struct input_file *a = operands->views[BLOCK_A].file, *b = operands->views[BLOCK_B].file;
    struct result_files *files = &product->files;

    if (!product->request->transposed[BLOCK_A] && a->layout.rank == 2 &&
        a->layout.rows == operands->result.rows)
        files->row_ids = a->ids;
    /* A vector is printed as a column. */
    if (operands->block.transposed[BLOCK_B] && operands->result.rank == 1)
        files->row_ids = b->ids;
    else if (operands->block.transposed[BLOCK_B])
        files->column_ids = b->ids;
    for (size_t i = 0; i < operands->files_count; i++)
        warn_if_printed(product, &operands->files[i]);
    const bool is_parquet = output_file_is_parquet(product->dir);
    if (files->column_ids && is_parquet)
        progress_say(product->progress,
                     "each vector of a Parquet result keeps the order of B's records, but not "
                     "their ids; for those, end its name in .csv");
    if ((files->row_ids || files->column_ids) && !is_parquet && !output_file_is_csv(product->dir))
        progress_say(product->progress, "a .npy result keeps the order of the records, but not "
                                        "their ids; for those, end its name in .csv");
    return true;
}

static bool reserve(struct stored_product *product)
{
    const int err = result_files_reserve(&product->files);

    if (err == ENOSPC || err == EDQUOT)
        return failure_set(product->failure, EXIT_NOT_STARTED,
                           "-o %.400s: cannot reserve %.3f MB: %s", product->dir->output,
                           (double)disk_len(product) * 1e-6, strerror(err));
    return stored_product_check(product, err);
}

static uint64_t summarize(const struct stored_product *product, uint64_t idx)
{
    return result_files_summary(&product->files, idx);
}

static int read_back(struct stored_product *product)
{
    return result_files_read_back(&product->files);
}

static int publish(struct stored_product *product)
{
    const struct input_request output = {product->dir->output, .progress = product->progress,
                                         .failure = product->failure};

    return result_files_publish(&product->files, &output);
}

static void close_files(struct stored_product *product)
{
    result_files_close(&product->files);
}

static void print_arithmetic(const struct stored_product *product, const char *output)
{
    const struct nn_npy_layout *c = &product->operands->result;
    const size_t *a = product->operands->views[BLOCK_A].shape;
    const size_t *b = product->operands->views[BLOCK_B].shape;

    if (c->rank == 2)
        printf("%s %zu x %zu", output, c->rows, c->cols);
    else if (c->rank == 1)
        printf("%s, a vector of %zu", output, c->rows * c->cols);
    else
        printf("%s, a scalar", output);
    printf(": %s of %zu x %zu and %zu x %zu%s", product->request->op, a[0], a[1], b[0], b[1],
           product->operands->block.f64 ? " as float64" : "");
}

const struct result_op result_op_matrix = {
    .command = "matmul",
    .noun = "matmul",
    .changed_options = "--op, --weights, --dtype, the choice of vectors, a header option or a "
                       "transposition has changed",
    .suffix = ".npy",
    .csv_advice = "; a .npy file needs much less than CSV",
    .rounding_warnings =
        {"warning: the result is float32, so integers above 16777216 are rounded; use --dtype "
         "float64",
         "warning: the result is float64, so integers above 9007199254740992 are rounded"},
    .place_of = place_of,
    .connect = connect_files,
    .disk_len = disk_len,
    .examine = choose_ids,
    .open = open_files,
    .verify = verify,
    .prepare = reserve,
    .summarize = summarize,
    .read_back = read_back,
    .publish = publish,
    .close = close_files,
    .print = print_arithmetic,
};
