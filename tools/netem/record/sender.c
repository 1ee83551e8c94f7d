/* SPDX-License-Identifier: MIT */
#include "sender.h"

#include <math.h>

enum {
    LOAD_US = 100000,
    LOAD_PACKETS_MIN = 16, /* a slow path gets smaller packets */
    LOAD_GAIN = 3,         /* the load over the estimated capacity */
    SEARCH_GAIN = 6,       /* the same after a load that did not saturate the path */
    BEHIND_US = 20000,     /* a sender this far behind its schedule is at its limit */
    PROBE_US = 60000,
    PROBES_MIN = 4,
    PROBE_GAP_MIN_US = 1000,
    DRAIN_GAP_MIN_US = 10000,
    GAP_MAX_US = 50000,
    LONG_DRAIN_US = 500000, /* from then on, the drain must not fill the queue of a paused path */
};

static const double first_mbit = 1;
static const double capacity_min_mbit = 0.03;
static const double saturated_share = 0.7; /* a saturated path delivers less of the load's rate */
static const double small_packets_share = 0.1; /* of the capacity */

void sender_init(struct sender *sender, double max_mbit, size_t overhead_len)
{
    *sender = (struct sender){.phase = SENDER_LOAD,
                              .max_mbit = max_mbit,
                              .capacity_mbit = capacity_min_mbit,
                              .load_mbit = first_mbit,
                              .overhead_len = overhead_len,
                              .round = 1};
}

static void set_phase(struct sender *sender, enum sender_phase phase, int64_t now_us)
{
    sender->phase = phase;
    sender->phase_start_us = now_us;
    sender->due_us = (double)now_us;
}

void sender_on_feedback(struct sender *sender, const struct feedback *feedback, int64_t now_us)
{
    if (sender->phase != SENDER_DRAIN || feedback->round != sender->round)
        return;
    const double arrived_mbit = fmin(feedback->kbit / 1e3, sender->load_mbit);
    const bool was_saturated = arrived_mbit < saturated_share * sender->load_mbit;
    const double gain = was_saturated ? LOAD_GAIN : SEARCH_GAIN;
    /* The estimate at most halves, because a pause says little about the rate after it. */
    const double least_mbit = fmax(sender->capacity_mbit / 2, capacity_min_mbit);

    sender->is_warm = sender->is_warm || was_saturated;
    sender->capacity_mbit = fmax(arrived_mbit, least_mbit);
    sender->load_mbit = fmin(gain * sender->capacity_mbit, sender->max_mbit);
    set_phase(sender, SENDER_PROBE, now_us);
}

static double wire_bits(const struct sender *sender, size_t len)
{
    return 8 * (double)(len + sender->overhead_len);
}

static double small_packet_gap_us(const struct sender *sender, double least_us)
{
    const double mbit = small_packets_share * sender->capacity_mbit;

    return fmin(fmax(wire_bits(sender, PACKET_HEADER_LEN) / mbit, least_us), GAP_MAX_US);
}

static void advance_phase(struct sender *sender, int64_t now_us)
{
    const double elapsed_us = (double)(now_us - sender->phase_start_us);
    const double probe_us = fmax(PROBE_US, PROBES_MIN * small_packet_gap_us(sender, 0));

    if (sender->phase == SENDER_LOAD && elapsed_us >= LOAD_US) {
        set_phase(sender, SENDER_DRAIN, now_us);
    } else if (sender->phase == SENDER_PROBE && elapsed_us >= probe_us) {
        sender->round++;
        set_phase(sender, SENDER_LOAD, now_us);
    }
}

static size_t next_load(struct sender *sender, int64_t now_us, struct packet *out)
{
    const double load_len = sender->load_mbit * LOAD_US / 8;
    const size_t len =
        (size_t)fmin(fmax(load_len / LOAD_PACKETS_MIN, PACKET_HEADER_LEN), PACKET_LEN_MAX);
    const bool is_behind = (double)now_us - sender->due_us > BEHIND_US;

    if (sender->load_mbit >= sender->max_mbit || (sender->is_warm && is_behind))
        out->kind = PACKET_FULL_LOAD;
    else
        out->kind = sender->is_warm ? PACKET_LOAD : PACKET_WARM_UP;
    sender->due_us += wire_bits(sender, len) / sender->load_mbit;
    return len;
}

size_t sender_next(struct sender *sender, int64_t now_us, struct packet *out)
{
    size_t len = PACKET_HEADER_LEN;

    if ((double)now_us < sender->due_us)
        return 0;
    advance_phase(sender, now_us);
    const bool is_long = now_us - sender->phase_start_us > LONG_DRAIN_US;

    switch (sender->phase) {
    case SENDER_LOAD:
        len = next_load(sender, now_us, out);
        break;
    case SENDER_DRAIN:
        out->kind = PACKET_DRAIN;
        sender->due_us =
            (double)now_us + small_packet_gap_us(sender, is_long ? GAP_MAX_US : DRAIN_GAP_MIN_US);
        break;
    case SENDER_PROBE:
        out->kind = PACKET_PROBE;
        sender->probe_count++;
        sender->due_us = (double)now_us + small_packet_gap_us(sender, PROBE_GAP_MIN_US);
        break;
    }
    out->seq = ++sender->seq;
    out->sent_us = now_us;
    out->round = sender->round;
    out->probe_count = sender->probe_count;
    return len;
}
