/* SPDX-License-Identifier: MIT */
/*
 * Small messages on a lower channel than the large ones that are under way on their connection: no
 * more than one train of those leaves before them, nor arrives before them of what left later.  A
 * gibibyte is one mapping that is never written to, lent to every large message, and is taken in
 * segments: it needs no memory of its size.
 */
#include <sys/mman.h>

#include "sim_pair.h"
#include "suite.h"

enum {
    URGENT = 0, /* channels */
    BULK = 1,
    SMALL = 64,          /* bytes of an urgent message */
    COUNT_MAX = 4096,    /* of them */
    TRAIN_BYTES = 65507, /* rdt_config.train_bytes_max */
    TYPE_RETRANSMIT = 3, /* rdt/docs/protocol.md, section 1 */
    LARGE_MAX = 1024,    /* messages */
};

static const size_t gibibyte = (size_t)1 << 30;

struct scene {
    const char *name;
    const char *forward; /* from side 0, which sends the urgent ones */
    const char *back;
    enum rdt_cc cc;
    int bulk_from;  /* side; 2: both */
    unsigned large; /* messages from each of those */
    size_t large_bytes;
    bool offers;             /* the receiver posts when it hears of them, else before */
    bool leaves_offers;      /* ... or never */
    uint32_t datagram;       /* 0: 1452 */
    uint64_t receive_buffer; /* 0: the usual one, which holds less than the path */
    uint64_t gap_ns;         /* between urgent ones */
    uint64_t wait_ns;        /* until one leaves, at most; 0: 7 ms, a train at 100 Mbit/s */
};

struct play {
    struct sim_pair sim;
    const struct scene *scene;
    uint8_t *body;
    unsigned sent[2], whole[2]; /* large ones, by sender */
    unsigned urgent, left, delivered;
    bool is_waiting; /* the newest urgent one has not left yet */
    uint64_t next_ns;
    uint64_t sent_ns[COUNT_MAX];
    uint64_t took_ns[COUNT_MAX];
    uint64_t begun_bytes[COUNT_MAX]; /* of all messages, when it was sent */
    unsigned late;        /* more than a train of what left after them was there before them */
    unsigned repeated;    /* they were lost */
    uint64_t ahead_bytes; /* that left before the newest */
    uint64_t ahead_most;
    uint64_t waited_most_ns;
};

static bool sends_bulk(const struct scene *scene, int side)
{
    return scene->bulk_from == 2 || scene->bulk_from == side;
}

static void post(struct play *p, int side, uint64_t tag)
{
    const struct rdt_landing landing = {
        .cap = p->scene->large_bytes, .channel = BULK, .tag = tag, .segments = true};

    ck_assert_int_eq(rdt_post(p->sim.ep[side], p->sim.conn[side], &landing, p->sim.now_ns), 0);
}

static void say_urgent(struct play *p)
{
    const struct rdt_message message = {
        .body = p->body, .body_len = SMALL, .channel = URGENT, .tag = p->urgent};

    if (p->is_waiting || p->urgent == COUNT_MAX || p->sim.now_ns < p->next_ns)
        return;
    ck_assert_int_eq(rdt_send(p->sim.ep[0], p->sim.conn[0], &message, p->sim.now_ns), 0);
    p->begun_bytes[p->urgent] = sim_stats(&p->sim, 0).payload_sent;
    p->sent_ns[p->urgent++] = p->sim.now_ns;
    p->is_waiting = true;
    p->ahead_bytes = 0;
    p->next_ns = p->sim.now_ns + p->scene->gap_ns;
}

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    struct play *p = ctx;

    if (event->kind == RDT_EV_OFFER && !p->scene->leaves_offers) {
        post(p, side, event->tag);
    } else if (event->kind == RDT_EV_MESSAGE && event->channel == URGENT) {
        p->took_ns[event->tag] = sim->now_ns - p->sent_ns[event->tag];
        p->late += sim_stats(sim, 1).payload_received > p->begun_bytes[event->tag] + TRAIN_BYTES;
        p->delivered++;
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
    } else if (event->kind == RDT_EV_MESSAGE) {
        p->whole[!side]++;
    }
}

static void push_bulk(struct play *p, int side)
{
    struct rdt_message message = {
        .body = p->body, .body_len = p->scene->large_bytes, .channel = BULK};

    while (p->sent[side] < p->scene->large) {
        message.tag = p->sent[side];
        if (rdt_send(p->sim.ep[side], p->sim.conn[side], &message, p->sim.now_ns) == RDT_EAGAIN)
            return;
        p->sent[side]++;
    }
}

/* Urgent ones alternately when the time has come and in the middle of a train, if there is one. */
static uint64_t on_turn(struct sim_pair *sim, int side, void *ctx)
{
    struct play *p = ctx;
    uint64_t due_ns;

    if (!sim->is_connected[side])
        return UINT64_MAX;
    if (sends_bulk(p->scene, side))
        push_bulk(p, side);
    if (side == 1)
        return UINT64_MAX;
    due_ns = p->next_ns + p->urgent % 2 * p->scene->gap_ns;
    if (sim->now_ns >= due_ns)
        say_urgent(p);
    return due_ns > sim->now_ns ? due_ns : UINT64_MAX;
}

/* The newest urgent one; one that is sent again shares its datagram with it. */
static void on_left(struct play *p)
{
    const uint64_t waited_ns = p->sim.now_ns - p->sent_ns[p->urgent - 1];

    p->is_waiting = false;
    if (p->ahead_bytes > p->ahead_most)
        p->ahead_most = p->ahead_bytes;
    if (waited_ns > p->waited_most_ns)
        p->waited_most_ns = waited_ns;
    p->left++;
}

static bool on_datagram(struct sim_pair *sim, int side, struct rdt_arrival *datagram, void *ctx)
{
    const uint8_t *bytes = datagram->bytes;
    const bool is_data = bytes[8] == RDT_DATA || bytes[8] == TYPE_RETRANSMIT;
    struct play *p = ctx;

    (void)sim;
    if (side != 0 || !is_data)
        return true;
    if (bytes[10] == BULK) {
        p->ahead_bytes += datagram->len;
        if (p->urgent % 2 == 1)
            say_urgent(p);
        return true;
    }
    p->repeated += bytes[8] == TYPE_RETRANSMIT;
    if (p->is_waiting)
        on_left(p);
    return true;
}

static bool is_over(void *ctx)
{
    const struct play *p = ctx;

    for (int side = 0; side < 2; side++)
        if (sends_bulk(p->scene, side) && p->whole[side] < p->scene->large)
            return false;
    return true;
}

static int by_time(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a;
    const uint64_t y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

static double ms_of(uint64_t ns)
{
    return (double)ns / 1e6;
}

static void show(const struct play *p)
{
    const unsigned half = p->delivered / 2;
    const unsigned most = p->delivered * 99 / 100;

    if (!getenv("URGENT_SHOW"))
        return;
    printf("%s, %s: %u urgent, at most %llu bytes before one, %.3f ms until it left; there after "
           "%.3f ms p50, %.3f p99; %u late, %u lost; at %.3f s\n",
           rdt_cc_name(p->scene->cc), p->scene->name, p->left, (unsigned long long)p->ahead_most,
           ms_of(p->waited_most_ns), ms_of(p->took_ns[half]), ms_of(p->took_ns[most]), p->late,
           p->repeated, ms_of(p->sim.now_ns) / 1e3 - 1);
}

static void play(struct play *p, const struct scene *scene)
{
    struct sim_config config = {.seed = suite_seed(0), .start_ns = SIM_S(1)};
    char why[200];

    memset(p, 0, sizeof *p);
    p->scene = scene;
    p->body = mmap(NULL, gibibyte, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    ck_assert_ptr_ne(p->body, MAP_FAILED);
    madvise(p->body, gibibyte, MADV_HUGEPAGE); /* one page of zeroes, mostly */
    config.app = (struct sim_app){
        .on_event = on_event, .on_turn = on_turn, .on_datagram = on_datagram, .ctx = p};
    ck_assert_msg(rdt_link_parse(&config.link[0], scene->forward, why, sizeof why) == 0, "%s", why);
    ck_assert_msg(rdt_link_parse(&config.link[1], scene->back, why, sizeof why) == 0, "%s", why);
    for (int side = 0; side < 2; side++) {
        config.endpoint[side].cc = scene->cc;
        config.endpoint[side].datagram_max = scene->datagram;
        config.endpoint[side].datagram_fixed = true;
        config.endpoint[side].receive_buffer_bytes = scene->receive_buffer;
    }
    p->next_ns = SIM_S(1) + SIM_MS(100);
    sim_open(&p->sim, &config);
    sim_connected(&p->sim);
    for (int side = 0; side < 2; side++)
        for (unsigned i = 0; i < scene->large && !scene->offers && !scene->leaves_offers; i++)
            if (sends_bulk(scene, !side))
                post(p, side, i);
    p->sim.app_next_ns[0] = p->sim.app_next_ns[1] = 0;
    if (scene->leaves_offers)
        sim_run(&p->sim, p->sim.now_ns + SIM_S(1));
    else
        ck_assert(sim_run_until(&p->sim, p->sim.now_ns + SIM_S(100), is_over, p));
    qsort(p->took_ns, p->delivered, sizeof p->took_ns[0], by_time);
    show(p);
    sim_close(&p->sim);
    munmap(p->body, gibibyte);
}

static void check_one(const struct scene *scene)
{
    static struct play p;

    play(&p, scene);
    ck_assert_uint_ge(p.left, 20);
    ck_assert_uint_le(p.ahead_most, TRAIN_BYTES);
    ck_assert_uint_le(p.waited_most_ns, scene->wait_ns ? scene->wait_ns : SIM_MS(7));
    ck_assert_uint_ge(p.delivered, 20);
    ck_assert_uint_le(p.late, p.repeated);
}

static void check(const struct scene *scene)
{
    struct scene own = *scene;

    for (int i = 0; i <= RDT_CC_MAX; i++) {
        if (!rdt_cc_name((enum rdt_cc)i))
            continue;
        own.cc = (enum rdt_cc)i;
        check_one(&own);
    }
}

/* Under the usual algorithm: it costs two seconds of a processor. */
START_TEST(urgent__a_gibibyte)
{
    check_one(&(struct scene){.name = "a gibibyte",
                              .datagram = 8952,
                              .receive_buffer = 8 << 20,
                              .forward = "rate=10gbit,delay=100us,queue=2m",
                              .back = "rate=10gbit,delay=100us",
                              .large = 1,
                              .large_bytes = gibibyte,
                              .gap_ns = SIM_MS(1)});
}
END_TEST

START_TEST(urgent__clean)
{
    check(&(struct scene){.name = "clean",
                          .receive_buffer = 8 << 20,
                          .forward = "rate=100mbit,delay=20ms,queue=500k",
                          .back = "rate=100mbit,delay=20ms",
                          .large = 1,
                          .large_bytes = 16 << 20,
                          .gap_ns = SIM_MS(7)});
}
END_TEST

/* CUBIC's window is down to two datagrams, which the pacer spreads over the round trip. */
START_TEST(urgent__lossy)
{
    check(&(struct scene){.name = "5 % lost",
                          .receive_buffer = 8 << 20,
                          .forward = "rate=100mbit,delay=20ms,queue=500k,loss=5%",
                          .back = "rate=100mbit,delay=20ms,loss=5%",
                          .large = 1,
                          .large_bytes = 4 << 20,
                          .gap_ns = SIM_MS(7),
                          .wait_ns = SIM_MS(20)});
}
END_TEST

START_TEST(urgent__reverse)
{
    check(&(struct scene){.name = "against it",
                          .forward = "rate=100mbit,delay=20ms,queue=500k",
                          .back = "rate=100mbit,delay=20ms",
                          .bulk_from = 1,
                          .large = 1,
                          .large_bytes = 16 << 20,
                          .gap_ns = SIM_MS(7)});
}
END_TEST

START_TEST(urgent__both)
{
    check(&(struct scene){.name = "both ways",
                          .forward = "rate=100mbit,delay=20ms,queue=500k",
                          .back = "rate=100mbit,delay=20ms,queue=500k",
                          .bulk_from = 2,
                          .large = 4,
                          .large_bytes = 4 << 20,
                          .gap_ns = SIM_MS(7)});
}
END_TEST

START_TEST(urgent__offers)
{
    check(&(struct scene){.name = "offers",
                          .receive_buffer = 8 << 20,
                          .forward = "rate=100mbit,delay=20ms,queue=500k",
                          .back = "rate=100mbit,delay=20ms",
                          .offers = true,
                          .large = 300,
                          .large_bytes = 100000,
                          .gap_ns = SIM_MS(7)});
}
END_TEST

START_TEST(urgent__unanswered)
{
    check(&(struct scene){.name = "unanswered",
                          .forward = "rate=100mbit,delay=20ms,queue=500k",
                          .back = "rate=100mbit,delay=20ms",
                          .leaves_offers = true,
                          .large = 300,
                          .large_bytes = 100000,
                          .gap_ns = SIM_MS(7)});
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        urgent__clean,  urgent__lossy,      urgent__reverse,    urgent__both,
        urgent__offers, urgent__unanswered, urgent__a_gibibyte,
    };

    return SUITE_MAIN(argc, argv, "case_urgent", tests);
}
