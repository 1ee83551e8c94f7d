/* SPDX-License-Identifier: MIT */
/*
 * A large message whose place is known before it begins does not wait for a grant; and nothing is
 * the worse for a promise that is lost, forgotten or not kept.
 */
#include "rdt/core/flow/promises.h"

#include "rdt/core/wire/message.h"
#include "sim_pair.h"
#include "suite.h"

enum { ALL = 64, RTT_MS = 40, LEN = 300000, CHANNEL = 3, TAG = 77 };

/* ---------- the lists ---------- */

/* One block from `from` to `to`. */
static unsigned tell(struct promises *from, struct promises *to)
{
    struct ack ack = {.grant_count = 0};

    promises_tell(from, &ack, ALL);
    for (unsigned i = 0; i < ack.grant_count; i++) {
        ck_assert_uint_ne(ack.grants[i].channel & LANE_PROMISE_BIT, 0);
        promises_hear(to, &ack.grants[i]);
    }
    return ack.grant_count;
}

START_TEST(promises__are_heard_once_and_used_once)
{
    struct promise memory[2][PROMISES_MAX];
    struct promises from = {.at = memory[0]}, to = {.at = memory[1]};

    promises_add(&from, 1, TAG, 1000);
    for (int i = 0; i < PROMISE_COPIES; i++)
        ck_assert_uint_eq(tell(&from, &to), 1);
    ck_assert_uint_eq(tell(&from, &to), 0);
    ck_assert(!promises_take(&to, 2, TAG, 1000));     /* another channel */
    ck_assert(!promises_take(&to, 1, TAG + 1, 1000)); /* another tag */
    ck_assert(!promises_take(&to, 1, TAG, 1001));     /* too long */
    ck_assert(promises_take(&to, 1, TAG, 1000));
    ck_assert(!promises_take(&to, 1, TAG, 1000));
}
END_TEST

START_TEST(promises__used_before_the_last_copy_comes)
{
    struct promise memory[2][PROMISES_MAX];
    struct promises from = {.at = memory[0]}, to = {.at = memory[1]};

    promises_add(&from, 1, TAG, 1000);
    tell(&from, &to);
    ck_assert(promises_take(&to, 1, TAG, 1000));
    tell(&from, &to);
    ck_assert(!promises_take(&to, 1, TAG, 1000));
    promises_add(&from, 1, TAG, 1000); /* for the next message with this tag */
    tell(&from, &to);
    ck_assert(promises_take(&to, 1, TAG, 1000));
}
END_TEST

START_TEST(promises__numbers_go_round)
{
    struct promise memory[2][PROMISES_MAX];
    struct promises from = {.at = memory[0]}, to = {.at = memory[1]};

    for (uint64_t tag = 0; tag < 2000; tag++) {
        promises_add(&from, 1, tag, 1000);
        if (tag % 7 > 0) /* the others are lost, at first */
            tell(&from, &to);
        if (tag % 7 == 1)
            ck_assert(promises_take(&to, 1, tag - 1, 1000));
        if (tag % 7 > 0)
            ck_assert(promises_take(&to, 1, tag, 1000));
        ck_assert_uint_le(from.count, PROMISE_COPIES + 1);
    }
}
END_TEST

/* More than a peer could tell from old ones, had each had its number when it was made. */
START_TEST(promises__untold_ones_have_no_number)
{
    struct promise memory[2][PROMISES_MAX];
    struct promises from = {.at = memory[0]}, to = {.at = memory[1]};

    for (uint64_t tag = 0; tag < 300; tag++)
        promises_add(&from, 1, tag, 1000);
    tell(&from, &to);
    ck_assert(promises_take(&to, 1, 299, 1000));
}
END_TEST

START_TEST(promises__the_oldest_is_forgotten)
{
    struct promise memory[2][PROMISES_MAX];
    struct promises from = {.at = memory[0]}, to = {.at = memory[1]};

    for (uint64_t tag = 0; tag <= PROMISES_MAX; tag++) {
        promises_add(&from, 1, tag, 1000);
        tell(&from, &to);
    }
    ck_assert(!promises_take(&to, 1, 0, 1000));
    for (uint64_t tag = 1; tag <= PROMISES_MAX; tag++)
        ck_assert(promises_take(&to, 1, tag, 1000));
}
END_TEST

/* ---------- two endpoints ---------- */

struct meeting {
    struct sim_pair sim;
    uint8_t body[LEN], landing[LEN];
    uint64_t delivered_ns, small_ns; /* 0: not yet */
    unsigned offers;
    size_t missing;
    int released; /* status of the large message; 1: it is not */
};

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    struct meeting *m = ctx;

    if (event->kind == RDT_EV_OFFER)
        m->offers++;
    if (event->kind == RDT_EV_RELEASED && event->user == m)
        m->released = event->status;
    if (event->kind != RDT_EV_MESSAGE)
        return;
    *(event->pooled ? &m->small_ns : &m->delivered_ns) = sim->now_ns;
    m->missing += event->missing;
    if (event->pooled)
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
}

static struct meeting *meeting_open(void)
{
    static struct meeting m;
    struct sim_config config = {.seed = 1, .app = {.on_event = on_event, .ctx = &m}};

    memset(&m, 0, sizeof m);
    m.released = 1;
    sim_fill(m.body, LEN, TAG);
    for (int side = 0; side < 2; side++)
        config.link[side] = (struct rdt_link_config){.delay_ns = SIM_MS(RTT_MS / 2)};
    config.endpoint[0].cc = RDT_CC_FIXED;
    config.endpoint[0].fixed_window = 2 * LEN;
    sim_open(&m.sim, &config);
    sim_connected(&m.sim);
    return &m;
}

static int post(struct meeting *m)
{
    const struct rdt_landing landing = {
        .buf = m->landing, .cap = LEN, .tag = TAG, .channel = CHANNEL};

    return rdt_post(m->sim.ep[1], m->sim.conn[1], &landing, m->sim.now_ns);
}

static void send(struct meeting *m, size_t len, void *user, size_t budget)
{
    const struct rdt_message message = {.body = m->body,
                                        .body_len = len,
                                        .tag = TAG,
                                        .channel = CHANNEL,
                                        .kind = RDT_UPDATE,
                                        .loss_budget = budget,
                                        .user = user};

    ck_assert_int_eq(rdt_send(m->sim.ep[0], m->sim.conn[0], &message, m->sim.now_ns), 0);
}

static void wait_ms(struct meeting *m, uint64_t ms)
{
    sim_run(&m->sim, m->sim.now_ns + SIM_MS(ms));
}

START_TEST(promise__saves_a_round_trip)
{
    struct meeting *m = meeting_open();
    uint64_t start_ns;

    ck_assert_int_eq(post(m), 0);
    wait_ms(m, RTT_MS);
    start_ns = m->sim.now_ns;
    send(m, LEN, m, 0);
    wait_ms(m, 2 * RTT_MS);
    ck_assert(sim_matches(m->landing, LEN, TAG));
    ck_assert_uint_le(m->delivered_ns, start_ns + SIM_MS(RTT_MS / 2 + 1));
    ck_assert_int_eq(m->released, RDT_OK);
    ck_assert_uint_eq(m->offers, 0);
    sim_close(&m->sim);
}
END_TEST

/* The buffer is taken back while the peer believes in it.  Whoever comes next on the connection
 * does not suffer, and the message waits as any other that was never posted. */
static struct meeting *break_promise(size_t budget)
{
    struct meeting *m = meeting_open();
    uint64_t start_ns;

    ck_assert_int_eq(post(m), 0);
    wait_ms(m, RTT_MS);
    ck_assert_int_eq(rdt_unpost(m->sim.ep[1], m->sim.conn[1], CHANNEL, TAG), 0);
    send(m, LEN, m, budget);
    wait_ms(m, 5 * RTT_MS);
    ck_assert_uint_eq(m->offers, 1);
    ck_assert_uint_gt(sim_stats(&m->sim, 1).unplaced, 0);
    ck_assert_uint_eq(m->delivered_ns, 0);

    const uint64_t sent = sim_stats(&m->sim, 0).bytes_sent;
    start_ns = m->sim.now_ns;
    send(m, 100, NULL, 0);
    wait_ms(m, 5 * RTT_MS);
    ck_assert_uint_gt(m->small_ns, 0);
    ck_assert_uint_le(m->small_ns, start_ns + SIM_MS(RTT_MS / 2 + 1));
    ck_assert_uint_le(sim_stats(&m->sim, 0).bytes_sent, sent + 2000); /* it does not try again */
    return m;
}

START_TEST(promise__broken_and_made_good)
{
    static const size_t budgets[] = {0, LEN / 50, LEN}; /* what finds no place is not lost */

    for (size_t i = 0; i < sizeof budgets / sizeof budgets[0]; i++) {
        struct meeting *m = break_promise(budgets[i]);

        ck_assert_int_eq(post(m), 0);
        wait_ms(m, 2 * RTT_MS);
        ck_assert_uint_gt(m->delivered_ns, 0);
        ck_assert_uint_eq(m->missing, 0);
        ck_assert(sim_matches(m->landing, LEN, TAG));
        ck_assert_int_eq(m->released, RDT_OK);
        sim_close(&m->sim);
    }
}
END_TEST

START_TEST(promise__broken_and_refused)
{
    struct meeting *m = break_promise(0);

    ck_assert_int_eq(rdt_refuse(m->sim.ep[1], m->sim.conn[1], CHANNEL, TAG, m->sim.now_ns), 0);
    wait_ms(m, 2 * RTT_MS);
    ck_assert_int_eq(m->released, RDT_EREFUSED);
    sim_close(&m->sim);
}
END_TEST

START_TEST(promise__broken_and_cancelled)
{
    struct meeting *m = break_promise(0);

    ck_assert_int_eq(rdt_cancel(m->sim.ep[0], m->sim.conn[0], m, m->sim.now_ns), 0);
    wait_ms(m, 2 * RTT_MS);
    ck_assert_int_eq(m->released, RDT_ABORTED);
    ck_assert_int_eq(post(m), 0); /* nobody claims it */
    wait_ms(m, 2 * RTT_MS);
    ck_assert_uint_eq(m->delivered_ns, 0);
    sim_close(&m->sim);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        promises__are_heard_once_and_used_once,
        promises__used_before_the_last_copy_comes,
        promises__numbers_go_round,
        promises__untold_ones_have_no_number,
        promises__the_oldest_is_forgotten,
        promise__saves_a_round_trip,
        promise__broken_and_made_good,
        promise__broken_and_refused,
        promise__broken_and_cancelled,
    };

    return SUITE_MAIN(argc, argv, "promises", tests);
}
