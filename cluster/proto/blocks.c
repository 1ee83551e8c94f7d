/* SPDX-License-Identifier: MIT */
#include <cluster/proto/blocks.h>

#include <cluster/util/bytes.h>

enum { COST_PER_BYTE = 12, COST_PER_CALL = 10000 };

static const double elements_max = 0x1p56;

bool block_ok(const struct block *block)
{
    const double m = (double)block->m, n = (double)block->n, k = (double)block->k;
    const bool is_plain =
        block->batch == 1 && !block->transposed[BLOCK_A] && !block->transposed[BLOCK_B];

    if (block->batch == 0 || block->m == 0 || block->n == 0 || block->k == 0 ||
        (double)block->batch * (m * k + k * n + m * n) > elements_max)
        return false;
    switch (block->op) {
    case BLOCK_MULTIPLY:
        return m <= INT32_MAX && n <= INT32_MAX && k <= INT32_MAX;
    case BLOCK_COMBINE:
        return is_plain && block->m == 1 && block->k <= BLOCK_TERMS_MAX;
    case BLOCK_INFER:
        return is_plain && !block->f64 && block->model_len > 0;
    }
    return false;
}

size_t block_item(const struct block *block)
{
    return block->f64 ? sizeof(double) : sizeof(float);
}

size_t block_len(const struct block *block, enum block_side side)
{
    if (side >= BLOCK_C)
        return block->batch * block->m * block->n * block_item(block);
    if (side == BLOCK_A && block->op == BLOCK_COMBINE)
        return block->k * sizeof(double);
    if (side == BLOCK_B && block->op == BLOCK_INFER)
        return block->model_len;
    return (block->broadcast[side] ? 1 : block->batch) * (side == BLOCK_A ? block->m : block->n) *
           block->k * block_item(block);
}

double block_flops(const struct block *block)
{
    const double row = block->op == BLOCK_INFER ? (double)block->sample_flops
                                                : 2 * (double)block->n * (double)block->k;

    return (double)block->batch * (double)block->m * row;
}

double block_cost(const struct block *block)
{
    const size_t bytes =
        block_len(block, BLOCK_A) + block_len(block, BLOCK_B) + block_len(block, BLOCK_C);

    return (block->f64 ? 2 : 1) * block_flops(block) + (double)block->batch * COST_PER_CALL +
           COST_PER_BYTE * (double)bytes;
}

static void wire_block(struct wire_cursor *c, struct block *block)
{
    bool *const flags[] = {&block->f64,
                           &block->transposed[BLOCK_A],
                           &block->transposed[BLOCK_B],
                           &block->broadcast[BLOCK_A],
                           &block->broadcast[BLOCK_B],
                           &block->exact};

    wire_narrow(c, &block->op, 1);
    wire_flags(c, flags, sizeof flags / sizeof *flags);
    wire_u64(c, &block->batch);
    wire_u64(c, &block->m);
    wire_u64(c, &block->n);
    wire_u64(c, &block->k);
    wire_u64(c, &block->model_len);
    wire_u64(c, &block->sample_flops);
}

size_t block_encode(const struct block *block, uint8_t out[BLOCK_BODY_MAX])
{
    struct wire_cursor w = wire_writer(out, BLOCK_BODY_MAX);
    struct block copy = *block;

    assert(block_ok(block));
    wire_block(&w, &copy);
    return w.len;
}

bool block_decode(struct block *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);
    struct block block = {0};

    wire_block(&r, &block);
    if (!read_done(&r) || !block_ok(&block))
        return false;
    *out = block;
    return true;
}

size_t block_welcome_encode(const struct block_welcome *welcome, uint8_t out[BLOCK_BODY_MAX])
{
    struct wire_cursor w = wire_writer(out, BLOCK_BODY_MAX);

    write_bytes(&w, &welcome->needed, sizeof welcome->needed);
    write_bytes(&w, welcome->kernel, strlen(welcome->kernel));
    return w.len;
}

bool block_welcome_decode(struct block_welcome *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);
    struct block_welcome welcome = {0};

    read_into(&r, &welcome.needed, sizeof welcome.needed);
    if (r.failed || r.left >= sizeof welcome.kernel)
        return false;
    memcpy(welcome.kernel, r.next, r.left);
    if (strlen(welcome.kernel) != r.left || !body_name_ok(welcome.kernel))
        return false;
    *out = welcome;
    return true;
}
