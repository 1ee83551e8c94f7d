/* SPDX-License-Identifier: MIT */
/*
 * After rdt_open nothing is allocated and nothing given back, neither through the endpoint's
 * allocator nor behind its back: the linker gives this file what the core calls (--wrap).
 */
#include <rdt/rdt.h>

#include "suite.h"
#include "usual.h"

enum {
    BUF_BYTES = 65536,
    LARGE = 1 << 20,
    SMALL = 1000,
    COUNT = 400,     /* messages, half of them large */
    PENDING = 8,     /* at a time */
    LOST_EACH = 97,  /* of so many datagrams one */
    TURN_NS = 20000, /* between two looks at the network */
};

static unsigned long calls;

/* NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's names. */
void *__real_malloc(size_t size);
void *__real_calloc(size_t count, size_t size);
void *__real_realloc(void *ptr, size_t size);
void *__real_aligned_alloc(size_t alignment, size_t size);
void *__real_mmap(void *at, size_t len, int protection, int flags, int fd, off_t offset);
void *__wrap_mmap(void *at, size_t len, int protection, int flags, int fd, off_t offset);
void __real_free(void *ptr);
void *__wrap_malloc(size_t size);
void *__wrap_calloc(size_t count, size_t size);
void *__wrap_realloc(void *ptr, size_t size);
void *__wrap_aligned_alloc(size_t alignment, size_t size);
void __wrap_free(void *ptr);

void *__wrap_malloc(size_t size)
{
    calls++;
    return __real_malloc(size);
}

void *__wrap_calloc(size_t count, size_t size)
{
    calls++;
    return __real_calloc(count, size);
}

void *__wrap_realloc(void *ptr, size_t size)
{
    calls++;
    return __real_realloc(ptr, size);
}

void *__wrap_aligned_alloc(size_t alignment, size_t size)
{
    calls++;
    return __real_aligned_alloc(alignment, size);
}

void *__wrap_mmap(void *at, size_t len, int protection, int flags, int fd, off_t offset)
{
    calls++;
    return __real_mmap(at, len, protection, flags, fd, offset);
}

void __wrap_free(void *ptr)
{
    calls++;
    __real_free(ptr);
}
/* NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming) */

struct side {
    struct rdt_endpoint *ep;
    struct rdt_conn conn;
    bool is_connected;
    bool is_closed;
    unsigned sent;
    unsigned released;
    unsigned received;
};

static struct side sides[2]; /* 0 connects to 1 and sends */
static uint64_t now_ns;
static uint8_t body[LARGE];
static uint8_t landing[LARGE];

/* In the loop no check that holds: Check itself allocates for it. */
static void must(int err)
{
    if (err)
        ck_abort_msg("%s", rdt_strerror(err));
}

static void post(void)
{
    const struct rdt_landing place = {.buf = landing, .cap = sizeof landing, .channel = 1};

    must(rdt_post(sides[1].ep, sides[1].conn, &place, now_ns));
}

static void take_events(struct side *s)
{
    struct rdt_event event;

    while (rdt_next_event(s->ep, &event)) {
        s->released += event.kind == RDT_EV_RELEASED;
        s->received += event.kind == RDT_EV_MESSAGE;
        s->is_closed = s->is_closed || event.kind == RDT_EV_CLOSED;
        if (event.kind == RDT_EV_CONNECTED) {
            s->is_connected = true;
            s->conn = event.conn;
        }
        if (event.kind == RDT_EV_MESSAGE && event.pooled)
            rdt_release(s->ep, event.bytes, now_ns);
        else if ((event.kind == RDT_EV_CONNECTED && event.incoming) || event.kind == RDT_EV_MESSAGE)
            post();
    }
}

/* Small and large ones in turn, and some of which a little may be missing. */
static void send_more(struct side *s)
{
    for (; s->sent < COUNT && s->sent - s->released < PENDING; s->sent++) {
        const bool is_large = s->sent % 2;
        const struct rdt_message message = {.body = body,
                                            .body_len = is_large ? LARGE : SMALL,
                                            .channel = is_large,
                                            .ordered = !is_large,
                                            .kind = is_large ? RDT_UPDATE : RDT_DATA,
                                            .loss_budget = s->sent % 4 == 3 ? LARGE / 50 : 0};

        must(rdt_send(s->ep, s->conn, &message, now_ns));
    }
}

static void carry(struct side *from, struct side *to)
{
    static uint8_t buf[BUF_BYTES];
    static unsigned count;
    struct rdt_train train;

    while (rdt_next_train(from->ep, now_ns, buf, sizeof buf, &train)) {
        for (size_t at = 0; at < train.len; at += train.segment_len) {
            const size_t left = train.len - at;
            const struct rdt_arrival arrival = {
                .from = rdt_addr_v4(10, 0, 0, 1, 1),
                .bytes = buf + at,
                .len = left < train.segment_len ? left : train.segment_len};

            if (++count % LOST_EACH != 0)
                rdt_input(to->ep, &arrival, now_ns);
        }
    }
}

static void play(void)
{
    const struct rdt_addr addr = rdt_addr_v4(10, 0, 0, 1, 1);

    must(rdt_connect(sides[0].ep, &addr, now_ns, &sides[0].conn));
    while (!sides[0].is_closed || !sides[1].is_closed) {
        for (int i = 0; i < 2; i++) {
            if (rdt_deadline(sides[i].ep) <= now_ns)
                rdt_on_timeout(sides[i].ep, now_ns);
            take_events(&sides[i]);
            carry(&sides[i], &sides[!i]);
        }
        if (sides[0].is_connected)
            send_more(&sides[0]);
        if (sides[0].released == COUNT)
            rdt_close(sides[0].ep, sides[0].conn, UINT64_MAX, now_ns);
        now_ns += TURN_NS;
        if (now_ns > UINT64_C(100000000000))
            ck_abort_msg("%u of %d released", sides[0].released, COUNT);
    }
}

START_TEST(allocation__none_after_open)
{
    struct rdt_stats stats = {.size = sizeof stats};
    unsigned long opened;

    now_ns = 1000000000;
    for (int i = 0; i < 2; i++) {
        struct rdt_config config = {.size = sizeof config,
                                    .listen = i == 1,
                                    .connections_max = 1,
                                    .datagram_max = 1452,
                                    .receive_buffer_bytes = 8 << 20};

        config.entropy[0] = (uint8_t)i;
        usual_config(&config);
        opened = calls;
        must(rdt_open(&sides[i].ep, &config));
        ck_assert_uint_gt(calls, opened); /* the calls do come here */
    }
    opened = calls;
    play();
    ck_assert_uint_eq(calls, opened);
    rdt_endpoint_stats(sides[0].ep, &stats);
    ck_assert_uint_gt(stats.payload_retransmitted, 0);
    ck_assert_uint_eq(sides[1].received, COUNT);
    rdt_free(sides[0].ep);
    rdt_free(sides[1].ep);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {allocation__none_after_open};

    return SUITE_MAIN(argc, argv, "allocation", tests);
}
