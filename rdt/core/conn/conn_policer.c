/* SPDX-License-Identifier: MIT */
/*
 * A connection's part in the endpoint's estimate of a policer; see shared_policer.h.
 */
#include "conn.h"

void conn_count_for_policer(struct conn *c, const struct sent_record *record, bool is_lost,
                            uint64_t now_ns)
{
    struct shared_policer *policer = &c->env->policer;
    const uint64_t min_rtt_ns = c->cc.model.min_rtt_ns;
    const bool has_long_queue = c->rtt.smoothed_ns > min_rtt_ns + min_rtt_ns / 2;
    const bool is_backlogged =
        !record->app_limited || c->outbox.pending_bytes > 2 * c->cc.cwnd_bytes;
    const bool is_lone_stream = is_backlogged && c->env->delivery.busy_count <= 1;

    /* The other algorithms promise their own response to a loss. */
    if (c->cc.ops != &cc_bbr_ops)
        return;
    if (!policer_host_is(c->policer_host, &c->peer))
        c->policer_host = is_lost ? shared_policer_add(policer, &c->peer, now_ns) : NULL;
    if (!c->policer_host)
        return;
    const struct policer_packet packet = {
        .record = record,
        .wire_bytes = record->bytes + limiter_header_bytes(&c->peer),
        .now_ns = now_ns,
        .rtt_ns = c->rtt.smoothed_ns,
        .is_lost = is_lost,
        .is_evidence = !has_long_queue && !is_lone_stream && c->cc.bbr.policer.limit == 0,
    };

    shared_policer_on_packet(policer, c->policer_host, &packet);
    if (c->policer_host->is_member) /* BBR needs no limit of its own then */
        cc_on_losses_explained(&c->cc, now_ns);
}

uint64_t conn_policer_rate(const struct conn *c)
{
    const bool is_member = policer_host_is(c->policer_host, &c->peer) && c->policer_host->is_member;

    return is_member ? c->env->policer.rate_bytes_per_s : 0;
}
