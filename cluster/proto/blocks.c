/* SPDX-License-Identifier: MIT */
#include <cluster/proto/blocks.h>

#include <cluster/util/bytes.h>

enum {
    FLAG_F64 = 1,
    FLAG_TRANSPOSE_A = 2,
    FLAG_TRANSPOSE_B = 4,
    FLAG_BROADCAST_A = 8,
    FLAG_BROADCAST_B = 16,
    FLAG_EXACT = 32,
    FLAGS_END = 64,
    COST_PER_BYTE = 12,
    COST_PER_CALL = 10000
};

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

size_t block_encode(const struct block *block, uint8_t out[BLOCK_BODY_MAX])
{
    struct wire_writer w = wire_writer(out, BLOCK_BODY_MAX);

    assert(block_ok(block));
    write_u8(&w, (uint8_t)block->op);
    write_u8(&w, (uint8_t)(block->f64 * FLAG_F64 | block->exact * FLAG_EXACT |
                           block->transposed[BLOCK_A] * FLAG_TRANSPOSE_A |
                           block->transposed[BLOCK_B] * FLAG_TRANSPOSE_B |
                           block->broadcast[BLOCK_A] * FLAG_BROADCAST_A |
                           block->broadcast[BLOCK_B] * FLAG_BROADCAST_B));
    write_u64(&w, block->batch);
    write_u64(&w, block->m);
    write_u64(&w, block->n);
    write_u64(&w, block->k);
    write_u64(&w, block->model_len);
    write_u64(&w, block->sample_flops);
    return w.len;
}

bool block_decode(struct block *out, const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);
    const uint8_t op = read_u8(&r), flags = read_u8(&r);
    struct block block = {.op = (enum block_op)op,
                          .f64 = flags & FLAG_F64,
                          .transposed = {flags & FLAG_TRANSPOSE_A, flags & FLAG_TRANSPOSE_B},
                          .broadcast = {flags & FLAG_BROADCAST_A, flags & FLAG_BROADCAST_B},
                          .exact = flags & FLAG_EXACT};

    block.batch = read_u64(&r);
    block.m = read_u64(&r);
    block.n = read_u64(&r);
    block.k = read_u64(&r);
    block.model_len = read_u64(&r);
    block.sample_flops = read_u64(&r);
    if (!read_done(&r) || flags >= FLAGS_END || !block_ok(&block))
        return false;
    *out = block;
    return true;
}

size_t block_welcome_encode(const struct block_welcome *welcome, uint8_t out[BLOCK_BODY_MAX])
{
    struct wire_writer w = wire_writer(out, BLOCK_BODY_MAX);

    write_u64(&w, welcome->needed);
    write_bytes(&w, welcome->kernel, strlen(welcome->kernel));
    return w.len;
}

bool block_welcome_decode(struct block_welcome *out, const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);
    struct block_welcome welcome = {.needed = read_u64(&r)};

    if (r.failed || r.left >= sizeof welcome.kernel)
        return false;
    memcpy(welcome.kernel, r.next, r.left);
    if (strlen(welcome.kernel) != r.left || !body_name_ok(welcome.kernel))
        return false;
    *out = welcome;
    return true;
}
