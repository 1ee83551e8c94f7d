/* SPDX-License-Identifier: MIT */
/*
 * The packets of `net record`: whatever the peer sends, the replies and the rows are valid.  The
 * first byte chooses the side.  Each header follows a byte with the time since the previous one.
 */
#include "fuzz.h"

#include <tools/netem/record/session.h>

#include <assert.h>
#include <math.h>

enum { STEP_LEN = 1 + PACKET_HEADER_LEN, TICK_US = 2000 };

static void expect_valid(const struct row *row)
{
    assert(isfinite(row->rate_mbit) && row->rate_mbit >= 0);
    assert(isfinite(row->delay_ms) && row->delay_ms >= 0);
    assert(row->loss_percent >= 0 && row->loss_percent <= 100);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static struct session session;
    static struct rows rows;
    const struct session_config config = {
        .is_client = len > 0 && bytes[0] & 1, .slot_count = 50, .max_mbit = 10, .overhead_len = 28};
    int64_t now_us = 0;

    session_init(&session, &config);
    for (size_t at = 1; at + STEP_LEN <= len; at += STEP_LEN) {
        uint8_t reply[PACKET_HEADER_LEN];
        struct packet packet;

        now_us += (int64_t)bytes[at] * TICK_US;
        if (packet_decode(&packet, bytes + at + 1, PACKET_HEADER_LEN))
            session_on_packet(&session, &packet, PACKET_LEN_MAX, now_us);
        const size_t reply_len = session_next(&session, now_us, &packet);

        packet_encode(&packet, reply);
        const bool is_valid = reply_len == 0 || packet_decode(&packet, reply, reply_len);

        assert(is_valid);
        assert(session.sender.load_mbit <= config.max_mbit);
    }
    if (!config.is_client || !session_finish(&session, &rows))
        return 0;
    for (int i = 0; i < rows.count; i++) {
        expect_valid(&rows.up[i]);
        expect_valid(&rows.down[i]);
    }
    return 0;
}
