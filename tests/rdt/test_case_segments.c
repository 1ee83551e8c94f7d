/* SPDX-License-Identifier: MIT */
/*
 * Messages that nobody keeps: what comes is added up, straight from the datagrams.  Named after the
 * promise they keep.
 */
#include "forge.h"
#include "rdt/core/util/prng.h"
#include "suite.h"

enum {
    MESSAGES = 6,
    FLOATS_MAX = 80000,
};

/* Every message is an array of floats; element i of message m is one_of(m, i). */
struct adder {
    uint64_t random;
    size_t floats[MESSAGES];
    float *sent[MESSAGES];
    float *sum;              /* of what has come of all messages, element by element */
    uint8_t *seen[MESSAGES]; /* for each word: it has come */
    size_t came[MESSAGES];   /* bytes */
    unsigned whole;
    unsigned released;
    unsigned cancelled;
    bool ahead[MESSAGES]; /* posted before it comes; else when it is offered */
    bool any_length;      /* posts do not say how long a message may be */
};

static uint64_t draw(struct adder *a, uint64_t below)
{
    return prng_splitmix64(&a->random) % below;
}

/* Small whole numbers: any order of adding has the same bits. */
static float one_of(unsigned message, size_t i)
{
    return (float)((i * 7 + message * 13) % 1024);
}

static void post(struct sim_pair *sim, const struct adder *a, unsigned m)
{
    const size_t cap = a->any_length ? 0 : a->floats[m] * sizeof(float);
    const struct rdt_landing landing = {
        .cap = cap, .tag = m, .channel = 1, .segments = true, .user = a->sent[m]};

    ck_assert_int_eq(rdt_post(sim->ep[1], sim->conn[1], &landing, sim->now_ns), 0);
}

static void on_segment(struct adder *a, const struct rdt_event *event)
{
    const size_t m = (size_t)event->tag;
    unsigned twice = 0;

    ck_assert_uint_eq(event->message_len,
                      a->floats[m] * sizeof(float)); /* known from the first on */
    ck_assert_uint_eq(event->offset % sizeof(float), 0);
    ck_assert_uint_eq(event->len % sizeof(float), 0);
    ck_assert_uint_gt(event->len, 0);
    ck_assert_ptr_eq(event->user, a->sent[m]);
    for (size_t at = 0; at < event->len; at += sizeof(float)) {
        const size_t i = (event->offset + at) / sizeof(float);
        float value;

        memcpy(&value, event->segment + at, sizeof value);
        twice += a->seen[m][i];
        a->seen[m][i] = 1;
        a->sum[i] += value;
    }
    ck_assert_uint_eq(twice, 0);
    a->came[m] += event->len;
}

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    struct adder *a = ctx;

    if (event->kind == RDT_EV_RELEASED)
        a->released += event->status == RDT_OK;
    if (side == 0)
        return;
    if (event->kind == RDT_EV_OFFER) {
        post(sim, a, (unsigned)event->tag);
    } else if (event->kind == RDT_EV_SEGMENT) {
        on_segment(a, event);
    } else if (event->kind == RDT_EV_CANCELLED) {
        ck_assert_ptr_null(event->bytes);
        a->cancelled++;
    } else if (event->kind == RDT_EV_MESSAGE) {
        ck_assert(!event->pooled);
        ck_assert_ptr_null(event->bytes);
        ck_assert_uint_eq(event->len, a->floats[event->tag] * sizeof(float));
        ck_assert_uint_eq(a->came[event->tag], event->len);
        a->whole++;
    }
}

static void make_array(struct adder *a, unsigned m, size_t floats)
{
    free(a->sent[m]);
    free(a->seen[m]);
    a->floats[m] = floats;
    a->sent[m] = malloc((floats + 1) * sizeof(float));
    a->seen[m] = calloc(floats + 1, 1);
    ck_assert_ptr_nonnull(a->sent[m]);
    ck_assert_ptr_nonnull(a->seen[m]);
    for (size_t i = 0; i < floats; i++)
        a->sent[m][i] = one_of(m, i);
}

static struct adder *adder_make(uint64_t seed)
{
    struct adder *a = calloc(1, sizeof *a);

    ck_assert_ptr_nonnull(a);
    a->random = seed;
    a->sum = calloc(FLOATS_MAX, sizeof *a->sum);
    ck_assert_ptr_nonnull(a->sum);
    for (unsigned m = 0; m < MESSAGES; m++) {
        a->ahead[m] = draw(a, 2) == 0;
        a->floats[m] = a->ahead[m] ? draw(a, 60000) : 17000 + draw(a, 60000); /* it is offered */
        make_array(a, m, a->floats[m]);
    }
    return a;
}

static void adder_free(struct adder *a)
{
    for (unsigned m = 0; m < MESSAGES; m++) {
        free(a->sent[m]);
        free(a->seen[m]);
    }
    free(a->sum);
    free(a);
}

static void send(struct sim_pair *sim, const struct adder *a, unsigned m)
{
    const struct rdt_message message = {.body = a->sent[m],
                                        .body_len = a->floats[m] * sizeof(float),
                                        .channel = 1,
                                        .kind = m % 2 ? RDT_UPDATE : RDT_DATA,
                                        .ordered = m % 3 == 0,
                                        .tag = m,
                                        .user = a->sent[m]};

    ck_assert_int_eq(rdt_send(sim->ep[0], sim->conn[0], &message, sim->now_ns), 0);
}

static void check_sums(const struct adder *a)
{
    for (size_t i = 0; i < FLOATS_MAX; i++) {
        float expected = 0;

        for (unsigned m = 0; m < MESSAGES; m++)
            expected += i < a->floats[m] ? one_of(m, i) : 0;
        if (a->sum[i] < expected || a->sum[i] > expected)
            ck_abort_msg("element %zu", i);
    }
}

static struct rdt_link_config bad_link(struct adder *a)
{
    return (struct rdt_link_config){.delay_ns = SIM_MS(1) + draw(a, SIM_MS(3)),
                                    .jitter_ns = draw(a, SIM_MS(1)),
                                    .loss = (double)draw(a, 20) / 100,
                                    .duplicate = (double)draw(a, 20) / 100,
                                    .reorder = (double)draw(a, 30) / 100};
}

static struct sim_config config_of(struct adder *a, uint64_t seed)
{
    struct sim_config config = {.seed = seed, .app = {.on_event = on_event, .ctx = a}};

    config.link[0] = bad_link(a);
    config.link[1] = bad_link(a);
    if (draw(a, 3) == 0)
        config.endpoint[0].datagram_max = 548 + (uint32_t)draw(a, 8000);
    return config;
}

static bool all_whole(void *ctx)
{
    const struct adder *a = ctx;

    return a->whole == MESSAGES && a->released == MESSAGES;
}

/* Whatever is lost, repeated or overtaken: each number is added once. */
START_TEST(segments__sums_are_right_under_loss)
{
    for (uint64_t i = 0; i < 6; i++) {
        struct adder *a = adder_make(suite_seed(i));
        struct sim_config config = config_of(a, suite_seed(i));
        struct sim_pair sim;
        uint64_t free_bytes;

        sim_open(&sim, &config);
        free_bytes = sim.ep[1]->env.pool.free_bytes;
        sim_connected(&sim);
        for (unsigned m = 0; m < MESSAGES; m++) {
            if (a->ahead[m])
                post(&sim, a, m);
            send(&sim, a, m);
        }
        ck_assert_msg(sim_run_until(&sim, sim.now_ns + SIM_S(20), all_whole, a), "seed %llu",
                      suite_seed(i));
        check_sums(a);
        ck_assert_uint_eq(sim.ep[1]->env.pool.free_bytes, free_bytes);
        ck_assert_uint_eq(sim.ep[1]->env.segments.count, 0);
        sim_close(&sim);
        adder_free(a);
    }
}
END_TEST

/* What is posted ahead takes nothing of the pool, however much of it is on its way. */
START_TEST(segments__take_no_pool)
{
    struct adder *a = adder_make(suite_seed(0));
    struct sim_config config = {
        .seed = 1, .app = {.on_event = on_event, .ctx = a}, .link = {{.delay_ns = SIM_MS(1)}}};
    struct sim_pair sim;
    uint64_t free_bytes;

    sim_open(&sim, &config);
    free_bytes = sim.ep[1]->env.pool.free_bytes;
    sim_connected(&sim);
    for (unsigned m = 0; m < MESSAGES; m++) {
        post(&sim, a, m);
        send(&sim, a, m);
    }
    while (!all_whole(a)) {
        sim_step(&sim, sim.now_ns + SIM_MS(1));
        ck_assert_uint_eq(sim.ep[1]->env.pool.free_bytes, free_bytes);
        ck_assert_uint_lt(sim.now_ns, SIM_S(10));
    }
    check_sums(a);
    sim_close(&sim);
    adder_free(a);
}
END_TEST

/* Posted ahead or when it is offered: no buffer is needed, and no length known. */
START_TEST(segments__without_cap_any_length_lands)
{
    static const size_t floats[MESSAGES] = {0, 10, 17000, 17000, 60000, 60000};
    struct adder *a = adder_make(suite_seed(0));
    struct sim_config config = {
        .seed = 1, .app = {.on_event = on_event, .ctx = a}, .link = {{.delay_ns = SIM_MS(1)}}};
    struct sim_pair sim;

    a->any_length = true;
    sim_open(&sim, &config);
    sim_connected(&sim);
    for (unsigned m = 0; m < MESSAGES; m++) {
        make_array(a, m, floats[m]);
        if (m < 2 || m % 2)
            post(&sim, a, m);
        send(&sim, a, m);
    }
    ck_assert(sim_run_until(&sim, sim.now_ns + SIM_S(10), all_whole, a));
    check_sums(a);
    sim_close(&sim);
    adder_free(a);
}
END_TEST

/* Cancelled, or the connection ends, in mid-stream: nothing of the pool is kept. */
START_TEST(segments__may_end_in_between)
{
    for (int abort = 0; abort < 2; abort++) {
        struct adder *a = adder_make(suite_seed(3));
        struct sim_config config = {.seed = 1, .app = {.on_event = on_event, .ctx = a}};
        struct sim_pair sim;
        uint64_t free_bytes;

        for (int side = 0; side < 2; side++)
            config.link[side] =
                (struct rdt_link_config){.delay_ns = SIM_MS(2), .rate_bps = 20000000};
        sim_open(&sim, &config);
        free_bytes = sim.ep[1]->env.pool.free_bytes;
        sim_connected(&sim);
        make_array(a, 0, 60000);
        send(&sim, a, 0); /* offered, so its beginning lies in the pool */
        sim_run(&sim, sim.now_ns + SIM_MS(32));
        ck_assert_uint_gt(a->came[0], 0);
        ck_assert_uint_eq(a->whole, 0);
        ck_assert_uint_lt(sim.ep[1]->env.pool.free_bytes, free_bytes);
        if (abort)
            ck_assert_int_eq(rdt_abort(sim.ep[1], sim.conn[1], sim.now_ns), 0);
        else
            ck_assert_int_eq(rdt_cancel(sim.ep[0], sim.conn[0], a->sent[0], sim.now_ns), 0);
        sim_run(&sim, sim.now_ns + SIM_S(10));
        ck_assert_uint_eq(a->cancelled, !abort);
        ck_assert_uint_eq(sim.ep[1]->env.pool.free_bytes, free_bytes);
        sim_close(&sim);
        adder_free(a);
    }
}
END_TEST

/* One datagram may fill many gaps: each is told, and none twice. */
START_TEST(segments__gaps_are_told_one_by_one)
{
    struct bulk *b = forge_open(SIM_MS(1));
    const struct rdt_landing landing = {.cap = 512, .tag = 0, .channel = 1, .segments = true};
    struct forged f;
    struct rdt_event event;
    size_t told = 0;

    ck_assert_int_eq(rdt_post(b->sim.ep[1], b->sim.conn[1], &landing, b->sim.now_ns), 0);
    for (uint32_t round = 0; round < 2; round++) {
        forge_begin(b, 1, FRAME_DATA, &f);
        f.frame.channel = 1;
        for (uint32_t at = 8; at < 512 && round == 0; at += 16) {
            chunk_encode(&f.body, &(struct chunk){.message_len = 512, .offset = at, .len = 8});
            writer_u64(&f.body, at);
        }
        if (round == 1) {
            chunk_encode(&f.body, &(struct chunk){.message_len = 512, .len = 512});
            for (uint64_t at = 0; at < 512; at += 8)
                writer_u64(&f.body, at);
        }
        forge_inject(b, 1, &f);
        ck_assert(rdt_has_segments(b->sim.ep[1]));
        while (rdt_has_segments(b->sim.ep[1])) {
            ck_assert(rdt_next_event(b->sim.ep[1], &event));
            ck_assert_int_eq(event.kind, RDT_EV_SEGMENT);
            ck_assert_uint_eq(event.len, 8);
            ck_assert_uint_eq(event.offset % 16, round == 0 ? 8 : 0);
            ck_assert_uint_eq(load_le64(event.segment), event.offset);
            told++;
        }
    }
    ck_assert_uint_eq(told, 64);
    ck_assert(rdt_next_event(b->sim.ep[1], &event));
    ck_assert_int_eq(event.kind, RDT_EV_MESSAGE);
    bulk_free(b);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        segments__sums_are_right_under_loss,    segments__take_no_pool,
        segments__without_cap_any_length_lands, segments__may_end_in_between,
        segments__gaps_are_told_one_by_one,
    };

    return SUITE_MAIN(argc, argv, "case_segments", tests);
}
