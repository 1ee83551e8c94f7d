/* SPDX-License-Identifier: MIT */
/*
 * A large message does not wait for its grant, and offers, refusals and releases mean what they do
 * when it waits.
 */
#include "rdt/core/endpoint/endpoint.h"
#include "sim_pair.h"
#include "suite.h"

enum { RTT_MS = 40, LEN = 700000, LEN_MAX = 16000000, TAG = 77, PENDING = 1 };

static uint8_t body[LEN_MAX];
static uint8_t landing[LEN_MAX];

static struct {
    struct sim_pair sim;
    bool posts_at_once;
    unsigned acks_to_lose;
    unsigned offers, cancellations;
    uint64_t delivered_ns; /* 0: not yet */
    int status;            /* of the release, or PENDING */
} t;

static void post(bool segments)
{
    const struct rdt_landing place = {
        .buf = segments ? NULL : landing, .cap = LEN_MAX, .tag = TAG, .segments = segments};

    ck_assert_int_eq(rdt_post(t.sim.ep[1], t.sim.conn[1], &place, t.sim.now_ns), 0);
}

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    (void)ctx;
    t.offers += event->kind == RDT_EV_OFFER;
    t.cancellations += event->kind == RDT_EV_CANCELLED;
    if (event->kind == RDT_EV_OFFER && t.posts_at_once)
        post(false);
    else if (event->kind == RDT_EV_SEGMENT)
        memcpy(landing + event->offset, event->segment, event->len);
    else if (event->kind == RDT_EV_RELEASED)
        t.status = event->status;
    else if (event->kind == RDT_EV_MESSAGE && event->pooled)
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
    else if (event->kind == RDT_EV_MESSAGE)
        t.delivered_ns = sim->now_ns;
}

static bool on_datagram(struct sim_pair *sim, int side, struct rdt_arrival *datagram, void *ctx)
{
    const bool is_lost = side == 1 && t.acks_to_lose > 0;

    (void)sim;
    (void)datagram;
    (void)ctx;
    t.acks_to_lose -= is_lost;
    return !is_lost;
}

static void wait_rtts(unsigned count)
{
    sim_run(&t.sim, t.sim.now_ns + SIM_MS(RTT_MS) * count);
}

static void send_and_wait(struct rdt_message message)
{
    message.body = body;
    message.tag = TAG;
    sim_fill(body, message.body_len, t.sim.now_ns);
    t.status = PENDING;
    t.delivered_ns = 0;
    ck_assert_int_eq(rdt_send(t.sim.ep[0], t.sim.conn[0], &message, t.sim.now_ns), 0);
    wait_rtts(5);
}

/* A connection that has carried one message, and whose window never limits it. */
static void set_up_with(uint32_t pool_message_max)
{
    struct sim_config config = {.seed = 1,
                                .uses_default_allocator = true,
                                .app = {.on_event = on_event, .on_datagram = on_datagram}};

    memset(&t, 0, sizeof t);
    for (int side = 0; side < 2; side++)
        config.link[side] = (struct rdt_link_config){.delay_ns = SIM_MS(RTT_MS / 2)};
    config.endpoint[0].cc = RDT_CC_FIXED;
    config.endpoint[0].fixed_window = 2 * (uint64_t)LEN_MAX;
    config.endpoint[1].pool_message_max = pool_message_max;
    sim_open(&t.sim, &config);
    sim_connected(&t.sim);
    send_and_wait((struct rdt_message){.body_len = pool_message_max / INBOX_WARM_SHARE});
}

static void set_up(void)
{
    set_up_with(65536);
}

/* Both sides have got back all that the message took. */
static void tear_down(int status)
{
    const struct inbox *inbox = &t.sim.ep[1]->conns[0].inbox;

    wait_rtts(30);
    ck_assert_int_eq(t.status, status);
    ck_assert_uint_eq(t.sim.ep[0]->conns[0].outbox.early_bytes, 0);
    ck_assert_uint_eq(pool_used(inbox->config.pool), 0);
    ck_assert_uint_eq(inbox->credit.early_loan, 0);
    ck_assert(t.sim.is_closed[1] || inbox->free_message_count == inbox->touched_messages);
    sim_close(&t.sim);
}

static void arrive_unposted(void)
{
    set_up();
    send_and_wait((struct rdt_message){.body_len = LEN});
    ck_assert_uint_eq(sim_stats(&t.sim, 1).payload_received, 8192 + LEN);
    ck_assert_uint_eq(t.offers, 1);
    ck_assert_uint_eq(t.delivered_ns, 0);
    ck_assert_int_eq(t.status, PENDING);
}

START_TEST(early__a_large_message_takes_half_a_round_trip)
{
    static const size_t lens[] = {65537, 70000, 1000000, LEN_MAX};

    set_up();
    t.posts_at_once = true;
    for (size_t i = 0; i < sizeof lens / sizeof lens[0]; i++) {
        const uint64_t start_ns = t.sim.now_ns;

        send_and_wait((struct rdt_message){.body_len = lens[i]});
        ck_assert_uint_eq(t.delivered_ns - start_ns, SIM_MS(RTT_MS / 2));
        ck_assert_int_eq(memcmp(landing, body, lens[i]), 0);
    }
    ck_assert_uint_eq(sim_stats(&t.sim, 0).payload_retransmitted, 0);
    tear_down(RDT_OK);
}
END_TEST

START_TEST(early__a_late_post_delivers_at_once_and_its_grant_survives_loss)
{
    for (int segments = 0; segments < 2; segments++) {
        arrive_unposted();
        memset(landing, 0, LEN);
        t.acks_to_lose = 4;
        post(segments);
        ck_assert_uint_eq(rdt_deadline(t.sim.ep[1]), 0);
        sim_run(&t.sim, t.sim.now_ns + 1);
        ck_assert_uint_gt(t.delivered_ns, 0);
        ck_assert_int_eq(memcmp(landing, body, LEN), 0);
        tear_down(RDT_OK);
    }
}
END_TEST

/* Lost acknowledgements make the chunk arrive more than once. */
START_TEST(early__an_offer_that_is_one_chunk_keeps_its_bytes)
{
    enum { SHORT_LEN = 1000 };

    for (int segments = 0; segments < 2; segments++) {
        for (unsigned lost = 0; lost < 2; lost++) {
            set_up_with(256);
            t.acks_to_lose = lost;
            send_and_wait((struct rdt_message){.body_len = SHORT_LEN});
            ck_assert_uint_eq(sim_stats(&t.sim, 0).payload_retransmitted > 0, lost);
            ck_assert_uint_eq(sim_stats(&t.sim, 1).payload_received, 32 + SHORT_LEN);
            memset(landing, 0, SHORT_LEN);
            post(segments);
            tear_down(RDT_OK);
            ck_assert_uint_gt(t.delivered_ns, 0);
            ck_assert_int_eq(memcmp(landing, body, SHORT_LEN), 0);
        }
    }
}
END_TEST

START_TEST(early__shutdown_confirms_the_message)
{
    arrive_unposted();
    t.acks_to_lose = 2;
    post(false);
    ck_assert_int_eq(rdt_shutdown(t.sim.ep[1], t.sim.conn[1], t.sim.now_ns), 0);
    tear_down(RDT_OK);
}
END_TEST

START_TEST(early__a_whole_message_can_be_refused)
{
    arrive_unposted();
    ck_assert_int_eq(rdt_refuse(t.sim.ep[1], t.sim.conn[1], 0, TAG, t.sim.now_ns), 0);
    tear_down(RDT_EREFUSED);
}
END_TEST

START_TEST(early__a_whole_message_can_be_cancelled_aborted_or_expire)
{
    arrive_unposted();
    ck_assert_int_eq(rdt_cancel(t.sim.ep[0], t.sim.conn[0], NULL, t.sim.now_ns), 0);
    tear_down(RDT_ABORTED);
    ck_assert_uint_eq(t.cancellations, 1);

    arrive_unposted();
    ck_assert_int_eq(rdt_abort(t.sim.ep[1], t.sim.conn[1], t.sim.now_ns), 0);
    tear_down(RDT_ABORTED);

    set_up();
    send_and_wait(
        (struct rdt_message){.body_len = LEN, .kind = RDT_UPDATE, .deadline_ns = SIM_MS(300)});
    tear_down(RDT_ELOST);
}
END_TEST

/* The bank has enough for nothing, or for the first larger block. */
START_TEST(early__without_memory_the_sender_stops_until_the_post)
{
    for (uint64_t left = 0; left <= 1 << 20; left += 1 << 20) {
        set_up();
        t.sim.ep[1]->env.bank.left = left;
        send_and_wait((struct rdt_message){.body_len = LEN});
        const uint64_t unplaced = sim_stats(&t.sim, 1).unplaced;

        ck_assert_uint_gt(unplaced, 0);
        wait_rtts(20);
        ck_assert_uint_eq(sim_stats(&t.sim, 1).unplaced, unplaced);
        memset(landing, 0, LEN);
        post(false);
        tear_down(RDT_OK);
        ck_assert_int_eq(memcmp(landing, body, LEN), 0);
    }
}
END_TEST

START_TEST(early__a_lost_announcement_delays_one_message)
{
    set_up();
    t.posts_at_once = true;
    t.sim.ep[0]->conns[0].outbox.early_window = 0;
    t.sim.ep[1]->conns[0].inbox.early_copies = 0;
    for (int trips = 3; trips > 0; trips -= 2) {
        const uint64_t start_ns = t.sim.now_ns;

        send_and_wait((struct rdt_message){.body_len = LEN});
        ck_assert_uint_eq(t.delivered_ns - start_ns, SIM_MS(trips * RTT_MS / 2));
    }
    tear_down(RDT_OK);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        early__a_large_message_takes_half_a_round_trip,
        early__a_late_post_delivers_at_once_and_its_grant_survives_loss,
        early__an_offer_that_is_one_chunk_keeps_its_bytes,
        early__shutdown_confirms_the_message,
        early__a_whole_message_can_be_refused,
        early__a_whole_message_can_be_cancelled_aborted_or_expire,
        early__without_memory_the_sender_stops_until_the_post,
        early__a_lost_announcement_delays_one_message,
    };

    return SUITE_MAIN(argc, argv, "early", tests);
}
