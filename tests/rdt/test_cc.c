/* SPDX-License-Identifier: MIT */
#include "rdt/core/cc/cc.h"

#include "flow.h"
#include "suite.h"

static const uint64_t ms = 1000000;

enum { DATAGRAM = 1452 };

/* ---------- the closed loop ---------- */

START_TEST(cc_auto__fills_a_clean_gigabit)
{
    const struct flow_config config = {
        .forward = "rate=1000mbit,delay=500us",
        .back = "delay=500us",
        .duration_ns = 1700 * ms,
        .measure_from_ns = 1300 * ms,
        .seed = suite_seed(0),
    };
    const struct flow_result r = flow_run(&config);

    ck_assert_double_ge(r.received_bps, 0.9 * flow_possible_bps(1e9));
    ck_assert_uint_eq(r.overflowed, 0);
    ck_assert_uint_lt(r.rtt_max_ns, 4 * ms);
}
END_TEST

/* The promise of the thin path: at 5 % random loss both ways at least 85 % of what is left. */
START_TEST(cc_auto__does_not_collapse_at_random_loss)
{
    const struct {
        const char *forward;
        const char *back;
        double least;
    } cases[] = {
        {"rate=1000mbit,delay=500us,loss=1%", "delay=500us,loss=1%", 0.9},
        {"rate=1000mbit,delay=500us,loss=5%", "delay=500us,loss=5%", 0.85},
        {"rate=1000mbit,delay=500us,loss=5%,burst=8", "delay=500us,loss=5%,burst=8", 0.85},
        {"rate=1000mbit,delay=500us,loss=20%", "delay=500us,loss=20%", 0.65},
        {"rate=1000mbit,delay=500us,loss=30%", "delay=500us,loss=30%", 0.45},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct flow_config config = {
            .forward = cases[i].forward,
            .back = cases[i].back,
            .duration_ns = 1800 * ms,
            .measure_from_ns = 1400 * ms,
            .seed = suite_seed(i),
        };
        const struct flow_result r = flow_run(&config);

        ck_assert_msg(r.received_bps >= cases[i].least * flow_possible_bps(1e9),
                      "%s: %.0f bytes a second", cases[i].forward, r.received_bps);
    }
}
END_TEST

/* T22: reordering is no loss. */
START_TEST(cc_auto__T22_reordering_costs_little)
{
    const struct flow_config config = {
        .forward = "rate=100mbit,delay=10ms,jitter=2ms,reorder=10%",
        .back = "delay=10ms",
        .duration_ns = 6000 * ms,
        .measure_from_ns = 3000 * ms,
        .seed = suite_seed(0),
    };
    const struct flow_result r = flow_run(&config);

    ck_assert_double_ge(r.received_bps, 0.8 * flow_possible_bps(1e8));
    ck_assert_uint_lt(r.declared_lost * 100, r.sent_packets);
    ck_assert_uint_gt(r.loss_packets, 3);
}
END_TEST

/* T33: a round trip of 40 us is filled, with and without loss; no pacing is needed for it. */
START_TEST(cc_auto__T33_tiny_round_trips_are_filled)
{
    const char *const forward[] = {"rate=10gbit,delay=20us,queue=2m",
                                   "rate=10gbit,delay=20us,queue=2m,loss=5%"};

    for (size_t i = 0; i < 2; i++) {
        const struct flow_config config = {
            .forward = forward[i],
            .back = "delay=20us",
            .duration_ns = 1060 * ms,
            .measure_from_ns = 1030 * ms,
            .seed = suite_seed(i),
        };
        const struct flow_result r = flow_run(&config);

        ck_assert_double_ge(r.received_bps, 0.8 * flow_possible_bps(1e10));
        ck_assert_uint_le(r.cwnd_bytes, 1 << 20);
    }
}
END_TEST

/* What overflows at a tiny round trip is the receiver's socket buffer: the window learns its size.
 */
START_TEST(cc_auto__backs_off_from_a_small_receive_buffer)
{
    const struct flow_config config = {
        .forward = "rate=10gbit,delay=20us,queue=200k",
        .back = "delay=20us",
        .duration_ns = 1100 * ms,
        .measure_from_ns = 1030 * ms,
        .seed = suite_seed(0),
    };
    const struct flow_result r = flow_run(&config);

    ck_assert_uint_lt(r.overflowed * 50, r.sent_packets);
    ck_assert_double_ge(r.received_bps, 0.8 * flow_possible_bps(1e10));
}
END_TEST

START_TEST(cc_auto__same_seed_same_run)
{
    const struct flow_config config = {
        .forward = "rate=100mbit,delay=2ms,loss=3%,jitter=1ms,reorder=1%,duplicate=1%",
        .back = "delay=2ms,loss=3%",
        .duration_ns = 1500 * ms,
        .measure_from_ns = 1000 * ms,
        .seed = suite_seed(0),
    };
    const struct flow_result a = flow_run(&config);
    const struct flow_result b = flow_run(&config);

    ck_assert_uint_eq(a.received_bytes, b.received_bytes);
    ck_assert_uint_eq(a.sent_packets, b.sent_packets);
    ck_assert_uint_eq(a.cwnd_bytes, b.cwnd_bytes);
    ck_assert_uint_gt(a.received_bytes, 0);
}
END_TEST

/* ---------- one step at a time ---------- */

struct hand { /* feeds ACKs by hand */
    struct cc cc;
    struct cc_ack ack;
    struct rate_sample sample;
};

static void hand_init(struct hand *h, enum rdt_cc algorithm)
{
    const struct cc_config config = {.algorithm = algorithm,
                                     .datagram_bytes = DATAGRAM,
                                     .fixed_window = 50000,
                                     .loss_permille = 20,
                                     .seed = 1};

    *h = (struct hand){.ack = {.now_ns = 1000 * ms}};
    cc_init(&h->cc, &config);
}

static uint64_t least_of(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* One ACK of `bytes`; a new round begins when `round` says so. */
static void hand_ack(struct hand *h, uint64_t rtt_ns, uint64_t bytes, uint64_t lost, bool round)
{
    h->sample = (struct rate_sample){
        .has_packet = true,
        .acked_bytes = bytes,
        .prior_delivered = round ? h->ack.delivered : 0,
        .rate_bps = 100000000,
        .interval_ns = rtt_ns,
        .send_elapsed_ns = bytes > DATAGRAM ? rtt_ns : 0,
    };
    h->ack.now_ns += rtt_ns;
    h->ack.delivered += bytes;
    h->ack.lost_bytes = lost;
    h->ack.rtt_ns = rtt_ns;
    h->ack.smoothed_rtt_ns = rtt_ns;
    h->ack.in_flight_before_bytes = h->cc.cwnd_bytes;
    h->ack.in_flight_bytes = h->cc.cwnd_bytes - least_of(h->cc.cwnd_bytes, bytes + lost);
    h->ack.sample = &h->sample;
    cc_on_ack(&h->cc, &h->ack);
}

/* T19: twenty losses of one flight, one reduction, though new rounds begin among them; and one more
 * for the flight after it. */
START_TEST(cc_lan__T19_one_reduction_in_a_flight)
{
    struct hand h;
    uint64_t before;
    int reductions = 0;

    hand_init(&h, RDT_CC_LAN);
    for (int i = 0; i < 200; i++)
        hand_ack(&h, 100000, 20 * DATAGRAM, 0, true);
    ck_assert_uint_gt(h.cc.cwnd_bytes, 500000); /* there is something to take off */
    h.ack.lost_sent_ns = h.ack.now_ns;
    for (int i = 0; i < 20; i++) {
        before = h.cc.cwnd_bytes;
        hand_ack(&h, 100000, DATAGRAM, DATAGRAM, i % 5 == 4);
        reductions += h.cc.cwnd_bytes < before;
    }
    ck_assert_int_eq(reductions, 1);
    h.ack.lost_sent_ns = h.ack.now_ns;
    before = h.cc.cwnd_bytes;
    hand_ack(&h, 100000, DATAGRAM, DATAGRAM, false);
    ck_assert_uint_lt(h.cc.cwnd_bytes, before * 9 / 10);
}
END_TEST

START_TEST(cc_auto__losses_with_a_full_queue_bound_the_window_and_spurious_ones_do_not)
{
    struct hand h;
    uint64_t before;

    hand_init(&h, RDT_CC_AUTO);
    for (int i = 0; i < 100; i++)
        hand_ack(&h, 10 * ms, 40 * DATAGRAM, 0, true);
    before = h.cc.cwnd_bytes;
    hand_ack(&h, 30 * ms, 100 * DATAGRAM, 50 * DATAGRAM, true);
    hand_ack(&h, 30 * ms, 10 * DATAGRAM, 0, true);
    hand_ack(&h, 30 * ms, DATAGRAM, 0, false);
    ck_assert_uint_lt(h.cc.cwnd_bytes, before);
    cc_on_spurious(&h.cc, &(struct cc_spurious){.bytes = 50 * DATAGRAM});
    for (int i = 0; i < 20; i++)
        hand_ack(&h, 10 * ms, 40 * DATAGRAM, 0, false);
    ck_assert_uint_ge(h.cc.cwnd_bytes, before * 9 / 10);
}
END_TEST

START_TEST(cc_lan__losses_found_by_a_timer_count)
{
    struct hand h;
    uint64_t before;

    hand_init(&h, RDT_CC_LAN);
    for (int i = 0; i < 200; i++)
        hand_ack(&h, 100000, 20 * DATAGRAM, 0, true);
    before = h.cc.cwnd_bytes;
    cc_on_loss(&h.cc, &(struct cc_loss){.now_ns = h.ack.now_ns,
                                        .lost_bytes = DATAGRAM,
                                        .lost_sent_ns = h.ack.now_ns});
    hand_ack(&h, 100000, DATAGRAM, 0, false);
    ck_assert_uint_lt(h.cc.cwnd_bytes, before * 9 / 10);
}
END_TEST

START_TEST(cc_auto__persistent_congestion_starts_again_from_little)
{
    struct hand h;

    hand_init(&h, RDT_CC_AUTO);
    for (int i = 0; i < 100; i++)
        hand_ack(&h, 10 * ms, 40 * DATAGRAM, 0, true);
    ck_assert_uint_gt(h.cc.cwnd_bytes, 10 * DATAGRAM);
    cc_on_persistent_congestion(&h.cc, h.ack.now_ns);
    ck_assert_uint_eq(h.cc.cwnd_bytes, 4 * DATAGRAM);
    ck_assert_uint_eq(h.cc.pacing_bps, 0);
    for (int i = 0; i < 20; i++)
        hand_ack(&h, 10 * ms, 40 * DATAGRAM, 0, true);
    ck_assert_uint_gt(h.cc.cwnd_bytes, 10 * DATAGRAM);
}
END_TEST

/* The first ACK after half a second without one finds all lost that had left by then, and two
 * datagrams delivered in all the time: who took that for the rate sent two more each quarter of a
 * second. */
START_TEST(cc_auto__what_was_dark_says_nothing_of_the_rate)
{
    struct hand h;

    hand_init(&h, RDT_CC_AUTO);
    for (int i = 0; i < 10; i++)
        hand_ack(&h, ms, 40 * DATAGRAM, 0, true);
    cc_on_persistent_congestion(&h.cc, h.ack.now_ns);
    h.sample = (struct rate_sample){.has_packet = true,
                                    .acked_bytes = 2 * DATAGRAM,
                                    .rate_bps = 4 * DATAGRAM,
                                    .interval_ns = 500 * ms,
                                    .prior_delivered = h.ack.delivered};
    h.ack.now_ns += 500 * ms;
    h.ack.delivered += 2 * DATAGRAM;
    h.ack.lost_bytes = 80 * DATAGRAM;
    h.ack.lost_sent_ns = h.ack.now_ns - 100 * ms;
    h.ack.in_flight_before_bytes = 82 * DATAGRAM;
    h.ack.in_flight_bytes = 0;
    h.ack.rtt_ns = 5 * ms;
    cc_on_ack(&h.cc, &h.ack);
    ck_assert_uint_ge(h.cc.pacing_bps, 1000000);
    h.ack.lost_sent_ns = h.ack.now_ns;
    for (int i = 0; i < 4; i++)
        hand_ack(&h, ms, h.cc.cwnd_bytes, 0, true);
    ck_assert_uint_gt(h.cc.cwnd_bytes, 40 * DATAGRAM);
    ck_assert_uint_ge(h.cc.pacing_bps, 100000000);
}
END_TEST

/* What a single packet in half a second said is found out to be wrong in seconds, not in hours. */
START_TEST(cc_bbr__a_pause_is_no_rate_for_ever)
{
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    h.cc.bbr.filled = true;
    h.sample = (struct rate_sample){
        .has_packet = true, .acked_bytes = 60, .rate_bps = 120, .interval_ns = 500 * ms};
    h.ack.sample = &h.sample;
    h.ack.rtt_ns = ms;
    cc_on_ack(&h.cc, &h.ack);
    ck_assert_uint_eq(cc_model_rate(&h.cc.model), 120);
    ck_assert_uint_eq(h.cc.pacing_bps, 5 * DATAGRAM);
}
END_TEST

/* The longest round trip before the dark is none of those that come after it. */
START_TEST(cc_bbr__what_was_late_before_the_dark)
{
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    hand_ack(&h, ms, 40 * DATAGRAM, 0, true);
    hand_ack(&h, 100 * ms, 40 * DATAGRAM, 0, false);
    cc_on_persistent_congestion(&h.cc, h.ack.now_ns);
    for (int i = 0; i < 5; i++)
        hand_ack(&h, ms, 40 * DATAGRAM, 0, true);
    ck_assert_uint_eq(h.cc.model.longest_rtt_ns, ms);
}
END_TEST

/* After a pause the first packet goes alone and measures the round trip: nobody needs to pause for
 * that again, in the middle of what follows. */
START_TEST(cc_bbr__a_pause_has_shown_the_round_trip)
{
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    for (int i = 0; i < 20; i++)
        hand_ack(&h, ms, h.cc.cwnd_bytes, 0, true);
    h.ack.now_ns += 6000 * ms;
    hand_ack(&h, ms + ms / 8, DATAGRAM, 0, true);
    ck_assert_int_ne(h.cc.bbr.mode, CC_BBR_PROBE_RTT);
    ck_assert_uint_eq(h.cc.model.min_rtt_ns, ms + ms / 8);
}
END_TEST

/* Where the peer sends as much, its data holds up all acknowledgements but those of a pause.  One
 * pause shows that the way is the same; then it is time for the next one after five seconds. */
START_TEST(cc_bbr__a_queue_both_ways_is_no_new_route)
{
    unsigned pauses = 0;
    bool was_low = true;
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    while (h.ack.now_ns < 16000 * ms) {
        const bool is_low = h.cc.cwnd_bytes < 1000000; /* what the path holds */

        pauses += is_low && !was_low;
        was_low = is_low;
        hand_ack(&h, is_low ? 10 * ms : 30 * ms, 100 * DATAGRAM, 0, true);
    }
    ck_assert_uint_ge(pauses, 2);
    ck_assert_uint_le(pauses, 4);
}
END_TEST

/* A mark in a start-up has it go on: what it found so far would be a bound for long. */
START_TEST(cc_bbr__a_single_mark_ends_no_start_up)
{
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    hand_ack(&h, ms, h.cc.cwnd_bytes, 0, true);
    cc_on_ce(&h.cc, &(struct cc_ce){.now_ns = h.ack.now_ns, .packets = 1});
    hand_ack(&h, ms, h.cc.cwnd_bytes, 0, true);
    ck_assert(!h.cc.bbr.filled);
    ck_assert_uint_eq(h.cc.bbr.bounds.hi_bytes, UINT64_MAX);
}
END_TEST

/* Nor of what the path loses by itself, as what is sent slower than it would tell best. */
START_TEST(cc_bbr__what_was_dark_says_nothing_of_random_loss)
{
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    for (int i = 0; i < 100 && h.cc.bbr.mode != CC_BBR_DOWN; i++)
        hand_ack(&h, ms, h.cc.cwnd_bytes, 0, true);
    ck_assert_int_eq(h.cc.bbr.mode, CC_BBR_DOWN);
    cc_on_persistent_congestion(&h.cc, h.ack.now_ns + 500 * ms);
    h.ack.lost_sent_ns = h.ack.now_ns;
    h.ack.now_ns += 500 * ms;
    hand_ack(&h, ms, 2 * DATAGRAM, 80 * DATAGRAM, true);
    ck_assert_uint_eq(h.cc.bbr.noise.slow.lost_bytes, 0);
}
END_TEST

/* An ACK of a train: 32 datagrams at 10 MB/s, 40 ms away. */
static void hand_train(struct hand *h, uint64_t pending_bytes)
{
    h->sample = (struct rate_sample){.has_packet = true,
                                     .acked_bytes = 32 * DATAGRAM,
                                     .train_bytes = 31 * DATAGRAM,
                                     .train_bps = 10000000,
                                     .rate_bps = 10000000,
                                     .interval_ns = 45 * ms};
    h->ack.now_ns += 45 * ms;
    h->ack.delivered += 32 * DATAGRAM;
    h->ack.rtt_ns = 40 * ms;
    h->ack.pending_bytes = pending_bytes;
    h->ack.sample = &h->sample;
    cc_on_ack(&h->cc, &h->ack);
}

/* What is short goes at once, at the rate of the path; who has more takes his time. */
START_TEST(cc_bbr__a_train_tells_how_much_may_follow)
{
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    h.ack.delivered = 1;
    hand_train(&h, 400000);
    ck_assert_uint_ge(h.cc.cwnd_bytes, 200000);
    ck_assert_uint_eq(h.cc.pacing_bps, 10000000);
    hand_ack(&h, 40 * ms, DATAGRAM, 0, true);
    ck_assert_uint_gt(h.cc.pacing_bps, 20000000);
    hand_init(&h, RDT_CC_BBR);
    h.ack.delivered = 1;
    hand_train(&h, 400001);
    ck_assert_uint_le(h.cc.cwnd_bytes, 64 * DATAGRAM);
    ck_assert_uint_gt(h.cc.pacing_bps, 20000000);
}
END_TEST

/* A rate that the first bursts have shown does not grow before the window can reach it: that is no
 * reason to end the start-up; when it can, it is. */
START_TEST(cc_bbr__start_up_goes_on_until_the_window_holds_the_rate)
{
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    for (int i = 0; i < 6; i++)
        hand_ack(&h, 100 * ms, h.cc.cwnd_bytes, 0, true);
    ck_assert_uint_lt(h.cc.cwnd_bytes, 10000000); /* a BDP */
    ck_assert_uint_gt(h.cc.pacing_bps, 250000000);
    for (int i = 0; i < 8; i++)
        hand_ack(&h, 100 * ms, h.cc.cwnd_bytes, 0, true);
    ck_assert_uint_le(h.cc.pacing_bps, 125000000);
}
END_TEST

/* Single words say nothing of the path: what follows them is not paced by them. */
START_TEST(cc_bbr__words_are_no_measure)
{
    struct hand h;

    hand_init(&h, RDT_CC_BBR);
    for (int i = 0; i < 5; i++) {
        if (i == 3) /* not even of a queue that others have filled */
            cc_on_ce(&h.cc, &(struct cc_ce){.now_ns = h.ack.now_ns, .packets = 1});
        h.sample = (struct rate_sample){.has_packet = true,
                                        .acked_bytes = 100,
                                        .app_limited = true,
                                        .prior_delivered = h.ack.delivered,
                                        .rate_bps = 2500,
                                        .interval_ns = 40 * ms};
        h.ack.now_ns += 40 * ms;
        h.ack.delivered += 100;
        h.ack.rtt_ns = 40 * ms;
        h.ack.sample = &h.sample;
        cc_on_ack(&h.cc, &h.ack);
    }
    ck_assert_uint_eq(h.cc.pacing_bps, 0);
    ck_assert_uint_le(h.cc.cwnd_bytes, 33 * DATAGRAM);
    ck_assert_uint_ge(h.cc.cwnd_bytes, 20 * DATAGRAM);
    h.sample.app_limited = false; /* so is the very first one */
    cc_on_ack(&h.cc, &h.ack);
    ck_assert_uint_eq(h.cc.pacing_bps, 0);
    h.ack.in_flight_before_bytes = 32 * DATAGRAM;
    cc_on_ack(&h.cc, &h.ack);
    ck_assert_uint_gt(h.cc.pacing_bps, 0);
}
END_TEST

/* ... and what it was doing goes on: here, doubling. */
START_TEST(cc_lan__a_reduction_for_nothing_is_undone)
{
    struct hand h;
    uint64_t before;
    uint64_t left_ns;

    hand_init(&h, RDT_CC_LAN);
    for (int i = 0; i < 10; i++)
        hand_ack(&h, 100000, 20 * DATAGRAM, 0, true);
    before = h.cc.cwnd_bytes;
    left_ns = h.ack.now_ns;
    h.ack.lost_sent_ns = left_ns;
    hand_ack(&h, 100000, DATAGRAM, 2 * DATAGRAM, true);
    ck_assert_uint_lt(h.cc.cwnd_bytes, before * 9 / 10);
    cc_on_spurious(&h.cc, &(struct cc_spurious){.bytes = DATAGRAM, .sent_ns = left_ns});
    ck_assert_uint_lt(h.cc.cwnd_bytes, before * 9 / 10);
    cc_on_spurious(&h.cc, &(struct cc_spurious){.bytes = DATAGRAM, .sent_ns = left_ns});
    ck_assert_uint_eq(h.cc.cwnd_bytes, before);
    hand_ack(&h, 100000, 20 * DATAGRAM, 0, false);
    ck_assert_uint_eq(h.cc.cwnd_bytes, before + 20 * DATAGRAM);
}
END_TEST

/* Above two milliseconds it gives back what only waits, a little each round trip, and not all;
 * under them it doubles as before, for nothing was lost. */
START_TEST(cc_lan__the_window_shrinks_above_the_delay_target)
{
    struct hand h;
    uint64_t before;

    hand_init(&h, RDT_CC_LAN);
    for (int i = 0; i < 200; i++)
        hand_ack(&h, 100000, 20 * DATAGRAM, 0, true);
    before = h.cc.cwnd_bytes;
    hand_ack(&h, 3 * ms, 20 * DATAGRAM, 0, true);
    ck_assert_uint_lt(h.cc.cwnd_bytes, before);
    ck_assert_uint_gt(h.cc.cwnd_bytes, before * 97 / 100);
    for (int i = 0; i < 50; i++)
        hand_ack(&h, 3 * ms, 20 * DATAGRAM, 0, true);
    ck_assert_uint_lt(h.cc.cwnd_bytes, before / 2);
    for (int i = 0; i < 500; i++)
        hand_ack(&h, 3 * ms, 20 * DATAGRAM, 0, true);
    ck_assert_uint_eq(h.cc.cwnd_bytes, 64 << 10);
    hand_ack(&h, ms, 20 * DATAGRAM, 0, true);
    ck_assert_uint_eq(h.cc.cwnd_bytes, (64 << 10) + 20 * DATAGRAM);
}
END_TEST

START_TEST(cc_fixed__window_never_changes)
{
    struct hand h;
    const struct cc_loss loss = {.now_ns = ms, .lost_bytes = 10000};

    hand_init(&h, RDT_CC_FIXED);
    hand_ack(&h, ms, 10 * DATAGRAM, 5 * DATAGRAM, true);
    cc_on_sent(&h.cc, 0, ms);
    cc_on_loss(&h.cc, &loss);
    cc_on_spurious(&h.cc, &(struct cc_spurious){.bytes = 10000});
    cc_on_persistent_congestion(&h.cc, 2 * ms);
    ck_assert_uint_eq(h.cc.cwnd_bytes, 50000);
    ck_assert_uint_eq(h.cc.pacing_bps, 0);
}
END_TEST

START_TEST(cc__room_is_what_the_window_leaves)
{
    struct hand h;

    hand_init(&h, RDT_CC_FIXED);
    ck_assert_uint_eq(cc_room(&h.cc, 0), 50000);
    ck_assert_uint_eq(cc_room(&h.cc, 49999), 1);
    ck_assert_uint_eq(cc_room(&h.cc, 50000), 0);
    ck_assert_uint_eq(cc_room(&h.cc, 60000), 0);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        cc_auto__fills_a_clean_gigabit,
        cc_auto__does_not_collapse_at_random_loss,
        cc_auto__T22_reordering_costs_little,
        cc_auto__T33_tiny_round_trips_are_filled,
        cc_auto__backs_off_from_a_small_receive_buffer,
        cc_auto__same_seed_same_run,
        cc_lan__T19_one_reduction_in_a_flight,
        cc_auto__losses_with_a_full_queue_bound_the_window_and_spurious_ones_do_not,
        cc_lan__losses_found_by_a_timer_count,
        cc_auto__persistent_congestion_starts_again_from_little,
        cc_auto__what_was_dark_says_nothing_of_the_rate,
        cc_bbr__what_was_dark_says_nothing_of_random_loss,
        cc_bbr__a_pause_is_no_rate_for_ever,
        cc_bbr__a_pause_has_shown_the_round_trip,
        cc_bbr__a_queue_both_ways_is_no_new_route,
        cc_bbr__a_single_mark_ends_no_start_up,
        cc_bbr__what_was_late_before_the_dark,
        cc_bbr__a_train_tells_how_much_may_follow,
        cc_bbr__start_up_goes_on_until_the_window_holds_the_rate,
        cc_bbr__words_are_no_measure,
        cc_lan__a_reduction_for_nothing_is_undone,
        cc_lan__the_window_shrinks_above_the_delay_target,
        cc_fixed__window_never_changes,
        cc__room_is_what_the_window_leaves,
    };

    return SUITE_MAIN(argc, argv, "cc", tests);
}
