/* SPDX-License-Identifier: MIT */
/* The result of a product or sum. */
#include <coordinator/matmul/ops/op.h>

#include <coordinator/matmul/stored_product.h>

static uint64_t place_of(const struct tile *tile)
{
    return tile->panels[BLOCK_C].offset;
}

static const char *write_to(struct stored_product *product, const struct matrix_file *file,
                            const struct panel *panel, const void *bytes)
{
    const struct input_view *views = product->operands->views;

    if (views[BLOCK_A].file->is_integer && views[BLOCK_B].file->is_integer)
        stored_product_watch_integers(product, bytes, panel_len(panel));
    stored_product_check(product, matrix_file_write(file, panel, bytes));
    return failure_text(product->failure);
}

static const char *write_c(void *context, const struct panel *panel, const void *bytes)
{
    struct stored_product *product = context;

    return write_to(product, &product->files.c, panel, bytes);
}

static const char *write_sums(void *context, const struct panel *panel, const void *bytes)
{
    struct stored_product *product = context;

    return write_to(product, &product->files.sums, panel, bytes);
}

static const char *read_sums(void *context, const struct panel *panel, void *out)
{
    const struct stored_product *product = context;
    const bool f64 = product->operands->block.f64;

    stored_product_check(product, matrix_file_read(&product->files.sums, f64, panel, out));
    return failure_text(product->failure);
}

static void connect_files(struct stored_product *product)
{
    struct operation *operation = &product->operation;

    operation->io[BLOCK_C] = (struct matrix_io){.write = write_c, .context = product};
    operation->partial_io = (struct matrix_io){read_sums, write_sums, product};
    product->files =
        (struct result_files){.dir = product->dir,
                              .failure = product->failure,
                              .layout = product->operands->result,
                              .segments = tiling_segments(&operation->block, operation->tiling)};
}

static uint64_t disk_len(const struct stored_product *product)
{
    return result_files_len(&product->files);
}

static bool has_files(const struct earlier_work *work)
{
    const struct result_files files = {.dir = work->dir,
                                       .layout = work->operands->result,
                                       .segments = tiling_segments(&work->block, work->tiling)};
    return result_files_exist(&files);
}

static int open_files(struct stored_product *product)
{
    struct result_files *files = &product->files;

    if (!result_files_open(files))
        return -1;
    return files->segments > 1 ? files->sums.fd : files->c.fd;
}

static bool publish(struct stored_product *product)
{
    return result_files_publish(&product->files);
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
    .noun = "matmul",
    .changed_options = "--op, --weights, --dtype, a header option or a transposition has changed",
    .suffix = ".npy",
    .csv_advice = "; a .npy file needs much less than CSV",
    .rounding_warnings =
        {"warning: the result is float32, so integers above 16777216 are rounded; use --dtype "
         "float64",
         "warning: the result is float64, so integers above 9007199254740992 are rounded"},
    .place_of = place_of,
    .connect = connect_files,
    .disk_len = disk_len,
    .has_files = has_files,
    .open = open_files,
    .publish = publish,
    .close = close_files,
    .print = print_arithmetic,
};
