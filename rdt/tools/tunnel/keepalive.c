/* SPDX-License-Identifier: MIT */
#include "keepalive.h"

static const uint64_t busy_ping_ns = 500000000;
static const uint64_t busy_ns = 10000000000; /* after the last frame, or an unanswered PING */

static bool is_recent(uint64_t then_ns, uint64_t now_ns)
{
    return then_ns > 0 && now_ns < then_ns + busy_ns;
}

void keepalive_update(struct keepalive *k, const struct keepalive_config *config,
                      const struct sender *sender, bool guards_streams)
{
    const uint64_t now_ns = sender->now_ns;
    const bool has_heard = is_recent(k->heard_ns, now_ns);
    const bool is_sending = sender->stats.in_flight_bytes > 0 && !k->is_idle;
    const uint64_t silence_ns = rdt_silence_ns(sender->ep, sender->conn, now_ns);
    const bool is_unanswered =
        silence_ns > KEEPALIVE_IDLE_PING_NS && silence_ns < KEEPALIVE_IDLE_PING_NS + busy_ns;
    const bool is_idle = !config->stays_busy && !has_heard && !is_sending && !is_unanswered &&
                         !is_recent(sender->queued_ns, now_ns);

    /* A stream whose OPEN is unacknowledged is nothing to lose. */
    k->has_known_streams =
        guards_streams && (k->has_known_streams || has_heard ||
                           sender->channels[TUNNEL_CHANNEL_CONTROL].unacked_bytes == 0);
    const bool ignores_errors = k->has_known_streams && !has_heard && !config->has_timeout;

    if (is_idle == k->is_idle && ignores_errors == k->ignores_errors)
        return;
    if (ignores_errors != k->ignores_errors)
        rdt_set_dead(sender->ep, sender->conn, ignores_errors ? KEEPALIVE_OUTAGE_NS : 0, now_ns);
    rdt_set_ping(sender->ep, sender->conn, is_idle ? KEEPALIVE_IDLE_PING_NS : busy_ping_ns, now_ns);
    k->is_idle = is_idle;
    k->ignores_errors = ignores_errors;
}
