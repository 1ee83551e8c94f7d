/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/echo.h>

#include <cluster/proto/probe.h>

#include <assert.h>
#include <math.h>

/* A round is the last if it takes this long beyond the round trips of slow start, or in all. */
static const double round_ns = 8e7, round_max_ns = 4e8;
/* The next round aims beyond that time, so that it is not just too short again. */
static const double round_margin = 1.4;
static const double bytes_per_s_max = 1e12; /* of a round that took no measurable time */

enum {
    ROUND_RTTS = 6,
    GROWTH_MAX = 4, /* of the length, from one round to the next */
    PROBES_MIN = 8  /* of a round, since an echo starts only when a whole PROBE has arrived */
};

static uint32_t probe_len(uint32_t round_len)
{
    return round_len / PROBES_MIN < PROBE_LEN_MAX ? round_len / PROBES_MIN : PROBE_LEN_MAX;
}

void echo_start(struct echo *echo, const struct echo_path *path, uint32_t len)
{
    assert(len >= PROBE_LEN_MAX);
    assert(len % PROBE_LEN_MAX == 0);
    *echo = (struct echo){.state = ECHO_ASKED,
                          .len = len,
                          .unsent_count = len / probe_len(len),
                          .started_ns = path->now_ns,
                          .own_before = deliveries_of(path->stats)};
}

/* 0: the round that has just ended was the last. */
static uint32_t next_round_len(const struct echo *echo, const struct echo_path *path)
{
    const double rtt_ns = (double)path->stats.rtt_min_ns;
    const double wanted_ns = fmin(round_ns + ROUND_RTTS * rtt_ns, round_max_ns);
    const double taken_ns = (double)(path->now_ns - echo->started_ns);

    if (taken_ns >= wanted_ns || echo->len * GROWTH_MAX > path->len_max)
        return 0;
    /* A round in slow start takes its round trips, and says little about a longer one. */
    const double sending_ns = fmax(taken_ns - ROUND_RTTS * rtt_ns, 1);
    const double growth = fmin(round_margin * round_ns / sending_ns, GROWTH_MAX);

    return PROBE_LEN_MAX * (uint32_t)ceil(growth * echo->len / PROBE_LEN_MAX);
}

static void end_round(struct echo *echo, const struct echo_path *path)
{
    const uint32_t len = next_round_len(echo, path);

    if (len > 0) {
        echo_start(echo, path, len);
        return;
    }
    echo->outgoing = deliveries_since(deliveries_of(path->stats), echo->own_before);
    echo->state = ECHO_CLOSING;
    echo->unsent_count = 1;
}

void echo_on_answer(struct echo *echo, const struct echo_path *path, const struct message *head)
{
    const bool is_last = head->probed.is_last != 0;

    if (echo->state == ECHO_ASKED) {
        echo->peer_before = echo_answer_deliveries(head);
        echo->state = ECHO_ANSWERED;
    }
    if (is_last && echo->state == ECHO_ANSWERED) {
        end_round(echo, path);
    } else if (is_last && echo->state == ECHO_CLOSING) {
        echo->incoming = deliveries_since(echo_answer_deliveries(head), echo->peer_before);
        echo->state = ECHO_DONE;
    }
}

bool echo_next_probe(struct echo *echo, struct message *head)
{
    if (echo->unsent_count == 0)
        return false;
    echo->unsent_count--;
    *head = (struct message){
        .kind = MSG_PROBE,
        .probe = {.answer_bytes = echo->state == ECHO_CLOSING ? 0 : probe_len(echo->len),
                  .is_last = echo->unsent_count == 0}};
    return true;
}

/* A direction whose acknowledgements were all lost sets no limit. */
static double direction_bytes_per_s(struct deliveries round, uint64_t rtt_ns)
{
    if (round.bytes == 0)
        return bytes_per_s_max;
    return fmin(fmax(deliveries_burst_bytes_per_s(round, rtt_ns), 1), bytes_per_s_max);
}

double echo_bytes_per_s(const struct echo *echo, uint64_t rtt_ns)
{
    assert(echo->state == ECHO_DONE);
    return fmin(direction_bytes_per_s(echo->outgoing, rtt_ns),
                direction_bytes_per_s(echo->incoming, rtt_ns));
}

struct message echo_answer(const struct rdt_stats *stats)
{
    return (struct message){
        .kind = MSG_PROBED,
        .probed = {.delivered_bytes = stats->payload_delivered, .delivery_ns = stats->delivery_ns}};
}

struct deliveries echo_answer_deliveries(const struct message *head)
{
    return (struct deliveries){head->probed.delivered_bytes, head->probed.delivery_ns};
}
