/* SPDX-License-Identifier: MIT */
/*
 * Many send to one whose socket buffer is small.
 */
#include "funnel.h"
#include "sim_bulk.h"
#include "suite.h"

/* A fast network, and a receiver that is slower than it. */
static const struct funnel_config lan = {
    .senders = 1,
    .messages = 1,
    .message_bytes = 1 << 20,
    .buffer_bytes = 262144,
    .delay_ns = FUNNEL_US(25),
    .rate_bps = UINT64_C(10000000000),
    .work_ns = 1500,
    .posts = true,
    .seed = 1,
    .within_ns = FUNNEL_MS(60000),
};

struct outcome {
    uint64_t took_ns;
    double again; /* bytes sent again by bytes sent once */
    uint64_t datagrams;
};

static struct outcome play(const struct funnel_config *config)
{
    struct funnel *f = funnel_open(config);
    struct rdt_stats sent;
    struct outcome out;

    ck_assert(funnel_run(f));
    sent = funnel_sent(f);
    out.took_ns = f->done_ns - f->start_ns;
    out.again = (double)sent.payload_retransmitted / (double)sent.payload_sent;
    out.datagrams = sent.datagrams_sent;
    if (getenv("FUNNEL_SHOW")) {
        printf(
            "%u x %u x %zu, buffer %llu: %.3f ms, mean %.3f ms, again %.4f, overflowed %llu, most "
            "%llu, datagrams %llu, ptos %llu\n",
            config->senders, config->messages, config->message_bytes,
            (unsigned long long)config->buffer_bytes, (double)out.took_ns / 1e6,
            (double)f->done_sum_ns / 1e6 / (double)f->delivered, out.again,
            (unsigned long long)f->overflowed, (unsigned long long)f->charged_max,
            (unsigned long long)sent.datagrams_sent, (unsigned long long)sent.ptos);
    }
    funnel_free(f);
    return out;
}

START_TEST(incast__thirty_two_send_as_fast_as_one)
{
    struct funnel_config config = lan;
    struct outcome one;
    struct outcome many;

    config.message_bytes = 32 << 20;
    one = play(&config);
    config.message_bytes = 1 << 20;
    config.senders = 32;
    many = play(&config);
    ck_assert_double_lt(many.again, 0.01);
    ck_assert_uint_le(many.took_ns, one.took_ns + one.took_ns / 5);
    /* Who is not served does not go on by single small datagrams. */
    ck_assert_uint_le(many.datagrams, one.datagrams + one.datagrams / 40);
}
END_TEST

/* Small enough for the pool: nobody asks before it sends, and there are 32 of them. */
START_TEST(incast__pooled_messages)
{
    struct funnel_config config = lan;

    config.senders = 32;
    config.messages = 16;
    config.message_bytes = 65536;
    config.buffer_bytes = 212992;
    config.posts = false;
    ck_assert_double_lt(play(&config).again, 0.01);
}
END_TEST

/* The receiver's program does something else for half a millisecond now and then. */
START_TEST(incast__a_receiver_that_pauses)
{
    struct funnel_config config = lan;

    config.senders = 32;
    config.pause_every_ns = FUNNEL_MS(3);
    config.pause_ns = FUNNEL_US(500);
    ck_assert_double_lt(play(&config).again, 0.01);
}
END_TEST

/* The receiver has a quarter of a CPU and Linux's default buffer, on a LAN of any usual delay. */
START_TEST(incast__a_busy_receiver_loses_nothing)
{
    struct funnel_config config = lan;

    config.message_bytes = 8 << 20;
    config.buffer_bytes = 425984;
    config.pause_every_ns = FUNNEL_MS(16);
    config.pause_ns = FUNNEL_MS(12);
    for (config.senders = 1; config.senders <= 4; config.senders *= 2) {
        for (unsigned delay_us = 25; delay_us <= 400; delay_us *= 4) {
            config.delay_ns = FUNNEL_US(delay_us);
            ck_assert_double_lt(play(&config).again, 0.02); /* probes repeat a little */
        }
    }
}
END_TEST

static uint64_t in_flight_after(struct sim_pair *sim, uint64_t wait_ns)
{
    struct rdt_stats stats = {.size = sizeof stats};

    sim_run(sim, sim->now_ns + wait_ns);
    ck_assert_int_eq(rdt_conn_stats(sim->ep[0], sim->conn[0], &stats), RDT_OK);
    return stats.in_flight_bytes;
}

/* The first round trips take 4 ms, as when a program waits for its CPU. */
START_TEST(incast__a_path_that_only_seemed_long_is_bounded_again)
{
    enum { BUFFER_BYTES = 425984 };
    const struct rdt_link_config slow = {.delay_ns = SIM_MS(2)};
    const struct rdt_link_config fast = {.delay_ns = SIM_US(240)};
    struct bulk *bulk = bulk_make();

    bulk->config.endpoint[0].cc = RDT_CC_FIXED;
    bulk->config.endpoint[1].receive_buffer_bytes = BUFFER_BYTES;
    bulk->config.link[0] = bulk->config.link[1] = slow;
    bulk_open(bulk);
    bulk_add(bulk, 32 << 20);
    ck_assert(!bulk_run(bulk, SIM_MS(1)));
    ck_assert_uint_gt(in_flight_after(&bulk->sim, SIM_MS(14)), BUFFER_BYTES);
    for (int side = 0; side < 2; side++)
        rdt_link_set(bulk->sim.link[side], &fast);
    ck_assert_uint_le(in_flight_after(&bulk->sim, SIM_MS(10)), BUFFER_BYTES / 2);
    ck_assert_uint_eq(bulk->delivered, 0);
    bulk_free(bulk);
}
END_TEST

/* The receiver runs every 10 ms, which is more than three probe timeouts of this path. */
START_TEST(incast__a_pause_of_the_receiver_does_not_collapse_the_window)
{
    struct rdt_stats stats = {.size = sizeof stats};
    struct bulk *bulk = bulk_make();
    struct sim_pair *sim = &bulk->sim;

    bulk->config.link[0] =
        (struct rdt_link_config){.delay_ns = SIM_US(100), .rate_bps = 1000000000};
    bulk_open(bulk);
    bulk_add(bulk, 8 << 20);
    ck_assert(!bulk_run(bulk, SIM_MS(20) - sim->now_ns % SIM_MS(10)));
    sim->tick_ns[1] = SIM_MS(10);
    sim_run(sim, sim->now_ns + SIM_MS(9));
    ck_assert_int_eq(rdt_conn_stats(sim->ep[0], sim->conn[0], &stats), RDT_OK);
    ck_assert_uint_ge(stats.ptos, 3);
    ck_assert_uint_gt(stats.cwnd_bytes, 25000); /* two BDP */
    bulk_free(bulk);
}
END_TEST

/* What carries the news of a share is lost like all else. */
START_TEST(incast__with_loss)
{
    struct funnel_config config = lan;
    struct outcome out;

    config.senders = 32;
    config.loss = 0.02;
    out = play(&config);
    ck_assert_double_lt(out.again, 0.03);
    ck_assert_uint_lt(out.took_ns, FUNNEL_MS(400)); /* 300 is a probe without a round trip known */
}
END_TEST

/* Half of them are gone without a word, while they are served or wait. */
START_TEST(incast__the_shares_of_the_dead_come_back)
{
    struct funnel_config config = lan;
    struct outcome out;

    config.senders = 32;
    config.kill_ns = FUNNEL_MS(5);
    config.killed = 16;
    out = play(&config);
    ck_assert_double_lt(out.again, 0.01);
    ck_assert_uint_lt(out.took_ns, FUNNEL_MS(100)); /* long before they are known to be dead */
}
END_TEST

/* A program that has sent its part may be busy with something else: the others do not wait for it
 * to hear that its share is theirs now. */
START_TEST(incast__who_is_done_holds_nobody_up)
{
    struct funnel_config config = lan;

    config.senders = 32;
    config.leaves = true;
    ck_assert_uint_lt(play(&config).took_ns, FUNNEL_MS(100));
}
END_TEST

/* A sender alone, over a short, a middling and a long path, whatever its congestion control. */
START_TEST(t20__socket_buffer_of_sixty_four_kibibytes)
{
    const uint64_t delay_ns[] = {FUNNEL_US(25), FUNNEL_US(500), FUNNEL_MS(20)};
    const uint64_t rate_bps[] = {UINT64_C(10000000000), 1000000000, 100000000};
    struct funnel_config config = lan;

    config.message_bytes = 8 << 20;
    config.buffer_bytes = 65536;
    for (int i = 0; i <= RDT_CC_MAX; i++) {
        config.cc = (enum rdt_cc)i;
        for (size_t path = 0; rdt_cc_name(config.cc) && path < 3; path++) {
            double again;

            config.delay_ns = delay_ns[path];
            config.rate_bps = rate_bps[path];
            again = play(&config).again;
            ck_assert_msg(again <= 0.01, "%s, path %zu: %.3f", rdt_cc_name(config.cc), path, again);
        }
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        incast__thirty_two_send_as_fast_as_one,
        incast__pooled_messages,
        incast__a_receiver_that_pauses,
        incast__a_busy_receiver_loses_nothing,
        incast__a_path_that_only_seemed_long_is_bounded_again,
        incast__a_pause_of_the_receiver_does_not_collapse_the_window,
        incast__with_loss,
        incast__the_shares_of_the_dead_come_back,
        incast__who_is_done_holds_nobody_up,
        t20__socket_buffer_of_sixty_four_kibibytes,
    };

    return SUITE_MAIN(argc, argv, "case_incast", tests);
}
