/* SPDX-License-Identifier: MIT */
/* One rank of a group starts operations and receives arbitrary messages.  It stays inside its
 * buffers, sends only to other ranks, and never forgets an error. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz.h"
#include <cluster/collective/collective.h>

enum { RANKS_MAX = 16, LEAVES_MAX = 8, OPS_MAX = 64 };

static uint8_t *new_message(void *context, uint32_t rank, size_t len)
{
    static uint8_t bytes[COLLECTIVE_HEADER + COLLECTIVE_CHUNK * sizeof(float)];
    const struct route_group *group = context;

    assert(rank < group->size && rank != group->rank);
    assert(len <= sizeof bytes);
    return bytes;
}

/* Passes a message in two segments.  `how` says where it is cut, which comes first, and whether it
 * ever ends. */
static int receive_segments(struct collective *collective, const uint8_t *bytes, size_t len,
                            unsigned how)
{
    struct collective_incoming message = {.len = len};
    const size_t wanted = (size_t)(how / 4) * 8, cut = wanted < len ? wanted : 0;

    if (how % 2 == 0)
        collective_on_segment(collective, &message, 0, bytes, cut);
    collective_on_segment(collective, &message, cut, bytes + cut, len - cut);
    if (how % 2 == 1)
        collective_on_segment(collective, &message, 0, bytes, cut);
    if (how % 4 != 2)
        return collective_end_message(collective, &message);
    collective_drop_message(collective, &message);
    return collective_status(collective);
}

/* The input gives the length and the header; the floats are zeros. */
static int receive(struct collective *collective, struct fuzz_input *input, unsigned how)
{
    const size_t len = fuzz_u16(input);
    const struct fuzz_input header =
        fuzz_take(input, len < COLLECTIVE_HEADER ? len : COLLECTIVE_HEADER);
    uint8_t *bytes = calloc(len > 0 ? len : 1, 1);
    int err;

    memcpy(bytes, header.at, header.left);
    err = how == 0 ? collective_on_message(collective, bytes, len)
                   : receive_segments(collective, bytes, len, how);
    free(bytes);
    return err;
}

/* `sum` is a plain all-reduce of the rank's subtrees. */
static int one_call(struct collective *collective, const struct collective_call *sum,
                    const struct route_group *group, struct fuzz_input *input)
{
    static const float weights[RANKS_MAX * LEAVES_MAX];
    static const struct vector_range exact = {1, 2};
    const uint8_t op = fuzz_u8(input);
    const struct codec codec = {(enum codec_kind)(op / 8 % CODEC_KINDS), CODEC_PPM / 4};
    struct collective_block blocks[RANKS_MAX];
    struct collective_call call = {
        .schedule = sum->schedule, .layout = sum->layout, .blocks = blocks};

    assert(group->size > 0);
    for (uint32_t r = 0; r < group->size; r++)
        blocks[r] = *sum->blocks;
    if (op % 8 > COLLECTIVE_REDUCE)
        return receive(collective, input, op / 8);
    if (op % 8 == COLLECTIVE_ALL_REDUCE)
        return collective_start_now(collective, sum);
    if (op % 8 < COLLECTIVE_REDUCE) {
        call.kind = (enum collective_kind)(op % 8);
        call.root = op / 8 % group->size;
        return collective_start_now(collective, &call);
    }
    /* A compressed or weighted all-reduce, in the place of a reduce. */
    call.codec = call.total_codec = codec;
    if (op >= 128 || call.schedule == ROUTE_RING) {
        const bool has_leaves = sum->cuts[group->rank + 1] > sum->cuts[group->rank];

        call.cuts = has_leaves ? sum->cuts : NULL;
        call.weighting =
            (struct collective_weighting){.weights = weights, .exact = &exact, .exact_count = 1};
    }
    return collective_start_now(collective, &call);
}

/* With more than one rank on a host, a zone has two hosts. */
static struct layout equal_hosts(uint32_t per_host)
{
    struct layout layout = {0};

    for (uint32_t r = 0; per_host > 1 && r < RANKS_MAX; r++) {
        layout.first[LAYOUT_HOST][r] = (uint16_t)(r - r % per_host);
        layout.first[LAYOUT_ZONE][r] = (uint16_t)(r - r % (2 * per_host));
    }
    return layout;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {.at = bytes, .left = len};
    const uint8_t routes = fuzz_u8(&input);
    struct route_group group = {.schedule = (enum route_schedule)(routes % ROUTE_SCHEDULES)};
    const struct layout layout = equal_hosts(1 + routes / ROUTE_SCHEDULES % 4U);
    uint32_t cuts[RANKS_MAX + 1] = {0};
    struct span spans[TREE_PARTS_MAX];
    struct partial parts[TREE_PARTS_MAX];
    struct collective_block block;
    struct collective_call sum = {.schedule = group.schedule,
                                  .layout = &layout,
                                  .blocks = &block,
                                  .cuts = cuts,
                                  .parts = parts};
    struct collective *collective;

    group.size = 1 + fuzz_u8(&input) % RANKS_MAX;
    group.rank = fuzz_u8(&input) % group.size;
    block.count = 1 + fuzz_u16(&input) % 4096;
    block.in = block.out = calloc(block.count, sizeof(float));
    for (uint32_t r = 0; r < group.size; r++)
        cuts[r + 1] = cuts[r] + fuzz_u8(&input) % LEAVES_MAX + (r == 0);
    sum.parts_count =
        tree_parts(cuts[group.size],
                   (struct span){cuts[group.rank], cuts[group.rank + 1] - cuts[group.rank]}, spans);
    for (size_t i = 0; i < sum.parts_count; i++)
        parts[i] = (struct partial){spans[i], block.out, 0};
    if (collective_open(&collective,
                        &(struct collective_config){group, new_message, &group, NULL}) < 0)
        abort();
    for (int ops = 0, previous = 0; input.left > 0 && ops < OPS_MAX; ops++) {
        const int err = one_call(collective, &sum, &group, &input);

        assert(err == previous || err == COLLECTIVE_EPROTOCOL);
        previous = err;
    }
    collective_free(collective);
    free(block.out);
    return 0;
}
