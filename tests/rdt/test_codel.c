/* SPDX-License-Identifier: MIT */
/*
 * The link's CoDel against a model of RFC 8289, section 5: a real queue, whose server dequeues a
 * packet whenever it is free.  At 8 Mbit/s, a byte takes 1 us.
 */
#include "link_fixture.h"
#include "suite.h"

#include <math.h>

enum {
    COUNT = 4000,
    BYTE_NS = 1000,
    TARGET_NS = 5000000,
    INTERVAL_NS = 20000000,
    DELAY_NS = 3000000,
    LIMIT_BYTES = 60000,
    NONE = -1,
};

static struct packet {
    uint64_t arrival_ns;
    uint32_t len;
    uint64_t delivery_ns; /* according to the model; 0: dropped */
} packets[COUNT];

struct model {
    int queue[COUNT], head, tail;
    uint64_t bytes, free_ns;
    uint64_t first_above_ns, drop_next_ns;
    uint32_t count, last_count;
    bool is_dropping, is_ok_to_drop;
    uint64_t drop_count;
};

static int model_pop(struct model *model, uint64_t now_ns)
{
    model->is_ok_to_drop = false;
    if (model->head == model->tail) {
        model->first_above_ns = 0;
        return NONE;
    }
    const int idx = model->queue[model->head++];

    model->bytes -= packets[idx].len;
    if (now_ns - packets[idx].arrival_ns < TARGET_NS || model->bytes <= PACKET)
        model->first_above_ns = 0;
    else if (model->first_above_ns == 0)
        model->first_above_ns = now_ns + INTERVAL_NS;
    else
        model->is_ok_to_drop = now_ns >= model->first_above_ns;
    return idx;
}

static uint64_t control_law(uint64_t time_ns, uint32_t count)
{
    return time_ns + (uint64_t)(INTERVAL_NS / sqrt(count));
}

static int model_dequeue(struct model *model, uint64_t now_ns)
{
    int idx = model_pop(model, now_ns);

    if (model->is_dropping) {
        model->is_dropping = model->is_ok_to_drop;
        while (model->is_dropping && now_ns >= model->drop_next_ns) {
            model->drop_count++;
            model->count++;
            idx = model_pop(model, now_ns);
            model->is_dropping = model->is_ok_to_drop;
            if (model->is_dropping)
                model->drop_next_ns = control_law(model->drop_next_ns, model->count);
        }
    } else if (model->is_ok_to_drop) {
        const uint32_t delta = model->count - model->last_count;
        const bool is_recent = (int64_t)(now_ns - model->drop_next_ns) < INT64_C(16) * INTERVAL_NS;

        model->drop_count++;
        idx = model_pop(model, now_ns);
        model->is_dropping = true;
        model->count = model->last_count = delta > 1 && is_recent ? delta : 1;
        model->drop_next_ns = control_law(now_ns, model->count);
    }
    return idx;
}

static void model_serve(struct model *model, uint64_t until_ns)
{
    while (model->free_ns <= until_ns) {
        const int idx = model_dequeue(model, model->free_ns);

        if (idx == NONE) {
            model->free_ns = until_ns;
            return;
        }
        model->free_ns += (uint64_t)packets[idx].len * BYTE_NS;
        packets[idx].delivery_ns = model->free_ns + DELAY_NS;
    }
}

/* Sets the packets' deliveries, and returns how many CoDel dropped. */
static uint64_t run_model(void)
{
    struct model model = {0};

    for (int idx = 0; idx < COUNT; idx++) {
        const struct packet *packet = &packets[idx];

        model_serve(&model, packet->arrival_ns);
        const uint64_t backlog_ns = model.free_ns - packet->arrival_ns + model.bytes * BYTE_NS;

        if (backlog_ns > (uint64_t)(LIMIT_BYTES - packet->len) * BYTE_NS)
            continue;
        model.queue[model.tail++] = idx;
        model.bytes += packet->len;
    }
    model_serve(&model, UINT64_MAX);
    return model.drop_count;
}

static uint32_t below(uint64_t *random, uint32_t limit)
{
    *random = *random * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(*random >> 33) % limit;
}

/* Stretches from a third of the link's rate to thrice that rate, with bursts and idle times. */
static void draw_packets(uint64_t random)
{
    static const uint32_t gaps_max_ns[] = {500000, 1200000, 1400000, 1600000, 4500000};
    uint64_t now_ns = at_ms(0);
    uint32_t gap_max_ns = gaps_max_ns[0];

    for (int idx = 0; idx < COUNT; idx++) {
        const uint32_t len = idx == 0 ? PACKET : 40 + below(&random, PACKET - 40);

        if (below(&random, 100) == 0)
            gap_max_ns = gaps_max_ns[below(&random, 5)];
        if (below(&random, 500) == 0)
            now_ns += below(&random, 30 * INTERVAL_NS);
        if (below(&random, 20) > 0)
            now_ns += below(&random, gap_max_ns);
        packets[idx] = (struct packet){.arrival_ns = now_ns, .len = len};
    }
}

/* Takes each packet at the link's deadline, which must be exact.  Returns their number. */
static int take_before(struct rdt_link *link, uint64_t end_ns, uint64_t seed)
{
    int count = 0;

    for (uint64_t due_ns; (due_ns = rdt_link_deadline(link)) < end_ns; count++) {
        struct rdt_arrival out;

        if (!rdt_link_next(link, due_ns, &out))
            ck_abort_msg("seed %d: nothing is due at the deadline", (int)seed);
        if (packets[out.from.port].delivery_ns != due_ns)
            ck_abort_msg("seed %d: packet %d differs from the model", (int)seed, out.from.port);
    }
    return count;
}

START_TEST(codel__delivers_the_same_packets_at_the_same_times_as_the_rfc)
{
    static uint8_t bytes[PACKET];

    for (uint64_t seed = 0; seed < 10; seed++) {
        struct rdt_link *link = open_link("rate=8mbit,delay=3ms,queue=60000,codel=5ms:20ms", NULL);
        int missing_count = 0;

        draw_packets(seed);
        const uint64_t drop_count = run_model();

        for (int idx = 0; idx < COUNT; idx++) {
            const struct rdt_arrival in = {
                .bytes = bytes, .len = packets[idx].len - IP_UDP, .from.port = (uint16_t)idx};

            missing_count += packets[idx].delivery_ns > 0;
            missing_count -= take_before(link, packets[idx].arrival_ns, seed);
            rdt_link_put(link, &in, packets[idx].arrival_ns);
        }
        ck_assert_int_eq(take_before(link, UINT64_MAX, seed), missing_count);
        ck_assert_uint_gt(drop_count, 0);
        ck_assert_uint_eq(stats_of(link).codel_dropped, drop_count);
        rdt_link_free(link);
    }
}
END_TEST

/* Packet 105 of a burst has the first chance to be dropped, if two packets wait behind it. */
START_TEST(codel__a_later_arrival_decides_on_a_packet_that_is_queued)
{
    for (unsigned later_count = 0; later_count <= 2; later_count++) {
        struct rdt_link *link = open_link("codel,rate=12mbit,queue=1m", NULL);

        put(link, 106, PACKET, 0);
        put(link, later_count, PACKET, 103.5);
        const unsigned drop_count = later_count == 2;

        ck_assert_uint_eq(stats_of(link).codel_dropped, 0);
        ck_assert_uint_eq(rdt_link_queue_delay(link, at_ms(105)),
                          UINT64_C(1000000) * (1 + later_count - drop_count));
        while (take_ms(link) >= 0)
            continue;
        ck_assert_uint_eq(stats_of(link).codel_dropped, drop_count);
        rdt_link_free(link);
    }
}
END_TEST

START_TEST(codel__queued_packets_follow_a_change_as_without_it)
{
    static const char *const texts[] = {"rate=6mbit", "rate=6mbit,codel", "trace=t,codel"};
    const struct rdt_link_config slower = {.rate_bps = 6000000, .overhead_bytes = IP_UDP};

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        struct rdt_link *link = open_link("rate=12mbit,delay=10ms,codel", NULL);

        put(link, 4, PACKET, 0);
        follow(link, texts[i], "time_s,rate_mbit\n0,6", 0, 1);
        EXPECT_ARRIVALS(link, 11, 13, 15, 17);
        rdt_link_free(link);
    }
    struct rdt_link *link = open_link("rate=12mbit,codel", NULL);

    put(link, 3, PACKET, 0);
    rdt_link_set(link, &slower);
    put(link, 1, PACKET, 0);
    EXPECT_ARRIVALS(link, 1, 2, 3, 5);
    put(link, 3, PACKET, 10); /* These are freed with the link. */
    rdt_link_free(link);
}
END_TEST

/* With CoDel's target out of reach, holding the packets must change nothing. */
START_TEST(codel__keeps_the_other_impairments)
{
#define FAULTS "loss=5%,jitter=2ms,reorder=20%:9ms,duplicate=5%,bunch=0:3ms,pause=7ms:40ms,queue=1m"
    static const char *const texts[][2] = {{FAULTS ",rate=7mbit", FAULTS ",rate=7mbit,codel=9s"},
                                           {FAULTS ",trace=t", FAULTS ",trace=t,codel=9s"}};

    for (int i = 0; i < 2; i++) {
        struct rdt_link *plain = open_link(texts[i][0], "1\n1\n4\n9\n");
        struct rdt_link *managed = open_link(texts[i][1], "1\n1\n4\n9\n");

        for (int ms = 0; ms < 300; ms++) {
            put(plain, 1, PACKET - (size_t)ms, ms);
            put(managed, 1, PACKET - (size_t)ms, ms);
            while (rdt_link_deadline(plain) <= at_ms(ms + 1))
                ck_assert_double_eq_tol(take_ms(managed), take_ms(plain), 1e-7);
            ck_assert_uint_eq(rdt_link_deadline(managed), rdt_link_deadline(plain));
        }
        rdt_link_free(plain);
        rdt_link_free(managed);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        codel__delivers_the_same_packets_at_the_same_times_as_the_rfc,
        codel__a_later_arrival_decides_on_a_packet_that_is_queued,
        codel__queued_packets_follow_a_change_as_without_it,
        codel__keeps_the_other_impairments,
    };

    return SUITE_MAIN(argc, argv, "codel", tests);
}
