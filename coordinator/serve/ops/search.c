/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/ops/op.h>

#include <coordinator/search/match_store.h>
#include <coordinator/serve/call_search.h>

#include <inttypes.h>
#include <math.h>

enum { FEW_MATCHES_MAX = 1 << 12 };

static void check_threshold(const struct service_search *request, struct service_reply *reply)
{
    const char *expected = NULL;

    if (!isfinite(request->within))
        expected = "a finite number";
    else if (request->metric == SEARCH_COSINE && fabs(request->within) > 1)
        expected = "a cosine similarity from -1 to 1";
    else if (request->metric == SEARCH_EUCLIDEAN && request->within < 0)
        expected = "a distance of 0 or more";
    if (expected)
        reply_fail(reply, SERVICE_INVALID, "within is %g; expected %s", request->within, expected);
}

static bool describe(struct block *block, const struct service_request *message,
                     struct service_reply *reply)
{
    const struct service_search *request = &message->search;
    const uint64_t candidates = request->has_b || block->n == 0 ? block->n : block->n - 1;
    const uint64_t top_max = candidates < MATCH_STORE_TOP_MAX ? candidates : MATCH_STORE_TOP_MAX;
    const bool is_distance = request->metric == SEARCH_EUCLIDEAN;
    const bool has_threshold = request->top == 0 || request->has_within;

    if (request->metric > SEARCH_EUCLIDEAN)
        reply_fail(reply, SERVICE_INVALID, "unknown metric (allowed: cosine, dot or euclidean)");
    else if (request->top > top_max)
        reply_fail(reply, SERVICE_INVALID, "top is %" PRIu64 "; the maximum is %" PRIu64,
                   request->top, top_max);
    else if (request->top > 0 && request->capacity != block->m * request->top)
        reply_fail(reply, SERVICE_INVALID, "the result needs top elements for each row");
    else if (block->k > BLOCK_SEARCH_K_MAX)
        reply_fail(reply, SERVICE_INVALID, "a row has %" PRIu64 " values; the maximum is %d",
                   block->k, BLOCK_SEARCH_K_MAX);
    else if (has_threshold)
        check_threshold(request, reply);
    if (reply->status != SERVICE_OK)
        return false;
    const double threshold = is_distance ? -request->within : request->within;
    *block = (struct block){.op = BLOCK_SEARCH,
                            .f64 = block->f64,
                            .transposed = {false, true},
                            .exact = true,
                            .symmetric = !request->has_b,
                            .batch = block->batch,
                            .m = block->m,
                            .n = block->n,
                            .k = block->k,
                            .search = {.metric = (enum search_metric)request->metric,
                                       .top = (uint32_t)request->top,
                                       .threshold = has_threshold ? threshold : -(double)INFINITY}};
    return true;
}

static void add_result(const struct call_opening *opening, const struct service_operand *operand,
                       char kind, uint64_t count)
{
    struct part_request wanted = call_part(opening, operand, count);
    /* A threshold search may fill only a small part of its capacity. */
    const bool is_filled = opening->request->search.top > 0;

    wanted.kind = kind;
    wanted.item = sizeof(int64_t);
    call_add_result(opening, wanted, is_filled);
}

static bool fits_float(const struct matrix_file *array)
{
    return array->item < sizeof(float) || (array->kind == 'f' && array->item == sizeof(float));
}

static void *open_search(const struct call_opening *opening)
{
    const struct service_request *request = opening->request;
    const struct call_operand *in = opening->operands->in;
    struct block *block = &opening->operation->block;

    add_result(opening, &request->out, 'i', request->search.capacity);
    add_result(opening, &request->operands[SERVICE_SCORES], 'f', request->search.capacity);
    if (block->search.top == 0)
        add_result(opening, &request->operands[SERVICE_ROW_STARTS], 'i', block->m + 1);
    if (!call_add_factors(opening, block->symmetric ? SERVICE_A : SERVICE_B))
        return NULL;
    /* A search never rounds its operands, so they decide its type. */
    block->f64 = !fits_float(&in[BLOCK_A].part.array) || !fits_float(&in[BLOCK_B].part.array);
    call_present_factors(opening);
    if (opening->reply->status != SERVICE_OK)
        return NULL;
    return call_search_open(opening->operands, opening->regions, opening->operation,
                            opening->reply);
}

/* The cost does not count the matches, and those of a threshold are kept in a file. */
static bool may_be_slow(const struct block *block)
{
    return block->search.top == 0 || block->m * block->search.top > FEW_MATCHES_MAX;
}

static void explain(const void *state, struct service_reply *reply)
{
    call_search_explain(state, reply);
}

static void close_search(void *state)
{
    call_search_close(state);
}

const struct call_op call_op_search = {
    .op = BLOCK_SEARCH,
    .describe = describe,
    .open = open_search,
    .may_be_slow = may_be_slow,
    .explain = explain,
    .close = close_search,
};
