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
    TAIL_MIN_US = 15000, /* A load's tail is once to twice this long, */
    TAIL_MARKS = 6,      /* or longer, until it has so many runs of losses. */
    BURST_PERCENT = 110, /* Of the tail's rate; a load that arrived faster has passed a bucket. */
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

static uint32_t kbit_of(uint64_t bytes, int64_t duration_us)
{
    const uint64_t kbit = bytes * 8000 / (uint64_t)duration_us;

    return kbit < UINT32_MAX ? (uint32_t)kbit : UINT32_MAX;
}

static uint32_t load_kbit(const struct meter_round *round)
{
    return kbit_of(round->load_bytes, round->last_us - round->first_us + 1);
}

/* Once a policer's bucket is empty, it admits exactly its rate.  Only the sender's clock shows
 * that, because a queue or bunches behind the policer change the times of arrival.  A full queue
 * admits its rate too, but never delivers faster than that. */
static void count_tail(struct meter *meter)
{
    struct meter_round *round = &meter->round;
    const struct meter_tail tail = round->tail;
    const int64_t duration_us = tail.last.sent_us - tail.older.sent_us;

    round->tail = (struct meter_tail){0};
    if (duration_us < TAIL_MIN_US)
        return;
    const uint32_t kbit = kbit_of(tail.last.bytes - tail.older.bytes, duration_us);

    if (UINT64_C(100) * load_kbit(round) > (uint64_t)BURST_PERCENT * kbit)
        meter->slots[slot_idx(meter->newest_us)].admitted_kbit = kbit;
}

/* `before_loss` is the last packet to arrive before a loss.  It has left a policer's bucket empty,
 * so the bytes between two such packets are exact even if the sender runs in bursts. */
static void advance_tail(struct meter_round *round, const struct packet *before_loss)
{
    struct meter_tail *tail = &round->tail;
    const struct meter_mark mark = {
        .sent_us = before_loss->sent_us, .bytes = round->load_bytes, .count = tail->last.count + 1};

    if (tail->last.count > 0) {
        tail->last = mark;
        if (mark.sent_us - tail->newer.sent_us >= TAIL_MIN_US &&
            mark.count - tail->newer.count >= TAIL_MARKS) {
            tail->older = tail->newer;
            tail->newer = mark;
        }
    } else if (round->excess_losses >= SATURATED_LOSSES) {
        *tail = (struct meter_tail){mark, mark, mark};
    }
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
    if (round->excess_losses == 0)
        round->tail = (struct meter_tail){0};
    else if (lost > 0 && packet->round == meter->newest.round)
        advance_tail(round, &meter->newest);
    const bool is_full = queue_us >= SATURATED_QUEUE_US || round->excess_losses >= SATURATED_LOSSES;

    if (packet->kind == PACKET_FULL_LOAD || (packet->kind == PACKET_LOAD && is_full))
        round->is_saturated = true;
}

static void on_small_packet(struct meter *meter, const struct packet *packet, int64_t now_us)
{
    struct meter_round *round = &meter->round;
    const int64_t delay_us = now_us - packet->sent_us;

    meter->feedback.round = packet->round;
    meter->feedback.kbit = load_kbit(round);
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
        count_tail(meter);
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
