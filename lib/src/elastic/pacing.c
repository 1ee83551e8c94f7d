/* SPDX-License-Identifier: MIT */
#include "pacing.h"

#include <math.h>

static const double steps_ahead = 2, flow_min = 0.25;

static double flow_of(const struct pacing *pacing, size_t count)
{
    return pacing->flow > 0 ? pacing->flow : fmax((double)count / 4, flow_min);
}

/* An exchange that began late, or ran out of buckets, shows only that the link is no slower. */
void pacing_on_step(struct pacing *pacing, size_t finished, size_t taken, size_t count)
{
    const double flow = flow_of(pacing, count);
    const double moved = finished > pacing->finished ? (double)(finished - pacing->finished) : 0;

    if (!pacing->was_moving || finished == taken)
        pacing->flow = fmax(flow, moved);
    else
        pacing->flow = fmax((3 * flow + moved) / 4, flow_min);
    pacing->finished = finished;
    pacing->was_moving = true;
}

void pacing_on_round(struct pacing *pacing, size_t count)
{
    pacing_on_step(pacing, count, count, count);
    pacing->finished = 0;
    pacing->was_moving = false;
}

bool pacing_has_turns(const struct pacing *pacing, size_t count)
{
    return pacing->flow > 0 && pacing_due(&(struct pacing){.flow = pacing->flow}, count) < count;
}

/* One more, because the link must not wait while a bucket's last packet is repaired. */
size_t pacing_due(const struct pacing *pacing, size_t count)
{
    const size_t due = pacing->finished + (size_t)round(steps_ahead * flow_of(pacing, count)) + 1;

    return due < count ? due : count;
}
