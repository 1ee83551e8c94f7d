/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/operands.h>

#include <cluster/util/text.h>
#include <coordinator/dispatch/block_plan.h>
#include <coordinator/store/room.h>

#include <inttypes.h>

enum { ROWS, COLS };
enum { SHAPE_TEXT_MAX = 80, SEARCH_BLOCKS_MAX = 1 << 23 };

static uint32_t rank_of(const struct input_view *view)
{
    return view->file->layout.rank;
}

static bool fit_product(struct operands *operands)
{
    struct input_view *a = &operands->views[BLOCK_A], *b = &operands->views[BLOCK_B];
    const bool a_is_column = a->file->is_table && rank_of(a) == 1;

    /* A vector on the right is a column.  After a single column it stays a row, which gives the
     * outer product. */
    operands->result.rank = rank_of(a);
    if (rank_of(b) == 1 && b->shape[COLS] == a->shape[COLS]) {
        input_view_transpose(b);
        operands->result.rank--;
    } else if (a_is_column && rank_of(b) == 2 && b->shape[ROWS] == 1) {
        input_view_transpose(a);
        operands->result.rank = 2;
    }
    operands->block.op = BLOCK_MULTIPLY;
    operands->block.m = a->shape[ROWS];
    operands->block.k = a->shape[COLS];
    operands->block.n = b->shape[COLS];
    const bool *transposed = operands->block.transposed;
    operands->block.symmetric = a->file == b->file && transposed[BLOCK_A] != transposed[BLOCK_B];
    return a->shape[COLS] == b->shape[ROWS];
}

/* A vector is one row beside a matrix of several columns, and otherwise a column of numbers. */
static bool fit_search(struct operands *operands, const struct matmul_request *request)
{
    struct input_view *views = operands->views;
    struct block *block = &operands->block;

    for (size_t i = 0; i < 2; i++) {
        const struct input_view *other = &views[1 - i];

        if (rank_of(&views[i]) < 2 && (rank_of(other) < 2 || other->shape[COLS] == 1))
            input_view_transpose(&views[i]);
    }
    if (request->searches_itself)
        views[BLOCK_B] = views[BLOCK_A];
    block->op = BLOCK_SEARCH;
    block->search = request->search;
    block->symmetric = request->searches_itself;
    block->transposed[BLOCK_B] = true;
    block->m = views[BLOCK_A].shape[ROWS];
    block->n = views[BLOCK_B].shape[ROWS];
    block->k = views[BLOCK_A].shape[COLS];
    return block->k == views[BLOCK_B].shape[COLS];
}

static bool broadcast(struct input_view *a, struct input_view *b, int axis)
{
    struct input_view *shorter = a->shape[axis] < b->shape[axis] ? a : b;

    if (shorter->shape[axis] == 1) {
        shorter->shape[axis] = a->shape[axis] * b->shape[axis];
        shorter->steps[axis] = 0;
    }
    return a->shape[axis] == b->shape[axis];
}

static bool fit_elements(struct operands *operands)
{
    struct input_view *a = &operands->views[BLOCK_A], *b = &operands->views[BLOCK_B];

    if (!broadcast(a, b, ROWS) || !broadcast(a, b, COLS))
        return false;
    operands->result.rank = rank_of(a) == 1 ? rank_of(b) : 2;
    operands->block.op = BLOCK_COMBINE;
    operands->block.m = 1;
    operands->block.k = 2;
    if (__builtin_mul_overflow(a->shape[ROWS], a->shape[COLS], &operands->block.n))
        operands->block.n = UINT64_MAX; /* block_ok refuses it */
    return true;
}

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
        const bool transposes = request->transposed[i] && rank_of(view) == 2;
        if (transposes)
            input_view_transpose(view);
        /* BLAS does this for a product, so that X'X uses the same panels on both sides. */
        operands->block.transposed[i] = transposes && request->kind == BLOCK_MULTIPLY;
        const struct nn_npy_layout *layout = &view->file->layout;
        if (request->kind != BLOCK_COMBINE)
            operands->block.stored[i] =
                block_type_for(layout->kind, layout->item, operands->block.f64);
    }
    if (request->kind == BLOCK_SEARCH)
        return fit_search(operands, request);
    return request->kind == BLOCK_MULTIPLY ? fit_product(operands) : fit_elements(operands);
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

static bool check_search_blocks(const struct block *block, struct failure *failure)
{
    const uint64_t blocks = tiling_count(block, plan_exact(block));

    return blocks <= SEARCH_BLOCKS_MAX ||
           failure_set(failure, EXIT_USAGE,
                       "the search is too large: it has %" PRIu64
                       " tiles (allowed: %d); split A into several files%s",
                       blocks, SEARCH_BLOCKS_MAX, block->search.top > 0 ? ", or lower --top" : "");
}

static bool check_search(const struct operands *operands, struct failure *failure)
{
    const struct block *block = &operands->block;
    const char *path = operands->views[BLOCK_B].file->path;
    const uint64_t candidates = block->symmetric ? block->n - 1 : block->n;

    if (!block_ok(block)) {
        return failure_set(failure, EXIT_USAGE,
                           "a search of %" PRIu64 " rows among %" PRIu64 ", with %" PRIu64
                           " values each, is too large (allowed: fewer than 2^31 rows, 2^56 pairs, "
                           "and %d values in a row)",
                           block->m, block->n, block->k, BLOCK_SEARCH_K_MAX);
    }
    if (block->search.top <= candidates)
        return check_search_blocks(block, failure);
    if (candidates == 0) {
        return failure_set(failure, EXIT_USAGE,
                           "%.400s: has only one row, and no others to match it with; give a "
                           "second file to search",
                           path);
    }
    return failure_set(failure, EXIT_USAGE,
                       "--top %u: %.400s has only %" PRIu64 " %srow%s (allowed: 1 to %" PRIu64 ")",
                       block->search.top, path, candidates, block->symmetric ? "other " : "",
                       candidates == 1 ? "" : "s", candidates);
}

bool operands_open(struct operands *operands, const char *const paths[2],
                   const struct matmul_request *request, struct failure *failure)
{
    static const char *const rules[] = {
        [BLOCK_MULTIPLY] = "; mul needs as many rows of B as columns of A",
        [BLOCK_COMBINE] = "",
        [BLOCK_SEARCH] = "; nearest needs as many columns in B as in A"};
    const bool is_search = request->kind == BLOCK_SEARCH;
    char shapes[2][SHAPE_TEXT_MAX], why[MATMUL_WHY_MAX];

    if (!open_files(operands, paths, request, failure)) {
        operands->notes.count = 0; /* guesses about what is no table */
        return false;
    }
    for (size_t i = 0; i < 2; i++)
        describe_shape(&file_of(operands, i)->layout, request->transposed[i], shapes[i]);
    if (!arrange(operands, request)) {
        text_format(why, sizeof why, "shapes do not match: %.140s is %s, %.140s is %s%s", paths[0],
                    shapes[0], paths[1], shapes[1], rules[request->kind]);
        suggest_transposes(operands, request, why);
        if (!fit_with_first_rows(operands, paths, request, failure))
            return failure_set(failure, EXIT_USAGE, "%s", why);
    }
    if (is_search && !check_search(operands, failure))
        return false;
    if (!block_ok(&operands->block)) {
        return failure_set(failure, EXIT_USAGE,
                           "%s of %s and %s is too large (allowed: 2^56 elements, and a product's "
                           "dimensions below 2^31)",
                           request->op, shapes[0], shapes[1]);
    }
    operands->result.rows = operands->views[BLOCK_A].shape[ROWS];
    operands->result.cols = operands->views[BLOCK_B].shape[is_search ? ROWS : COLS];
    operands->result.kind = 'f';
    operands->result.item = is_search ? sizeof(double) : block_item(&operands->block);
    return true;
}

void operands_close(struct operands *operands)
{
    input_file_close(&operands->files[0]);
    input_file_close(&operands->files[1]);
}

static bool pairs_columns(const struct matmul_request *request)
{
    const bool *transposed = request->transposed;

    if (request->kind == BLOCK_COMBINE)
        return transposed[BLOCK_A] == transposed[BLOCK_B];
    if (request->kind == BLOCK_MULTIPLY)
        return !transposed[BLOCK_A] && transposed[BLOCK_B];
    return !transposed[BLOCK_A] && !transposed[BLOCK_B];
}

const char *operands_moved_column(const struct operands *operands,
                                  const struct matmul_request *request)
{
    const struct input_file *a = file_of(operands, BLOCK_A), *b = file_of(operands, BLOCK_B);
    const bool are_matrices = a->layout.rank == 2 && b->layout.rank == 2;

    if (!a->is_table || !b->is_table || !are_matrices || !pairs_columns(request))
        return NULL;
    return nn_matrix_table_moved_column(a->table, b->table);
}

bool operands_share_panels(const struct operands *operands)
{
    const struct input_view *a = &operands->views[BLOCK_A], *b = &operands->views[BLOCK_B];
    const bool has_same_order =
        a->steps[ROWS] == b->steps[ROWS] && a->steps[COLS] == b->steps[COLS];

    /* A product leaves transposing to BLAS, and a search does it while it reads. */
    return a->file == b->file && (operands->block.op == BLOCK_MULTIPLY || has_same_order);
}

bool operands_read(const struct operands *operands, enum block_side side, const struct panel *panel,
                   void *out)
{
    struct input_view stored = operands->views[side];

    if (operands->block.op == BLOCK_MULTIPLY && operands->block.transposed[side])
        input_view_transpose(&stored);
    return input_view_read(&stored, &operands->block, side, panel, out);
}
