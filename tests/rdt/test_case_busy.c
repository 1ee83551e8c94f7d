/* SPDX-License-Identifier: MIT */
/*
 * More connections than may have packets in flight, rdt_config.busy_max, or than the receiver has
 * room for, rdt_config.pool_bytes.
 */
#include "rdt/core/endpoint/endpoint.h"

#include <rdt/link.h>

#include "suite.h"
#include "usual.h"

enum {
    COUNT_MAX = 200,
    MESSAGES = 6, /* of each connection, each way */
    BUF_BYTES = 65536,
    BODY_MAX = 32768,
};

#define MS(n) ((uint64_t)(n)*1000000)

struct pair {
    struct rdt_endpoint *ep[2]; /* 0 connects to 1 */
    struct rdt_link *link[2];   /* from that side */
    struct rdt_conn conn[2][COUNT_MAX];
    uint64_t now_ns;
    unsigned connected[2], closed[2], released[2];
    unsigned got[2][COUNT_MAX][MESSAGES]; /* how often that message arrived there */
    uint64_t bytes_got[2];
    unsigned most_waiting;
};

static struct pair t;
static uint8_t body[BODY_MAX + 256]; /* so that each message can be a part of its own */
static uint8_t buf[BUF_BYTES];

static struct rdt_addr address(int side)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(1 + side), 7000);
}

struct plan {
    const char *link;
    uint32_t count;
    uint32_t busy;
    uint64_t pool_bytes; /* 0: enough for all */
    uint64_t seed;
};

static void open_pair(const struct plan *plan)
{
    struct rdt_link_config link;
    char why[200];

    memset(&t, 0, sizeof t);
    t.now_ns = MS(1);
    for (size_t i = 0; i < sizeof body; i++)
        body[i] = (uint8_t)(i * 31 + (i >> 7));
    ck_assert_msg(rdt_link_parse(&link, plan->link, why, sizeof why) == 0, "%s", why);
    for (int side = 0; side < 2; side++) {
        struct rdt_config config = {.size = sizeof config,
                                    .listen = side == 1,
                                    .connections_max = plan->count,
                                    .busy_max = plan->busy,
                                    .datagram_max = 1452,
                                    .datagram_fixed = true,
                                    .messages_max = MESSAGES,
                                    .incoming_max = MESSAGES,
                                    .pool_bytes = plan->pool_bytes ? plan->pool_bytes : 32 << 20,
                                    .cookies = RDT_COOKIES_NEVER};

        memset(config.entropy, side + 1, sizeof config.entropy);
        memcpy(config.entropy, &plan->seed, sizeof plan->seed);
        usual_config(&config);
        ck_assert_int_eq(rdt_open(&t.ep[side], &config), 0);
        link.seed = plan->seed * 2 + (uint64_t)side;
        ck_assert_int_eq(rdt_link_open(&t.link[side], &link, 0), 0);
    }
    for (uint32_t i = 0; i < plan->count; i++) {
        const struct rdt_addr to = address(1);

        ck_assert_int_eq(rdt_connect(t.ep[0], &to, t.now_ns, &t.conn[0][i]), 0);
    }
}

static void close_pair(void)
{
    for (int side = 0; side < 2; side++) {
        rdt_free(t.ep[side]);
        rdt_link_free(t.link[side]);
    }
}

/* Its tag says which connection and message; the side that connects numbers connections. */
static void take_message(int side, const struct rdt_event *event)
{
    const uint64_t connection = event->tag / MESSAGES;
    const uint64_t number = event->tag % MESSAGES;

    ck_assert_uint_lt(connection, COUNT_MAX);
    ck_assert_int_eq(memcmp(event->bytes, body + event->tag % 256, event->len), 0);
    t.got[side][connection][number]++;
    t.bytes_got[side] += event->len;
    if (side == 1)
        t.conn[1][connection] = event->conn;
    rdt_release(t.ep[side], event->bytes, t.now_ns);
}

static void take_events(int side)
{
    struct rdt_event event;

    while (rdt_next_event(t.ep[side], &event)) {
        t.connected[side] += event.kind == RDT_EV_CONNECTED;
        t.closed[side] += event.kind == RDT_EV_CLOSED;
        if (event.kind == RDT_EV_RELEASED) {
            ck_assert_int_eq(event.status, 0);
            t.released[side]++;
        }
        if (event.kind == RDT_EV_MESSAGE)
            take_message(side, &event);
    }
}

static void send_all(int side)
{
    struct rdt_train train;

    while (rdt_next_train(t.ep[side], t.now_ns, buf, sizeof buf, &train)) {
        for (size_t at = 0; at < train.len; at += train.segment_len) {
            const size_t left = train.len - at;
            const struct rdt_arrival datagram = {
                .from = address(side),
                .local = train.to,
                .bytes = buf + at,
                .len = left < train.segment_len ? left : train.segment_len};

            rdt_link_put(t.link[side], &datagram, t.now_ns);
        }
    }
}

static unsigned count_waiting(const struct rdt_endpoint *ep)
{
    unsigned count = 0;

    for (uint32_t slot = 0; slot < ep->touched; slot++)
        count += ep->conns[slot].is_waiting;
    return count;
}

static void turn(int side)
{
    struct rdt_arrival in;

    while (rdt_link_next(t.link[!side], t.now_ns, &in))
        rdt_input(t.ep[side], &in, t.now_ns);
    if (rdt_deadline(t.ep[side]) <= t.now_ns)
        rdt_on_timeout(t.ep[side], t.now_ns);
    take_events(side);
    send_all(side);
    take_events(side);
    ck_assert_uint_le(t.ep[side]->env.lender.touched, t.ep[side]->env.config.busy_max);
    if (count_waiting(t.ep[side]) > t.most_waiting)
        t.most_waiting = count_waiting(t.ep[side]);
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void run(uint64_t for_ns)
{
    const uint64_t until_ns = t.now_ns + for_ns;

    turn(0); /* what was asked for meanwhile */
    turn(1);
    for (;;) {
        uint64_t next = until_ns;

        for (int side = 0; side < 2; side++) {
            next = least(next, rdt_deadline(t.ep[side]));
            next = least(next, rdt_link_deadline(t.link[side]));
        }
        if (next > t.now_ns)
            t.now_ns = next;
        if (t.now_ns >= until_ns)
            break;
        turn(0);
        turn(1);
    }
}

static void say(int side, uint32_t connection, unsigned number, size_t len)
{
    const uint64_t tag = (uint64_t)connection * MESSAGES + number;
    const struct rdt_message message = {
        .body = body + tag % 256, .body_len = len, .tag = tag, .ordered = number % 2 == 0};

    ck_assert_int_eq(rdt_send(t.ep[side], t.conn[side][connection], &message, t.now_ns), 0);
}

static size_t size_of(uint32_t connection, unsigned number)
{
    static const size_t sizes[] = {1, 64, 1400, 5000, 20000, BODY_MAX};

    return sizes[(connection + number) % 6];
}

static void all_say(int side, uint32_t count, unsigned first, unsigned end)
{
    for (uint32_t i = 0; i < count; i++) {
        for (unsigned number = first; number < end; number++)
            say(side, i, number, size_of(i, number));
    }
}

static void check_all(int side, uint32_t count, unsigned first, unsigned end)
{
    for (uint32_t i = 0; i < count; i++) {
        for (unsigned number = first; number < end; number++)
            ck_assert_msg(t.got[side][i][number] == 1, "%d: message %u of %u: %u times", side,
                          number, i, t.got[side][i][number]);
    }
}

static void share(const char *link, uint32_t busy, uint64_t seed)
{
    const struct plan plan = {.link = link, .count = COUNT_MAX, .busy = busy, .seed = seed};

    open_pair(&plan);
    all_say(0, COUNT_MAX, 0, MESSAGES / 2);
    run(MS(60000));
    check_all(1, COUNT_MAX, 0, MESSAGES / 2);
    ck_assert_uint_eq(t.connected[0], COUNT_MAX);
    ck_assert_uint_eq(t.connected[1], COUNT_MAX);
    ck_assert_uint_gt(t.most_waiting, busy);
    all_say(0, COUNT_MAX, MESSAGES / 2, MESSAGES);
    all_say(1, COUNT_MAX, 0, MESSAGES);
    run(MS(120000));
    check_all(1, COUNT_MAX, 0, MESSAGES);
    check_all(0, COUNT_MAX, 0, MESSAGES);
    ck_assert_uint_eq(t.released[0], COUNT_MAX * MESSAGES);
    ck_assert_uint_eq(t.released[1], COUNT_MAX * MESSAGES);
    ck_assert_uint_eq(t.closed[0] + t.closed[1], 0);
    ck_assert_uint_eq(count_waiting(t.ep[0]) + count_waiting(t.ep[1]), 0);
    for (uint32_t i = 0; i < COUNT_MAX; i++)
        ck_assert_int_eq(rdt_close(t.ep[0], t.conn[0][i], MS(1000), t.now_ns), 0);
    run(MS(10000));
    ck_assert_uint_eq(t.closed[0], COUNT_MAX);
    ck_assert_uint_eq(t.closed[1], COUNT_MAX);
    ck_assert_uint_eq(t.ep[0]->env.lender.lent.head, CHAIN_NIL);
    ck_assert_uint_eq(t.ep[1]->env.lender.lent.head, CHAIN_NIL);
    close_pair();
}

/* Nobody is dead meanwhile, and every message arrives once. */
START_TEST(busy__T40_two_hundred_share_eight)
{
    share("delay=2ms,loss=3%,reorder=5%:3ms,duplicate=1%,rate=500mbit", 8, 1);
}
END_TEST

START_TEST(busy__T40_two_hundred_share_one)
{
    share("delay=1ms,loss=1%,reorder=5%:1ms,rate=500mbit", 1, 2);
}
END_TEST

/* One that always has something in flight lets others have their turn; who waits receives all the
 * same. */
START_TEST(busy__T40_turns_are_taken)
{
    static uint8_t large[8 << 20];
    const struct plan plan = {.link = "delay=5ms,rate=10mbit,loss=1%", .count = 3, .busy = 1};
    const struct rdt_message message = {.body = large, .body_len = sizeof large, .tag = 1};
    struct rdt_landing landing = {.buf = malloc(sizeof large), .cap = sizeof large, .tag = 1};

    open_pair(&plan);
    run(MS(500));
    for (uint32_t i = 0; i < 3; i++)
        say(0, i, 0, 100);
    run(MS(500));
    check_all(1, 3, 0, 1);
    ck_assert_int_eq(rdt_post(t.ep[1], t.conn[1][0], &landing, t.now_ns), 0);
    run(MS(100));
    ck_assert_int_eq(rdt_send(t.ep[0], t.conn[0][0], &message, t.now_ns), 0);
    run(MS(1000));
    say(0, 1, 1, 3000);
    say(1, 1, 0, 3000);
    run(MS(1000));
    ck_assert_uint_eq(t.got[1][1][1], 1);
    ck_assert_uint_eq(t.got[0][1][0], 1);
    ck_assert_uint_eq(t.released[0], 4); /* the large one is still under way */
    run(MS(4000));
    ck_assert_uint_eq(t.closed[0] + t.closed[1], 0);
    ck_assert_uint_eq(t.released[0], 4);
    ck_assert_int_eq(rdt_abort(t.ep[0], t.conn[0][2], t.now_ns), 0);
    run(MS(100));
    ck_assert_uint_eq(t.closed[0], 1);
    close_pair();
    free(landing.buf);
}
END_TEST

/* The last of many connections is promised little more than its largest message: a large one does
 * not wait until all small ones are there, of which there is always one more. */
START_TEST(busy__who_chats_can_send_more)
{
    const struct plan plan = {.link = "delay=5ms", .count = 10, .busy = 10, .pool_bytes = 1 << 20};

    open_pair(&plan);
    run(MS(100));
    for (uint64_t i = 0; i < 1000 && t.got[1][9][1] == 0; i++) {
        const struct rdt_message word = {
            .body = body + 8 * MESSAGES, .body_len = 64, .tag = 8 * MESSAGES};

        ck_assert_int_eq(rdt_send(t.ep[0], t.conn[0][9], &word, t.now_ns), 0);
        if (i == 20)
            say(0, 9, 1, BODY_MAX + 100); /* costs twice that */
        run(MS(4));
    }
    ck_assert_uint_eq(t.got[1][9][1], 1);
    close_pair();
}
END_TEST

/* Who waits for a desk, and misses packets, does not get one past the queue that it stands in: the
 * next would be its second. */
START_TEST(busy__who_waits_gets_one_desk)
{
    const struct plan plan = {.link = "delay=1ms", .count = 3, .busy = 2};
    const struct rdt_link_config cut = {.loss = 1};
    struct conn *last;
    unsigned waited = 0;

    open_pair(&plan);
    run(MS(500));
    last = &t.ep[0]->conns[t.conn[0][2].slot];
    rdt_link_set(t.link[1], &cut);
    for (uint32_t i = 0; i < 2; i++)
        say(0, i, 0, 3000);
    for (unsigned i = 0; i < 20; i++) {
        run(MS(20)); /* the peers of the others seem to take nothing any more */
        if (i == 15)
            say(0, 2, 0, 3000);
        run(0);
        waited += last->is_waiting;
        endpoint_lend_for_gap(t.ep[0], last);
        ck_assert(!last->is_waiting || !conn_has_desk(last));
    }
    ck_assert_uint_gt(waited, 0);
    close_pair();
}
END_TEST

/* Connections without a desk notice that their peer is gone, when it is time and not before. */
START_TEST(busy__T40_who_has_no_desk_notices_the_end)
{
    const struct plan plan = {.link = "delay=1ms,loss=3%", .count = 50, .busy = 2, .seed = 3};
    struct rdt_link_config cut = {.loss = 1};
    uint64_t cut_ns;

    open_pair(&plan);
    run(MS(60000));
    ck_assert_uint_eq(t.connected[1], 50);
    ck_assert_uint_eq(t.closed[0] + t.closed[1], 0);
    cut_ns = t.now_ns;
    rdt_link_set(t.link[0], &cut);
    rdt_link_set(t.link[1], &cut);
    run(MS(1700));
    ck_assert_uint_eq(t.closed[0] + t.closed[1], 0);
    run(MS(900));
    ck_assert_uint_eq(t.closed[0], 50);
    ck_assert_uint_eq(t.closed[1], 50);
    ck_assert_uint_le(t.now_ns - cut_ns, MS(2600));
    close_pair();
}
END_TEST

/* Everybody sends more than the pool has room for; len 0: of all sizes.  Who has begun to send a
 * message may have to wait for working memory, or for a message that goes first, while others wait
 * for the room that it takes: all of them come through. */
static void squeeze(const struct plan *plan, size_t len, bool ordered, bool urgent_last)
{
    const unsigned all = plan->count * MESSAGES;

    open_pair(plan);
    run(MS(2000));
    ck_assert_uint_eq(t.connected[1], plan->count);
    for (unsigned number = 0; number < MESSAGES; number++) {
        for (uint32_t i = 0; i < plan->count; i++) {
            const uint64_t tag = (uint64_t)i * MESSAGES + number;
            const struct rdt_message message = {
                .body = body + tag % 256,
                .body_len = len > 0 ? len : size_of(i, number),
                .tag = tag,
                .ordered = ordered,
                .channel = (uint16_t)(urgent_last ? MESSAGES - number : 0)};

            ck_assert_int_eq(rdt_send(t.ep[0], t.conn[0][i], &message, t.now_ns), 0);
        }
        if (urgent_last)
            run(MS(2));
    }
    for (unsigned i = 0; i < 300 && t.released[0] < all; i++)
        run(MS(100));
    check_all(1, plan->count, 0, MESSAGES);
    ck_assert_uint_eq(t.released[0], all);
    ck_assert_uint_eq(t.closed[0] + t.closed[1], 0);
    close_pair();
}

START_TEST(busy__G47_those_with_room_get_their_turn)
{
    const struct plan plan = {
        .link = "delay=1ms,rate=1gbit", .count = COUNT_MAX, .busy = 50, .pool_bytes = 300000};

    squeeze(&plan, 20000, false, false);
}
END_TEST

START_TEST(busy__G47_a_pool_for_one_message)
{
    const struct plan plan = {
        .link = "delay=1ms,rate=1gbit", .count = COUNT_MAX, .pool_bytes = 65536, .seed = 1};

    squeeze(&plan, 0, false, false);
}
END_TEST

START_TEST(busy__G47_a_pool_full_of_messages_that_wait_for_earlier_ones)
{
    const struct plan plan = {.link = "delay=1ms,rate=1gbit,loss=3%",
                              .count = COUNT_MAX,
                              .pool_bytes = 300000,
                              .seed = 2};

    squeeze(&plan, 3000, true, false);
}
END_TEST

START_TEST(busy__G47_a_pool_full_of_messages_that_wait_for_urgent_ones)
{
    const struct plan plan = {
        .link = "delay=1ms,rate=1gbit", .count = COUNT_MAX, .pool_bytes = 1 << 20, .seed = 3};

    squeeze(&plan, 3000, false, true);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        busy__T40_two_hundred_share_eight,
        busy__T40_two_hundred_share_one,
        busy__T40_turns_are_taken,
        busy__who_chats_can_send_more,
        busy__who_waits_gets_one_desk,
        busy__T40_who_has_no_desk_notices_the_end,
        busy__G47_those_with_room_get_their_turn,
        busy__G47_a_pool_for_one_message,
        busy__G47_a_pool_full_of_messages_that_wait_for_earlier_ones,
        busy__G47_a_pool_full_of_messages_that_wait_for_urgent_ones,
    };

    return SUITE_MAIN(argc, argv, "case_busy", tests);
}
