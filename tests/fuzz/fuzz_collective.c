/* SPDX-License-Identifier: MIT */
/* One rank of a group starts operations and receives arbitrary messages.  It stays inside its
 * buffers, sends only to other ranks, and never forgets an error. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz.h"
#include <cluster/collective/collective.h>

enum { RANKS_MAX = 16, OPS_MAX = 64 };

static uint8_t *new_message(void *context, uint32_t rank, size_t len)
{
    static uint8_t bytes[COLLECTIVE_HEADER + COLLECTIVE_CHUNK * sizeof(float)];
    const struct route_group *group = context;

    assert(rank < group->size && rank != group->rank);
    assert(len <= sizeof bytes);
    return bytes;
}

/* The input gives the length and the header; the floats are zeros. */
static int receive(struct collective *collective, struct fuzz_input *input)
{
    const size_t len = fuzz_u16(input);
    const struct fuzz_input header =
        fuzz_take(input, len < COLLECTIVE_HEADER ? len : COLLECTIVE_HEADER);
    uint8_t *bytes = calloc(len > 0 ? len : 1, 1);
    int err;

    memcpy(bytes, header.at, header.left);
    err = collective_on_message(collective, bytes, len);
    free(bytes);
    return err;
}

static int one_call(struct collective *collective, const struct collective_sum *sum, uint32_t size,
                    struct fuzz_input *input)
{
    const uint8_t op = fuzz_u8(input);

    switch (op % 8) {
    case 0:
        return collective_all_reduce(collective, sum);
    case 1:
        return collective_reduce_scatter(collective, sum);
    case 2:
        return collective_all_gather(collective, sum->out, sum->count);
    case 3:
        return collective_broadcast(collective, sum->out, sum->count, op / 8 % size);
    case 4:
        return collective_barrier(collective);
    default:
        return receive(collective, input);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {.at = bytes, .left = len};
    struct route_group group = {.schedule =
                                    (enum route_schedule)(fuzz_u8(&input) % ROUTE_SCHEDULES)};
    uint32_t cuts[RANKS_MAX + 1] = {0};
    struct span spans[TREE_PARTS_MAX];
    struct partial parts[TREE_PARTS_MAX];
    struct collective_sum sum = {.cuts = cuts, .parts = parts};
    struct collective *collective;

    group.size = 1 + fuzz_u8(&input) % RANKS_MAX;
    group.rank = fuzz_u8(&input) % group.size;
    sum.count = 1 + fuzz_u16(&input) % 4096;
    sum.out = calloc(sum.count, sizeof(float));
    for (uint32_t r = 0; r < group.size; r++)
        cuts[r + 1] = cuts[r] + fuzz_u8(&input) + (r == 0);
    sum.parts_count =
        tree_parts(cuts[group.size],
                   (struct span){cuts[group.rank], cuts[group.rank + 1] - cuts[group.rank]}, spans);
    for (size_t i = 0; i < sum.parts_count; i++)
        parts[i] = (struct partial){spans[i], sum.out, 0};
    if (collective_open(&collective, &(struct collective_config){group, new_message, &group}) < 0)
        abort();
    for (int ops = 0, previous = 0; input.left > 0 && ops < OPS_MAX; ops++) {
        const int err = one_call(collective, &sum, group.size, &input);

        assert(err == previous || err == COLLECTIVE_EPROTOCOL);
        previous = err;
    }
    collective_free(collective);
    free(sum.out);
    return 0;
}
