/* SPDX-License-Identifier: MIT */
/*
 * Cases about messages that will not be completed: cancelled by who sends them, refused by who gets
 * them; named after the promise they keep.
 */
#include <time.h>

#include "forge.h"
#include "suite.h"

enum {
    MANY = 20000,
};

/* Everything that both sides were told, and what they do about it. */
struct log {
    unsigned released[2]; /* RDT_ABORTED, others */
    unsigned refused;
    unsigned withdrawn;
    unsigned offered;
    bool refuse_all;
    uint64_t delivered_tags;
    unsigned delivered;
};

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    struct log *log = ctx;

    if (event->kind == RDT_EV_RELEASED) {
        ck_assert_int_eq(side, 0);
        log->released[event->status != RDT_ABORTED]++;
        log->refused += event->status == RDT_EREFUSED;
    } else if (event->kind == RDT_EV_CANCELLED) {
        ck_assert_int_eq(side, 1);
        log->withdrawn++;
    } else if (event->kind == RDT_EV_OFFER) {
        log->offered++;
        if (log->refuse_all)
            ck_assert_int_eq(
                rdt_refuse(sim->ep[side], event->conn, event->channel, event->tag, sim->now_ns), 0);
    } else if (event->kind == RDT_EV_MESSAGE) {
        log->delivered++;
        log->delivered_tags = log->delivered_tags * 10 + event->tag;
        if (event->pooled)
            rdt_release(sim->ep[side], event->bytes, sim->now_ns);
    }
}

static const uint8_t *zeroes(size_t len)
{
    static uint8_t bytes[1 << 20];

    ck_assert_uint_le(len, sizeof bytes);
    return bytes;
}

static void open_logged(struct sim_pair *sim, struct sim_config *config, struct log *log)
{
    memset(log, 0, sizeof *log);
    config->seed = 3;
    config->app = (struct sim_app){.on_event = on_event, .ctx = log};
    sim_open(sim, config);
    sim_connected(sim);
}

/* The tag as a pointer that nobody follows. */
static void *user_of(uint64_t tag)
{
    void *user = NULL;

    memcpy(&user, &tag, sizeof user);
    return user;
}

static void send_tagged(struct sim_pair *sim, uint64_t tag, size_t len, bool ordered)
{
    const struct rdt_message message = {.body = zeroes(len),
                                        .body_len = len,
                                        .channel = 1,
                                        .ordered = ordered,
                                        .tag = tag,
                                        .user = user_of(tag)};

    ck_assert_int_eq(rdt_send(sim->ep[0], sim->conn[0], &message, sim->now_ns), 0);
}

static int cancel_tagged(struct sim_pair *sim, uint64_t tag)
{
    return rdt_cancel(sim->ep[0], sim->conn[0], user_of(tag), sim->now_ns);
}

static void ms(struct sim_pair *sim, uint64_t count)
{
    sim_run(sim, sim->now_ns + SIM_MS(count));
}

static struct conn *conn_at(struct sim_pair *sim, int side)
{
    return &sim->ep[side]->conns[0];
}

/* Nothing of a message that was refused or cancelled is held by anybody. */
static void expect_nothing_left(struct sim_pair *sim)
{
    const struct inbox *inbox = &conn_at(sim, 1)->inbox;

    ck_assert_uint_eq(conn_at(sim, 0)->outbox.unfinished, 0);
    ck_assert_uint_eq(conn_at(sim, 0)->outbox.pending_bytes, 0);
    ck_assert_uint_eq(inbox->credit.begun, inbox->credit.returned);
    ck_assert_uint_eq(inbox->messages_limit - inbox->messages_begun, inbox->config.incoming_max);
    ck_assert_uint_eq(inbox->grant_count, 0);
    ck_assert_uint_eq(sim_stats(sim, 1).malformed + sim_stats(sim, 1).pool_full, 0);
}

static double seconds(void)
{
    return (double)clock() / CLOCKS_PER_SEC;
}

static void send_many(struct sim_pair *sim)
{
    for (uint64_t tag = 1; tag <= MANY; tag++)
        send_tagged(sim, tag, 1000, tag % 3 == 0);
}

/* Twenty thousand messages to a peer that is gone: cancelling each costs the same however many are
 * pending, and is done before anybody could notice. */
START_TEST(t66__cancel_everything_to_a_dead_peer)
{
    struct sim_config config = {.endpoint[0] = {.messages_max = MANY},
                                .endpoint[1] = {.incoming_max = 256}};
    struct sim_pair sim;
    struct log log;
    double start;

    open_logged(&sim, &config, &log);
    sim.is_deaf[1] = true;
    send_many(&sim);
    ms(&sim, 50); /* some have begun, 256 at most; the rest waits for room */
    start = seconds();
    for (uint64_t tag = 1; tag <= MANY; tag++)
        cancel_tagged(&sim, tag);
    ck_assert(seconds() - start < 0.1);
    ms(&sim, 50);
    ck_assert_uint_eq(log.released[0] + log.released[1], MANY);
    ck_assert_uint_ge(log.released[0], MANY - 256);
    ck_assert_uint_eq(conn_at(&sim, 0)->outbox.pending_bytes, 0);
    sim_close(&sim);
}
END_TEST

/* The same for the end of the connection, and when all messages have the same name. */
START_TEST(t66__abort_with_everything_pending)
{
    struct sim_config config = {.endpoint[0] = {.messages_max = MANY}};
    struct sim_pair sim;
    struct log log;
    double start;

    open_logged(&sim, &config, &log);
    sim.is_deaf[1] = true;
    for (unsigned i = 0; i < MANY; i++)
        send_tagged(&sim, 1, 1000, false);
    start = seconds();
    for (unsigned i = 0; i < MANY / 2; i++)
        ck_assert_int_eq(cancel_tagged(&sim, 1), 0);
    ck_assert_int_eq(rdt_abort(sim.ep[0], sim.conn[0], sim.now_ns), 0);
    ck_assert(seconds() - start < 0.1);
    ms(&sim, 50);
    ck_assert_uint_eq(log.released[0], MANY);
    ck_assert(sim.is_closed[0]);
    sim_close(&sim);
}
END_TEST

static const struct rdt_link_config lossy = {
    .delay_ns = 2000000, .loss = 0.2, .duplicate = 0.05, .reorder = 0.1};

/* The sender hears of it once, also when packets are lost, and nothing is left over. */
START_TEST(refusal__reaches_the_sender_once)
{
    struct sim_config config = {.link = {lossy, lossy}};
    struct sim_pair sim;
    struct log log;

    open_logged(&sim, &config, &log);
    log.refuse_all = true;
    for (uint64_t tag = 1; tag <= 50; tag++)
        send_tagged(&sim, tag, 100000, tag % 2 == 0);
    ms(&sim, 3000);
    ck_assert_uint_eq(log.offered, 50);
    ck_assert_uint_eq(log.refused, 50);
    ck_assert_uint_eq(log.released[0], 0);
    ck_assert_uint_eq(log.delivered, 0);
    expect_nothing_left(&sim);
    send_tagged(&sim, 7, 1000, false);
    ms(&sim, 500);
    ck_assert_uint_eq(log.delivered, 1);
    sim_close(&sim);
}
END_TEST

static void count_refusals(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    unsigned *refused = ctx;

    if (event->kind == RDT_EV_MESSAGE)
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
    else if (event->kind == RDT_EV_RELEASED && side == 1)
        *refused += event->status == RDT_EREFUSED;
}

/* More than a datagram has places for: all of them are told, and not only when somebody asks. */
START_TEST(refusal__of_many_at_once)
{
    enum { OFFERS = 40, LARGE = 70000 };
    static uint8_t body[LARGE];
    unsigned refused = 0;
    struct sim_config config = {.seed = 1, .app = {.on_event = count_refusals, .ctx = &refused}};
    struct rdt_message message = {.body = body, .body_len = LARGE, .channel = 1};
    struct sim_pair sim;

    config.endpoint[0] = config.endpoint[1] = (struct rdt_config){.size = sizeof(struct rdt_config),
                                                                  .connections_max = 2,
                                                                  .datagram_max = 548,
                                                                  .datagram_fixed = true};
    sim_open(&sim, &config);
    sim_connected(&sim);
    for (message.tag = 0; message.tag < OFFERS; message.tag++)
        ck_assert_int_eq(rdt_send(sim.ep[1], sim.conn[1], &message, sim.now_ns), 0);
    sim_run(&sim, sim.now_ns + SIM_MS(50));
    for (uint64_t tag = 0; tag < OFFERS; tag++)
        ck_assert_int_eq(rdt_refuse(sim.ep[0], sim.conn[0], 1, tag, sim.now_ns), 0);
    message.body_len = 10;
    ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &message, sim.now_ns), 0);
    sim_run(&sim, sim.now_ns + SIM_MS(50));
    ck_assert_uint_eq(refused, OFFERS);
    sim_close(&sim);
}
END_TEST

START_TEST(refusal__does_not_hold_ordered_ones_up)
{
    struct sim_config config = {.link = {lossy, lossy}};
    struct sim_pair sim;
    struct log log;

    open_logged(&sim, &config, &log);
    log.refuse_all = true;
    send_tagged(&sim, 1, 1000, true);
    send_tagged(&sim, 2, 200000, true);
    send_tagged(&sim, 3, 1000, true);
    send_tagged(&sim, 4, 200000, true);
    send_tagged(&sim, 5, 1000, true);
    ms(&sim, 1000);
    ck_assert_uint_eq(log.delivered_tags, 135);
    ck_assert_uint_eq(log.refused, 2);
    expect_nothing_left(&sim);
    sim_close(&sim);
}
END_TEST

START_TEST(cancel__does_not_hold_ordered_ones_up)
{
    struct sim_config config = {.link = {lossy, lossy}};
    struct sim_pair sim;
    struct log log;

    open_logged(&sim, &config, &log);
    send_tagged(&sim, 1, 1000, true);
    send_tagged(&sim, 2, 200000, true); /* offered, and left unanswered */
    send_tagged(&sim, 3, 1000, true);
    ms(&sim, 1000);
    ck_assert_uint_eq(log.delivered_tags, 1);
    ck_assert_int_eq(cancel_tagged(&sim, 2), 0);
    ck_assert_int_eq(cancel_tagged(&sim, 2), RDT_EINVAL);
    ck_assert_int_eq(cancel_tagged(&sim, 1), RDT_EINVAL);
    ms(&sim, 1000);
    ck_assert_uint_eq(log.delivered_tags, 13);
    ck_assert_uint_eq(log.withdrawn, 1);
    ck_assert_uint_eq(log.released[0], 1);
    expect_nothing_left(&sim);
    sim_close(&sim);
}
END_TEST

/* A flush waits until the peer knows, or the messages behind would be lost with the connection. */
START_TEST(cancel__is_flushed)
{
    struct sim_config config = {.link = {lossy, lossy}};
    struct sim_pair sim;
    struct log log;

    open_logged(&sim, &config, &log);
    send_tagged(&sim, 2, 200000, true);
    send_tagged(&sim, 3, 1000, true);
    ms(&sim, 1000);
    ck_assert_uint_eq(log.delivered, 0);
    ck_assert_int_eq(cancel_tagged(&sim, 2), 0);
    ck_assert_int_eq(rdt_close(sim.ep[0], sim.conn[0], SIM_S(2), sim.now_ns), 0);
    ms(&sim, 3000);
    ck_assert_uint_eq(log.delivered_tags, 3);
    ck_assert(sim.is_closed[0] && sim.is_closed[1]);
    sim_close(&sim);
}
END_TEST

/* Room that a cancelled message frees is told like any other. */
START_TEST(cancel__makes_room_for_more)
{
    struct sim_config config = {.endpoint[0] = {.messages_max = 2}};
    const struct rdt_message third = {.channel = 1};
    struct sim_pair sim;
    struct log log;

    open_logged(&sim, &config, &log);
    send_tagged(&sim, 1, 200000, false);
    send_tagged(&sim, 2, 200000, false);
    ms(&sim, 100);
    ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &third, sim.now_ns), RDT_EAGAIN);
    ck_assert_int_eq(cancel_tagged(&sim, 1), 0);
    ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &third, sim.now_ns), RDT_EAGAIN);
    ms(&sim, 100); /* the peer knows */
    ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &third, sim.now_ns), 0);
    sim_close(&sim);
}
END_TEST

static enum rdt_event_kind next_kind(struct rdt_endpoint *ep)
{
    struct rdt_event event;

    ck_assert(rdt_next_event(ep, &event));
    return event.kind;
}

/* Room that is used up before anybody was told of it is not told; the next is, once. */
START_TEST(t12__writable_is_told_once)
{
    struct rdt_config config = {.size = sizeof config, .messages_max = 1};
    const struct rdt_addr addr = rdt_addr_v4(10, 0, 0, 1, 1);
    const struct rdt_message message = {.channel = 1, .user = &config};
    struct rdt_endpoint *ep;
    struct rdt_event event;
    struct rdt_conn conn;

    ck_assert_int_eq(rdt_open(&ep, &config), 0);
    ck_assert_int_eq(rdt_connect(ep, &addr, 1, &conn), 0);
    ck_assert_int_eq(rdt_send(ep, conn, &message, 1), 0);
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(rdt_send(ep, conn, &message, 1), RDT_EAGAIN);
        ck_assert_int_eq(rdt_cancel(ep, conn, &config, 1), 0);
        ck_assert_int_eq(next_kind(ep), RDT_EV_RELEASED); /* there is room, and an event says so */
        if (i == 0)
            ck_assert_int_eq(rdt_send(ep, conn, &message, 1), 0);
    }
    ck_assert_int_eq(next_kind(ep), RDT_EV_WRITABLE);
    ck_assert(!rdt_next_event(ep, &event));
    rdt_free(ep);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        t66__cancel_everything_to_a_dead_peer,
        t66__abort_with_everything_pending,
        refusal__reaches_the_sender_once,
        refusal__of_many_at_once,
        refusal__does_not_hold_ordered_ones_up,
        cancel__does_not_hold_ordered_ones_up,
        cancel__is_flushed,
        cancel__makes_room_for_more,
        t12__writable_is_told_once,
    };

    return SUITE_MAIN(argc, argv, "case_cancel", tests);
}
