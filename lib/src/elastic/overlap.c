/* SPDX-License-Identifier: MIT */
#include "overlap.h"

#include <math.h>

/* A caller may need a few steps to learn when its gradients are final. */
enum { EXCUSED_MISSES = 4 };

void overlap_on_hand_in(struct overlap *overlap, double part, uint64_t now_ns)
{
    if (overlap->part == 0)
        overlap->first_ns = now_ns;
    overlap->delay_ns += (part - overlap->part) * (double)(now_ns - overlap->first_ns);
    overlap->part = part;
}

void overlap_restart(struct overlap *overlap)
{
    overlap->part = overlap->delay_ns = 0;
}

/* If buckets come at an even pace, the first is twice as early as their mean.  If most come at the
 * end, as those of a large embedding do, the first one's time would overstate the overlap. */
static double measured_ns(const struct overlap *overlap, uint64_t now_ns)
{
    const double first_lead_ns = (double)(now_ns - overlap->first_ns);
    const double mean_lead_ns = overlap->part * first_lead_ns - overlap->delay_ns;

    return fmax(fmin(first_lead_ns, 2 * mean_lead_ns), 0);
}

void overlap_on_task_end(struct overlap *overlap, struct elastic_times *times, uint64_t now_ns)
{
    const uint64_t sample_ns = (uint64_t)measured_ns(overlap, now_ns) + 1;

    if (overlap->part > 0) {
        overlap->steps++;
        overlap->misses = 0;
    } else if (overlap->misses < EXCUSED_MISSES) {
        overlap->misses++;
        return;
    }
    times->overlap_ns =
        times->overlap_ns == 0 ? sample_ns : (3 * times->overlap_ns + sample_ns) / 4;
    overlap_restart(overlap);
}
