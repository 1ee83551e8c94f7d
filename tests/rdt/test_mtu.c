/* SPDX-License-Identifier: MIT */
#include "rdt/core/conn/mtu.h"

#include "suite.h"

static const uint64_t ms = 1000000;
static const uint64_t wait = 20000000; /* how long an answer takes at most */

/* A path and the one side that looks for what it carries. */
struct road {
    struct mtu mtu;
    uint32_t carries;
    uint64_t now;
    uint64_t seq;
    uint32_t probes;
};

static struct road road_of(uint32_t carries, uint32_t most)
{
    struct road road = {.carries = carries, .now = 1000 * ms};

    mtu_init(&road.mtu, &(struct mtu_config){.first = MTU_BASE, .most = most});
    return road;
}

/* Sends the probe that is due, if one is.  false: none. */
static bool probe(struct road *road)
{
    const uint32_t bytes = mtu_next_probe(&road->mtu, road->now, wait);
    const uint64_t seq = road->seq;

    if (bytes == 0)
        return false;
    ck_assert_uint_gt(bytes, road->mtu.size);
    ck_assert_uint_le(bytes, road->mtu.most);
    mtu_on_probe_sent(&road->mtu, road->seq++, road->now);
    road->probes++;
    if (bytes <= road->carries)
        mtu_on_range(&road->mtu, seq, seq);
    return true;
}

/* Until the search is over. */
static void search(struct road *road)
{
    do {
        while (probe(road))
            ck_assert_uint_lt(road->probes, 200);
        road->now += wait;
    } while (road->mtu.is_searching);
}

/* A burst of so many packets of this size, all lost. */
static bool lose(struct road *road, uint32_t bytes, unsigned count)
{
    const uint64_t first = road->seq;
    bool fell = false;

    road->seq += count + 1; /* and a small one that arrives */
    for (unsigned i = 0; i < count; i++)
        fell = mtu_on_lost(&road->mtu, first + i, bytes, road->seq) || fell;
    mtu_on_acked(&road->mtu, 100);
    return fell;
}

START_TEST(mtu__largest_is_tried_first)
{
    static const uint32_t carries[] = {65507, 8972, 1472, 1201};

    for (size_t i = 0; i < sizeof carries / sizeof carries[0]; i++) {
        struct road road = road_of(carries[i], carries[i]);

        search(&road);
        ck_assert_uint_eq(road.mtu.size, carries[i]);
        ck_assert_uint_eq(road.probes, 1);
    }
}
END_TEST

START_TEST(mtu__sizes_of_networks_are_found)
{
    static const uint32_t carries[] = {1200, 1232, 1252, 1272, 1372, 1392, 1422, 1432,
                                       1452, 1464, 1472, 4068, 8868, 8952, 8972, 65488};

    for (size_t i = 0; i < sizeof carries / sizeof carries[0]; i++) {
        struct road road = road_of(carries[i], 65507);

        search(&road);
        ck_assert_uint_eq(road.mtu.size, carries[i]);
        ck_assert_uint_le(road.probes, 18); /* at most five sizes too large, three probes each */
    }
}
END_TEST

START_TEST(mtu__other_sizes_are_found_nearly)
{
    for (uint32_t carries = 1200; carries <= 1500; carries++) {
        struct road road = road_of(carries, 65507);

        search(&road);
        ck_assert_uint_le(road.mtu.size, carries);
        ck_assert_uint_ge(road.mtu.size + 60, carries);
    }
}
END_TEST

/* What has no room on its way now is no reason to stay small. */
START_TEST(mtu__what_is_too_large_for_now_is_left_out)
{
    struct road road = road_of(8972, 65507);

    while (mtu_next_probe(&road.mtu, road.now, wait) > 30000)
        mtu_postpone(&road.mtu);
    for (; road.now < 5000 * ms; road.now += wait)
        probe(&road);
    ck_assert_uint_eq(road.mtu.size, 8972);
}
END_TEST

START_TEST(mtu__one_probe_is_under_way_and_waits_longer_each_time)
{
    struct road road = road_of(1200, 9000);

    ck_assert(probe(&road));
    ck_assert(!probe(&road));
    road.now += wait - 1;
    ck_assert(!probe(&road));
    road.now++;
    ck_assert(probe(&road));
    road.now += 2 * wait - 1;
    ck_assert(!probe(&road));
    road.now++;
    ck_assert(probe(&road));
    ck_assert_uint_eq(road.mtu.candidate, 9000);
    road.now += 4 * wait;
    ck_assert(probe(&road));
    ck_assert_uint_lt(road.mtu.candidate, 9000);
}
END_TEST

START_TEST(mtu__answer_to_any_of_the_probes_counts)
{
    struct road road = road_of(0, 9000);

    probe(&road);
    road.now += wait;
    probe(&road);
    mtu_on_range(&road.mtu, 0, 0);
    ck_assert_uint_eq(road.mtu.size, 9000);
}
END_TEST

START_TEST(mtu__ranges_beside_the_probe_say_nothing)
{
    struct road road = road_of(0, 9000);

    road.seq = 7;
    probe(&road);
    mtu_on_range(&road.mtu, 0, 6);
    mtu_on_range(&road.mtu, 8, 100);
    ck_assert_uint_eq(road.mtu.size, MTU_BASE);
    mtu_on_range(&road.mtu, 0, 100);
    ck_assert_uint_eq(road.mtu.size, 9000);
}
END_TEST

/* A path that takes more than it did is found, later and later. */
START_TEST(mtu__searches_again)
{
    struct road road = road_of(1472, 9000);
    uint64_t wait_ns = 10000 * ms;

    for (int i = 0; i < 10; i++) {
        uint64_t over;

        search(&road);
        ck_assert_uint_eq(road.mtu.size, 1472);
        over = road.now - wait;
        road.now = over + wait_ns - ms;
        ck_assert(!probe(&road));
        road.now = over + wait_ns;
        if (wait_ns < 640000 * ms)
            wait_ns *= 2;
        road.probes = 0;
    }
    road.carries = 9000;
    search(&road);
    ck_assert_uint_eq(road.mtu.size, 9000);
}
END_TEST

START_TEST(mtu__fixed_is_fixed)
{
    struct mtu mtu;

    mtu_init(&mtu, &(struct mtu_config){.first = 1200, .most = 9000, .is_fixed = true});
    ck_assert_uint_eq(mtu.size, 9000);
    ck_assert_uint_eq(mtu_next_probe(&mtu, ms, wait), 0);
    for (unsigned i = 0; i < 100; i++)
        ck_assert(!mtu_on_lost(&mtu, i, 9000, i + 1));
    mtu_on_route(&mtu, 1500);
    mtu_on_moved(&mtu);
    mtu_begin_at(&mtu, 548);
    ck_assert_uint_eq(mtu.size, 9000);
    ck_assert_uint_eq(mtu_careful(&mtu, 9), 9000);
    mtu_limit(&mtu, 4000); /* but never more than the peer takes */
    ck_assert_uint_eq(mtu.size, 4000);
}
END_TEST

START_TEST(mtu__starts_within_the_limits)
{
    struct mtu mtu;

    mtu_init(&mtu, &(struct mtu_config){.first = 1200, .most = 600});
    ck_assert_uint_eq(mtu.size, 600);
    mtu_init(&mtu, &(struct mtu_config){.first = 65507, .most = 65507});
    ck_assert_uint_eq(mtu.size, 65507);
    mtu_limit(&mtu, 1452);
    ck_assert_uint_eq(mtu.size, 1452);
    ck_assert_uint_eq(mtu_next_probe(&mtu, ms, wait), 0);
    mtu_begin_at(&mtu, 548);
    ck_assert_uint_eq(mtu.size, 548);
    ck_assert_uint_eq(mtu_next_probe(&mtu, ms, wait), 1452);
}
END_TEST

/* ---------- down ---------- */

static struct road road_at(uint32_t size)
{
    struct road road = road_of(size, size);

    search(&road);
    ck_assert_uint_eq(road.mtu.size, size);
    return road;
}

START_TEST(mtu__T62_three_bursts_without_any_are_a_black_hole)
{
    struct road road = road_at(1472);

    ck_assert(!lose(&road, 1472, 20));
    ck_assert(!lose(&road, 1472, 20));
    ck_assert(lose(&road, 1472, 20));
    ck_assert_uint_eq(road.mtu.size, MTU_BASE);
    road.carries = 1272;
    search(&road);
    ck_assert_uint_eq(road.mtu.size, 1272);
}
END_TEST

START_TEST(mtu__T61_one_large_packet_that_arrives_clears_it)
{
    struct road road = road_at(1472);

    for (int i = 0; i < 1000; i++) {
        ck_assert(!lose(&road, 1472, 50));
        ck_assert(!lose(&road, 1472, 50));
        mtu_on_acked(&road.mtu, 1472);
    }
    ck_assert_uint_eq(road.mtu.size, 1472);
}
END_TEST

START_TEST(mtu__T61_what_left_before_a_burst_was_noticed_belongs_to_it)
{
    struct road road = road_at(1472);

    /* A hundred losses that trickle in, of a flight that left at once. */
    for (unsigned i = 0; i < 100; i++)
        ck_assert(!mtu_on_lost(&road.mtu, road.seq + i, 1472, road.seq + 100));
    ck_assert_uint_eq(road.mtu.bursts, 1);
}
END_TEST

START_TEST(mtu__T61_few_packets_are_not_enough)
{
    struct road road = road_at(1472);

    for (int i = 0; i < MTU_SUSPECTS - 1; i++)
        ck_assert(!lose(&road, 1472, 1));
    ck_assert(lose(&road, 1472, 1));
}
END_TEST

START_TEST(mtu__small_losses_say_nothing)
{
    struct road road = road_at(1472);

    for (int i = 0; i < 10; i++)
        ck_assert(!lose(&road, MTU_BASE, 20));
    ck_assert_uint_eq(road.mtu.bursts, 0);
}
END_TEST

/* The program never fills a datagram, and yet its messages are too large now. */
START_TEST(mtu__T62_messages_smaller_than_the_size_may_be_too_large)
{
    struct road road = road_at(1472);

    lose(&road, 1400, 5);
    lose(&road, 1400, 5);
    mtu_on_acked(&road.mtu, 1300);
    ck_assert(lose(&road, 1400, 5));
    ck_assert_uint_eq(road.mtu.size, MTU_BASE);
}
END_TEST

/* A burst that lost only a smaller one, too, proves no more than that. */
START_TEST(mtu__smallest_burst_counts)
{
    struct road road = road_at(9000);

    lose(&road, 9000, 5);
    lose(&road, 1300, 1);
    lose(&road, 9000, 1);
    ck_assert_uint_eq(road.mtu.suspect_size, 1300);
    mtu_on_acked(&road.mtu, 1300);
    ck_assert_uint_eq(road.mtu.bursts, 0);
    ck_assert_uint_eq(road.mtu.size, 9000);
}
END_TEST

START_TEST(mtu__falls_twice_on_the_narrowest_paths)
{
    struct road road = road_at(1472);

    for (int i = 0; i < 3; i++)
        lose(&road, 1472, 10);
    ck_assert_uint_eq(road.mtu.size, MTU_BASE);
    ck_assert(!lose(&road, 1472, 10)); /* they were under way when it fell */
    ck_assert_uint_eq(road.mtu.bursts, 0);
    for (int i = 0; i < 3; i++)
        lose(&road, MTU_BASE, 10);
    ck_assert_uint_eq(road.mtu.size, MTU_LEAST);
    for (int i = 0; i < 9; i++)
        lose(&road, MTU_LEAST, 10);
    ck_assert_uint_eq(road.mtu.size, MTU_LEAST);
}
END_TEST

START_TEST(mtu__second_packet_of_a_timeout_is_smaller_when_in_doubt)
{
    struct road road = road_at(1472);

    ck_assert_uint_eq(mtu_careful(&road.mtu, 1), 1472);
    ck_assert_uint_eq(mtu_careful(&road.mtu, 2), MTU_BASE);
    ck_assert_uint_eq(mtu_careful(&road.mtu, 3), MTU_LEAST);
    lose(&road, 1472, 2);
    ck_assert_uint_eq(mtu_careful(&road.mtu, 1), MTU_BASE);
}
END_TEST

/* ---------- hints ---------- */

START_TEST(mtu__route_shortens_the_search)
{
    struct road road = road_of(1472, 65507);

    probe(&road);
    mtu_on_route(&road.mtu, 1472);
    ck_assert(probe(&road));
    ck_assert_uint_eq(road.mtu.size, 1472);
    ck_assert(!probe(&road));
    mtu_on_route(&road.mtu, 1472); /* said again, late */
    ck_assert(!probe(&road));
    ck_assert_uint_eq(road.probes, 2);
}
END_TEST

START_TEST(mtu__route_that_became_narrow_is_believed_at_once)
{
    struct road road = road_at(8972);

    mtu_on_route(&road.mtu, 1472);
    ck_assert_uint_eq(road.mtu.size, 1472);
    ck_assert(!probe(&road));
    mtu_on_route(&road.mtu, 20);
    ck_assert_uint_eq(road.mtu.size, MTU_LEAST);
}
END_TEST

START_TEST(mtu__elsewhere_begins_anew)
{
    struct road road = road_at(8972);

    mtu_on_moved(&road.mtu);
    ck_assert_uint_eq(road.mtu.size, MTU_BASE);
    search(&road);
    ck_assert_uint_eq(road.mtu.size, 8972);
    ck_assert_uint_eq(road.probes, 2);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        mtu__largest_is_tried_first,
        mtu__sizes_of_networks_are_found,
        mtu__other_sizes_are_found_nearly,
        mtu__what_is_too_large_for_now_is_left_out,
        mtu__one_probe_is_under_way_and_waits_longer_each_time,
        mtu__answer_to_any_of_the_probes_counts,
        mtu__ranges_beside_the_probe_say_nothing,
        mtu__searches_again,
        mtu__fixed_is_fixed,
        mtu__starts_within_the_limits,
        mtu__T62_three_bursts_without_any_are_a_black_hole,
        mtu__T61_one_large_packet_that_arrives_clears_it,
        mtu__T61_what_left_before_a_burst_was_noticed_belongs_to_it,
        mtu__T61_few_packets_are_not_enough,
        mtu__small_losses_say_nothing,
        mtu__T62_messages_smaller_than_the_size_may_be_too_large,
        mtu__smallest_burst_counts,
        mtu__falls_twice_on_the_narrowest_paths,
        mtu__second_packet_of_a_timeout_is_smaller_when_in_doubt,
        mtu__route_shortens_the_search,
        mtu__route_that_became_narrow_is_believed_at_once,
        mtu__elsewhere_begins_anew,
    };

    return SUITE_MAIN(argc, argv, "mtu", tests);
}
