/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_PROBE_H
#define RDT_CORE_CC_PROBE_H

/*
 * The newest probe for bandwidth: how much faster than the path it sends, what that cost, and
 * whether there was more.
 */

#include "cc_noise.h"

struct cc_probe {
    struct cc_tally tally; /* of what left in it */
    uint32_t gain;         /* in thousandths */
    uint64_t rate;         /* of the path, when it began; 0: there was none yet */
    uint64_t rtt_ns;       /* and the shortest round trip of the round before */
};

void cc_probe_init(struct cc_probe *p);

/* The next one begins.  It is gentler when this one lost more than the path does by itself. */
void cc_probe_begin(struct cc_probe *p, const struct cc_noise *noise, const struct cc_model *m);

/* It found more, and made no queue: there may be much more, and it is not taken from others.  Where
 * all round trips are longer than the shortest, because that was seen on another way, they must not
 * have grown. */
bool cc_probe_has_found_more(const struct cc_probe *p, const struct cc_noise *noise,
                             const struct cc_model *m);

#endif
