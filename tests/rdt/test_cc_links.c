/* SPDX-License-Identifier: MIT */
/*
 * The default congestion control on links that are no steady queue, in virtual time: bunches,
 * pauses, varying rates, policers and narrow return paths.  Headers leave 94.6 % of a link.
 */
#include "flow.h"
#include "sim_load.h"
#include "sim_transfer.h"
#include "suite.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

struct link_case {
    const char *forward;
    const char *back;
    double least_share;     /* of the capacity, as goodput */
    unsigned most_queue_ms; /* at the 95th percentile */
    double most_sent;       /* bytes for each byte delivered */
};

static void check_cases(const struct link_case *cases, size_t count, double seconds, unsigned seeds)
{
    for (const struct link_case *c = cases; c < cases + count; c++) {
        for (unsigned i = 0; i < seeds; i++) {
            const struct transfer_config config = {.forward = c->forward,
                                                   .back = c->back,
                                                   .message_len = 16384,
                                                   .seconds = seconds,
                                                   .seed = suite_seed(i)};
            const struct transfer_result r = transfer_run(&config);
            const double share = r.goodput_mbit / r.capacity_mbit;
            const double sent = (double)r.sent_bytes / (double)r.delivered_bytes;
            const double queue_ms = (double)r.queue_delay_p95_ns / 1e6;

            ck_assert_msg(share >= c->least_share && queue_ms <= c->most_queue_ms &&
                              sent <= c->most_sent,
                          "%s / %s: %.3f of the link, queue %.0f ms, %.2f sent", c->forward,
                          c->back, share, queue_ms, sent);
        }
    }
}

START_TEST(cc_links__bunches_do_not_idle_the_link)
{
    const struct link_case cases[] = {
        {"rate=20mbit,delay=1ms,queue=1m", "delay=1ms,bunch=0:100ms", 0.85, 150, 1.1},
        {"rate=20mbit,delay=1ms,queue=1m", "delay=1ms,bunch=100ms", 0.85, 200, 1.1},
        {"rate=20mbit,delay=1ms,queue=1m,bunch=0:100ms", "delay=1ms", 0.85, 150, 1.1},
        {"rate=10mbit,delay=20ms,queue=1m,loss=1%", "delay=20ms,bunch=0:250ms", 0.8, 750, 1.1},
        {"rate=20mbit,delay=1ms,queue=1m,loss=3%", "delay=1ms,bunch=0:100ms", 0.8, 150, 1.15},
    };

    check_cases(cases, COUNT(cases), 20, 2);
}
END_TEST

START_TEST(cc_links__bunches_on_a_long_path_leave_no_standing_queue)
{
    for (unsigned i = 0; i < 3; i++) {
        const struct transfer_config config = {.forward = "rate=20mbit,delay=20ms,queue=1m",
                                               .back = "delay=20ms,bunch=0:100ms",
                                               .message_len = 16384,
                                               .warm_up_s = 10,
                                               .seconds = 20,
                                               .seed = suite_seed(i)};
        const struct transfer_result r = transfer_run(&config);

        ck_assert_double_ge(r.goodput_mbit, 17.5);
        ck_assert_uint_le(r.queue_delay_p95_ns, SIM_MS(35));
    }
}
END_TEST

START_TEST(cc_links__a_varying_link_is_used_without_filling_its_queue)
{
    const struct link_case cases[] = {
        {"lte,queue=2m", "delay=20ms", 0.87, 330, 1.1},
        {"wifi-busy,queue=2m", "wifi-busy", 0.85, 160, 1.1},
    };

    check_cases(cases, COUNT(cases), 40, 2);
}
END_TEST

START_TEST(cc_links__a_steady_link_keeps_no_queue)
{
    const struct link_case cases[] = {
        {"rate=20mbit,delay=20ms,queue=1m", "delay=20ms", 0.92, 12, 1.07},
        {"rate=5mbit,delay=1ms,queue=1m", "delay=1ms", 0.92, 12, 1.07},
    };

    check_cases(cases, COUNT(cases), 20, 1);
}
END_TEST

/* A new start-up would take most of the measured second. */
START_TEST(cc_links__the_rate_is_back_at_once_after_a_pause)
{
    const struct transfer_config config = {.forward = "rate=20mbit,delay=50ms,queue=1m,pause=3s:6s",
                                           .back = "delay=50ms",
                                           .message_len = 16384,
                                           .warm_up_s = 6,
                                           .seconds = 1,
                                           .seed = suite_seed(0)};
    const struct transfer_result r = transfer_run(&config);

    ck_assert_double_ge(r.goodput_mbit, 18);
    ck_assert_uint_eq(r.sender.lost, 0);
    ck_assert_uint_eq(r.sender.mtu_falls, 0);
    ck_assert_uint_eq(r.sender.batching_stops, 0);
}
END_TEST

static int read_text(void *text, const char *name, const char **bytes, size_t *len, char *why,
                     size_t why_len)
{
    (void)name;
    if (why_len > 0)
        why[0] = '\0';
    *bytes = text;
    *len = strlen(text);
    return 0;
}

/* The full queue drops the last probes, so only a probe timeout can restart the sender.  The heavy
 * loss also keeps the search for a policer measuring when the pause begins. */
START_TEST(cc_links__a_long_pause_leaves_no_silence)
{
    for (unsigned start_ms = 600; start_ms < 3200; start_ms += 110) {
        const unsigned end_ms = start_ms + 15000;
        char trace[128];
        const struct rdt_link_files files = {.read = read_text, .ctx = trace};
        const struct transfer_config config = {.forward = "trace=pause,loss=12%,delay=20ms",
                                               .back = "delay=20ms",
                                               .files = &files,
                                               .message_len = 16384,
                                               .warm_up_s = end_ms / 1e3 + 1,
                                               .seconds = 3,
                                               .seed = suite_seed(0)};

        (void)snprintf(trace, sizeof trace, "time_s,rate_mbit\n0,5\n%.2f,0\n%.2f,5\n100,5\n",
                       start_ms / 1e3, end_ms / 1e3);
        const double mbit = transfer_run(&config).goodput_mbit;

        ck_assert_msg(mbit >= 3, "%.2f Mbit/s after a pause from %u ms", mbit, start_ms);
    }
}
END_TEST

/* The link starts slow, so the sender has no earlier rate to return to.  Probes that gain a quarter
 * each would deliver less than a tenth of these three seconds on the first link. */
START_TEST(cc_links__the_rate_climbs_quickly_after_a_fade)
{
    const struct {
        double low_mbit;
        double high_mbit;
        const char *forward;
        const char *back;
    } cases[] = {
        {0.5, 20, "trace=fade,delay=20ms,queue=320k", "delay=20ms"},
        {0.5, 20, "trace=fade,delay=20ms,queue=320k,loss=1%", "delay=20ms"},
        {2, 20, "trace=fade,delay=40ms,queue=320k", "delay=40ms"},
    };

    for (size_t i = 0; i < COUNT(cases); i++) {
        char trace[128];
        const struct rdt_link_files files = {.read = read_text, .ctx = trace};
        struct transfer_config config = {.forward = cases[i].forward,
                                         .back = cases[i].back,
                                         .files = &files,
                                         .message_len = 16384,
                                         .warm_up_s = 12,
                                         .seconds = 3,
                                         .seed = suite_seed(i)};

        (void)snprintf(trace, sizeof trace, "time_s,rate_mbit\n0,%g\n12,%g\n100,%g\n",
                       cases[i].low_mbit, cases[i].high_mbit, cases[i].high_mbit);
        ck_assert_double_ge(transfer_run(&config).goodput_mbit, 0.55 * cases[i].high_mbit);

        /* The climb overshoots, and its queue must not stay. */
        config.warm_up_s = 14;
        config.seconds = 1;
        ck_assert_uint_le(transfer_run(&config).queue_delay_mean_ns, SIM_MS(20));
    }
}
END_TEST

START_TEST(cc_links__a_link_that_fades_every_ten_seconds_is_used)
{
    enum { SEEDS = 3 };
    char trace[] = "time_s,rate_mbit\n0,0.5\n10,20\n";
    const struct rdt_link_files files = {.read = read_text, .ctx = trace};
    double share = 0;

    for (unsigned i = 0; i < SEEDS; i++) {
        const struct transfer_config config = {.forward = "trace=fade,delay=20ms",
                                               .back = "delay=20ms",
                                               .files = &files,
                                               .message_len = 16384,
                                               .seconds = 40,
                                               .seed = suite_seed(i)};
        const struct transfer_result r = transfer_run(&config);

        share += r.goodput_mbit / r.capacity_mbit / SEEDS;
    }
    ck_assert_double_ge(share, 0.89);
}
END_TEST

/* The first window alone takes 0.8 s, and twice as much does not fit the queue. */
START_TEST(cc_links__a_start_up_does_not_overflow_a_slow_link)
{
    const struct transfer_config config = {.forward = "rate=500kbit,delay=20ms,queue=64k",
                                           .back = "delay=20ms",
                                           .message_len = 16384,
                                           .seconds = 10,
                                           .seed = suite_seed(0)};
    const struct transfer_result r = transfer_run(&config);

    ck_assert_uint_eq(r.sender.lost, 0);
    ck_assert_double_ge(r.goodput_mbit, 0.85 * 0.5);
}
END_TEST

START_TEST(cc_links__a_policer_is_not_flooded)
{
    const struct link_case cases[] = {
        {"rate=100mbit,police=1.5mbit:300k,delay=20ms", "delay=20ms", 0.9, 10, 1.35},
        {"rate=100mbit,police=1.5mbit:300k,delay=2ms", "delay=2ms", 0.9, 10, 1.35},
        {"rate=100mbit,police=300kbit:20k,delay=30ms", "delay=30ms", 0.87, 10, 1.4},
        {"rate=100mbit,police=10mbit:1m,delay=40ms", "delay=40ms", 0.9, 10, 1.3},
        {"rate=100mbit,police=5mbit:100k,delay=5ms,loss=2%", "delay=5ms", 0.88, 10, 1.3},
    };

    check_cases(cases, COUNT(cases), 30, 2);
}
END_TEST

static void keep_sending(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    static const uint8_t body[16384];
    const struct rdt_message message = {.body = body, .body_len = sizeof body};

    (void)ctx;
    if (event->kind == RDT_EV_MESSAGE)
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
    if (side == 0 && (event->kind == RDT_EV_CONNECTED || event->kind == RDT_EV_WRITABLE)) {
        while (rdt_send(sim->ep[0], event->conn, &message, sim->now_ns) == 0)
            continue;
    }
}

START_TEST(cc_links__a_lifted_policer_is_noticed)
{
    const struct sim_config config = {.app = {.on_event = keep_sending}, .seed = suite_seed(0)};
    struct sim_pair sim;
    uint64_t before;

    sim_open(&sim, &config);
    sim_follow(&sim, 0, "rate=20mbit,police=1.5mbit:100k,delay=20ms", NULL);
    sim_follow(&sim, 1, "delay=20ms", NULL);
    sim_connect(&sim);
    sim_run(&sim, sim.now_ns + SIM_S(20));
    sim_follow(&sim, 0, "rate=20mbit,delay=20ms", NULL);
    sim_run(&sim, sim.now_ns + SIM_S(6));
    before = sim_stats(&sim, 1).payload_received;
    sim_run(&sim, sim.now_ns + SIM_S(1));
    ck_assert_uint_ge(sim_stats(&sim, 1).payload_received - before, 17000000 / 8);
    sim_close(&sim);
}
END_TEST

START_TEST(cc_links__random_loss_is_no_policer)
{
    const struct link_case cases[] = {
        {"rate=10mbit,delay=20ms,loss=10%", "delay=20ms", 0.87, 60, 1.25},
        {"rate=10mbit,delay=20ms,loss=20%", "delay=20ms", 0.84, 60, 1.4},
        {"rate=10mbit,delay=20ms,loss=20%,burst=4", "delay=20ms", 0.77, 60, 1.4},
    };

    check_cases(cases, COUNT(cases), 20, 2);
}
END_TEST

/* A short queue loses a packet now and then.  The ACKs that report it must fit the return path. */
START_TEST(cc_links__losses_do_not_fill_a_narrow_return_path)
{
    const struct link_case cases[] = {
        {"rate=10mbit,delay=1ms,queue=16k", "rate=100kbit,delay=1ms", 0.87, 30, 1.1},
        {"rate=10mbit,delay=1ms,queue=32k", "rate=100kbit,delay=1ms", 0.87, 30, 1.1},
    };

    check_cases(cases, COUNT(cases), 12, 4);
}
END_TEST

/* Flows that share a deep queue delay each other in bursts, which must not pass for bunches. */
START_TEST(cc_links__flows_share_a_deep_queue)
{
    struct flow_config configs[FLOW_MAX];
    struct flow_result results[FLOW_MAX];

    for (unsigned i = 0; i < FLOW_MAX; i++) {
        configs[i] = (struct flow_config){.forward = "rate=10mbit,delay=20ms,queue=500k",
                                          .back = "delay=20ms",
                                          .start_ns = SIM_S(1) + i * SIM_MS(700),
                                          .measure_from_ns = SIM_S(15),
                                          .duration_ns = SIM_S(60),
                                          .seed = suite_seed(0)};
    }
    flow_run_all(configs, FLOW_MAX, results);
    for (unsigned i = 0; i < FLOW_MAX; i++)
        ck_assert_double_ge(results[i].received_bps, 0.7 * flow_possible_bps(1e7) / FLOW_MAX);
}
END_TEST

struct sharing_case {
    const char *forward;
    const char *back;
    enum rdt_cc other;
    double least_index; /* the mean over several seeds */
};

/* Jain's index of the default algorithm and another flow that starts a little later. */
static double fairness(const struct sharing_case *c, uint64_t seed)
{
    const struct flow_config first = {.forward = c->forward,
                                      .back = c->back,
                                      .start_ns = SIM_S(1),
                                      .measure_from_ns = SIM_S(11),
                                      .duration_ns = SIM_S(41),
                                      .seed = seed};
    struct flow_config configs[2] = {first, first};
    struct flow_result results[2];

    configs[1].algorithm = c->other;
    configs[1].start_ns += SIM_MS(700);
    flow_run_all(configs, 2, results);
    const double ours = results[0].received_bps;
    const double theirs = results[1].received_bps;

    return (ours + theirs) * (ours + theirs) / (2 * (ours * ours + theirs * theirs));
}

START_TEST(cc_links__flows_share_an_uneven_link)
{
    enum { SEEDS = 6 };
    const char *const bunched = "delay=5ms,bunch=0:100ms";
    const struct sharing_case cases[] = {
        {"rate=20mbit,delay=5ms,queue=100k", bunched, RDT_CC_CUBIC, 0.97},
        {"rate=20mbit,delay=5ms,queue=500k", bunched, RDT_CC_CUBIC, 0.83},
        {"rate=20mbit,delay=5ms,queue=500k", bunched, RDT_CC_AUTO, 0.98},
        {"lte", "delay=20ms", RDT_CC_AUTO, 0.94},
    };

    for (const struct sharing_case *c = cases; c < cases + COUNT(cases); c++) {
        double mean = 0;

        for (unsigned i = 0; i < SEEDS; i++)
            mean += fairness(c, suite_seed(i)) / SEEDS;
        ck_assert_msg(mean >= c->least_index, "%s beside algorithm %d: index %.3f", c->forward,
                      (int)c->other, mean);
    }
}
END_TEST

enum { WARM_UP_REQUESTS = 3 };

struct requests {
    struct rdt_message message; /* the request, and also the reply */
    unsigned count;
    uint64_t sent_ns;
    uint64_t longest_ns;
};

static void answer(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    struct requests *r = ctx;

    if (event->kind == RDT_EV_MESSAGE)
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
    else if (event->kind != RDT_EV_CONNECTED || side == 1)
        return;
    if (side == 0) {
        if (r->count++ > WARM_UP_REQUESTS && sim->now_ns - r->sent_ns > r->longest_ns)
            r->longest_ns = sim->now_ns - r->sent_ns;
        r->sent_ns = sim->now_ns;
    }
    ck_assert_int_eq(rdt_send(sim->ep[side], event->conn, &r->message, sim->now_ns), 0);
}

/* The messages fit the pool, so that only pacing and the window can delay them. */
START_TEST(cc_links__no_request_on_a_warm_connection_is_slow)
{
    static const uint8_t body[1000000];
    const struct {
        uint64_t mbit;
        size_t len;
    } cases[] = {{100, 20000}, {100, 70000}, {100, sizeof body}, {10, 70000}};

    for (size_t i = 0; i < COUNT(cases); i++) {
        const uint64_t rate_bps = cases[i].mbit * 1000000;
        const double sending_s = 8.0 * (double)cases[i].len / load_possible((double)rate_bps, 1452);
        struct requests r = {.message = {.body = body, .body_len = cases[i].len}};
        struct sim_config config = {.app = {.on_event = answer, .ctx = &r}, .seed = suite_seed(0)};
        struct sim_pair sim;

        for (int side = 0; side < 2; side++) {
            config.endpoint[side].pool_message_max = sizeof body;
            config.link[side] = (struct rdt_link_config){
                .rate_bps = rate_bps, .delay_ns = SIM_MS(40), .overhead_bytes = 28};
        }
        sim_open(&sim, &config);
        sim_connect(&sim);
        sim_run(&sim, sim.now_ns + SIM_S(17));
        sim_close(&sim);
        ck_assert_uint_gt(r.count, 50);
        ck_assert_double_le((double)r.longest_ns / 1e9, 1.1 * 2 * (0.04 + sending_s));
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        cc_links__bunches_do_not_idle_the_link,
        cc_links__bunches_on_a_long_path_leave_no_standing_queue,
        cc_links__a_varying_link_is_used_without_filling_its_queue,
        cc_links__a_steady_link_keeps_no_queue,
        cc_links__the_rate_is_back_at_once_after_a_pause,
        cc_links__a_long_pause_leaves_no_silence,
        cc_links__the_rate_climbs_quickly_after_a_fade,
        cc_links__a_link_that_fades_every_ten_seconds_is_used,
        cc_links__a_start_up_does_not_overflow_a_slow_link,
        cc_links__a_policer_is_not_flooded,
        cc_links__a_lifted_policer_is_noticed,
        cc_links__random_loss_is_no_policer,
        cc_links__losses_do_not_fill_a_narrow_return_path,
        cc_links__flows_share_a_deep_queue,
        cc_links__flows_share_an_uneven_link,
        cc_links__no_request_on_a_warm_connection_is_slow,
    };

    return SUITE_MAIN(argc, argv, "cc_links", tests);
}
