/* SPDX-License-Identifier: MIT */
/* The result of a search. */
#include <coordinator/matmul/ops/op.h>

#include <blocks/search/exact_score.h>
#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/matmul/output_file.h>
#include <coordinator/matmul/records/id_warnings.h>
#include <coordinator/matmul/stored_product.h>
#include <coordinator/matmul/tree_advice.h>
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
    product->operation.starts_with_bounds = product->request->form == SEARCH_TOP_WITHIN;
    product->operation.may_seed_bounds = true;
    product->matches.search = &product->distinct;
    product->matches.form = product->request->form;
}

/* The matches of a threshold count as none here, since no value has been read yet. */
static uint64_t disk_len(const struct stored_product *product)
{
    const struct block *block = &product->operation.block;
    const uint32_t per_row = product->request->form == SEARCH_GROUPS ? 1 : block->search.top;

    return match_files_len(&product->matches, product->dir, block, (double)block->m * per_row);
}

static int open_files(struct stored_product *product, int *fd)
{
    const int err =
        match_files_open(&product->matches, product->dir, &product->earlier.plan, product->checks);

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
    if (room_for(product->dir->path,
                 match_files_len(&product->matches, product->dir, block, matches), advice,
                 sizeof advice))
        return true;
    const char *error = survey_estimate_matches(&product->operation, &matches);
    if (error)
        return failure_set(product->failure, EXIT_OTHER, "%s", error);
    text_format(advice, sizeof advice,
                "; an estimated %.0f pairs match, so use a %s --within, or --top%s", matches,
                block->search.metric == SEARCH_EUCLIDEAN ? "lower" : "higher",
                block->symmetric ? ", or --groups" : "");
    return stored_product_check_room(
        product, match_files_len(&product->matches, product->dir, block, matches), advice);
}

static bool check_rows(struct stored_product *product, enum block_side side)
{
    const char *path = product->operands->views[side].file->path;
    const char *form = product->request->transposed[side] ? " (transposed)" : "";
    char text[MATMUL_WHY_MAX];
    struct survey survey;
    /* Work whose plan has PLAN_ALL_ROWS is finished with all rows. */
    const bool may_reduce = product->earlier.recorded == 0 || product->earlier.is_reduced;
    const char *error =
        may_reduce ? distinct_search_survey(&product->distinct, &product->operation, side, &survey)
                   : survey_operand(&product->operation, side, NULL, &survey);

    if (error)
        return failure_set(product->failure, EXIT_OTHER, "%s", error);
    if (survey.has_bad_value) {
        if (!product->request->transposed[side])
            path = input_file_locate(product->operands->views[side].file, &survey.bad_row);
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

static void report_repeats(const struct stored_product *product, enum block_side side)
{
    const struct input_view *view = &product->operands->views[side];
    const uint32_t repeats = product->distinct.sides[side].equal.firsts.omitted;
    char text[MATMUL_WHY_MAX];

    if (repeats == 0 || !product->distinct.sides[side].owns_equal)
        return;
    text_format(text, sizeof text,
                "%.400s has equal rows, so searching %zu of its %zu rows gives the whole result",
                view->file->path, view->shape[0] - repeats, view->shape[0]);
    progress_say(product->progress, text);
}

static bool reduce(struct stored_product *product)
{
    struct distinct_search *distinct = &product->distinct;
    const char *error = distinct_search_plan(distinct);

    if (error)
        return failure_set(product->failure, EXIT_OTHER, "%s", error);
    if (!distinct_search_reduces(distinct) && !product->earlier.is_reduced)
        return true;
    report_repeats(product, BLOCK_A);
    report_repeats(product, BLOCK_B);
    distinct_search_apply(distinct, &product->operation);
    return earlier_work_reduce(&product->earlier, product->dir, &distinct->block,
                               distinct_search_hash(distinct));
}

static bool is_by_columns(const struct input_view *view)
{
    return view->shape[1] > 1 && view->steps[1] > view->steps[0];
}

/* Ids name the rows of a file, so a search of its columns has none. */
static bool choose_ids(struct stored_product *product)
{
    const struct matmul_request *request = product->request;
    struct row_ids **ids = product->matches.ids;

    for (size_t i = 0; i < 2; i++) {
        const struct input_view *view = &product->operands->views[i];

        if (request->transposed[request->searches_itself ? BLOCK_A : i] ||
            view->shape[0] != view->file->layout.rows)
            continue;
        ids[i] = view->file->ids;
        const bool is_new = ids[i] && (i == BLOCK_A || ids[i] != ids[BLOCK_A]);
        if (is_new && output_file_is_csv(product->dir))
            id_warnings_check_csv(ids[i], &view->file->source.request);
    }
    return (!ids[BLOCK_A] && !ids[BLOCK_B]) ||
           stored_product_check_room(product, disk_len(product), "; that includes the ids");
}

static bool examine(struct stored_product *product)
{
    const struct matmul_request *request = product->request;
    const struct input_view *views = product->operands->views;
    const bool are_by_columns[] = {is_by_columns(&views[BLOCK_A]), is_by_columns(&views[BLOCK_B])};
    const bool lists_all_pairs = request->search.top == 0 && request->form == SEARCH_PLAIN;
    struct distinct_side *sides = product->distinct.sides;
    char text[MATMUL_WHY_MAX];

    distinct_search_init(&product->distinct, &product->operation, are_by_columns);
    if (!choose_ids(product) || !check_rows(product, BLOCK_A))
        return false;
    if (operands_share_panels(product->operands))
        sides[BLOCK_B].equal = sides[BLOCK_A].equal;
    else if (!check_rows(product, BLOCK_B))
        return false;
    if (lists_all_pairs && !check_room_for_threshold(product))
        return false;
    if (tree_advice(&product->operands->block, request->form, text))
        progress_say(product->progress, text);
    return reduce(product);
}

static bool start_store(struct stored_product *product)
{
    return stored_product_check(product, match_store_start(product->matches.store));
}

static int replan(struct stored_product *product)
{
    const int err = match_files_replan(&product->matches, &product->earlier.plan);

    return err ? err : match_store_start(product->matches.store);
}

static uint64_t summarize(const struct stored_product *product, uint64_t idx)
{
    return match_store_summary(product->matches.store, idx);
}

static int publish(struct stored_product *product)
{
    const struct input_request output = {product->dir->output, .progress = product->progress,
                                         .failure = product->failure};

    return match_files_publish(&product->matches, &output);
}

static void close_files(struct stored_product *product)
{
    match_files_close(&product->matches);
    distinct_search_close(&product->distinct);
}

static void print_search(const struct stored_product *product, const char *output)
{
    const struct block *block = &product->operands->block;
    const uint64_t count = product->matches.result.matches;

    if (product->request->form == SEARCH_GROUPS) {
        const uint64_t groups = block->m - count;

        printf("%s: %" PRIu64 " %s group%s and %" PRIu64 " duplicate%s for %" PRIu64 " x %" PRIu64,
               output, groups, product->request->metric, groups == 1 ? "" : "s", count,
               count == 1 ? "" : "s", block->m, block->k);
        return;
    }
    printf("%s: %" PRIu64 " %s match%s for %" PRIu64 " x %" PRIu64, output, count,
           product->request->metric, count == 1 ? "" : "es", block->m, block->k);
    if (!block->symmetric)
        printf(" among %" PRIu64 " x %" PRIu64, block->n, block->k);
}

static void print_json(const struct stored_product *product, struct json_writer *json)
{
    const struct match_result *result = &product->matches.result;

    json_write_text(json, "metric", product->request->metric);
    json_write_uint(json, "matches", result->matches);
    if (result->form == SEARCH_GROUPS)
        json_write_uint(json, "groups", result->count - result->matches);
}

const struct result_op result_op_matches = {
    .command = "nearest",
    .noun = "search",
    .changed_options =
        "--top, --within, --groups, --metric, the number of inputs, the choice of vectors, "
        "a header option or a transposition has changed",
    .suffix = ".npz",
    .csv_advice = "; a .npz file needs less than CSV",
    .npy_obstacle = "a .npy file cannot hold both indices and scores (allowed: .npz or .csv)",
    .rounding_warnings = {rounding_warning, rounding_warning},
    .place_of = place_of,
    .connect = connect_files,
    .disk_len = disk_len,
    .are_checked = match_files_are_checked,
    .examine = examine,
    .open = open_files,
    .verify = verify,
    .prepare = start_store,
    .replan = replan,
    .summarize = summarize,
    .publish = publish,
    .close = close_files,
    .print = print_search,
    .print_json = print_json,
};
