/* SPDX-License-Identifier: MIT */
/*
 * Goodput of an endless stream with default settings, in virtual time: under a fixed tick, over a
 * narrow return path, and with small messages.  --table prints the figures as Markdown.
 */
#include "sim_pair.h"
#include "suite.h"

enum { LARGE = 65536, WARM_UP_S = 2, WARM_UP_RTTS = 10, MEASURED_S = 3 };

struct scenario {
    unsigned mbit;
    unsigned return_kbit; /* 0: as the forward path */
    unsigned rtt_ms;
    unsigned loss_percent;
    unsigned tick_us[2]; /* sender, receiver */
    unsigned message_len;
    unsigned least_percent; /* of the link's rate, as payload */
};

static const struct scenario scenarios[] = {
    {100, 0, 20, 0, {0, 0}, LARGE, 90},         {100, 0, 20, 0, {1000, 1000}, LARGE, 90},
    {100, 0, 20, 0, {3000, 3000}, LARGE, 85},   {100, 0, 20, 0, {16000, 16000}, LARGE, 85},
    {100, 0, 20, 0, {16000, 0}, LARGE, 85},     {100, 0, 20, 0, {0, 16000}, LARGE, 85},
    {100, 0, 20, 1, {16000, 16667}, LARGE, 80}, {100, 0, 2, 0, {16000, 0}, LARGE, 80},
    {100, 0, 2, 0, {0, 16000}, LARGE, 80},      {10, 0, 20, 0, {16000, 7000}, 1000, 80},
    {10, 100, 2, 0, {0, 0}, LARGE, 80},         {10, 400, 2, 0, {0, 0}, LARGE, 80},
    {10, 100, 2, 0, {0, 0}, 1000, 80},          {10, 100, 40, 0, {0, 0}, LARGE, 80},
    {10, 100, 40, 1, {0, 0}, LARGE, 80},        {100, 1000, 2, 0, {0, 0}, LARGE, 80},
    {30, 300, 20, 0, {0, 0}, LARGE, 80},        {5, 50, 20, 0, {0, 0}, LARGE, 80},
    {2, 20, 20, 0, {0, 0}, LARGE, 40},          {100, 0, 100, 0, {0, 0}, 1000, 85},
    {100, 0, 100, 1, {0, 0}, 1000, 80},         {100, 0, 100, 0, {0, 0}, 8000, 85},
    {100, 0, 50, 0, {0, 0}, 100, 68}, /* headers leave 73 % */
    {100, 0, 100, 0, {0, 0}, 100, 60},          {10, 0, 200, 0, {0, 0}, 32, 43}, /* 46 % */
};
enum { SCENARIO_COUNT = sizeof scenarios / sizeof scenarios[0] };

struct outcome {
    double percent;
    double acks_per_packet;
};

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *message)
{
    if (event->kind == RDT_EV_MESSAGE)
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
    if (side == 0 && (event->kind == RDT_EV_CONNECTED || event->kind == RDT_EV_WRITABLE)) {
        while (rdt_send(sim->ep[0], event->conn, message, sim->now_ns) == 0)
            continue;
    }
}

static struct outcome run(const struct scenario *s)
{
    static const uint8_t body[LARGE];
    struct rdt_message message = {.body = body, .body_len = s->message_len, .ordered = true};
    struct sim_config config = {.app = {.on_event = on_event, .ctx = &message},
                                .seed = suite_seed(0)};
    struct rdt_stats before;
    struct rdt_stats after;
    struct sim_pair sim;

    for (int side = 0; side < 2; side++) {
        config.endpoint[side].connections_max = 64; /* the default, which sim_open would lower */
        config.link[side] = (struct rdt_link_config){.rate_bps = s->mbit * 1000000ull,
                                                     .delay_ns = SIM_MS(s->rtt_ms) / 2,
                                                     .loss = s->loss_percent / 100.0,
                                                     .overhead_bytes = 28};
    }
    if (s->return_kbit)
        config.link[1].rate_bps = s->return_kbit * 1000ull;
    sim_open(&sim, &config);
    for (int side = 0; side < 2; side++)
        sim.tick_ns[side] = SIM_US(s->tick_us[side]);
    sim_connect(&sim);
    sim_run(&sim, SIM_S(WARM_UP_S) + WARM_UP_RTTS * SIM_MS(s->rtt_ms));
    before = sim_stats(&sim, 1);
    sim_run(&sim, sim.now_ns + SIM_S(MEASURED_S));
    after = sim_stats(&sim, 1);
    sim_close(&sim);
    return (struct outcome){.percent = (double)(after.payload_received - before.payload_received) *
                                       800 / (double)(config.link[0].rate_bps * MEASURED_S),
                            .acks_per_packet =
                                (double)(after.datagrams_sent - before.datagrams_sent) /
                                (double)(after.datagrams_received - before.datagrams_received)};
}

START_TEST(streams__fill_the_link)
{
    for (int i = 0; i < SCENARIO_COUNT; i++) {
        const double percent = run(&scenarios[i]).percent;

        ck_assert_msg(percent >= scenarios[i].least_percent, "scenario %d: %.0f %% of the link", i,
                      percent);
    }
}
END_TEST

START_TEST(streams__print_table)
{
    puts(
        "| Mbit/s out | Mbit/s back | RTT, ms | Loss | Sender / receiver tick, ms | Message, bytes "
        "| Goodput | ACKs per packet |\n|---|---|---|---|---|---|---|---|");
    for (const struct scenario *s = scenarios; s < scenarios + SCENARIO_COUNT; s++) {
        const struct outcome outcome = run(s);

        printf("| %u | %g | %u | %u %% | %.3g / %.3g | %u | %.0f %% | %.2f |\n", s->mbit,
               s->return_kbit ? s->return_kbit / 1e3 : s->mbit, s->rtt_ms, s->loss_percent,
               s->tick_us[0] / 1e3, s->tick_us[1] / 1e3, s->message_len, outcome.percent,
               outcome.acks_per_packet);
    }
    fflush(stdout);
}
END_TEST

int main(int argc, char **argv)
{
    const bool wants_table = argc == 2 && strcmp(argv[1], "--table") == 0;
    const TTest *const tests[] = {wants_table ? streams__print_table : streams__fill_the_link};

    return SUITE_MAIN(argc, argv, "streams", tests);
}
