/* SPDX-License-Identifier: MIT */
/*
 * The estimate of a policer that an endpoint shares among its exchanges and connections.  One
 * sender has several peers, in virtual time.  Each peer is behind one of two links.
 */
#include "suite.h"

#include <rdt/link.h>
#include <rdt/rdt.h>

#define SECONDS(n) ((uint64_t)((n)*1e9))

enum { PEERS_MAX = 4, LINKS = 2, SENDER = PEERS_MAX, MESSAGE_BYTES = 10000 };

static const char policer[] = "police=8mbit:40k,rate=100mbit,delay=20ms";

struct peer {
    unsigned link;
    unsigned messages; /* of an exchange; 0: there is no such peer */
    bool reconnects;   /* for each exchange */
    struct rdt_conn conn;
    bool is_connected;
    unsigned unreceived;
    uint64_t start_ns; /* of the next exchange */
    uint64_t received_bytes;
};

struct star {
    struct peer peers[PEERS_MAX];
    const char *texts[LINKS];
    uint64_t limit_bits_per_s;
    struct rdt_endpoint *eps[PEERS_MAX + 1];
    struct rdt_link *links[LINKS], *back;
    uint64_t now_ns;
    uint64_t limited_ns; /* when the trace last showed a policer */
};

struct outcome {
    double mbit[PEERS_MAX];
    double sent_mbit;     /* into both links, with IP and UDP headers */
    double dropped_share; /* by the first link's policer */
};

static struct rdt_addr address_of(unsigned node)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(node + 1), 7);
}

static unsigned node_at(const struct rdt_addr *address)
{
    return address->ip[sizeof address->ip - 1] - 1u;
}

static void on_trace(void *ctx, const struct rdt_trace *event)
{
    struct star *s = ctx;

    if (event->kind == RDT_TRACE_METRICS && (event->flags & RDT_CORRECTION_POLICER))
        s->limited_ns = event->now_ns;
}

static void set_link(struct star *s, unsigned idx, const char *text)
{
    struct rdt_link_config config;
    struct rdt_link_model *model;
    char why[200];

    ck_assert_int_eq(rdt_link_model_parse(&model, &config, text, NULL, why, sizeof why), 0);
    config.seed = suite_seed(idx);
    if (!s->links[idx])
        ck_assert_int_eq(rdt_link_open(&s->links[idx], &config, 0), 0);
    ck_assert_int_eq(rdt_link_follow(s->links[idx], &config, model, 0, s->now_ns), 0);
    rdt_link_model_free(model);
}

static void connect_peer(struct star *s, unsigned node)
{
    const struct rdt_addr to = address_of(node);

    s->peers[node].is_connected = false;
    ck_assert_int_eq(rdt_connect(s->eps[SENDER], &to, s->now_ns, &s->peers[node].conn), 0);
}

static void star_open(struct star *s)
{
    const struct rdt_link_config back = {.delay_ns = SECONDS(0.02)};
    const unsigned long long seed = suite_seed(0);

    s->now_ns = SECONDS(1);
    for (unsigned node = 0; node <= SENDER; node++) {
        struct rdt_config config = {.size = sizeof config,
                                    .listen = true,
                                    .connections_max = 32,
                                    .datagram_max = 1472,
                                    .datagram_first = 1472,
                                    .receive_buffer_bytes = 8 << 20,
                                    .rate_limit_bits_per_s = s->limit_bits_per_s,
                                    .trace = node == SENDER ? on_trace : NULL,
                                    .trace_ctx = s};

        memcpy(config.entropy, &seed, sizeof seed);
        config.entropy[sizeof seed] = (uint8_t)(node + 1);
        ck_assert_int_eq(rdt_open(&s->eps[node], &config), 0);
    }
    for (unsigned idx = 0; idx < LINKS; idx++)
        set_link(s, idx, s->texts[idx] ? s->texts[idx] : "");
    ck_assert_int_eq(rdt_link_open(&s->back, &back, 0), 0);
    for (unsigned node = 0; node < PEERS_MAX && s->peers[node].messages > 0; node++)
        connect_peer(s, node);
}

static void star_close(struct star *s)
{
    for (unsigned node = 0; node <= SENDER; node++)
        rdt_free(s->eps[node]);
    for (unsigned idx = 0; idx < LINKS; idx++)
        rdt_link_free(s->links[idx]);
    rdt_link_free(s->back);
}

/* The next exchange begins when a reply would have arrived, and 10 ms later. */
static void on_message(struct star *s, unsigned node, const struct rdt_event *event)
{
    struct peer *peer = &s->peers[node];

    peer->received_bytes += event->len;
    rdt_release(s->eps[node], event->bytes, s->now_ns);
    if (--peer->unreceived > 0)
        return;
    peer->start_ns = s->now_ns + SECONDS(0.03);
    if (peer->reconnects) {
        ck_assert_int_eq(rdt_abort(s->eps[SENDER], peer->conn, s->now_ns), 0);
        connect_peer(s, node);
    }
}

static void start_exchange(struct star *s, struct peer *peer)
{
    static const uint8_t body[MESSAGE_BYTES];
    const struct rdt_message message = {.body = body, .body_len = sizeof body};

    for (; peer->unreceived < peer->messages; peer->unreceived++)
        ck_assert_int_eq(rdt_send(s->eps[SENDER], peer->conn, &message, s->now_ns), 0);
}

static void run_node(struct star *s, unsigned node)
{
    static uint8_t bytes[65536];
    struct rdt_event event;
    struct rdt_train batch;

    if (rdt_deadline(s->eps[node]) <= s->now_ns)
        rdt_on_timeout(s->eps[node], s->now_ns);
    while (rdt_next_event(s->eps[node], &event)) {
        if (event.kind == RDT_EV_MESSAGE)
            on_message(s, node, &event);
        else if (event.kind == RDT_EV_CONNECTED && node == SENDER)
            s->peers[node_at(&event.peer)].is_connected = true;
    }
    while (rdt_next_train(s->eps[node], s->now_ns, bytes, sizeof bytes, &batch)) {
        struct rdt_link *link =
            node == SENDER ? s->links[s->peers[node_at(&batch.to)].link] : s->back;

        for (size_t at = 0; at < batch.len; at += batch.segment_len) {
            const size_t left = batch.len - at;
            const size_t len = left < batch.segment_len ? left : batch.segment_len;
            const struct rdt_arrival packet = {address_of(node), batch.to, bytes + at, len, 0};

            rdt_link_put(link, &packet, s->now_ns);
        }
    }
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void step(struct star *s)
{
    struct rdt_link *const links[] = {s->links[0], s->links[1], s->back};
    uint64_t next_ns = s->now_ns + SECONDS(0.002);
    struct rdt_arrival packet;

    for (unsigned i = 0; i <= LINKS; i++)
        while (rdt_link_next(links[i], s->now_ns, &packet))
            rdt_input(s->eps[node_at(&packet.local)], &packet, s->now_ns);
    for (struct peer *peer = s->peers; peer < s->peers + PEERS_MAX; peer++)
        if (peer->is_connected && peer->unreceived == 0 && peer->start_ns <= s->now_ns)
            start_exchange(s, peer);
    for (unsigned node = 0; node <= SENDER; node++) {
        run_node(s, node);
        next_ns = earlier(next_ns, rdt_deadline(s->eps[node]));
    }
    for (unsigned i = 0; i <= LINKS; i++)
        next_ns = earlier(next_ns, rdt_link_deadline(links[i]));
    s->now_ns = next_ns > s->now_ns ? next_ns : s->now_ns + 1;
}

static struct rdt_link_stats stats_of(const struct rdt_link *link)
{
    struct rdt_link_stats stats = {.size = sizeof stats};

    rdt_link_stats(link, &stats);
    return stats;
}

static double sent_bytes(const struct star *s)
{
    const struct rdt_link_stats a = stats_of(s->links[0]), b = stats_of(s->links[1]);

    return (double)(a.bytes_put + b.bytes_put + 28 * (a.put + b.put));
}

static struct outcome run_for(struct star *s, double seconds)
{
    const uint64_t end_ns = s->now_ns + SECONDS(seconds);
    const struct rdt_link_stats before = stats_of(s->links[0]);
    const double sent_before = sent_bytes(s);
    struct outcome outcome;

    for (unsigned node = 0; node < PEERS_MAX; node++)
        s->peers[node].received_bytes = 0;
    while (s->now_ns < end_ns)
        step(s);
    const struct rdt_link_stats after = stats_of(s->links[0]);

    for (unsigned node = 0; node < PEERS_MAX; node++)
        outcome.mbit[node] = (double)s->peers[node].received_bytes * 8e-6 / seconds;
    outcome.sent_mbit = (sent_bytes(s) - sent_before) * 8e-6 / seconds;
    outcome.dropped_share =
        (double)(after.policed - before.policed) / (double)(after.put - before.put + 1);
    return outcome;
}

static struct outcome run_warm(struct star s)
{
    star_open(&s);
    run_for(&s, 5);
    const struct outcome outcome = run_for(&s, 15);

    star_close(&s);
    return outcome;
}

static double total_mbit(const struct outcome *outcome)
{
    return outcome->mbit[0] + outcome->mbit[1] + outcome->mbit[2] + outcome->mbit[3];
}

static struct star three_behind_the_policer(unsigned messages)
{
    const struct peer peer = {.messages = messages};

    return (struct star){.texts = {policer}, .peers = {peer, peer, peer}};
}

START_TEST(policer__connections_share_its_rate)
{
    const unsigned sizes[] = {5, 20, 200};

    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        const struct outcome o = run_warm(three_behind_the_policer(sizes[i]));

        ck_assert_msg(total_mbit(&o) > 6.5 && o.dropped_share < 0.15, "%u: %g Mbit/s, %g dropped",
                      sizes[i], total_mbit(&o), o.dropped_share);
    }
}
END_TEST

START_TEST(policer__a_new_connection_knows_it)
{
    const struct peer peer = {.messages = 10, .reconnects = true};
    const struct outcome o = run_warm((struct star){.texts = {policer}, .peers = {peer}});

    ck_assert_double_lt(o.dropped_share, 0.1);
    ck_assert_double_gt(o.mbit[0], 4.5);
}
END_TEST

START_TEST(policer__its_end_is_noticed)
{
    const char *const links[] = {"rate=40mbit,delay=20ms", "rate=40mbit,delay=20ms,loss=5%",
                                 "rate=40mbit,delay=20ms,loss=20%"};

    for (size_t i = 0; i < sizeof links / sizeof *links; i++) {
        struct star s = three_behind_the_policer(5), never = s;

        never.texts[0] = links[i];
        const struct outcome expected = run_warm(never);

        star_open(&s);
        run_for(&s, 5);
        ck_assert_uint_gt(s.limited_ns, s.now_ns - SECONDS(1));
        set_link(&s, 0, links[i]);
        run_for(&s, i < 2 ? 5 : 20);
        const struct outcome o = run_for(&s, 5);

        ck_assert_msg(total_mbit(&o) > 0.85 * total_mbit(&expected), "%s: %g Mbit/s, not %g",
                      links[i], total_mbit(&o), total_mbit(&expected));
        ck_assert_uint_lt(s.limited_ns, s.now_ns - SECONDS(4));
        star_close(&s);
    }
}
END_TEST

START_TEST(policer__random_loss_is_none)
{
    const char *const links[] = {
        "rate=20mbit,delay=20ms,loss=10%", "rate=20mbit,delay=20ms,loss=25%",
        "rate=20mbit,delay=20ms,loss=15%,burst=4", "rate=20mbit,delay=20ms,loss=10%,jitter=8ms"};

    for (size_t i = 0; i < sizeof links / sizeof *links; i++) {
        struct star s = three_behind_the_policer(2);

        s.texts[0] = links[i];
        star_open(&s);
        run_for(&s, 20);
        ck_assert_msg(s.limited_ns == 0, "%s", links[i]);
        star_close(&s);
    }
}
END_TEST

START_TEST(policer__a_peer_on_a_different_path_keeps_its_rate)
{
    const char *const others[] = {"rate=30mbit,delay=20ms", "rate=30mbit,delay=20ms,loss=10%",
                                  "police=30mbit:100k,rate=200mbit,delay=20ms",
                                  "police=10mbit:40k,rate=100mbit,delay=20ms"};
    const struct peer other = {.link = 1, .messages = 20};

    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        const struct star alone = {.texts = {policer, others[i]}, .peers = {other}};
        const struct star both = {.texts = {"police=2mbit:20k,rate=100mbit,delay=20ms", others[i]},
                                  .peers = {other, {.messages = 4}}};
        const double expected = run_warm(alone).mbit[0];
        const struct outcome o = run_warm(both);

        ck_assert_msg(o.mbit[0] > 0.9 * expected && o.mbit[1] > 1.4, "%s: %g of %g, beside %g",
                      others[i], o.mbit[0], expected, o.mbit[1]);
    }
}
END_TEST

START_TEST(policer__the_users_limit_still_holds)
{
    struct star s = three_behind_the_policer(10);

    s.texts[1] = "rate=100mbit,delay=20ms";
    s.peers[3] = (struct peer){.link = 1, .messages = 200};
    s.limit_bits_per_s = 20000000;
    star_open(&s);
    run_for(&s, 5);
    for (unsigned i = 0; i < 10; i++)
        ck_assert_double_lt(run_for(&s, 0.5).sent_mbit, 20.4);
    ck_assert_uint_gt(s.limited_ns, s.now_ns - SECONDS(1));
    ck_assert_double_gt(run_for(&s, 2).sent_mbit, 17);
    star_close(&s);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {policer__connections_share_its_rate,
                                  policer__a_new_connection_knows_it,
                                  policer__its_end_is_noticed,
                                  policer__random_loss_is_none,
                                  policer__a_peer_on_a_different_path_keeps_its_rate,
                                  policer__the_users_limit_still_holds};

    return SUITE_MAIN(argc, argv, "policer", tests);
}
