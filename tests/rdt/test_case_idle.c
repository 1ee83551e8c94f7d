/* SPDX-License-Identifier: MIT */
/*
 * Thousands of connections that say nothing: what they cost.
 */
#include <rdt/rdt.h>

#include "suite.h"
#include "usual.h"

#include <sys/mman.h>
#include <unistd.h>

enum {
    COUNT = 10000,
    BUF_BYTES = 65536,
    AT_ONCE = 64,        /* handshakes */
    RESIDENT_MAX = 4608, /* bytes of one connection; see docs/design/transport.md */
    TALKED_MAX = 16384,  /* ... and of one that has carried a message each way */
};

static const uint64_t second = 1000000000;
static const uint64_t ping_ns = UINT64_C(20) * 1000000000;

/* The region of an endpoint: pages that are never touched are never there. */
struct region {
    uint8_t *at;
    size_t bytes;
};
static struct region regions[2];

static void *take_region(void *ctx, size_t size)
{
    struct region *region = ctx;

    region->at = mmap(NULL, size, PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    ck_assert_ptr_ne(region->at, MAP_FAILED);
    region->bytes = size;
    return region->at;
}

static void give_region(void *ctx, void *at)
{
    const struct region *region = ctx;

    munmap(at, region->bytes);
}

static uint64_t resident_bytes(size_t side)
{
    enum { STEP = 1 << 20 };
    static unsigned char present[STEP];
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    const size_t pages = regions[side].bytes / page;
    uint64_t count = 0;

    for (size_t at = 0; at < pages; at += STEP) {
        const size_t some = pages - at < STEP ? pages - at : STEP;

        ck_assert_int_eq(mincore(regions[side].at + at * page, some * page, present), 0);
        for (size_t i = 0; i < some; i++)
            count += present[i] & 1;
    }
    return count * page;
}

struct idle {
    struct rdt_endpoint *ep[2]; /* 0 connects to 1 */
    uint64_t now_ns;
    uint64_t datagram_ns; /* what one takes */
    uint64_t wakeups;     /* moments at which something was due */
    uint64_t datagrams;
    uint64_t trains;
    bool is_one_pair; /* all connections are between the same two addresses */
    struct rdt_conn conns[COUNT];
    uint32_t connected[2];
    uint32_t heard[2]; /* messages */
    uint32_t closed;
    uint32_t reset; /* of these: told that the peer was started anew */
    int openings;
    uint32_t asked;
};

static void open_side(struct idle *t, int side)
{
    struct rdt_config config = {
        .size = sizeof config,
        .allocator = {.alloc = take_region, .free = give_region, .ctx = &regions[side]},
        .listen = side == 1,
        .connections_max = COUNT,
        .messages_max = 16,
        .incoming_max = 16,
        .posts_max = 16,
        .pool_bytes = 1 << 20,
        .dead_ns = 60 * second,
        .ping_ns = ping_ns,
        .cookies = RDT_COOKIES_NEVER};

    memset(config.entropy, ++t->openings, sizeof config.entropy);
    memset(config.reset_key, side + 1, sizeof config.reset_key);
    usual_config(&config);
    ck_assert_int_eq(rdt_open(&t->ep[side], &config), 0);
}

/* Mostly every connection has an address of its own on each side. */
static struct rdt_addr address(const struct idle *t, int side, uint16_t number)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(1 + side), t->is_one_pair ? 1000 : number);
}

static bool carry(struct idle *t, int side)
{
    static uint8_t buf[BUF_BYTES];
    struct rdt_train train;
    bool any = false;

    while (rdt_next_train(t->ep[side], t->now_ns, buf, sizeof buf, &train)) {
        any = true;
        t->trains++;
        for (size_t at = 0; at < train.len; at += train.segment_len) {
            const size_t left = train.len - at;
            const struct rdt_arrival arrival = {
                .from = address(t, side, train.to.port),
                .local = train.to,
                .bytes = buf + at,
                .len = left < train.segment_len ? left : train.segment_len};

            t->datagrams++;
            t->now_ns += t->datagram_ns;
            rdt_input(t->ep[!side], &arrival, t->now_ns);
        }
        if (t->datagram_ns > 0 && rdt_deadline(t->ep[!side]) <= t->now_ns)
            rdt_on_timeout(t->ep[!side], t->now_ns);
    }
    return any;
}

static const struct rdt_message word = {.body = "word", .body_len = 4};

/* Side 1 answers. */
static void take_word(struct idle *t, int side, const struct rdt_event *event)
{
    t->heard[side]++;
    rdt_release(t->ep[side], event->bytes, t->now_ns);
    if (side == 1)
        ck_assert_int_eq(rdt_send(t->ep[1], event->conn, &word, t->now_ns), 0);
}

/* All that is to be done at one moment; the network takes no time. */
static void settle(struct idle *t)
{
    bool any = true;

    while (any) {
        any = false;
        for (int side = 0; side < 2; side++) {
            struct rdt_event event;

            if (rdt_deadline(t->ep[side]) <= t->now_ns)
                rdt_on_timeout(t->ep[side], t->now_ns);
            while (rdt_next_event(t->ep[side], &event)) {
                t->connected[side] += event.kind == RDT_EV_CONNECTED;
                t->closed += event.kind == RDT_EV_CLOSED;
                t->reset += event.kind == RDT_EV_CLOSED && event.reason == RDT_CLOSED_RESET;
                if (event.kind == RDT_EV_MESSAGE)
                    take_word(t, side, &event);
            }
            any = carry(t, side) || any;
        }
    }
}

static void run_until(struct idle *t, uint64_t until_ns)
{
    for (;;) {
        uint64_t next = rdt_deadline(t->ep[0]);

        if (rdt_deadline(t->ep[1]) < next)
            next = rdt_deadline(t->ep[1]);
        if (next > until_ns)
            break;
        t->now_ns = next > t->now_ns ? next : t->now_ns;
        t->wakeups++;
        settle(t);
    }
    t->now_ns = until_ns;
}

/* Everybody connects, a few in each millisecond. */
static void gather(struct idle *t)
{
    open_side(t, 0);
    open_side(t, 1);
    while (t->connected[1] < COUNT) {
        for (unsigned i = 0; i < AT_ONCE && t->asked < COUNT; i++, t->asked++) {
            const struct rdt_addr to = address(t, 1, (uint16_t)(1000 + t->asked));

            ck_assert_int_eq(rdt_connect(t->ep[0], &to, t->now_ns, &t->conns[t->asked]), 0);
        }
        settle(t);
        run_until(t, t->now_ns + second / 1000);
    }
}

static void part(struct idle *t)
{
    rdt_free(t->ep[0]);
    rdt_free(t->ep[1]);
}

/* PING and its acknowledgement for each connection once in ping_ns, in a few moments for all. */
START_TEST(t40__ten_thousand_idle_connections)
{
    enum { INTERVALS = 10 };
    static struct idle t = {.now_ns = second};
    uint64_t before[2];

    gather(&t);
    run_until(&t, t.now_ns + 4 * ping_ns); /* by then rings have begun anew */
    before[0] = resident_bytes(0);
    before[1] = resident_bytes(1);
    t.wakeups = 0;
    t.datagrams = 0;
    run_until(&t, t.now_ns + INTERVALS * ping_ns);
    ck_assert_uint_eq(t.connected[0], COUNT);
    ck_assert_uint_eq(t.closed, 0);
    ck_assert_uint_le(t.datagrams, 2 * (INTERVALS + 1) * (uint64_t)COUNT);
    ck_assert_uint_le(t.wakeups, 2 * 17 * INTERVALS);
    for (size_t side = 0; side < 2; side++) {
        ck_assert_uint_le(before[side], (uint64_t)RESIDENT_MAX * COUNT);
        ck_assert_uint_le(resident_bytes(side), before[side] + before[side] / 100);
    }
    if (getenv("IDLE_SHOW")) {
        printf("resident %llu %llu a connection, datagrams %llu, wakeups %llu\n",
               (unsigned long long)resident_bytes(0) / COUNT,
               (unsigned long long)resident_bytes(1) / COUNT, (unsigned long long)t.datagrams,
               (unsigned long long)t.wakeups);
    }
    part(&t);
}
END_TEST

/* What a connection keeps of its first message in each direction: see
 * docs/design/transport.md. */
START_TEST(t40__ten_thousand_connections_that_have_talked)
{
    static struct idle t = {.now_ns = second};

    gather(&t);
    for (uint32_t i = 0; i < COUNT; i++) { /* one after the other, so that they share a desk */
        ck_assert_int_eq(rdt_send(t.ep[0], t.conns[i], &word, t.now_ns), 0);
        settle(&t);
        run_until(&t, t.now_ns + second / 50);
    }
    run_until(&t, t.now_ns + 4 * ping_ns);
    ck_assert_uint_eq(t.heard[0], COUNT);
    ck_assert_uint_eq(t.heard[1], COUNT);
    ck_assert_uint_eq(t.closed, 0);
    for (size_t side = 0; side < 2; side++) {
        if (getenv("IDLE_SHOW"))
            printf("resident %llu after a word each way\n",
                   (unsigned long long)resident_bytes(side) / COUNT);
        ck_assert_uint_le(resident_bytes(side), (uint64_t)TALKED_MAX * COUNT);
    }
    part(&t);
}
END_TEST

/* What all of them say to the one peer they have leaves together; and nothing that is done for one
 * connection looks at the others, or this would take minutes. */
START_TEST(t40__ten_thousand_connections_of_one_pair_of_addresses)
{
    enum { INTERVALS = 3 };
    static struct idle t = {.now_ns = second, .is_one_pair = true};

    gather(&t);
    run_until(&t, t.now_ns + second);
    t.datagrams = 0;
    t.trains = 0;
    run_until(&t, t.now_ns + INTERVALS * ping_ns);
    ck_assert_uint_eq(t.closed, 0);
    ck_assert_uint_ge(t.datagrams, 2 * (INTERVALS - 1) * (uint64_t)COUNT);
    ck_assert_uint_le(t.trains, t.datagrams / 20);
    for (uint32_t i = 0; i < COUNT; i++)
        ck_assert_int_eq(rdt_close(t.ep[0], t.conns[i], 0, t.now_ns), 0);
    settle(&t);
    run_until(&t, t.now_ns + second);
    ck_assert_uint_eq(t.closed, 2 * COUNT);
    part(&t);
}
END_TEST

/* The last of thousands of answers comes late: nobody asks again for that. */
START_TEST(t40__ten_thousand_pings_that_take_their_time)
{
    enum { INTERVALS = 3 };
    static struct idle t = {.now_ns = second, .is_one_pair = true};

    gather(&t);
    run_until(&t, t.now_ns + second);
    t.datagrams = 0;
    t.datagram_ns = 2000;
    run_until(&t, t.now_ns + INTERVALS * ping_ns);
    ck_assert_uint_eq(t.closed, 0);
    ck_assert_uint_le(t.datagrams, 2 * (INTERVALS + 1) * (uint64_t)COUNT);
    part(&t);
}
END_TEST

/* All PINGs of a while come in one moment, and each peer hears from the answer to its own. */
START_TEST(t44__ten_thousand_peers_hear_of_a_restart)
{
    static struct idle t = {.now_ns = second};

    gather(&t);
    run_until(&t, t.now_ns + 2 * ping_ns);
    rdt_free(t.ep[1]);
    open_side(&t, 1);
    t.datagrams = 0;
    run_until(&t, t.now_ns + ping_ns + second / 10);
    ck_assert_uint_eq(t.reset, COUNT);
    ck_assert_uint_eq(t.closed, COUNT);
    ck_assert_uint_eq(t.datagrams, 2 * COUNT);
    part(&t);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        t40__ten_thousand_idle_connections,
        t40__ten_thousand_connections_that_have_talked,
        t40__ten_thousand_connections_of_one_pair_of_addresses,
        t40__ten_thousand_pings_that_take_their_time,
        t44__ten_thousand_peers_hear_of_a_restart,
    };

    return SUITE_MAIN(argc, argv, "case_idle", tests);
}
