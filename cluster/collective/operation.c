/* SPDX-License-Identifier: MIT */
#include <cluster/collective/operation.h>

#include <assert.h>
#include <stdlib.h>

/* An all-reduce uses fewer owners rather than smaller messages. */
enum { SLICE_LEN_MIN = 4096 };

struct slice {
    struct collective_block block;
    size_t first, count;
    uint32_t owner, chunks_count;
};

/* Where the idx-th of so many equal parts starts. */
static size_t part_start(size_t count, uint32_t parts, uint32_t idx)
{
    return count / parts * idx + (size_t)((uint64_t)(count % parts) * idx / parts);
}

static size_t aligned_start(const struct operation *op, size_t count, uint32_t parts, uint32_t idx)
{
    const size_t granule = op->call.granule;
    const size_t start = granule * part_start((count + granule - 1) / granule, parts, idx);

    return start < count ? start : count;
}

uint32_t collective_blocks(enum collective_kind kind, uint32_t size)
{
    if (kind == COLLECTIVE_EXCHANGE)
        return 2 * size;
    return kind == COLLECTIVE_REDUCE_SCATTER || kind == COLLECTIVE_ALL_GATHER ? size : 1;
}

static uint32_t count_slices(const struct operation *op)
{
    const size_t full = op->call.blocks->count * op->width / SLICE_LEN_MIN;

    if (op->call.kind != COLLECTIVE_ALL_REDUCE)
        return collective_blocks(op->call.kind, op->group.size);
    if (operation_is_weighted(op))
        return operation_leaves(op, 0, op->group.size).count;
    if (full == 0 || op->group.schedule == ROUTE_STAR || op->group.schedule == ROUTE_DIRECT)
        return 1;
    return full < op->group.size ? (uint32_t)full : op->group.size;
}

static uint32_t rank_of_leaf(const struct operation *op, uint32_t leaf)
{
    uint32_t rank = 0;

    while (operation_leaves(op, 0, rank + 1).count <= leaf)
        rank++;
    return rank;
}

static struct slice slice_of(const struct operation *op, uint32_t idx)
{
    const struct collective_call *call = &op->call;
    const bool is_whole = call->kind == COLLECTIVE_ALL_REDUCE; /* its block holds all slices */
    const uint32_t rank = op->group.rank, size = op->group.size;
    /* Adjacent owners differ in their last turns, so a tree halves the vector from its first hop on
     * even when there are fewer slices than ranks. */
    struct slice slice = {.block = call->blocks[is_whole ? 0 : idx], .owner = idx % size};

    slice.count = slice.block.count;
    if (is_whole) {
        slice.first = aligned_start(op, slice.count, op->slices_count, idx);
        slice.count = aligned_start(op, slice.count, op->slices_count, idx + 1) - slice.first;
    }
    slice.chunks_count = (uint32_t)(slice.count / (call->chunk_len / op->width) + 1);
    if (operation_is_weighted(op)) {
        slice.owner = rank_of_leaf(op, idx);
        slice.chunks_count = encoding_chunks(slice.block.count, op->slices_count);
    } else if (call->kind == COLLECTIVE_BROADCAST || call->kind == COLLECTIVE_REDUCE) {
        slice.owner = call->root;
    } else if (op->group.schedule == ROUTE_DIRECT) {
        slice.owner = rank;
    } else if (call->kind == COLLECTIVE_EXCHANGE) {
        if (idx == rank) /* one set of chunks copies the own block */
            slice.block.out = call->blocks[size + rank].out;
        if (slice.count == 0 || idx == size + rank)
            slice.chunks_count = 0;
    }
    return slice;
}

static uint32_t count_missing(const struct operation *op, uint32_t owner)
{
    const uint32_t rank = op->group.rank;
    struct route route;

    if (!operation_reduces(op))
        return 0;
    if (operation_is_weighted(op)) /* any of them may pass through */
        return op->slices_count - operation_own_leaves(op).count;
    if (op->group.schedule == ROUTE_RING)
        return rank != (owner + 1) % op->group.size;
    route_find(&op->group, owner, &route);
    return operation_leaves(op, route.first, route.end).count - operation_own_leaves(op).count;
}

/* A weighted sum cuts the whole vector equally, and the others cut each slice. */
static struct vector_range next_range(const struct operation *op, struct slice slice, uint32_t idx)
{
    const size_t first = aligned_start(op, slice.count, slice.chunks_count, idx);

    if (operation_is_weighted(op))
        return encoding_chunk(slice.block.count, op->slices_count, op->chunks_count);
    return (struct vector_range){
        slice.first + first, aligned_start(op, slice.count, slice.chunks_count, idx + 1) - first};
}

static void add_chunks(struct operation *op, struct slice slice)
{
    const uint32_t missing = count_missing(op, slice.owner);

    for (uint32_t i = 0; i < slice.chunks_count; i++, op->chunks_count++) {
        const struct vector_range range = next_range(op, slice, i);
        const size_t offset = range.first * op->width;

        op->chunks[op->chunks_count] =
            (struct chunk){.state = operation_reduces(op) ? CHUNK_COLLECTING : CHUNK_AWAITING_TOTAL,
                           .idx = op->call.kind == COLLECTIVE_EXCHANGE ? i : op->chunks_count,
                           .owner = slice.owner,
                           .missing = missing,
                           .range = range,
                           .in = slice.block.in ? (const uint8_t *)slice.block.in + offset : NULL,
                           .out = slice.block.out ? (uint8_t *)slice.block.out + offset : NULL};
    }
    if (slice.chunks_count > op->rounds)
        op->rounds = slice.chunks_count;
}

/* In a star only the hub can add, and with ROUTE_DIRECT no single rank has a total to pass on. */
static enum route_schedule schedule_of(const struct operation *op)
{
    const struct collective_call *call = &op->call;
    const bool is_all_reduce = call->kind == COLLECTIVE_ALL_REDUCE;

    if (call->schedule == ROUTE_STAR)
        return is_all_reduce || call->kind == COLLECTIVE_ALL_GATHER ? ROUTE_STAR : ROUTE_MESH;
    if (call->rotated_total) /* which has no residual, so every rank can encode it for itself */
        return call->schedule;
    if (call->schedule == ROUTE_DIRECT && (!is_all_reduce || operation_encodes(op, true)))
        return ROUTE_MESH;
    return call->schedule;
}

struct operation *operation_new(struct route_group group, const struct collective_call *call)
{
    const struct collective_weighting *weighting = &call->weighting;
    struct operation head = {
        .group = group,
        .call = *call,
        .width = element_width(call->op.type),
        .terms = {call->codec, weighting->exact, weighting->exact_count},
        .totals = {call->total_codec, weighting->exact, weighting->exact_count}};
    struct operation *op;

    assert(call->root < group.size);
    assert(call->parts_count <= TREE_PARTS_MAX);
    head.group.schedule = schedule_of(&head);
    if (call->chunk_len < head.width || call->chunk_len > COLLECTIVE_CHUNK_LEN)
        head.call.chunk_len = COLLECTIVE_CHUNK_LEN;
    if (call->granule == 0)
        head.call.granule = 1;
    else
        head.call.chunk_len -= head.call.chunk_len % (call->granule * head.width);
    assert(head.call.chunk_len > 0);
    head.slices_count = count_slices(&head);
    for (uint32_t i = 0; i < head.slices_count; i++)
        head.unfinished += slice_of(&head, i).chunks_count;
    op = malloc(sizeof *op + head.unfinished * sizeof *op->chunks +
                (head.slices_count + 1) * sizeof(uint32_t));
    if (!op)
        return NULL;
    *op = head;
    for (size_t i = 0; i < call->parts_count; i++)
        op->parts[i] = call->parts[i];
    op->call.parts = call->parts ? op->parts : NULL;
    op->call.parts_count = call->parts ? call->parts_count : 1;
    op->slice_starts = (uint32_t *)(op->chunks + op->unfinished);
    op->slice_starts[0] = 0;
    for (uint32_t i = 0; i < op->slices_count; i++) {
        add_chunks(op, slice_of(op, i));
        op->slice_starts[i + 1] = op->chunks_count;
    }
    op->call.blocks = NULL;
    return op;
}

bool operation_reduces(const struct operation *op)
{
    const enum collective_kind kind = op->call.kind;

    return kind == COLLECTIVE_ALL_REDUCE || kind == COLLECTIVE_REDUCE_SCATTER ||
           kind == COLLECTIVE_REDUCE;
}

bool operation_is_weighted(const struct operation *op)
{
    return op->call.weighting.weights != NULL;
}

bool operation_encodes(const struct operation *op, bool totals)
{
    return operation_is_weighted(op) || (totals ? op->totals : op->terms).codec.kind != CODEC_F32;
}

struct span operation_own_leaves(const struct operation *op)
{
    return operation_leaves(op, op->group.rank, op->group.rank + 1);
}

struct span operation_leaves(const struct operation *op, uint32_t first_rank, uint32_t end_rank)
{
    const uint32_t *cuts = op->call.cuts;

    if (!cuts)
        return (struct span){first_rank, end_rank - first_rank};
    return (struct span){cuts[first_rank], cuts[end_rank] - cuts[first_rank]};
}

static struct chunk *chunk_of(struct operation *op, uint32_t slice, uint32_t idx)
{
    const uint32_t *starts = op->slice_starts + slice;

    return idx < starts[1] - starts[0] ? &op->chunks[starts[0] + idx] : NULL;
}

struct chunk *operation_next_chunk(struct operation *op)
{
    struct chunk *chunk = NULL;

    for (; !chunk && op->cursor / op->slices_count < op->rounds; op->cursor++)
        chunk = chunk_of(op, (uint32_t)(op->cursor % op->slices_count),
                         (uint32_t)(op->cursor / op->slices_count));
    return chunk;
}

struct chunk *operation_find_chunk(struct operation *op, uint32_t idx, uint32_t sender)
{
    if (op->call.kind == COLLECTIVE_EXCHANGE)
        return sender < op->group.size ? chunk_of(op, op->group.size + sender, idx) : NULL;
    return idx < op->chunks_count ? &op->chunks[idx] : NULL;
}
