/* SPDX-License-Identifier: MIT */
/*
 * Whether a start-up is over; see cc_growth.h.
 */
#include "cc_growth.h"

#include "cc.h"

enum {
    ROUNDS = 3,
    ROUNDS_QUEUED = 2,
    ROUNDS_UNFILLED = 10,
    GROWTH = 1250, /* this and the others in thousandths */
    FLOODED = 400, /* lost: the round did not lack data, whatever it says */
    FLOODING = 60, /* it may not have */
    FLOODED_BYTES = 5000,
};

/* Four datagrams and two fifths of the round: a queue overflows, however short it is. */
static bool is_flooded(const struct cc_tally *round)
{
    return round->lost_bytes >= FLOODED_BYTES && cc_tally_share(round) >= FLOODED;
}

/* So many round trips without growth are enough; 0: this one tells nothing. */
static uint32_t enough(const struct cc_model *m, const struct cc_ack *ack)
{
    const uint64_t share = cc_tally_share(&m->last.tally);

    if (ack->sample->app_limited && share < FLOODED)
        return share >= FLOODING || m->last.is_stretched ? ROUNDS_UNFILLED : 0;
    return cc_model_has_queue(m) ? ROUNDS_QUEUED : ROUNDS;
}

bool cc_growth_has_ended(struct cc_growth *g, const struct cc_model *m, const struct cc_ack *ack)
{
    const uint64_t rate = cc_model_rate(m);
    const uint32_t rounds = enough(m, ack);

    if (rounds == 0)
        return false;
    if (rate >= cc_scaled(g->rate, GROWTH)) {
        *g = (struct cc_growth){.rate = rate};
        return false;
    }
    if (rounds < ROUNDS_UNFILLED && !cc_model_has_queue(m) && !is_flooded(&m->last.tally) &&
        ack->in_flight_before_bytes < cc_model_bdp(m))
        return false; /* the first bursts have shown a rate that the window does not reach yet */
    return ++g->rounds >= rounds;
}
