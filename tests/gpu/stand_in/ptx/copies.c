/* SPDX-License-Identifier: MIT */
/*
 * cp.async and its groups.
 *
 * DESIGN: a card may write the target at any time between the instruction and the wait that covers
 * its group.  A copy therefore poisons its target at once, and arrives only in that wait.  A wait
 * that leaves too many groups then reads poison, as does a copy that overtakes a reader.
 */
#include "../base.h"
#include "warp.h"

#include <string.h>

static void start_copy(struct warp *warp, const struct instruction *in, uint32_t lane)
{
    struct copy_queue *queue = &warp->copies[lane];
    const uint64_t len = warp_read(warp, &in->operands[2])[lane];
    const uint64_t read_len = warp_read(warp, &in->operands[in->operand_count - 1])[lane];
    const uint64_t to = warp_address(warp, &in->operands[0], lane);
    const uint64_t from = warp_address(warp, &in->operands[1], lane);

    if ((len != 4 && len != 8 && len != 16) || (read_len != 0 && read_len != len))
        warp_fail(warp, in, lane, "an unknown size");
    if (queue->count == COPIES_IN_FLIGHT_MAX)
        warp_fail(warp, in, lane, "too many copies in flight");
    /* A card needs an aligned source even if it reads nothing. */
    if (from % len != 0)
        warp_fail(warp, in, lane, "a misaligned access");
    const struct async_copy copy = {
        .to = warp_locate(warp, in, lane, SPACE_SHARED, to, len),
        .from = read_len ? warp_locate(warp, in, lane, SPACE_GLOBAL, from, len) : NULL,
        .len = (uint32_t)len,
        .group = queue->committed_groups};

    memset(copy.to, POISON, len);
    queue->all[queue->count++] = copy;
}

static void start_copies(struct warp *warp, const struct instruction *in)
{
    EACH_ACTIVE_LANE (lane, warp)
        start_copy(warp, in, lane);
}

static void commit_group(struct warp *warp, const struct instruction *in)
{
    (void)in;
    EACH_ACTIVE_LANE (lane, warp)
        warp->copies[lane].committed_groups++;
}

/* Copies that are in no group yet stay in flight. */
static void finish_copies(struct copy_queue *queue, uint64_t groups_left)
{
    uint32_t finished = 0;

    for (; finished < queue->count; finished++) {
        const struct async_copy *copy = &queue->all[finished];

        if (copy->group + groups_left >= queue->committed_groups)
            break;
        if (copy->from)
            memcpy(copy->to, copy->from, copy->len);
        else
            memset(copy->to, 0, copy->len);
    }
    queue->count -= finished;
    memmove(queue->all, queue->all + finished, queue->count * sizeof *queue->all);
}

static void wait_for_groups(struct warp *warp, const struct instruction *in)
{
    EACH_ACTIVE_LANE (lane, warp)
        finish_copies(&warp->copies[lane], warp_read(warp, &in->operands[0])[lane]);
}

const struct opcode copy_opcodes[] = {{"cp.async.ca.shared.global", "aav", start_copies},
                                      {"cp.async.ca.shared.global", "aavv", start_copies},
                                      {"cp.async.cg.shared.global", "aav", start_copies},
                                      {"cp.async.cg.shared.global", "aavv", start_copies},
                                      {"cp.async.commit_group", "", commit_group},
                                      {"cp.async.wait_group", "v", wait_for_groups},
                                      {0}};
