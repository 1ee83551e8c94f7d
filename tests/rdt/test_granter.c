/* SPDX-License-Identifier: MIT */
#include "rdt/core/flow/granter.h"
#include "suite.h"

enum {
    SLOTS = 64,
    BUFFER = 262144,
    BUDGET = BUFFER / 2,
    LARGE_BUFFER = 4 << 20,
    NEAR_NS = 50 * 1000,
    FAR_NS = 40 * 1000 * 1000,
};

static struct granter g;
static struct grantee grantees[SLOTS];
static uint32_t told[SLOTS]; /* what each peer goes by */

static void open_with(uint32_t count, uint64_t buffer)
{
    granter_init(&g, grantees, SLOTS, buffer);
    for (uint32_t slot = 0; slot < count; slot++) {
        granter_add(&g, slot);
        granter_open(&g, slot);
        told[slot] = granter_share(&g, slot);
    }
}

/* What is in the buffer at worst. */
static uint64_t under_way(void)
{
    uint64_t sum = 0;

    for (uint32_t slot = 0; slot < SLOTS; slot++)
        if (grantees[slot].state != GRANTEE_NONE)
            sum += told[slot];
    return sum;
}

/* Plans, and every peer hears at once. */
static void plan(uint64_t now_ns)
{
    uint32_t slot;

    do {
        granter_plan(&g, now_ns);
        while (granter_next_changed(&g, &slot)) {
            told[slot] = granter_share(&g, slot);
            granter_known(&g, slot, told[slot]);
        }
    } while (g.is_stale);
}

static void want(uint32_t slot, uint64_t rtt_ns, uint64_t now_ns)
{
    granter_moved(&g, slot, 1, rtt_ns, now_ns);
    granter_want(&g, slot, true);
}

START_TEST(granter__first_come_get_half_of_what_is_there)
{
    open_with(3, BUFFER);
    ck_assert_uint_eq(told[0], BUDGET / 2);
    ck_assert_uint_eq(told[1], BUDGET / 4);
    ck_assert_uint_eq(told[2], BUDGET / 8);
}
END_TEST

START_TEST(granter__without_a_buffer_there_is_no_bound)
{
    open_with(2, UINT64_MAX);
    want(0, NEAR_NS, 0);
    plan(0);
    ck_assert_uint_eq(told[0], GRANTER_ALL);
    ck_assert_uint_eq(told[1], GRANTER_ALL);
}
END_TEST

START_TEST(granter__who_is_alone_gets_nearly_all)
{
    open_with(1, BUFFER);
    want(0, NEAR_NS, 0);
    plan(0);
    ck_assert_uint_eq(told[0], BUDGET);
    granter_want(&g, 0, false);
    plan(0);
    ck_assert_uint_eq(told[0], BUDGET); /* nobody else needs it */
}
END_TEST

START_TEST(granter__alone_on_a_long_path_there_is_no_bound)
{
    open_with(2, BUFFER);
    want(0, FAR_NS, 0);
    plan(0);
    ck_assert_uint_eq(told[0], GRANTER_ALL);
    granter_moved(&g, 0, 1, NEAR_NS, 1); /* it only seemed so */
    plan(1);
    ck_assert_uint_lt(told[0], BUDGET);
    granter_moved(&g, 0, 1, FAR_NS, 2);
    granter_want(&g, 0, true);
    want(1, FAR_NS, 2);
    plan(2);
    ck_assert_uint_lt(told[0], BUDGET);
    ck_assert_uint_gt(told[1], BUDGET / 4);
}
END_TEST

/* However many there are, and whatever they want. */
/* It need not ask first; but a round trip that may come from a busy machine is no path. */
START_TEST(granter__alone_on_a_long_path_the_first_share_has_no_bound)
{
    open_with(1, BUFFER);
    granter_moved(&g, 0, 1, GRANTER_PAUSE_NS - 1, 0);
    plan(0);
    ck_assert_uint_eq(told[0], BUDGET / 2);
    granter_moved(&g, 0, 1, GRANTER_PAUSE_NS, 1);
    plan(1);
    ck_assert_uint_eq(told[0], GRANTER_ALL);
    open_with(2, BUFFER);
    granter_moved(&g, 0, 1, FAR_NS, 0);
    plan(0);
    ck_assert_uint_eq(told[0], BUDGET / 2);
}
END_TEST

START_TEST(granter__all_together_stay_within_half_of_the_buffer)
{
    open_with(32, BUFFER);
    for (uint32_t slot = 0; slot < 32; slot++) {
        want(slot, NEAR_NS, slot);
        plan(slot);
    }
    ck_assert_uint_le(under_way(), BUDGET);
    ck_assert_uint_gt(under_way(), BUDGET - BUDGET / 8);
    for (uint32_t slot = 0; slot < 32; slot++)
        ck_assert_uint_ge(told[slot], GRANTER_BASE); /* for a while at least */
}
END_TEST

/* Their base shares alone add up to the budget. */
START_TEST(granter__idle_connections_do_not_starve_a_sender)
{
    open_with(SLOTS, BUFFER);
    want(SLOTS - 1, NEAR_NS, 0);
    plan(0);
    ck_assert_uint_ge(told[SLOTS - 1], BUDGET / 4);
    ck_assert_uint_le(told[SLOTS - 1], BUDGET / 2);
}
END_TEST

START_TEST(granter__with_a_large_buffer_resting_peers_keep_a_share)
{
    enum { PEERS = 10, MESSAGE_LEN = 16384 };

    open_with(PEERS, LARGE_BUFFER);
    for (uint32_t turn = 0; turn < 2 * PEERS; turn++) {
        want(turn % PEERS, NEAR_NS, turn);
        want((turn + 1) % PEERS, NEAR_NS, turn);
        plan(turn);
        ck_assert_uint_ge(told[turn % PEERS], LARGE_BUFFER / 8);
        ck_assert_uint_le(under_way(), LARGE_BUFFER / 2);
        for (uint32_t slot = 0; slot < PEERS; slot++) {
            ck_assert_uint_ge(told[slot], MESSAGE_LEN);
            granter_want(&g, slot, false);
        }
    }
}
END_TEST

/* The first one to ask leaves the others a share, which they give up as more are served. */
START_TEST(granter__resting_peers_never_cost_a_sender_its_part)
{
    enum { PEERS = 24, SERVED = 15 };

    open_with(PEERS, LARGE_BUFFER);
    for (uint32_t newest = 0; newest < SERVED; newest++) {
        want(newest, NEAR_NS, newest);
        plan(newest);
        ck_assert_uint_le(under_way(), LARGE_BUFFER / 2);
        for (uint32_t slot = 0; slot <= newest; slot++)
            ck_assert_uint_ge(told[slot], GRANTER_PART);
    }
}
END_TEST

START_TEST(granter__everybody_has_a_turn)
{
    bool had[32] = {false};
    uint64_t now_ns = 1;

    open_with(32, BUFFER);
    for (uint32_t slot = 0; slot < 32; slot++)
        want(slot, NEAR_NS, now_ns);
    plan(now_ns);
    for (unsigned step = 0; step < 2000; step++) {
        now_ns += 10000;
        for (uint32_t slot = 0; slot < 32; slot++) {
            had[slot] = had[slot] || told[slot] >= GRANTER_PART_MIN;
            granter_moved(&g, slot, told[slot], NEAR_NS, now_ns);
        }
        plan(now_ns);
        ck_assert_uint_le(under_way(), BUDGET);
    }
    for (uint32_t slot = 0; slot < 32; slot++)
        ck_assert_msg(had[slot], "slot %u never had a turn", slot);
}
END_TEST

/* Until a peer is known to have heard that it has less, what it had is given to nobody. */
START_TEST(granter__a_lowered_share_counts_until_it_is_known)
{
    uint32_t slot;

    open_with(2, BUFFER);
    want(0, NEAR_NS, 0);
    plan(0);
    ck_assert_uint_gt(told[0], BUDGET / 2);
    granter_want(&g, 0, false);
    want(1, NEAR_NS, 1);
    granter_plan(&g, 1);
    ck_assert_uint_lt(granter_share(&g, 0), told[0]);
    ck_assert_uint_le(told[0] + granter_share(&g, 1), BUDGET + GRANTER_BASE);
    while (granter_next_changed(&g, &slot))
        continue;
    granter_known(&g, 0, granter_share(&g, 0));
    granter_plan(&g, 2);
    ck_assert_uint_gt(granter_share(&g, 1), BUDGET / 2);
}
END_TEST

/* But not for ever: it may be gone. */
START_TEST(granter__a_lowered_share_is_forgotten_in_time)
{
    const uint64_t later = 1 + GRANTER_SILENCE_NS + GRANTER_SILENCE_RTTS * NEAR_NS;

    open_with(2, BUFFER);
    want(0, NEAR_NS, 0);
    plan(0);
    granter_want(&g, 0, false);
    want(1, NEAR_NS, 1);
    granter_plan(&g, 1);
    want(1, NEAR_NS, later - 1);
    g.is_stale = true;
    granter_plan(&g, later - 1);
    ck_assert_uint_le(told[0] + granter_share(&g, 1), BUDGET + GRANTER_BASE);
    g.is_stale = true;
    granter_plan(&g, later);
    ck_assert_uint_gt(granter_share(&g, 1), BUDGET / 2);
}
END_TEST

/* A small message of one that waits passes; who has much more gets nothing until its turn, and the
 * little when it wants no more. */
START_TEST(granter__who_waits_long_has_nothing)
{
    open_with(32, BUFFER);
    for (uint32_t slot = 0; slot < 32; slot++)
        want(slot, NEAR_NS, 1);
    plan(1);
    ck_assert_uint_eq(told[31], GRANTER_BASE);
    granter_moved(&g, 31, GRANTER_PATIENCE - 2, NEAR_NS, 2);
    plan(2);
    ck_assert_uint_eq(told[31], GRANTER_BASE);
    granter_moved(&g, 31, 2, NEAR_NS, 3);
    plan(3);
    ck_assert_uint_eq(told[31], 0);
    granter_want(&g, 31, false);
    plan(4);
    ck_assert_uint_eq(told[31], GRANTER_BASE);
}
END_TEST

START_TEST(granter__the_share_of_who_ends_or_is_silent_comes_back)
{
    const uint64_t later = 1 + GRANTER_SILENCE_NS + GRANTER_SILENCE_RTTS * NEAR_NS;

    open_with(6, 65536); /* room for one or two at a time */
    for (uint32_t slot = 0; slot < 6; slot++)
        want(slot, NEAR_NS, 1);
    plan(1);
    ck_assert_uint_gt(told[0], GRANTER_BASE);
    ck_assert_uint_eq(told[5], GRANTER_BASE);
    granter_moved(&g, 5, 1, NEAR_NS, later);
    plan(later);
    ck_assert_uint_eq(told[0], GRANTER_BASE); /* silent for so long */
    for (uint32_t slot = 0; slot < 5; slot++)
        granter_remove(&g, slot);
    plan(later);
    ck_assert_uint_gt(told[5], GRANTER_BASE);
    granter_remove(&g, 5);
    ck_assert_uint_eq(g.held, 0);
}
END_TEST

/* Nor does it help to say little, and to seem to be far away. */
START_TEST(granter__who_dawdles_makes_room_for_others)
{
    const uint64_t rtt_ns = 10ull * 1000 * 1000 * 1000;
    bool had[6] = {false};

    open_with(6, 65536);
    for (uint32_t slot = 0; slot < 6; slot++)
        want(slot, rtt_ns, 1);
    for (uint64_t now_ns = 1; now_ns < 20 * (uint64_t)GRANTER_TURN_NS; now_ns += 10000000) {
        plan(now_ns);
        for (uint32_t slot = 0; slot < 6; slot++) {
            had[slot] = had[slot] || grantees[slot].state == GRANTEE_SERVED;
            granter_moved(&g, slot, 1, rtt_ns, now_ns);
        }
    }
    for (uint32_t slot = 0; slot < 6; slot++)
        ck_assert_msg(had[slot], "slot %u never had a turn", slot);
}
END_TEST

/* Who only forges addresses gets no further than granter_add. */
START_TEST(granter__what_is_not_open_takes_nothing_from_others)
{
    open_with(1, BUFFER);
    for (uint32_t slot = 1; slot < 20; slot++)
        granter_add(&g, slot);
    want(0, NEAR_NS, 0);
    plan(0);
    ck_assert_uint_eq(told[0], BUDGET);
    for (uint32_t slot = 1; slot < 20; slot++)
        granter_remove(&g, slot);
    ck_assert_uint_eq(g.spoken, 0);
}
END_TEST

/* Beside others: what arrives in some round trips may be on the way, as long as it is no flood. */
START_TEST(granter__long_paths_have_more_than_their_part)
{
    uint64_t now_ns = FAR_NS;

    open_with(2, BUFFER);
    for (unsigned i = 0; i < 4000; i++) {
        now_ns += 1000000;
        for (uint32_t slot = 0; slot < 2; slot++) {
            granter_moved(&g, slot, 5000, FAR_NS, now_ns);
            granter_want(&g, slot, true);
        }
        plan(now_ns);
    }
    ck_assert_uint_gt(told[0], 3 * 40 * 5000);
    for (unsigned i = 0; i < 4000; i++) {
        now_ns += 10000;
        granter_moved(&g, 0, 5000, FAR_NS, now_ns);
        granter_want(&g, 0, true);
        plan(now_ns);
    }
    ck_assert_uint_le(told[0], BUDGET);
}
END_TEST

/* Two peers send `bytes` each in every 100 us, for five round trips.  Returns the time then. */
static uint64_t two_send_from_afar(uint64_t bytes)
{
    uint64_t now_ns = FAR_NS;

    while (now_ns < 6 * (uint64_t)FAR_NS) {
        now_ns += 100000;
        for (uint32_t slot = 0; slot < 2; slot++) {
            granter_moved(&g, slot, bytes, FAR_NS, now_ns);
            granter_want(&g, slot, true);
        }
        plan(now_ns);
    }
    return now_ns;
}

START_TEST(granter__a_small_buffer_does_not_limit_a_long_gigabit_path)
{
    const uint64_t bytes = 6250;

    open_with(2, 212992);
    two_send_from_afar(bytes);
    ck_assert_uint_ge(told[0], 2 * bytes * FAR_NS / 100000);
}
END_TEST

START_TEST(granter__a_resting_peer_keeps_what_its_path_holds)
{
    const uint64_t bytes = 500;

    open_with(3, BUFFER);
    const uint64_t now_ns = two_send_from_afar(bytes);

    granter_want(&g, 0, false);
    want(2, FAR_NS, now_ns);
    plan(now_ns);
    ck_assert_uint_eq(grantees[0].share, GRANTER_BASE);
    ck_assert_uint_ge(told[0], 2 * bytes * FAR_NS / 100000);
}
END_TEST

static void anything_happens(uint32_t slot, uint64_t now_ns)
{
    const bool lives = grantees[slot].state != GRANTEE_NONE;
    uint32_t changed;

    switch (rand() % 8) {
    case 0:
        if (lives && rand() % 4 == 0)
            granter_remove(&g, slot);
        else if (!lives)
            granter_add(&g, slot);
        break;
    case 1:
        if (lives && !grantees[slot].is_open)
            granter_open(&g, slot);
        break;
    case 2:
        if (lives)
            granter_known(&g, slot, granter_share(&g, slot));
        break;
    case 3:
        granter_plan(&g, now_ns);
        break;
    case 4:
        while (granter_next_changed(&g, &changed))
            ck_assert_int_ne(grantees[changed].state, GRANTEE_NONE);
        break;
    default:
        if (!lives || !grantees[slot].is_open)
            break;
        granter_moved(&g, slot, (uint64_t)(rand() % 3000), slot % 4 == 0 ? FAR_NS : NEAR_NS,
                      now_ns);
        granter_want(&g, slot, rand() % 3 > 0);
    }
}

/* Whatever happens in whatever order: the sums are right, and what peers go by is within them. */
START_TEST(granter__random_lives)
{
    uint64_t now_ns = 0;

    srand((unsigned)suite_seed(0));
    open_with(0, BUFFER);
    for (unsigned step = 0; step < 20000; step++) {
        uint64_t held = 0;
        bool is_sound = true;

        now_ns += (uint64_t)(rand() % 100000);
        anything_happens((uint32_t)rand() % SLOTS, now_ns);
        for (uint32_t i = 0; i < SLOTS; i++) {
            const struct grantee *e = &grantees[i];

            if (e->state == GRANTEE_NONE)
                continue;
            if (e->state == GRANTEE_POOR || e->state == GRANTEE_RESTING)
                is_sound = is_sound && e->share >= GRANTER_BASE;
            is_sound = is_sound && (e->share == GRANTER_ALL || e->share <= e->held);
            held += e->is_open ? e->held : 0;
        }
        ck_assert(is_sound);
        ck_assert_uint_eq(held, g.held);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        granter__first_come_get_half_of_what_is_there,
        granter__without_a_buffer_there_is_no_bound,
        granter__who_is_alone_gets_nearly_all,
        granter__alone_on_a_long_path_there_is_no_bound,
        granter__alone_on_a_long_path_the_first_share_has_no_bound,
        granter__all_together_stay_within_half_of_the_buffer,
        granter__idle_connections_do_not_starve_a_sender,
        granter__with_a_large_buffer_resting_peers_keep_a_share,
        granter__resting_peers_never_cost_a_sender_its_part,
        granter__everybody_has_a_turn,
        granter__a_lowered_share_counts_until_it_is_known,
        granter__a_lowered_share_is_forgotten_in_time,
        granter__who_waits_long_has_nothing,
        granter__the_share_of_who_ends_or_is_silent_comes_back,
        granter__who_dawdles_makes_room_for_others,
        granter__what_is_not_open_takes_nothing_from_others,
        granter__long_paths_have_more_than_their_part,
        granter__a_small_buffer_does_not_limit_a_long_gigabit_path,
        granter__a_resting_peer_keeps_what_its_path_holds,
        granter__random_lives,
    };

    return SUITE_MAIN(argc, argv, "granter", tests);
}
