/* SPDX-License-Identifier: MIT */
/* The round trip from which the driver derives its pauses. */
#include "rdt/core/endpoint/busy_rtt.h"
#include "sim_pair.h"
#include "suite.h"

enum { SHORT_NS = 50000, LONG_NS = 40000000, MS = 1000000 };

static void on_event(struct sim_pair *pair, int side, const struct rdt_event *event, void *ctx)
{
    (void)ctx;
    if (event->kind == RDT_EV_MESSAGE)
        rdt_release(pair->ep[side], event->bytes, pair->now_ns);
}

START_TEST(busy_rtt__both_ends_of_a_transfer_have_that_of_their_path)
{
    static struct sim_pair sim;
    static const uint8_t body[20000];
    const struct rdt_message message = {.body = body, .body_len = sizeof body};
    struct sim_config config = {.seed = 1, .start_ns = SIM_S(1), .app = {.on_event = on_event}};
    char why[200];

    for (int side = 0; side < 2; side++)
        ck_assert_int_eq(rdt_link_parse(&config.link[side], "delay=20ms", why, sizeof why), 0);
    sim_open(&sim, &config);
    sim_connect(&sim);
    sim_run(&sim, sim.now_ns + SIM_S(1));
    ck_assert_uint_eq(endpoint_busy_rtt_ns(sim.ep[1]), 0);
    ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &message, sim.now_ns), 0);
    sim_run(&sim, sim.now_ns + SIM_S(1));
    for (int side = 0; side < 2; side++)
        ck_assert_double_eq_tol((double)endpoint_busy_rtt_ns(sim.ep[side]), LONG_NS, MS);
    sim_close(&sim);
}
END_TEST

START_TEST(busy_rtt__a_short_path_counts_for_at_least_a_second)
{
    struct busy_rtt busy = {0};

    for (uint64_t ms = 0; ms < 4000; ms++) {
        if (ms == 1990)
            busy_rtt_sample(&busy, SHORT_NS, ms * MS);
        busy_rtt_sample(&busy, LONG_NS, ms * MS);
        ck_assert_uint_eq(busy_rtt_ns(&busy), ms >= 1990 && ms < 3000 ? SHORT_NS : LONG_NS);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        busy_rtt__both_ends_of_a_transfer_have_that_of_their_path,
        busy_rtt__a_short_path_counts_for_at_least_a_second,
    };

    return SUITE_MAIN(argc, argv, "busy_rtt", tests);
}
