/* SPDX-License-Identifier: MIT */
/*
 * The header of a repair, the store of symbols, and the estimate of a path's loss.
 */
#include "rdt/core/repair/backoff.h"
#include "rdt/core/repair/symbols.h"
#include "rdt/core/wire/frame.h"
#include "suite.h"

enum { SEQ = 1000, SUM_MIN = FRAME_PREFIX - SYMBOL_AT, SUM_MAX = REPAIR_DATAGRAM_MAX - SYMBOL_AT };

static bool is_accepted(struct repair_header header, size_t sum_len, uint64_t read_as_seq)
{
    uint8_t bytes[2 * REPAIR_DATAGRAM_MAX] = {0};
    struct writer w = writer_make(bytes, sizeof bytes);
    struct reader r = reader_make(bytes, REPAIR_HEADER + sum_len);

    repair_encode(&w, &header, SEQ);
    return repair_decode(&r, &header, read_as_seq);
}

START_TEST(repair__fields_out_of_range_are_malformed)
{
    const struct repair_header largest = {
        .block = {.first = REPAIR_NUMBERS - 1, .count = REPAIR_COUNT_MAX, .stride = 23},
        .row = REPAIR_ROWS - 1};
    struct repair_header wrong[] = {largest, largest, largest, largest, largest, largest};

    wrong[0].block.first++;
    wrong[1].block.count++;
    wrong[2].block.count = 0;
    wrong[3].block.stride++;
    wrong[4].block.stride = 0;
    wrong[5].row++;
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        ck_assert_msg(!is_accepted(wrong[i], SUM_MAX, SEQ), "header %zu", i);
    ck_assert(is_accepted(largest, SUM_MIN, SEQ));
    ck_assert(is_accepted(largest, SUM_MAX, SEQ));
    ck_assert(!is_accepted(largest, SUM_MIN - 1, SEQ));
    ck_assert(!is_accepted(largest, SUM_MAX + 1, SEQ));
    ck_assert(!is_accepted(largest, SUM_MAX, SEQ - 1)); /* its block would begin below SEQ 0 */
}
END_TEST

/* Adds a symbol in each nanosecond. */
static void fill_store(struct symbols *store, uint16_t *slots, uint16_t count, uint64_t life_ns)
{
    for (uint16_t number = 0; number < count; number++) {
        slots[number] = symbols_take(store, number);
        store->slots[slots[number]].owner = 1;
        store->slots[slots[number]].number = number;
        store->slots[slots[number]].expires_ns = number + life_ns;
    }
}

START_TEST(symbols__a_store_keeps_the_newest_in_as_few_slots_as_it_can)
{
    enum { CAPACITY = 8, COUNT = 30 };
    static struct symbol memory[CAPACITY];
    const uint64_t lives_ns[] = {3, 100};
    const unsigned kept[] = {3, CAPACITY};
    uint16_t slots[COUNT];
    struct symbols store;

    for (unsigned i = 0; i < 2; i++) {
        symbols_init(&store, memory, CAPACITY);
        fill_store(&store, slots, COUNT, lives_ns[i]);
        ck_assert_uint_eq(store.touched, kept[i]);
        for (unsigned number = 0; number < COUNT; number++) {
            ck_assert_int_eq(symbols_find(&store, slots[number], 1, (uint16_t)number) != NULL,
                             number >= COUNT - kept[i]);
            ck_assert_ptr_null(symbols_find(&store, slots[number], 2, (uint16_t)number));
        }
        ck_assert(!symbols_have_expired(&store, COUNT - 2 + lives_ns[i]));
        ck_assert(symbols_have_expired(&store, COUNT - 1 + lives_ns[i]));
    }
}
END_TEST

enum { RTT_NS = 40000000, QUEUE_NS = 500000 };

struct pattern {
    unsigned period; /* packets, of which the first `burst` are lost */
    unsigned burst;
    unsigned periods;
    bool has_queue;
};

static void feed(struct path_loss *loss, struct pattern pattern)
{
    for (uint64_t i = 1; i <= pattern.periods; i++) {
        path_loss_on_acked(loss, pattern.period - pattern.burst,
                           pattern.has_queue ? RTT_NS + QUEUE_NS : RTT_NS);
        for (unsigned lost = 0; lost < pattern.burst; lost++)
            path_loss_on_lost(loss, i * pattern.period + lost);
    }
}

static struct path_loss after(struct pattern pattern)
{
    struct path_loss loss = {.is_lossy = false};

    path_loss_on_acked(&loss, 1, RTT_NS);
    feed(&loss, pattern);
    return loss;
}

START_TEST(path_loss__only_repeated_loss_without_a_queue_counts)
{
    struct path_loss mixed = after((struct pattern){100, 1, 3, false});

    ck_assert(mixed.is_lossy);
    ck_assert(!after((struct pattern){100, 1, 1, false}).is_lossy);   /* once */
    ck_assert(!after((struct pattern){2000, 1, 20, false}).is_lossy); /* rare */
    ck_assert(!after((struct pattern){20, 1, 50, true}).is_lossy);    /* congestion */
    ck_assert(!after((struct pattern){200, 20, 9, false}).is_lossy);  /* dropped batches */
    feed(&mixed, (struct pattern){10, 1, 30, true});
    ck_assert(!mixed.is_lossy);
}
END_TEST

START_TEST(path_loss__a_dropped_tail_belongs_to_the_queue_before_it)
{
    struct path_loss loss = {.is_lossy = false};

    for (uint64_t burst = 1; burst <= 20; burst++) {
        path_loss_on_acked(&loss, 5, RTT_NS);
        path_loss_on_acked(&loss, 5, RTT_NS + QUEUE_NS);
        path_loss_on_acked(&loss, 1, RTT_NS); /* a probe */
        path_loss_on_lost(&loss, 12 * burst);
        ck_assert(!loss.is_lossy);
    }
}
END_TEST

/* As when the handshake's small packets were faster than any later one. */
START_TEST(path_loss__a_constant_delay_is_no_queue)
{
    ck_assert(after((struct pattern){20, 1, 300, true}).is_lossy);
}
END_TEST

START_TEST(path_loss__a_path_becomes_clean_again)
{
    struct path_loss recovered = after((struct pattern){20, 1, 50, false});
    struct path_loss reordering = after((struct pattern){20, 1, 5, false});

    feed(&recovered, (struct pattern){100, 0, 100, false});
    ck_assert(!recovered.is_lossy);
    for (unsigned i = 0; i < 6; i++)
        path_loss_on_spurious(&reordering);
    ck_assert(!reordering.is_lossy);
}
END_TEST

/* Of 59 packets with 5 % loss, more than 7 are lost with a probability of 1.1 % in Poisson's
 * approximation, and more than 6 with 3.1 %. */
START_TEST(path_loss__repairs_follow_the_loss_the_bursts_and_the_risk)
{
    const struct path_loss single = after((struct pattern){20, 1, 100, false});
    const struct path_loss rare = after((struct pattern){100, 1, 20, false});
    const struct path_loss bursts = after((struct pattern){80, 4, 25, false});
    const struct path_loss half = after((struct pattern){2, 1, 900, false});

    ck_assert_uint_eq(path_loss_repairs(&single, 52, 0.02), 7);
    ck_assert_uint_gt(path_loss_repairs(&single, 52, 0.001), 7);
    ck_assert_uint_lt(path_loss_repairs(&rare, 52, 0.02), 7);
    ck_assert_uint_gt(path_loss_repairs(&bursts, 52, 0.02), 7);
    ck_assert_uint_eq(path_loss_repairs(&rare, 1, 0.02), 0);
    ck_assert_uint_eq(path_loss_repairs(&half, REPAIR_COUNT_MAX, 0.02), REPAIR_ROWS);
}
END_TEST

struct sender {
    struct path_loss loss;
    struct backoff backoff;
    uint64_t seq;
    unsigned allowed; /* packets that were sent while repairs were allowed */
};

/* One of so many packets is lost. */
struct periods {
    unsigned before, data, repairs;
    uint64_t queue_ns;
};

/* While repairs are allowed, every fourth packet is one.  Returns the share of that time. */
static double allowed_share(struct sender *s, struct periods periods, unsigned packets)
{
    unsigned counts[3] = {0};

    s->allowed = 0;
    for (unsigned i = 0; i < packets; i++) {
        const bool is_allowed = backoff_allows_repairs(&s->backoff, &s->loss);
        const bool is_repair = is_allowed && i % 4 == 3;
        const unsigned kind = (unsigned)is_allowed + is_repair;
        const unsigned period = (unsigned[]){periods.before, periods.data, periods.repairs}[kind];

        s->allowed += is_allowed;
        s->seq++;
        if (++counts[kind] % period == 0) {
            path_loss_on_lost(&s->loss, s->seq);
            backoff_on_lost(&s->backoff, &s->loss, is_repair, RTT_NS);
        } else {
            backoff_on_acked(&s->backoff, &s->loss, is_repair);
            path_loss_on_acked(&s->loss, 1, RTT_NS + periods.queue_ns);
        }
    }
    return (double)s->allowed / packets;
}

START_TEST(backoff__repairs_pause_only_on_evidence_of_a_full_link)
{
    static const struct {
        struct periods periods;
        bool is_full;
    } links[] = {
        {{20, 20, 20, 0}, false},       /* random loss */
        {{7, 7, 7, 0}, false},          /* heavy, but below the ceiling */
        {{10, 10, 10, 8000000}, false}, /* with a delay that jitter can explain */
        {{100, 8, 8, 0}, false},        /* a radio that has become worse */
        {{100, 8, 8, 8000000}, true},   /* CoDel */
        {{100, 30, 3, 0}, true},        /* a policer drops the end of each burst */
        {{3, 3, 3, 4000000}, true},     /* many flows behind a short queue */
        {{5, 3, 3, 0}, true},           /* many flows behind a policer */
    };

    for (size_t i = 0; i < sizeof links / sizeof *links; i++) {
        struct sender s = {.seq = 0};
        const double share = allowed_share(&s, links[i].periods, 50000);

        ck_assert_msg(links[i].is_full ? share < 0.05 : share > 0.99, "link %zu: %g", i, share);
    }
}
END_TEST

/* The bursts of an all-reduce build a queue of their own, which drains before the next step. */
START_TEST(backoff__a_queue_that_drains_is_no_evidence)
{
    const struct periods losses[] = {{100, 8, 8, 0}, {3, 3, 3, 0}}; /* below and above a fifth */

    for (size_t i = 0; i < sizeof losses / sizeof *losses; i++) {
        struct periods queued = losses[i];
        struct sender s = {.seq = 0};

        queued.queue_ns = 8000000;
        allowed_share(&s, losses[i], 5000);
        for (unsigned step = 0; step < 50; step++) {
            allowed_share(&s, losses[i], 2);
            ck_assert_msg(allowed_share(&s, queued, 200) == 1, "loss %zu, step %u", i, step);
        }
        ck_assert(allowed_share(&s, queued, 20000) < 0.1);
    }
}
END_TEST

START_TEST(backoff__very_heavy_random_loss_costs_one_short_pause)
{
    const struct periods random = {3, 3, 3, 0};
    struct sender s = {.seq = 0};

    ck_assert(allowed_share(&s, random, 5000) > 0.9);
    ck_assert(allowed_share(&s, random, 50000) == 1);
}
END_TEST

START_TEST(backoff__repairs_return_when_the_link_has_room)
{
    const struct periods full = {100, 30, 3, 0};
    const struct periods random = {20, 20, 20, 0};
    struct sender s = {.seq = 0};

    ck_assert(allowed_share(&s, full, 200000) < 0.02);
    allowed_share(&s, random, 33000);
    ck_assert(allowed_share(&s, random, 10000) == 1);
    allowed_share(&s, full, 2000); /* The next pause is short again. */
    ck_assert(allowed_share(&s, random, 4000) > 0.5);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {repair__fields_out_of_range_are_malformed,
                                  symbols__a_store_keeps_the_newest_in_as_few_slots_as_it_can,
                                  path_loss__only_repeated_loss_without_a_queue_counts,
                                  path_loss__a_dropped_tail_belongs_to_the_queue_before_it,
                                  path_loss__a_constant_delay_is_no_queue,
                                  path_loss__a_path_becomes_clean_again,
                                  path_loss__repairs_follow_the_loss_the_bursts_and_the_risk,
                                  backoff__repairs_pause_only_on_evidence_of_a_full_link,
                                  backoff__a_queue_that_drains_is_no_evidence,
                                  backoff__very_heavy_random_loss_costs_one_short_pause,
                                  backoff__repairs_return_when_the_link_has_room};

    return SUITE_MAIN(argc, argv, "repair", tests);
}
