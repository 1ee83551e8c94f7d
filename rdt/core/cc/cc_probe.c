/* SPDX-License-Identifier: MIT */
/*
 * The newest probe for bandwidth; see cc_probe.h.
 */
#include "cc_probe.h"

enum {
    GAIN_MAX = 1250,
    GAIN_MIN = 1040,
    MORE = 1100,      /* times the rate before */
    SAME_RTT = 64,    /* a round trip that is longer by one part in so many is as long */
    TOO_BOLD = 15000, /* ppm that a probe lost more than the path's own */
    MILLION = 1000000,
};

void cc_probe_init(struct cc_probe *p)
{
    *p = (struct cc_probe){.gain = GAIN_MAX};
}

void cc_probe_begin(struct cc_probe *p, const struct cc_noise *noise, const struct cc_model *m)
{
    const uint64_t all = p->tally.acked_bytes + p->tally.lost_bytes;
    const uint64_t excess = cc_noise_excess(noise, &p->tally);
    uint32_t over = p->gain - CC_ONE;

    if (excess > all * TOO_BOLD / MILLION && excess > 2 * (uint64_t)noise->datagram_bytes)
        over = over * 6 / 10;
    else
        over = over * 11 / 10;
    *p = (struct cc_probe){
        .gain = (uint32_t)cc_least(cc_most(CC_ONE + over, GAIN_MIN), GAIN_MAX),
        .rate = cc_model_rate(m),
        .rtt_ns = m->last.rtt_ns,
    };
}

bool cc_probe_has_found_more(const struct cc_probe *p, const struct cc_noise *noise,
                             const struct cc_model *m)
{
    const uint64_t before_ns = cc_least(p->rtt_ns, 2 * m->min_rtt_ns);
    const uint64_t same_ns = before_ns + before_ns / SAME_RTT;

    return p->rate > 0 && cc_model_rate(m) > cc_scaled(p->rate, MORE) &&
           cc_noise_excess(noise, &p->tally) == 0 &&
           (!cc_model_has_queue(m) || (m->last.rtt_ns <= same_ns && m->current.rtt_ns <= same_ns));
}
