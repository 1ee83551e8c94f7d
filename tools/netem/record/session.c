/* SPDX-License-Identifier: MIT */
#include "session.h"

#include <string.h>

enum { LINGER_US = 3 * US_PER_S }; /* for the last slots to reach the client */

void session_init(struct session *session, const struct session_config *config)
{
    memset(session, 0, sizeof *session);
    session->config = *config;
    sender_init(&session->sender, config->max_mbit, config->overhead_len);
}

static int least(int a, int b)
{
    return a < b ? a : b;
}

static int64_t end_us(const struct session *session)
{
    return (int64_t)session->config.slot_count * SLOT_US;
}

static void on_report(struct session *session, const struct packet *packet)
{
    if (packet->slot_idx == SLOTS_MAX)
        return;
    session->reported[packet->slot_idx] = packet->slot;
    session->is_reported[packet->slot_idx] = true;
    while (session->reported_count < SLOTS_MAX && session->is_reported[session->reported_count])
        session->reported_count++;
}

void session_on_packet(struct session *session, const struct packet *packet, size_t len,
                       int64_t now_us)
{
    struct session_config *config = &session->config;

    if (packet->kind == PACKET_HELLO || packet->kind == PACKET_CHALLENGE)
        return;
    if (packet->kind == PACKET_BYE) {
        session->has_peer_left = true;
        return;
    }
    config->slot_count = (uint16_t)least(config->slot_count, packet->slot_count);
    meter_on_packet(&session->meter, packet, len + config->overhead_len, now_us);
    if (now_us < end_us(session)) /* Without feedback, no further round begins. */
        sender_on_feedback(&session->sender, &packet->feedback, now_us);
    if (config->is_client)
        on_report(session, packet);
    else if (packet->slot_idx > session->reported_count)
        session->reported_count = packet->slot_idx;
}

/* The slots that the client lacks take turns. */
static void add_report(struct session *session, struct packet *out)
{
    const int final_count = meter_final_count(&session->meter);

    if (session->report_idx < session->reported_count || session->report_idx >= final_count)
        session->report_idx = session->reported_count;
    if (session->report_idx >= final_count)
        return;
    out->slot_idx = (uint16_t)session->report_idx;
    out->slot = session->meter.slots[session->report_idx++];
}

size_t session_next(struct session *session, int64_t now_us, struct packet *out)
{
    *out = (struct packet){.slot_count = session->config.slot_count,
                           .max_mbit = session->config.max_mbit,
                           .feedback = session->meter.feedback,
                           .slot_idx = SLOTS_MAX};
    const size_t len = sender_next(&session->sender, now_us, out);

    if (session->config.is_client)
        out->slot_idx = (uint16_t)session->reported_count;
    else if (len > 0)
        add_report(session, out);
    return len;
}

void session_stop(struct session *session, int64_t now_us)
{
    if (now_us < end_us(session))
        session->config.slot_count = (uint16_t)(now_us / SLOT_US + 1);
}

static int complete_count(const struct session *session)
{
    return least(session->reported_count, meter_final_count(&session->meter));
}

bool session_is_over(const struct session *session, int64_t now_us)
{
    const bool has_result =
        session->config.is_client && complete_count(session) >= session->config.slot_count;

    return has_result || session->has_peer_left || now_us >= end_us(session) + LINGER_US;
}

bool session_finish(struct session *session, struct rows *out)
{
    const int count = session->config.slot_count;

    for (int idx = 0; idx < count; idx++) {
        if (!session->is_reported[idx])
            session->reported[idx].state = SLOT_DROPPED;
        if (idx > meter_final_count(&session->meter))
            session->meter.slots[idx].state = SLOT_DROPPED;
    }
    return rows_estimate(out, session->reported, session->meter.slots, count);
}
