/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/operands.h>

#include <blocks/file_fingerprint.h>
#include <cluster/util/text.h>
#include <coordinator/matmul/ops/op.h>
#include <coordinator/store/room.h>
#include <stdio.h>
#include <unistd.h>

enum { ROWS, COLS };
enum { SHAPE_TEXT_MAX = 80 };

const char *const matmul_header_options[2] = {"--header-a", "--header-b"};

/* As numpy.result_type(file, float32) == float64. */
static bool needs_f64(const struct input_file *file)
{
    return file->layout.item > (file->layout.kind == 'f' ? sizeof(float) : sizeof(int16_t));
}

static bool open_files(struct operands *operands, const char *const paths[2],
                       const struct matmul_request *request, struct failure *failure)
{
    const bool allows_f64 = request->dtype == DTYPE_FLOAT64 || request->dtype == DTYPE_AUTO;

    operands->block =
        (struct block){.f64 = request->dtype == DTYPE_FLOAT64, .exact = true, .batch = 1};
    /* One header option is enough for a file that is given twice. */
    const enum nn_header *headers = request->headers;
    const bool headers_conflict =
        headers[0] != NN_HEADER_AUTO && headers[1] != NN_HEADER_AUTO && headers[0] != headers[1];
    operands->files_count = room_replaces(paths[0], paths[1]) && !headers_conflict ? 1 : 2;
    for (size_t i = 0; i < operands->files_count; i++) {
        struct nn_matrix_options options = {allows_f64, headers[i], matmul_header_options[i]};

        if (operands->files_count == 1 && options.header == NN_HEADER_AUTO)
            options.header = headers[BLOCK_B];
        if (!input_file_open(&operands->files[i], paths[i], &options, &operands->notes, failure))
            return false;
        operands->block.f64 |= allows_f64 && needs_f64(&operands->files[i]);
    }
    return true;
}

static const struct input_file *file_of(const struct operands *operands, size_t side)
{
    return &operands->files[side < operands->files_count ? side : 0];
}

/* Sets the views and the block.  false: the shapes do not match. */
static bool arrange(struct operands *operands, const struct matmul_request *request)
{
    for (size_t i = 0; i < 2; i++) {
        struct input_view *view = &operands->views[i];

        *view = input_view_of(file_of(operands, i));
        const bool transposes = request->transposed[i] && input_view_rank(view) == 2;
        if (transposes)
            input_view_transpose(view);
        operands->block.transposed[i] = transposes && request->kind->blas_transposes;
        const struct nn_npy_layout *layout = &view->file->layout;
        operands->block.stored[i] = block_type_for(layout->kind, layout->item, operands->block.f64);
    }
    operands->result.item = block_item(&operands->block);
    return request->kind->fit(operands, request);
}

static void describe_shape(const struct nn_npy_layout *layout, bool transposed,
                           char out[SHAPE_TEXT_MAX])
{
    if (layout->rank == 1)
        text_format(out, SHAPE_TEXT_MAX, "a vector of %zu", layout->cols);
    else if (transposed)
        text_format(out, SHAPE_TEXT_MAX, "%zu x %zu when transposed", layout->cols, layout->rows);
    else
        text_format(out, SHAPE_TEXT_MAX, "%zu x %zu", layout->rows, layout->cols);
}

/* Appends the smallest changes of the flags that make the shapes match.  It overwrites the views.
 */
static void suggest_transposes(struct operands *operands, const struct matmul_request *request,
                               char why[MATMUL_WHY_MAX])
{
    struct matmul_request changed = *request;
    const char *const changes[] = {
        request->transposed[BLOCK_A] ? "without --transpose-a" : "with --transpose-a",
        request->transposed[BLOCK_B] ? "without --transpose-b" : "with --transpose-b"};
    bool found = false;

    for (size_t i = 0; i < 2; i++) {
        changed = *request;
        changed.transposed[i] = !request->transposed[i];
        if (!arrange(operands, &changed))
            continue;
        text_append(why, MATMUL_WHY_MAX, "%s %s", found ? " or" : "; they match", changes[i]);
        found = true;
    }
    changed.transposed[BLOCK_A] = !request->transposed[BLOCK_A]; /* now both are changed */
    if (!found && arrange(operands, &changed))
        text_append(why, MATMUL_WHY_MAX, "; they match %s and %s", changes[0], changes[1]);
}

/* A row 0,1,2 that was guessed to be a header is data after all if the shapes match only with it.
 */
static bool fit_with_first_rows(struct operands *operands, const char *const paths[2],
                                const struct matmul_request *request, struct failure *failure)
{
    struct matmul_request changed = *request;

    for (size_t i = 0; i < 2; i++) {
        const struct input_file *file = file_of(operands, i);
        const bool is_given =
            request->headers[i] != NN_HEADER_AUTO ||
            (operands->files_count == 1 && request->headers[1 - i] != NN_HEADER_AUTO);

        if (file->is_table && !is_given && nn_matrix_table_skipped_numbers(file->table)) {
            changed.headers[i] = NN_HEADER_NO;
            operands->kept_first_row[i] = true;
        }
    }
    if (!operands->kept_first_row[BLOCK_A] && !operands->kept_first_row[BLOCK_B])
        return false;
    const struct nn_notes first_notes = operands->notes;
    operands_close(operands);
    operands->notes.count = 0;
    if (open_files(operands, paths, &changed, failure) && arrange(operands, &changed))
        return true;
    operands->notes = first_notes;
    return false;
}

bool operands_open(struct operands *operands, const char *const paths[2],
                   const struct matmul_request *request, struct failure *failure)
{
    char shapes[2][SHAPE_TEXT_MAX], why[MATMUL_WHY_MAX];

    operands->kind = request->kind;
    if (!open_files(operands, paths, request, failure)) {
        operands->notes.count = 0; /* guesses about what is no table */
        return false;
    }
    for (size_t i = 0; i < 2; i++)
        describe_shape(&file_of(operands, i)->layout, request->transposed[i], shapes[i]);
    if (!arrange(operands, request)) {
        text_format(why, sizeof why, "shapes do not match: %.140s is %s, %.140s is %s%s", paths[0],
                    shapes[0], paths[1], shapes[1], request->kind->shape_rule);
        suggest_transposes(operands, request, why);
        if (!fit_with_first_rows(operands, paths, request, failure))
            return failure_set(failure, EXIT_USAGE, "%s", why);
    }
    if (request->kind->check && !request->kind->check(operands, failure))
        return false;
    if (!block_ok(&operands->block)) {
        return failure_set(failure, EXIT_USAGE,
                           "%s of %s and %s is too large (allowed: 2^56 elements, and a product's "
                           "dimensions below 2^31)",
                           request->op, shapes[0], shapes[1]);
    }
    operands->result.rows = operands->views[BLOCK_A].shape[ROWS];
    operands->result.kind = 'f';
    return true;
}

void operands_close(struct operands *operands)
{
    input_file_close(&operands->files[0]);
    input_file_close(&operands->files[1]);
}

const char *operands_moved_column(const struct operands *operands,
                                  const struct matmul_request *request)
{
    const struct input_file *a = file_of(operands, BLOCK_A), *b = file_of(operands, BLOCK_B);
    const bool are_matrices = a->layout.rank == 2 && b->layout.rank == 2;
    const bool pairs_columns =
        request->kind->pairs_columns[request->transposed[BLOCK_A]][request->transposed[BLOCK_B]];

    if (!a->is_table || !b->is_table || !are_matrices || !pairs_columns)
        return NULL;
    return nn_matrix_table_moved_column(a->table, b->table);
}

bool operands_share_panels(const struct operands *operands)
{
    const struct input_view *a = &operands->views[BLOCK_A], *b = &operands->views[BLOCK_B];
    const bool has_same_order =
        a->steps[ROWS] == b->steps[ROWS] && a->steps[COLS] == b->steps[COLS];

    /* A product leaves transposing to BLAS, and a search does it while it reads. */
    return a->file == b->file && (operands->kind->blas_transposes || has_same_order);
}

/* The matrix that the side's panels address. */
static struct input_view stored_view(const struct operands *operands, enum block_side side)
{
    struct input_view stored = operands->views[side];

    if (operands->kind->blas_transposes && operands->block.transposed[side])
        input_view_transpose(&stored);
    return stored;
}

bool operands_read(const struct operands *operands, enum block_side side, const struct panel *panel,
                   void *out)
{
    const struct input_view stored = stored_view(operands, side);

    return input_view_read(&stored, &operands->block, side, panel, out);
}

/* Links are not resolved, since a node's copy has the name that the user knows. */
static bool absolute_path(const char *path, char out[OPERAND_PATH_MAX])
{
    const bool is_relative = path[0] != '/';
    char directory[OPERAND_PATH_MAX] = "";

    if (is_relative && !getcwd(directory, sizeof directory))
        return false;
    return snprintf(out, OPERAND_PATH_MAX, "%s%s%s", directory, is_relative ? "/" : "", path) <
           OPERAND_PATH_MAX;
}

/* A table is described by its converted values, which also depend on the options. */
bool operands_describe(const struct operands *operands, enum block_side side,
                       struct operand_file *out)
{
    const struct input_view stored = stored_view(operands, side);
    const struct input_file *file = stored.file;

    *out = (struct operand_file){.len = file->is_table ? input_file_converted_len(file)
                                                       : (uint64_t)file->opened.st_size,
                                 .is_transposed = stored.steps[0] != input_view_of(file).steps[0],
                                 .f64 = operands->block.f64,
                                 .stored = operands->block.stored[side]};
    if (file->is_table || !absolute_path(file->path, out->path))
        out->path[0] = '\0';
    return file_fingerprint(&out->fingerprint, file->is_table ? file->converted_fd : file->fd,
                            out->len);
}
