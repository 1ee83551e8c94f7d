/* SPDX-License-Identifier: MIT */
#include <python/native/matrices/short_calls.h>

#include <cluster/proto/service.h>
#include <python/native/matrices/local_run.h>

/* `addresses` has the bits of all the arrays' addresses. */
static bool run_if_short(struct operation *operation, uintptr_t addresses, uint32_t threads,
                         struct gradwire_report *report)
{
    const bool is_aligned = addresses % block_item(&operation->block) == 0;

    if (!is_aligned || !block_ok(&operation->block) || !local_run_is_short(operation))
        return false;
    local_run(operation, (struct local_threads){.limit = threads});
    *report = (struct gradwire_report){.blocks = operation->blocks,
                                       .block_rows = operation->tiling.m,
                                       .block_columns = operation->tiling.n};
    return !operation->error;
}

bool gradwire_compute_product(const struct short_product *shape, const void *a, const void *b,
                              void *c, uint32_t threads, struct gradwire_report *report)
{
    const bool are_mirrored = shape->m == shape->n && shape->transposed[0] != shape->transposed[1];
    struct operation operation = {
        .block = {.op = BLOCK_MULTIPLY,
                  .f64 = shape->f64,
                  .transposed = {shape->transposed[0], shape->transposed[1]},
                  .symmetric = are_mirrored && a == b,
                  .batch = 1,
                  .m = shape->m,
                  .n = shape->n,
                  .k = shape->k},
        .data = {.operands = {a, b}, .c = c}};

    return run_if_short(&operation, (uintptr_t)a | (uintptr_t)b | (uintptr_t)c, threads, report);
}

bool gradwire_compute_sum(const struct short_sum *sum, void *c, uint32_t threads,
                          struct gradwire_report *report)
{
    double shares[SERVICE_TERMS_MAX];
    struct operation operation = {
        .block = {.op = BLOCK_COMBINE,
                  .f64 = sum->f64,
                  .batch = 1,
                  .m = 1,
                  .n = sum->elements,
                  .k = sum->count},
        .data = {.operands[BLOCK_A] = sum->is_mean ? shares : sum->weights,
                 .c = c,
                 .terms = sum->terms}};
    uintptr_t addresses = (uintptr_t)c;

    if (sum->count > SERVICE_TERMS_MAX)
        return false;
    if (sum->is_mean && !service_mean_shares(shares, sum->weights, sum->count))
        return false;
    for (uint64_t i = 0; i < sum->count; i++)
        addresses |= (uintptr_t)sum->terms[i];
    return run_if_short(&operation, addresses, threads, report);
}
