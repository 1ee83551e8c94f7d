/* SPDX-License-Identifier: MIT */
#include "tools/netem/history.h"
#include "tools/netem/medium.h"
#include "tools/netem/settings.h"

#include "tests/rdt/suite.h"

#include <check.h>
#include <string.h>

enum { PACKET = 1250, FAST_BPS = 10000000, FAST_NS = 1000000, LIMIT = 4 * PACKET };

static const uint64_t ms = 1000000;

static void put(struct medium_queue *queue, int count, uint64_t now_ns)
{
    static uint8_t bytes[PACKET];

    for (int i = 0; i < count; i++)
        medium_put(queue, &(struct rdt_arrival){.bytes = bytes, .len = PACKET}, now_ns);
}

static void expect(struct medium *medium, const struct medium_queue *queue, uint64_t at_ns)
{
    struct rdt_arrival packet;

    ck_assert_uint_eq(medium_deadline(medium), at_ns);
    ck_assert_ptr_null(medium_next(medium, at_ns - 1, &packet));
    ck_assert_ptr_eq(medium_next(medium, at_ns, &packet), queue);
    ck_assert_uint_eq(packet.len, PACKET);
}

START_TEST(medium__queues_take_turns_at_their_own_rates)
{
    struct medium medium = {.count = 0};
    struct medium_queue *fast = medium_add(&medium, FAST_BPS, LIMIT);
    struct medium_queue *slow = medium_add(&medium, FAST_BPS / 10, LIMIT);

    put(fast, 3, 0);
    put(slow, 2, 0);
    expect(&medium, slow, 10 * ms);
    expect(&medium, fast, 11 * ms);
    expect(&medium, slow, 21 * ms);
    expect(&medium, fast, 22 * ms);
    expect(&medium, fast, 23 * ms);
    ck_assert_uint_eq(medium_deadline(&medium), UINT64_MAX);
    medium_close(&medium);
}
END_TEST

START_TEST(medium__does_not_idle_for_a_later_packet_or_save_idle_time)
{
    struct medium medium = {.count = 0};
    struct medium_queue *early = medium_add(&medium, FAST_BPS, LIMIT);
    struct medium_queue *late = medium_add(&medium, FAST_BPS, LIMIT);

    put(early, 2, 0);
    put(late, 1, 50 * ms);
    expect(&medium, early, FAST_NS);
    expect(&medium, early, 2 * ms);
    expect(&medium, late, 50 * ms + FAST_NS);
    medium_close(&medium);
}
END_TEST

START_TEST(medium__a_full_queue_drops_only_its_own_packets)
{
    struct medium medium = {.count = 0};
    struct medium_queue *full = medium_add(&medium, FAST_BPS, LIMIT);
    struct medium_queue *other = medium_add(&medium, FAST_BPS, LIMIT);

    put(full, 6, 0);
    put(other, 1, 0);
    ck_assert_uint_eq(full->dropped, 2);
    ck_assert_uint_eq(other->dropped, 0);
    medium_close(&medium);
}
END_TEST

START_TEST(settings__outages_happen_once_or_periodically)
{
    static const struct {
        uint64_t at_ms;
        bool is_out;
    } times[] = {{999, false},   {1000, true},   {1499, true},   {1500, false}, {12000, true},
                 {16000, false}, {17000, false}, {27999, false}, {28000, true}, {47999, true}};
    struct settings settings;
    char why[256];

    ck_assert(settings_parse(&settings,
                             "rate=2mbit,outage=1s:500ms+12s:4s:16s,medium=shared,loss=1%",
                             rdt_link_model_load, why, sizeof why));
    ck_assert(settings.is_shared);
    ck_assert_uint_eq(settings.up.config.rate_bps, 2000000);
    ck_assert(settings.up.config.loss > 0);
    for (size_t i = 0; i < sizeof times / sizeof *times; i++)
        ck_assert_int_eq(outages_cover(&settings.outages, times[i].at_ms * ms), times[i].is_out);
}
END_TEST

START_TEST(settings__an_error_names_the_key)
{
    static const char *const texts[] = {"outage=",
                                        "outage=4s",
                                        "outage=1:2",
                                        "outage=1s:0s",
                                        "outage=-1s:1s",
                                        "outage=0s:4s:4s",
                                        "outage=0s:1s+",
                                        "outage=1e30s:1s",
                                        "outage=nans:1s",
                                        "outage=0s:1sx",
                                        "medium=air",
                                        "medium=shared",
                                        "medium=shared,rate=1mbit,ecn=8k",
                                        "medium=shared,rate=1mbit,pause=1s:2s",
                                        "medium=shared,rate=1mbit,down.delay=1ms",
                                        "down.mtu=1400"};
    struct settings settings;
    char why[256];

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        ck_assert_msg(!settings_parse(&settings, texts[i], rdt_link_model_load, why, sizeof why),
                      "%s", texts[i]);
        ck_assert_int_eq(strncmp(why, texts[i], strlen("outage=")), 0);
    }
}
END_TEST

START_TEST(history__merges_bins_and_keeps_sums_and_peaks)
{
    static struct history history;

    for (uint64_t i = 0; i < UINT64_C(3) * HISTORY_BINS_MAX; i++)
        history_add(&history, &(struct history_bin){1, i == 0 ? UINT64_MAX : 10, i, i});
    for (uint64_t i = 0; i < HISTORY_BINS_MAX * 3 / 4; i++) {
        ck_assert_uint_eq(history.bins[i].length_ns, 4);
        ck_assert_uint_eq(history.bins[i].capacity_bytes, i == 0 ? UINT64_MAX : 40);
        ck_assert_uint_eq(history.bins[i].delivered_bytes, 16 * i + 6);
        ck_assert_uint_eq(history.bins[i].queue_delay_ns, 4 * i + 3);
    }
    ck_assert_uint_eq(history.bins[HISTORY_BINS_MAX * 3 / 4].length_ns, 0);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        medium__queues_take_turns_at_their_own_rates,
        medium__does_not_idle_for_a_later_packet_or_save_idle_time,
        medium__a_full_queue_drops_only_its_own_packets,
        settings__outages_happen_once_or_periodically,
        settings__an_error_names_the_key,
        history__merges_bins_and_keeps_sums_and_peaks,
    };

    return SUITE_MAIN(argc, argv, "medium", tests);
}
