/* SPDX-License-Identifier: MIT */
/* Both sides agree on delivery when the receiver shuts down at once, whatever is lost. */
#include "sim_pair.h"
#include "suite.h"

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *status)
{
    if (event->kind == RDT_EV_MESSAGE)
        ck_assert_int_eq(rdt_shutdown(sim->ep[side], event->conn, sim->now_ns), 0);
    if (event->kind == RDT_EV_RELEASED)
        *(int *)status = event->status;
}

START_TEST(shutdown__the_sender_learns_of_the_delivery)
{
    const struct rdt_link_config link = {.loss = 0.2, .delay_ns = SIM_MS(2)};
    const struct rdt_message message = {.body = "bye", .body_len = 3};

    for (unsigned run = 0; run < 100; run++) {
        int status = RDT_EAGAIN;
        const struct sim_config config = {.link = {link, link},
                                          .app = {.on_event = on_event, .ctx = &status},
                                          .seed = suite_seed(run)};
        struct sim_pair sim;

        sim_open(&sim, &config);
        sim_connected(&sim);
        ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &message, sim.now_ns), 0);
        sim_run(&sim, sim.now_ns + SIM_S(10));
        ck_assert_int_eq(status, RDT_OK);
        ck_assert(sim.is_closed[0] && sim.is_closed[1]);
        ck_assert_int_eq(sim.reason[1], RDT_CLOSED_LOCAL);
        sim_close(&sim);
    }
}
END_TEST

static void record_end(struct sim_pair *sim, int side, const struct rdt_event *event, void *status)
{
    (void)sim;
    if (side == 1 && event->kind == RDT_EV_CLOSED)
        *(int *)status = event->status;
}

START_TEST(shutdown__the_receiver_learns_of_a_close_that_ran_out_of_time)
{
    const struct rdt_link_config link = {.delay_ns = SIM_MS(2)};
    const struct rdt_message message = {.body = "bye", .body_len = 3};
    const uint64_t limits_ns[] = {0, SIM_MS(1), RDT_FOREVER};

    for (unsigned run = 0; run < sizeof limits_ns / sizeof limits_ns[0]; run++) {
        int status = RDT_EAGAIN;
        const struct sim_config config = {.link = {link, link},
                                          .app = {.on_event = record_end, .ctx = &status},
                                          .seed = suite_seed(run)};
        struct sim_pair sim;

        sim_open(&sim, &config);
        sim_connected(&sim);
        ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &message, sim.now_ns), 0);
        ck_assert_int_eq(rdt_close(sim.ep[0], sim.conn[0], limits_ns[run], sim.now_ns), 0);
        sim_run(&sim, sim.now_ns + SIM_S(10));
        ck_assert_int_eq(sim.reason[1], RDT_CLOSED_PEER);
        ck_assert_int_eq(status, limits_ns[run] == RDT_FOREVER ? RDT_OK : RDT_ABORTED);
        sim_close(&sim);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {shutdown__the_sender_learns_of_the_delivery,
                                  shutdown__the_receiver_learns_of_a_close_that_ran_out_of_time};

    return SUITE_MAIN(argc, argv, "shutdown", tests);
}
