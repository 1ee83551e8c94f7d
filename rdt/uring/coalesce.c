/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: at 1 Gbit/s datagrams arrive a few at a time, and the wake-up and acknowledgement for
 * each group cost more than its bytes.  A pause saves both, but it delays the end of a message and
 * slows any sender that waits for our reply.  So the rate is first measured without pauses, which
 * also exempts short messages, and pauses continue only while that rate holds.  If it drops at
 * once, the sender was waiting for us, and further attempts back off exponentially.
 *
 * A pause may last a small part of the round trip, and the measurement is longer in proportion.  A
 * fast stream gets a shorter one, so that the socket does not overflow.
 */
#include "coalesce.h"

enum {
    /* Both ends may pause, and the sender's path model takes twice this delay for a queue. */
    PAUSES_PER_RTT = 32,
    MEASURE_PAUSES = 5,    /* the length of a measurement, in the longest pauses allowed */
    SLEEPS_MIN = 10,       /* per measurement: with fewer there is little to save */
    BYTES_MIN = 4 << 10,   /* per pause: about 80 Mbit/s with the shortest */
    BYTES_MAX = 128 << 10, /* about 2.6 Gbit/s: faster streams arrive in large batches anyway */
    SOCKET_SHARE = 4,      /* a pause fills at most a quarter of the socket */
    FULL_LEN_MIN = 1200,
    PAUSES_MAX = 128,  /* of the shortest length; then the rate is measured again */
    PAUSES_PROVEN = 3, /* a stream that survives this many does not wait for us */
    BACKOFF_MIN_NS = 2000000,
    BACKOFF_MAX_NS = 512000000,
};

void coalesce_init(struct coalesce *c, uint64_t socket_bytes)
{
    const uint64_t share = socket_bytes / SOCKET_SHARE;

    *c = (struct coalesce){.bytes_max = share < BYTES_MAX ? share : BYTES_MAX,
                           .limit_ns = COALESCE_PAUSE_MIN_NS};
}

static uint64_t clamp(uint64_t value, uint64_t least, uint64_t most)
{
    return value < least ? least : value > most ? most : value;
}

void coalesce_set_rtt(struct coalesce *c, uint64_t rtt_ns)
{
    c->limit_ns = clamp(rtt_ns / PAUSES_PER_RTT, COALESCE_PAUSE_MIN_NS, COALESCE_PAUSE_MAX_NS);
    if (c->pause_ns > c->limit_ns) {
        c->expected_bytes = c->expected_bytes * c->limit_ns / c->pause_ns;
        c->pause_ns = c->limit_ns;
    }
}

static void restart(struct coalesce *c, uint64_t now_ns)
{
    c->start_ns = now_ns;
    c->bytes = 0;
    c->sleeps = 0;
    c->largest_len = 0;
}

static uint64_t bytes_per_pause(const struct coalesce *c, uint64_t now_ns)
{
    return c->bytes * c->pause_ns / (now_ns - c->start_ns);
}

/* A message almost always ends in a shorter datagram. */
static bool is_inside_message(const struct coalesce *c)
{
    return c->last_len >= FULL_LEN_MIN && c->last_len == c->largest_len;
}

static void end_measurement(struct coalesce *c, uint64_t now_ns)
{
    /* Half of the limit leaves space for a rate that rises. */
    const uint64_t filling_ns = (now_ns - c->start_ns) * (c->bytes_max / 2) / (c->bytes + 1);

    c->pause_ns = clamp(filling_ns, COALESCE_PAUSE_MIN_NS, c->limit_ns);
    c->expected_bytes = bytes_per_pause(c, now_ns);
    if (c->sleeps >= SLEEPS_MIN && c->expected_bytes >= BYTES_MIN &&
        c->expected_bytes <= c->bytes_max && now_ns >= c->retry_ns)
        c->pauses = 1;
    restart(c, now_ns);
}

static void end_pause(struct coalesce *c, uint64_t now_ns)
{
    const uint64_t bytes = bytes_per_pause(c, now_ns);
    const bool has_slowed = 3 * bytes < 2 * c->expected_bytes;
    /* A long measurement costs more wake-ups, so it is repeated less often. */
    const bool is_last = c->pauses >= PAUSES_MAX * c->pause_ns / COALESCE_PAUSE_MIN_NS;

    if (c->pauses > PAUSES_PROVEN) {
        c->backoff_ns = 0;
    } else if (has_slowed) {
        c->retry_ns = now_ns + c->backoff_ns;
        if (c->backoff_ns < BACKOFF_MAX_NS)
            c->backoff_ns = c->backoff_ns ? 2 * c->backoff_ns : BACKOFF_MIN_NS;
    }
    c->pauses = has_slowed || bytes > c->bytes_max || is_last ? 0 : c->pauses + 1;
    restart(c, now_ns);
}

bool coalesce_on_sleep(struct coalesce *c, uint64_t now_ns)
{
    const uint64_t measure_ns = MEASURE_PAUSES * c->limit_ns;
    const uint64_t gap_ns = measure_ns / 2; /* a longer silence ends a stream */

    c->sleeps++;
    if (coalesce_is_active(c)) {
        if (now_ns - c->start_ns >= c->pause_ns) /* else a deadline cut the pause short */
            end_pause(c, now_ns);
    } else if (now_ns - c->last_sleep_ns > gap_ns) {
        restart(c, now_ns);
    } else if (now_ns - c->start_ns >= measure_ns) {
        if (is_inside_message(c))
            end_measurement(c, now_ns);
        else if (now_ns - c->start_ns >= measure_ns + gap_ns)
            restart(c, now_ns);
    }
    c->last_sleep_ns = now_ns;
    return coalesce_is_active(c);
}
