/* SPDX-License-Identifier: MIT */

/*
 * Congestion control: the table of algorithms.
 *
 * DESIGN: RDT_CC_AUTO is RDT_CC_BBR on every path.  It has been RDT_CC_LAN under 200 us of round
 * trip; but over loopback BBR is 5 % faster, with idle processors and busy ones, and answers as
 * soon, while on a slow link to a neighbour LAN's trains flood a short queue, and beside a long one
 * it yields to whoever comes second until it has a twentieth.
 */

#include "cc.h"

#include <assert.h>

static const struct {
    const char *name;
    const struct cc_ops *ops;
} algorithms[] = {
    [RDT_CC_AUTO] = {"auto", &cc_bbr_ops}, [RDT_CC_FIXED] = {"fixed", &cc_fixed_ops},
    [RDT_CC_BBR] = {"bbr", &cc_bbr_ops},   [RDT_CC_CUBIC] = {"cubic", &cc_cubic_ops},
    [RDT_CC_LAN] = {"lan", &cc_lan_ops},
};

bool cc_is_known(enum rdt_cc algorithm)
{
    return (size_t)algorithm < sizeof algorithms / sizeof algorithms[0] &&
           algorithms[algorithm].ops;
}

const char *rdt_cc_name(enum rdt_cc algorithm)
{
    return cc_is_known(algorithm) ? algorithms[algorithm].name : NULL;
}

void cc_init(struct cc *cc, const struct cc_config *config)
{
    assert(cc_is_known(config->algorithm));
    *cc = (struct cc){
        .ops = algorithms[config->algorithm].ops,
        .datagram_bytes = config->datagram_bytes,
    };
    cc_model_init(&cc->model);
    assert(cc->datagram_bytes > 0);
    cc->ops->init(cc, config);
    assert(cc->cwnd_bytes >= cc->datagram_bytes);
}

void cc_on_sent(struct cc *cc, uint64_t in_flight_before, uint64_t now_ns)
{
    cc_model_on_sent(&cc->model, in_flight_before, now_ns);
}

void cc_on_ack(struct cc *cc, const struct cc_ack *ack)
{
    assert(ack->sample);
    cc_model_on_ack(&cc->model, ack);
    cc->ops->on_ack(cc, ack);
}

void cc_on_loss(struct cc *cc, const struct cc_loss *loss)
{
    cc_model_on_lost(&cc->model, loss->lost_bytes);
    cc->ops->on_loss(cc, loss);
}

void cc_on_spurious(struct cc *cc, const struct cc_spurious *spurious)
{
    cc_model_on_spurious(&cc->model, spurious->bytes);
    cc->ops->on_spurious(cc, spurious);
}

bool cc_answers_ce(const struct cc *cc)
{
    return cc->ops->on_ce != NULL;
}

void cc_on_ce(struct cc *cc, const struct cc_ce *ce)
{
    assert(cc_answers_ce(cc));
    cc->ops->on_ce(cc, ce);
}

void cc_on_persistent_congestion(struct cc *cc, uint64_t now_ns)
{
    cc_model_on_dark(&cc->model, now_ns);
    cc->ops->on_persistent_congestion(cc, now_ns);
}

void cc_on_losses_explained(struct cc *cc, uint64_t now_ns)
{
    cc->model.explained_ns = now_ns;
}

void cc_set_datagram(struct cc *cc, uint32_t bytes)
{
    const uint64_t two = 2 * (uint64_t)bytes; /* with one, each would wait for the one before */

    cc->datagram_bytes = bytes;
    if (cc->cwnd_bytes < two)
        cc->cwnd_bytes = two;
}

struct cc_status cc_status(const struct cc *cc)
{
    return cc->ops->status ? cc->ops->status(cc) : (struct cc_status){.mode = NULL};
}

uint64_t cc_room(const struct cc *cc, uint64_t in_flight_bytes)
{
    return cc->cwnd_bytes > in_flight_bytes ? cc->cwnd_bytes - in_flight_bytes : 0;
}
