/* SPDX-License-Identifier: MIT */
#include "meter.h"

enum {
    /* Either a queue or heavy loss shows that the load has reached the capacity.  What arrives
     * before that may have passed a token bucket at any rate. */
    SATURATED_QUEUE_US = 10000,
    SATURATED_LOSSES = 4,
    OUTAGE_LOSSES_MIN = 6, /* fewer in a row count as random loss */
    BUNCH_GAP_RATIO = 8,   /* the gap before a bunch is so many times longer than the bunch */
    BUNCH_MAX_US = 10000,
};

static int slot_idx(int64_t time_us)
{
    return time_us / SLOT_US < SLOTS_MAX ? (int)(time_us / SLOT_US) : SLOTS_MAX;
}

static bool is_load(const struct packet *packet)
{
    return packet->kind == PACKET_WARM_UP || packet->kind == PACKET_LOAD ||
           packet->kind == PACKET_FULL_LOAD;
}

/* Explains the time since the newest packet.  A sender that was not running leaves a gap too, but
 * its packets are neither late nor missing. */
static enum slot_state classify_gap(const struct meter *meter, const struct packet *packet,
                                    int64_t now_us)
{
    const int64_t gap_us = now_us - meter->newest_us;
    const int64_t sent_gap_us = packet->sent_us - meter->newest.sent_us;
    const uint64_t lost = packet->seq - meter->newest.seq - 1;

    if (gap_us < SLOT_US || meter->newest.seq == 0)
        return SLOT_OPEN;
    if (sent_gap_us < gap_us / 2)
        return SLOT_HELD;
    return lost >= OUTAGE_LOSSES_MIN ? SLOT_DROPPED : SLOT_OPEN;
}

/* Spreads the bunch's time over the slots.  Its bytes belong to the slot of their arrival. */
static void count_bunch(struct meter *meter)
{
    struct meter_round *round = &meter->round;

    if (!round->is_saturated || !round->bunch.is_timed)
        return;
    for (int64_t from_us = round->bunch.from_us; from_us < round->last_us;) {
        const int64_t slot_end_us = (from_us / SLOT_US + 1) * SLOT_US;
        const int64_t to_us = slot_end_us < round->last_us ? slot_end_us : round->last_us;

        meter->slots[slot_idx(from_us)].busy_us += (uint32_t)(to_us - from_us);
        from_us = to_us;
    }
    meter->slots[slot_idx(round->last_us)].busy_bytes += round->bunch.bytes;
    round->has_rate = true;
}

static void advance_bunch(struct meter *meter, enum slot_state gap, int64_t now_us)
{
    struct meter_bunch *bunch = &meter->round.bunch;
    const int64_t length_us = now_us - bunch->first_us;

    if (length_us <= BUNCH_MAX_US &&
        length_us * BUNCH_GAP_RATIO <= bunch->first_us - bunch->from_us)
        return;
    count_bunch(meter);
    *bunch = (struct meter_bunch){
        .from_us = meter->newest_us, .first_us = now_us, .is_timed = gap != SLOT_DROPPED};
}

/* The load ran out at an unknown time before its last bunch, so that bunch understates the rate.
 * It counts only if the round has no other. */
static void end_load(struct meter *meter)
{
    if (!meter->round.has_rate)
        count_bunch(meter);
    meter->round.bunch.is_timed = false;
}

static void start_round(struct meter *meter, const struct packet *packet, int64_t now_us)
{
    struct slot *slot = &meter->slots[slot_idx(meter->newest_us)];

    if (meter->round.has_delay) {
        slot->has_delay = true;
        slot->delay_us = (int32_t)meter->round.delay_us;
    }
    meter->round = (struct meter_round){.first_us = now_us,
                                        .last_us = now_us,
                                        .first_delay_us = now_us - packet->sent_us,
                                        .bunch = {.from_us = meter->newest_us, .first_us = now_us}};
}

static void on_load(struct meter *meter, const struct packet *packet, int64_t now_us)
{
    struct meter_round *round = &meter->round;
    const int64_t queue_us = now_us - packet->sent_us - round->first_delay_us;
    const int64_t lost = (int64_t)(packet->seq - meter->newest.seq - 1);

    round->last_us = now_us;
    round->excess_losses += lost - 1;
    if (round->excess_losses < 0)
        round->excess_losses = 0;
    const bool is_full = queue_us >= SATURATED_QUEUE_US || round->excess_losses >= SATURATED_LOSSES;

    if (packet->kind == PACKET_FULL_LOAD || (packet->kind == PACKET_LOAD && is_full))
        round->is_saturated = true;
}

static void on_small_packet(struct meter *meter, const struct packet *packet, int64_t now_us)
{
    struct meter_round *round = &meter->round;
    const uint64_t load_us = (uint64_t)(round->last_us - round->first_us) + 1;
    const uint64_t kbit = round->load_bytes * 8000 / load_us;
    const int64_t delay_us = now_us - packet->sent_us;

    meter->feedback.round = packet->round;
    meter->feedback.kbit = kbit < UINT32_MAX ? (uint32_t)kbit : UINT32_MAX;
    if (packet->kind != PACKET_PROBE || round->was_held)
        return;
    if (!round->has_delay || delay_us < round->delay_us)
        round->delay_us = delay_us;
    round->has_delay = true;
}

static void on_newest(struct meter *meter, const struct packet *packet, int64_t now_us)
{
    const enum slot_state gap = classify_gap(meter, packet, now_us);
    const uint32_t new_probes = packet->probe_count - meter->newest.probe_count;
    struct slot *slot = &meter->slots[slot_idx(now_us)];

    for (int idx = slot_idx(meter->newest_us) + 1; idx < slot_idx(now_us); idx++)
        meter->slots[idx].state = gap;
    /* The probes that an outage took must not count again as random loss. */
    if (gap != SLOT_DROPPED)
        slot->probes_sent = (uint16_t)(slot->probes_sent + new_probes);
    else if (packet->kind == PACKET_PROBE)
        slot->probes_sent++;
    if (packet->round != meter->newest.round)
        start_round(meter, packet, now_us);
    if (is_load(packet)) {
        advance_bunch(meter, gap, now_us);
        on_load(meter, packet, now_us);
    } else {
        end_load(meter);
        meter->round.was_held = meter->round.was_held || gap == SLOT_HELD;
        on_small_packet(meter, packet, now_us);
    }
    meter->newest = *packet;
    meter->newest_us = now_us;
}

void meter_on_packet(struct meter *meter, const struct packet *packet, size_t wire_len,
                     int64_t now_us)
{
    const int64_t arrival_us = now_us > meter->newest_us ? now_us : meter->newest_us;
    struct slot *slot = &meter->slots[slot_idx(arrival_us)];
    uint64_t *seen = &meter->seen[packet->seq % METER_SEEN_MAX];

    if (*seen == packet->seq)
        return;
    *seen = packet->seq;
    if (packet->kind == PACKET_PROBE)
        slot->probes_received++;
    const bool continues_load = is_load(packet) && packet->round == meter->newest.round;

    if (packet->seq > meter->newest.seq)
        on_newest(meter, packet, arrival_us);
    if (continues_load) {
        meter->round.load_bytes += wire_len;
        meter->round.bunch.bytes += (uint32_t)wire_len;
    }
}

int meter_final_count(const struct meter *meter)
{
    const struct meter_bunch *bunch = &meter->round.bunch;

    return slot_idx(bunch->is_timed ? bunch->from_us : meter->newest_us);
}
