/* SPDX-License-Identifier: MIT */
/*
 * Marks that a queue can change; see ecn.h.
 */
#include "ecn.h"

static void begin_test(struct ecn *ecn, uint64_t next_seq)
{
    ecn->state = ECN_TESTING;
    ecn->test_from_seq = next_seq;
    ecn->tested = 0;
    ecn->tested_lost = 0;
}

void ecn_init(struct ecn *ecn, bool is_wanted)
{
    *ecn = (struct ecn){.is_wanted = is_wanted};
    if (is_wanted)
        begin_test(ecn, 0);
}

void ecn_on_received(struct ecn *ecn, uint8_t bits)
{
    ecn->received.ect0 += bits == ECN_ECT0;
    ecn->received.ce += bits == ECN_CE;
}

uint8_t ecn_begin_train(struct ecn *ecn)
{
    if (ecn->state == ECN_TESTING && ecn->tested >= ECN_TESTS)
        ecn->state = ECN_WAITING;
    ecn->is_marking = ecn->state == ECN_TESTING || ecn->state == ECN_CAPABLE;
    return ecn->is_marking ? ECN_ECT0 : 0;
}

void ecn_end_train(struct ecn *ecn)
{
    ecn->is_marking = false;
}

bool ecn_on_sent(struct ecn *ecn, bool is_tracked)
{
    if (!ecn->is_marking)
        return false;
    ecn->sent++;
    ecn->tested += is_tracked && ecn->state == ECN_TESTING;
    return true;
}

void ecn_on_acked(struct ecn *ecn, uint64_t seq)
{
    ecn->acked += seq >= ecn->test_from_seq;
}

/* Not before the other, in numbers that begin again at 2^32. */
static bool is_ahead(uint32_t later, uint32_t earlier)
{
    return later - earlier <= UINT32_MAX / 2;
}

uint32_t ecn_on_ack(struct ecn *ecn, struct ecn_counts counts, bool is_newest, uint64_t next_seq)
{
    const uint32_t acked = ecn->acked;
    const uint32_t ce = counts.ce - ecn->known.ce;
    const uint32_t counted = counts.ect0 - ecn->known.ect0 + ce;

    ecn->acked = 0;
    if (!is_newest)
        return 0; /* overtaken: what it counts is not all */
    if (ecn->state == ECN_PAUSED)
        begin_test(ecn, next_seq);
    if (!is_ahead(counts.ect0, ecn->known.ect0) || !is_ahead(counts.ce, ecn->known.ce) ||
        !is_ahead(ecn->sent, counts.ect0 + counts.ce) || counted < acked) {
        ecn->state = ECN_OFF;
    } else if (acked > 0 && ecn->state != ECN_OFF) {
        ecn->state = ECN_CAPABLE;
    }
    ecn->known = counts;
    return ecn->state == ECN_CAPABLE ? ce : 0;
}

void ecn_on_lost(struct ecn *ecn, uint64_t seq)
{
    if (seq < ecn->test_from_seq)
        return;
    ecn->tested_lost++;
    if (ecn->state == ECN_WAITING && ecn->tested_lost >= ecn->tested)
        ecn->state = ECN_OFF;
}

void ecn_on_pto(struct ecn *ecn, bool is_persistent)
{
    if (ecn->state == ECN_TESTING && ecn->tested > 0)
        ecn->state = ECN_WAITING;
    else if (ecn->state == ECN_CAPABLE && is_persistent)
        ecn->state = ECN_PAUSED;
}

void ecn_on_path_changed(struct ecn *ecn, uint64_t next_seq)
{
    if (ecn->is_wanted)
        begin_test(ecn, next_seq);
}
