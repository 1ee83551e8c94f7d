/* SPDX-License-Identifier: MIT */

/* Nodes that are alive and do not deliver the leaves they owe, or do not take the weights they are
 * sent: they are lost, so that others compute, and the place of the weights is free. */

#include <coordinator/train/state.h>

void stuck_check(struct coord *coord)
{
    enum patience_kind kind = coord->phase == PHASE_EVAL ? PATIENCE_EVAL : PATIENCE_WORK;
    uint64_t owed[GUESTS_MAX] = {0};

    if (!coord_is_running(coord) || !guests_is_check_due(&coord->guests))
        return;
    for (uint32_t i = 0; i < coord->pieces_count; i++)
        if (coord->pieces[i].state == PIECE_ASKED)
            owed[coord->pieces[i].member] += coord->pieces[i].span.count;
    for (size_t i = 0; i < GUESTS_MAX; i++)
        guest_judge(&coord->guests, &coord->members[i].guest, kind,
                    owed[i] + coord->members[i].untaken);
}
