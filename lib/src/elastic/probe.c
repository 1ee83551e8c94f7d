/* SPDX-License-Identifier: MIT */
#include "probe.h"

static const uint64_t duration_ns = 500000000, stall_min_ns = 50000000;
static const uint64_t long_duration_ns = 2000000000;
/* A shorter slow start does not make a link seem slow enough for compression. */
static const uint64_t slow_start_min_ns = 40000000;
/* A few waits for a CPU can spoil a short attempt, which is also cheap to repeat. */
static const uint64_t cpu_wait_min_ns = 8000000, short_attempt_ns = 250000000;

enum {
    MESSAGE_LEN = 32000,
    MESSAGES_MIN = 4,
    MESSAGES_WANTED = 24, /* fewer may all meet the same burst of other traffic */
    MESSAGES_MAX = 512,
    IN_FLIGHT_MAX = 64,
    REPEATS_MAX = 2,
    ROUND_TRIPS_MIN = 10, /* in fewer, slow start limits the rate, and not the link */
    MARKED_MIN = 8        /* fewer may all be acknowledged at once, after a loss */
};

void probe_start(struct probe *probe, uint32_t rank, uint64_t len)
{
    const uint64_t messages = len / MESSAGE_LEN;

    *probe = (struct probe){.rank = rank,
                            .limit = messages < MESSAGES_MIN   ? MESSAGES_MIN
                                     : messages > MESSAGES_MAX ? MESSAGES_MAX
                                                               : messages};
}

uint64_t probe_rtt_ns(const struct uplink *uplink, const struct peer *peer)
{
    return peer->link ? step_conn_stats(uplink->ep, peer->link->conn).rtt_min_ns
                      : 2 * step_conn_stats(uplink->ep, uplink->conn).rtt_min_ns;
}

bool probe_is_running(const struct probe *probe)
{
    return probe->limit > 0;
}

static bool has_more_to_send(const struct probe *probe, uint64_t now_ns)
{
    const uint64_t end_ns =
        probe->sent < MESSAGES_WANTED ? probe->began_ns + long_duration_ns : probe->end_ns;

    if (now_ns < probe->slow_start_end_ns && probe->sent < MESSAGES_MAX)
        return true;
    return probe->sent < MESSAGES_MIN || (probe->sent < probe->limit && now_ns < end_ns);
}

static void note_pause(struct probe *probe, uint64_t acknowledged, uint64_t now_ns)
{
    if (now_ns - probe->acknowledged_ns > probe->longest_pause_ns)
        probe->longest_pause_ns = now_ns - probe->acknowledged_ns;
    if (acknowledged > probe->acknowledged) {
        probe->acknowledged = acknowledged;
        probe->acknowledged_ns = now_ns;
    }
}

static bool has_stalled(const struct probe *probe, uint64_t now_ns)
{
    const uint64_t taken_ns = now_ns - probe->began_ns, pause_ns = probe->longest_pause_ns;
    const bool is_mostly_pause = pause_ns > stall_min_ns && 4 * pause_ns > 3 * taken_ns;
    const bool may_be_cpu_wait =
        pause_ns > cpu_wait_min_ns && pause_ns > ROUND_TRIPS_MIN * probe->rtt_ns;

    return is_mostly_pause || (may_be_cpu_wait && taken_ns < short_attempt_ns);
}

static uint64_t slow_start_ns(const struct uplink *uplink, const struct peer *peer)
{
    const uint64_t wanted_ns = ROUND_TRIPS_MIN * probe_rtt_ns(uplink, peer);

    if (wanted_ns < slow_start_min_ns)
        return 0;
    return wanted_ns < long_duration_ns ? wanted_ns : long_duration_ns;
}

bool probe_needs_idle_path(const struct probe *probe, struct peering *peering)
{
    if (!probe_is_running(probe))
        return false;
    const struct peer *peer = peers_by_rank(&peering->peers, probe->rank);

    return peer && slow_start_ns(peering->uplink, peer) > 0;
}

/* Returns the attempt's rate when it ends, and otherwise 0. */
static uint64_t advance_attempt(struct probe *probe, struct peering *peering)
{
    const uint64_t now = peering->uplink->now;
    struct peer *peer = peers_by_rank(&peering->peers, probe->rank);

    if (!probe_is_running(probe) || !peer || (probe->sent == 0 && !peering_is_settled(peering)))
        return 0;
    /* The rest of an earlier attempt would count against this one. */
    if (probe->sent == 0 && probe->repeats > 0 && peer->traffic.unacknowledged > 0)
        return 0;
    const struct deliveries delivered = peers_deliveries(&peering->peers, peer);

    if (probe->sent == 0) {
        probe->began_ns = probe->acknowledged_ns = now;
        probe->rtt_ns = probe_rtt_ns(peering->uplink, peer);
        probe->slow_start_end_ns = now + slow_start_ns(peering->uplink, peer);
        probe->end_ns = now + (peer->link ? duration_ns : long_duration_ns);
        probe->older.delivered = probe->newer.delivered = delivered;
    }
    const uint64_t in_flight = peer->traffic.unacknowledged;
    const uint64_t acknowledged = probe->sent > in_flight ? probe->sent - in_flight : 0;

    note_pause(probe, acknowledged, now);
    if (acknowledged >= MARKED_MIN && acknowledged > 2 * probe->newer.acknowledged &&
        delivered.taken_ns > probe->newer.delivered.taken_ns) {
        probe->older = probe->newer;
        probe->newer = (struct probe_mark){acknowledged, delivered};
    }
    /* It ends while the link is still busy, since a lost last packet takes long to notice. */
    if (!has_more_to_send(probe, now) && acknowledged >= MESSAGES_MIN &&
        2 * acknowledged >= probe->sent && acknowledged > probe->older.acknowledged) {
        struct deliveries timed = deliveries_since(delivered, probe->older.delivered);

        timed.taken_ns++; /* a path that has taken no time is fast, and not unknown */
        return 1 + (uint64_t)deliveries_bytes_per_s(timed);
    }
    for (; has_more_to_send(probe, now) && probe->sent < 2 * (acknowledged + 1) &&
           probe->sent < acknowledged + IN_FLIGHT_MAX;
         probe->sent++) {
        uint8_t *bytes = peer_message_send(peering, probe->rank, PEER_PROBE, MESSAGE_LEN);

        if (bytes)
            memset(bytes, 0, MESSAGE_LEN);
    }
    return 0;
}

uint64_t probe_advance(struct probe *probe, struct peering *peering)
{
    for (uint64_t rate_bps; (rate_bps = advance_attempt(probe, peering)) > 0;) {
        const uint64_t best_bps = rate_bps > probe->best_bps ? rate_bps : probe->best_bps;

        if (probe->repeats == REPEATS_MAX || !has_stalled(probe, peering->uplink->now)) {
            probe->limit = 0;
            return best_bps;
        }
        *probe = (struct probe){.rank = probe->rank,
                                .limit = probe->limit,
                                .repeats = probe->repeats + 1,
                                .best_bps = best_bps};
    }
    return 0;
}
