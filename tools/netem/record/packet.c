/* SPDX-License-Identifier: MIT */
#include "packet.h"

#include <assert.h>

enum { MAGIC = 0x6e726501 }; /* "nre" and the version */

static void put(uint8_t **at, uint64_t value, int len)
{
    for (int i = len - 1; i >= 0; i--)
        *(*at)++ = (uint8_t)(value >> 8 * i);
}

void packet_encode(const struct packet *packet, uint8_t bytes[PACKET_HEADER_LEN])
{
    uint8_t *at = bytes;

    put(&at, MAGIC, 4);
    put(&at, packet->kind, 1);
    put(&at, packet->session, 8);
    put(&at, packet->token, 8);
    put(&at, packet->slot_count, 2);
    put(&at, packet->max_mbit, 2);
    put(&at, packet->seq, 5);
    put(&at, (uint64_t)packet->sent_us, 4);
    put(&at, packet->round, 4);
    put(&at, packet->probe_count, 4);
    put(&at, packet->feedback.round, 4);
    put(&at, packet->feedback.kbit, 4);
    put(&at, packet->slot_idx, 2);
    put(&at, packet->slot.state, 1);
    put(&at, packet->slot.busy_us, 4);
    put(&at, packet->slot.busy_bytes, 4);
    put(&at, packet->slot.probes_sent, 2);
    put(&at, packet->slot.probes_received, 2);
    put(&at, packet->slot.has_delay, 1);
    put(&at, (uint32_t)packet->slot.delay_us, 4);
    put(&at, packet->slot.admitted_kbit, 4);
    assert(at == bytes + PACKET_HEADER_LEN);
}

static uint64_t take(const uint8_t **at, int len)
{
    uint64_t value = 0;

    for (int i = 0; i < len; i++)
        value = value << 8 | *(*at)++;
    return value;
}

static bool is_valid(const struct packet *packet)
{
    const bool has_length = packet->slot_count > 0 && packet->slot_count <= SLOTS_MAX;
    const bool has_rate = packet->max_mbit > 0 && packet->max_mbit <= RECORD_MBIT_MAX;
    const bool has_slot = packet->slot_idx <= SLOTS_MAX && packet->slot.state <= SLOT_DROPPED &&
                          packet->slot.busy_us <= SLOT_US;

    return packet->kind <= PACKET_PROBE && has_length && has_rate && has_slot;
}

bool packet_decode(struct packet *out, const uint8_t *bytes, size_t len)
{
    const uint8_t *at = bytes;
    struct packet packet;

    if (len < PACKET_LEN_MIN || len > PACKET_LEN_MAX || take(&at, 4) != MAGIC)
        return false;
    packet.kind = (enum packet_kind)take(&at, 1);
    packet.session = take(&at, 8);
    packet.token = take(&at, 8);
    packet.slot_count = (uint16_t)take(&at, 2);
    packet.max_mbit = (uint16_t)take(&at, 2);
    packet.seq = take(&at, 5);
    packet.sent_us = (int64_t)take(&at, 4);
    packet.round = (uint32_t)take(&at, 4);
    packet.probe_count = (uint32_t)take(&at, 4);
    packet.feedback.round = (uint32_t)take(&at, 4);
    packet.feedback.kbit = (uint32_t)take(&at, 4);
    packet.slot_idx = (uint16_t)take(&at, 2);
    packet.slot.state = (enum slot_state)take(&at, 1);
    packet.slot.busy_us = (uint32_t)take(&at, 4);
    packet.slot.busy_bytes = (uint32_t)take(&at, 4);
    packet.slot.probes_sent = (uint16_t)take(&at, 2);
    packet.slot.probes_received = (uint16_t)take(&at, 2);
    packet.slot.has_delay = take(&at, 1) != 0;
    packet.slot.delay_us = (int32_t)take(&at, 4);
    assert(at == bytes + PACKET_LEN_MIN);
    packet.slot.admitted_kbit = len >= PACKET_HEADER_LEN ? (uint32_t)take(&at, 4) : 0;
    if (!is_valid(&packet))
        return false;
    *out = packet;
    return true;
}
