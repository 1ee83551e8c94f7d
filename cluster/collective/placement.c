/* SPDX-License-Identifier: MIT */
#include <cluster/collective/placement.h>

#include <assert.h>
#include <string.h>

enum {
    CACHE_LINE_LEN = 64,
    PREFETCH_AHEAD_LEN = 2048,
    ALIGNED_COPY_LEN = 4096 /* of an unaligned term at a time */
};

void placement_set_sum(struct placement *placement, struct element_op op, struct partial *terms,
                       size_t count)
{
    assert(count >= 2);
    placement->op = op;
    placement->combine = element_combiner(op);
    placement->width_log2 = (unsigned)__builtin_ctzll(element_width(op.type));
    placement->terms = terms;
    placement->terms_count = count;
    placement->leaves = terms[count - 1].span.first + terms[count - 1].span.count;
}

static void add(const struct placement *placement, size_t offset, const void *values, size_t len)
{
    const size_t count = len >> placement->width_log2;
    struct partial *segments = placement->terms + placement->terms_count;
    uint8_t *out = placement->out + offset;

    for (size_t i = 0; i < placement->terms_count; i++) {
        const uint8_t *whole = placement->terms[i].values;

        segments[i].span = placement->terms[i].span;
        segments[i].values = whole ? whole + offset : values;
    }
    /* Walking the tree would cost half as much as adding a packet's worth of two terms. */
    if (placement->terms_count == 2)
        placement->combine(out, segments[0].values, segments[1].values, count);
    else
        tree_reduce(placement->leaves, segments, placement->terms_count, placement->op, count, out);
}

static void add_unaligned(const struct placement *placement, size_t offset, const uint8_t *bytes,
                          size_t len)
{
    _Alignas(CACHE_LINE_LEN) uint8_t aligned[ALIGNED_COPY_LEN];

    for (size_t done = 0; done < len; done += sizeof aligned) {
        const size_t part_len = len - done < sizeof aligned ? len - done : sizeof aligned;

        add(placement, offset + done, memcpy(aligned, bytes + done, part_len), part_len);
    }
}

/* The result is seldom in the cache, and the next segment usually continues this one. */
static void prefetch_after(const struct placement *placement, size_t offset, size_t len)
{
    const size_t wanted_end = offset + len + PREFETCH_AHEAD_LEN;
    const size_t end = wanted_end < placement->len ? wanted_end : placement->len;

    if (len > PREFETCH_AHEAD_LEN) /* the hardware follows a long one by itself */
        return;
    for (size_t at = offset + PREFETCH_AHEAD_LEN; at < end; at += CACHE_LINE_LEN)
        __builtin_prefetch(placement->out + at, 0, 2);
}

void placement_write(const struct placement *placement, size_t offset, const uint8_t *bytes,
                     size_t len)
{
    assert(offset <= placement->len);
    assert(len <= placement->len - offset);
    prefetch_after(placement, offset, len);
    if (!placement->terms)
        memcpy(placement->out + offset, bytes, len);
    else if ((uintptr_t)bytes % (1U << placement->width_log2) == 0)
        add(placement, offset, bytes, len);
    else
        add_unaligned(placement, offset, bytes, len);
}
