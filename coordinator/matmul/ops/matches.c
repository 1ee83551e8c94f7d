/* SPDX-License-Identifier: MIT */
/* The result of a search. */
#include <coordinator/matmul/ops/op.h>

#include <blocks/exact_score.h>
#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/matmul/stored_product.h>
#include <coordinator/search/survey.h>
#include <coordinator/store/room.h>

#include <inttypes.h>
#include <math.h>

static const char rounding_warning[] =
    "warning: the rows are compared as float64, so integers above 9007199254740992 are rounded";

/* A search has no C, so the rows that a tile compares give its place. */
static uint64_t place_of(const struct tile *tile)
{
    const uint64_t rows[] = {tile->panels[BLOCK_A].offset, tile->panels[BLOCK_B].offset};

    return nn_hash64(rows, sizeof rows);
}

static const char *add_matches(void *context, const struct match *matches, size_t count)
{
    const struct stored_product *product = context;
    const struct match_io io = match_store_io(product->matches.store);

    if (io.add(io.context, matches, count))
        stored_product_check(product, match_store_error(product->matches.store));
    return failure_text(product->failure);
}

static void read_bounds(void *context, uint64_t first, size_t count, float *out)
{
    const struct stored_product *product = context;
    const struct match_io io = match_store_io(product->matches.store);

    io.bounds(io.context, first, count, out);
}

static void connect_files(struct stored_product *product)
{
    product->operation.matches =
        (struct match_io){.add = add_matches, .bounds = read_bounds, .context = product};
}

/* The matches of a threshold count as none here, since no value has been read yet. */
static uint64_t disk_len(const struct stored_product *product)
{
    const struct block *block = &product->operation.block;

    return match_files_len(product->dir, block, (double)block->m * block->search.top);
}

static int open_files(struct stored_product *product, int *fd)
{
    const struct earlier_work *earlier = &product->earlier;
    const int err = match_files_open(&product->matches, product->dir, &earlier->block,
                                     &earlier->plan, product->checks);

    *fd = product->matches.fd;
    return err;
}

static int verify(struct stored_product *product, const struct stored_tiles *stored)
{
    return match_store_verify(product->matches.store, stored);
}

static bool check_room_for_threshold(struct stored_product *product)
{
    const struct block *block = &product->operation.block;
    char advice[MATMUL_WHY_MAX];
    double matches = (double)block->m * (double)block->n;

    /* If every pair would fit, no estimate is needed. */
    if (room_for(product->dir->path, match_files_len(product->dir, block, matches), advice,
                 sizeof advice))
        return true;
    const char *error = survey_estimate_matches(&product->operation, &matches);
    if (error)
        return failure_set(product->failure, EXIT_OTHER, "%s", error);
    text_format(advice, sizeof advice,
                "; an estimated %.0f pairs match, so use a %s --within, or --top", matches,
                block->search.metric == SEARCH_EUCLIDEAN ? "lower" : "higher");
    return stored_product_check_room(product, match_files_len(product->dir, block, matches),
                                     advice);
}

static bool check_rows(struct stored_product *product, enum block_side side)
{
    const char *path = product->operands->views[side].file->path;
    const char *form = product->request->transposed[side] ? " (transposed)" : "";
    char text[MATMUL_WHY_MAX];
    struct survey survey;
    const char *error = survey_operand(&product->operation, side, &survey);

    if (error)
        return failure_set(product->failure, EXIT_OTHER, "%s", error);
    if (survey.has_bad_value) {
        text_format(text, sizeof text, "%g", survey.bad_value);
        return failure_set(
            product->failure, EXIT_USAGE,
            "%.400s%s: row %" PRIu64 ", column %" PRIu64
            " is %s, counting from 0 (allowed: finite values of a magnitude up to %g)",
            path, form, survey.bad_row, survey.bad_column, isnan(survey.bad_value) ? "NaN" : text,
            SEARCH_VALUE_MAX);
    }
    if (survey.zero_rows > 0) {
        text_format(text, sizeof text,
                    "warning: %.400s%s has %" PRIu64 " zero row%s, first row %" PRIu64
                    "; a zero row has cosine similarity 0 with every row",
                    path, form, survey.zero_rows, survey.zero_rows == 1 ? "" : "s",
                    survey.first_zero_row);
        progress_say(product->progress, text);
    }
    return true;
}

static bool survey_inputs(struct stored_product *product)
{
    if (!check_rows(product, BLOCK_A))
        return false;
    if (!operands_share_panels(product->operands) && !check_rows(product, BLOCK_B))
        return false;
    return product->request->search.top > 0 || check_room_for_threshold(product);
}

static uint64_t summarize(const struct stored_product *product, uint64_t idx)
{
    return match_store_summary(product->matches.store, idx);
}

static int publish(struct stored_product *product)
{
    return match_files_publish(&product->matches);
}

static void close_files(struct stored_product *product)
{
    match_files_close(&product->matches);
}

static void print_search(const struct stored_product *product, const char *output)
{
    const struct block *block = &product->operands->block;
    const uint64_t count = product->matches.count;

    printf("%s: %" PRIu64 " %s match%s for %" PRIu64 " x %" PRIu64, output, count,
           product->request->metric, count == 1 ? "" : "es", block->m, block->k);
    if (!block->symmetric)
        printf(" among %" PRIu64 " x %" PRIu64, block->n, block->k);
}

static void print_json(const struct stored_product *product, struct json_writer *json)
{
    json_write_text(json, "metric", product->request->metric);
    json_write_uint(json, "matches", product->matches.count);
}

const struct result_op result_op_matches = {
    .command = "nearest",
    .noun = "search",
    .changed_options = "--top, --within, --metric, the number of inputs, a header option or a "
                       "transposition has changed",
    .suffix = ".npz",
    .csv_advice = "; a .npz file needs less than CSV",
    .npy_obstacle = "a .npy file cannot hold both indices and scores (allowed: .npz or .csv)",
    .rounding_warnings = {rounding_warning, rounding_warning},
    .place_of = place_of,
    .connect = connect_files,
    .disk_len = disk_len,
    .are_checked = match_files_are_checked,
    .open = open_files,
    .verify = verify,
    .prepare = survey_inputs,
    .summarize = summarize,
    .publish = publish,
    .close = close_files,
    .print = print_search,
    .print_json = print_json,
};
